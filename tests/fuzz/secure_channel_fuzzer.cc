// A TLS connection at each of its steps. The first byte says which flight is changed, and how: the other bytes
// replace it, or are laid over it. No plain text may come of them.
#include <unistd.h>

#include <cstdlib>
#include <filesystem>

#include "raft/tls/secure_channel.h"

using namespace dqlite;
using namespace dqlite::raft::tls;

namespace {

std::shared_ptr<Keyring> make_keyring() {
  const std::string path =
      std::filesystem::temp_directory_path() / ("fuzz-" + std::to_string(::getpid()) + ".key");
  if (!Credentials::write_cluster_key(path)) std::abort();
  const Result<std::shared_ptr<Keyring>> keyring = Keyring::open(path, Credentials::Use::kNode);
  std::filesystem::remove(path);
  return *keyring;
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  static const auto& keyring = *new auto(make_keyring());
  if (size == 0) return 0;
  SecureChannel connector(keyring, SecureChannel::Side::kConnector, "acceptor");
  SecureChannel acceptor(keyring, SecureChannel::Side::kAcceptor, "connector");
  const int changed = data[0] % 5;
  const bool replaces = data[0] >= 128;
  for (int flight = 0; flight <= changed + 1; flight++) {
    Bytes wire, plain;
    (void)(flight % 2 == 0 ? connector : acceptor).encrypt({}, wire);
    if (flight == changed) {
      if (replaces) wire.clear();
      wire.resize(std::max(wire.size(), size - 1));
      for (size_t i = 1; i < size; i++) wire[i - 1] ^= data[i];
    }
    (void)(flight % 2 == 0 ? acceptor : connector).decrypt(wire, plain);
    if (!plain.empty()) std::abort();
  }
  return 0;
}
