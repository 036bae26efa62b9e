#include "tests/raft/tls/key_folder.h"

#include <CppUTest/TestHarness.h>
#include <openssl/x509v3.h>
#include <sys/stat.h>

#include <filesystem>
#include <fstream>
#include <sstream>

namespace dqlite::raft::tls::fixtures {
namespace {

void check_done(const Status& status) {
  CHECK_TEXT(status.is_ok(), status.message().c_str());
}

void extend(X509* certificate, int nid, const std::string& value) {
  if (value.empty()) return;
  X509_EXTENSION* extension = X509V3_EXT_nconf_nid(nullptr, nullptr, nid, value.c_str());
  CHECK(X509_add_ext(certificate, extension, -1) == 1);
  X509_EXTENSION_free(extension);
}

Certificate unsigned_certificate(const std::string& name, const Wanted& wanted, const Key& key) {
  Certificate made(X509_new());
  X509* certificate = made.get();
  X509_set_version(certificate, X509_VERSION_3);
  ASN1_INTEGER_set(X509_get_serialNumber(certificate), 1);
  X509_NAME* subject = X509_NAME_new();
  X509_NAME_add_entry_by_txt(subject, "CN", MBSTRING_UTF8, reinterpret_cast<const uint8_t*>(name.c_str()), -1,
                             -1, 0);
  X509_set_subject_name(certificate, subject);
  X509_NAME_free(subject);
  X509_gmtime_adj(X509_getm_notBefore(certificate), wanted.begin);
  X509_gmtime_adj(X509_getm_notAfter(certificate), wanted.end);
  X509_set_pubkey(certificate, key.get());
  extend(certificate, NID_basic_constraints, wanted.is_authority ? "critical,CA:TRUE" : "CA:FALSE");
  extend(certificate, NID_ext_key_usage, wanted.usage);
  extend(certificate, NID_subject_alt_name, wanted.names);
  return made;
}

}  // namespace

std::string KeyFolder::read(const std::string& name) const {
  std::ostringstream content;
  content << std::ifstream(path(name)).rdbuf();
  return content.str();
}

void KeyFolder::write(const std::string& name, const std::string& content) const {
  std::ofstream(path(name + ".new")) << content;
  CHECK(::chmod(path(name + ".new").c_str(), 0600) == 0);
  std::filesystem::rename(path(name + ".new"), path(name));
}

std::string KeyFolder::make_key(const std::string& name) const {
  const Result<std::string> fingerprint = Credentials::write_cluster_key(path(name));
  check_done(fingerprint.status());
  return *fingerprint;
}

void KeyFolder::make_client_key(const std::string& name, const std::string& cluster_key,
                                Rights rights) const {
  check_done(open(cluster_key)->current()->write_client_key(path(name), name, rights));
}

void KeyFolder::make_folder(const std::string& name, const Wanted& wanted, const std::string& signer) const {
  std::filesystem::remove_all(path(name));
  std::filesystem::create_directory(path(name));
  const OpenSslScope scope;
  PemFile key, own;
  key.keys.emplace_back(EVP_PKEY_Q_keygen(nullptr, nullptr, "EC", "P-256"));
  X509* certificate = own.certificates.emplace_back(unsigned_certificate(name, wanted, key.keys[0])).get();
  check_done(write_pem_file(path(name + "/tls.key"), key));
  const std::string signing = signer.empty() ? name : signer;
  const Result<PemFile> signing_key = read_pem_file(path(signing + "/tls.key"), "");
  const Result<PemFile> issuer = read_pem_file(path(signing + "/tls.crt"), "");
  X509_set_issuer_name(certificate,
                       X509_get_subject_name(issuer ? issuer->certificates[0].get() : certificate));
  CHECK(X509_sign(certificate, signing_key->keys[0].get(), EVP_sha256()) > 0);
  check_done(write_pem_file(path(name + "/tls.crt"), own));
  if (signer.empty()) return;
  const std::string root = read(signer + "/ca.crt");
  write(name + "/ca.crt", root.empty() ? read(signer + "/tls.crt") : root);
  if (!root.empty()) write(name + "/tls.crt", read(name + "/tls.crt") + read(signer + "/tls.crt"));
}

std::shared_ptr<Keyring> KeyFolder::open(const std::string& name) const {
  const Result<std::shared_ptr<Keyring>> keyring = Keyring::open(path(name), Credentials::Use::kClient);
  check_done(keyring.status());
  return *keyring;
}

std::string KeyFolder::refusal_of(const std::string& name) const {
  return Keyring::open(path(name), Credentials::Use::kNode).status().message();
}

ChannelEnd::ChannelEnd(const std::shared_ptr<Keyring>& keyring, SecureChannel::Side side,
                       const ChannelOptions& options)
    : channel(keyring, side, side == SecureChannel::Side::kConnector ? "db1:9001" : "10.0.0.9", options) {}

Bytes ChannelEnd::output(ByteView text) {
  Bytes wire;
  const Status status = channel.encrypt(text, wire);
  if (failure) failure = status;
  return wire;
}

void ChannelEnd::input(ByteView wire) {
  const Status status = channel.decrypt(wire, plain);
  if (failure) failure = status;
}

void ChannelPair::shake_hands(const std::function<void(Bytes&)>& on_the_way) {
  for (ChannelEnd* from : {&connector, &acceptor, &connector}) {
    Bytes flight = from->output();
    on_the_way(flight);
    (from == &connector ? acceptor : connector).input(flight);
  }
  connector.input(acceptor.output());
}

bool ChannelPair::talk() {
  if (!connector.channel.is_established() || !acceptor.channel.is_established()) return false;
  const Bytes question{'w', 'h', 'o'}, answer{'m', 'e'};
  connector.plain.clear();
  acceptor.plain.clear();
  acceptor.input(connector.output(question));
  connector.input(acceptor.output(answer));
  return acceptor.plain == question && connector.plain == answer;
}

}  // namespace dqlite::raft::tls::fixtures
