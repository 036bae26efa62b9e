#include "vfs/sharing/link_handler.h"

#include <unistd.h>

#include <algorithm>
#include <array>

#include "codec/base/log_queue.h"
#include "codec/command.h"
#include "vfs/sharing/publisher.h"

namespace dqlite::vfs {
namespace {

constexpr std::chrono::seconds kHelloTimeout{10};
// How often memory is freed that a guest's finished reads have kept, if no checkpoint does.
constexpr std::chrono::seconds kTidyInterval{10};
constexpr size_t kLongestWho = 300;

Result<sharing::Done> done_if(const Status& status) {
  return status ? Result<sharing::Done>(sharing::Done{}) : status;
}

}  // namespace

LinkHandler::~LinkHandler() {
  end_lease();
  for (const auto& [number, publisher] : mappings_) publisher->remove_guest(this);
  if (last_mapping_ != 0 && origin_ == Origin::kGuest) lease_server_.count_guest(-1);
}

Deadline LinkHandler::silence_ends(Deadline begin) const {
  return begin + databases_.timings().lease_timeout.load();
}

// An older version may send Acquire right behind a Commit, and is silent until that COMMIT has ended.
Deadline LinkHandler::silent_since() const {
  return std::max(link_.last_heard(), asked_at_);
}

void LinkHandler::run() {
  if (const Status greeted = greet(); !greeted) {
    // The request is read first: a socket that is closed with unread bytes may lose the answer.
    if (link_.receive(silence_ends(Clock::now()))) refuse(greeted);
    return;
  }
  for (;;) {
    const Deadline tidy_at = mappings_.empty() ? Deadline::max() : Clock::now() + kTidyInterval;
    const Deadline heard = silent_since();
    const Result<sharing::Frame> frame = link_.receive(lease_ != 0 ? silence_ends(heard) : tidy_at);
    if (!frame && link_.is_broken() && is_for_guest_)
      lease_server_.keep_for(member_, lease_server_.take_out(lease_));
    if (frame ? !handle(*frame) : link_.is_broken()) return;
    if (frame) continue;
    if (lease_ != 0 && link_.last_heard() <= heard) break;
    for (const auto& [number, publisher] : mappings_) publisher->database().release_unread();
  }
  base::queue_log(who_ + " does not answer, and has lost its turn to write");
}

Status LinkHandler::greet() {
  const Result<sharing::Hello> hello = link_.receive_hello(Clock::now() + kHelloTimeout);
  if (!hello) return {Code::kBusy, "the greeting did not arrive: " + hello.status().message()};
  member_ = hello->member;
  who_ = hello->who.substr(0, kLongestWho);
  if (hello->oldest_version > sharing::kProtocolVersion ||
      hello->newest_version < sharing::kProtocolVersion) {
    return {Code::kRefused,
            "process " + std::to_string(::getpid()) + " runs the node of " + databases_.paths().directory +
                " with version " + std::to_string(sharing::kProtocolVersion) +
                " of dqlite's protocol, and this program has " + std::to_string(hello->newest_version) +
                ": end the programs with the older one first"};
  }
  return origin_ == Origin::kMember ? lease_server_.service().admit_member(*hello) : Status::ok();
}

template <typename Request>
bool LinkHandler::handle_as(const sharing::Frame& frame) {
  const Result<Request> request = sharing::decode<Request>(frame);
  return request && serve(*request);
}

bool LinkHandler::handle(const sharing::Frame& frame) {
  const bool is_guest = origin_ != Origin::kMember;
  switch (frame.kind) {
    case sharing::Kind::kAcquire:
      return lease_ == 0 && handle_as<sharing::Acquire>(frame);
    case sharing::Kind::kHeartbeat:
      return handle_as<sharing::Heartbeat>(frame);
    case sharing::Kind::kRelease:
      return handle_as<sharing::Release>(frame);
    case sharing::Kind::kPages:
      return lease_ != 0 && handle_as<sharing::Pages>(frame);
    case sharing::Kind::kCommit:
      return lease_ != 0 && handle_as<sharing::Commit>(frame);
    case sharing::Kind::kMap:
      return is_guest && handle_as<sharing::Map>(frame);
    case sharing::Kind::kRead:
      return is_guest && handle_as<sharing::Read>(frame);
    case sharing::Kind::kWait:
      return is_guest && handle_as<sharing::Wait>(frame);
    case sharing::Kind::kCall:
      return is_guest && handle_as<sharing::Call>(frame);
    default:
      return refuse(sharing::unexpected(frame));
  }
}

bool LinkHandler::refuse(const Status& reason) {
  const sharing::Failure failure{static_cast<uint32_t>(reason.code()), reason.message()};
  return link_.send(failure, silence_ends(Clock::now())).is_ok();
}

// A database that nobody has written to yet may be unknown to a leader, or to the next host.
Result<Database*> LinkHandler::open(const std::string& name) {
  if (!codec::is_database_name(name))
    return Status(Code::kInvalid, "'" + name + "' is no name of a database");
  Result<Database*> database = databases_.open_database(name, true);
  if (!database || (*database)->id() != 0 || (*database)->versions().file().found().empty) return database;
  return Status(Code::kRefused, (*database)->versions().file().path() +
                                    (origin_ == Origin::kMember ? " on the leader" : "") +
                                    " holds data that are not the cluster's: move it away");
}

bool LinkHandler::serve(const sharing::Map& request) {
  const Result<Database*> database = open(request.database);
  if (!database) return refuse(database.status());
  const auto refuse_for_shortage = [this](const Status& reason) {
    if (origin_ == Origin::kGuest) lease_server_.refusals().note_refusal(reason.message(), Clock::now());
    return refuse(reason);
  };
  const Result<std::shared_ptr<Publisher>> publisher = lease_server_.publisher(**database);
  if (!publisher) return refuse_for_shortage(publisher.status());
  const Result<HeldDescriptor> descriptor =
      SharedMemory::create(sizeof(ReaderSlots), databases_.paths().node_directory);
  if (!descriptor) return refuse_for_shortage(descriptor.status());
  Result<SharedMemory> slots = SharedMemory::map(*descriptor, sizeof(ReaderSlots), 0);
  if (!slots) return refuse_for_shortage(slots.status());
  if (origin_ == Origin::kGuest) lease_server_.refusals().note_success();
  std::erase_if(mappings_, [](const auto& mapping) { return mapping.second->is_retired(); });
  if (last_mapping_++ == 0 && origin_ == Origin::kGuest) lease_server_.count_guest(1);
  mappings_[last_mapping_] = *publisher;
  (*publisher)->add_guest(this, who_, std::move(*slots));
  link_.queue(sharing::Done{last_mapping_, Bytes(databases_.replicator().is_caught_up() ? 1 : 0)});
  return link_.flush(Deadline::max(), std::array{(*publisher)->descriptor(), descriptor->number()}).is_ok();
}

// Waits for a guest that is stopped: its snapshots would end with the link.
bool LinkHandler::serve(const sharing::Read& request) {
  const auto mapping = mappings_.find(request.mapping);
  if (mapping == mappings_.end())
    return refuse({Code::kBusy, "the copy was replaced by a newer one: read again"});
  const Result<sharing::Done> done = mapping->second->read(request);
  if (done.status().code() == Code::kCorrupt) databases_.verifier().suspect();
  return done ? link_.send(*done, Deadline::max()).is_ok() : refuse(done.status());
}

bool LinkHandler::serve(const sharing::Wait& request) {
  const std::chrono::milliseconds timeout(request.timeout_ms);
  Status status;
  if (request.what == sharing::Wait::kCaughtUp) {
    const bool has_timed_out = timeout.count() != 0 && databases_.wait_timed_out(timeout);
    if (!databases_.replicator().is_caught_up()) status = {has_timed_out ? Code::kNoQuorum : Code::kBusy, ""};
  } else if (request.what == sharing::Wait::kReadBarrier) {
    status = lease_server_.node().read_barrier(Clock::now() + timeout);
  } else if (request.what == sharing::Wait::kCheckpoint) {
    status = lease_server_.node().checkpoint(Clock::now() + timeout, {});
  } else if (const Result<Database*> database = open(request.database); !database) {
    status = database.status();
  } else {
    status = request.what == sharing::Wait::kHasState ? databases_.has_state(**database)
                                                      : (*database)->availability();
  }
  // Without an answer the guest asks the next host.
  return (status || !lease_server_.is_leaving()) && answer(done_if(status));
}

bool LinkHandler::serve(const sharing::Call& request) {
  Result<Bytes> result =
      lease_server_.service().call(request.request, [this] { return link_.wait_ended(Clock::now()); });
  if (!result) return refuse(result.status());
  return link_.send(sharing::Done{0, std::move(*result)}, Deadline::max()).is_ok();
}

}  // namespace dqlite::vfs
