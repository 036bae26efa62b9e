#include "extension/health/files_status.h"

#include <fcntl.h>

#include <algorithm>

#include "codec/base/megabytes.h"
#include "codec/base/node_files.h"
#include "codec/base/posix_io.h"
#include "codec/fields.h"
#include "extension/archive/utc_time.h"

namespace dqlite::extension {
namespace {

bool has_files_launcher(const std::string& directory, const std::string& lock) {
  const int file =
      base::open_file(codec::files_state_path(directory, lock, ".lock"), O_RDONLY | O_NOFOLLOW | O_NONBLOCK);
  if (file < 0) return false;

  struct flock holder {};
  holder.l_type = F_RDLCK;
  const bool is_locked = ::fcntl(file, F_OFD_GETLK, &holder) == 0 && holder.l_type != F_UNLCK;
  base::close_file(file);
  return is_locked;
}

}  // namespace

std::vector<codec::FilesStatus> read_files_status(const std::string& directory) {
  int ignored = 0;
  const std::string state = directory + codec::kFilesStateDirectory + "/";
  std::vector<codec::FilesStatus> all;
  for (const std::string& name : base::names_in(state, ignored)) {
    if (!name.ends_with(".status")) continue;

    // The rest of a longer status may follow.
    const std::string note = base::read_note(state + name);
    const Bytes bytes(note.begin(), note.end());
    FieldReader reader(bytes);
    codec::FilesStatus status;
    reader(status);
    if (reader.is_valid() && codec::is_lock_name(status.lock) && has_files_launcher(directory, status.lock))
      all.push_back(std::move(status));
  }
  std::ranges::sort(all, {}, &codec::FilesStatus::lock);
  return all;
}

bool has_files_aside(const std::string& directory) {
  return base::inode_at(directory + codec::kFilesAsideDirectory) != 0;
}

uint64_t files_lag_ms(const codec::FilesStatus& status) {
  const auto now = static_cast<uint64_t>(archive::utc_now().time_since_epoch().count());
  return status.behind_since_unix_ms == 0 ? 0 : now - std::min(now - 1, status.behind_since_unix_ms);
}

std::string files_summary(const std::string& directory) {
  std::string text;
  for (const codec::FilesStatus& status : read_files_status(directory)) {
    const uint64_t lag_ms = files_lag_ms(status);
    text += (text.empty() ? "lock " : "; lock ") + status.lock + ": " + std::to_string(status.count) +
            " files, " + base::megabytes_text(status.bytes);
    text += lag_ms == 0 ? ", current" : ", behind for " + std::to_string(lag_ms / 1000) + " s";
    if (!status.notice.empty()) text += "; " + status.notice;
  }
  return text;
}

std::vector<std::string> files_warnings(const std::string& directory) {
  std::vector<std::string> warnings;
  for (const codec::FilesStatus& status : read_files_status(directory)) {
    if (!status.problem.empty())
      warnings.push_back("the files of the lock '" + status.lock + "': " + status.problem);
  }

  if (has_files_aside(directory)) {
    warnings.push_back("files that the cluster has not stored were moved to " + directory +
                       codec::kFilesAsideDirectory + "; keep what you need, and then delete that directory");
  }
  return warnings;
}

}  // namespace dqlite::extension
