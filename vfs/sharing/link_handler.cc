#include "vfs/sharing/link_handler.h"

#include <unistd.h>

#include <algorithm>
#include <array>

#include "codec/base/log_queue.h"
#include "vfs/access/database_identity.h"
#include "vfs/sharing/publisher.h"

namespace dqlite::vfs {
namespace {

constexpr std::chrono::seconds kHelloTimeout{10};
// How often memory is freed that a guest's finished reads have kept, if no checkpoint does.
constexpr std::chrono::seconds kTidyInterval{10};
constexpr size_t kMaxPeerName = 300;

template <typename Request>
bool decode_and_serve(auto& handler, const sharing::Frame& frame) {
  const Result<Request> request = sharing::decode<Request>(frame);
  return request && handler.serve(*request);
}

}  // namespace

LinkHandler::~LinkHandler() {
  for (const auto& [number, mapped] : mappings_) server_.remove_guest(*mapped.publisher, &mapped);
  if (last_mapping_ != 0 && peer_.origin == Origin::kGuest) server_.count_guest(-1);
}

void LinkHandler::run() {
  const std::atomic<Clock::duration>& timeout = databases_.timings().lease_timeout;
  if (const Status admitted = check_hello(); !admitted) {
    // The request is read first, because a socket that is closed with unread bytes may lose the reply.
    if (link_.receive(Clock::now() + timeout.load())) refuse(admitted);
    return;
  }
  for (;;) {
    const Deadline tidy_at = mappings_.empty() ? Deadline::max() : Clock::now() + kTidyInterval;
    const Deadline heard = session_.silent_since();
    const Result<sharing::Frame> frame =
        link_.receive(session_.has_lease() ? heard + timeout.load() : tidy_at);
    if (frame) {
      if (!dispatch(*frame)) return;
    } else if (link_.is_broken()) {
      return session_.keep_lease_for_guest();
    } else if (session_.has_lease() && link_.last_heard() <= heard) {
      return base::queue_log(peer_.name + " is not responding and has lost the write lock");
    } else {
      for (const auto& [number, mapped] : mappings_) mapped.database->release_unread();
    }
  }
}

Status LinkHandler::check_hello() {
  const Result<sharing::Hello> hello = link_.receive_hello(Clock::now() + kHelloTimeout);
  if (!hello) return {Code::kBusy, "handshake failed: " + hello.status().message()};
  peer_.member = hello->member;
  peer_.name = hello->who.substr(0, kMaxPeerName);
  if (hello->oldest_version > sharing::kProtocolVersion ||
      hello->newest_version < sharing::kProtocolVersion) {
    return {Code::kRefused, "protocol version mismatch: process " + std::to_string(::getpid()) +
                                " runs the node of " + databases_.paths().directory + " with version " +
                                std::to_string(sharing::kProtocolVersion) +
                                " of dqlite's protocol, but this program uses version " +
                                std::to_string(hello->newest_version) +
                                "; stop the programs that use the older version first"};
  }
  return peer_.origin == Origin::kMember ? server_.service().admit_member(*hello) : Status::ok();
}

bool LinkHandler::dispatch(const sharing::Frame& frame) {
  const bool is_guest = peer_.origin != Origin::kMember;
  switch (frame.kind) {
    case sharing::Kind::kAcquire:
      return decode_and_serve<sharing::Acquire>(session_, frame);
    case sharing::Kind::kHeartbeat:
      return decode_and_serve<sharing::Heartbeat>(session_, frame);
    case sharing::Kind::kRelease:
      return decode_and_serve<sharing::Release>(*this, frame);
    case sharing::Kind::kPages:
      return decode_and_serve<sharing::Pages>(session_, frame);
    case sharing::Kind::kCommit:
      return decode_and_serve<sharing::Commit>(session_, frame);
    case sharing::Kind::kProposal:
      return !is_guest && decode_and_serve<sharing::Proposal>(session_, frame);
    case sharing::Kind::kMap:
      return is_guest && decode_and_serve<sharing::Map>(*this, frame);
    case sharing::Kind::kRead:
      return is_guest && decode_and_serve<sharing::Read>(*this, frame);
    case sharing::Kind::kWait:
      return is_guest && decode_and_serve<sharing::Wait>(*this, frame);
    case sharing::Kind::kCall:
      return is_guest && decode_and_serve<sharing::Call>(*this, frame);
    default:
      return refuse(sharing::unexpected(frame));
  }
}

bool LinkHandler::serve(const sharing::Map& request) {
  const Result<SharedDatabase> database =
      server_.open_database(request.database, request.database_id, peer_.origin);
  if (!database) return refuse(database.status());
  const auto refuse_for_shortage = [this](const Status& reason) {
    if (peer_.origin == Origin::kGuest) server_.refusals().note_refusal(reason.message(), Clock::now());
    return refuse(reason);
  };
  const Result<HeldDescriptor> descriptor =
      SharedMemory::create(sizeof(ReaderSlots), databases_.paths().node_directory);
  if (!descriptor) return refuse_for_shortage(descriptor.status());
  Result<SharedMemory> slots = SharedMemory::map(*descriptor, sizeof(ReaderSlots), 0);
  if (!slots) return refuse_for_shortage(slots.status());
  // Allocated first, so that an exception leaves no entry without a publisher.
  std::map<uint64_t, Mapped> added{{last_mapping_ + 1, {*database}}};
  Mapped& mapped = added.begin()->second;
  const Result<std::shared_ptr<Publisher>> publisher =
      server_.add_guest(**database, &mapped, peer_.name, std::move(*slots));
  if (!publisher) return refuse_for_shortage(publisher.status());
  mapped.publisher = *publisher;
  std::erase_if(mappings_, [](const auto& mapping) { return mapping.second.publisher->is_retired(); });
  mappings_.merge(added);
  if (last_mapping_++ == 0 && peer_.origin == Origin::kGuest) server_.count_guest(1);
  if (peer_.origin == Origin::kGuest) server_.refusals().note_success();
  // A host that has caught up sends one byte. It is 1 if the node is joining a cluster, or may still join one.
  Replicator& replicator = databases_.replicator();
  const uint8_t may_lack_state =
      replicator.node_state() == NodeState::kNew || replicator.awaits_first_state() ? 1 : 0;
  link_.queue(sharing::Done{last_mapping_, replicator.is_caught_up() ? Bytes{may_lack_state} : Bytes()});
  return link_.flush(Deadline::max(), std::array{(*publisher)->descriptor(), descriptor->number()}).is_ok();
}

bool LinkHandler::serve(const sharing::Release& request) {
  if (request.mapping == 0) return session_.serve(request);
  if (const auto entry = mappings_.extract(request.mapping))
    server_.remove_guest(*entry.mapped().publisher, &entry.mapped());
  return true;
}

// Waits without a limit for a guest that is stopped, because its snapshots would end with the link.
bool LinkHandler::serve(const sharing::Read& request) {
  const auto mapping = mappings_.find(request.mapping);
  if (mapping == mappings_.end())
    return refuse(
        {Code::kBusy,
         "read snapshot lost: this node's copy of the database was replaced by a newer one; retry the read"});
  const Result<sharing::Done> done = mapping->second.publisher->read(request);
  if (done.status().code() == Code::kCorrupt) databases_.verifier().suspect();
  return done ? link_.send(*done, Deadline::max()).is_ok() : refuse(done.status());
}

bool LinkHandler::serve_outcome(const sharing::Wait& request) {
  const Result<uint64_t> index =
      find_outcome_after_drop(databases_, request.database_id, request.name, request.sent_after,
                              Clock::now() + std::chrono::milliseconds(request.timeout_ms));
  if (index) return server_.reply<sharing::Done>(link_, sharing::Done{*index});
  // The guest would retry after kUnknown.
  return refuse(Status::unexplained(index.status().code() == Code::kNotCommitted ? Code::kNotCommitted
                                                                                 : Code::kTimeout));
}

bool LinkHandler::serve(const sharing::Wait& request) {
  if (request.name != 0) return serve_outcome(request);
  const std::chrono::milliseconds timeout(request.timeout_ms);
  Status status;
  if (request.what == sharing::Wait::kCaughtUp) {
    const bool has_timed_out = timeout.count() != 0 && databases_.leadership().wait_timed_out(timeout);
    if (!databases_.replicator().is_caught_up())
      status = Status::unexplained(has_timed_out ? Code::kNoQuorum : Code::kBusy);
  } else if (request.what == sharing::Wait::kReadBarrier) {
    status = server_.node().read_barrier(Clock::now() + timeout);
  } else if (request.what == sharing::Wait::kCheckpoint) {
    status = server_.node().checkpoint(Clock::now() + timeout, {});
  } else if (request.what == sharing::Wait::kFirstContent) {
    databases_.checkpointer().update_file(request.database, FileUpdate::kFirstContent, timeout);
  } else if (request.what == sharing::Wait::kLastClose) {
    databases_.checkpointer().update_file(request.database, FileUpdate::kLastClose, timeout);
  } else if (const Result<SharedDatabase> database =
                 server_.open_database(request.database, request.database_id, peer_.origin);
             !database) {
    status = database.status();
  } else {
    status = request.what == sharing::Wait::kHasState ? databases_.has_state() : (*database)->availability();
  }
  // Without a reply the guest asks the next host.
  if (!status) return !server_.is_leaving() && refuse(status);
  return server_.reply<sharing::Done>(link_, sharing::Done{});
}

bool LinkHandler::serve(const sharing::Call& request) {
  Result<Bytes> result =
      server_.service().call(request.request, [this] { return link_.wait_ended(Clock::now()); });
  if (!result) return refuse(result.status());
  return link_.send(sharing::Done{0, std::move(*result)}, Deadline::max()).is_ok();
}

}  // namespace dqlite::vfs
