// Serves other processes with the node of this one: guests, and followers that lease the write lock. Each link gets
// a LinkHandler on a thread of its own, `dqlite-standin`. Any thread.
#pragma once

#include <cstdint>
#include <functional>
#include <list>
#include <map>
#include <memory>
#include <string>
#include <thread>

#include "codec/base/threads/worker.h"
#include "vfs/link/link.h"
#include "vfs/sharing/guest_refusals.h"
#include "vfs/sharing/lease_table.h"
#include "vfs/sharing/shared_memory.h"
#include "vfs/sharing/shared_read_lease.h"

namespace dqlite::vfs {

// The number of transactions that a node has committed since its start, by the member on which they ran.
struct CommitCounts {
  uint64_t total = 0;                        // including the node's own
  std::map<uint64_t, uint64_t> by_follower;  // the key is the member's id

  [[nodiscard]] uint64_t of_follower(uint64_t member) const {
    const auto found = by_follower.find(member);
    return found == by_follower.end() ? 0 : found->second;
  }
};

// A transaction of a follower, which the leader has proposed or committed.
struct FollowerCommit {
  uint64_t member = 0;
  bool begins_lease = false;  // true if the follower has asked for a lease since its previous transaction
  uint64_t total = 0;         // CommitCounts::total, which lacks the transactions that are only proposed
};

class Publisher;

enum class Origin : uint8_t {
  kGuest,
  kOwnProcess,  // connections of a guest that has become the host, until they have moved
  kMember,      // may only lease the write lock, and only from a leader
};

// The process at the other end of a link.
struct LinkPeer {
  Origin origin = Origin::kGuest;
  uint64_t member = 0;
  std::string name{};
};

// Expires when all links of a guest have ended.
using GuestPresence = std::weak_ptr<const void>;

// What the extension decides for a LeaseServer. Called on the threads of the links.
class LeaseService {
 public:
  virtual ~LeaseService() = default;
  // Checks the hello of a follower. kBusy: it may retry.
  virtual Status admit_member(const sharing::Hello& hello) = 0;
  // Checks the hello of a guest.
  virtual Status admit_guest(const sharing::Hello& /*hello*/) { return Status::ok(); }
  // Answers GuestNode::call. `is_cancelled` returns true when nobody waits for the reply any more.
  virtual Result<Bytes> call(ByteView request, const GuestPresence& caller, const Cancel& is_cancelled) = 0;
};

class LeaseServer {
 public:
  // `read_lease` is the memory of the node's read lease, if it has one.
  LeaseServer(HostAccess& node, LeaseService& service, const SharedReadLease* read_lease = nullptr)
      : node_(node), service_(service), read_lease_(read_lease) {}
  ~LeaseServer() { close(Deadline::max()); }
  LeaseServer(const LeaseServer&) = delete;
  LeaseServer& operator=(const LeaseServer&) = delete;

  // Takes over a connected socket, and what was read from it. Never blocks.
  void admit(int descriptor, Bytes first_bytes, Origin origin, base::SocketStream stream = {}) noexcept;
  // Returns the number of other processes that read a database here.
  [[nodiscard]] size_t guest_count() const { return static_cast<size_t>(guests_.load()); }
  [[nodiscard]] CommitCounts commit_counts();
  // The listener is called on the threads of the links, one at a time. It must be quick, and must call neither of these two
  // methods. When this returns, the previous listener is not running.
  void set_commit_listener(std::function<void(const FollowerCommit&)> listener);
  [[nodiscard]] GuestRefusals& refusals() { return refusals_; }

  // Grants no more leases, and waits until the present ones and their COMMITs have ended. Later clients wait for the
  // next host or leader.
  void leave(Deadline deadline) { leases_.close(deadline); }
  [[nodiscard]] bool is_leaving() const { return leases_.is_closed(); }
  // Closes all links, which tells guests that the host has gone, and waits for their threads. Returns false if some
  // still run at `deadline`.
  bool close(Deadline deadline);

  // Acquires the cluster's write locks of all databases, and waits until their proposals are decided. Leadership can
  // then be transferred without failing a transaction. Returns false if somebody still writes at `deadline`. A follower
  // with many databases asks the leader only for the locks of some that were written recently.
  bool hold_write_locks(std::list<LeasedLock>& locks, Deadline deadline);
  // Returns the longest time for which any write lock of this node has had its present holder.
  [[nodiscard]] Clock::duration longest_write();

  // --- for the handlers of the links ---
  [[nodiscard]] HostAccess& node() { return node_; }
  [[nodiscard]] LeaseService& service() { return service_; }
  [[nodiscard]] LeaseTable& leases() { return leases_; }
  [[nodiscard]] const SharedReadLease* read_lease() const { return read_lease_; }
  void count_guest(int change) { guests_ += change; }
  // Returns the object that all links of the named process share. See GuestPresence.
  std::shared_ptr<const void> presence_of(const std::string& name);
  // Returns the database that a request means. `id`: see sharing::kAnyDatabase.
  Result<SharedDatabase> open_database(const std::string& name, uint64_t id, Origin origin);
  // These two do what the publisher's do, and start and retire the publisher.
  Result<std::shared_ptr<Publisher>> add_guest(Database& database, const void* key, std::string who,
                                               SharedMemory slots);
  void remove_guest(Publisher& publisher, const void* key);
  // Called when a follower asks for a lease.
  void note_request_of(uint64_t member);
  // Called after a transaction of a follower.
  void committed_for(uint64_t member);
  // These two return false if the client has not taken the reply within `lease_timeout`.
  template <typename Message>
  bool reply(Link& link, const Result<Message>& result) {
    return result ? send(link, *result) : refuse(link, result.status());
  }
  bool refuse(Link& link, const Status& reason) {
    return send(link, sharing::Failure{static_cast<uint32_t>(reason.code()), reason.message()});
  }

 private:
  struct Served {
    std::shared_ptr<Link> link;  // null: the thread is about to exit
    std::thread thread;
  };

  bool send(Link& link, const auto& message) {
    return link.send(message, Clock::now() + node_.timings().lease_timeout.load()).is_ok();
  }
  void serve(Served& served, Origin origin);
  void maybe_trim_heap();
  void join_exited() DQLITE_REQUIRES(mutex_);

  HostAccess& node_;
  LeaseService& service_;
  const SharedReadLease* const read_lease_;
  LeaseTable leases_;
  GuestRefusals refusals_;
  std::atomic<int> guests_{0};
  Mutex publishing_;  // taken before a database's mutex
  WeakMap<Database*, Publisher> publishers_ DQLITE_GUARDED_BY(publishing_);
  Mutex mutex_;
  Condition thread_exits_;
  std::list<Served> served_ DQLITE_GUARDED_BY(mutex_);
  WeakMap<std::string, const void> presences_ DQLITE_GUARDED_BY(mutex_);
  Deadline trimmed_at_ DQLITE_GUARDED_BY(mutex_) = Clock::now();
  bool is_closed_ DQLITE_GUARDED_BY(mutex_) = false;
  Mutex counting_;  // taken before the listener's mutex
  std::map<uint64_t, uint64_t> commits_by_follower_ DQLITE_GUARDED_BY(counting_);
  std::map<uint64_t, bool> has_new_request_ DQLITE_GUARDED_BY(counting_);  // by member
  std::function<void(const FollowerCommit&)> commit_listener_ DQLITE_GUARDED_BY(counting_);
};

}  // namespace dqlite::vfs
