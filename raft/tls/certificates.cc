#include "raft/tls/certificates.h"

#include <openssl/sha.h>
#include <openssl/x509v3.h>

#include <algorithm>
#include <array>
#include <memory>
#include <span>
#include <string_view>

#include "codec/base/text/conversions.h"

namespace dqlite::raft::tls {
namespace {

constexpr std::string_view kClusterPrefix = "dqlite cluster ";
constexpr size_t kFingerprintDigits = 16;
constexpr const char* kReadOnlyUnit = "read";

bool add_name_part(X509_NAME* name, int nid, const std::string& text) {
  return X509_NAME_add_entry_by_NID(name, nid, MBSTRING_UTF8, reinterpret_cast<const uint8_t*>(text.data()),
                                    static_cast<int>(text.size()), -1, 0) == 1;
}

using DistinguishedName = std::unique_ptr<X509_NAME, void (*)(X509_NAME*)>;

// Returns null if `common_name` is empty or too long.
DistinguishedName make_name(const std::string& common_name, const std::string& unit = "") {
  DistinguishedName name(X509_NAME_new(), X509_NAME_free);
  const bool is_whole = name &&
                        (unit.empty() || add_name_part(name.get(), NID_organizationalUnitName, unit)) &&
                        add_name_part(name.get(), NID_commonName, common_name);
  if (!is_whole) name.reset();
  return name;
}

DistinguishedName make_cluster_name(const Key& key) {
  const std::string fingerprint = fingerprint_of(key.get());
  if (fingerprint.empty()) return {nullptr, X509_NAME_free};
  return make_name(std::string(kClusterPrefix) + fingerprint);
}

bool add_extension(X509* certificate, int nid, const char* value) {
  X509V3_CTX context;
  X509V3_set_ctx(&context, nullptr, certificate, nullptr, nullptr, 0);
  X509_EXTENSION* extension = X509V3_EXT_nconf_nid(nullptr, &context, nid, value);
  const bool is_added = extension != nullptr && X509_add_ext(certificate, extension, -1) == 1;
  X509_EXTENSION_free(extension);
  return is_added;
}

// Strict verifiers, such as Python from 3.13 on, require both identifiers (RFC 5280, 4.2.1.1 and 4.2.1.2).
bool add_key_identifiers(X509* certificate, const Key& key, const Key& signer) {
  static_assert(kFingerprintDigits == 16);
  const std::string authority = "DER:300A8008" + fingerprint_of(signer.get());  // SEQUENCE { [0] 8 bytes }
  return add_extension(certificate, NID_subject_key_identifier, fingerprint_of(key.get()).c_str()) &&
         add_extension(certificate, NID_authority_key_identifier, authority.c_str());
}

// Returns a certificate without usages and signature. Its serial number comes from its key, and so differs
// from all others of the signer.
Certificate begin_certificate(const DistinguishedName& subject, const Key& key, const Key& signer) {
  Certificate made(X509_new());
  const DistinguishedName issuer = make_cluster_name(signer);
  const std::string fingerprint = fingerprint_of(key.get());
  if (!made || !subject || !issuer || fingerprint.empty()) return nullptr;

  X509* certificate = made.get();
  const bool is_whole = X509_set_version(certificate, X509_VERSION_3) == 1 &&
                        ASN1_INTEGER_set_uint64(X509_get_serialNumber(certificate),
                                                std::stoull(fingerprint, nullptr, 16)) == 1 &&
                        X509_set_subject_name(certificate, subject.get()) == 1 &&
                        X509_set_issuer_name(certificate, issuer.get()) == 1 &&
                        ASN1_TIME_set_string_X509(X509_getm_notBefore(certificate), "19700101000000Z") == 1 &&
                        ASN1_TIME_set_string_X509(X509_getm_notAfter(certificate), "99991231235959Z") == 1 &&
                        X509_set_pubkey(certificate, key.get()) == 1 &&
                        add_key_identifiers(certificate, key, signer);
  return is_whole ? std::move(made) : nullptr;
}

std::string_view view_of(const ASN1_STRING* text) {
  return {reinterpret_cast<const char*>(ASN1_STRING_get0_data(text)),
          static_cast<size_t>(ASN1_STRING_length(text))};
}

// Returns the parts of one kind, in UTF-8.
std::vector<std::string> name_parts(const X509_NAME* name, int nid) {
  std::vector<std::string> parts;
  for (int at = -1; (at = X509_NAME_get_index_by_NID(name, nid, at)) >= 0;) {
    uint8_t* text = nullptr;
    const int size = ASN1_STRING_to_UTF8(&text, X509_NAME_ENTRY_get_data(X509_NAME_get_entry(name, at)));
    if (size >= 0) parts.emplace_back(reinterpret_cast<const char*>(text), static_cast<size_t>(size));
    OPENSSL_free(text);
  }
  return parts;
}

time_t time_of(const ASN1_TIME* time) {
  tm parts{};
  return ASN1_TIME_to_tm(time, &parts) == 1 ? ::timegm(&parts) : 0;
}

constexpr time_t kLongestNoticeSeconds = 14 * 86400;

// Of several signers, returns the one that expires last: a renewed authority may be listed beside the old one.
X509* find_signer(X509* certificate, const std::vector<Certificate>& candidates) {
  X509* signer = nullptr;
  for (const Certificate& candidate : candidates) {
    X509* each = candidate.get();
    const bool has_signed = X509_cmp(each, certificate) != 0 &&
                            X509_check_issued(each, certificate) == X509_V_OK &&
                            X509_verify(certificate, X509_get0_pubkey(each)) == 1;
    if (has_signed && (signer == nullptr || end_of(each) > end_of(signer))) signer = each;
  }
  return signer;
}

}  // namespace

Key make_ed25519_key() {
  return Key(EVP_PKEY_Q_keygen(nullptr, nullptr, "ED25519"));
}

bool is_ed25519(const Key& key) {
  return EVP_PKEY_get_id(key.get()) == EVP_PKEY_ED25519;
}

std::string fingerprint_of(const EVP_PKEY* key) {
  uint8_t* encoded = nullptr;
  const int size = key == nullptr ? 0 : i2d_PUBKEY(key, &encoded);
  std::array<uint8_t, SHA256_DIGEST_LENGTH> digest{};
  const bool is_hashed = size > 0 && SHA256(encoded, static_cast<size_t>(size), digest.data()) != nullptr;
  OPENSSL_free(encoded);
  if (!is_hashed) return "";
  return base::hex_of_bytes(std::span(digest).first(kFingerprintDigits / 2));
}

Certificate make_cluster_certificate(const Key& cluster_key, const Key& signer) {
  Certificate made = begin_certificate(make_cluster_name(cluster_key), cluster_key, signer);
  X509* certificate = made.get();
  const bool is_whole = made && add_extension(certificate, NID_basic_constraints, "critical,CA:TRUE") &&
                        add_extension(certificate, NID_key_usage, "critical,keyCertSign") &&
                        X509_sign(certificate, signer.get(), nullptr) > 0;
  return is_whole ? std::move(made) : nullptr;
}

Certificate make_holder_certificate(const Key& key, const std::string& name, Rights rights,
                                    const Key& cluster_key) {
  const char* unit = rights == Rights::kReader ? kReadOnlyUnit : "";
  Certificate made = begin_certificate(make_name(name, unit), key, cluster_key);
  if (!made) return nullptr;
  X509* certificate = made.get();
  const char* usage = rights == Rights::kNode ? "serverAuth,clientAuth" : "clientAuth";
  const bool is_whole = add_extension(certificate, NID_basic_constraints, "critical,CA:FALSE") &&
                        add_extension(certificate, NID_key_usage, "critical,digitalSignature") &&
                        add_extension(certificate, NID_ext_key_usage, usage) &&
                        add_extension(certificate, NID_subject_alt_name, "DNS:dqlite") &&
                        X509_sign(certificate, cluster_key.get(), nullptr) > 0;
  return is_whole ? std::move(made) : nullptr;
}

std::string issuer_of(X509* certificate) {
  const std::vector<std::string> names = name_parts(X509_get_issuer_name(certificate), NID_commonName);
  return names.empty() ? "" : names.front();
}

std::string cluster_key_of(X509* certificate) {
  const std::string issuer = issuer_of(certificate);
  const bool is_cluster = issuer.starts_with(kClusterPrefix) &&
                          issuer.size() == kClusterPrefix.size() + kFingerprintDigits &&
                          issuer.find_first_not_of("0123456789abcdef", kClusterPrefix.size()) == issuer.npos;
  return is_cluster ? issuer.substr(kClusterPrefix.size()) : "";
}

std::string shown_key_of(X509* certificate) {
  const std::string cluster_key = cluster_key_of(certificate);
  return cluster_key.empty() ? fingerprint_of(X509_get0_pubkey(certificate)) : cluster_key;
}

std::vector<std::string> dns_names_of(X509* certificate) {
  const std::unique_ptr<GENERAL_NAMES, void (*)(GENERAL_NAMES*)> all(
      static_cast<GENERAL_NAMES*>(X509_get_ext_d2i(certificate, NID_subject_alt_name, nullptr, nullptr)),
      GENERAL_NAMES_free);
  std::vector<std::string> names;
  for (int i = 0; i < sk_GENERAL_NAME_num(all.get()); i++) {
    const GENERAL_NAME* each = sk_GENERAL_NAME_value(all.get(), i);
    if (each->type != GEN_DNS) continue;
    for (char& c : names.emplace_back(view_of(each->d.dNSName))) {
      if (c >= 'A' && c <= 'Z') c = static_cast<char>(c - 'A' + 'a');
    }
  }
  return names;
}

// A certificate without an extended usage has all of them.
bool allows_server(X509* certificate) {
  return (X509_get_extended_key_usage(certificate) & XKU_SSL_SERVER) != 0;
}

bool allows_client(X509* certificate) {
  return (X509_get_extended_key_usage(certificate) & XKU_SSL_CLIENT) != 0;
}

bool is_read_only(X509* certificate) {
  const auto units = name_parts(X509_get_subject_name(certificate), NID_organizationalUnitName);
  return std::find(units.begin(), units.end(), kReadOnlyUnit) != units.end();
}

time_t begin_of(X509* certificate) {
  return time_of(X509_get0_notBefore(certificate));
}

time_t end_of(X509* certificate) {
  return time_of(X509_get0_notAfter(certificate));
}

std::string date_text(time_t time) {
  tm parts{};
  std::array<char, 40> text{};
  if (::gmtime_r(&time, &parts) != nullptr) std::strftime(text.data(), text.size(), "%F %R UTC", &parts);
  return text.data();
}

std::string begins_later(time_t begin, time_t now) {
  return formatted(
      " is not valid until {}, but this machine's clock shows {}; check the clock and the certificate's "
      "dates",
      date_text(begin), date_text(now));
}

ChainDates::ChainDates(const File& own, const File& authorities)
    : advice_(authorities.path.empty() ? kSharedCertificateAdvice : kRenewAdvice) {
  const auto add = [this](X509* certificate, const std::string& description) {
    periods_.push_back({description, begin_of(certificate), end_of(certificate)});
  };
  X509* certificate = own.certificates.front().get();
  add(certificate, "the certificate " + own.path);
  if (authorities.path.empty()) return;
  for (size_t left = own.certificates.size(); left > 0; left--) {
    const std::string name = "'" + issuer_of(certificate) + "' in ";
    if (X509* authority = find_signer(certificate, authorities.certificates)) {
      add(authority, "the CA certificate " + name + authorities.path);
      return;
    }
    certificate = find_signer(certificate, own.certificates);
    if (certificate == nullptr) return;
    add(certificate, "the intermediate certificate " + name + own.path);
  }
}

bool ChainDates::has_expired(time_t now) const {
  return std::ranges::any_of(periods_, [now](const Period& each) { return now > each.end; });
}

std::string ChainDates::warning(time_t now) const {
  if (periods_.empty()) return "";
  const Period* first = nullptr;
  for (const Period& each : periods_) {
    const bool is_due = now >= each.end - std::min(kLongestNoticeSeconds, (each.end - each.begin) / 3);
    if (is_due && (first == nullptr || each.end < first->end)) first = &each;
  }
  const OpenSslScope scope;  // date_text takes a lock of the C library, which a forked child must not inherit
  if (first != nullptr)
    return first->description + (now > first->end ? " expired on " : " expires on ") + date_text(first->end) +
           advice_;
  for (const Period& each : periods_) {
    if (each.begin > now + kClockToleranceSeconds) return each.description + begins_later(each.begin, now);
  }
  return "";
}

}  // namespace dqlite::raft::tls
