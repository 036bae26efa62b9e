#include "extension/programs/run/files/status_file.h"

#include <fcntl.h>

#include <cstdlib>

#include "codec/base/io/node_files.h"
#include "codec/base/io/node_names.h"
#include "codec/base/io/posix_io.h"
#include "codec/base/io/small_file.h"
#include "codec/fields.h"
#include "codec/unprotected_path_text.h"
#include "extension/archive/settings/utc_time.h"
#include "extension/programs/files/local/watch_limit.h"
#include "extension/programs/run/messages.h"

namespace dqlite::launcher::files {
namespace {

// Two such texts must fit into what base::read_note returns.
constexpr size_t kMaxStatusTextBytes = 1800;

}  // namespace

void StatusFile::set_head(const Head& head) {
  status_.count = head.count;
  status_.bytes = head.bytes;
}

void StatusFile::set_behind(bool is_behind) {
  if (is_behind == (status_.behind_since_unix_ms != 0)) return;
  status_.behind_since_unix_ms =
      is_behind ? static_cast<uint64_t>(extension::archive::utc_now().time_since_epoch().count()) : 0;
}

void StatusFile::set_problem(const std::string& problem, bool is_blocking) {
  risks_.is_blocked = is_blocking && !problem.empty();
  status_.problem = problem.substr(0, kMaxStatusTextBytes);
}

void StatusFile::set_notice(const std::string& notice) {
  status_.notice = notice.substr(0, kMaxStatusTextBytes);
}

void StatusFile::set_watch_count(size_t count) {
  watches_ = {count, watch_limit()};
}

void StatusFile::set_unprotected(const UnprotectedList& list) {
  std::set<std::pair<std::string, Cause>> printed;
  for (const codec::UnprotectedPath& each : std::exchange(risks_.unprotected, {}))
    printed.emplace(each.path, each.cause);

  risks_.unprotected_count = list.by_key().size();
  for (const auto& [key, each] : list.by_key()) {
    if (risks_.unprotected.size() == codec::FilesRisks::kMaxPaths) return;

    risks_.unprotected.push_back(each);
    if (!printed.contains({each.path, each.cause})) print_warning(codec::unprotected_path_text(each));
  }
}

// The file is overwritten in place, so that this also works on a full disk.
bool StatusFile::write(const char* ending, const Bytes& content) const {
  if (!task_.open_state_directory().is_ok()) return false;

  const std::string path = task_.state_path(ending);
  Descriptor file(base::open_file(path, O_WRONLY | O_NOFOLLOW | O_NONBLOCK));
  if (!file.is_open()) file = Descriptor(base::create_node_file(path, O_WRONLY));
  return file.is_open() && base::write_at(file.get(), 0, content).error == 0;
}

void StatusFile::save() {
  // The line end parts the number from the rest of a longer content.
  const std::string marked =
      (is_marked_ == true ? kMarkedByte : '0') + std::to_string(unreadable_change_ns_) + "\n";
  if (is_marked_ && marked != saved_marked_ && write(kMarkedEnding, Bytes(marked.begin(), marked.end())))
    saved_marked_ = marked;
  if (risks_ != saved_risks_ && write(base::kRisksEnding, write_fields(risks_))) saved_risks_ = risks_;
  if (watches_ != saved_watches_ && write(base::kWatchesEnding, write_fields(watches_)))
    saved_watches_ = watches_;
  if (status_ != saved_status_ && write(base::kStatusEnding, write_fields(status_))) saved_status_ = status_;
}

Status check_tool_changes(const FilesTask& task, int64_t began_ns) {
  const std::string note = base::read_note(task.state_path(kMarkedEnding));
  if (!note.starts_with(kMarkedByte)) {
    if (note.empty() || std::strtoll(note.c_str() + 1, nullptr, 10) < began_ns) return Status::ok();
    return {
        Code::kRefused,
        "the tool's changes are not all replicated: it has left a file or directory that the service's user cannot read; "
        "give that path to this user, or exclude it; to list such paths while the service runs: dqlite-ctl files unprotected"};
  }
  return {
      Code::kRefused,
      "the tool's changes may not be replicated: this machine has changes that cannot be stored; for the paths and the "
      "remedy, run: dqlite-ctl files unprotected"};
}

}  // namespace dqlite::launcher::files
