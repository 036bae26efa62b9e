// What this side of a connection proves itself with, and whom it accepts. It is read from one of:
//
//   a cluster key   a file with Ed25519 keys. The first one signs a key pair that is drawn for the links, and
//                   all are accepted. Each further key vouches for the first, so that a node that knows only
//                   the old key accepts the new one: machines may get a new file in any order.
//   a folder        tls.crt with its chain, tls.key, and the authorities in ca.crt. Without ca.crt the
//                   certificate is its own authority.
//   a client's key  one file with certificate, cluster certificate (older files have several) and private key.
//
// What the object stands for never changes. Reading blocks on the disk. Any thread.
#pragma once

#include <ctime>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "codec/base/status.h"
#include "codec/base/threads/mutex.h"
#include "raft/tls/certificates.h"
#include "raft/tls/openssl.h"
#include "raft/tls/pem_file.h"
#include "raft/tls/rights.h"

namespace dqlite::raft::tls {

// The other side of a connection, once it has proved who it is.
struct Peer {
  Rights rights = Rights::kReader;
  std::string key;  // fingerprint
};

// Replaces OpenSSL's own check of certificates in every handshake. SecureChannel defines it.
int judge_in_handshake(x509_store_ctx_st* shown, void*);

class Credentials {
 public:
  enum class Use : uint8_t { kNode, kClient };  // a client may use a node's credentials, too

  static Result<std::shared_ptr<const Credentials>> read(const std::string& path, Use use);
  // Returns the files that `read` would read.
  static std::vector<std::string> files_of(const std::string& path);
  // Writes a new cluster key, and returns its fingerprint. Never replaces a file.
  static Result<std::string> write_cluster_key(const std::string& path);
  // Writes a new key for a client. Needs a cluster key. Never replaces a file.
  Status write_client_key(const std::string& path, const std::string& name, Rights rights) const;

  [[nodiscard]] const std::string& fingerprint() const { return fingerprint_; }
  [[nodiscard]] bool is_of_cluster_key() const { return is_of_cluster_key_; }
  // True for a folder without ca.crt.
  [[nodiscard]] bool is_own_authority() const { return is_own_authority_; }
  // Says what is wrong with the dates of the own chain, or soon will be; empty if nothing is.
  [[nodiscard]] std::string warning(time_t now) const { return dates_.warning(now); }
  [[nodiscard]] bool has_expired(time_t now) const { return dates_.has_expired(now); }

  // --- for SecureChannel, within an OpenSslScope ---
  [[nodiscard]] ssl_ctx_st* context() const { return context_.get(); }
  // Decides who showed `certificate` and `chain`, in either direction of a connection:
  //   1. The chain ends in an accepted certificate, and the dates hold at `now`, if that is set. One that
  //      begins within an hour is good, since clocks differ.
  //   2. The certificate has a DNS name in common with the own one. That keeps out whatever else a company's
  //      authority has signed. The host that was dialled and IP addresses play no part.
  //   3. If it may be a server's it is a node, else a client.
  // Returns kRefused, with a message about `other`.
  Result<Peer> judge(x509_st* certificate, stack_st_X509* chain, const std::string& other,
                     std::optional<time_t> now) const;
  // Returns "this node" or "this client", for messages.
  [[nodiscard]] const char* self() const { return is_node_ ? "this node" : "this client"; }

 private:
  // A node's certificate that has passed `judge`, and the time for which that holds.
  struct Accepted {
    Certificate certificate;
    Peer peer;
    time_t from = 0;
    time_t until = 0;
  };

  Credentials() = default;

  Status read_file(const std::string& path, Use use);
  Status read_folder(const std::string& path);
  Status use_cluster_keys(std::vector<Key> keys);
  Status use(const Key& key, const std::vector<Certificate>& chain, const std::vector<Certificate>& accepted);
  std::optional<Peer> recall(x509_st* certificate, time_t now) const;
  void remember(const Peer& peer, stack_st_X509* verified, time_t now) const;
  Status untrusted(x509_store_ctx_st* verification, const std::string& other, time_t now) const;

  Owned<ssl_ctx_st> context_;
  std::vector<Key> cluster_keys_;  // empty for the other two kinds
  std::string authorities_path_;   // empty for a cluster key, and for a folder without ca.crt
  ChainDates dates_;               // empty for a cluster key
  std::string fingerprint_;
  std::vector<std::string> names_;
  bool is_node_ = false;
  bool is_of_cluster_key_ = false;
  bool is_own_authority_ = false;
  mutable Mutex mutex_;                                               // taken within an OpenSslScope
  mutable std::vector<Accepted> accepted_ DQLITE_GUARDED_BY(mutex_);  // the oldest first
};

}  // namespace dqlite::raft::tls
