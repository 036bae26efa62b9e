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

}  // namespace dqlite::raft::tls
