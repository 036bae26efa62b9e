#include "extension/programs/files/waiter/deleted_files.h"

#include <fnmatch.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <climits>

#include "codec/base/random.h"
#include "extension/programs/files/local/placement.h"
#include "extension/programs/files/tree/selection.h"

namespace dqlite::launcher::files {
namespace {

constexpr time_t kRetentionSeconds = time_t{24} * 60 * 60;
constexpr const char* kHourFormat = "%Y%m%dT%HZ";
// Space is short below a tenth of the disk, within these bounds. The Raft log and the checkpoints need the lower one.
constexpr uint64_t kMinReservedBytes = 128 << 20;
constexpr uint64_t kMaxReservedBytes = uint64_t{2} << 30;
constexpr uint64_t kReservedInodes = 100000;

std::string time_name(time_t time, const char* format) {
  std::array<char, 32> name{};
  tm parts{};
  return {name.data(), std::strftime(name.data(), name.size(), format, ::gmtime_r(&time, &parts))};
}

bool is_space_short(const Directory& directory, uint64_t needed_bytes) {
  struct statvfs disk {};
  if (::fstatvfs(directory.descriptor(), &disk) != 0 || disk.f_blocks == 0) return false;

  const uint64_t capacity = disk.f_blocks * disk.f_frsize;
  const uint64_t reserved_bytes =
      std::min(std::clamp(capacity / 10, kMinReservedBytes, kMaxReservedBytes), capacity / 2);
  return disk.f_bavail * disk.f_frsize < reserved_bytes + needed_bytes ||
         disk.f_favail < std::min<uint64_t>(disk.f_files / 10, kReservedInodes);
}

// Deletes the directory `relative` and its content for as long as `may_delete` holds.
void delete_kept_tree(const Directory& top, const std::string& relative,
                      const std::function<bool()>& may_delete) {
  for (const ListedName& each : names_within(top.open_directory(relative + "/"))) {
    if (!may_delete()) return;

    if (each.is_directory) {
      delete_kept_tree(top, relative + "/" + each.name, may_delete);
    } else if (const Result<Place> place = top.locate(relative + "/" + each.name); place.is_ok()) {
      (void)delete_file(*place);
    }
  }
  if (const Result<Place> place = top.locate(relative); place.is_ok()) (void)remove_if_empty(*place);
}

}  // namespace

Result<std::string> unique_time_name() {
  DQLITE_TRY_VALUE(const uint64_t number, base::random_number());
  timespec now{};
  ::clock_gettime(CLOCK_REALTIME, &now);

  // The suffix has nine digits: the microsecond, and three random ones.
  const std::string suffix = std::to_string(static_cast<uint64_t>(now.tv_nsec) / 1000 * 1000 + number % 1000);
  return time_name(now.tv_sec, "%Y%m%dT%H%M%SZ-") + std::string(9 - suffix.size(), '0') + suffix;
}

// A file takes space only if it comes from another device.
Result<Place> DeletedFiles::new_place(const std::string& key, uint64_t size_bytes, dev_t device) const {
  DQLITE_TRY_VALUE(const Directory directory, Directory::open_or_create(path_));
  FileInfo own{};
  const bool is_copied = ::fstat(directory.descriptor(), &own) != 0 || own.st_dev != device;
  if (is_copied && is_space_short(directory, size_bytes))
    return Status(Code::kFull, "the disk of " + path_ + " is short of space");

  const std::string hour = time_name(::time(nullptr), kHourFormat);
  DQLITE_TRY_VALUE(const std::string unique, unique_time_name());
  if (Result<Place> place = directory.locate(hour + "/" + relative_path_of(key), S_IRWXU); place.is_ok()) {
    DQLITE_TRY_VALUE(const std::optional<FileInfo> earlier, place->info());
    if (earlier) place->name += "~" + unique;
    if (place->name.size() <= NAME_MAX) return place;
  }

  // An earlier file has the name of one of its directories, or the name has no room for a suffix.
  return directory.locate(hour + "~" + unique + "/" + relative_path_of(key), S_IRWXU);
}

Status DeletedFiles::keep(const std::string& key, const Place& place, const FileInfo& info) const {
  DQLITE_TRY_VALUE(const Place target, new_place(key, static_cast<uint64_t>(info.st_size), info.st_dev));
  // A sync for each file would make a waiter fall behind.
  return move_place(place, target, Sync::kLater);
}

Status DeletedFiles::keep_stored(const std::map<std::string, Entry>& entries, Store& store) const {
  if (entries.empty()) return Status::ok();

  Status outcome;
  for (const auto& [key, entry] : entries) {
    const Result<Place> target = new_place(key, entry.size, 0);
    Status written = target.is_ok() ? create_entry(*target, entry, store, Sync::kLater) : target.status();
    if (!written.is_ok()) outcome = std::move(written);
  }

  DQLITE_TRY_VALUE(const Directory directory, Directory::open(path_));
  return ::syncfs(directory.descriptor()) == 0 ? outcome : failed_to("sync", path_);
}

void DeletedFiles::expire(time_t now, Deadline deadline, uint64_t needed_bytes) const {
  const Result<Directory> top = Directory::open(path_);
  if (!top.is_ok()) return;

  std::vector<ListedName> hours = names_within(top->open_directory(""));
  std::ranges::sort(hours, {}, &ListedName::name);
  const std::string oldest_kept = time_name(now - kRetentionSeconds, kHourFormat);
  for (const ListedName& hour : hours) {
    // The operator may have saved something here under another name.
    const std::string time = hour.name.substr(0, hour.name.find('~'));
    if (::fnmatch("[0-9]???????T[0-9][0-9]Z", time.c_str(), 0) != 0) continue;

    const auto may_delete = [&] {
      return Clock::now() < deadline && (time < oldest_kept || is_space_short(*top, needed_bytes));
    };
    if (!may_delete()) return;
    delete_kept_tree(*top, hour.name, may_delete);
  }
}

}  // namespace dqlite::launcher::files
