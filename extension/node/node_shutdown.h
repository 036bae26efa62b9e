// The only order in which a node and its servers stop. dqlite_stop(), an exit, a resignation and the end of an unused node call
// `run`. The node's destructor, as after a failed start, takes the same steps except those marked with *.
//
//    1* Flush the archive while the node still serves. A guest that takes over may be killed next, as when a container ends.
//    2* Mark the node as stopped, and cancel a founding or a restore.
//    3  End the service for clients. *Let guests exit and transactions end; the last process also waits until the other members
//       can do without its service.
//    4  Close the guest listener and the links, so that no guest mistakes the end of the consensus for the answer to its request.
//       Only then is it certain whether this is the last process, or a guest takes over.
//    5* The last process flushes the archive again, with the write locks held, because more may have been committed since step 1.
//    6  Stop the archiver, while the consensus can still tell what the archive lacks.
//    7* Drop the databases whose files were deleted. The last process applies what is committed, and hands leadership over.
//    8  Stop the consensus.
//    9* Fail all waiting calls. The last process moves the committed transactions into the database files.
//   10  Stop HTTP, so that its port is free before the directory is.
//   11  Wait for the node's threads.
//   12* Unlock the files and then the directory, if no thread can write any more [G29]. Otherwise the destructor or the exit does it.
//   13  Stop the gateway, which names another member to clients for as long as possible.
//
// A forked child takes none of these steps, because the node remains its parent's. Any thread.
#pragma once

#include <atomic>
#include <string>

#include "codec/base/clock.h"

namespace dqlite::extension {

class LocalNode;

class NodeShutdown {
 public:
  // The servers of the node, with their functions in the order of the calls. The destructor of a stopped node repeats some calls.
  class Servers {
   public:
    // True if a guest could take the node over.
    virtual bool has_successor() = 0;
    // Accepts no further clients, and waits for their requests.
    virtual void end_client_service(Deadline deadline) = 0;
    virtual void close_guest_listener() = 0;
    // Called only in the last process.
    virtual void remove_guest_socket() = 0;
    virtual void stop_http() = 0;
    // Called when the directory is unlocked. That may be on another thread, and after `run` has returned.
    virtual void directory_released() = 0;
    virtual void stop_gateway(Deadline deadline) = 0;

   protected:
    ~Servers() = default;
  };

  // `node` owns this object.
  explicit NodeShutdown(LocalNode& node) : node_(node) {}

  // Stops the started node by `deadline`. Does nothing when called again.
  // The waits for the archive and for the other members postpone `deadline`. Returns their length.
  Clock::duration run(Deadline deadline);
  // Ends all threads, however long that takes. The node may lack parts, because its start has failed.
  void run_for_destructor();
  // Declares that the next stop is that of an idle node. It then recreates no file that is deleted meanwhile.
  void expect_idle() { is_idle_ = true; }

  // True from step 2 on.
  [[nodiscard]] bool has_begun() const { return has_begun_.load(std::memory_order_acquire); }
  // True if this process has stopped the node, and does not continue as a guest.
  [[nodiscard]] bool has_left() const;

 private:
  class Steps;

  LocalNode& node_;
  std::atomic<bool> has_begun_{false};
  std::atomic<bool> is_idle_{false};
};

// Returns the warning of a node that cannot stop yet, or an empty text if `obstacle` is empty.
std::string stop_notice(const std::string& obstacle);

}  // namespace dqlite::extension
