#include "vfs/sharing/lease_server.h"

#include <unistd.h>

#include <algorithm>
#include <array>
#include <exception>
#include <map>
#include <memory>
#include <set>
#include <system_error>
#include <utility>

#include "codec/base/log/log_queue.h"
#include "codec/base/system/large_blocks.h"
#include "codec/base/threads/memory_retry.h"
#include "codec/base/threads/thread.h"
#include "codec/command.h"
#include "vfs/access/database_identity.h"
#include "vfs/replica/checkpointer.h"
#include "vfs/replica/verifier.h"
#include "vfs/sharing/lease_session.h"
#include "vfs/sharing/publisher.h"

namespace dqlite::vfs {
namespace {

// Further links from the network are refused, because unauthenticated peers can make them and each takes a thread.
constexpr size_t kMaxLinkHandlers = 1000;
// Short enough for a string that allocates nothing.
constexpr const char* kGuestOutOfMemory = "out of memory";

// Each lease of a follower takes a link, and a thread on the leader.
constexpr size_t kMostHeldLeases = 32;

// Acquires one lock, and waits until the tip is committed. `with_grant`: a follower also acquires the leader's lease.
bool hold(LeasedLock& held, bool with_grant, Deadline deadline) {
  BlockingWriteLock& write_lock = held.writer.write_lock();
  while (!write_lock.acquire(&held)) {
    if (!write_lock.wait(&held, deadline, BlockingWriteLock::kUnlimited) && Clock::now() >= deadline)
      return false;
  }
  if (!with_grant) return held.writer.database().wait_drained(deadline);
  Result<WriteGrant> grant = held.writer.request_grant(deadline, 0);
  if (!grant) return false;
  held.grant = std::move(*grant);
  held.writer.claim(held.grant);
  return held.writer.database().wait_drained(deadline);
}

// Serves one link of a guest or a follower, on the thread of that link. It answers what a guest cannot find in shared
// memory, and passes write requests to a LeaseSession.
class LinkHandler {
 public:
  LinkHandler(LeaseServer& server, Link& link, Origin origin) : server_(server), link_(link), peer_{origin} {}
  ~LinkHandler();
  LinkHandler(const LinkHandler&) = delete;
  LinkHandler& operator=(const LinkHandler&) = delete;

  // Returns when the link has ended.
  void run();

  // Each of these serves one request, and returns false if the link has to be closed.
  bool serve(const sharing::Map& request);
  bool serve(const sharing::MapReadLease& request);
  bool serve(const sharing::Release& request);
  bool serve(const sharing::Read& request);
  bool serve(const sharing::Wait& request);
  bool serve(const sharing::Call& request);

 private:
  struct Mapped {
    SharedDatabase database;
    std::shared_ptr<Publisher> publisher{};
  };

  bool serve_outcome(const sharing::Wait& request);
  [[nodiscard]] uint64_t boot_time_ns() const;
  Status check_hello();
  bool dispatch(const sharing::Frame& frame);
  bool refuse(const Status& reason) { return server_.refuse(link_, reason); }

  LeaseServer& server_;
  NodeStorage& storage_ = server_.node().storage();
  DatabaseDirectory& databases_ = storage_.databases();
  Replication& replication_ = storage_.replication();
  Link& link_;
  LinkPeer peer_;
  std::shared_ptr<const void> presence_;
  LeaseSession session_{server_, link_, peer_};
  std::map<uint64_t, Mapped> mappings_;  // the address of a value is its key in the publisher
  uint64_t last_mapping_ = 0;
};

constexpr std::chrono::seconds kHelloTimeout{10};
// How often memory is freed that a guest's finished reads have kept, if no checkpoint does.
constexpr std::chrono::seconds kTidyInterval{10};
constexpr size_t kMaxPeerName = 300;

template <typename Request>
bool decode_and_serve(auto& handler, const sharing::Frame& frame) {
  const Result<Request> request = sharing::decode<Request>(frame);
  return request && handler.serve(*request);
}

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
    // A client that is silent for `lease_timeout` loses its lease [G24, G63].
    const Deadline heard = link_.last_heard();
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
  presence_ = server_.presence_of(peer_.name);
  if (hello->oldest_version > sharing::kProtocolVersion ||
      hello->newest_version < sharing::kProtocolVersion) {
    return {
        Code::kRefused,
        formatted(
            "protocol version mismatch: process {} runs the node of {} with version {} of dqlite's protocol, "
            "but this program uses version {}; stop the programs that use the older version first",
            ::getpid(), databases_.paths().directory, sharing::kProtocolVersion, hello->newest_version)};
  }
  return peer_.origin == Origin::kMember ? server_.service().admit_member(*hello)
                                         : server_.service().admit_guest(*hello);
}

bool LinkHandler::dispatch(const sharing::Frame& frame) {
  const bool is_guest = peer_.origin != Origin::kMember;
  switch (frame.kind) {
    case sharing::Kind::kAcquire:
      if (!is_guest) server_.note_request_of(peer_.member);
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
    case sharing::Kind::kMapReadLease:
      return is_guest && decode_and_serve<sharing::MapReadLease>(*this, frame);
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
  // A host that has caught up sends one byte. It is 1 if the node is joining a cluster, may still join one, or
  // withholds the database.
  Replicator& replicator = replication_.replicator();
  const uint8_t may_lack_state = replicator.node_state() == NodeState::kNew ||
                                         !replicator.check_first_state().is_ok() || (*database)->is_withheld()
                                     ? 1
                                     : 0;
  link_.queue(sharing::Done{last_mapping_, replicator.is_caught_up() ? Bytes{may_lack_state} : Bytes(),
                            boot_time_ns()});
  return link_.flush(Deadline::max(), std::array{(*publisher)->descriptor(), descriptor->number()}).is_ok();
}

uint64_t LinkHandler::boot_time_ns() const {
  if (server_.read_lease() == nullptr) return 0;
  return static_cast<uint64_t>(boot_time().time_since_epoch() / std::chrono::nanoseconds(1));
}

bool LinkHandler::serve(const sharing::MapReadLease&) {
  if (server_.read_lease() == nullptr) return false;

  link_.queue(sharing::Done{.boot_time_ns = boot_time_ns()});
  return link_.flush(Deadline::max(), std::array{server_.read_lease()->descriptor()}).is_ok();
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
  if (done.status().code() == Code::kCorrupt) storage_.verifier().suspect();
  return done ? link_.send(*done, Deadline::max()).is_ok() : refuse(done.status());
}

bool LinkHandler::serve_outcome(const sharing::Wait& request) {
  const Result<uint64_t> index = find_outcome_after_drop(
      databases_, storage_.applier(), request.database_id, request.name, request.sent_after,
      Clock::now() + std::chrono::milliseconds(request.timeout_ms));
  if (index) {
    server_.node().await_readers(*index);
    return server_.reply<sharing::Done>(link_, sharing::Done{*index});
  }
  // The guest would retry after kUnknown.
  return refuse(Status::unexplained(index.status().code() == Code::kNotCommitted ? Code::kNotCommitted
                                                                                 : Code::kTimeout));
}

bool LinkHandler::serve(const sharing::Wait& request) {
  if (request.name != 0) return serve_outcome(request);
  const std::chrono::milliseconds timeout(request.timeout_ms);
  const sharing::Done done{.boot_time_ns = boot_time_ns()};
  Status status;
  if (request.what == sharing::Wait::kCaughtUp) {
    const bool has_timed_out = timeout.count() != 0 && replication_.leadership().wait_timed_out(timeout);
    if (!replication_.replicator().is_caught_up())
      status = Status::unexplained(has_timed_out ? Code::kNoQuorum : Code::kBusy);
  } else if (request.what == sharing::Wait::kReadBarrier) {
    status = server_.node().read_barrier(Clock::now() + timeout,
                                         [this] { return link_.wait_ended(Clock::now()); });
  } else if (request.what == sharing::Wait::kReaders) {
    server_.node().await_readers(request.index);
  } else if (request.what == sharing::Wait::kCheckpoint) {
    status = server_.node().checkpoint(Clock::now() + timeout, {});
  } else if (request.what == sharing::Wait::kFirstContent) {
    storage_.checkpointer().update_file(request.database, FileUpdate::kFirstContent, timeout);
  } else if (request.what == sharing::Wait::kLastClose) {
    storage_.checkpointer().update_file(request.database, FileUpdate::kLastClose, timeout);
  } else if (const Result<SharedDatabase> database =
                 server_.open_database(request.database, request.database_id, peer_.origin);
             !database) {
    status = database.status();
  } else if (request.what == sharing::Wait::kHasState) {
    status = replication_.has_state(**database);
    if (status.is_ok()) status = replication_.replicator().check_unreserved(request.database);
  } else {
    status = storage_.database_set().withheld().wait_readable(**database, timeout);
  }
  // Without a reply the guest asks the next host.
  if (!status) return !server_.is_leaving() && refuse(status);
  return server_.reply<sharing::Done>(link_, done);
}

bool LinkHandler::serve(const sharing::Call& request) {
  Result<Bytes> result =
      server_.service().call(request.request, presence_, [this] { return link_.wait_ended(Clock::now()); });
  if (!result) return refuse(result.status());
  return link_.send(sharing::Done{0, std::move(*result)}, Deadline::max()).is_ok();
}

}  // namespace

std::shared_ptr<const void> LeaseServer::presence_of(const std::string& name) {
  const MutexLock lock(mutex_);
  std::shared_ptr<const void> presence = presences_.find(name);
  if (presence == nullptr) {
    presence = std::make_shared<bool>();
    presences_.set(name, presence);
  }
  return presence;
}

void LeaseServer::admit(int descriptor, Bytes first_bytes, Origin origin,
                        base::SocketStream stream) noexcept {
  try {
    HeldDescriptor socket(descriptor);
    std::list<Served> one(1);
    Served& served = one.front();
    served.link = std::make_shared<Link>(std::move(socket), std::move(first_bytes), std::move(stream));
    MutexLock lock(mutex_);
    join_exited();
    if (is_closed_ || (origin == Origin::kMember && served_.size() >= kMaxLinkHandlers)) return;
    try {
      served.thread =
          base::start_thread("dqlite-standin", [this, &served, origin] { serve(served, origin); });
      served_.splice(served_.end(), one);
    } catch (const std::system_error& error) {  // [G44]
      const std::string reason =
          std::string("the process that runs the node cannot start a thread to serve another process: ") +
          error.what();
      if (origin == Origin::kGuest) refusals_.note_refusal(reason, Clock::now());
      (void)served.link->send(sharing::Failure{static_cast<uint32_t>(Code::kBusy), reason}, Clock::now());
    }
  } catch (const std::exception&) {
    // The socket is closed, and the other side retries.
    if (origin == Origin::kGuest) refusals_.note_refusal(kGuestOutOfMemory, Clock::now());
  }
}

void LeaseServer::serve(Served& served, Origin origin) {
  base::have_thread_data();
  try {
    LinkHandler(*this, *served.link, origin).run();
  } catch (const std::exception&) {
    // Memory has run out. The other side treats the end of the link as it would the end of this process.
    if (origin == Origin::kGuest) refusals_.note_refusal(kGuestOutOfMemory, Clock::now());
  }
  served.link->shut_down();
  maybe_trim_heap();
  MutexLock lock(mutex_);
  served.link.reset();
  thread_exits_.notify_all();
}

// Each link has a thread, and glibc gives new threads ever different arenas, each of which would keep its peak size.
void LeaseServer::maybe_trim_heap() {
  constexpr std::chrono::minutes kTrimInterval{1};  // a trim also visits the application's free blocks
  {
    const MutexLock lock(mutex_);
    if (is_closed_ || Clock::now() < trimmed_at_ + kTrimInterval) return;
    trimmed_at_ = Clock::now();
  }
  base::trim_heap();
}

void LeaseServer::join_exited() {
  served_.remove_if([](Served& served) {
    if (served.link == nullptr) served.thread.join();
    return served.link == nullptr;
  });
}

bool LeaseServer::close(Deadline deadline) {
  leases_.close(Clock::now());
  MutexLock lock(mutex_);
  is_closed_ = true;
  join_exited();
  for (Served& served : served_) served.link->shut_down();
  for (bool has_time = true; has_time && !served_.empty(); join_exited())
    has_time = thread_exits_.wait_until(mutex_, deadline);
  return served_.empty();
}

// A database that nobody has written to yet may be unknown to a leader, or to the next host.
Result<SharedDatabase> LeaseServer::open_database(const std::string& name, uint64_t id, Origin origin) {
  if (!codec::is_database_name(name)) return Status(Code::kInvalid, "invalid database name '" + name + "'");
  if (id != 0 && id != sharing::kAnyDatabase) return find_database(node_.databases(), name, id);
  if (origin == Origin::kMember) {
    // The name is claimed only at COMMIT (DatabaseSet::prepare_creation). Until then, a program here may be adopting a file
    // of that name, or would take a new file for the sign that the database is ready.
    if (SharedDatabase known = node_.databases().find_name(name)) return known;
    DQLITE_TRY(node_.databases().check_name(name));
    return node_.storage().database_set().without_foreign_file(name);
  }
  Result<SharedDatabase> database = node_.storage().database_set().open_database(name, true);
  if (!database || (*database)->id() != 0 || (*database)->versions().file().found().empty) return database;
  return Status(
      Code::kRefused,
      (*database)->versions().file().path() +
          " contains data that the cluster does not have yet; open the database again to import it");
}

Result<std::shared_ptr<Publisher>> LeaseServer::add_guest(Database& database, const void* key,
                                                          std::string who, SharedMemory slots) {
  MutexLock lock(publishing_);
  std::shared_ptr<Publisher> publisher = publishers_.find(&database);
  if (publisher == nullptr || publisher->is_retired()) {
    Result<std::shared_ptr<Publisher>> started =
        Publisher::start(database, node_.databases().paths().node_directory);
    if (!started) return started;
    publisher = std::move(*started);
    publishers_.set(&database, publisher);
  }
  publisher->add_guest(key, std::move(who), std::move(slots));
  return publisher;
}

// A host that exits frees and retires nothing, because its guests read on in that memory until the next host has
// caught up.
void LeaseServer::remove_guest(Publisher& publisher, const void* key) {
  if (is_leaving()) publisher.stop_freeing();
  publisher.remove_guest(key);
  MutexLock lock(publishing_);
  if (!is_leaving()) publisher.retire_if_unused();
}

void LeaseServer::note_request_of(uint64_t member) {
  const MutexLock lock(counting_);
  has_new_request_[member] = true;
}

void LeaseServer::committed_for(uint64_t member) {
  const MutexLock lock(counting_);
  commits_by_follower_[member]++;

  // The total is read under the mutex, so that the listener never sees it fall.
  const FollowerCommit commit{.member = member,
                              .begins_lease = std::exchange(has_new_request_[member], false),
                              .total = node_.storage().replication().committer().committed_count()};
  if (commit_listener_) commit_listener_(commit);
}

void LeaseServer::set_commit_listener(std::function<void(const FollowerCommit&)> listener) {
  const MutexLock lock(counting_);
  commit_listener_ = std::move(listener);
}

CommitCounts LeaseServer::commit_counts() {
  const uint64_t total = node_.storage().replication().committer().committed_count();
  const MutexLock lock(counting_);
  return {total, commits_by_follower_};
}

bool LeaseServer::hold_write_locks(std::list<LeasedLock>& locks, Deadline deadline) {
  codec::ReadLease* lease = node_.hosted_read_lease();
  Deadline changes_until = boot_time() + (deadline - Clock::now()) + node_.timings().transfer_timeout;
  if (lease != nullptr) lease->leader_changes_until = changes_until;

  std::vector<SharedDatabase> leased = node_.databases().active_databases();
  if (leased.size() > kMostHeldLeases) leased.resize(kMostHeldLeases);

  // The second pass finds the databases that were created while the first one waited.
  constexpr int kPasses = 2;
  std::set<const Database*> visited;
  bool has_all = true;
  for (int pass = 0; pass < kPasses; pass++) {
    for (const SharedDatabase& database : node_.databases().all()) {
      // A lease would create its file on the leader.
      if (database->id() == 0 && !node_.leads_here()) continue;
      if (!visited.insert(database.get()).second) continue;

      LeasedLock& held =
          locks.emplace_back(leases_, node_.writer(*database), LockOwner{"a leadership transfer", false});
      has_all &= hold(held, node_.leads_here() || std::ranges::contains(leased, database), deadline);
    }
  }

  // Otherwise the writers behind a long transaction would go on ignoring their busy timeouts.
  if (lease != nullptr && !has_all)
    lease->leader_changes_until.compare_exchange_strong(changes_until,
                                                        boot_time() + node_.timings().first_reply);
  return has_all;
}

// Whoever has a write lock owns the database, which is therefore among the recent ones.
Clock::duration LeaseServer::longest_write() {
  Clock::duration longest{};
  for (const SharedDatabase& database : node_.databases().catalog().recent())
    longest = std::max(longest, database->write_lock().holder().held_for);
  return longest;
}

}  // namespace dqlite::vfs
