// The catalog finds the databases that may have changed after a log index.
#include "tests/vfs/replica/tenants.h"
#include "vfs/replica/catalog.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

TEST_GROUP(ChangedDatabases) {
  TemporaryDirectory directory;
  TestNode node{directory.path()};

  void setup() override {
    for (const char* name : {"app.db", "job.db", "tenant.db"}) create_with(node, name, "first");
  }

  uint64_t index_of(const std::string& name) {
    return node.database(name).committed().mark.index;
  }
  std::string changed_after(uint64_t index) {
    std::string names;
    for (const SharedDatabase& database : node.databases().catalog().changed_after(index))
      names += database->name() + " ";
    return names;
  }
};

TEST(ChangedDatabases, only_a_later_commit_counts) {
  STRCMP_EQUAL("job.db tenant.db ", changed_after(index_of("app.db")).c_str());
  const uint64_t seen = index_of("tenant.db");
  node.checkpoint();
  STRCMP_EQUAL("", changed_after(seen).c_str());

  Sql(node, "app.db").run("INSERT INTO t VALUES('second')");
  STRCMP_EQUAL("app.db ", changed_after(seen).c_str());
  CHECK_EQUAL(index_of("app.db"), node.database("app.db").last_index());
}

TEST(ChangedDatabases, a_quarantined_copy_may_lack_any_commit) {
  node.database("job.db").quarantine("it differs");
  STRCMP_EQUAL("job.db ", changed_after(index_of("tenant.db") + 1000).c_str());
}
