// A real node whose Raft log and databases are on one simulated disk. The power fails at a random call while the node
// starts, commits, makes a checkpoint or compacts its log. Every restart must find all that was acknowledged.
//
// The seed determines the workload, the calls and what the disk keeps, but not the order in which the node's threads make
// their calls. DQLITE_LONG=1 runs more seeds.
#include <sqlite3.h>

#include <cstdlib>
#include <filesystem>
#include <random>

#include "extension/node/node_replicator.h"
#include "extension/node/replicated_databases.h"
#include "extension/server/process/node_registry.h"
#include "tests/extension/fixture.h"
#include "tests/lib/fault_file_system.h"
#include "vfs/access/host_access.h"
#include "vfs/replica/checkpointer.h"
#include "vfs/sqlite/sqlite_vfs.h"

using namespace dqlite;
using namespace dqlite::extension;
using namespace dqlite::extension::test;

namespace {

// The parts of a LocalNode that use the disk, put together in the same way. The VFS opens this node while it exists.
class PoweredNode : public vfs::NodeProvider {
 public:
  PoweredNode(FaultDisk& disk, const std::string& directory)
      : disk_(disk), files_(disk), paths_{directory, directory + "/dqlite-node"} {
    provide(*this);
  }
  ~PoweredNode() override {
    if (consensus_) consensus_->stop(test_deadline());
    if (storage_) storage_->stop_reading();
    if (storage_) storage_->checkpointer().stop();
    provide(node_registry());
  }

  Status start() {
    DQLITE_TRY_VALUE(auto identity, raft::IdentityFile::open(disk_, paths_.node_directory));
    DQLITE_TRY_VALUE(storage_, vfs::NodeStorage::open(files_, paths_));
    storage_->attach(replicator_);
    storage_->databases().limits() = {8 << 10, 4 << 10,
                                      2};  // so that some transactions are sent in fragments
    auto restore = std::make_unique<FoundingRestore>(*storage_, descent_, "");
    parameter_writer_.emplace(storage_->databases().paths().node_directory);
    formation::Start start{.voters = 1};
    if (identity->identity().node_id == 0) start.plan.action = StartPlan::Action::kCreate;
    formation_.emplace(FormationDriver::Parts{*storage_, std::move(restore), *parameter_writer_}, start);
    state_machine_.emplace(*storage_, *formation_);
    raft::NodeOptions options;
    options.directory = paths_.node_directory;
    options.segment_bytes = 32 << 10;  // so that most compactions remove a segment
    DQLITE_TRY_VALUE(consensus_, raft::Node::open(options, std::move(identity), *state_machine_));
    replicator_.connect(*consensus_, *formation_);
    storage_->begin_reading();
    formation_->begin(*consensus_);
    access_.emplace(*storage_);
    DQLITE_TRY(formation_->found(test_deadline()));
    return consensus_->wait_caught_up(test_deadline());
  }

  // Unless `waits`, the checkpoint runs beside what follows.
  Status checkpoint(bool waits) {
    const Deadline deadline = test_deadline();
    DQLITE_TRY_VALUE(const uint64_t index, replicator_.request_checkpoint(deadline));
    while (waits) {
      Status done =
          storage_->checkpointer().wait(index, Clock::now() + std::chrono::milliseconds(2)).status();
      if (done || disk_.is_off() || Clock::now() > deadline) return done;
    }
    return Status::ok();
  }
  Status compact() { return consensus_->drop_log_prefix(test_deadline()).status(); }
  [[nodiscard]] bool has_compacted() const {
    return consensus_ && consensus_->status().log_bytes_dropped > 0;
  }

  Result<vfs::OpenedNode> open(const vfs::OpenRequest& request, bool create) override {
    constexpr int kWaitMs = std::chrono::milliseconds(kTestTimeout).count();
    DQLITE_TRY(vfs::open_on_node(storage_->database_set(), request, create, kWaitMs,
                                 [](vfs::Database&) { return Status::ok(); }));
    return vfs::OpenedNode{&*access_, kWaitMs};
  }
  std::shared_ptr<vfs::NodeAccess> find(const std::string&) override {
    return {std::shared_ptr<void>(), &*access_};
  }

 private:
  static void provide(vfs::NodeProvider& provider) {
    sqlite3_vfs_unregister(sqlite3_vfs_find("dqlite"));
    vfs::register_vfs(provider);
  }

  FaultDisk& disk_;
  FaultFiles files_;
  const vfs::NodePaths paths_;
  NodeReplicator replicator_;
  std::unique_ptr<vfs::NodeStorage> storage_;
  DescentFile descent_{""};  // is not used without an archive
  std::optional<ParameterWriter> parameter_writer_;
  std::optional<FormationDriver> formation_;
  std::optional<ReplicatedDatabases> state_machine_;
  std::unique_ptr<raft::Node> consensus_;
  std::optional<vfs::HostAccess> access_;
};

// Opens a connection, and returns the values of all rows.
Result<std::string> values_of(const std::string& uri, const std::string& sql) {
  const auto append = [](void* text, int count, char** values, char**) {
    for (int i = 0; i < count; i++) static_cast<std::string*>(text)->append(values[i]).append(" ");
    return SQLITE_OK;
  };
  sqlite3* handle = nullptr;
  std::string text;
  int code = sqlite3_open_v2(uri.c_str(), &handle,
                             SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_URI, nullptr);
  if (code == SQLITE_OK) code = sqlite3_exec(handle, sql.c_str(), append, &text, nullptr);
  const Status failure(Code::kIo, uri + ": " + sqlite3_errmsg(handle));
  sqlite3_close(handle);
  return code == SQLITE_OK ? Result<std::string>(text) : failure;
}

// One database. Its transactions are numbered, and each stores its number as the user version.
class NumberedCommits {
 public:
  explicit NumberedCommits(const std::string& path) : uri_("file:" + path + "?vfs=dqlite") {}

  Status commit() {
    attempted_ = acknowledged_ + 1;
    DQLITE_TRY(values_of(uri_, transaction(attempted_)));
    acknowledged_ = attempted_;
    return Status::ok();
  }

  // Compares the database with what stock SQLite makes of the same transactions. kCorrupt: they differ.
  Status verify() {
    DQLITE_TRY_VALUE(const std::string stored_version, values_of(uri_, "PRAGMA user_version"));
    const int found = std::stoi(stored_version);
    if (found < acknowledged_ || found > attempted_)
      return {Code::kCorrupt,
              uri_ + " has " + stored_version + "transactions, not " + std::to_string(acknowledged_)};
    acknowledged_ = attempted_ = found;  // what was read once must stay, too
    if (found == 0) return Status::ok();
    const std::string dump = "PRAGMA integrity_check; SELECT * FROM t";
    std::string all;
    for (int number = 1; number <= found; number++) all += transaction(number);
    DQLITE_TRY_VALUE(const std::string expected, values_of(":memory:", all + dump));
    DQLITE_TRY_VALUE(const std::string content, values_of(uri_, dump));
    return content == expected ? Status::ok() : Status(Code::kCorrupt, uri_ + " has wrong content");
  }

 private:
  // The file grows, and shrinks after every tenth transaction.
  static std::string transaction(int number) {
    const std::string n = std::to_string(number);
    const std::string size = std::to_string(number % 6 == 0 ? 12000 : number * 379 % 1500 + 1);
    return std::string(number == 1 ? "PRAGMA page_size=1024; PRAGMA auto_vacuum=FULL;" : "") +
           "BEGIN IMMEDIATE; CREATE TABLE IF NOT EXISTS t(id INTEGER PRIMARY KEY, updates, text);"
           "INSERT INTO t VALUES(" +
           n + ", 0, printf('%.*c', " + size + ", char(97 + " + n +
           " % 26)));"
           "UPDATE t SET updates = updates + 1 WHERE id % 3 = " +
           n +
           " % 3;"
           "DELETE FROM t WHERE id < " +
           n + " / 10 * 10 - 5; PRAGMA user_version=" + n + "; COMMIT;";
  }

  const std::string uri_;
  int acknowledged_ = 0;
  int attempted_ = 0;
};

enum Activity : uint8_t { kStarting, kCommitting, kCheckpointing, kCompacting, kActivities };

class UnreliableMachine {
 public:
  explicit UnreliableMachine(uint64_t seed) : random_(seed), disk_(seed) {
    // The lock of the node and the parameters of its founding are on the real disk.
    std::filesystem::create_directory(directory_.path() + "/dqlite-node");
    CHECK_SUCCEEDS(vfs::mark_subdirectories(vfs::posix_files(), directory_.path(), true));
    CHECK_SUCCEEDS(FaultFiles(disk_).sync_directory(directory_.path()));
  }

  // Runs the node until the machine stops. Returns an error that this does not explain.
  Status run_until_failure() {
    disk_.crash_at(1 + random_() % (random_() % 3 == 0 ? 150 : 900));
    const Status outcome = run(UINT32_MAX);
    if (!disk_.is_off()) return outcome;
    // After a kill, the next start finds data that is not durable, and a later power failure may still take it.
    random_() % 4 == 0 ? disk_.kill() : disk_.power_loss();
    return wrong_content_;
  }

  Status run(uint32_t steps) {
    PoweredNode node(disk_, directory_.path());
    activity = kStarting;
    Status status = node.start();
    for (NumberedCommits& database : storage_) {
      if (!status) break;
      status = database.verify();
      if (status.code() == Code::kCorrupt) wrong_content_ = status;
    }
    for (; status && steps > 0 && !disk_.is_off(); steps--) status = step(node);
    has_compacted = has_compacted || node.has_compacted();
    return status;
  }

  Activity activity = kStarting;
  bool has_compacted = false;

 private:
  Status step(PoweredNode& node) {
    const uint64_t choice = random_() % 10;
    activity = choice < 7 ? kCommitting : choice < 9 ? kCheckpointing : kCompacting;
    if (activity == kCommitting) return storage_[choice % 3].commit();
    return activity == kCheckpointing ? node.checkpoint(choice == 7) : node.compact();
  }

  std::mt19937_64 random_;
  TemporaryDirectory directory_{TemporaryDirectory::Place::kMemory};
  FaultDisk disk_;
  NumberedCommits storage_[3] = {NumberedCommits(directory_.path() + "/app.db"),
                                 NumberedCommits(directory_.path() + "/second.db"),
                                 NumberedCommits(directory_.path() + "/tenants/acme/main.db")};
  Status wrong_content_;
};

}  // namespace

TEST_GROUP(PowerFailure){};

TEST(PowerFailure, A12_B12_the_raft_log_and_the_storage_together_keep_all_that_was_acknowledged) {
  constexpr int kFailuresPerSeed = 8;
  const uint64_t seeds = std::getenv("DQLITE_LONG") != nullptr ? 600 : 25;
  load_extension();
  int failures[kActivities] = {};
  bool has_compacted = false;
  for (uint64_t seed = 1; seed <= seeds; seed++) {
    UnreliableMachine machine(seed);
    for (int failure = 1; failure <= kFailuresPerSeed; failure++) {
      CHECK_SUCCEEDS(machine.run_until_failure().in("seed " + std::to_string(seed) + ", run " +
                                                    std::to_string(failure)));
      failures[machine.activity]++;
    }
    CHECK_SUCCEEDS(machine.run(5).in("seed " + std::to_string(seed) + ", last run"));
    has_compacted = has_compacted || machine.has_compacted;
  }
  CHECK(has_compacted);
  for (const Activity activity : {kStarting, kCommitting, kCheckpointing}) CHECK(failures[activity] > 0);
}
