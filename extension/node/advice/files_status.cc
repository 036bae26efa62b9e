#include "extension/node/advice/files_status.h"

#include <fcntl.h>
#include <sys/stat.h>

#include <algorithm>
#include <set>

#include "codec/base/io/node_files.h"
#include "codec/base/io/node_names.h"
#include "codec/base/io/posix_io.h"
#include "codec/base/io/small_file.h"
#include "codec/base/text/amount_text.h"
#include "codec/base/text/utf8.h"
#include "codec/checksum.h"
#include "codec/fields.h"
#include "codec/unprotected_path_text.h"
#include "extension/archive/settings/utc_time.h"

namespace dqlite::extension {
namespace {

using codec::UnprotectedPath;

constexpr size_t kMaxWarnedPaths = 10;
// If this were smaller, a list of FilesRisks::kMaxPaths long paths could not be read.
constexpr size_t kMaxRisksBytes = size_t{16} << 20;

// When a switchover leaves the data of a path behind, in ascending severity.
enum class LeftBehind : uint8_t { kNever, kIfKilled, kAlways };

LeftBehind when_left_behind(UnprotectedPath::Cause cause) {
  using enum UnprotectedPath::Cause;
  if (cause == kSharedStorage) return LeftBehind::kNever;
  if (cause == kMapped || cause == kLargeOpenFile || cause == kLargeOpenDatabase)
    return LeftBehind::kIfKilled;
  return LeftBehind::kAlways;
}

Advice unprotected_warning(const std::string& text, const std::string& lock, LeftBehind when) {
  return {.text = base::one_line(text),
          .left_by_lock = when == LeftBehind::kNever ? "" : lock,
          .is_stored_at_exit = when == LeftBehind::kIfKilled,
          .lost_with_lock = when == LeftBehind::kNever ? "" : lock};
}

// Names the first path of every cause, and further paths up to kMaxWarnedPaths in total.
void warn_of_unprotected_paths(const codec::FilesRisks& risks, const std::string& lock,
                               std::vector<Advice>& warnings) {
  std::set<UnprotectedPath::Cause> unnamed_causes;
  for (const UnprotectedPath& path : risks.unprotected) unnamed_causes.insert(path.cause);

  size_t named_count = 0;
  LeftBehind worst_omitted = LeftBehind::kNever;
  for (const UnprotectedPath& path : risks.unprotected) {
    const LeftBehind when = when_left_behind(path.cause);
    const bool is_new_cause = unnamed_causes.erase(path.cause) != 0;
    if (!is_new_cause && named_count + unnamed_causes.size() >= kMaxWarnedPaths) {
      worst_omitted = std::max(worst_omitted, when);
      continue;
    }

    Advice& warning =
        warnings.emplace_back(unprotected_warning(codec::unprotected_path_text(path), lock, when));
    // The program has not changed such a file, which may be the copy that setup has kept.
    if (path.cause == UnprotectedPath::Cause::kLocalDatabase) warning.lost_with_lock.clear();
    named_count++;
  }
  if (risks.unprotected_count <= named_count) return;

  const uint64_t omitted_count = risks.unprotected_count - named_count;
  const std::string omitted =
      std::to_string(omitted_count) + (omitted_count == 1 ? " more path is" : " more paths are");
  Advice rest = unprotected_warning(omitted + " not protected; to list all, run", lock, worst_omitted);
  rest.command = files_command("unprotected", lock);
  rest.is_local = true;
  warnings.push_back(std::move(rest));
}

void warn_of_watch_limit(const std::string& directory, const std::string& lock,
                         std::vector<Advice>& warnings) {
  const std::string note = base::read_note(codec::files_state_path(directory, lock, base::kWatchesEnding));
  codec::FilesWatches watches;
  if (!read_fields(as_bytes(note), watches)) return;
  if (watches.limit == 0 || 4 * watches.needed < 3 * watches.limit) return;

  warnings.push_back(
      {formatted("the files of the lock '{}' need {} watches for their directories and hard links, and the "
                 "limit of inotify is {}; raise the sysctl fs.inotify.max_user_watches on every machine, "
                 "because COMMITs and responses fail at that limit",
                 lock, watches.needed, watches.limit)});
}

Advice aside_warning(const std::string& directory) {
  const std::optional<codec::FilesAside> summary = read_files_aside(directory);
  const std::string amount = summary ? " (" + aside_text(*summary) + ")" : "";
  return {
      .text = formatted(
          "files that the cluster has not stored were moved to {}{}{}: they were added or changed while this "
          "machine was not running the program, or just before a crash; publish those that you need with "
          "'dqlite-ctl files choose PATH', and delete the rest with 'files clear-aside'; to list them, run",
          directory, base::kFilesAsideDirectory, amount),
      .command = "files aside",
      .is_local = true};
}

}  // namespace

bool has_files_launcher(const std::string& directory, const std::string& lock) {
  const int file = base::open_file(codec::files_state_path(directory, lock, base::kLauncherLockEnding),
                                   O_RDONLY | O_NOFOLLOW | O_NONBLOCK);
  if (file < 0) return false;

  struct flock holder {};
  holder.l_type = F_RDLCK;
  const bool is_locked = ::fcntl(file, F_OFD_GETLK, &holder) == 0 && holder.l_type != F_UNLCK;
  base::close_file(file);
  return is_locked;
}

std::vector<codec::FilesStatus> read_files_status(const std::string& directory) {
  const std::string state = directory + base::kFilesStateDirectory + "/";
  std::vector<codec::FilesStatus> all;
  for (const std::string& name : base::names_in(state)) {
    if (!name.ends_with(base::kStatusEnding)) continue;

    // The rest of a longer status may follow.
    const std::string note = base::read_note(state + name);
    FieldReader reader(as_bytes(note));
    codec::FilesStatus status;
    reader(status);
    if (reader.is_valid() && codec::is_lock_name(status.lock) && has_files_launcher(directory, status.lock))
      all.push_back(std::move(status));
  }
  std::ranges::sort(all, {}, &codec::FilesStatus::lock);
  return all;
}

codec::FilesRisks read_files_risks(const std::string& directory, const std::string& lock) {
  const std::string path = codec::files_state_path(directory, lock, base::kRisksEnding);
  constexpr base::ReadRules kRules{
      .most_bytes = kMaxRisksBytes, .follows_link = false, .may_wait = false, .uses_reserve = true};
  const Bytes bytes = base::read_small_file(path, kRules).bytes;

  FieldReader reader(bytes);
  codec::FilesRisks risks;
  reader(risks);
  if (!reader.is_valid()) return {};
  return risks;
}

uint64_t files_aside_stamp(const std::string& directory) {
  struct stat found {};
  if (::lstat((directory + base::kFilesAsideDirectory).c_str(), &found) != 0) return 0;

  const Bytes facts =
      write_fields(uint64_t{found.st_ino}, int64_t{found.st_mtim.tv_sec}, int64_t{found.st_mtim.tv_nsec});
  return codec::checksum(facts) | 1;
}

std::optional<codec::FilesAside> read_files_aside(const std::string& directory) {
  const std::string note = base::read_note(directory + base::kFilesAsideSummary);
  codec::FilesAside summary;
  if (!read_fields(as_bytes(note), summary) || summary.stamp != files_aside_stamp(directory))
    return std::nullopt;
  return summary;
}

bool has_files_aside(const std::string& directory) {
  if (files_aside_stamp(directory) == 0) return false;

  const std::optional<codec::FilesAside> summary = read_files_aside(directory);
  return !summary || summary->count != 0;
}

std::string aside_time_text(int64_t unix_s) {
  const std::string text = archive::time_text(archive::UtcTime(std::chrono::seconds(unix_s)));
  return text.substr(0, text.rfind('.'));
}

std::string aside_text(const codec::FilesAside& summary) {
  const bool is_one = summary.count == 1;
  return formatted("{}{}{}{}{} UTC", summary.count, is_one ? " file, " : " files, ",
                   base::amount_text(summary.bytes), is_one ? ", moved at " : ", the newest moved at ",
                   aside_time_text(summary.newest_unix_s));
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
            (status.count == 1 ? " file, " : " files, ") + base::amount_text(status.bytes);
    text += lag_ms == 0 ? ", current" : ", behind for " + std::to_string(lag_ms / 1000) + " s";

    if (const uint64_t count = read_files_risks(directory, status.lock).unprotected_count; count != 0) {
      text += lag_ms == 0 ? " except for " : ", with ";
      text += std::to_string(count) + (count == 1 ? " unprotected path" : " unprotected paths");
    }
    if (!status.notice.empty()) text += "; " + status.notice;
  }
  return text;
}

std::vector<Advice> files_warnings(const std::string& directory) {
  std::vector<Advice> warnings;
  for (const codec::FilesStatus& status : read_files_status(directory)) {
    const codec::FilesRisks risks = read_files_risks(directory, status.lock);
    if (!status.problem.empty()) {
      warnings.push_back({.text = "the files of the lock '" + status.lock + "': " + status.problem,
                          .is_failure = risks.is_blocked,
                          .lost_with_lock = status.lock});
    }
    warn_of_unprotected_paths(risks, status.lock, warnings);
    warn_of_watch_limit(directory, status.lock, warnings);
    if (status.bytes > codec::kMaxStoredBytes / 4 * 3) {
      warnings.push_back(
          {formatted("the files of the lock '{}' take {}, and the limit is 32 GiB; delete some, or leave "
                     "them out with --files-exclude",
                     status.lock, base::amount_text(status.bytes))});
    }
  }

  if (has_files_aside(directory)) warnings.push_back(aside_warning(directory));
  return warnings;
}

std::string files_command(const std::string& action, const std::string& lock) {
  if (lock == codec::kDefaultLockName) return "files " + action;
  return "files " + action + " --single=" + base::shell_word(lock);
}

}  // namespace dqlite::extension
