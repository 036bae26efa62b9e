#include "vfs/pages/spill_file.h"

#include <atomic>
#include <cstring>

#include "codec/base/io/node_names.h"
#include "codec/checksum.h"
#include "vfs/pages/page.h"

namespace dqlite::vfs {

std::string SpillFile::new_path(const std::string& directory) {
  static std::atomic<uint64_t> next{1};
  return directory + "/" + base::kSpillPrefix + std::to_string(next.fetch_add(1));
}

Result<std::shared_ptr<SpillFile>> SpillFile::create(Files& files, const std::string& directory,
                                                     uint32_t page_size) {
  for (;;) {
    const std::string path = new_path(directory);
    Result<std::shared_ptr<DataFile>> file = files.create_new(path);
    if (!file) {
      if (file.status().code() != Code::kRefused) return file.status();
      Result<bool> is_there = files.exists(path);
      if (is_there && *is_there) continue;  // left over, or of a forked child
      // Anything else, such as a missing permission, counts as a lack of space: the operator can fix both.
      return Status(Code::kFull, file.status().message());
    }
    DQLITE_TRY(files.remove(path));
    return std::shared_ptr<SpillFile>(new SpillFile(std::move(*file), page_size, 0));
  }
}

std::shared_ptr<SpillFile> SpillFile::continuation() const {
  return std::shared_ptr<SpillFile>(new SpillFile(file_, page_size_, end()));
}

Status SpillFile::sweep(Files& files, const std::string& directory) {
  DQLITE_TRY_VALUE(std::vector<std::string> names, files.list(directory));
  for (const std::string& name : names) {
    if (!name.starts_with(base::kSpillPrefix)) continue;
    std::string path = directory;
    DQLITE_TRY(files.remove(path.append("/").append(name)));
  }
  return Status::ok();
}

Status SpillFile::write(uint32_t slot, uint32_t page_number, ByteView page) {
  if (slot >= hashes_.size()) hashes_.resize(size_t{slot} + 1, 0);
  Status status = file_->write(offset_of(slot), page);
  if (status) hashes_[slot] = codec::page_hash(page_number, page);
  return status.in("cannot write a page of a large transaction to the spill file");
}

Status SpillFile::read(uint32_t slot, uint32_t page_number, std::span<uint8_t> out) const {
  DQLITE_TRY_VALUE(size_t got, file_->read(offset_of(slot), out));
  if (got == out.size() && codec::page_hash(page_number, out) == hashes_[slot]) return Status::ok();
  return {Code::kCorrupt,
          "page " + std::to_string(page_number) +
              " of a large transaction is corrupt in the spill file: this node's disk did not return the "
              "data that was written; restart the node, which rebuilds the page from the Raft log"};
}

size_t PageImage::size() const {
  return is_zeros() ? 0 : is_spilled() ? file().page_size() : in_memory().size();
}

uint64_t PageImage::hash() const {
  return is_zeros() ? 0 : is_spilled() ? file().hash(slot_) : codec::page_hash(number, in_memory());
}

Status PageImage::read(std::span<uint8_t> out) const {
  if (is_spilled()) return file().read(slot_, number, out);
  if (is_zeros()) {
    std::memset(out.data(), 0, out.size());
  } else {
    std::memcpy(out.data(), in_memory().data(), out.size());
  }
  return Status::ok();
}

Result<SharedPage> PageImage::load() const {
  if (!is_spilled()) return bytes();
  auto page = std::make_shared<Bytes>(file().page_size());
  DQLITE_TRY(file().read(slot_, number, *page));
  return SharedPage(std::move(page));
}

}  // namespace dqlite::vfs
