// The thread `dqlite-archive` of a node with archive=. It runs the writer, and reads the settings again when they change.
//
// Nothing that a COMMIT needs ever waits for this thread. Any thread may call it.
#pragma once

#include <atomic>
#include <memory>
#include <string>
#include <thread>
#include <vector>

#include "codec/base/threads/wakeup.h"
#include "codec/base/threads/worker.h"
#include "extension/archive/archive_monitor.h"
#include "extension/archive/log_source.h"
#include "extension/archive/settings/settings.h"
#include "extension/archive/store/store.h"
#include "raft/loop/completion.h"

namespace dqlite::extension::archive {

class Archiver {
 public:
  // `source` must outlive it. Nothing is archived while one of the `required` settings is not given.
  // `node_directory`: see Store::set_node_directory.
  Archiver(std::string location, LogSource& source, std::vector<std::string> required = {},
           std::string node_directory = "")
      : location_(std::move(location)),
        required_(std::move(required)),
        node_directory_(std::move(node_directory)),
        source_(source) {}
  ~Archiver() { join(); }

  // Starts the thread. The whole Raft log is held until that has inspected the store.
  void begin();
  // The value of archive=.
  [[nodiscard]] const std::string& location() const { return location_; }
  // These two never block.
  ArchiveState state() { return monitor_.sample(source_.newest_change(), source_.now()); }
  [[nodiscard]] raft::Index hold_after() const { return monitor_.hold_after(); }
  using Order = ArchiveMonitor::Order;
  // Writes all that this node has applied and the store lacks, and carries out `order`. Returns the last archived entry.
  Result<raft::Index> archive_now(const Cancel& is_cancelled, Order order = Order::kCheck);
  // Waits for the node to catch up, and writes the transactions that are not archived yet. Gives up when
  // Settings::exit_wait has passed since `began`, or if a bucket denies access. Warns if it takes long.
  // The entries up to `required` are written even if they have no transaction.
  Status flush(Deadline began, raft::Index required = 0);
  // True if the node has applied a transaction that is not known to be archived. Never blocks.
  bool is_behind() { return source_.newest_change() > state().index; }
  // Cancels what is under way. `join` waits until the thread has ended, which a hung disk may delay.
  void stop();
  void join();
  // Like `join`, but gives up soon. A thread that returns from a hung store afterwards changes no file of the node.
  void join_unless_hung();

 private:
  Result<raft::Index> ask_writer(Order order, raft::Index wanted, const Cancel& is_cancelled);
  void warn_of_slow_flush();
  void run();
  void write_until_stopped();
  void wait(std::chrono::milliseconds longest);

  const std::string location_;
  const std::vector<std::string> required_;
  const std::string node_directory_;
  LogSource& source_;
  ArchiveMonitor monitor_;
  std::atomic<bool> is_stopping_{false};
  std::atomic<std::chrono::milliseconds> exit_wait_{Settings().exit_wait};
  base::Wakeup wakeup_;
  raft::Completion<bool> ended_;
  std::thread thread_;
};

}  // namespace dqlite::extension::archive
