#include "extension/programs/common/launcher_record.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>

#include "codec/base/io/node_files.h"
#include "codec/base/io/node_names.h"
#include "codec/base/io/posix_io.h"
#include "codec/base/io/small_file.h"
#include "codec/base/io/trusted_path.h"
#include "codec/bytes.h"
#include "codec/checksum.h"
#include "codec/cluster_lock.h"
#include "codec/fields.h"

namespace dqlite::launcher {
namespace {

constexpr std::string_view kRecordPrefix = "service-";
constexpr const char* kRecordFormat = "dqlite-run service 1";
constexpr off_t kMaxRecordBytes = 1 << 20;

std::string record_path(const std::string& directory, const std::string& lock) {
  return base::node_file_in(directory, kRecordPrefix) + lock;
}

std::string launchers_path(const std::string& directory, const std::string& lock) {
  return base::node_file_in(directory, "launchers-" + lock);
}

Descriptor open_to_read(const std::string& path) {
  return Descriptor(::open(path.c_str(), O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC));
}

}  // namespace

// The result is reduced to a valid offset above 0.
uint64_t command_checksum(const std::vector<std::string>& command) {
  return (codec::checksum(write_fields(command)) >> 2) + 1;
}

std::optional<LauncherRecord> read_launcher_record(const std::string& directory, const std::string& lock) {
  const Descriptor file = open_to_read(record_path(directory, lock));
  struct stat found {};
  if (::fstat(file.get(), &found) != 0 || !S_ISREG(found.st_mode) || found.st_size > kMaxRecordBytes)
    return std::nullopt;

  Bytes content(static_cast<size_t>(found.st_size));
  std::string format;
  LauncherRecord record{.author = found.st_uid, .is_shared = (found.st_mode & (S_IWGRP | S_IWOTH)) != 0};
  if (::pread(file.get(), content.data(), content.size(), 0) != found.st_size ||
      !read_fields(content, format, record.command, record.has_input, record.options) ||
      format != kRecordFormat)
    return std::nullopt;
  return record;
}

void write_launcher_record(const std::string& directory, const std::string& lock,
                           const LauncherRecord& record) {
  constexpr mode_t kRecordMode = 0644;
  const std::string temporary = base::node_file_in(directory, "new-service-" + lock);
  base::remove_file(temporary);
  const base::TrustedName name(temporary);
  if (!name) return;
  const Descriptor file(
      ::openat(name.directory(), name.name(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, kRecordMode));
  if (!file.is_open()) return;

  // The record must stay its writer's. The node gives its files to the databases' users, except those with a second name.
  const std::string second_name = base::node_file_in(directory, "own-service-" + lock);
  base::remove_file(second_name);
  (void)base::link_file(temporary, second_name);
  ::fchmod(file.get(), kRecordMode);

  const Bytes content =
      write_fields(std::string(kRecordFormat), record.command, record.has_input, record.options);
  if (base::write_durably(file.get(), content) != 0 ||
      base::rename_file(temporary, record_path(directory, lock)) != 0)
    base::remove_file(temporary);
}

std::vector<std::string> recorded_locks(const std::string& directory) {
  std::vector<std::string> locks;
  for (const std::string& name : base::names_in(base::node_directory_in(directory))) {
    if (name.starts_with(kRecordPrefix) && codec::is_lock_name(name.substr(kRecordPrefix.size())))
      locks.push_back(name.substr(kRecordPrefix.size()));
  }
  std::ranges::sort(locks);
  return locks;
}

Descriptor announce_launcher(const std::string& directory, const std::string& lock, uint64_t command) {
  const std::string path = launchers_path(directory, lock);
  if (const int created = base::create_node_file(path, O_RDONLY); created >= 0) base::close_file(created);

  Descriptor file = open_to_read(path);
  set_range_lock(file.get(), F_RDLCK, command, 1);
  return file;
}

bool has_running_launcher(const std::string& directory, const std::string& lock) {
  return is_range_locked(open_to_read(launchers_path(directory, lock)).get(), 0, 0);
}

bool has_other_command(const Descriptor& announcement, uint64_t command) {
  return is_range_locked(announcement.get(), 0, command) ||
         is_range_locked(announcement.get(), command + 1, 0);
}

}  // namespace dqlite::launcher
