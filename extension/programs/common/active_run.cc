#include "extension/programs/common/active_run.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <cstdlib>
#include <sstream>

#include "codec/base/io/file_error.h"
#include "codec/base/io/node_files.h"
#include "codec/base/io/node_names.h"
#include "codec/base/io/posix_io.h"
#include "codec/base/io/trusted_path.h"
#include "codec/file_store.h"
#include "extension/programs/common/installed_files.h"

namespace dqlite::launcher {
namespace {

constexpr uint64_t kRunByte = 0;
constexpr uint64_t kFollowerByte = 1;
constexpr uint64_t kExpiryByte = 2;

}  // namespace

std::string run_path(const std::string& directory, const std::string& lock) {
  return base::node_file_in(directory, "run-" + lock);
}

void export_run(const RunDetails& run) {
  export_fence(run.directory, run.fence);
  if (!run.has_files) return;

  // See vfs::await_files.
  ::setenv("DQLITE_RUN_FILES",
           codec::files_state_path(run.directory, run.lock, base::kBarrierSocketEnding).c_str(), 1);
}

Result<ActiveRun> ActiveRun::announce(const RunDetails& details) {
  const std::string path = run_path(details.directory, details.lock);
  base::remove_file(path);
  ActiveRun run(details, base::create_node_file(path, O_RDWR));

  const std::string text = std::to_string(details.fence.epoch) + " " + std::to_string(details.fence.claim) +
                           (details.has_files ? " 1\n" : " 0\n");
  int error =
      run.file_.is_open() ? base::write_at(run.file_.get(), 0, Bytes(text.begin(), text.end())).error : errno;
  if (error == 0 && !(set_range_lock(run.file_.get(), F_WRLCK, kExpiryByte, 1) &&
                      set_range_lock(run.file_.get(), F_WRLCK, kRunByte, 1)))
    error = errno;
  if (error == 0) return run;
  return base::file_failure("write", path, error);
}

std::optional<ActiveRun> ActiveRun::find(const std::string& directory, const std::string& lock) {
  ActiveRun run({directory, lock},
                ::open(run_path(directory, lock).c_str(), O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC));
  std::array<char, 64> text{};
  if (!run.is_active() || ::pread(run.file_.get(), text.data(), text.size() - 1, 0) <= 0) return std::nullopt;

  RunDetails& details = run.details_;
  std::istringstream(text.data()) >> details.fence.epoch >> details.fence.claim >> details.has_files;
  if (!details.fence.is_set()) return std::nullopt;
  return run;
}

void ActiveRun::end() const {
  set_range_lock(file_.get(), F_UNLCK, kRunByte, 1);
}

void ActiveRun::expire() const {
  set_range_lock(file_.get(), F_UNLCK, kExpiryByte, 1);
}

void ActiveRun::remove() const {
  const std::string path = run_path(details_.directory, details_.lock);
  struct stat own {};
  if (::fstat(file_.get(), &own) == 0 && own.st_ino == base::inode_at(path)) base::remove_file(path);
}

bool ActiveRun::has_expired() const {
  return !is_range_locked(file_.get(), kExpiryByte, 1);
}

bool ActiveRun::has_followers() const {
  return is_range_locked(file_.get(), kFollowerByte, 1);
}

void ActiveRun::follow() const {
  set_range_lock(file_.get(), F_RDLCK, kFollowerByte, 1);
}

bool ActiveRun::is_active() const {
  return is_range_locked(file_.get(), kRunByte, 1);
}

}  // namespace dqlite::launcher
