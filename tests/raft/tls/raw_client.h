// A TLS client over memory that can do what a SecureChannel never would.
#pragma once

#include <openssl/ssl.h>

#include <functional>
#include <string>

#include "tests/raft/tls/key_folder.h"

namespace dqlite::raft::tls::fixtures {

class RawClient {
 public:
  // `folder` has its certificate and key. `prepare` may change the settings.
  explicit RawClient(
      const std::string& folder, const std::function<void(SSL_CTX*)>& prepare = [](SSL_CTX*) {});

  [[nodiscard]] SSL* ssl() const { return ssl_.get(); }
  // Passes bytes both ways until neither side has more to say.
  void exchange_with(ChannelEnd& acceptor);
  Bytes output();
  // Returns the client's `number`th record after the handshake, without content.
  [[nodiscard]] Bytes empty_record(uint8_t number) const;

 private:
  Owned<SSL_CTX> context_;
  Owned<SSL> ssl_;
  Bytes secret_;  // from which the keys of its records come
};

}  // namespace dqlite::raft::tls::fixtures
