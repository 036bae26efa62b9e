// Makes the certificates that are derived from a cluster key, and reads what any certificate says.
//
//   kind     subject                       signed by                    usage
//   cluster  dqlite cluster <fingerprint>  its own key, or an older one  keyCertSign
//   node     dqlite node                   the cluster key              serverAuth, clientAuth; DNS name dqlite
//   client   its name                      the cluster key              clientAuth; DNS name dqlite
//   reader   its name, and OU=read         the cluster key              clientAuth; DNS name dqlite
//
// All are valid from 1970 to 9999, so that no clock can be wrong. A cluster certificate is the same, byte for
// byte, wherever it is made. Every function needs an OpenSslScope, and returns null if OpenSSL fails.
#pragma once

#include <ctime>
#include <string>
#include <vector>

#include "raft/tls/openssl.h"
#include "raft/tls/rights.h"

namespace dqlite::raft::tls {

Key make_ed25519_key();
bool is_ed25519(const Key& key);
// Returns the first 16 hexadecimal digits of the SHA-256 of the public key, as X.509 encodes it.
std::string fingerprint_of(const evp_pkey_st* key);

// `signer` is `cluster_key` itself, or an older key that vouches for it.
Certificate make_cluster_certificate(const Key& cluster_key, const Key& signer);
Certificate make_holder_certificate(const Key& key, const std::string& name, Rights rights,
                                    const Key& cluster_key);

// Returns the fingerprint of the cluster key that the certificate names as its signer; empty if it names none.
std::string cluster_key_of(x509_st* certificate);
// Returns what people know a certificate by: `cluster_key_of`, or else the fingerprint of its own key.
std::string shown_key_of(x509_st* certificate);
// In lower case.
std::vector<std::string> dns_names_of(x509_st* certificate);
std::string issuer_of(x509_st* certificate);
bool allows_server(x509_st* certificate);
bool allows_client(x509_st* certificate);
bool is_read_only(x509_st* certificate);
time_t begin_of(x509_st* certificate);
time_t end_of(x509_st* certificate);

// Such as "2026-12-17 06:13 UTC".
std::string date_text(time_t time);

// The dates of all certificates that must be valid for the own one to be accepted: itself, the intermediate
// ones, and the authority. Never changes. Any thread.
class ChainDates {
 public:
  struct File {
    std::string path;
    const std::vector<Certificate>& certificates;
  };

  ChainDates() = default;
  // `own` begins with the own certificate. `authorities` has no path if there is no ca.crt. Needs an
  // OpenSslScope.
  ChainDates(const File& own, const File& authorities);

  // Names the first certificate to expire, and its file, if that is soon or past; otherwise one that is not
  // valid yet. Empty if there is neither.
  [[nodiscard]] std::string warning(time_t now) const;
  [[nodiscard]] bool has_expired(time_t now) const;

 private:
  struct Period {
    std::string description;
    time_t begin = 0;
    time_t end = 0;
  };

  std::vector<Period> periods_;
  std::string advice_;
};

// Parts of messages, also for the certificates of others.
inline constexpr const char* kRenewAdvice = "; replace it with a new certificate (no restart is needed)";
inline constexpr const char* kSharedCertificateAdvice =
    "; without ca.crt, a node accepts only its own certificate, so add both the old and "
    "the new certificate to ca.crt on every machine before you replace tls.crt";
std::string begins_later(time_t begin, time_t now);

// A certificate that begins within this time is accepted, because clocks differ.
constexpr time_t kClockToleranceSeconds = 3600;

}  // namespace dqlite::raft::tls
