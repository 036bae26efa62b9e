// A node for tests of the VFS, with the real SQLite and in a directory that is removed after the test.
#pragma once

#include <CppUTest/TestHarness.h>

#include <atomic>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "tests/lib/temporary_directory.h"
#include "tests/vfs/fake_replicator.h"
#include "vfs/access/host_access.h"
#include "vfs/access/local_snapshot.h"
#include "vfs/replica/checkpointer.h"
#include "vfs/sqlite/adopter.h"
#include "vfs/sqlite/error_codes.h"
#include "vfs/sqlite/sqlite_vfs.h"

namespace dqlite::vfs::test {

// The table that most tests use.
inline constexpr const char* kSchema = "CREATE TABLE t(id INTEGER PRIMARY KEY, x)";

// Returns timings with which no proposal is overdue, because tests pause the cluster for any time and write on.
// A file changes only when a test asks for a checkpoint.
std::shared_ptr<LockTimings> test_timings();

// One node: a directory, its databases, and a fake cluster.
class TestNode {
 public:
  // `log` is applied before the node leads, as after a restart or on another member. `dropped`: see
  // FakeReplicator.
  explicit TestNode(std::string directory, std::vector<LogEntry> log = {},
                    const TransactionLimits& limits = {}, Files& files = posix_files(), uint64_t dropped = 0,
                    std::shared_ptr<LockTimings> timings = test_timings(),
                    const NodeStorage::Recover& recover = {});
  ~TestNode();

  [[nodiscard]] NodeStorage& storage() { return *storage_; }
  [[nodiscard]] DatabaseDirectory& databases() { return storage_->databases(); }
  [[nodiscard]] LockTimings& timings() { return *timings_; }
  [[nodiscard]] HostAccess& access() { return *access_; }
  [[nodiscard]] Adopter& adopter() { return *adopter_; }
  [[nodiscard]] FakeReplicator& cluster() { return *replicator_; }
  [[nodiscard]] const std::string& directory() const { return directory_; }
  // Checkpoints everything that is committed; fails the test if that fails.
  CheckpointReport checkpoint();
  Database& database(const std::string& name = "app.db");
  // Returns a reader of that database, as a connection has one.
  std::unique_ptr<LocalSnapshot> snapshot(const std::string& name = "app.db");

 private:
  std::string directory_;
  std::shared_ptr<LockTimings> timings_;
  std::unique_ptr<NodeStorage> storage_;
  std::unique_ptr<FakeReplicator> replicator_;
  std::unique_ptr<HostAccess> access_;
  std::unique_ptr<Adopter> adopter_;
};

// Gives the VFS the nodes that tests have created.
class TestProvider : public NodeProvider {
 public:
  static TestProvider& instance();  // the first call registers the VFS

  Result<OpenedNode> open(const OpenRequest& request, bool create) override;
  std::shared_ptr<NodeAccess> find(const std::string& directory) override;
  bool exit_stops_node() override { return exit_stops_node_; }
  Result<codec::LockAnswer> ask_for_lock(NodeAccess& node, const std::string& database,
                                         const codec::LockRequest& request, int timeout_ms) override;

  void add(TestNode* node);
  void remove(TestNode* node);
  // Gives connections to files of `directory` this node, as another process would have it; null ends that.
  void set_guest(const std::string& directory, NodeAccess* guest);
  // Makes the next open fail as if the system could start no thread.
  void refuse_thread() { refuses_thread_ = true; }
  // While this is true, some waits have no time limit.
  void set_exit_stops_node(bool stops) { exit_stops_node_ = stops; }
  // Sets ConnectionOptions::renumber_after for the connections that are opened from now on.
  void set_renumber_after(uint64_t frames) { renumber_after_ = frames; }

 private:
  Adopter& adopter_of(const HostAccess& access);
  NodeAccess* node_of(const std::string& directory);

  std::mutex mutex_;
  std::map<std::string, NodeAccess*> guests_;
  std::vector<TestNode*> nodes_;
  std::atomic<bool> refuses_thread_{false};
  std::atomic<bool> exit_stops_node_{true};
  std::atomic<uint64_t> renumber_after_{kRenumberAfter};
};

// A connection, with short functions for tests.
class Sql {
 public:
  // Opens file:<directory>/<name>?vfs=dqlite, followed by `uri_parameters`.
  explicit Sql(TestNode& node, const std::string& name = "app.db", const std::string& uri_parameters = "");
  explicit Sql(const std::string& uri);  // opens any URI or path
  ~Sql();
  Sql(const Sql&) = delete;
  Sql& operator=(const Sql&) = delete;

  // Fails the test unless the result is SQLITE_OK.
  void run(const std::string& sql);
  // Returns the extended result code, and does not fail the test.
  int attempt(const std::string& sql);
  // Returns the first column of the first row as text; "" if there is no row.
  std::string value(const std::string& sql);
  // Returns all rows, with '|' between columns and a newline between rows.
  std::string rows(const std::string& sql);

  [[nodiscard]] sqlite3* handle() { return handle_; }
  [[nodiscard]] std::string error() { return sqlite3_errmsg(handle_); }
  [[nodiscard]] int open_result() const { return open_result_; }
  // Returns the text of dqlite_last_error().
  [[nodiscard]] std::string message() { return last_error(handle_); }
  void busy_timeout(int milliseconds) { sqlite3_busy_timeout(handle_, milliseconds); }

 private:
  sqlite3* handle_ = nullptr;
  int open_result_ = SQLITE_OK;
};

// Returns schema and rows of every table, in a fixed order: equal texts for equal databases.
std::string dump(Sql& sql);
std::string file_content(const std::string& path);
// Flips one bit of the byte at `offset`.
void corrupt_byte(const std::string& path, long offset);
// Returns the URI with which stock SQLite opens the database of a node.
std::string stock_uri(const TestNode& node, const std::string& name = "app.db");

}  // namespace dqlite::vfs::test
