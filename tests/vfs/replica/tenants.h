// Steps for tests of nodes with several databases.
#pragma once

#include <thread>

#include "tests/vfs/fixture.h"
#include "vfs/replica/snapshot.h"
#include "vfs/replica/snapshot_fetcher.h"

namespace dqlite::vfs::test {

inline void create_with(TestNode& node, const std::string& name, const std::string& row) {
  Sql(node, name).run("PRAGMA page_size=1024; CREATE TABLE t(x); INSERT INTO t VALUES('" + row + "')");
}

inline void drop_and_wait(TestNode& node, const std::string& name) {
  node.cluster().drop(node.database(name).id());
  node.cluster().wait_idle();
}

inline Bytes stream_of(TestNode& node) {
  const Result<std::unique_ptr<SnapshotReader>> reader = SnapshotReader::open(node.storage());
  CHECK_TRUE(reader.is_ok());
  return *(*reader)->read(0, (*reader)->size_bytes());
}

inline Status receive(TestNode& node, const Bytes& stream) {
  const Result<std::unique_ptr<SnapshotWriter>> writer = SnapshotWriter::open(node.storage());
  if (!writer) return writer.status();
  const Status written = (*writer)->write(0, stream);
  return written ? (*writer)->install() : written;
}

// Has `receiver` fetch and install a snapshot of `sender`. `before_install` is called when the pages are there.
inline Status fetch_snapshot(
    TestNode& receiver, TestNode& sender, const std::function<void()>& before_install = [] {}) {
  DQLITE_TRY_VALUE(const auto reader,
                   SnapshotReader::open(sender.storage(), {}, SnapshotReader::Pages::kExported));
  DQLITE_TRY_VALUE(const auto writer, SnapshotWriter::open(receiver.storage()));
  receiver.cluster().set_other(&sender.storage());
  DQLITE_TRY(writer->write(0, *reader->read(0, reader->size_bytes())));
  DQLITE_TRY(writer->begin_fetch(2));

  while (!writer->fetch()->has_ended) std::this_thread::sleep_for(std::chrono::microseconds(200));
  DQLITE_TRY(writer->fetch()->outcome);
  before_install();
  return writer->install();
}

}  // namespace dqlite::vfs::test
