// A node as the connections of this process see it: it runs here (HostAccess), or in another process of the
// machine (GuestNode). Any thread; an object outlives its connections.
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <span>
#include <string>

#include "codec/base/clock.h"
#include "vfs/access/state_access.h"
#include "vfs/access/write_access.h"
#include "vfs/lock/app_threads.h"
#include "vfs/lock/lock_timings.h"
#include "vfs/pages/frame_list.h"
#include "vfs/replica/checkpoint_schedule.h"

namespace dqlite::vfs {

class NodeAccess;

struct DatabaseAccess {
  NodeAccess* node = nullptr;
  std::unique_ptr<StateAccess> state;
  WriteAccess* write = nullptr;  // lives as long as `state`
};

class NodeAccess {
 public:
  // Lets the application's busy handler wait for a moment. Returns false if there is none, or if it gives up.
  using BusyHandler = std::function<bool()>;

  virtual ~NodeAccess() { destroyed++; }
  // Grows whenever this process destroys a node. Whoever remembers a node without a connection compares it.
  static uint64_t destroyed_count() { return destroyed; }
  // Raises that count before a node is stopped, so that a thread which has just compared it is done at the destruction.
  static void announce_destruction() { destroyed++; }

  // Returns what one connection needs of a database that the node has opened.
  Result<DatabaseAccess> access(const std::string& name, int timeout_ms) {
    return access_id(name, 0, timeout_ms);
  }
  // Does the same for a connection that has used the database `id` before, unless that is 0. Fails if that database was
  // dropped, even if another one has its name.
  virtual Result<DatabaseAccess> access_id(const std::string& name, uint64_t id, int timeout_ms) = 0;
  // Returns the object at `address`, or null if it has ended.
  virtual std::shared_ptr<WriteAccess> find_writer(const WriteAccess* address) = 0;
  [[nodiscard]] virtual const std::string& directory() const = 0;
  // True if a database of that name is known in this process.
  [[nodiscard]] virtual bool knows(const std::string& name) = 0;
  // Returns an empty list for the frames of a transaction.
  [[nodiscard]] virtual FrameList frame_list() = 0;
  [[nodiscard]] virtual const LockTimings& timings() const = 0;
  [[nodiscard]] virtual Checks& checks() = 0;
  [[nodiscard]] virtual AppThreads& app_threads() = 0;
  // The node to which connections move at their next snapshot, since this process has become the host or
  // has resigned; or null.
  [[nodiscard]] virtual NodeAccess* successor() = 0;
  // True if another process may have committed what this node does not show, and there is a successor.
  [[nodiscard]] virtual bool is_retired() { return false; }

  // True if no lease is needed: this process is the host, and its node leads.
  [[nodiscard]] virtual bool leads_here() = 0;
  // True if a grant can be requested. `may_lease`: it may also come from another node.
  [[nodiscard]] virtual bool is_writable(bool may_lease) = 0;
  // Makes a new node a cluster of one, and with `busy_handler` waits for a leader while none is known.
  // Fails with kNotLeader, kNoQuorum or kPoisoned.
  virtual Status become_writable(bool may_lease, int timeout_ms, const BusyHandler& busy_handler,
                                 const Cancel& is_cancelled = {}) = 0;
  virtual void await_leader(Deadline deadline) = 0;
  // Commits all parts as one entry, and fills in `after`; if none has frames, confirms that what they read
  // was the newest. Releases the write locks, whatever the outcome. Codes: see Committer::commit.
  virtual Status commit(std::span<CommitPart> parts, const CommitTerms& terms) = 0;

  // Returns when this node shows all that was committed anywhere before the call.
  virtual Status read_barrier(Deadline deadline, const Cancel& is_cancelled = {}) = 0;
  // Returns the node's read lease, or null in a guest, which sees it through a database (StateAccess::read_lease).
  [[nodiscard]] virtual codec::ReadLease* hosted_read_lease() { return nullptr; }
  // See Replicator::await_readers. `commit` calls it if there are changes.
  virtual void await_readers(uint64_t index) = 0;
  // Returns when this node has carried out a checkpoint of the whole cluster.
  virtual Status checkpoint(Deadline deadline, const BusyHandler& busy_handler) = 0;
  // See Checkpointer::update_file.
  virtual void update_file(const std::string& name, FileUpdate cause, int timeout_ms) = 0;

 private:
  static inline std::atomic<uint64_t> destroyed{0};
};

}  // namespace dqlite::vfs
