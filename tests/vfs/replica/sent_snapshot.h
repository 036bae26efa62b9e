// Takes a snapshot from one test node to another, as the consensus does. Only the test's thread.
#pragma once

#include <thread>

#include "tests/vfs/fixture.h"
#include "vfs/replica/snapshot.h"
#include "vfs/replica/snapshot_fetcher.h"

namespace dqlite::vfs::test {

// A snapshot that its sender keeps open.
struct SentSnapshot {
  NodeStorage& sender;
  std::unique_ptr<SnapshotReader> reader;
  Bytes stream;
};

inline SentSnapshot snapshot_of(TestNode& node) {
  Result<std::unique_ptr<SnapshotReader>> reader =
      SnapshotReader::open(node.storage(), {}, SnapshotReader::Pages::kExported);
  if (!reader) FAIL(reader.status().message().c_str());

  Bytes stream = *(*reader)->read(0, (*reader)->size_bytes());
  return {node.storage(), std::move(*reader), std::move(stream)};
}

inline Status fetch_pages_of(SnapshotWriter& writer, const Bytes& stream) {
  DQLITE_TRY(writer.write(0, stream));
  DQLITE_TRY(writer.begin_fetch(2));

  while (!writer.fetch().has_ended) std::this_thread::sleep_for(std::chrono::microseconds(200));
  return writer.fetch().outcome;
}

// Has `node` fetch and install the snapshot. `before_install` is called when the pages are there.
inline Status receive(
    TestNode& node, const SentSnapshot& snapshot, const std::function<void()>& before_install = [] {}) {
  DQLITE_TRY_VALUE(const auto writer, SnapshotWriter::open(node.storage()));
  NodeStorage* other = node.cluster().set_other(&snapshot.sender);
  const Status fetched = fetch_pages_of(*writer, snapshot.stream);
  node.cluster().set_other(other);
  DQLITE_TRY(fetched);

  before_install();
  return writer->install();
}

// Like `receive`, and `sender` answers the later questions of `receiver`, too.
inline Status fetch_snapshot(
    TestNode& receiver, TestNode& sender, const std::function<void()>& before_install = [] {}) {
  receiver.cluster().set_other(&sender.storage());
  return receive(receiver, snapshot_of(sender), before_install);
}

inline Bytes plain_stream_of(TestNode& node) {
  const Result<std::unique_ptr<SnapshotReader>> reader = SnapshotReader::open(node.storage());
  CHECK_TRUE(reader.is_ok());
  return *(*reader)->read(0, (*reader)->size_bytes());
}

// Leaves the files that an older version had when it began to install a plain stream.
inline Status leave_plain_stream(Files& files, const std::string& node_directory, ByteView stream) {
  const auto put = [&](const std::string& name, ByteView bytes) -> Status {
    DQLITE_TRY_VALUE(const std::shared_ptr<DataFile> file, files.open(node_directory + name, true));
    DQLITE_TRY(file->truncate(0));
    DQLITE_TRY(file->write(0, bytes));
    return file->sync();
  };
  const size_t header_size = snapshot_header_size(stream);
  DQLITE_TRY(put("/incoming.part", stream.first(header_size)));
  DQLITE_TRY(put("/incoming.pages", stream.subspan(header_size)));
  DQLITE_TRY(files.sync_directory(node_directory));

  DQLITE_TRY(files.rename(node_directory + "/incoming.part", node_directory + "/incoming"));
  return files.sync_directory(node_directory);
}

// Has `node` finish the installation of a plain stream, as it does when it starts.
inline Status finish_plain_stream(TestNode& node, const Bytes& stream) {
  DQLITE_TRY(leave_plain_stream(node.databases().files(), node.databases().paths().node_directory, stream));
  return finish_installation(node.storage());
}

}  // namespace dqlite::vfs::test
