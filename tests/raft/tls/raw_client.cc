#include "tests/raft/tls/raw_client.h"

#include <CppUTest/TestHarness.h>
#include <openssl/hmac.h>

namespace dqlite::raft::tls::fixtures {
namespace {

// HKDF-Expand-Label of RFC 8446, section 7.1, for at most one block.
Bytes expand(const Bytes& secret, const std::string& name, uint8_t size) {
  const std::string label = "tls13 " + name;
  Bytes info{0, size, static_cast<uint8_t>(label.size())};
  for (const char c : label) info.push_back(static_cast<uint8_t>(c));
  for (const int last : {0, 1}) info.push_back(static_cast<uint8_t>(last));
  Bytes block(32);
  HMAC(EVP_sha256(), secret.data(), static_cast<int>(secret.size()), info.data(), info.size(), block.data(),
       nullptr);
  block.resize(size);
  return block;
}

}  // namespace

RawClient::RawClient(const std::string& folder, const std::function<void(SSL_CTX*)>& prepare) {
  const OpenSslScope scope;
  context_.reset(SSL_CTX_new(TLS_client_method()));
  SSL_CTX* context = context_.get();
  CHECK(SSL_CTX_use_certificate_chain_file(context, (folder + "/tls.crt").c_str()) == 1);
  CHECK(SSL_CTX_use_PrivateKey_file(context, (folder + "/tls.key").c_str(), SSL_FILETYPE_PEM) == 1);
  SSL_CTX_set_ciphersuites(context, "TLS_AES_128_GCM_SHA256");
  SSL_CTX_set_keylog_callback(context, [](const SSL* ssl, const char* text) {
    const std::string line = text;
    if (!line.starts_with("CLIENT_TRAFFIC_SECRET_0 ")) return;
    Bytes& secret = static_cast<RawClient*>(SSL_get_app_data(ssl))->secret_;
    for (size_t at = line.rfind(' ') + 1; at < line.size(); at += 2)
      secret.push_back(static_cast<uint8_t>(std::stoi(line.substr(at, 2), nullptr, 16)));
  });
  prepare(context);
  ssl_.reset(SSL_new(context));
  SSL_set_app_data(ssl(), this);
  SSL_set_bio(ssl(), BIO_new(BIO_s_mem()), BIO_new(BIO_s_mem()));
  SSL_set_connect_state(ssl());
}

Bytes RawClient::output() {
  Bytes wire(BIO_ctrl_pending(SSL_get_wbio(ssl())));
  BIO_read(SSL_get_wbio(ssl()), wire.data(), static_cast<int>(wire.size()));
  return wire;
}

void RawClient::exchange_with(ChannelEnd& acceptor) {
  while (true) {
    char ignored[100];
    SSL_read(ssl(), ignored, sizeof(ignored));
    const Bytes said = output();
    acceptor.input(said);
    const Bytes answer = acceptor.output();
    if (said.empty() && answer.empty()) return;
    BIO_write(SSL_get_rbio(ssl()), answer.data(), static_cast<int>(answer.size()));
  }
}

Bytes RawClient::empty_record(uint8_t number) const {
  Bytes record{0x17, 3, 3, 0, 17, 0x17};  // the header, and the type as all that is encrypted
  record.resize(22);
  Bytes nonce = expand(secret_, "iv", 12);
  nonce.back() ^= number;
  EVP_CIPHER_CTX* cipher = EVP_CIPHER_CTX_new();
  int size = 0;
  EVP_EncryptInit(cipher, EVP_aes_128_gcm(), expand(secret_, "key", 16).data(), nonce.data());
  EVP_EncryptUpdate(cipher, nullptr, &size, record.data(), 5);
  EVP_EncryptUpdate(cipher, &record[5], &size, &record[5], 1);
  EVP_EncryptFinal(cipher, &record[6], &size);
  EVP_CIPHER_CTX_ctrl(cipher, EVP_CTRL_GCM_GET_TAG, 16, &record[6]);
  EVP_CIPHER_CTX_free(cipher);
  return record;
}

}  // namespace dqlite::raft::tls::fixtures
