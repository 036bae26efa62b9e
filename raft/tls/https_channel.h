// The client's side of a TLS connection to a web server, over memory: TLS 1.2 or later, with the server's name checked.
//
// The owner passes in what has arrived, and sends what `encrypt` gives it. Failures are final: kRefused if the server's
// certificate is not accepted, else kIo. One thread at a time; no call blocks.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "codec/bytes.h"
#include "raft/tls/openssl.h"

namespace dqlite::raft::tls {

// The authorities that channels trust. Any thread.
using HttpsTrust = std::shared_ptr<ssl_ctx_st>;
Result<HttpsTrust> make_https_trust(const std::vector<Certificate>& authorities);

class HttpsChannel {
 public:
  // `host` is a name or a numeric address.
  static Result<HttpsChannel> begin(const HttpsTrust& trust, const std::string& host);

  [[nodiscard]] bool is_established() const { return is_established_; }
  // Appends the plain text. Before a failure it may append something, too.
  Status decrypt(ByteView wire, Bytes& plain);
  // Appends the messages of TLS itself, and then `plain`, which must be empty until the channel is established.
  Status encrypt(ByteView plain, Bytes& wire);

 private:
  [[nodiscard]] Status outcome_of(int result) const;

  Owned<ssl_st> ssl_;
  bool is_established_ = false;
};

}  // namespace dqlite::raft::tls
