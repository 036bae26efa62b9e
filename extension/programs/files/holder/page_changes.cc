#include "extension/programs/files/holder/page_changes.h"

#include <algorithm>

#include "codec/fields.h"

namespace dqlite::launcher::files {
namespace {

constexpr uint64_t kChecksumsAtOnce = 128;
// The checksum of a page whose content has been dropped, and must be set again.
constexpr uint64_t kNoContent = 1;
// A chunk without a checksum is never shared with another file.
constexpr const char* kMarkAsGarbage = "INSERT OR IGNORE INTO chunk_use VALUES(?, NULL, 0)";

}  // namespace

Status truncate_pages(Store& store, int64_t file, uint64_t count) {
  DQLITE_TRY(store.database().run(
      "INSERT OR IGNORE INTO chunk_use SELECT chunk, NULL, 0 FROM page WHERE file = ? AND number > ?",
      {file, count}));
  return store.database().run("DELETE FROM page WHERE file = ? AND number > ?", {file, count});
}

// The checksums are loaded on demand, so that a takeover does not depend on the size of the database.
Result<uint64_t> PageChanges::checksum_of(uint32_t number) {
  if (number > checksums_.size()) checksums_.resize(number);
  if (checksums_[number - 1] != 0 || number > stored_count_) return checksums_[number - 1];

  const uint64_t first = number - (number - 1) % kChecksumsAtOnce;
  const uint64_t last = std::min(first + kChecksumsAtOnce - 1, stored_count_);
  DQLITE_TRY(store_.list_pages(pages_.file, first, last, [this](uint32_t each, const ChunkRef& chunk) {
    if (checksums_[each - 1] == 0) checksums_[each - 1] = chunk.checksum;
    return Status::ok();
  }));
  return checksums_[number - 1];
}

Result<bool> PageChanges::has(uint32_t number, ByteView page) {
  DQLITE_TRY_VALUE(const uint64_t known, checksum_of(number));
  return known == page_checksum(number, page);
}

// Forgets the changed content of a page, but not its checksum.
void PageChanges::drop(uint32_t number) {
  if (const auto dropped = in_memory_.extract(number)) bytes_in_memory_ -= dropped.mapped().size();
  spool_.remove(number);
  if (number < ahead_.size()) ahead_[number] = 0;
}

Status PageChanges::set(uint32_t number, ByteView page) {
  // All pages are set again after a change of their size. Those that wait have the former size.
  while (page.size() != pages_.page_size && (spool_.first() != 0 || !in_memory_.empty())) {
    const uint32_t waiting = spool_.first() != 0 ? spool_.first() : in_memory_.begin()->first;
    pages_.sum += kNoContent - std::exchange(checksums_[waiting - 1], kNoContent);
    drop(waiting);
  }
  pages_.page_size = static_cast<uint32_t>(page.size());

  const uint64_t checksum = page_checksum(number, page);
  DQLITE_TRY_VALUE(const uint64_t former, checksum_of(number));
  if (checksum == former) return Status::ok();

  pages_.sum += checksum - former;
  checksums_[number - 1] = checksum;
  drop(number);
  in_memory_[number].assign(page.begin(), page.end());
  bytes_in_memory_ += page.size();
  return Status::ok();
}

Result<Pages> PageChanges::resize(const DatabaseSize& size) {
  while (checksums_.size() > size.pages) {
    const auto last = static_cast<uint32_t>(checksums_.size());
    DQLITE_TRY_VALUE(const uint64_t checksum, checksum_of(last));
    pages_.sum -= checksum;
    checksums_.pop_back();
    stored_count_ = std::min<uint64_t>(stored_count_, checksums_.size());
    drop(last);
  }
  pages_.page_size = size.page_size;
  return pages_;
}

Status PageChanges::spool() {
  for (; !in_memory_.empty(); in_memory_.erase(in_memory_.begin())) {
    const auto& [number, page] = *in_memory_.begin();
    DQLITE_TRY(spool_.add(number, page));
    bytes_in_memory_ -= page.size();
  }
  return Status::ok();
}

Result<bool> PageChanges::unspool(size_t bytes) {
  if (spool_.first() == 0) return false;

  while (spool_.first() != 0 && bytes_in_memory_ < bytes) {
    const uint32_t number = spool_.first();
    DQLITE_TRY_VALUE(Bytes page, spool_.read(number));
    spool_.remove(number);
    bytes_in_memory_ += page.size();
    in_memory_[number] = std::move(page);
  }
  spool_.trim();
  return true;
}

Status PageChanges::write_ahead(int64_t first_id) {
  int64_t id = first_id;
  for (const auto& [number, page] : in_memory_) {
    DQLITE_TRY(store_.database().run("INSERT INTO chunk VALUES(?, ?)", {id, ByteView(page)}));
    DQLITE_TRY(store_.database().run(kMarkAsGarbage, {id++}));
  }
  return Status::ok();
}

void PageChanges::note_written_ahead(int64_t first_id) {
  first_chunk_ahead_ = std::min(first_chunk_ahead_, first_id);
  ahead_.resize(std::max(ahead_.size(), checksums_.size() + 1));
  for (const auto& [number, page] : std::exchange(in_memory_, {})) ahead_[number] = first_id++;
  bytes_in_memory_ = 0;
}

// Returns 0 if the store has no such page.
Result<int64_t> PageChanges::stored_chunk_of(uint32_t number) {
  return store_.database().number("SELECT chunk FROM page WHERE file = ? AND number = ?",
                                  {pages_.file, int64_t{number}});
}

Status PageChanges::link(uint32_t number, int64_t chunk) {
  return store_.database().run(
      "INSERT INTO page VALUES(?1, ?2, ?3, ?4) ON CONFLICT(file, number) DO UPDATE SET chunk = ?3, checksum = ?4",
      {pages_.file, int64_t{number}, chunk, checksums_[number - 1]});
}

Status PageChanges::publish(int64_t version, const NewId& new_id) {
  SqlDatabase& database = store_.database();
  std::vector<uint32_t> numbers;
  for (const auto& [number, page] : in_memory_) {
    DQLITE_TRY_VALUE(const int64_t stored, stored_chunk_of(number));
    const int64_t chunk = stored != 0 ? stored : new_id();
    DQLITE_TRY(database.run(
        stored != 0 ? "UPDATE chunk SET data = ?2 WHERE id = ?1" : "INSERT INTO chunk VALUES(?, ?)",
        {chunk, ByteView(page)}));
    DQLITE_TRY(link(number, chunk));
    numbers.push_back(number);
  }

  for (uint32_t number = 1; number < ahead_.size(); number++) {
    const int64_t chunk = ahead_[number];
    if (chunk == 0) continue;

    DQLITE_TRY_VALUE(const int64_t stored, stored_chunk_of(number));
    if (stored != 0) DQLITE_TRY(database.run(kMarkAsGarbage, {stored}));
    DQLITE_TRY(database.run("DELETE FROM chunk_use WHERE id = ?", {chunk}));
    DQLITE_TRY(link(number, chunk));
    numbers.push_back(number);
  }
  if (numbers.empty()) return Status::ok();

  const Bytes list = write_fields(numbers);
  return database.run("INSERT INTO page_change VALUES(?, ?, ?)", {version, pages_.file, ByteView(list)});
}

void PageChanges::note_published() {
  stored_count_ = checksums_.size();
  in_memory_.clear();
  bytes_in_memory_ = 0;
  ahead_ = std::vector<int64_t>();
  first_chunk_ahead_ = INT64_MAX;
}

}  // namespace dqlite::launcher::files
