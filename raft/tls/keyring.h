// The credentials at a path, as they change while a node runs.
//
// `check_files` compares device, inode, size and time of the files, through symbolic links, since Kubernetes swaps
// one. Changed content is taken when it has not changed between two checks, and only whole: if anything is
// wrong with it, the old credentials stay in use and `warning` says why. Any thread; only `open`,
// `is_up_to_date` and `check_files` block on the disk, and one thread at a time calls `check_files`.
#pragma once

#include <atomic>
#include <ctime>
#include <memory>
#include <optional>
#include <string>

#include "codec/base/status.h"
#include "codec/base/threads/mutex.h"
#include "raft/tls/credentials.h"

namespace dqlite::raft::tls {

class Keyring {
 public:
  static Result<std::shared_ptr<Keyring>> open(const std::string& path, Credentials::Use use);

  [[nodiscard]] const std::string& path() const { return path_; }
  [[nodiscard]] std::shared_ptr<const Credentials> current() const;
  // A number that rises with each change of `current`, from 1 on. Cheap.
  [[nodiscard]] uint64_t generation() const { return generation_.load(); }
  // Says what is wrong with the files or the certificate; empty if nothing is.
  [[nodiscard]] std::string warning(time_t now) const;

  // True if the files are those that were read. Blocks on the disk; not beside `check_files`.
  [[nodiscard]] bool is_up_to_date() const;

  // To be called once a second.
  void check_files();

 private:
  Keyring(std::string path, Credentials::Use use) : path_(std::move(path)), use_(use) {}

  void set_refusal(const std::string& refusal);

  const std::string path_;
  const Credentials::Use use_;
  // The state of the files when they were last checked, and when they were last taken.
  std::string seen_stamp_;
  std::string taken_stamp_;
  std::atomic<uint64_t> generation_{1};
  mutable Mutex mutex_;
  std::shared_ptr<const Credentials> current_ DQLITE_GUARDED_BY(mutex_);
  std::string refusal_ DQLITE_GUARDED_BY(mutex_);
};

// How a node or a client speaks to others.
struct Security {
  std::shared_ptr<Keyring> keyring{};  // null: in plain text
  bool allows_plaintext = false;       // beside TLS, with those who have none
  // Set if there is no key, and nobody has chosen that. A local node must then pass `check_reached_user` for this directory
  // (raft/net/local_peer.h).
  std::optional<std::string> owners_directory{};
};

}  // namespace dqlite::raft::tls
