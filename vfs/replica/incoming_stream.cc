#include "vfs/replica/incoming_stream.h"

#include <algorithm>
#include <cstring>

#include "codec/checksum.h"
#include "codec/page.h"

namespace dqlite::vfs {
namespace {

std::string part_path(const std::string& node_directory) {
  return node_directory + "/incoming.part";
}
std::string complete_path(const std::string& node_directory) {
  return node_directory + "/incoming";
}

// Reads the pages of one database, and reads ahead, since they are mostly asked for in order.
class PagesInFile {
 public:
  PagesInFile(std::shared_ptr<DataFile> file, uint64_t begin, uint32_t page_size)
      : file_(std::move(file)), begin_(begin), page_size_(page_size) {}

  Status read(uint32_t number, std::span<uint8_t> out) {
    if (file_ == nullptr) return unusable_snapshot("its pages are missing");
    if (number < first_ || number >= first_ + pages_) {
      ahead_.resize(std::max<size_t>(kReadAhead, page_size_));
      Result<size_t> got = file_->read(begin_ + static_cast<uint64_t>(number - 1) * page_size_, ahead_);
      pages_ = got ? *got / page_size_ : 0;
      first_ = number;
      DQLITE_TRY(got);
      if (pages_ == 0) return unusable_snapshot("it is truncated in page " + std::to_string(number));
    }
    std::memcpy(out.data(), ahead_.data() + size_t{number - first_} * page_size_, page_size_);
    // Page 1 has a stamp if a crash came when the file was about to become the database's own.
    if (number == 1) codec::make_canonical_page1(out);
    return Status::ok();
  }

 private:
  static constexpr size_t kReadAhead = 256 << 10;

  const std::shared_ptr<DataFile> file_;
  const uint64_t begin_;
  const uint32_t page_size_;
  Bytes ahead_;
  uint32_t first_ = 0;  // the first page in it
  size_t pages_ = 0;    // whole pages in it
};

}  // namespace

Result<std::unique_ptr<IncomingStream>> IncomingStream::open(Files& files,
                                                             const std::string& node_directory) {
  std::unique_ptr<IncomingStream> stream(new IncomingStream(files, node_directory));
  DQLITE_TRY_VALUE(stream->head_, files.open(part_path(node_directory), true));
  DQLITE_TRY(stream->head_->truncate(0));
  return stream;
}

Result<std::unique_ptr<IncomingStream>> IncomingStream::open_complete(Files& files,
                                                                      const std::string& node_directory) {
  DQLITE_TRY_VALUE(bool is_there, files.exists(complete_path(node_directory)));
  std::unique_ptr<IncomingStream> stream;
  if (!is_there) return stream;
  stream.reset(new IncomingStream(files, node_directory));
  DQLITE_TRY_VALUE(stream->head_, files.open(complete_path(node_directory), false));

  Result<std::shared_ptr<DataFile>> pages = files.open(pages_path(node_directory), false);
  if (!pages && pages.status().code() != Code::kNotFound) return pages.status();
  if (pages) stream->pages_ = std::move(*pages);

  DQLITE_TRY(stream->find_parts());
  return stream;
}

Status IncomingStream::discard(Files& files, const std::string& node_directory) {
  // The header goes first: pages without one count as nothing.
  DQLITE_TRY(files.remove(part_path(node_directory)));
  return files.remove(pages_path(node_directory));
}

// Removes the header first: a stream that counts as complete could not be installed without its pages.
Status IncomingStream::remove_complete(Files& files, const std::string& node_directory) {
  DQLITE_TRY(files.remove(complete_path(node_directory)));
  DQLITE_TRY(files.sync_directory(node_directory));
  return files.remove(pages_path(node_directory));
}

Result<SnapshotHeader> IncomingStream::header() {
  Bytes prefix(kSnapshotPrefixBytes);
  DQLITE_TRY(head_->read(0, prefix));

  Bytes bytes(std::max(snapshot_header_size(prefix), prefix.size()));
  DQLITE_TRY_VALUE(const size_t size, head_->read(0, bytes));
  return decode_snapshot_header(ByteView(bytes).first(size));
}

// Fills in parts_, if the stream is a plain one.
Status IncomingStream::find_parts() {
  DQLITE_TRY_VALUE(const SnapshotHeader said, header());
  if (said.first_export != 0) return Status::ok();

  uint64_t begin = 0;
  for (const CheckpointRecord& record : said.databases) {
    parts_.push_back({record, begin});
    begin += pages_bytes(record);
  }
  return Status::ok();
}

Status IncomingStream::write(uint64_t offset, ByteView bytes) {
  if (offset == 0) header_size_ = snapshot_header_size(bytes);
  if (offset + bytes.size() > header_size_) return unusable_snapshot("it is not a header alone");
  return head_->write(offset, bytes);
}

PageSource IncomingStream::pages_of(size_t database) {
  const Part& part = parts_[database];
  auto pages = std::make_shared<PagesInFile>(pages_, part.begin, part.record.page_size);
  return [pages](uint32_t number, std::span<uint8_t> out) { return pages->read(number, out); };
}

Result<std::vector<uint64_t>> IncomingStream::hashes_of(size_t database) {
  const Part& part = parts_[database];
  if (pages_ == nullptr) return unusable_snapshot("its pages are missing");
  DQLITE_TRY_VALUE(FileInfo info, pages_->info());
  if (info.size_bytes < part.begin + pages_bytes(part.record)) {
    return unusable_snapshot("it is truncated in " + part.record.name);
  }

  const PageSource pages = pages_of(database);
  Bytes page(part.record.page_size);
  std::vector<uint64_t> hashes;
  uint64_t checksum = 0;
  for (uint32_t i = 0; i < part.record.page_count; i++) {
    DQLITE_TRY(pages(i + 1, page));
    hashes.push_back(codec::page_hash(i + 1, page));
    checksum ^= hashes.back();
  }

  if (checksum == part.record.checksum) return hashes;
  return unusable_snapshot("checksum mismatch in " + part.record.name);
}

Status IncomingStream::complete() {
  DQLITE_TRY(head_->sync());
  // Makes the present names durable, before the new one says that the files are there.
  DQLITE_TRY(files_.sync_directory(node_directory_));
  DQLITE_TRY(files_.rename(part_path(node_directory_), complete_path(node_directory_)));
  return files_.sync_directory(node_directory_);
}

}  // namespace dqlite::vfs
