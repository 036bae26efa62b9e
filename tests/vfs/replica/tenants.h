// Steps for tests of nodes with several databases.
#pragma once

#include "tests/vfs/fixture.h"
#include "tests/vfs/replica/sent_snapshot.h"

namespace dqlite::vfs::test {

inline void create_with(TestNode& node, const std::string& name, const std::string& row) {
  Sql(node, name).run("PRAGMA page_size=1024; CREATE TABLE t(x); INSERT INTO t VALUES('" + row + "')");
}

inline void drop_and_wait(TestNode& node, const std::string& name) {
  node.cluster().drop(node.database(name).id());
  node.cluster().wait_idle();
}

}  // namespace dqlite::vfs::test
