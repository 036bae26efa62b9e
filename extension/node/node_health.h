// Collects the facts about a node's health from all its parts, for health/health.h to assess, and reports what it finds.
//
// Any thread, unless a method says otherwise. Notices and errors can be added while the node starts; all else needs a started node.
#pragma once

#include <atomic>
#include <cstdint>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "codec/base/threads/mutex.h"
#include "extension/node/health/health.h"
#include "extension/node/node_monitor.h"
#include "vfs/sharing/lease_server.h"

namespace dqlite::extension {

class LocalNode;

// The figures that the gateway reports to dqlite_status and HTTP. Any thread.
class ClientCounts {
 public:
  [[nodiscard]] size_t connected() const { return connected_; }
  void set_connected(size_t count) { connected_ = count; }

  // Returns why no clients are served, or why some were refused; otherwise an empty text.
  [[nodiscard]] std::string problem() {
    const MutexLock lock(mutex_);
    return problem_;
  }
  void set_problem(std::string problem) {
    const MutexLock lock(mutex_);
    problem_ = std::move(problem);
  }

 private:
  std::atomic<size_t> connected_{0};
  Mutex mutex_;
  std::string problem_ DQLITE_GUARDED_BY(mutex_);
};

class NodeHealth {
 public:
  enum class Use : uint8_t {
    kReadiness,  // a new node first listens for an address conflict, until 300 ms after its start
    kWarnings,   // omits that wait, because a conflict is also among the warnings of the consensus
    kPeriodic,   // as kWarnings, but the consensus is not woken, and its status may be one tick old
  };

  // `node` owns this object.
  explicit NodeHealth(LocalNode& node) : node_(node) {}

  // Logs an event of this start. The first one stays a warning of the node.
  void add_notice(const std::string& notice);
  // Logs why parameters of a URI have no effect. Each line of `errors` is a warning, up to a limit, for as long as a process
  // that has caused it uses the node. `guest` is unset for this process.
  void note_parameter_error(const std::string& errors, const std::optional<vfs::GuestPresence>& guest = {});
  [[nodiscard]] ClientCounts& clients() { return clients_; }
  [[nodiscard]] NodeMonitor& monitor() { return monitor_; }

  // Never waits for a disk or for a reply of another member. With kReadiness, a new node may wait as stated there.
  [[nodiscard]] HealthFacts facts(Use use = Use::kReadiness);

  // One thread at a time calls these two, about once a second.
  // Samples the rate of commits, and checks some of the node's files.
  void observe(bool is_unused);
  // Tells the consensus whether the node is fit to lead, and reports new warnings. Returns the node's status if it is fit.
  std::optional<raft::NodeStatus> report();

 private:
  // It is kept when its guests have ended, so that a job with the same mistake is not logged at each run.
  struct ParameterError {
    std::string message;
    bool is_own = false;  // true if this process has caused it
    std::vector<vfs::GuestPresence> guests{};

    void add_guest(const vfs::GuestPresence& guest);
    [[nodiscard]] bool applies() const;
  };

  [[nodiscard]] std::string address_conflict();
  void add_warnings(HealthFacts& facts);

  LocalNode& node_;
  ClientCounts clients_;
  NodeMonitor monitor_;
  DirectoryWatch removal_watch_;  // belongs to the thread of `observe`

  Mutex mutex_;
  std::string notice_ DQLITE_GUARDED_BY(mutex_);
  std::vector<ParameterError> parameter_errors_ DQLITE_GUARDED_BY(mutex_);  // the newest last
};

}  // namespace dqlite::extension
