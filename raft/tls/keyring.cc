#include "raft/tls/keyring.h"

#include <sys/stat.h>

#include <utility>

#include "codec/base/log/log_queue.h"

namespace dqlite::raft::tls {
namespace {

// Returns a text that changes with the content of the files, and with their permissions.
std::string stamp_of_files(const std::string& path) {
  std::string stamp;
  for (const std::string& file : Credentials::files_of(path)) {
    struct stat found {};
    (void)::stat(file.c_str(), &found);  // a missing file has zeros
    stamp += std::to_string(found.st_dev) + " " + std::to_string(found.st_ino) + " " +
             std::to_string(found.st_size) + " " + std::to_string(found.st_ctim.tv_sec) + "." +
             std::to_string(found.st_ctim.tv_nsec) + ";";
  }
  return stamp;
}

}  // namespace

Result<std::shared_ptr<Keyring>> Keyring::open(const std::string& path, Credentials::Use use) {
  std::shared_ptr<Keyring> keyring(new Keyring(path, use));
  keyring->seen_stamp_ = keyring->taken_stamp_ = stamp_of_files(path);
  DQLITE_TRY_VALUE(std::shared_ptr<const Credentials> read, Credentials::read(path, use));
  MutexLock lock(keyring->mutex_);
  keyring->current_ = std::move(read);
  return keyring;
}

std::shared_ptr<const Credentials> Keyring::current() const {
  MutexLock lock(mutex_);
  return current_;
}

std::string Keyring::warning(time_t now) const {
  const std::string dates = current()->warning(now);
  MutexLock lock(mutex_);
  return dates + (dates.empty() || refusal_.empty() ? "" : "; ") + refusal_;
}

bool Keyring::is_up_to_date() const {
  return stamp_of_files(path_) == taken_stamp_;
}

// Content that was refused is read again at each check: the reason may have been a lack of descriptors.
void Keyring::check_files() {
  const std::string stamp = stamp_of_files(path_);
  if (std::exchange(seen_stamp_, stamp) != stamp) return;
  if (stamp == taken_stamp_) return set_refusal("");
  Result<std::shared_ptr<const Credentials>> read = Credentials::read(path_, use_);
  if (stamp_of_files(path_) != stamp) return;
  // Taking this would cut every other member off.
  if (read && (*read)->is_own_authority() && !current()->is_own_authority())
    read = Status(Code::kNotFound, path_ + "/ca.crt is missing");
  if (!read) {
    return set_refusal("cannot reload " + path_ +
                       ", so the old key stays in use until the next restart: " + read.status().message());
  }
  taken_stamp_ = stamp;
  base::queue_log(path_ + " was reloaded: the key in use is " + (*read)->fingerprint(), base::Level::kInfo);
  MutexLock lock(mutex_);
  current_.swap(*read);  // the old ones are freed after the mutex
  refusal_.clear();
  generation_++;
}

void Keyring::set_refusal(const std::string& refusal) {
  {
    MutexLock lock(mutex_);
    if (std::exchange(refusal_, refusal) == refusal) return;
  }
  if (!refusal.empty()) base::queue_log(refusal);
}

}  // namespace dqlite::raft::tls
