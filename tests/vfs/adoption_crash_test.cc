// A member adopts a file, or moves a stray one aside, and its machine stops at any call to the disk. The file is never
// lost, and the database is never a part of it.
#include <filesystem>

#include "tests/lib/fault_file_system.h"
#include "tests/vfs/fixture.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

namespace {

// With these limits the file goes through a spill file, and is sent in fragments.
constexpr TransactionLimits kAdoptionLimits{4 << 10, 4 << 10, 2};
constexpr int kAdoptionTimeoutMs = 20000;

struct AdoptingProcess {
  AdoptingProcess(FaultDisk& disk, const std::string& directory, std::vector<LogEntry> log,
                  uint64_t dropped = 0)
      : files(disk), node(directory, std::move(log), kAdoptionLimits, files, dropped) {}

  Status adopt(const std::string& name) {
    OpenRequest request;
    request.path = {node.directory(), name};
    request.may_call_sqlite = false;  // SQLite cannot read the simulated disk
    return node.adopter().adopt(request, kAdoptionTimeoutMs);
  }

  FaultFiles files;
  TestNode node;
};

}  // namespace

TEST_GROUP(AdoptionCrash) {
  TemporaryDirectory directory;
  TemporaryDirectory elsewhere;
  std::string path = directory.path() + "/new.db";
  Bytes content;
  std::string rows;

  void setup() override {
    Sql plain(elsewhere.path() + "/plain.db");
    plain.run("PRAGMA page_size = 1024; CREATE TABLE t(x)");
    plain.run(
        "WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 10) "
        "INSERT INTO t SELECT hex(randomblob(450)) FROM n");
    rows = dump(plain);
    const std::string bytes = file_content(elsewhere.path() + "/plain.db");
    content.assign(bytes.begin(), bytes.end());
  }

  // Returns the log of a cluster that has made these databases.
  std::vector<LogEntry> log_with(std::initializer_list<const char*> names) {
    const TemporaryDirectory own;
    TestNode node(own.path());
    for (const char* name : names) Sql(node, name).run(kSchema);
    return node.cluster().log();
  }

  std::string files_beside(const FaultDisk& disk) const {
    std::string suffixes;
    for (const std::string& each : disk.files()) {
      if (each.starts_with(path + ".")) suffixes += each.substr(path.size()) + " ";
    }
    return suffixes;
  }
};

TEST(AdoptionCrash, B8_an_adoption_stopped_at_any_call_is_completed_by_the_next_open) {
  const std::vector<LogEntry> before = log_with({"app.db"});
  std::filesystem::create_directory(directory.path() + "/dqlite-node");
  CHECK_TRUE(
      mark_subdirectories(posix_files(), directory.path(), true).is_ok());  // an open looks at the real disk
  bool in_time = true;
  uint64_t call = 1;
  for (; in_time; call++) {
    in_time = false;
    for (const auto& [name, is_power] :
         {std::pair("new.db", true), std::pair("new.db", false), std::pair("acme/new.db", call % 3 != 0)}) {
      path = directory.path() + "/" + name;
      FaultDisk disk(call);
      std::vector<LogEntry> log;
      uint64_t dropped = 0;
      {
        AdoptingProcess process(disk, directory.path(), before);
        {
          const auto file = *process.files.open(path, true);
          CHECK_TRUE(file->write(0, content) && file->sync() &&
                     process.files.sync_directory(base::split_path(path).directory));
        }
        disk.crash_at(call);
        const Status adopted = process.adopt(name);
        process.node.cluster().wait_idle();
        in_time = in_time || disk.is_off();
        if (!disk.is_off() && !adopted) FAIL(adopted.message().c_str());
        log = process.node.cluster().log();
        dropped = process.node.cluster().droppable();
      }
      is_power ? disk.power_loss() : disk.kill();
      {
        AdoptingProcess process(disk, directory.path(), log, dropped);
        if (const Status again = process.adopt(name); !again) FAIL(again.message().c_str());
        Sql sql(process.node, name);
        STRCMP_EQUAL(rows.c_str(), dump(sql).c_str());
        STRCMP_EQUAL("ok", sql.value("PRAGMA integrity_check").c_str());
      }
      STRCMP_EQUAL("", files_beside(disk).c_str());
    }
  }
  CHECK(call > 30);
}

TEST(AdoptionCrash, a_database_without_pages_stays_reserved) {
  std::vector<LogEntry> log = log_with({"new.db"});
  const auto creation =
      std::ranges::find_if(log, [](const LogEntry& entry) { return entry.payload != nullptr; });
  log.erase(creation + 1, log.end());
  TestNode node(directory.path(), log);
  CHECK(node.database("new.db").id() != 0);

  node.cluster().reserves_names = true;
  Sql sql(node, "new.db");
  CHECK(sql.attempt("CREATE TABLE t(x)") != SQLITE_OK);
  STRCMP_CONTAINS("the name is reserved", sql.message().c_str());
}

TEST(AdoptionCrash, a_stray_file_and_its_wal_stay_together_after_a_stop_at_any_call) {
  const std::vector<LogEntry> log = log_with({"new.db"});
  const Bytes wal(2000, 'w');
  bool in_time = true;
  uint64_t call = 1;
  for (; in_time; call++) {
    FaultDisk disk(call);
    disk.put(path, content);
    disk.put(path + "-wal", wal);
    disk.sync_all();
    {
      AdoptingProcess process(disk, directory.path(), {});
      LogApplier& applier = process.node.storage().applier();
      disk.crash_at(call);
      for (size_t i = 0; i < log.size(); i++) {
        if (log[i].payload && !applier.apply(i + 1, log[i].term, *log[i].payload, std::nullopt)) break;
        applier.applied(i + 1, log[i].term);
      }
      in_time = disk.is_off();
    }
    disk.power_loss();
    {
      AdoptingProcess process(disk, directory.path(), log);
      STRCMP_EQUAL("0", Sql(process.node, "new.db").value("SELECT count(*) FROM t").c_str());
    }
    STRCMP_EQUAL(".aside-1 .aside-1-wal ", files_beside(disk).c_str());
    CHECK_TRUE(disk.content_if_any(path + ".aside-1") == content);
    CHECK_TRUE(disk.content_if_any(path + ".aside-1-wal") == wal);
  }
  CHECK(call > 20);
}
