// The disk of a node becomes full at each call that needs space, and stays so until the node has noticed. Space is then freed.
#include <future>

#include "tests/vfs/commit/fragments_fixture.h"
#include "tests/vfs/replica/tenants.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

namespace {

// Real files. Only so many calls that need space succeed.
class FillingFiles : public ForwardingFiles {
 public:
  void fill_after(int calls) { calls_left_ = calls; }
  void make_room() { calls_left_ = kUnlimited; }
  [[nodiscard]] bool has_refused() const { return has_refused_; }

  Result<std::shared_ptr<DataFile>> open_database(const std::string& path, bool create) override {
    if (create && !*exists(path)) DQLITE_TRY(take_space());
    return wrap(ForwardingFiles::open_database(path, create));
  }
  Result<std::shared_ptr<DataFile>> open(const std::string& path, bool create) override {
    if (create && !*exists(path)) DQLITE_TRY(take_space());
    return wrap(ForwardingFiles::open(path, create));
  }
  Result<std::shared_ptr<DataFile>> create_new(const std::string& path) override {
    DQLITE_TRY(take_space());
    return wrap(ForwardingFiles::create_new(path));
  }
  Status make_directory(const std::string& path) override {
    if (!*exists(path)) DQLITE_TRY(take_space());
    return ForwardingFiles::make_directory(path);
  }

 private:
  static constexpr int kUnlimited = 1 << 30;

  class File : public ForwardingFile {
   public:
    File(std::shared_ptr<DataFile> below, FillingFiles& files)
        : ForwardingFile(std::move(below)), files_(files) {}

    Status write(uint64_t offset, ByteView bytes) override {
      if (offset + bytes.size() > info()->size_bytes) DQLITE_TRY(files_.take_space());
      return ForwardingFile::write(offset, bytes);
    }

   private:
    FillingFiles& files_;
  };

  Status take_space() {
    if (calls_left_-- > 0) return Status::ok();
    has_refused_ = true;
    return {Code::kFull, "No space left on device"};
  }

  Result<std::shared_ptr<DataFile>> wrap(Result<std::shared_ptr<DataFile>> file) {
    if (!file) return file;
    return std::shared_ptr<DataFile>(std::make_shared<File>(std::move(*file), *this));
  }

  std::atomic<int> calls_left_{kUnlimited};
  std::atomic<bool> has_refused_{false};
};

struct FullDiskFixture : PartsFixture {
  // Applies the entries from `first` on, once for each call at which the disk can become full. Returns how often the applier waited.
  int apply_on_filling_disks(const std::vector<LogEntry>& log, size_t first,
                             const std::function<void(TestNode&)>& check) {
    int waits = 0;
    for (int calls = 0;; calls++) {
      const TemporaryDirectory where(TemporaryDirectory::Place::kMemory);
      FillingFiles disk;
      TestNode follower(where.path(), {}, limits, disk);
      CHECK(apply(follower, log, 1, first - 1).is_ok());

      disk.fill_after(calls);
      auto applied = std::async(std::launch::async, [&] { return apply(follower, log, first, log.size()); });
      const auto has_ended = [&](Clock::duration wait) {
        return applied.wait_for(wait) == std::future_status::ready;
      };
      while (follower.storage().applier().apply_waits_for().empty() &&
             !has_ended(std::chrono::milliseconds(1))) {
      }
      waits += has_ended({}) ? 0 : 1;

      disk.make_room();
      if (!has_ended(std::chrono::seconds(60))) follower.cluster().set_node_state(NodeState::kFailed);
      STRCMP_EQUAL("", applied.get().message().c_str());
      check(follower);
      if (!disk.has_refused()) return waits;
    }
  }

  FullDiskFixture() { limits.space_interval = std::chrono::milliseconds(1); }
};

}  // namespace

TEST_GROUP_BASE(FullDisk, FullDiskFixture){};

TEST(FullDisk, a_database_is_created_when_there_is_space_again) {
  const auto leader = node_in(directory);
  create_with(*leader, "app.db", "row");
  const std::vector<LogEntry> log = leader->cluster().log();

  const int waits = apply_on_filling_disks(log, 1, [&](TestNode& follower) {
    checkpoint(follower, "app.db", log.size());
    STRCMP_EQUAL("1|3\n", rows(follower).c_str());
    STRCMP_EQUAL("row", Sql(stock_uri(follower)).value("SELECT x FROM t").c_str());
  });
  CHECK(waits >= 2);
}

TEST(FullDisk, a_large_transaction_is_applied_when_there_is_space_again) {
  const std::vector<LogEntry> log = log_with_parts();
  const int waits = apply_on_filling_disks(
      log, 5, [](TestNode& follower) { STRCMP_EQUAL("18|66303\n", rows(follower).c_str()); });
  CHECK(waits >= 2);
}

TEST(FullDisk, a_database_is_dropped_when_there_is_space_again) {
  const auto leader = node_in(directory);
  create_with(*leader, "app.db", "kept");
  create_with(*leader, "erased.db", "row");
  create_with(*leader, "copied.db", "row");
  const size_t first = leader->cluster().log().size() + 1;

  drop_and_wait(*leader, "erased.db");
  leader->cluster().mark_drop({leader->database("copied.db").id(), true});
  drop_and_wait(*leader, "copied.db");
  create_with(*leader, "erased.db", "new");

  const int waits = apply_on_filling_disks(leader->cluster().log(), first, [](TestNode& follower) {
    CHECK_FALSE(follower.databases().knows("copied.db"));
    STRCMP_EQUAL("kept", Sql(follower).value("SELECT x FROM t").c_str());
    STRCMP_EQUAL("new", Sql(follower, "erased.db").value("SELECT x FROM t").c_str());
  });
  CHECK(waits >= 2);
}

TEST(FullDisk, the_file_of_a_founder_is_adopted_when_there_is_space_again) {
  for (int calls = 0;; calls++) {
    const TemporaryDirectory where(TemporaryDirectory::Place::kMemory);
    Sql(where.path() + "/app.db").run("CREATE TABLE t(x); INSERT INTO t VALUES('row')");
    FillingFiles disk;
    TestNode node(where.path(), {}, limits, disk);
    CHECK(node.storage().database_set().open_database("app.db", false).is_ok());

    disk.fill_after(calls);
    const Status first = node.storage().database_set().adopt("app.db", 1);
    disk.make_room();
    if (!first.is_ok()) STRCMP_EQUAL("", node.storage().database_set().adopt("app.db", 1).message().c_str());

    LONGS_EQUAL(1, node.database().id());
    STRCMP_EQUAL("row", Sql(stock_uri(node)).value("SELECT x FROM t").c_str());
    if (!disk.has_refused()) break;
  }
}
