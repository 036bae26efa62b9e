#include "vfs/replica/staged_copy.h"

#include <algorithm>
#include <string_view>
#include <utility>

#include "codec/base/io/database_path.h"
#include "codec/checksum.h"
#include "codec/page.h"
#include "vfs/file/file_lock.h"
#include "vfs/replica/database_directory.h"
#include "vfs/replica/stray_files.h"

namespace dqlite::vfs {
namespace {

constexpr uint32_t kStagedScanBytes = 1 << 20;  // at least the largest page size
// The rest of a marker's page is zeros. A real page with that content is only fetched again after a restart.
constexpr std::string_view kZerosMarker = "dqlite: this page becomes zeros";

Bytes zeros_marker(uint32_t page_size) {
  Bytes page(kZerosMarker.begin(), kZerosMarker.end());
  page.resize(page_size);
  return page;
}

}  // namespace

Result<StagedCopy> StagedCopy::open(DatabaseDirectory& databases, StrayFiles& strays,
                                    const CheckpointRecord& target, const Cancel& is_cancelled) {
  StagedCopy copy(databases.files(), strays, databases.staging().path_of(target.database));
  DQLITE_TRY(copy.retarget(target));

  const SharedDatabase database = databases.find_id(target.database);
  if (database != nullptr) {
    DatabaseFile& local = database->versions().file();
    copy.is_lost_ = local.state() == FileState::kAwaitingCopy;
    copy.local_page_count_ = copy.is_lost_ ? 0 : database->committed().file_page_count;
    local.expected_hashes(1, copy.hashes_);
    copy.has_read_local_ = database->is_quarantined() || local.state() == FileState::kOverwritten;
    if (copy.has_read_local_) DQLITE_TRY(copy.find_corrupt_pages(local, is_cancelled));
  }

  // A program may have opened the empty file before the database has arrived.
  const SharedDatabase named = database != nullptr ? database : databases.find_name(target.name);
  copy.replaces_file_ =
      copy.local_page_count_ == 0 && (named == nullptr || !named->versions().file().is_open_elsewhere());

  const bool replaces_dropped = database == nullptr && named != nullptr && named->id() != 0;
  if (copy.local_page_count_ == 0 && !copy.is_lost_ && !replaces_dropped)
    copy.find_plain_copy(databases.paths().directory + "/" + target.name, is_cancelled);
  if (!copy.is_identical_) DQLITE_TRY(copy.find_staged_pages(is_cancelled));
  return copy;
}

Status StagedCopy::retarget(const CheckpointRecord& target) {
  if (is_identical_ && (target.checksum != target_.checksum || target.page_count != target_.page_count)) {
    is_identical_ = false;
    std::ranges::fill(hashes_, 0);
  }

  if (has_file_ && target.page_count != target_.page_count) {
    DQLITE_TRY(open_file());
    DQLITE_TRY(file_->truncate(pages_bytes(target)));
  }

  const uint32_t known_pages = target_.page_count;
  for (uint32_t number = known_pages; number > target.page_count; number--) set_place(number, Place::kLocal);
  target_ = target;
  hashes_.reserve(target.page_count);  // `resize` would double the memory
  hashes_.resize(target.page_count, 0);
  places_.resize(target.page_count, Place::kLocal);

  // The hashes of local pages beyond an earlier target are not known.
  for (uint32_t number = std::min(local_page_count_, target.page_count); number > known_pages; number--)
    set_place(number, Place::kMissing);
  return Status::ok();
}

void StagedCopy::set_place(uint32_t page_number, Place place) {
  if (page_number == lock_byte_page(target_.page_size)) return;  // SQLite never uses that page

  if (is_missing(page_number)) missing_pages_--;
  if (place == Place::kMissing) missing_pages_++;
  places_[page_number - 1] = place;
}

// Another program may have written over the file, and then its page sums say nothing about it.
Status StagedCopy::find_corrupt_pages(DatabaseFile& local, const Cancel& is_cancelled) {
  const uint64_t last_page = std::min(local_page_count_, target_.page_count);
  const size_t size = target_.page_size;
  Bytes run(std::min<uint64_t>(kStagedScanBytes, last_page * size));

  for (uint64_t first = 1; first <= last_page; first += run.size() / size) {
    if (is_cancelled()) return interrupted();

    const uint64_t count = std::min<uint64_t>(run.size() / size, last_page - first + 1);
    if (local.read_run(static_cast<uint32_t>(first), std::span(run).first(count * size))) continue;
    for (uint64_t i = 0; i < count; i++) {
      const auto number = static_cast<uint32_t>(first + i);
      if (!local.read_run(number, std::span(run).first(size))) set_place(number, Place::kMissing);
    }
  }

  // An older copy of the same database may differ in page 1 only by its stamp, which no hash covers.
  if (last_page != 0 && local.state() == FileState::kOverwritten) set_place(1, Place::kMissing);
  return Status::ok();
}

void StagedCopy::find_plain_copy(const std::string& path, const Cancel& is_cancelled) {
  plain_ = PlainCopy::find(*files_, path, target_.page_size);
  if (!plain_ || !replaces_file_) return;

  std::optional<std::vector<uint64_t>> hashes = plain_->hashes_if_identical(target_, is_cancelled);
  if (!hashes) return;

  hashes_ = std::move(*hashes);
  is_identical_ = true;
}

Status StagedCopy::find_staged_pages(const Cancel& is_cancelled) {
  DQLITE_TRY_VALUE(has_file_, files_->exists(path_));
  if (!has_file_) return Status::ok();

  DQLITE_TRY(discard_after(open_file()));
  DQLITE_TRY(discard_after(file_->truncate(pages_bytes(target_))));
  const uint64_t size = target_.page_size;
  const uint64_t file_end = pages_bytes(target_);
  Bytes run;

  for (uint64_t offset = 0; offset < file_end; offset += run.size()) {
    if (is_cancelled()) return interrupted();

    const DataFile::Extent data = file_->next_data(offset);
    if (data.begin >= file_end) break;
    offset = data.begin / size * size;
    const uint64_t data_end = (std::min(data.end, file_end) + size - 1) / size * size;
    run.assign(std::min<uint64_t>(kStagedScanBytes, data_end - offset), 0);

    DQLITE_TRY(discard_after(file_->read(offset, run).status()));
    for (size_t begin = 0; begin < run.size(); begin += size)
      note_staged(static_cast<uint32_t>((offset + begin) / size + 1), std::span(run).subspan(begin, size));
  }

  file_.reset();
  return Status::ok();
}

void StagedCopy::note_staged(uint32_t page_number, std::span<uint8_t> page) {
  if (codec::page_hash(page_number, page) == 0) return;

  // Page 1 has a stamp if the file was about to become the database's own.
  if (page_number == 1) codec::make_canonical_page1(page);
  const bool is_marker = local_page_count_ != 0 && std::ranges::equal(page, zeros_marker(target_.page_size));
  hashes_[page_number - 1] = is_marker ? 0 : codec::page_hash(page_number, page);
  set_place(page_number, Place::kStaged);
}

// --- comparing ---

bool StagedCopy::has_range(uint32_t first_page, uint32_t page_count, uint64_t hash) const {
  for (const uint64_t each : std::span(hashes_).subspan(first_page - 1, page_count)) hash ^= each;
  if (hash != 0) return false;
  return missing_pages_ == 0 ||
         !std::ranges::contains(std::span(places_).subspan(first_page - 1, page_count), Place::kMissing);
}

void StagedCopy::expect(uint32_t page_number, uint64_t hash) {
  if (std::exchange(hashes_[page_number - 1], hash) != hash) set_place(page_number, Place::kMissing);
}

bool StagedCopy::has_target_hashes() const {
  uint64_t total = 0;
  for (const uint64_t hash : hashes_) total ^= hash;
  return total == target_.checksum;
}

// --- fetching ---

// A single small page takes a whole block of the sparse file.
uint64_t StagedCopy::missing_disk_bytes() const {
  constexpr uint32_t kBlockBytes = 4096;
  const size_t block_pages = std::max<uint32_t>(1, kBlockBytes / target_.page_size);
  uint64_t blocks = 0;
  for (size_t begin = 0; missing_pages_ != 0 && begin < places_.size(); begin += block_pages) {
    const auto block = std::span(places_).subspan(begin, std::min(block_pages, places_.size() - begin));
    if (std::ranges::contains(block, Place::kMissing)) blocks++;
  }
  return blocks * block_pages * target_.page_size;
}

Status StagedCopy::store(uint32_t first_page, ByteView pages) {
  const size_t size = target_.page_size;
  for (size_t i = 0; i < pages.size() / size; i++) {
    const auto number = static_cast<uint32_t>(first_page + i);
    if (codec::page_hash(number, pages.subspan(i * size, size)) == hashes_[number - 1]) continue;
    return {Code::kCorrupt,
            formatted("page {} of {} was received with a checksum mismatch", number, target_.name)};
  }
  return write(first_page, pages);
}

Result<bool> StagedCopy::store_if_known(uint32_t page_number) {
  if (is_zeros(page_number)) {
    DQLITE_TRY(write(page_number,
                     local_page_count_ == 0 ? Bytes(target_.page_size) : zeros_marker(target_.page_size)));
    return true;
  }
  if (!plain_) return false;

  Bytes page(target_.page_size);
  if (!plain_->read(page_number, page) || codec::page_hash(page_number, page) != hashes_[page_number - 1])
    return false;

  DQLITE_TRY(write(page_number, page));
  return true;
}

Status StagedCopy::open_file() {
  if (file_ != nullptr) return Status::ok();

  DQLITE_TRY_VALUE(file_, files_->open(path_, !has_file_));
  if (std::exchange(has_file_, true)) return Status::ok();

  // XFS preallocates behind a write that extends a file, and keeps those blocks if a later write skips them.
  return discard_after(file_->truncate(pages_bytes(target_)));
}

Status StagedCopy::write(uint32_t first_page, ByteView pages) {
  DQLITE_TRY(open_file());
  DQLITE_TRY(discard_after(file_->write(uint64_t{first_page - 1} * target_.page_size, pages)));
  for (size_t i = 0; i < pages.size() / target_.page_size; i++)
    set_place(static_cast<uint32_t>(first_page + i), Place::kStaged);

  unflushed_bytes_ += pages.size();
  if (unflushed_bytes_ >= DataFile::kWriteBackBytes) {
    file_->begin_write_back();
    unflushed_bytes_ = 0;
  }
  return Status::ok();
}

Status StagedCopy::sync() {
  if (!has_file_) return Status::ok();

  DQLITE_TRY(open_file());
  Status synced = discard_after(file_->sync());
  file_.reset();
  return synced;
}

// After a failed write or sync, the kernel's cache may show pages that the disk lacks [A12]. And on a full disk, the
// Raft log needs the space.
Status StagedCopy::discard_after(Status failure) {
  if (!failure.is_ok()) (void)files_->remove(path_);
  return failure;
}

// --- installing ---

uint64_t StagedCopy::install_bytes() const {
  const uint64_t new_pages = target_.page_count - std::min(local_page_count_, target_.page_count);
  const uint64_t sums_bytes = new_pages * sizeof(uint64_t);
  if (replaces_file_) return sums_bytes;

  // A page takes space in the journal or in the growing file. A page of a lost file may take both.
  constexpr uint64_t kJournalBytesPerPage = 8;
  const uint64_t changed = places_.size() - static_cast<uint64_t>(std::ranges::count(places_, Place::kLocal));
  return sums_bytes + (is_lost_ ? 2 : 1) * changed * (target_.page_size + kJournalBytesPerPage);
}

Status StagedCopy::install(Database& database, Deadline deadline) {
  if (is_identical_) return install_identical(database, deadline);

  if (local_page_count_ != 0 && !has_read_local_) {
    // The local pages were not read, and another program may have overwritten them meanwhile.
    DQLITE_TRY(database.availability());
    if (Status checked = database.check_page(1); checked.code() == Code::kCorrupt) return checked;
  }

  // The descriptor of a database file may never be closed [V-C6], so it is closed before the file becomes one.
  file_.reset();
  if (local_page_count_ == 0 && has_file_ && target_.page_count != 0) {
    Status taken = database.take(target_, path_, hashes_, deadline);
    if (taken.code() != Code::kUnsupported) return taken;
  }

  PageChanges changes{
      .source = [this](uint32_t number, std::span<uint8_t> out) { return read_staged(number, out); }};
  for (size_t i = 0; i < places_.size(); i++) {
    if (places_[i] == Place::kStaged) changes.add(static_cast<uint32_t>(i + 1), hashes_[i]);
  }
  Status replaced = database.replace_state(target_, changes, deadline);
  file_.reset();
  return replaced;
}

// The creation of the database has made the plain file its candidate. That is compared again, because it was not locked.
Status StagedCopy::install_identical(Database& database, Deadline deadline) {
  const Deadline began = Clock::now();
  const Status released = strays_->release_candidate(target_.name, target_);
  deadline += Clock::now() - began;  // it limits only the wait for locks
  if (released.is_ok()) {
    Status taken =
        database.take(target_, candidate_path(database.versions().file().path()), hashes_, deadline);
    if (taken.code() != Code::kUnsupported) return taken;
  }

  // The transfer has planned no space for a copy.
  const std::string directory = base::split_path(path_).directory;
  const SpaceEstimate space(pages_bytes(target_) + install_bytes(), files_->free_bytes(directory));
  if (space.is_short() && !files_->may_compress(directory))
    return space.shortage(directory, "copying the plain file " + target_.name);

  PageChanges changes{.source = [this](uint32_t number, std::span<uint8_t> out) {
    if (plain_ && plain_->read(number, out)) return Status::ok();
    return Status(Code::kCorrupt,
                  "cannot read page " + std::to_string(number) + " of the plain file " + target_.name);
  }};
  for (uint32_t i = 0; i < target_.page_count; i++) {
    if (!is_zeros(i + 1)) changes.add(i + 1, hashes_[i]);
  }
  return database.replace_state(target_, changes, deadline);
}

Status StagedCopy::read_staged(uint32_t page_number, std::span<uint8_t> out) {
  std::ranges::fill(out, uint8_t{0});
  if (is_zeros(page_number)) return Status::ok();

  DQLITE_TRY(open_file());
  DQLITE_TRY(file_->read(uint64_t{page_number - 1} * target_.page_size, out).status());
  if (page_number == 1) codec::make_canonical_page1(out);
  return Status::ok();
}

}  // namespace dqlite::vfs
