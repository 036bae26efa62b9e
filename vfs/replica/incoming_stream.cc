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

Status IncomingStream::open_files(const std::string& head_path, bool create) {
  DQLITE_TRY_VALUE(std::shared_ptr<DataFile> head, files_.open(head_path, create));
  head_ = std::move(head);
  const std::string path = pages_path(node_directory_);
  Result<std::shared_ptr<DataFile>> pages = files_.open(path, create);
  if (!pages && pages.status().code() != Code::kNotFound) return pages.status();
  if (pages) pages_ = std::move(*pages);
  return Status::ok();
}

Result<std::unique_ptr<IncomingStream>> IncomingStream::open(Files& files,
                                                             const std::string& node_directory) {
  std::unique_ptr<IncomingStream> stream(new IncomingStream(files, node_directory));
  DQLITE_TRY_VALUE(bool is_there, files.exists(part_path(node_directory)));
  if (is_there) {
    DQLITE_TRY(stream->open_files(part_path(node_directory), false));
    stream->find_parts();
    // Without the whole header nobody knows what the pages are, so the stream begins anew.
    if (!stream->parts_.empty() && stream->pages_ != nullptr) return stream;
    stream.reset(new IncomingStream(files, node_directory));
  }
  DQLITE_TRY(stream->open_files(part_path(node_directory), true));
  return stream;
}

Result<std::unique_ptr<IncomingStream>> IncomingStream::open_complete(Files& files,
                                                                      const std::string& node_directory) {
  DQLITE_TRY_VALUE(bool is_there, files.exists(complete_path(node_directory)));
  std::unique_ptr<IncomingStream> stream;
  if (!is_there) return stream;
  stream.reset(new IncomingStream(files, node_directory));
  DQLITE_TRY(stream->open_files(complete_path(node_directory), false));
  stream->find_parts();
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

Status IncomingStream::sweep(Files& files, const std::string& node_directory) {
  for (const std::string& path : {part_path(node_directory), complete_path(node_directory)}) {
    Result<bool> is_there = files.exists(path);
    if (!is_there || *is_there) return is_there.status();
  }
  return files.remove(pages_path(node_directory));
}

// Returns as many bytes as the header says that it has, or fewer if they are not there.
Result<Bytes> IncomingStream::read_header() {
  Bytes prefix(kSnapshotPrefixBytes);
  Result<size_t> got = head_->read(0, prefix);
  DQLITE_TRY(got);
  Bytes bytes(std::max(snapshot_header_size(prefix), prefix.size()));
  got = head_->read(0, bytes);
  DQLITE_TRY(got);
  bytes.resize(*got);
  return bytes;
}

Result<SnapshotHeader> IncomingStream::header() {
  DQLITE_TRY_VALUE(const Bytes bytes, read_header());
  return decode_snapshot_header(bytes);
}

// Fills in parts_, if the header is complete.
void IncomingStream::find_parts() {
  parts_.clear();
  const Result<Bytes> bytes = read_header();
  if (!bytes) return;
  const Result<SnapshotHeader> said = decode_snapshot_header(*bytes);
  if (!said) return;
  header_size_ = bytes->size();
  if (said->first_export != 0) return;

  uint64_t begin = 0;
  for (const CheckpointRecord& record : said->databases) {
    parts_.push_back({record, begin});
    begin += pages_bytes(record);
  }
}

Result<size_t> IncomingStream::read(uint64_t offset, std::span<uint8_t> out) {
  size_t done = 0;
  if (offset < header_size_) {
    Result<size_t> got =
        head_->read(offset, out.first(std::min<uint64_t>(out.size(), header_size_ - offset)));
    if (!got) return got;
    done = *got;
  }
  if (done == out.size() || offset + done < header_size_) return done;
  Result<size_t> got = pages_->read(offset + done - header_size_, out.subspan(done));
  if (!got) return got;
  return done + *got;
}

// The first bytes tell the length of the header. If they are no header, all that comes is kept as one, and
// `header` reports what is wrong.
Status IncomingStream::begin(ByteView bytes) {
  const size_t size = snapshot_header_size(bytes);
  const uint64_t header_size = size != 0 ? size : UINT64_MAX;
  if (header_size_ != 0 && header_size_ != header_size) {
    return {Code::kBusy,
            "cannot resume the snapshot transfer: the partial data is from a different snapshot; the "
            "transfer will restart"};
  }
  header_size_ = header_size;
  return Status::ok();
}

Status IncomingStream::write(uint64_t offset, ByteView bytes) {
  if (offset == 0) DQLITE_TRY(begin(bytes));
  if (offset < header_size_) {
    const ByteView part = bytes.first(std::min<uint64_t>(bytes.size(), header_size_ - offset));
    DQLITE_TRY(head_->write(offset, part));
    bytes = bytes.subspan(part.size());
    offset += part.size();
    if (offset == header_size_) find_parts();
  }
  if (bytes.empty()) return Status::ok();
  offset -= header_size_;
  DQLITE_TRY(pages_->write(offset, bytes));
  hash(offset, bytes);
  not_on_its_way_ += bytes.size();
  if (not_on_its_way_ >= DataFile::kWriteBackBytes) {
    pages_->begin_write_back();
    not_on_its_way_ = 0;
  }
  return Status::ok();
}

// Hashes the pages that these bytes touch. A page that comes in two pieces, one right after the other, is
// hashed with the second; any other incomplete page is read again in the end.
void IncomingStream::hash(uint64_t offset, ByteView bytes) {
  const uint64_t end = offset + bytes.size();
  const auto end_of = [](const Part& part) { return part.begin + pages_bytes(part.record); };
  for (auto next = std::ranges::upper_bound(parts_, offset, {}, end_of);
       next != parts_.end() && next->begin < end; ++next) {
    Part& part = *next;
    const uint64_t size = part.record.page_size;
    const uint64_t part_end = end_of(part);
    const uint64_t first = offset > part.begin ? (offset - part.begin) / size : 0;
    const uint64_t last = (std::min(end, part_end) - part.begin + size - 1) / size;
    if (part.hashes.size() < last) part.hashes.resize(last);
    for (uint64_t i = first; i < last; i++) {
      const uint64_t begin = part.begin + i * size;
      const auto number = static_cast<uint32_t>(i + 1);
      uint64_t& hash = part.hashes[i];
      hash = 0;
      if (begin < offset) {
        if (split_at_ == begin) hash = complete_split(number, size, offset, bytes);
      } else if (begin + size <= end) {
        hash = codec::page_hash(number, bytes.subspan(begin - offset, size));
      } else {
        const ByteView rest = bytes.subspan(begin - offset);
        split_.assign(rest.begin(), rest.end());
        split_at_ = begin;
      }
    }
  }
}

// Returns the hash of the split page if these bytes complete it, else 0.
uint64_t IncomingStream::complete_split(uint32_t number, uint64_t size, uint64_t offset, ByteView bytes) {
  if (split_at_ + split_.size() != offset || size - split_.size() > bytes.size()) return 0;
  const ByteView rest = bytes.first(size - split_.size());
  split_.insert(split_.end(), rest.begin(), rest.end());
  return codec::page_hash(number, split_);
}

PageSource IncomingStream::pages_of(size_t database) {
  const Part& part = parts_[database];
  auto pages = std::make_shared<PagesInFile>(pages_, part.begin, part.record.page_size);
  return [pages](uint32_t number, std::span<uint8_t> out) { return pages->read(number, out); };
}

Result<std::vector<uint64_t>> IncomingStream::hashes_of(size_t database) {
  Part& part = parts_[database];
  if (pages_ == nullptr) return unusable_snapshot("its pages are missing");
  DQLITE_TRY_VALUE(FileInfo info, pages_->info());
  if (info.size_bytes < part.begin + pages_bytes(part.record)) {
    return unusable_snapshot("it is truncated in " + part.record.name);
  }
  part.hashes.resize(part.record.page_count);
  const PageSource pages = pages_of(database);
  Bytes page(part.record.page_size);
  uint64_t checksum = 0;
  for (size_t i = 0; i < part.hashes.size(); i++) {
    uint64_t& hash = part.hashes[i];
    if (hash == 0) {
      const auto number = static_cast<uint32_t>(i + 1);
      DQLITE_TRY(pages(number, page));
      hash = codec::page_hash(number, page);
    }
    checksum ^= hash;
  }
  if (checksum == part.record.checksum) return part.hashes;
  return unusable_snapshot("checksum mismatch in " + part.record.name);
}

Status IncomingStream::discard_pages() {
  return pages_->truncate(0);
}

Status IncomingStream::complete() {
  DQLITE_TRY(pages_->sync());
  DQLITE_TRY(head_->sync());
  // Makes the present names durable, before the new one says that the files are there.
  DQLITE_TRY(files_.sync_directory(node_directory_));
  DQLITE_TRY(files_.rename(part_path(node_directory_), complete_path(node_directory_)));
  is_complete_ = true;
  return files_.sync_directory(node_directory_);
}

}  // namespace dqlite::vfs
