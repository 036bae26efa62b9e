#include "extension/launcher/files/recorder.h"

#include <fcntl.h>

#include <algorithm>

#include "codec/base/megabytes.h"
#include "codec/checksum.h"

namespace dqlite::launcher::files {
namespace {

// The kernel queues an event just after its change is visible. A round without any event is right in spite of that, so the first
// rounds wait for one. Later rounds accept events of other keys, because a busy program always changes some file.
constexpr int kSilentRounds = 3;
constexpr uint64_t kAheadBytesAtOnce = 2 << 20;
constexpr size_t kMaxLinkedKeys = 16;

// truncate() and utimensat() cause the event of a write, but none of a close. The kernel refuses a lease if the file has a writer,
// and also to other users than its owner.
bool may_have_writer(const Descriptor& file) {
  if (::fcntl(file.get(), F_SETLEASE, F_RDLCK) != 0) return true;
  ::fcntl(file.get(), F_SETLEASE, F_UNLCK);
  return false;
}

}  // namespace

// Something may have changed since the comparison, which also keeps unknown directories with excluded content.
Status Recorder::begin() {
  const auto check = [this](const std::string& key) {
    if (!is_as_compared(key)) changes_.keys.insert(key);
  };
  for (const Root& root : tree_.selection().roots()) DQLITE_TRY(watch_.watch(root.prefix, check));
  return Status::ok();
}

bool Recorder::is_as_compared(const std::string& key) {
  const Result<std::optional<AppliedVersion>> applied = applied_.find(key);
  const std::optional<Tree::Found> found = tree_.find(key);
  if (!applied.is_ok() || !found) return false;

  if (!*applied) return tree_.plain_database_of(key).has_value();
  return (*applied)->signature == (S_ISDIR(found->info.st_mode) ? 0 : signature_of(found->info));
}

Status Recorder::begin_with_own_files() {
  must_publish_ = true;
  for (const Root& root : tree_.selection().roots()) changes_.trees.insert(root.prefix);
  DQLITE_TRY(applied_.check_mounts(tree_));
  DQLITE_TRY(applied_.forget_files());
  return store_.list(
      "", [this](const std::string& key, const std::optional<Entry>&) { changes_.keys.insert(key); });
}

Status Recorder::flush(Deadline deadline) {
  notice_changes();
  if (!has_changes()) return Status::ok();

  for (int round = 0;; round++) {
    DQLITE_TRY_VALUE(const bool is_consistent, read_round(round < kSilentRounds));
    if (is_consistent) return publish();
    if (round < kSilentRounds || Clock::now() < deadline) continue;

    return {
        Code::kTimeout,
        "cannot store " + tree_.path_of(restless_key_) +
            ": it changes faster than it can be read; if it is a log or a cache, leave it out with --files-exclude"};
  }
}

// Returns true if the batch is a state that the directories had.
Result<bool> Recorder::read_round(bool wants_silence) {
  Changes taken = std::exchange(changes_, {});
  Status outcome = read_changes(taken);
  if (!outcome.is_ok()) {
    changes_.keys.merge(taken.keys);
    changes_.trees.merge(taken.trees);
    return outcome;
  }

  notice_changes();
  if (changes_.empty()) return true;

  const auto changed = std::ranges::find_if(changes_.keys, [&](const std::string& key) {
    return taken.keys.contains(key) && !(growing_.contains(key) && watch_.is_being_written(key));
  });
  const bool is_growing_only = std::ranges::all_of(changes_.keys, [this](const std::string& key) {
    return growing_.contains(key) && watch_.is_being_written(key);
  });
  if (changes_.trees.empty() && is_growing_only) return true;

  restless_key_ = changed != changes_.keys.end()
                      ? *changed
                      : *(changes_.keys.empty() ? changes_.trees : changes_.keys).begin();
  return !wants_silence && changed == changes_.keys.end() && changes_.trees.empty() && taken.trees.empty();
}

Status Recorder::read_changes(Changes& taken) {
  DQLITE_TRY(tree_.check_in_place());
  const auto add = [&taken](const std::string& key) { taken.keys.insert(key); };
  for (const std::string& prefix : taken.trees) {
    DQLITE_TRY(watch_.watch(prefix, add));
    DQLITE_TRY(
        store_.list(prefix, [&add](const std::string& key, const std::optional<Entry>&) { add(key); }));
    for (auto each = batch_.lower_bound(prefix); each != batch_.end() && each->first.starts_with(prefix);
         ++each)
      add(each->first);
    for (auto each = growing_.lower_bound(prefix); each != growing_.end() && each->first.starts_with(prefix);
         ++each)
      add(each->first);
  }
  DQLITE_TRY(tree_.refresh_databases());
  if (!taken.trees.empty()) DQLITE_TRY(check_volume(taken.keys));

  // A file that has stopped growing may have a new name, which may come first.
  for (auto each = growing_.begin(); each != growing_.end();) {
    const bool has_ended = taken.keys.contains(each->first) && !watch_.is_being_written(each->first);
    if (has_ended) grown_[each->second.inode] = std::move(each->second.chunks);
    each = has_ended ? growing_.erase(each) : std::next(each);
  }

  for (const std::string& key : taken.keys) {
    DQLITE_TRY(read_key(key));
    notice_changes();  // so that the kernel's queue does not overflow
  }
  return Status::ok();
}

// Refuses a directory that is far beyond the limits before any of it is stored.
Status Recorder::check_volume(const std::set<std::string>& keys) const {
  Head totals;
  for (const std::string& key : keys) {
    const std::optional<Tree::Found> found = tree_.is_tracked(key) ? tree_.find(key) : std::nullopt;
    if (!found) continue;

    totals.count++;
    if (S_ISREG(found->info.st_mode)) totals.bytes += static_cast<uint64_t>(found->info.st_size);
  }
  return writer_.limits().check_totals(totals, {});
}

// A key that has vanished meanwhile counts as deleted. Its event makes the next round read it again.
Status Recorder::read_key(const std::string& key) {
  const auto read = [&]() -> Result<std::optional<Entry>> {
    if (!tree_.is_tracked(key)) return std::optional<Entry>();
    DQLITE_TRY_VALUE(const Place place, tree_.locate(key));
    DQLITE_TRY_VALUE(const std::optional<FileInfo> info, place.info());
    if (!info) return std::optional<Entry>();

    Entry entry = attributes_of(*info);
    if (entry.is_file()) return read_file(key, place);
    if (entry.is_link()) {
      DQLITE_TRY_VALUE(entry.target, place.read_link());
    }
    return entry.is_valid() ? std::optional(std::move(entry)) : std::nullopt;
  };

  Result<std::optional<Entry>> entry = read();
  if (!entry.is_ok() && entry.status().code() != Code::kNotFound) return entry.status();

  batch_[key] = entry.is_ok() ? std::move(*entry) : std::nullopt;
  return Status::ok();
}

Status Recorder::check_size(const Place& place, uint64_t size) const {
  if (size <= writer_.limits().file_bytes) return Status::ok();
  return {Code::kRefused, place.path + " is too large for --files: the limit is " +
                              base::megabytes_text(writer_.limits().file_bytes) +
                              "; move it elsewhere, or leave it out with --files-exclude"};
}

Result<std::optional<Entry>> Recorder::read_file(const std::string& key, const Place& place) {
  FileInfo info{};
  DQLITE_TRY_VALUE(const Descriptor file, place.open_file(info));
  const auto size = static_cast<uint64_t>(info.st_size);
  const bool is_open = watch_.is_being_written(key);
  if (is_open && info.st_nlink > 1 && linked_.size() < kMaxLinkedKeys) linked_.insert(key);
  if (info.st_nlink == 1) linked_.erase(key);

  if (is_open && size > kLargeFileBytes && may_have_writer(file)) {
    GrowingFile& growing = growing_[key];
    if (growing.inode != info.st_ino) growing = {info.st_ino};
    return store_.find(key);
  }

  DQLITE_TRY(check_size(place, size));
  DQLITE_TRY_VALUE(const std::vector<ChunkRef> likely, likely_chunks(key, info.st_ino));
  growing_.erase(key);

  Entry entry = attributes_of(info);
  DQLITE_TRY_VALUE(entry.size, read_chunks(file, place.path, 0, size, [&](ByteView data) {
                     const size_t index = entry.chunks.size();
                     const uint64_t checksum = codec::checksum(data);
                     const bool is_unchanged = index < likely.size() && likely[index].checksum == checksum;
                     DQLITE_TRY_VALUE(const ChunkRef chunk,
                                      is_unchanged ? likely[index] : writer_.add_chunk(data, checksum));
                     writer_.keep_chunk(entry.chunks.emplace_back(chunk));
                     return Status::ok();
                   }));
  return std::optional(std::move(entry));
}

// Returns the chunks that the same file had last. At the same offset, an equal checksum is taken for equal content.
Result<std::vector<ChunkRef>> Recorder::likely_chunks(const std::string& key, ino_t inode) {
  if (const auto grown = grown_.find(inode); grown != grown_.end()) return grown->second;
  if (const auto read = batch_.find(key); read != batch_.end() && read->second) return read->second->chunks;

  DQLITE_TRY_VALUE(const std::optional<Entry> stored, store_.find(key));
  return stored ? stored->chunks : std::vector<ChunkRef>();
}

Status Recorder::publish() {
  // All that was read would look deleted.
  DQLITE_TRY(tree_.check_in_place());
  must_publish_ = true;
  DQLITE_TRY(writer_.publish(batch_));
  must_publish_ = false;

  grown_.clear();
  writer_.release_chunks();
  for (const auto& [key, growing] : growing_) {
    for (const ChunkRef& chunk : growing.chunks) writer_.keep_chunk(chunk);
  }
  const Batch published = std::exchange(batch_, {});
  may_have_garbage_ |= !published.empty() || growing_.empty();

  // Without this record, the files would later be moved aside instead of being deleted. The program has not synced them, so
  // they get no signature.
  (void)applied_.database().write([&] {
    for (const auto& [key, entry] : published)
      DQLITE_TRY(applied_.set(key, entry ? std::optional(AppliedVersion{entry->digest()}) : std::nullopt));
    return applied_.set_position(writer_.head().position);
  });
  return Status::ok();
}

// --- between the flushes ---

Result<bool> Recorder::do_background_work() {
  for (auto& [key, growing] : growing_) {
    Result<bool> has_written = write_ahead(key, growing);
    if (has_written.status().code() != Code::kNotFound && (!has_written.is_ok() || *has_written))
      return has_written;
  }
  if (!may_have_garbage_) return false;

  DQLITE_TRY_VALUE(const bool has_more_garbage, writer_.collect_garbage());
  if (has_more_garbage) return true;

  DQLITE_TRY_VALUE(may_have_garbage_, writer_.shrink());
  return may_have_garbage_;
}

// Returns false if the file has not grown enough.
Result<bool> Recorder::write_ahead(const std::string& key, GrowingFile& growing) {
  FileInfo info{};
  DQLITE_TRY_VALUE(const Place place, tree_.locate(key));
  DQLITE_TRY_VALUE(const Descriptor file, place.open_file(info));
  const uint64_t offset = growing.chunks.size() * kChunkBytes;
  const uint64_t end = offset + kAheadBytesAtOnce;
  if (end > static_cast<uint64_t>(info.st_size)) return false;
  DQLITE_TRY(check_size(place, static_cast<uint64_t>(info.st_size)));

  DQLITE_TRY(read_chunks(file, place.path, offset, end, [&](ByteView data) {
    DQLITE_TRY_VALUE(const ChunkRef chunk, writer_.add_chunk(data, codec::checksum(data)));
    growing.chunks.push_back(chunk);
    return Status::ok();
  }));
  DQLITE_TRY(writer_.write_chunks());
  return true;
}

std::vector<std::string> Recorder::delayed_paths() const {
  std::vector<std::string> paths;
  for (const auto& [key, growing] : growing_) {
    if (watch_.is_being_written(key)) paths.push_back(tree_.path_of(key));
  }
  for (const std::string& key : linked_) paths.push_back(tree_.path_of(key));
  return paths;
}

}  // namespace dqlite::launcher::files
