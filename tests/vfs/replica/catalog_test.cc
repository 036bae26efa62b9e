// A member that has lost some of its files knows which databases exist, and harms no other member.
#include "vfs/replica/catalog.h"

#include <filesystem>
#include <fstream>

#include "codec/checksum.h"
#include "tests/lib/fault_file_system.h"
#include "tests/vfs/replica/tenants.h"
#include "tests/vfs/sharing/machines.h"
#include "vfs/replica/repairer.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

namespace {

Result<CatalogFindings> compare_catalogs_of(TestNode& node) {
  NodeStorage& storage = node.storage();
  return compare_catalogs(storage.database_set(), node.cluster(), storage.applier(), storage.repairer(),
                          storage.repairer().horizon());
}

NodeStorage::Recover recovery_with(Members members) {
  return [members](DatabaseSet& databases, const std::vector<SharedDatabase>& unusable) {
    for (const SharedDatabase& database : unusable) (void)databases.reopen(*database, members);
    return Status::ok();
  };
}

SnapshotHeader header_in(const Bytes& stream) {
  return *decode_snapshot_header(ByteView(stream).first(snapshot_header_size(stream)));
}

// Returns the plain stream that an older version has got from a member without the last database.
Bytes without_last_database(const Bytes& stream) {
  SnapshotHeader header = header_in(stream);
  const size_t begin = snapshot_header_size(stream);
  const size_t size = stream.size() - begin - pages_bytes(header.databases.back());
  header.databases.pop_back();
  header.dropped.clear();
  Bytes older = encode(header);
  codec::Writer(older).raw(ByteView(stream).subspan(begin, size));
  return older;
}

}  // namespace

TEST_GROUP(Catalog) {
  TemporaryDirectory leader_directory;
  TemporaryDirectory directory;
  TemporaryDirectory third_directory;
  std::unique_ptr<TestNode> leader;
  std::unique_ptr<TestNode> member;
  std::string stem;  // of the tenant's files in the member's node directory

  void setup() override {
    leader = std::make_unique<TestNode>(leader_directory.path());
    for (const char* name : {"app.db", "job.db", "tenant.db"}) create_with(*leader, name, "first");
    stem = "dqlite-node/db-" + std::to_string(leader->database("tenant.db").id());
    member = std::make_unique<TestNode>(directory.path());
    catch_up(*member);
  }

  void catch_up(TestNode & node) {
    leader->checkpoint();
    leader->cluster().wait_idle();
    const std::vector<LogEntry> log = leader->cluster().log();
    node.cluster().follow(log);
    node.cluster().wait_idle();
    node.storage().checkpointer().try_all(log.size(), Deadline::max());
  }
  std::string path(const std::string& name) const {
    return directory.path() + "/" + name;
  }
  void stop_and_delete(const std::vector<std::string>& names) {
    member.reset();
    for (const std::string& name : names) std::filesystem::remove(path(name));
  }
  void lose_record() {
    stop_and_delete({stem + ".a", stem + ".b"});
  }

  // Starts a node whose log has no commands any more.
  std::unique_ptr<TestNode> started(const std::string& at, Members members, Files& files = posix_files()) {
    auto node = std::make_unique<TestNode>(at, std::vector<LogEntry>(), TransactionLimits(), files, 0,
                                           test_timings(), recovery_with(members));
    std::vector<LogEntry> log = leader->cluster().log();
    for (LogEntry& entry : log) entry.payload = nullptr;
    node->cluster().follow(log);
    node->cluster().wait_idle();
    node->storage().repairer().begin_checking(Members::kAlone);  // moves the horizon to the end of that log
    return node;
  }
  void restart(Members members = Members::kSeveral) {
    member.reset();
    member = started(directory.path(), members);
  }
  static bool serves_tenant(TestNode & node) {
    const SharedDatabase database = node.databases().find_name("tenant.db");
    return database != nullptr && database->id() != 0 && database->availability();
  }
  void check_heals(TestNode & node) {
    node.cluster().set_other(&leader->storage());
    node.storage().repairer().begin_checking(Members::kSeveral);
    const CommitMark right = leader->database("tenant.db").committed().mark;
    eventually([&] {
      return serves_tenant(node) && node.database("tenant.db").committed().mark.index == right.index;
    });
    eventually([&] { return node.cluster().corruption().empty(); });
    STRCMP_EQUAL(Sql(*leader, "tenant.db").rows("SELECT x FROM t").c_str(),
                 Sql(node, "tenant.db").rows("SELECT x FROM t").c_str());
    STRCMP_EQUAL("", node.cluster().difference().c_str());
  }
  std::string warning_of_replacement() {
    restart(Members::kAlone);
    const SharedDatabase unusable = member->databases().find_name("tenant.db");
    const Result<std::string> warning = member->storage().database_set().reopen(*unusable, Members::kSeveral);
    CHECK_TRUE(warning.is_ok());
    return *warning;
  }
  void write_tenant() {
    Sql(*leader, "tenant.db").run("INSERT INTO t VALUES('second')");
  }
};

TEST(Catalog, a_lost_record_is_noticed_and_the_database_is_fetched) {
  lose_record();
  for (int i = 0; i < 2; i++) {
    restart();
    CHECK_FALSE(serves_tenant(*member));
    CHECK_FALSE(member->adopter().is_needed("tenant.db"));
    STRCMP_CONTAINS("tenant.db is unavailable", member->cluster().corruption().c_str());
    CHECK_EQUAL(codec::kSnapshotLost, Sql(*member, "tenant.db").attempt("SELECT x FROM t"));
  }
  check_heals(*member);
  CHECK_FALSE(std::filesystem::exists(path("tenant.db.dqlite-adopting")));
  restart();
  CHECK_TRUE(serves_tenant(*member));
}

TEST(Catalog, a_changed_file_is_reported_with_the_command_that_restores_it) {
  member.reset();
  std::ofstream(path("tenant.db"), std::ios::app) << "more";
  STRCMP_CONTAINS("dqlite-ctl restore", warning_of_replacement().c_str());
}

TEST(Catalog, an_unreadable_file_is_not_reported_as_changed) {
  stop_and_delete({"tenant.db"});
  std::filesystem::create_directory(path("tenant.db"));
  STRCMP_CONTAINS("was unreadable", warning_of_replacement().c_str());
  STRCMP_CONTAINS("was unreadable", member->database("tenant.db").quarantine_reason().c_str());
}

TEST(Catalog, a_missing_file_with_a_side_file_is_not_reported_as_changed) {
  stop_and_delete({"tenant.db"});
  std::ofstream(path("tenant.db-shm")) << "left over";
  STRCMP_CONTAINS("was missing", warning_of_replacement().c_str());
}

TEST(Catalog, a_record_that_was_lost_with_the_catalog_holds_back_snapshots_until_it_is_named) {
  stop_and_delete({stem + ".a", stem + ".b", "dqlite-node/catalog"});
  restart();
  STRCMP_CONTAINS("has lost the name", SnapshotReader::open(member->storage()).status().message().c_str());
  LONGS_EQUAL(0, member->storage().applier().durable_point().index);
  check_heals(*member);
}

TEST(Catalog, an_unnamed_database_is_not_forgotten_because_another_member_cannot_serve_it) {
  stop_and_delete({stem + ".a", stem + ".b", "dqlite-node/catalog"});
  leader->database("tenant.db").quarantine("a test");
  restart();
  member->cluster().set_other(&leader->storage());
  eventually([&] { return member->databases().catalog().check_complete().is_ok(); });
  CHECK_TRUE(member->database("tenant.db").is_quarantined());
}

TEST(Catalog, one_member_cannot_replace_a_database_by_its_dropped_predecessor) {
  TestNode stale(third_directory.path());
  catch_up(stale);
  drop_and_wait(*leader, "tenant.db");
  create_with(*leader, "tenant.db", "next");
  catch_up(*member);
  stale.storage().applier().applied(leader->cluster().log().size(), 1);
  stop_and_delete({"dqlite-node/catalog"});
  restart();
  member->cluster().set_other(&stale.storage());
  CHECK_TRUE(compare_catalogs_of(*member)->has_answer);
  STRCMP_EQUAL("next", Sql(*member, "tenant.db").value("SELECT x FROM t").c_str());
}

TEST(Catalog, a_database_of_which_nothing_is_left_is_learned_from_another_member) {
  drop_and_wait(*leader, "job.db");
  catch_up(*member);
  stop_and_delete({stem + ".a", stem + ".b", stem + ".sums", "dqlite-node/catalog", "tenant.db"});
  restart();
  check_heals(*member);
}

TEST(Catalog, an_entry_of_an_unknown_database_has_it_fetched) {
  stop_and_delete({stem + ".a", stem + ".b", stem + ".sums", "dqlite-node/catalog"});
  restart();
  member->cluster().set_other(&leader->storage());
  write_tenant();
  leader->cluster().wait_idle();
  catch_up(*member);
  eventually([&] { return serves_tenant(*member); });
  STRCMP_EQUAL("first\nsecond\n", Sql(*member, "tenant.db").rows("SELECT x FROM t").c_str());
}

TEST(Catalog, a_file_that_was_reverted_with_its_record_is_fetched) {
  std::filesystem::copy(directory.path(), third_directory.path(), std::filesystem::copy_options::recursive);
  write_tenant();
  leader->cluster().wait_idle();
  check_heals(*started(third_directory.path(), Members::kSeveral));
}

TEST(Catalog, a_lost_record_is_not_replaced_from_a_member_that_lags) {
  TestNode lagging(third_directory.path());
  catch_up(lagging);
  write_tenant();
  catch_up(*member);
  lose_record();
  restart();
  member->cluster().set_other(&lagging.storage());
  CHECK_FALSE(compare_catalogs_of(*member)->has_answer);
  CHECK_FALSE(serves_tenant(*member));
  check_heals(*member);
  member.reset();
}

TEST(Catalog, a_node_that_is_alone_leaves_the_file_or_rebuilds_it_from_the_log) {
  const std::string content = file_content(path("tenant.db"));
  lose_record();
  restart(Members::kAlone);
  CHECK_FALSE(serves_tenant(*member));
  CHECK_TRUE(content == file_content(path("tenant.db")));
  member.reset();
  TestNode node(directory.path(), leader->cluster().log(), {}, posix_files(), 0, test_timings(),
                recovery_with(Members::kAlone));
  STRCMP_EQUAL("first", Sql(node, "tenant.db").value("SELECT x FROM t").c_str());
}

TEST(Catalog, the_catalog_and_the_newest_drop_restore_each_other) {
  const std::string old_catalog = file_content(path("dqlite-node/catalog"));
  drop_and_wait(*leader, "job.db");
  catch_up(*member);
  for (const std::string& content : {std::string(), old_catalog, old_catalog.substr(0, 70)}) {
    for (const char* name : {"dqlite-node/last-drop", "dqlite-node/catalog"}) {
      member.reset();
      std::ofstream(path(name), std::ios::binary) << content;
      restart();
      LONGS_EQUAL(leader->databases().catalog().last_drop().index,
                  member->databases().catalog().last_drop().index);
      LONGS_EQUAL(2, member->databases().catalog().size());
      CHECK_TRUE(serves_tenant(*member));
    }
  }
}

TEST(Catalog, a_record_that_comes_back_after_a_drop_leaves_the_next_database_alone) {
  const std::string record = file_content(path(stem + ".b"));
  drop_and_wait(*leader, "tenant.db");
  create_with(*leader, "tenant.db", "next");
  catch_up(*member);
  std::ofstream(path(stem + ".b"), std::ios::binary) << record;
  restart();
  STRCMP_EQUAL("next", Sql(*member, "tenant.db").value("SELECT x FROM t").c_str());
  CHECK_FALSE(std::filesystem::exists(path(stem + ".b")));
}

TEST(Catalog, a_snapshot_names_a_missing_database_and_carries_the_others) {
  stop_and_delete({"tenant.db"});
  restart(Members::kAlone);
  TestNode joiner(third_directory.path());
  CHECK_TRUE(receive(joiner, snapshot_of(*member)).is_ok());
  STRCMP_EQUAL("first", Sql(joiner).value("SELECT x FROM t").c_str());
  STRCMP_CONTAINS("did not have it either", joiner.database("tenant.db").availability().message().c_str());
  check_heals(joiner);
}

TEST(Catalog, a_snapshot_that_lacks_a_database_leaves_a_current_copy_in_service) {
  TestNode healthy(third_directory.path());
  catch_up(healthy);
  drop_and_wait(*leader, "job.db");
  catch_up(*member);
  stop_and_delete({"tenant.db"});
  restart(Members::kAlone);
  CHECK_TRUE(receive(healthy, snapshot_of(*member)).is_ok());
  CHECK_TRUE(serves_tenant(healthy));
  CHECK_FALSE(std::filesystem::exists(third_directory.path() + "/job.db"));
  CHECK_FALSE(std::filesystem::exists(third_directory.path() + "/job.db.aside-1"));
}

TEST(Catalog, a_copy_that_may_have_missed_entries_is_kept_but_not_served) {
  const std::string content = file_content(path("tenant.db"));
  write_tenant();
  leader->checkpoint();
  CHECK_TRUE(finish_plain_stream(*member, without_last_database(plain_stream_of(*leader))).is_ok());
  CHECK_FALSE(serves_tenant(*member));
  restart();
  CHECK_FALSE(serves_tenant(*member));
  CHECK_TRUE(content == file_content(path("tenant.db")));
  check_heals(*member);
}

TEST(Catalog, a_snapshot_erases_nothing_without_the_drop_of_that_database) {
  const std::string content = file_content(path("tenant.db"));
  drop_and_wait(*leader, "job.db");
  CHECK_TRUE(finish_plain_stream(*member, without_last_database(plain_stream_of(*leader))).is_ok());
  CHECK_TRUE(content == file_content(path("tenant.db.aside-1")));
  check_heals(*member);
  CHECK_FALSE(member->databases().knows("job.db"));
}

TEST(Catalog, a_second_database_of_one_name_does_not_fail_a_healthy_member) {
  LogApplier& applier = member->storage().applier();
  const LogPoint last = applier.applied_point();
  const codec::Transaction change{{{.database = last.index + 1, .page_count = 1, .pages = {}}}};
  CHECK_TRUE(
      applier.apply(last.index + 1, last.term, codec::encode(codec::CreateDatabase{"tenant.db", 1024}), {})
          .is_ok());
  STRCMP_EQUAL("", applier.apply(last.index + 2, last.term, codec::encode(change), {}).message().c_str());
  CHECK_TRUE(serves_tenant(*member));
  CHECK_TRUE(member->databases().catalog().check_complete().is_ok());
}

TEST(Catalog, a_database_whose_files_cannot_be_created_is_unavailable_until_they_can) {
  TestNode node(third_directory.path());
  std::filesystem::create_directories(third_directory.path() + "/" + stem + ".new/in-the-way");
  catch_up(node);
  STRCMP_CONTAINS("cannot create the files of tenant.db",
                  node.database("tenant.db").availability().message().c_str());
  STRCMP_EQUAL("first", Sql(node).value("SELECT x FROM t").c_str());
  check_heals(node);
}

TEST(Catalog, a_start_without_a_record_may_be_stopped_at_any_call) {
  const std::string at = third_directory.path();
  bool is_stopped = true;
  for (uint64_t call = 1; is_stopped; call += 3) {
    FaultDisk disk(call);
    const auto with_files = [&disk](const auto& run) {
      FaultFiles files(disk);
      run(files);
    };
    with_files([&](Files& files) {
      { const TestNode node(at, leader->cluster().log(), {}, files); }
      CHECK_TRUE(files.remove(at + "/" + stem + ".b").is_ok());
      disk.sync_all();
      disk.crash_at(call);
      (void)NodeStorage::open(files, {at, at + "/dqlite-node"}, recovery_with(Members::kSeveral));
    });
    is_stopped = disk.is_off();
    call % 4 == 0 ? disk.kill() : disk.power_loss();
    with_files([&](Files& files) {
      const std::unique_ptr<TestNode> node = started(at, Members::kSeveral, files);
      CHECK_TRUE(node->database("tenant.db").is_quarantined());
      CHECK_TRUE(is_occupied(files, at + "/tenant.db.dqlite-adopting"));
    });
  }
}

TEST(Catalog, the_file_has_its_documented_form) {
  CHECK_TRUE(CatalogFile(posix_files(), third_directory.path())
                 .rewrite({{CatalogChange::Kind::kListed, 7, "a", 4096}})
                 .is_ok());
  const std::string start("dqliteC1\x22\0\0\0\1\7\0\0\0\0\0\0\0\1\0\0\0a\0\x10\0\0", 30);
  CHECK_TRUE(file_content(third_directory.path() + "/catalog").starts_with(start));
}

TEST(Catalog, the_last_drop_has_its_documented_form) {
  CHECK_TRUE(CatalogFile(posix_files(), third_directory.path()).write_last_drop({9, 2}).is_ok());
  const std::string start("dqliteD1\x09\0\0\0\0\0\0\0\2\0\0\0\0\0\0\0", 24);
  const std::string content = file_content(third_directory.path() + "/last-drop");
  CHECK_TRUE(content.starts_with(start));
  Bytes expected(start.begin(), start.end());
  codec::Writer(expected).u64(codec::checksum(expected));
  CHECK_TRUE(Bytes(content.begin(), content.end()) == expected);
}
