#include "extension/programs/run/single/relay_key.h"

#include <utility>

#include "codec/base/text/key_text.h"
#include "extension/programs/run/messages.h"

namespace dqlite::launcher {

void RelayKey::use(const std::string& path, Deadline now) {
  if (path == path_) return;

  *this = {};
  path_ = path;
  check_files(now);
}

void RelayKey::check_files(Deadline now) {
  if (path_.empty() || now < next_check_at_) return;

  next_check_at_ = now + std::chrono::seconds(1);
  if (keyring_ != nullptr) return keyring_->check_files();

  base::capture_key_in_variable();
  Result<std::shared_ptr<raft::tls::Keyring>> opened =
      raft::tls::Keyring::open(path_, raft::tls::Credentials::Use::kNode);
  if (opened.is_ok()) {
    keyring_ = std::move(*opened);
    problem_.clear();
    return;
  }

  const bool is_new = problem_.empty();
  problem_ = "cannot encrypt the connections of --forward: " + opened.status().message() +
             "; give this dqlite-run the key of its node, at the same path or in the same variable";
  if (is_new) print_warning(problem_);
}

}  // namespace dqlite::launcher
