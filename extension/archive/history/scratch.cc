#include "extension/archive/history/scratch.h"

#include <algorithm>
#include <queue>
#include <utility>

namespace dqlite::extension::archive {
namespace {

// Creates `file` if it is null.
Status write_scratch(const Scratch& scratch, std::shared_ptr<vfs::DataFile>& file, uint64_t offset,
                     ByteView bytes) {
  if (file == nullptr) {
    DQLITE_TRY_VALUE(std::shared_ptr<vfs::DataFile> created, scratch.create_file());
    file = std::move(created);
  }
  return file->write(offset, bytes);
}

Status read_scratch(vfs::DataFile& file, uint64_t offset, std::span<uint8_t> out) {
  const Result<size_t> size = file.read(offset, out);
  if (size && *size < out.size()) return {Code::kIo, "cannot read a temporary file: it was truncated"};
  return size.status();
}

std::span<uint8_t> bytes_of_hashes(std::vector<uint64_t>& hashes) {
  return {reinterpret_cast<uint8_t*>(hashes.data()), hashes.size() * sizeof(uint64_t)};
}

}  // namespace

Status SavedPages::save(uint32_t number, ByteView page) {
  page_size_ = page.size();
  if (in_memory_.size() * page_size_ < scratch_.memory_bytes) {
    in_memory_.emplace(number, std::make_shared<const Bytes>(page.begin(), page.end()));
    return Status::ok();
  }
  if (!in_file_.insert(number)) return Status::ok();
  return write_scratch(scratch_, file_, uint64_t{number - 1} * page_size_, page);
}

Result<SharedBytes> SavedPages::find(uint32_t number) const {
  if (const auto found = in_memory_.find(number); found != in_memory_.end()) return found->second;
  if (!in_file_.contains(number)) return SharedBytes();
  Bytes page(page_size_);
  DQLITE_TRY(read_scratch(*file_, uint64_t{number - 1} * page_size_, page));
  return std::make_shared<const Bytes>(std::move(page));
}

void SavedPages::clear() {
  in_memory_.clear();
  in_file_.clear();
  file_.reset();
}

Status DuplicateCounter::add(uint64_t hash) {
  unsorted_.push_back(hash);
  const ByteView bytes = bytes_of_hashes(unsorted_);
  if (bytes.size() < scratch_.memory_bytes) return Status::ok();
  std::sort(unsorted_.begin(), unsorted_.end());
  const uint64_t offset = runs_.empty() ? 0 : runs_.back().end;
  runs_.push_back({.offset = offset, .end = offset + bytes.size()});
  Status status = write_scratch(scratch_, file_, offset, bytes);
  unsorted_.clear();
  return status;
}

// Leaves the block empty at the end of the run.
Status DuplicateCounter::read_block(Run& run) {
  constexpr uint64_t kBlockBytes = 4096;
  run.block.resize(std::min(kBlockBytes, run.end - run.offset) / sizeof(uint64_t));
  run.position = 0;
  if (run.block.empty()) return Status::ok();
  DQLITE_TRY(scratch_.pause());
  const std::span<uint8_t> bytes = bytes_of_hashes(run.block);
  return read_scratch(*file_, std::exchange(run.offset, run.offset + bytes.size()), bytes);
}

Result<uint64_t> DuplicateCounter::count() {
  std::sort(unsorted_.begin(), unsorted_.end());
  runs_.push_back({.block = std::move(unsorted_)});
  using Head = std::pair<uint64_t, size_t>;  // the next hash of a run, and the number of that run
  std::priority_queue<Head, std::vector<Head>, std::greater<>> heads;
  const auto advance = [&](size_t number) {
    Run& run = runs_[number];
    Status status = run.position == run.block.size() ? read_block(run) : Status::ok();
    if (!run.block.empty()) heads.emplace(run.block[run.position++], number);
    return status;
  };
  for (size_t number = 0; number < runs_.size(); number++) DQLITE_TRY(advance(number));
  uint64_t duplicates = 0;
  while (!heads.empty()) {
    const auto [hash, number] = heads.top();
    heads.pop();
    DQLITE_TRY(advance(number));
    if (!heads.empty() && heads.top().first == hash) duplicates++;
  }
  return duplicates;
}

}  // namespace dqlite::extension::archive
