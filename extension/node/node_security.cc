#include "extension/node/node_security.h"

#include <ctime>
#include <filesystem>
#include <utility>

namespace dqlite::extension {

Status NodeSecurity::open_keyring(const std::string& path) {
  Result<std::shared_ptr<raft::tls::Keyring>> keyring =
      raft::tls::Keyring::open(path, raft::tls::Credentials::Use::kNode);
  if (keyring) security_.keyring = std::move(*keyring);
  return keyring.status();
}

Status NodeSecurity::take_from_uri(const vfs::OpenParameters& parameters) {
  security_.allows_plaintext = parameters.plaintext.value_or(false);
  is_in_uri_ = parameters.tls.has_value();
  return is_in_uri_ && !parameters.tls->empty() ? open_keyring(*parameters.tls) : Status::ok();
}

Status NodeSecurity::reconcile(RememberedParameters& remembered) {
  if (is_in_uri_) {
    remembered.set(RememberedParameters::kTls, security_.keyring ? path() : RememberedParameters::kNoTls);
    return Status::ok();
  }
  const std::string known = remembered.value(RememberedParameters::kTls);
  return known == RememberedParameters::kNoTls ? Status::ok() : open_keyring(known);
}

bool NodeSecurity::fits(const vfs::OpenParameters& parameters) const {
  if (!parameters.tls || *parameters.tls == path()) return true;
  std::error_code ignored;
  return std::filesystem::equivalent(*parameters.tls, path(), ignored);
}

std::string NodeSecurity::description(const std::string& address) const {
  if (security_.keyring) {
    return security_.allows_plaintext
               ? "on, but plaintext=1 also allows unencrypted connections; remove it at the next start"
               : "on";
  }
  if (address.empty()) return "off: this node has no address";
  return "off: anyone who can reach " + address + " can join, read and write; set tls= to prevent this";
}

std::string NodeSecurity::fingerprint() const {
  return security_.keyring ? security_.keyring->current()->fingerprint() : "";
}

std::string NodeSecurity::warning() const {
  return security_.keyring ? security_.keyring->warning(std::time(nullptr)) : "";
}

std::string NodeSecurity::expiry() const {
  if (!security_.keyring) return "";
  const time_t now = std::time(nullptr);
  const std::shared_ptr<const raft::tls::Credentials> credentials = security_.keyring->current();
  return credentials->has_expired(now) ? credentials->warning(now) : "";
}

}  // namespace dqlite::extension
