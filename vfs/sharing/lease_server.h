// Serves other processes with the node of this one: guests, and followers that borrow the write turn. Each
// link gets a LinkHandler on a thread of its own, `dqlite-standin`. Any thread.
#pragma once

#include <atomic>
#include <condition_variable>
#include <functional>
#include <list>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <thread>

#include "vfs/access/host_access.h"
#include "vfs/link/link.h"
#include "vfs/sharing/guest_refusals.h"
#include "vfs/sharing/write_locality.h"

namespace dqlite::vfs {

class LeaseServer;
class Publisher;

enum class Origin : uint8_t {
  kGuest,
  kOwnProcess,  // connections of a guest that has become the host, until they have moved
  kMember,      // may only borrow the write turn, and only from a leader
};

// What the extension decides for a LeaseServer. Called on the threads of stand-ins.
class LeaseService {
 public:
  virtual ~LeaseService() = default;
  // Judges the greeting of a follower. kBusy: it may ask again.
  virtual Status admit_member(const sharing::Hello& hello) = 0;
  // Hands leadership to a member that does most of the writing, if it votes.
  virtual void hand_over(uint64_t /*member*/, Deadline) {}
  // Answers GuestNode::call. `is_gone`: true when nobody waits for the answer any more.
  virtual Result<Bytes> call(ByteView request, const std::function<bool()>& is_gone) = 0;
};

// A place in line for another process, and then its write turn. Passes the turn on when it is destroyed.
struct LeasedLock : LockOwner {
  LeasedLock(LeaseServer& owner, HostWriter& access, LockOwner client);
  ~LeasedLock();
  LeasedLock(const LeasedLock&) = delete;
  LeasedLock& operator=(const LeasedLock&) = delete;

  LeaseServer& lease_server;
  HostWriter& writer;
  WriteGrant grant;
};

class LeaseServer {
 public:
  LeaseServer(HostAccess& node, LeaseService& service) : node_(node), service_(service) {}
  ~LeaseServer() { close(Deadline::max()); }
  LeaseServer(const LeaseServer&) = delete;
  LeaseServer& operator=(const LeaseServer&) = delete;

  // Takes over a connected socket, and what was read from it. Never waits.
  void admit(int descriptor, Bytes first_bytes, Origin origin, base::SocketStream stream = {}) noexcept;
  // Number of other processes that read a database here.
  [[nodiscard]] size_t guest_count();
  [[nodiscard]] GuestRefusals& refusals() { return refusals_; }

  // Lends no more turns, and waits until those that are lent and their COMMITs have ended. Whoever asks from
  // now on waits for the next host or leader.
  void leave(Deadline deadline);
  // Ends all links, by which guests learn that the host has gone, and waits for the stand-ins. False: some
  // still run at `deadline`.
  bool close(Deadline deadline);

  // Takes the cluster's write turns of all databases, and waits until their proposals are decided: leadership
  // can then be handed over without cutting a transaction off. False: somebody still writes at `deadline`.
  bool hold_write_locks(std::list<LeasedLock>& locks, Deadline deadline);

  // --- for stand-ins ---
  [[nodiscard]] HostAccess& node() { return node_; }
  [[nodiscard]] LeaseService& service() { return service_; }
  [[nodiscard]] bool is_leaving() const { return is_leaving_; }
  void count_guest(int change);
  Result<std::shared_ptr<Publisher>> publisher(Database& database);
  // Keeps a turn under a new number, until one stand-in takes it out: its own, or the one that commits a
  // transaction over several databases. Null: another one was first.
  uint64_t deposit(std::unique_ptr<LeasedLock> write_lock);
  std::unique_ptr<LeasedLock> take_out(uint64_t lease);
  // Keeps a turn for the next host of `member`, whose guest has an open transaction. Returns when
  // `take_kept` has got it, or the time is over.
  void keep_for(uint64_t member, std::unique_ptr<LeasedLock> write_lock);
  std::unique_ptr<LeasedLock> take_kept(uint64_t member, const HostWriter& writer);  // null: there is none
  // Called after a transaction of a follower. May hand leadership over, and wait for that.
  void committed_for(uint64_t member);

 private:
  friend struct LeasedLock;
  struct Served {
    std::unique_ptr<Link> link;  // null: the thread is at its end
    std::thread thread;
  };

  void serve(Served& served, Origin origin);
  void join_ended();  // call with mutex_ held

  HostAccess& node_;
  LeaseService& service_;
  std::atomic<bool> is_leaving_{false};
  GuestRefusals refusals_;
  std::mutex publishing_;  // guards publishers_; taken before a database's mutex
  std::map<Database*, std::weak_ptr<Publisher>> publishers_;
  std::mutex mutex_;  // guards what follows
  std::condition_variable changed_;
  std::list<Served> served_;
  std::map<uint64_t, std::unique_ptr<LeasedLock>> leases_;
  std::map<std::pair<uint64_t, const HostWriter*>, std::unique_ptr<LeasedLock>*> kept_;  // in `keep_for`
  WriteLocality locality_{node_.timings()};
  uint64_t last_lease_ = 0;
  int leased_locks_ = 0;  // LeasedLock objects
  int guests_ = 0;
  bool is_closed_ = false;
};

}  // namespace dqlite::vfs
