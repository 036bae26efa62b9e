#include "vfs/file/database_file.h"

#include <algorithm>
#include <mutex>

#include "codec/checksum.h"
#include "codec/page.h"
#include "vfs/file/database_file_state.h"

namespace dqlite::vfs {

DatabaseFile::DatabaseFile(std::unique_ptr<State> state) : state_(std::move(state)) {}

DatabaseFile::~DatabaseFile() = default;

Result<std::unique_ptr<DatabaseFile>> DatabaseFile::open(Files& files, const std::string& directory,
                                                         const std::string& node_directory,
                                                         uint64_t database) {
  auto state = std::make_unique<State>(files, directory, node_directory);
  DQLITE_TRY(state->open_recorded(database));
  return std::unique_ptr<DatabaseFile>(new DatabaseFile(std::move(state)));
}

Result<std::unique_ptr<DatabaseFile>> DatabaseFile::open_unrecorded(Files& files,
                                                                    const std::string& directory,
                                                                    const std::string& node_directory,
                                                                    const std::string& name, bool create) {
  auto state = std::make_unique<State>(files, directory, node_directory);
  DQLITE_TRY(state->open_unrecorded(name, create));
  return std::unique_ptr<DatabaseFile>(new DatabaseFile(std::move(state)));
}

std::unique_ptr<DatabaseFile> DatabaseFile::without_file(Files& files, const std::string& directory,
                                                         const std::string& node_directory,
                                                         const std::string& name) {
  auto state = std::make_unique<State>(files, directory, node_directory);
  state->set_paths(name);
  return std::unique_ptr<DatabaseFile>(new DatabaseFile(std::move(state)));
}

Status DatabaseFile::open_late(bool create) {
  State& state = *state_;
  Status opened = state.open_unrecorded(state.path.substr(state.directory.size() + 1), create);
  if (!opened) state.lock.reset();
  return opened;
}

FileState DatabaseFile::state() const {
  return state_->file_state;
}

const FoundFile& DatabaseFile::found() const {
  return state_->found;
}

const CheckpointRecord& DatabaseFile::record() const {
  return state_->record;
}

const std::string& DatabaseFile::path() const {
  return state_->path;
}

Result<uint64_t> DatabaseFile::compute_checksum() {
  State& state = *state_;
  DQLITE_TRY(state.normalize_size());
  DQLITE_TRY_VALUE(auto info, state.file->info());
  state.reads.assume_writer();
  DQLITE_TRY_VALUE(auto sums, state.sum_pages(state.page_size, state.page_count));
  uint64_t total = sums.total();
  state.summed_at = info;
  state.end_copy(state.page_size, state.page_count, std::move(sums));
  return total;
}

Status DatabaseFile::establish(const CheckpointRecord& record) {
  State& state = *state_;
  if (!state.failure.is_ok()) return state.failure;
  Status done = state.adopt(record);
  // The next attempt may find space. After any other failure, half an adoption is undone by the next open.
  const bool may_repeat =
      done.code() == Code::kInvalid || done.code() == Code::kBusy || done.code() == Code::kFull;
  if (!done && !may_repeat) state.failure = done;
  return done;
}

const Status& DatabaseFile::failure() const {
  return state_->failure;
}

Status DatabaseFile::read(uint32_t page_number, std::span<uint8_t> out) {
  return state_->read(page_number, out);
}

Status DatabaseFile::read_cached(uint32_t page_number, std::span<uint8_t> out) {
  return state_->read(page_number, out, &state_->page_cache);
}

bool DatabaseFile::read_ahead(ReadAhead& ahead, uint32_t page_number, std::span<uint8_t> out) {
  uint64_t hash = 0;
  DataFile* from = nullptr;
  {
    const SharedLock guard(state_->reads);
    if (!state_->has_sums || !state_->copy_failure.is_ok() || page_number > state_->page_count) return false;
    hash = state_->sums.of(page_number);
    from = state_->file.get();  // as in State::read
  }
  return from != nullptr && ahead.read(*from, state_->cache_number, page_number, hash, out);
}

// A page that a checkpoint is writing is found with its old content, by its old hash.
SharedPage DatabaseFile::cached_page(uint32_t page_number) {
  uint64_t hash = 0;
  {
    const SharedLock guard(state_->reads);
    if (!state_->has_sums) return nullptr;
    hash = state_->sums.of(page_number);
  }
  return state_->page_cache.find(state_->cache_number, page_number, hash);
}

bool DatabaseFile::read_run(uint32_t first_page, std::span<uint8_t> out) {
  return state_->read_run(first_page, out);
}

void DatabaseFile::watch_corruption(CorruptionWatcher watcher) {
  state_->corruption_watcher = std::move(watcher);
}

void DatabaseFile::release() {
  state_->is_released = true;
  state_->lock.reset();
}

std::shared_ptr<DataFile> DatabaseFile::State::current_file() {
  const SharedLock guard(reads);
  return file;
}

bool DatabaseFile::is_open_elsewhere() {
  const std::shared_ptr<DataFile> file = state_->current_file();
  return file != nullptr && file->is_open_elsewhere();
}

CopyGuard DatabaseFile::guard_copies() {
  return CopyGuard(state_->current_file());
}

void DatabaseFile::forget_cached() {
  if (const std::shared_ptr<DataFile> file = state_->current_file()) file->forget_cached();
}

void DatabaseFile::State::begin_copy(std::vector<uint32_t> page_numbers) {
  const ExclusiveLock guard(reads);
  copying = std::move(page_numbers);
  generation++;
}

void DatabaseFile::State::end_copy(uint32_t new_page_size, uint32_t new_page_count, PageSums new_sums) {
  const ExclusiveLock guard(reads);
  sums = std::move(new_sums);
  show_record(new_page_size, new_page_count);
}

void DatabaseFile::State::end_copy(const PageChanges& changes) {
  const ExclusiveLock guard(reads);
  sums.apply(record.page_count, changes);
  show_record(record.page_size, record.page_count);
}

void DatabaseFile::State::show_record(uint32_t new_page_size, uint32_t new_page_count) {
  page_size = new_page_size;
  page_count = new_page_count;
  header_stamp = codec::stamp_of(record.index);
  has_sums = true;
  copying = {};
  generation++;
}

Status DatabaseFile::State::read(uint32_t page_number, std::span<uint8_t> out, PageCache* cache) {
  for (;;) {
    uint64_t seen, expected;
    bool in_motion, checked;
    Status fault;
    uint32_t size, count;
    DataFile* from = nullptr;
    {
      const SharedLock guard(reads);
      seen = generation;
      expected = sums.of(page_number);
      checked = has_sums;
      in_motion = std::binary_search(copying.begin(), copying.end(), page_number);
      if (in_motion) fault = copy_failure;
      size = page_size;
      count = page_count;
      from = file.get();  // only a file without pages is ever closed
    }
    if (!fault.is_ok()) return fault;
    if (page_number == 0 || (size != 0 && out.size() != size)) {
      return {Code::kInvalid, formatted("invalid read of page {} of {} into a buffer of {} bytes: pages are "
                                        "numbered from 1 and have {} bytes",
                                        page_number, path, out.size(), size)};
    }
    if (page_number > count || page_number == lock_byte_page(size)) {
      std::fill(out.begin(), out.end(), uint8_t{0});
      return Status::ok();
    }
    const bool is_cached = cache != nullptr && checked && !in_motion;
    if (is_cached && cache->read(cache_number, page_number, expected, out)) return Status::ok();
    const uint64_t offset = uint64_t{page_number - 1} * size;
    auto got = from->read(offset, out);
    if (got && page_number == 1) codec::make_canonical_page1(out);
    // Pages that a checkpoint is writing are not checked: the caller knows which ones these are, and takes
    // their old content from elsewhere.
    if (in_motion || !checked) return got.status();
    if (got && *got == out.size() && codec::page_hash(page_number, out) == expected) {
      if (is_cached) cache->missed(cache_number, page_number, expected, out);
      return Status::ok();
    }
    {
      const SharedLock guard(reads);
      if (generation != seen) continue;
    }
    const std::string page = "page " + std::to_string(page_number) + " of " + path;
    if (is_released) return {Code::kBusy, page + " has changed since this process left the node"};
    fault = got.status().in(page);
    if (got) {
      fault = {Code::kCorrupt,
               formatted("{} is corrupt (offset {}, {} of {} bytes read): its hash is {}, expected {}; this "
                         "copy of the database must be fetched again from another member",
                         page, offset, *got, size, codec::page_hash(page_number, out), expected)};
    }
    if (fault.code() == Code::kCorrupt || fault.code() == Code::kIo) corruption_watcher(page_number, fault);
    return fault;
  }
}

bool DatabaseFile::State::read_run(uint32_t first_page, std::span<uint8_t> out) {
  std::vector<uint64_t> expected;
  size_t size = 0;
  DataFile* from = nullptr;
  {
    const SharedLock guard(reads);
    if (!has_sums || page_size == 0 || out.size() % page_size != 0) return false;
    size = page_size;
    const uint64_t end = first_page + out.size() / size;
    const auto has_within = [&](uint64_t page) { return page >= first_page && page < end; };
    const auto in_motion = std::lower_bound(copying.begin(), copying.end(), first_page);
    const bool moves = in_motion != copying.end() && has_within(*in_motion);
    if (first_page == 0 || end > uint64_t{page_count} + 1 || moves || has_within(lock_byte_page(page_size)))
      return false;
    for (uint64_t page = first_page; page < end; page++)
      expected.push_back(sums.of(static_cast<uint32_t>(page)));
    from = file.get();  // as in `read`
  }
  const Result<size_t> got = from->read(uint64_t{first_page - 1} * size, out);
  if (!got || *got != out.size()) return false;
  if (first_page == 1) codec::make_canonical_page1(out.first(size));
  for (size_t i = 0; i < expected.size(); i++) {
    const auto number = static_cast<uint32_t>(first_page + i);
    if (codec::page_hash(number, out.subspan(i * size, size)) != expected[i]) return false;
  }
  return true;
}

const std::string& DatabaseFile::directory() const {
  return state_->directory;
}

Result<uint64_t> DatabaseFile::free_bytes() const {
  return state_->files.free_bytes(state_->directory);
}

FrameList DatabaseFile::page_list(size_t memory_bytes) const {
  return {state_->files, state_->node_directory, memory_bytes};
}

}  // namespace dqlite::vfs
