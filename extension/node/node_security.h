// The encryption of one node: what `tls=` and `plaintext=` in its URIs mean, what its directory remembers of
// them, and what its status says.
//
// A node never goes back to plain text by accident: one that remembers a key and cannot read it does not
// start. The first two calls belong to the node's start, and block on the disk; then any thread may call the
// others.
#pragma once

#include <string>

#include "codec/base/status.h"
#include "extension/node/remembered_parameters.h"
#include "raft/tls/keyring.h"
#include "vfs/options/open_request.h"

namespace dqlite::extension {

class NodeSecurity {
 public:
  // Reads the key that the URI names. Called before anything is made in the node's directory.
  Status take_from_uri(const vfs::OpenParameters& parameters);
  // Reads the remembered key or, if the URI has `tls=`, puts that into `remembered`.
  Status reconcile(RememberedParameters& remembered);

  [[nodiscard]] const raft::tls::Security& settings() const { return security_; }
  // Empty without encryption.
  [[nodiscard]] std::string path() const { return security_.keyring ? security_.keyring->path() : ""; }
  // True if a further open with these parameters asks for the encryption that the node has.
  [[nodiscard]] bool fits(const vfs::OpenParameters& parameters) const;

  // The value of `encryption` in dqlite_status. `address`: where the node listens, or empty.
  [[nodiscard]] std::string description(const std::string& address) const;
  // These two are empty without encryption.
  [[nodiscard]] std::string fingerprint() const;
  [[nodiscard]] std::string warning() const;
  // Returns the part of `warning` which says that the certificate has expired; else empty.
  [[nodiscard]] std::string expiry() const;

 private:
  Status open_keyring(const std::string& path);

  raft::tls::Security security_;
  bool is_in_uri_ = false;
};

}  // namespace dqlite::extension
