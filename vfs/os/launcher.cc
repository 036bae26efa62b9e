#include "vfs/os/launcher.h"

#include <dlfcn.h>
#include <unistd.h>

#include <atomic>
#include <functional>
#include <string_view>

#include "codec/base/fork.h"
#include "codec/base/text/utf8.h"
#include "codec/base/threads/mutex.h"

namespace dqlite::vfs {
namespace {

// The launcher's variable that identifies the replicating copy of the extension, by the address of this pointer.
const void** replicating_copy = nullptr;

Mutex claim_mutex;
uint64_t claim_count DQLITE_GUARDED_BY(claim_mutex) = 0;

void* launcher_function(const char* name) {
  void* found = ::dlsym(RTLD_DEFAULT, name);
  (void)::dlerror();
  return found;
}

void call_launcher(const char* function, const std::string& message) {
  if (void* found = launcher_function(function))
    reinterpret_cast<void (*)(const char*)>(found)(message.c_str());
}

}  // namespace

sqlite3_vfs* application_vfs() {
  if (sqlite3_vfs* cipher = sqlite3_vfs_find("multipleciphers-dqlite-run")) return cipher;

  sqlite3_vfs* vfs = sqlite3_vfs_find(nullptr);
  const bool is_of_launcher = vfs != nullptr && std::string_view(vfs->zName) == "dqlite-run";
  return is_of_launcher ? sqlite3_vfs_find("unix") : vfs;
}

void report_load_to_launcher() {
  const auto report =
      reinterpret_cast<const void** (*)(const void*)>(launcher_function("dqlite_run_report_load"));
  if (report != nullptr) replicating_copy = report(reinterpret_cast<const void*>(sqlite3_api->vfs_find));
}

Status claim_replication() {
  if (replicating_copy == nullptr) return Status::ok();

  const base::NoFork no_fork;
  const MutexLock lock(claim_mutex);
  const void* unclaimed = nullptr;
  __atomic_compare_exchange_n(replicating_copy, &unclaimed, &replicating_copy, false, __ATOMIC_SEQ_CST,
                              __ATOMIC_SEQ_CST);
  if (!is_replication_claimed_elsewhere()) {
    claim_count++;
    return Status::ok();
  }
  return {
      Code::kRefused,
      "this process has two copies of SQLite, and the other copy has already opened a replicated database; use the "
      "same driver for all replicated databases"};
}

void release_replication() {
  if (replicating_copy == nullptr) return;

  const base::NoFork no_fork;
  const MutexLock lock(claim_mutex);
  if (--claim_count == 0) __atomic_store_n(replicating_copy, nullptr, __ATOMIC_SEQ_CST);
}

bool is_replication_claimed_elsewhere() {
  if (replicating_copy == nullptr) return false;

  const void* claimant = __atomic_load_n(replicating_copy, __ATOMIC_SEQ_CST);
  return claimant != nullptr && claimant != &replicating_copy;
}

bool has_launcher() {
  return launcher_function("dqlite_run_report") != nullptr;
}

bool launcher_saw_creation(const std::string& path, uint64_t inode) {
  const auto has_created =
      reinterpret_cast<int (*)(const char*, uint64_t)>(launcher_function("dqlite_run_has_created"));
  return has_created != nullptr && has_created(path.c_str(), inode) != 0;
}

void report_warning_to_launcher(const std::string& message) {
  call_launcher("dqlite_run_report", message);
}

void report_progress_to_launcher(const std::string& message) {
  if (!has_launcher()) return;

  static std::atomic<size_t> previous{0};
  const size_t hash = std::hash<std::string>()(message);
  if (previous.exchange(hash) == hash) return;

  const std::string line = "dqlite-run: " + base::one_line(message) + "\n";
  [[maybe_unused]] const ssize_t written = ::write(STDERR_FILENO, line.data(), line.size());
}

void report_failed_open_to_launcher(const std::string& message) {
  call_launcher("dqlite_run_report_failed_open", message);
}

}  // namespace dqlite::vfs
