// A snapshot on the disk of the node that receives it, in two files of the node's directory:
//
//   incoming.part     the header of the stream; renamed to `incoming` when all is there, which begins an
//                     installation
//   incoming.pages    only in a plain stream, which an older version has received: the pages after the header. Those of
//                     the first database come first, so that the file can become that database's own (DatabaseFile::take).
//
// A private part of vfs/replica/snapshot.h; one thread at a time.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "vfs/replica/snapshot_header.h"

namespace dqlite::vfs {

class IncomingStream {
 public:
  // Opens a stream that arrives. It replaces what an earlier one has left.
  static Result<std::unique_ptr<IncomingStream>> open(Files& files, const std::string& node_directory);
  // Opens a stream that is complete; null if there is none.
  static Result<std::unique_ptr<IncomingStream>> open_complete(Files& files,
                                                               const std::string& node_directory);
  static std::string pages_path(const std::string& node_directory) {
    return node_directory + "/incoming.pages";
  }
  // Removes what is there of an incomplete stream.
  static Status discard(Files& files, const std::string& node_directory);
  // Removes a complete stream, durably.
  static Status remove_complete(Files& files, const std::string& node_directory);

  // Fails for bytes beyond the header.
  Status write(uint64_t offset, ByteView bytes);

  // Decodes the header; kCorrupt or kUnsupported if it is none.
  Result<SnapshotHeader> header();
  // Returns a source for the pages of one database in a plain stream, which is named by its position in the header. It reads
  // ahead: in order is fastest.
  PageSource pages_of(size_t database);
  // Returns the hashes of these pages. kCorrupt if they do not add up to the checksum in the header.
  Result<std::vector<uint64_t>> hashes_of(size_t database);

  // Called when all is there: makes the stream durable, and notes that an installation has begun.
  Status complete();

 private:
  struct Part {
    CheckpointRecord record;
    uint64_t begin = 0;  // of its pages, in incoming.pages
  };

  IncomingStream(Files& files, std::string node_directory)
      : files_(files), node_directory_(std::move(node_directory)) {}

  Status find_parts();

  Files& files_;
  const std::string node_directory_;
  std::shared_ptr<DataFile> head_;
  uint64_t header_size_ = 0;         // of a stream that arrives
  std::shared_ptr<DataFile> pages_;  // null if there are none, or if the file became a database's own
  std::vector<Part> parts_;          // of a plain stream
};

}  // namespace dqlite::vfs
