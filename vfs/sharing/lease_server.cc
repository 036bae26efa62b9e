#include "vfs/sharing/lease_server.h"

#include <exception>
#include <system_error>

#include "codec/base/memory_retry.h"
#include "codec/base/thread.h"
#include "vfs/sharing/link_handler.h"
#include "vfs/sharing/publisher.h"

namespace dqlite::vfs {
namespace {

// Links from the network are refused beyond so many: strangers can make them, and each takes a thread.
constexpr size_t kMaxLinkHandlers = 1000;
// Short enough for a string that allocates nothing.
constexpr const char* kGuestOutOfMemory = "out of memory";

// A follower borrows the turn, which the leader lends when its tip is committed.
bool hold(LeasedLock& held, Deadline deadline) {
  BlockingWriteLock& write_lock = held.writer.write_lock();
  while (!write_lock.acquire(&held)) {
    if (!write_lock.wait(&held, deadline, BlockingWriteLock::kUnlimited) && Clock::now() >= deadline)
      return false;
  }
  Result<WriteGrant> grant = held.writer.ask(deadline, 0);
  if (!grant) return false;
  held.grant = std::move(*grant);
  held.writer.claim(held.grant);
  return held.writer.database().wait_drained(deadline);
}

}  // namespace

LeasedLock::LeasedLock(LeaseServer& owner, HostWriter& access, LockOwner client)
    : LockOwner(std::move(client)), lease_server(owner), writer(access) {
  std::lock_guard lock(lease_server.mutex_);
  lease_server.leased_locks_++;
}

LeasedLock::~LeasedLock() {
  grant = {};
  writer.release(this);
  std::lock_guard lock(lease_server.mutex_);
  if (--lease_server.leased_locks_ == 0 && lease_server.is_leaving()) lease_server.changed_.notify_all();
}

void LeaseServer::admit(int descriptor, Bytes first_bytes, Origin origin,
                        base::SocketStream stream) noexcept {
  try {
    HeldDescriptor socket(descriptor);
    std::list<Served> one(1);
    Served& served = one.front();
    served.link = std::make_unique<Link>(std::move(socket), std::move(first_bytes), std::move(stream));
    std::lock_guard lock(mutex_);
    join_ended();
    if (is_closed_ || (origin == Origin::kMember && served_.size() >= kMaxLinkHandlers)) return;
    try {
      served.thread =
          base::start_thread("dqlite-standin", [this, &served, origin] { serve(served, origin); });
      served_.splice(served_.end(), one);
    } catch (const std::system_error& error) {  // [G44]
      const std::string reason =
          std::string("the process that runs the node can start no thread for another one: ") + error.what();
      if (origin == Origin::kGuest) refusals_.note_refusal(reason, Clock::now());
      (void)served.link->send(sharing::Failure{static_cast<uint32_t>(Code::kBusy), reason}, Clock::now());
    }
  } catch (const std::exception&) {
    // The socket is closed, and the other side tries again.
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
  std::lock_guard lock(mutex_);
  served.link.reset();
  changed_.notify_all();
}

void LeaseServer::join_ended() {
  served_.remove_if([](Served& served) {
    if (served.link == nullptr) served.thread.join();
    return served.link == nullptr;
  });
}

void LeaseServer::count_guest(int change) {
  std::lock_guard lock(mutex_);
  guests_ += change;
}

size_t LeaseServer::guest_count() {
  std::lock_guard lock(mutex_);
  return static_cast<size_t>(guests_);
}

void LeaseServer::leave(Deadline deadline) {
  std::unique_lock lock(mutex_);
  is_leaving_ = true;
  changed_.notify_all();
  changed_.wait_until(lock, deadline, [this] { return leased_locks_ == 0; });
}

bool LeaseServer::close(Deadline deadline) {
  std::unique_lock lock(mutex_);
  is_leaving_ = is_closed_ = true;
  changed_.notify_all();
  join_ended();
  for (Served& served : served_) served.link->shut_down();
  return changed_.wait_until(lock, deadline, [this] {
    join_ended();
    return served_.empty();
  });
}

Result<std::shared_ptr<Publisher>> LeaseServer::publisher(Database& database) {
  std::lock_guard lock(publishing_);
  std::weak_ptr<Publisher>& known = publishers_[&database];
  if (std::shared_ptr<Publisher> running = known.lock(); running && !running->is_retired()) return running;
  Result<std::shared_ptr<Publisher>> started =
      Publisher::start(database, node_.databases().paths().node_directory);
  if (started) known = *started;
  return started;
}

// Has all write turns meanwhile, so that no open transaction fails.
void LeaseServer::committed_for(uint64_t member) {
  DatabaseSet& databases = node_.databases();
  std::unique_lock lock(mutex_);
  const uint64_t chosen = locality_.committed(member, databases.write_term(),
                                              databases.committer().committed_count(), Clock::now());
  lock.unlock();
  if (chosen == 0) return;
  const Deadline deadline = Clock::now() + node_.timings().transfer_timeout;
  std::list<LeasedLock> locks;
  if (hold_write_locks(locks, deadline)) service_.hand_over(chosen, deadline);
}

bool LeaseServer::hold_write_locks(std::list<LeasedLock>& locks, Deadline deadline) {
  bool has_all = true;
  for (Database* database : node_.databases().databases()) {
    if (database->id() == 0 && !node_.leads_here()) continue;  // a loan would make its file on the leader
    has_all &=
        hold(locks.emplace_back(*this, node_.writer(*database), LockOwner{"the change of leader", false}),
             deadline);
  }
  return has_all;
}

uint64_t LeaseServer::deposit(std::unique_ptr<LeasedLock> write_lock) {
  std::lock_guard lock(mutex_);
  leases_[++last_lease_] = std::move(write_lock);
  return last_lease_;
}

// The turn is passed on after the mutex is released.
void LeaseServer::keep_for(uint64_t member, std::unique_ptr<LeasedLock> write_lock) {
  if (write_lock == nullptr) return;
  std::unique_lock lock(mutex_);
  const auto [place, is_new] = kept_.try_emplace({member, &write_lock->writer}, &write_lock);
  if (!is_new) return;
  changed_.wait_for(lock, node_.timings().grace_for_lease.load(),
                    [&] { return write_lock == nullptr || is_leaving(); });
  if (write_lock != nullptr) kept_.erase(place);
}

std::unique_ptr<LeasedLock> LeaseServer::take_kept(uint64_t member, const HostWriter& writer) {
  std::lock_guard lock(mutex_);
  const auto found = kept_.extract({member, &writer});
  if (!found) return nullptr;
  changed_.notify_all();
  return std::move(*found.mapped());
}

std::unique_ptr<LeasedLock> LeaseServer::take_out(uint64_t lease) {
  std::lock_guard lock(mutex_);
  auto found = leases_.extract(lease);
  return found ? std::move(found.mapped()) : nullptr;
}

}  // namespace dqlite::vfs
