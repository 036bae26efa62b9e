#include "tests/vfs/fixture.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

TEST_GROUP(PrivateCache) {
  TemporaryDirectory directory;
  TestNode node{directory.path()};
  const std::string path = directory.path() + "/app.db";
  const std::string uri = "file:" + path + "?vfs=dqlite&mine=7";

  void setup() override {
    Sql(node).run("CREATE TABLE t AS SELECT 1 AS x");
  }
  void teardown() override {
    sqlite3_enable_shared_cache(0);
  }

  void check_private(sqlite3 * reader, Sql & writer, const char* schema = "main") {
    LONGS_EQUAL(SQLITE_OK, sqlite3_exec(reader, "BEGIN; SELECT x FROM t", nullptr, nullptr, nullptr));
    Sql(node, "app.db", "&cache=private").run("UPDATE t SET x = 2");
    STRCMP_EQUAL("2", writer.value("SELECT x FROM t").c_str());
    writer.run("BEGIN IMMEDIATE; UPDATE t SET x = 3; COMMIT");
    for (sqlite3* handle : {reader, writer.handle()}) {
      const char* name = sqlite3_db_filename(handle, schema);
      STRCMP_EQUAL(path.c_str(), name);
      STRCMP_EQUAL("7", sqlite3_uri_parameter(name, "mine"));
    }
    STRCMP_CONTAINS(("|" + path + "\n").c_str(), writer.rows("PRAGMA database_list").c_str());
  }
};

TEST(PrivateCache, V_C4_the_uri_shares_no_cache) {
  Sql reader(uri + "&cache=shared"), writer(uri + "&cache=shared");
  check_private(reader.handle(), writer);
}

TEST(PrivateCache, V_C4_the_flag_shares_no_cache) {
  Sql writer(uri + "&cache=shared");
  sqlite3* reader = nullptr;
  sqlite3_open_v2(uri.c_str(), &reader, SQLITE_OPEN_READONLY | SQLITE_OPEN_URI | SQLITE_OPEN_SHAREDCACHE,
                  nullptr);
  check_private(reader, writer);
  sqlite3_close(reader);
}

TEST(PrivateCache, V_C4_the_switch_of_the_process_shares_no_cache) {
  sqlite3_enable_shared_cache(1);
  Sql reader(uri), writer(uri);
  check_private(reader.handle(), writer);
}

TEST(PrivateCache, V_C4_attach_shares_no_cache) {
  Sql reader(":memory:"), writer(node, "other.db");
  for (Sql* sql : {&reader, &writer}) sql->run("ATTACH '" + uri + "&cache=shared' AS app");
  check_private(reader.handle(), writer, "app");
}

TEST(PrivateCache, plain_files_and_memory_databases_keep_their_shared_cache) {
  const TemporaryDirectory elsewhere;
  for (const std::string& name : {elsewhere.path() + "/plain.db?", std::string("shared?mode=memory&")}) {
    Sql reader(node), writer(node);
    for (Sql* sql : {&reader, &writer}) sql->run("ATTACH 'file:" + name + "cache=shared' AS plain");
    writer.run("CREATE TABLE plain.p(x); BEGIN; INSERT INTO p VALUES(5)");
    reader.run("PRAGMA read_uncommitted = 1");
    STRCMP_EQUAL("5", reader.value("SELECT x FROM p").c_str());
  }
}
