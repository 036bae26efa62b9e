#include "extension/programs/files/local/aside_files.h"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <map>
#include <set>

#include "codec/base/io/file_use.h"
#include "codec/base/io/node_files.h"
#include "codec/base/io/posix_io.h"
#include "codec/fields.h"
#include "extension/node/advice/files_status.h"
#include "extension/programs/files/local/placement.h"
#include "extension/programs/files/tree/tree.h"

namespace dqlite::launcher::files {
namespace {

// Listing more files at each interval would delay the holder's barrier noticeably.
constexpr uint64_t kMaxRecountedFiles = 1000;
constexpr std::chrono::seconds kRecountInterval{30};

// A database with its side files, or any other file alone. By former path.
using AsideUnit = std::map<std::string, AsideFile>;

std::string update_of(const AsideFile& file) {
  return file.relative.substr(0, file.relative.find('/'));
}

std::string unit_name_of(std::string path) {
  if (path.ends_with(kDifferingPagesEnding)) path.erase(path.rfind('.'));
  return main_file_of(path);
}

// The path of the files begins with the name of this directory, so that a link in its place is not followed.
struct AsideParent {
  Directory directory;
  std::string prefix;

  static Result<AsideParent> open(const std::string& path) {
    DQLITE_TRY_VALUE(Directory parent, Directory::open(parent_prefix(path)));
    return AsideParent{std::move(parent), path.substr(parent_prefix(path).size()) + "/"};
  }
  [[nodiscard]] Result<Place> locate(const AsideFile& file) const {
    return directory.locate(prefix + file.relative);
  }
};

bool may_be_open_for_writing(const Descriptor& file) {
  const base::FileUse use = base::writing_opens_of(file.get());
  return use == base::FileUse::kInUse || use == base::FileUse::kRefused;
}

// Also syncs the newer file, because it is about to become the only copy.
bool has_durable_copy(const Place& older, const Place& newer) {
  FileInfo info{};
  const Result<Descriptor> copy = newer.open_file(info);
  const Result<Descriptor> original = older.open_file(info);
  if (!copy.is_ok() || !original.is_ok() || may_be_open_for_writing(*copy) ||
      may_be_open_for_writing(*original))
    return false;

  uint64_t offset = 0;
  Bytes other;
  const auto compare = [&](ByteView chunk) {
    other.resize(chunk.size());
    const base::Transferred got = base::read_at(copy->get(), offset, other);
    offset += chunk.size();
    const bool is_equal = got.bytes == chunk.size() && std::ranges::equal(chunk, other);
    return is_equal ? Status::ok() : Status(Code::kRefused, "the files differ");
  };
  return read_chunks(*original, older.path, 0, UINT64_MAX, compare).is_ok() && ::fsync(copy->get()) == 0;
}

bool is_identical(const AsideParent& parent, const AsideFile& older, const AsideFile& newer) {
  const auto attributes = [](const FileInfo& file) {
    return std::tuple(file.st_mode, file.st_uid, file.st_gid, file.st_size);
  };
  if (attributes(older.info) != attributes(newer.info)) return false;

  const Result<Place> first = parent.locate(older);
  const Result<Place> second = parent.locate(newer);
  if (!first.is_ok() || !second.is_ok()) return false;

  const Result<Entry> first_attributes = first->attributes(older.info);
  const Result<Entry> second_attributes = second->attributes(newer.info);
  if (!first_attributes.is_ok() || !second_attributes.is_ok() ||
      first_attributes->extended != second_attributes->extended)
    return false;
  if (!S_ISLNK(older.info.st_mode)) return has_durable_copy(*first, *second);

  const Result<std::string> first_target = first->read_link();
  const Result<std::string> second_target = second->read_link();
  return first_target.is_ok() && second_target.is_ok() && *first_target == *second_target;
}

// SQLite rebuilds a -shm file, so its content does not count.
bool are_identical(const AsideParent& parent, const AsideUnit& older, const AsideUnit& newer) {
  return std::ranges::equal(older, newer, [&](const auto& first, const auto& second) {
    const bool is_index = older.size() > 1 && first.first.ends_with("-shm");
    return first.first == second.first && (is_index || is_identical(parent, first.second, second.second));
  });
}

// Returns false if the file has changed since it was listed.
Result<bool> delete_if_unchanged(const AsideParent& parent, const AsideFile& file) {
  const Result<Place> place = parent.locate(file);
  if (place.status().code() == Code::kNotFound) return false;
  DQLITE_TRY(place);

  // The deletion of another hard link changes the ctime.
  const auto identity = [](const FileInfo& info) {
    return std::tuple(info.st_ino, info.st_size, mtime_ns_of(info));
  };
  DQLITE_TRY_VALUE(const std::optional<FileInfo> info, place->info());
  if (!info || identity(*info) != identity(file.info)) return false;

  DQLITE_TRY(delete_file(*place));
  return true;
}

void remove_empty_directory(const AsideParent& parent, const std::string& path) {
  if (const Result<Place> place = parent.directory.locate(path); place.is_ok()) (void)remove_if_empty(*place);
}

}  // namespace

std::optional<time_t> AsideFile::moved_at() const {
  tm parts{};
  const bool has_time = ::strptime(relative.c_str(), "%Y%m%dT%H%M%SZ-", &parts) != nullptr;
  if (!has_time || !relative.contains('/')) return std::nullopt;
  return ::timegm(&parts);
}

std::string AsideFile::former_path() const {
  return moved_at() ? relative.substr(relative.find('/') + 1) : relative;
}

Result<std::vector<AsideFile>> list_aside(const std::string& directory) {
  DQLITE_TRY_VALUE(const AsideParent parent, AsideParent::open(directory));

  std::vector<AsideFile> files;
  DQLITE_TRY(
      list_tree(parent.directory, parent.prefix, [&files](const std::string& path, const FileInfo& info) {
        if (!S_ISDIR(info.st_mode)) files.push_back({path, info});
        return Status::ok();
      }));
  std::ranges::sort(files, {}, &AsideFile::relative);
  return files;
}

codec::FilesAside summary_of(const std::vector<AsideFile>& files) {
  codec::FilesAside summary{.count = files.size()};
  for (const AsideFile& file : files) {
    summary.bytes += static_cast<uint64_t>(file.info.st_size);
    summary.newest_unix_s =
        std::max<int64_t>(summary.newest_unix_s, file.moved_at().value_or(file.info.st_ctim.tv_sec));
  }
  return summary;
}

Status delete_older_copies(const std::string& directory, const std::string& newest) {
  DQLITE_TRY_VALUE(const AsideParent parent, AsideParent::open(directory));
  DQLITE_TRY_VALUE(const std::vector<AsideFile> files, list_aside(directory));

  // Another lock's launcher may have counted the files while this update was still moving them.
  if (const Result<Descriptor> top = parent.directory.open_directory(parent.prefix); top.is_ok())
    ::futimens(top->get(), nullptr);

  std::map<std::string, std::map<std::string, AsideUnit>> units;  // by name, and by update
  for (const AsideFile& file : files) {
    if (!file.moved_at()) continue;

    const std::string path = file.former_path();
    units[unit_name_of(path)][update_of(file)][path] = file;
  }

  const std::string newest_update = newest.substr(parent_prefix(newest).size());
  for (const auto& [name, by_update] : units) {
    const auto kept = by_update.find(newest_update);
    if (kept == by_update.end()) continue;

    for (const auto& [update, unit] : by_update) {
      if (update == newest_update || !are_identical(parent, unit, kept->second)) continue;

      for (const auto& [path, file] : unit) DQLITE_TRY(delete_if_unchanged(parent, file));
      for (std::string above = unit.begin()->second.relative; above.contains('/');) {
        above.erase(above.rfind('/'));
        remove_empty_directory(parent, parent.prefix + above);
      }
    }
  }
  return Status::ok();
}

Result<std::vector<AsideFile>> delete_aside(const std::string& directory, std::vector<AsideFile> files) {
  DQLITE_TRY_VALUE(const AsideParent parent, AsideParent::open(directory));

  std::vector<AsideFile> deleted;
  for (AsideFile& file : files) {
    DQLITE_TRY_VALUE(const bool is_deleted, delete_if_unchanged(parent, file));
    if (is_deleted) deleted.push_back(std::move(file));
  }

  std::set<std::string, std::greater<>> directories;  // children come before their parents
  DQLITE_TRY(list_tree(parent.directory, parent.prefix, [&](const std::string& path, const FileInfo& info) {
    if (S_ISDIR(info.st_mode)) directories.insert(parent.prefix + path);
    return Status::ok();
  }));
  directories.insert(parent.prefix.substr(0, parent.prefix.size() - 1));
  for (const std::string& path : directories) remove_empty_directory(parent, path);
  return deleted;
}

void AsideSummary::refresh() {
  const Deadline now = Clock::now();
  if (now < retry_at_ || extension::files_aside_stamp(node_directory_) == 0) return;

  const std::optional<codec::FilesAside> known = extension::read_files_aside(node_directory_);
  if (known && (known->count > kMaxRecountedFiles || now < recount_at_)) return;

  recount();
  retry_at_ = next_scan_time(now, {});
  recount_at_ = now + kRecountInterval;
}

// The file is overwritten in place, so that this also works on a full disk.
void AsideSummary::recount() {
  // If the directory changes during the listing, this stamp makes the summary outdated.
  const uint64_t stamp = extension::files_aside_stamp(node_directory_);
  const Result<std::vector<AsideFile>> files = list_aside(node_directory_ + base::kFilesAsideDirectory);
  if (!files.is_ok() || !Directory::open(node_directory_ + base::kFilesStateDirectory).is_ok()) return;

  codec::FilesAside summary = summary_of(*files);
  summary.stamp = stamp;
  if (extension::read_files_aside(node_directory_) == summary) return;

  const std::string path = node_directory_ + base::kFilesAsideSummary;
  Descriptor file(base::open_file(path, O_WRONLY | O_NOFOLLOW | O_NONBLOCK));
  if (!file.is_open()) file = Descriptor(base::create_node_file(path, O_WRONLY));
  if (file.is_open()) (void)base::write_at(file.get(), 0, write_fields(summary));
}

}  // namespace dqlite::launcher::files
