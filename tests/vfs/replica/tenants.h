// Steps for tests of nodes with several databases.
#pragma once

#include "tests/vfs/fixture.h"
#include "vfs/replica/snapshot.h"

namespace dqlite::vfs::test {

inline void create_with(TestNode& node, const std::string& name, const std::string& row) {
  Sql(node, name).run("PRAGMA page_size=1024; CREATE TABLE t(x); INSERT INTO t VALUES('" + row + "')");
}

inline void drop_and_wait(TestNode& node, const std::string& name) {
  node.cluster().drop(node.database(name).id());
  node.cluster().wait_idle();
}

inline Bytes stream_of(TestNode& node) {
  const Result<std::unique_ptr<SnapshotReader>> reader = SnapshotReader::open(node.databases());
  CHECK_TRUE(reader.is_ok());
  return *(*reader)->read(0, (*reader)->size_bytes());
}

inline Status receive(TestNode& node, const Bytes& stream) {
  const Result<std::unique_ptr<SnapshotWriter>> writer = SnapshotWriter::open(node.databases());
  if (!writer) return writer.status();
  const Status written = (*writer)->write(0, stream);
  return written ? (*writer)->install() : written;
}

}  // namespace dqlite::vfs::test
