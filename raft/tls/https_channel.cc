#include "raft/tls/https_channel.h"

#include <openssl/ssl.h>
#include <openssl/x509v3.h>

namespace dqlite::raft::tls {

Result<HttpsTrust> make_https_trust(const std::vector<Certificate>& authorities) {
  const OpenSslScope scope;
  const HttpsTrust trust(SSL_CTX_new(TLS_client_method()), Free());
  SSL_CTX* context = trust.get();
  bool is_made = context != nullptr && SSL_CTX_set_min_proto_version(context, TLS1_2_VERSION) == 1 &&
                 SSL_CTX_set_cipher_list(context, "ECDHE+AESGCM:ECDHE+CHACHA20") == 1;
  for (const Certificate& authority : authorities)
    is_made = is_made && X509_STORE_add_cert(SSL_CTX_get_cert_store(context), authority.get()) == 1;
  if (!is_made) return openssl_failure("load the certificate authorities");
  SSL_CTX_set_verify(context, SSL_VERIFY_PEER, nullptr);
  SSL_CTX_set_options(context, SSL_OP_NO_RENEGOTIATION);
  // An intermediate authority, or the server's own certificate, may be trusted without its root.
  X509_VERIFY_PARAM_set_flags(SSL_CTX_get0_param(context), X509_V_FLAG_PARTIAL_CHAIN);
  return trust;
}

Result<HttpsChannel> HttpsChannel::begin(const HttpsTrust& trust, const std::string& host) {
  const OpenSslScope scope;
  HttpsChannel channel;
  channel.ssl_.reset(SSL_new(trust.get()));
  SSL* ssl = channel.ssl_.get();
  if (ssl == nullptr) return openssl_failure("start a connection");
  SSL_set_bio(ssl, BIO_new(BIO_s_mem()), BIO_new(BIO_s_mem()));
  SSL_set_hostflags(ssl, X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS);
  const bool is_named = X509_VERIFY_PARAM_set1_ip_asc(SSL_get0_param(ssl), host.c_str()) == 1 ||
                        (X509_VERIFY_PARAM_set1_host(SSL_get0_param(ssl), host.c_str(), 0) == 1 &&
                         SSL_set_tlsext_host_name(ssl, host.c_str()) == 1);
  if (!is_named || SSL_get_rbio(ssl) == nullptr || SSL_get_wbio(ssl) == nullptr)
    return openssl_failure("start a connection");
  SSL_set_connect_state(ssl);
  Bytes nothing;
  DQLITE_TRY(channel.decrypt({}, nothing));
  return channel;
}

// A call that needs more input has not failed. Neither has one that met the orderly end: the socket shows that, too.
Status HttpsChannel::outcome_of(int result) const {
  const int error = SSL_get_error(ssl_.get(), result);
  if (error == SSL_ERROR_NONE || error == SSL_ERROR_WANT_READ || error == SSL_ERROR_ZERO_RETURN)
    return Status::ok();
  if (const long verdict = SSL_get_verify_result(ssl_.get()); verdict != X509_V_OK) {
    return {Code::kRefused, std::string("the server's certificate is not accepted: ") +
                                X509_verify_cert_error_string(verdict)};
  }
  return {Code::kIo, "the TLS connection failed: " + newest_error()};
}

Status HttpsChannel::decrypt(ByteView wire, Bytes& plain) {
  const OpenSslScope scope;
  if ((SSL_get_shutdown(ssl_.get()) & SSL_RECEIVED_SHUTDOWN) != 0)
    return {Code::kIo, "the server sent data after the end of the TLS connection"};
  size_t size = 0;
  if (!wire.empty() && BIO_write_ex(SSL_get_rbio(ssl_.get()), wire.data(), wire.size(), &size) != 1)
    return openssl_failure("decrypt");
  if (!is_established_) {
    if (const int result = SSL_do_handshake(ssl_.get()); result != 1) return outcome_of(result);
    is_established_ = true;
  }
  uint8_t part[4096];  // on the stack, which may be a small one of the application
  while (SSL_read_ex(ssl_.get(), part, sizeof(part), &size) == 1)
    plain.insert(plain.end(), part, part + size);
  return outcome_of(0);
}

Status HttpsChannel::encrypt(ByteView plain, Bytes& wire) {
  const OpenSslScope scope;
  size_t size = 0;
  if (!plain.empty() && SSL_write_ex(ssl_.get(), plain.data(), plain.size(), &size) != 1)
    return {Code::kIo, "the TLS connection failed: " + newest_error()};
  BIO* output = SSL_get_wbio(ssl_.get());
  char* data = nullptr;
  const long pending = BIO_get_mem_data(output, &data);
  wire.insert(wire.end(), data, data + pending);
  (void)BIO_reset(output);
  return Status::ok();
}

}  // namespace dqlite::raft::tls
