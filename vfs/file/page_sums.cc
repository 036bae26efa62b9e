#include "vfs/file/page_sums.h"

#include <algorithm>

#include "vfs/file/move_aside.h"

namespace dqlite::vfs {
namespace {

constexpr size_t kSumSize = 8;
constexpr size_t kSumsInBlock = 512;       // 4096 bytes: a block of the disk is written whole
constexpr size_t kSumsAtOnce = 128 << 10;  // so that a large table is not in memory twice

}  // namespace

PageSums::PageSums(std::vector<uint64_t> sums) : sums_(std::move(sums)) {
  for (const uint64_t sum : sums_) total_ ^= sum;
}

void PageSums::copy_to(uint32_t first_page, std::span<uint64_t> out) const {
  const size_t begin = std::min<size_t>(first_page - 1, sums_.size());
  const size_t count = std::min(out.size(), sums_.size() - begin);
  std::ranges::copy(std::span(sums_).subspan(begin, count), out.begin());
  std::ranges::fill(out.subspan(count), 0);
}

uint64_t PageSums::total_after(uint32_t page_count, const PageChanges& changes) const {
  uint64_t total = total_;
  for (size_t i = page_count; i < sums_.size(); i++) total ^= sums_[i];
  for (size_t i = 0; i < changes.numbers.size(); i++) total ^= of(changes.numbers[i]) ^ changes.hashes[i];
  return total;
}

void PageSums::apply(uint32_t page_count, const PageChanges& changes) {
  total_ = total_after(page_count, changes);
  sums_.resize(page_count, 0);
  for (size_t i = 0; i < changes.numbers.size(); i++) sums_[changes.numbers[i] - 1] = changes.hashes[i];
}

PageSums PageSums::with_room_for(uint32_t page_count) const {
  PageSums copy;
  copy.sums_.reserve(size_t{page_count} + page_count / 8);
  copy.sums_.assign(sums_.begin(), sums_.end());
  copy.total_ = total_;
  return copy;
}

Bytes PageSums::encode(size_t first, size_t count) const {
  Bytes bytes;
  bytes.reserve(count * kSumSize);
  codec::Writer out(bytes);
  for (size_t i = first; i < first + count; i++) out.u64(sums_[i]);
  return bytes;
}

Result<PageSums> PageSums::load(Files& files, const std::string& path, uint32_t page_count) {
  DQLITE_TRY_VALUE(auto file, files.open(path, false));
  std::vector<uint64_t> sums;
  sums.reserve(page_count);
  Bytes bytes;
  while (sums.size() < page_count) {
    const size_t offset = sums.size() * kSumSize;
    bytes.resize(std::min(kSumsAtOnce, page_count - sums.size()) * kSumSize);
    DQLITE_TRY_VALUE(const size_t got, file->read(offset, bytes));
    if (got != bytes.size()) {
      return Status(Code::kCorrupt, formatted("{} has {} bytes, expected {}", path, offset + got,
                                              size_t{page_count} * kSumSize));
    }

    for (codec::Reader in(bytes); in.remaining() != 0;) sums.push_back(in.u64());
  }
  return PageSums(std::move(sums));
}

Status PageSums::save(Files& files, const std::string& path) const {
  Result<std::shared_ptr<DataFile>> file = files.open(path, true);
  if (file.status().code() == Code::kRefused && free_name(files, path)) file = files.open(path, true);
  DQLITE_TRY(file);

  for (size_t first = 0; first < sums_.size(); first += kSumsAtOnce)
    DQLITE_TRY((*file)->write(first * kSumSize, encode(first, std::min(kSumsAtOnce, sums_.size() - first))));
  return Status::ok();
}

Status PageSums::save_changed(Files& files, const std::string& path,
                              const std::vector<uint32_t>& page_numbers) const {
  auto file = files.open(path, false);
  if (!file) return save(files, path);
  size_t next = 0;  // the first sum that is not written yet
  for (uint32_t number : page_numbers) {
    if (number > sums_.size()) break;
    size_t first = (number - 1) / kSumsInBlock * kSumsInBlock;
    if (first < next) continue;
    size_t count = std::min(kSumsInBlock, sums_.size() - first);
    DQLITE_TRY((*file)->write(first * kSumSize, encode(first, count)));
    next = first + count;
  }
  return (*file)->truncate(sums_.size() * kSumSize);
}

}  // namespace dqlite::vfs
