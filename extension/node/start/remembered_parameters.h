// The URI parameters that a node remembers beside those in its identity, whose format takes no more fields, and what
// they mean: its addresses and its encryption.
//
// `dqlite-node/parameters` is a text file with a line `name=value` for each, in the order of the names. Unknown
// names are kept, and an older version ignores the file. The line for `tls` is always there:
//
//   advertise=db1.example:9001
//   advertised_for=db1.example:9001 0.0.0.0:9001
//   tls=off
//   without_key=chosen
//
// That file has no checksum, so the same text is also the body of the mirrored file `settings`
// (raft/log/checked_file.h), which counts if the two differ. But older versions change only `parameters`, so a
// well-formed `parameters` counts if such a version has run the node last.
//
// Only the holder of the directory's lock may write. `read`, `repair` and `save` block on the disk.
#pragma once

#include <atomic>
#include <map>
#include <optional>
#include <string>

#include "codec/base/status.h"
#include "codec/base/threads/mutex.h"
#include "raft/log/identity.h"
#include "raft/tls/keyring.h"
#include "vfs/options/open_request.h"

namespace dqlite::extension {

// The name under which `archive=` is remembered.
constexpr const char* kArchiveParameter = "archive";
// The name of StartPlan::must_join. The consensus forgets the target of a join that was refused.
constexpr const char* kMustJoinParameter = "must_join";

class RememberedParameters {
 public:
  static constexpr const char* kTls = "tls";
  static constexpr const char* kNoTls = "off";

  // A directory without the files remembers nothing. kCorrupt: none of them is valid.
  static Result<RememberedParameters> read(const std::string& node_directory);

  // Rewrites the files if `read` found them to differ. Called before `set`. A failure is logged, and the next start retries.
  void repair(raft::IdentityFile& identity) const;

  [[nodiscard]] const std::string& node_directory() const { return node_directory_; }
  // Empty if there is none.
  [[nodiscard]] std::string value(const std::string& name) const;
  [[nodiscard]] bool has_key() const { return value(kTls) != kNoTls; }
  // True if the operator has given `tls=off`. See codec/key_choice.h.
  [[nodiscard]] bool has_chosen_no_key() const;
  // An empty value is forgotten. No value may have a line break.
  void set(const std::string& name, const std::string& value);
  // These two set and return the parameters that are declared with Storage::kAutomatic.
  void remember(const codec::ParameterValues& given);
  [[nodiscard]] codec::ParameterValues values() const;
  // Replaces the files durably, if anything was changed.
  [[nodiscard]] Status save() const;

 private:
  [[nodiscard]] Status store() const;

  std::string node_directory_;
  std::map<std::string, std::string> values_;
  bool is_changed_ = false;
  bool needs_repair_ = false;
  bool is_text_damaged_ = false;
};

// Changes remembered values while the node runs. Any thread; blocks on the disk.
class ParameterWriter {
 public:
  explicit ParameterWriter(std::string node_directory) : node_directory_(std::move(node_directory)) {}

  // Saves the parameters of a start. If the disk is full, it returns ok, and `retry` saves them later.
  Status save_at_start(const RememberedParameters& remembered);
  void retry();
  // Returns a warning while the parameters of the start are not saved, and otherwise an empty text. Never blocks.
  [[nodiscard]] std::string warning() const;

  Status store(const std::string& name, const std::string& value);

 private:
  Status save_pending() DQLITE_REQUIRES(mutex_);

  const std::string node_directory_;
  Mutex mutex_;  // also guards the files
  std::optional<RememberedParameters> pending_ DQLITE_GUARDED_BY(mutex_);
  std::atomic<bool> has_pending_{false};
};

// Where a node listens, and what others call it: `listen=`, `advertise=`, `url=` and `http=`, from its URI or its directory.
//
// Called at the start of a node. Blocks as the resolver does.
struct NodeAddresses {
  std::string listen;     // complete; empty if the node uses no network
  std::string advertise;  // as raft::NodeOptions takes it
  bool is_guessed = false;
  std::string url;
  std::string http_port;  // the address of a port for HTTP alone, or empty
  bool http_at_listen = true;
};

// Checks the form of all addresses in a URI.
Status check_addresses(const vfs::OpenParameters& parameters);
// Returns the complete `listen=` of checked parameters, or `otherwise`.
std::string listen_address(const vfs::OpenParameters& parameters, const std::string& otherwise);
// These two return a checked `advertise=` and `http=` in the complete form that the node remembers.
std::string advertised_address(const std::string& typed);
std::string http_address(const std::string& typed);
// Returns the addresses of a node with checked parameters, and brings `remembered` up to date. `listened`: the
// address at which it listened before, or empty.
Result<NodeAddresses> choose_addresses(const vfs::OpenParameters& parameters, const std::string& listened,
                                       RememberedParameters& remembered);

// The encryption of one node: what `tls=` and `plaintext=` in its URIs mean, what its directory remembers of
// them, and what its status says.
//
// A node never goes back to plain text by accident: one that remembers a key and cannot read it does not
// start. Without a key and without `tls=off`, it is confined to loopback (keyless_start.h), where it admits only some users
// (raft/net/local_peer.h). The first two calls belong to the node's start, and block on the disk; then any thread may call the
// others.
class NodeSecurity {
 public:
  // Reads the key that the URI names. Called before anything is made in the node's directory.
  Status take_from_uri(const vfs::OpenParameters& parameters);
  // Reads the remembered key or, if the URI has `tls=`, puts that into `remembered`. A takeover never drops a key, because the
  // guest may have opened the node before it had one.
  Status reconcile(RememberedParameters& remembered, bool takes_over = false);

  [[nodiscard]] const raft::tls::Security& settings() const { return security_; }
  // True if the node has no key, and nobody has chosen that.
  [[nodiscard]] bool is_confined() const { return security_.owners_directory.has_value(); }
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
