// Reads credentials from their files, writes new keys, and judges the certificates that others show.
#include "raft/tls/credentials.h"

#include <openssl/ssl.h>

#include <algorithm>
#include <filesystem>

#include "codec/base/text/lists.h"
#include "codec/base/text/quoting.h"
#include "raft/tls/certificates.h"

namespace dqlite::raft::tls {
namespace {

constexpr size_t kMostClusterKeys = 16;  // each adds a certificate to every handshake
constexpr long kMostCertificateBytes = 32 << 10;
constexpr const char* kDirectoryAdvice =
    "A TLS directory must contain tls.crt and tls.key, and ca.crt for the certificate authority";

bool is_directory(const std::string& path) {
  std::error_code ignored;
  return std::filesystem::is_directory(path, ignored);
}

// There are no tickets and no session cache, so a key that is revoked ends at once. Of the groups those are
// left out with which an unauthenticated peer could make one handshake take long.
Owned<SSL_CTX> make_context() {
  Owned<SSL_CTX> made(SSL_CTX_new(TLS_method()));
  SSL_CTX* context = made.get();
  if (!made || SSL_CTX_set_min_proto_version(context, TLS1_3_VERSION) != 1 ||
      SSL_CTX_set_ciphersuites(
          context, "TLS_AES_128_GCM_SHA256:TLS_CHACHA20_POLY1305_SHA256:TLS_AES_256_GCM_SHA384") != 1 ||
      SSL_CTX_set1_groups_list(context, "X25519:P-256:P-384") != 1) {
    return nullptr;
  }
  SSL_CTX_set_verify(context, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, nullptr);
  SSL_CTX_set_cert_verify_callback(context, judge_in_handshake, nullptr);
  SSL_CTX_set_num_tickets(context, 0);
  SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
  SSL_CTX_set_max_early_data(context, 0);
  SSL_CTX_set_recv_max_early_data(context, 0);
  SSL_CTX_set_max_cert_list(context, kMostCertificateBytes);
  SSL_CTX_set_mode(context, SSL_MODE_NO_AUTO_CHAIN | SSL_MODE_RELEASE_BUFFERS);
  SSL_CTX_clear_options(context, SSL_OP_ENABLE_MIDDLEBOX_COMPAT);
  return made;
}

// Returns the certificates by which the older keys vouch for the first one.
std::vector<Certificate> vouchers_of(const std::vector<Key>& keys) {
  std::vector<Certificate> vouchers;
  for (size_t i = 1; i < keys.size(); i++)
    vouchers.push_back(make_cluster_certificate(keys.front(), keys[i]));
  return vouchers;
}

bool is_whole(const std::vector<Certificate>& certificates) {
  return std::find(certificates.begin(), certificates.end(), nullptr) == certificates.end();
}

std::vector<Certificate> copy_of(const Certificate& certificate) {
  std::vector<Certificate> one;
  one.emplace_back(X509_dup(certificate.get()));
  return one;
}

Status no_cluster_key(const std::string& path) {
  return {Code::kInvalid,
          path +
              " contains no Ed25519 key in PEM format; create one with SELECT dqlite_key(path), or "
              "with openssl genpkey -algorithm ed25519"};
}

constexpr time_t kRememberedSeconds = 60;
constexpr size_t kMostRemembered = 16;
constexpr int kLongestChain = 8;
constexpr int kSecurityLevel = 2;  // 112 bits: RSA from 2048 bits on, and no SHA-1

int forgive_slow_clock(int is_good, X509_STORE_CTX* verification) {
  if (is_good == 1 || X509_STORE_CTX_get_error(verification) != X509_V_ERR_CERT_NOT_YET_VALID) return is_good;
  const time_t now = X509_VERIFY_PARAM_get_time(X509_STORE_CTX_get0_param(verification));
  return begin_of(X509_STORE_CTX_get_current_cert(verification)) <= now + kClockToleranceSeconds ? 1 : 0;
}

// Returns a text from an unauthenticated peer's certificate in a form that may stand in a message.
std::string printable(std::string text) {
  constexpr size_t kLongest = 200;
  if (text.size() > kLongest) text.replace(kLongest, text.npos, "...");
  std::replace_if(
      text.begin(), text.end(), [](char c) { return c < ' ' || c > '~'; }, '?');
  return text;
}

std::string listed(const std::vector<std::string>& names) {
  const std::string all = base::join(names);
  return all.empty() ? "no DNS name" : printable(all);
}

// Names the certificate of the chain at which the verification has failed.
std::string name_of_faulty(X509_STORE_CTX* verification, const std::string& other,
                           const std::string& authorities) {
  const int depth = X509_STORE_CTX_get_error_depth(verification);
  if (depth == 0) return "the certificate of " + other;
  const std::string name =
      printable(issuer_of(sk_X509_value(X509_STORE_CTX_get0_chain(verification), depth - 1)));
  const bool is_local = depth >= X509_STORE_CTX_get_num_untrusted(verification);
  return is_local ? "the CA certificate '" + name + "' in " + authorities
                  : "the intermediate certificate '" + name + "' of " + other;
}

// An authority between the root and the certificate may be limited to one usage, too.
bool whole_chain_allows(bool (*allows)(X509*), STACK_OF(X509) * chain) {
  for (int i = 0; i < sk_X509_num(chain); i++) {
    if (!allows(sk_X509_value(chain, i))) return false;
  }
  return true;
}

}  // namespace

std::vector<std::string> Credentials::files_of(const std::string& path) {
  if (!is_directory(path)) return {path};
  return {path + "/tls.crt", path + "/tls.key", path + "/ca.crt"};
}

Result<std::shared_ptr<const Credentials>> Credentials::read(const std::string& path, Use use) {
  const std::shared_ptr<Credentials> made(new Credentials);
  DQLITE_TRY(is_directory(path) ? made->read_folder(path) : made->read_file(path, use));
  if (use == Use::kNode && !made->is_node_)
    return Status(Code::kInvalid, path + " is a client key, but a node requires the cluster key");
  return std::shared_ptr<const Credentials>(made);
}

Status Credentials::read_file(const std::string& path, Use use) {
  DQLITE_TRY_VALUE(
      PemFile file,
      read_pem_file(
          path,
          use == Use::kNode
              ? "Create it once with SELECT dqlite_key(" + base::sql_literal(path) +
                    "), and copy it to every node"
              : "Create it on a node with SELECT dqlite_client_key(path, name), and copy it to this machine"));
  if (file.keys.empty()) return no_cluster_key(path);
  const OpenSslScope scope;
  std::vector<Certificate>& certificates = file.certificates;
  if (certificates.empty()) {
    if (!std::all_of(file.keys.begin(), file.keys.end(), is_ed25519)) return no_cluster_key(path);
    if (file.keys.size() <= kMostClusterKeys) return use_cluster_keys(std::move(file.keys));
    return {Code::kInvalid, path + " contains more than " + std::to_string(kMostClusterKeys) +
                                " keys; delete the oldest keys, which are at the end of the file"};
  }
  if (allows_server(certificates.front().get())) {
    return {Code::kInvalid,
            path +
                " contains a certificate; specify either a cluster key or a directory with tls.crt, "
                "tls.key and ca.crt"};
  }
  const std::vector<Certificate> accepted = copy_of(certificates.back());
  if (certificates.size() > 1) certificates.pop_back();
  authorities_path_ = path;
  if (Status used = this->use(file.keys.front(), certificates, accepted); !used) return used.in(path);
  dates_ = ChainDates({path, certificates}, {path, accepted});
  return Status::ok();
}

Status Credentials::read_folder(const std::string& path) {
  const std::vector<std::string> files = files_of(path);
  DQLITE_TRY_VALUE(PemFile own, read_pem_file(files[0], kDirectoryAdvice));
  if (own.certificates.empty()) return {Code::kInvalid, files[0] + " contains no certificate in PEM format"};
  DQLITE_TRY_VALUE(const PemFile key, read_pem_file(files[1], kDirectoryAdvice));
  if (key.keys.empty()) return {Code::kInvalid, files[1] + " contains no private key in PEM format"};
  Result<PemFile> authorities = read_pem_file(files[2], kDirectoryAdvice);
  const OpenSslScope scope;
  is_own_authority_ = authorities.status().code() == Code::kNotFound;
  if (is_own_authority_) authorities = PemFile{{}, copy_of(own.certificates.front())};
  DQLITE_TRY(authorities);
  if (authorities->certificates.empty())
    return {Code::kInvalid, files[2] + " contains no certificate in PEM format"};
  if (Status used = use(key.keys.front(), own.certificates, authorities->certificates); !used)
    return used.in(path);
  if (!is_own_authority_) authorities_path_ = files[2];
  dates_ = ChainDates({files[0], own.certificates}, {authorities_path_, authorities->certificates});
  return Status::ok();
}

Status Credentials::use_cluster_keys(std::vector<Key> keys) {
  std::vector<Certificate> accepted;
  for (Key& key : keys) {
    const auto is_same = [&key](const Key& other) { return EVP_PKEY_eq(key.get(), other.get()) == 1; };
    if (std::any_of(cluster_keys_.begin(), cluster_keys_.end(), is_same)) continue;
    accepted.push_back(make_cluster_certificate(key, key));
    cluster_keys_.push_back(std::move(key));
  }
  const Key key = make_ed25519_key();
  std::vector<Certificate> chain = vouchers_of(cluster_keys_);
  chain.insert(chain.begin(),
               make_holder_certificate(key, "dqlite node", Rights::kNode, cluster_keys_.front()));
  return use(key, chain, accepted);
}

// `chain` begins with the certificate of `key`.
Status Credentials::use(const Key& key, const std::vector<Certificate>& chain,
                        const std::vector<Certificate>& accepted) {
  context_ = make_context();
  if (!context_ || !is_whole(chain) || !is_whole(accepted)) return openssl_failure("create certificates");
  X509* own = chain.front().get();
  if (X509_check_private_key(own, key.get()) != 1)
    return {Code::kInvalid, "the private key does not match the first certificate"};
  bool is_taken =
      SSL_CTX_use_certificate(context(), own) == 1 && SSL_CTX_use_PrivateKey(context(), key.get()) == 1;
  for (const Certificate& each : chain)
    is_taken = is_taken && (each.get() == own || SSL_CTX_add1_chain_cert(context(), each.get()) == 1);
  for (const Certificate& each : accepted)
    is_taken = is_taken && X509_STORE_add_cert(SSL_CTX_get_cert_store(context()), each.get()) == 1;
  if (!is_taken) return {Code::kInvalid, "OpenSSL rejected the certificate: " + newest_error()};
  fingerprint_ = shown_key_of(own);
  is_node_ = allows_server(own);
  is_of_cluster_key_ = !cluster_key_of(own).empty();
  names_ = dns_names_of(own);
  if (!names_.empty()) return Status::ok();
  return {Code::kInvalid,
          "the certificate has no DNS name (subjectAltName); all nodes and clients must have a "
          "DNS name in common"};
}

Result<std::string> Credentials::write_cluster_key(const std::string& path) {
  PemFile file;
  std::string fingerprint;
  {
    const OpenSslScope scope;
    fingerprint = fingerprint_of(file.keys.emplace_back(make_ed25519_key()).get());
    if (fingerprint.empty()) return openssl_failure("generate a key");
  }
  const Status written = write_pem_file(path, file);
  if (written) return fingerprint;
  if (written.code() != Code::kBusy) return written;
  return Status(Code::kRefused,
                path +
                    " already exists, and key files are never overwritten; move the file away first, or "
                    "insert a new key before the old key in the file");
}

// The client accepts the newest key alone, since an older one may be on its way out because it was lost. So every
// node that it accepts has that key, and needs no voucher. OpenSSL would reject the node if the CA file had one.
Status Credentials::write_client_key(const std::string& path, const std::string& name, Rights rights) const {
  if (cluster_keys_.empty()) {
    return {Code::kRefused,
            "cannot create a client key: this node uses its own certificate instead of a cluster "
            "key; have your certificate authority issue a client certificate, for clientAuth only"};
  }
  PemFile file;
  {
    const OpenSslScope scope;
    const Key& cluster_key = cluster_keys_.front();
    const Key& key = file.keys.emplace_back(make_ed25519_key());
    file.certificates.push_back(make_holder_certificate(key, name, rights, cluster_key));
    if (!file.certificates.front())
      return {Code::kInvalid, "invalid client name: a certificate requires 1 to 64 characters of text"};
    file.certificates.push_back(make_cluster_certificate(cluster_key, cluster_key));
    if (!is_whole(file.certificates)) return openssl_failure("create certificates");
  }
  Status written = write_pem_file(path, file);
  if (written.code() != Code::kBusy) return written;
  return {Code::kRefused,
          path + " already exists, and key files are never overwritten; move the file away first"};
}

// --- the certificates of others ---

Result<Peer> Credentials::judge(X509* certificate, STACK_OF(X509) * chain, const std::string& other,
                                std::optional<time_t> now) const {
  if (std::optional<Peer> known = now ? recall(certificate, *now) : std::nullopt) return *known;
  const Owned<X509_STORE_CTX> owned(X509_STORE_CTX_new());
  X509_STORE_CTX* verification = owned.get();
  if (!owned || X509_STORE_CTX_init(verification, SSL_CTX_get_cert_store(context()), certificate, chain) != 1)
    return openssl_failure("verify a certificate");
  X509_VERIFY_PARAM* rules = X509_STORE_CTX_get0_param(verification);
  // PARTIAL_CHAIN: an accepted certificate need not be a root.
  X509_VERIFY_PARAM_set_flags(rules, X509_V_FLAG_PARTIAL_CHAIN | (now ? 0 : X509_V_FLAG_NO_CHECK_TIME));
  if (now) X509_VERIFY_PARAM_set_time(rules, *now);
  X509_VERIFY_PARAM_set_depth(rules, kLongestChain);
  X509_VERIFY_PARAM_set_auth_level(rules, kSecurityLevel);
  X509_STORE_CTX_set_verify_cb(verification, forgive_slow_clock);
  if (X509_verify_cert(verification) != 1) return untrusted(verification, other, now.value_or(0));

  const std::vector<std::string> names = dns_names_of(certificate);
  if (std::find_first_of(names.begin(), names.end(), names_.begin(), names_.end()) == names.end()) {
    return Status(Code::kRefused, formatted("the certificate of {} is for {}, but {}'s certificate is for "
                                            "{}; the certificates must have a DNS name in common",
                                            other, listed(names), self(), listed(names_)));
  }
  STACK_OF(X509)* verified = X509_STORE_CTX_get0_chain(verification);
  if (whole_chain_allows(allows_server, verified) && !is_read_only(certificate)) {
    const Peer node{Rights::kNode, shown_key_of(certificate)};
    if (now) remember(node, verified, *now);
    return node;
  }
  if (whole_chain_allows(allows_client, verified))
    return Peer{is_read_only(certificate) ? Rights::kReader : Rights::kClient, shown_key_of(certificate)};
  return Status(Code::kRefused,
                "the certificate of " + other +
                    " has the wrong extended key usage: a node requires serverAuth, and a client "
                    "requires clientAuth");
}

// Saves a node that connects again and again the check of its chain. Each handshake still proves that the
// node has the certificate's key.
std::optional<Peer> Credentials::recall(X509* certificate, time_t now) const {
  MutexLock lock(mutex_);
  for (const Accepted& each : accepted_) {
    if (each.from <= now && now < each.until && X509_cmp(each.certificate.get(), certificate) == 0)
      return each.peer;
  }
  return std::nullopt;
}

void Credentials::remember(const Peer& peer, STACK_OF(X509) * verified, time_t now) const {
  X509* certificate = sk_X509_value(verified, 0);
  if (X509_up_ref(certificate) != 1) return;
  Accepted accepted{Certificate(certificate), peer, now, now + kRememberedSeconds};
  for (int i = 0; i < sk_X509_num(verified); i++)
    accepted.until = std::min(accepted.until, end_of(sk_X509_value(verified, i)));
  MutexLock lock(mutex_);
  if (accepted_.size() == kMostRemembered) accepted_.erase(accepted_.begin());
  accepted_.push_back(std::move(accepted));
}

Status Credentials::untrusted(X509_STORE_CTX* verification, const std::string& other, time_t now) const {
  const int error = X509_STORE_CTX_get_error(verification);
  X509* faulty = X509_STORE_CTX_get_current_cert(verification);
  X509* certificate = X509_STORE_CTX_get0_cert(verification);
  const std::string theirs = "the certificate of " + other;
  if (error == X509_V_ERR_CERT_HAS_EXPIRED || error == X509_V_ERR_CERT_NOT_YET_VALID) {
    const std::string culprit = name_of_faulty(verification, other, authorities_path_);
    return {Code::kRefused, culprit + (error == X509_V_ERR_CERT_HAS_EXPIRED
                                           ? " expired on " + date_text(end_of(faulty)) + kRenewAdvice
                                           : begins_later(begin_of(faulty), now))};
  }
  const std::string key = cluster_key_of(certificate);
  if (key.empty() && !is_of_cluster_key_ && is_own_authority_)
    return {Code::kRefused, theirs + " is not accepted" + kSharedCertificateAdvice};
  if (key.empty() && !is_of_cluster_key_) {
    return {Code::kRefused,
            formatted("{}, signed by '{}', is not accepted ({}); add its certificate authority to ca.crt on "
                      "this machine",
                      theirs, printable(issuer_of(certificate)), X509_verify_cert_error_string(error))};
  }
  if (key == fingerprint_)
    return {Code::kRefused, theirs + " is not accepted: " + X509_verify_cert_error_string(error)};
  const std::string own_kind = "its own certificate";
  const std::string both =
      formatted("{} has {}, but {} has {}", other, key.empty() ? own_kind : "the key " + key, self(),
                is_of_cluster_key_ ? fingerprint_ : own_kind);
  return {Code::kRefused,
          both + (is_node_ ? "; all nodes must use the same key file (from tls= in the URI)"
                           : "; create a new client key on that node with dqlite_client_key()")};
}

}  // namespace dqlite::raft::tls
