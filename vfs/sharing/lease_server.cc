#include "vfs/sharing/lease_server.h"

#include <algorithm>
#include <exception>
#include <system_error>

#include "codec/base/memory_retry.h"
#include "codec/base/thread.h"
#include "codec/command.h"
#include "vfs/access/database_identity.h"
#include "vfs/sharing/link_handler.h"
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

}  // namespace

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
  MutexLock lock(mutex_);
  served.link.reset();
  thread_exits_.notify_all();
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

bool LeaseServer::refuse(Link& link, const Status& reason) {
  const sharing::Failure failure{static_cast<uint32_t>(reason.code()), reason.message()};
  return link.send(failure, Clock::now() + node_.timings().lease_timeout.load()).is_ok();
}

// A database that nobody has written to yet may be unknown to a leader, or to the next host.
Result<SharedDatabase> LeaseServer::open_database(const std::string& name, uint64_t id, Origin origin) {
  if (!codec::is_database_name(name)) return Status(Code::kInvalid, "invalid database name '" + name + "'");
  if (id == 0 && node_.databases().catalog().last_drop().index != 0) {
    return Status(Code::kRefused,
                  "dqlite version too old: this cluster has dropped a database, which versions before 0.6.0 "
                  "cannot tell from a new one of the same name; restart this program with the newer library");
  }
  if (id != 0 && id != sharing::kAnyDatabase) return find_database(node_.databases(), name, id);
  if (origin == Origin::kMember) {
    // The holder of the write lock may be adopting the file.
    SharedDatabase known = node_.databases().find_name(name);
    if (known != nullptr && (known->id() != 0 || known->write_lock().holder().exists)) return known;
    return node_.databases().claim_name(name);
  }
  Result<SharedDatabase> database = node_.databases().open_database(name, true);
  if (!database || (*database)->id() != 0 || (*database)->versions().file().found().empty) return database;
  return Status(Code::kRefused,
                (*database)->versions().file().path() +
                    " contains data that the cluster does not have yet; open the database again to adopt it");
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

// A host that exits retires nothing, because its guests read on in that memory until the next host has caught up.
void LeaseServer::remove_guest(Publisher& publisher, const void* key) {
  publisher.remove_guest(key);
  MutexLock lock(publishing_);
  if (!is_leaving()) publisher.retire_if_unused();
}

void LeaseServer::committed_for(uint64_t member) {
  MutexLock lock(mutex_);
  commits_by_follower_[member]++;
}

CommitCounts LeaseServer::commit_counts() {
  const uint64_t total = node_.databases().committer().committed_count();
  MutexLock lock(mutex_);
  return {total, commits_by_follower_};
}

bool LeaseServer::hold_write_locks(std::list<LeasedLock>& locks, Deadline deadline) {
  std::vector<SharedDatabase> leased = node_.databases().active_databases();
  if (leased.size() > kMostHeldLeases) leased.resize(kMostHeldLeases);
  bool has_all = true;
  for (const SharedDatabase& database : node_.databases().databases()) {
    if (database->id() == 0 && !node_.leads_here()) continue;  // a lease would create its file on the leader
    has_all &=
        hold(locks.emplace_back(leases_, node_.writer(*database), LockOwner{"a leadership transfer", false}),
             node_.leads_here() || std::ranges::find(leased, database) != leased.end(), deadline);
  }
  return has_all;
}

}  // namespace dqlite::vfs
