// A snapshot on the disk of the node that receives it, in two files of the node's directory:
//
//   incoming.part     the header of the stream; renamed to `incoming` when all is there, which begins an
//                     installation
//   incoming.pages    the pages after it. Those of the first database come first, so that the file can
//                     become that database's own (DatabaseFile::take). It is empty if the receiver fetches the pages.
//
// Every page is hashed when it arrives, while its bytes are in memory. A private part of
// vfs/replica/snapshot.h; one thread at a time.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "vfs/replica/snapshot_header.h"

namespace dqlite::vfs {

class IncomingStream {
 public:
  // Opens a stream that arrives. It begins with what an earlier one left, if there is anything.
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
  // Removes pages that a crash left without their header. Called when a node starts.
  static Status sweep(Files& files, const std::string& node_directory);

  // Reads by offset in the stream. Returns fewer bytes at the end of what is there.
  Result<size_t> read(uint64_t offset, std::span<uint8_t> out);
  Status write(uint64_t offset, ByteView bytes);

  // Decodes the header; kCorrupt or kUnsupported if it is none.
  Result<SnapshotHeader> header();
  // Returns a source for the pages of one database, which is named by its position in the header. It reads
  // ahead: in order is fastest.
  PageSource pages_of(size_t database);
  // Returns the hashes of these pages. kCorrupt if they do not add up to the checksum in the header.
  Result<std::vector<uint64_t>> hashes_of(size_t database);

  // Frees the pages of an earlier stream, if this one has none.
  Status discard_pages();
  // Called when all is there: makes the stream durable, and notes that an installation has begun.
  Status complete();
  [[nodiscard]] bool is_complete() const { return is_complete_; }  // perhaps also after `complete` failed

 private:
  struct Part {
    CheckpointRecord record;
    uint64_t begin = 0;                 // of its pages, in incoming.pages
    std::vector<uint64_t> hashes = {};  // 0: not known, or a page of zeros
  };

  IncomingStream(Files& files, std::string node_directory)
      : files_(files), node_directory_(std::move(node_directory)) {}

  Status open_files(const std::string& head_path, bool create);
  Status begin(ByteView bytes);
  Result<Bytes> read_header();
  void find_parts();
  void hash(uint64_t offset, ByteView bytes);
  [[nodiscard]] uint64_t complete_split(uint32_t number, uint64_t size, uint64_t offset, ByteView bytes);

  Files& files_;
  const std::string node_directory_;
  std::shared_ptr<DataFile> head_;
  std::shared_ptr<DataFile> pages_;  // null: the file became a database's own
  uint64_t header_size_ = 0;         // 0: nothing has arrived yet
  std::vector<Part> parts_;          // known when the header is there
  // The first bytes of a page whose rest comes with the next write.
  Bytes split_;
  uint64_t split_at_ = 0;
  bool is_complete_ = false;
  uint64_t not_on_its_way_ = 0;  // bytes written since the last `begin_write_back`
};

}  // namespace dqlite::vfs
