#include "extension/programs/files/holder/open_files.h"

#include <sys/inotify.h>

#include <algorithm>
#include <utility>

#include "codec/checksum.h"

namespace dqlite::launcher::files {
namespace {

// Compares the file with the chunks of `last` from `first` up to the offset `end`. Returns the index after the last equal chunk.
size_t skip_equal_chunks(const Descriptor& file, const Entry& last, size_t first, uint64_t end) {
  size_t index = first;
  (void)read_chunks(file, "", first * kChunkBytes, end, [&](ByteView data) {
    if (index >= last.chunks.size() || last.chunks[index].checksum != codec::checksum(data))
      return Status(Code::kBusy, "the file has changed");

    index++;
    return Status::ok();
  });
  return index;
}

// The last chunk may be too short to show a truncation, so a whole one is compared too.
bool has_same_end(const Descriptor& file, const Entry& last) {
  return skip_equal_chunks(file, last, last.size / kChunkBytes - 1, last.size) == last.chunks.size();
}

}  // namespace

const OpenFiles::File& OpenFiles::at(const std::string& key) const {
  static const File unknown;
  const auto found = files_.find(key);
  return found == files_.end() ? unknown : found->second;
}

void OpenFiles::note_event(const std::string& key, uint32_t mask) {
  const auto found = files_.find(key);
  if (found == files_.end()) return;

  File& known = found->second;
  known.is_written = true;
  if ((mask & (IN_MODIFY | IN_ATTRIB)) == 0) known.whole_read_at = {};
  if ((mask & (IN_MODIFY | IN_CLOSE_WRITE)) != 0) return;

  // The name or the attributes are newer than the size, so the file must hold still in this round.
  known.at_moment.reset();
  known.has_only_grown = false;
}

void OpenFiles::forget_closed(const std::function<bool(const std::string& key)>& is_open) {
  std::erase_if(files_, [&](const auto& each) {
    return !each.second.has_skipped_chunks && !(each.second.is_large && is_open(each.first));
  });
}

std::set<std::string> OpenFiles::take_unverified(Deadline now) {
  std::set<std::string> keys;
  for (auto& [key, known] : files_) {
    if (now < known.whole_read_at || !std::exchange(known.has_skipped_chunks, false)) continue;

    known.whole_read_at = {};
    keys.insert(key);
  }
  return keys;
}

void OpenFiles::begin_round(const Settings& settings) {
  settings_ = settings;
  for (auto& [key, known] : files_) {
    known.at_moment.reset();
    known.has_only_grown = false;
  }
}

bool OpenFiles::take_sizes() {
  bool has_any = false;
  for (auto& [key, known] : files_) {
    const std::optional<Tree::Found> found = queued_.contains(key) ? tree_.find(key) : std::nullopt;
    known.is_written = false;
    known.at_moment.reset();
    if (!found || found->info.st_ino != known.inode) continue;

    known.at_moment = found->info;
    has_any = true;
  }
  return has_any;
}

size_t OpenFiles::written_count() const {
  return static_cast<size_t>(std::ranges::count_if(
      files_, [](const auto& each) { return each.second.at_moment && each.second.is_written; }));
}

size_t OpenFiles::begin_read(const std::string& key, const Descriptor& file, FileInfo& info,
                             const Entry& last, const std::function<bool()>& is_database) {
  const auto size = static_cast<uint64_t>(info.st_size);
  if (size <= settings_.min_bytes) {
    forget(key);
    return 0;
  }

  const bool is_first_read = !files_.contains(key);
  File& known = files_[key];
  if (known.inode != info.st_ino) known = {.inode = info.st_ino};
  known.is_first_read = is_first_read;
  known.is_large = size > settings_.large_bytes;

  const FileInfo moment = known.at_moment.value_or(info);
  const bool has_grown = last.size >= kChunkBytes && std::cmp_greater(moment.st_size, last.size) &&
                         moment.st_size <= info.st_size && !is_database();
  const Deadline began = Clock::now();
  known.has_skipped_chunks = has_grown && known.is_large && began < known.whole_read_at &&
                             skip_equal_chunks(file, last, 0, kChunkBytes) == 1 && has_same_end(file, last);

  const size_t equal =
      known.has_skipped_chunks ? last.chunks.size() : skip_equal_chunks(file, last, 0, last.size);
  const bool has_old_content = equal == last.chunks.size();
  if (!known.has_skipped_chunks) {
    // A file that has just changed in place is likely to do so again, so its next read is whole too.
    const Deadline now = Clock::now();
    known.whole_read_at = has_old_content ? now + settings_.whole_read_spacing * (now - began) : Deadline();
  }

  known.has_only_grown = known.at_moment && has_grown && has_old_content;
  if (known.has_only_grown) info = moment;
  return std::min<size_t>(equal, last.size / kChunkBytes);
}

bool OpenFiles::end_read(const std::string& key, const Descriptor& file, const Entry& last, uint64_t end) {
  const auto found = files_.find(key);
  if (found == files_.end()) return false;

  // The file may have been truncated during the read, and may even have grown again.
  File& known = found->second;
  const bool trusts_old_chunks = known.has_only_grown || known.has_skipped_chunks;
  if (trusts_old_chunks && !has_same_end(file, last)) {
    known.has_only_grown = false;
    known.whole_read_at = {};
    return true;
  }
  if (!known.has_only_grown || !known.at_moment) return false;

  // The round may have taken the events of writes that came after the moment.
  FileInfo now{};
  known.has_only_grown = std::cmp_equal(end, known.at_moment->st_size);
  return ::fstat(file.get(), &now) != 0 || identity_of(now) != identity_of(*known.at_moment);
}

std::string OpenFiles::former_key(const std::string& key, const FileInfo& info) const {
  if (std::cmp_less_equal(info.st_size, settings_.large_bytes) || at(key).inode == info.st_ino) return key;

  const auto found =
      std::ranges::find(files_, info.st_ino, [](const auto& each) { return each.second.inode; });
  return found == files_.end() ? key : found->first;
}

}  // namespace dqlite::launcher::files
