// Keys and certificates in a temporary folder, and two channels that talk over memory.
#pragma once

#include <ctime>
#include <functional>
#include <string>
#include <vector>

#include "raft/tls/secure_channel.h"
#include "tests/lib/temporary_directory.h"

namespace dqlite::raft::tls::fixtures {

constexpr time_t kHour = 3600;
constexpr time_t kDay = 24 * kHour;

// What a certificate says. Times are counted from the present.
struct Wanted {
  std::string names = "DNS:orders.example";
  std::string usage = "serverAuth,clientAuth";  // empty: no such extension
  time_t begin = -kDay;
  time_t end = 365 * kDay;
  bool is_authority = false;
};

class KeyFolder {
 public:
  [[nodiscard]] std::string path(const std::string& name) const { return directory_.path() + "/" + name; }
  [[nodiscard]] std::string read(const std::string& name) const;
  // Replaces the content of a file, which only its owner may read.
  void write(const std::string& name, const std::string& content) const;

  // Makes a cluster key, and returns its fingerprint.
  std::string make_key(const std::string& name) const;
  void make_client_key(const std::string& name, const std::string& cluster_key, Rights rights) const;
  // Makes a folder with tls.crt and tls.key. With the name of such a folder as `signer` it gets its chain and
  // ca.crt from there; without, the certificate signs itself.
  void make_folder(const std::string& name, const Wanted& wanted, const std::string& signer = "") const;
  // The authority outlives its certificates, so that it is never the first to expire.
  void make_authority(const std::string& name) const {
    make_folder(name, {.usage = "", .begin = -100 * kDay, .end = 1000 * kDay, .is_authority = true});
  }

  [[nodiscard]] std::shared_ptr<Keyring> open(const std::string& name) const;
  // Returns the message with which a node refuses the file or folder; empty if it does not.
  [[nodiscard]] std::string refusal_of(const std::string& name) const;

 private:
  TemporaryDirectory directory_{TemporaryDirectory::Place::kMemory};
};

// One side of a connection. Messages call the connector "10.0.0.9", and the acceptor "db1:9001".
struct ChannelEnd {
  ChannelEnd(const std::shared_ptr<Keyring>& keyring, SecureChannel::Side side,
             const ChannelOptions& options);

  Bytes output(ByteView text = {});
  void input(ByteView wire);

  SecureChannel channel;
  Bytes plain;     // all that has arrived
  Status failure;  // the first one
};

struct ChannelPair {
  ChannelPair(const std::shared_ptr<Keyring>& connector_keys, const std::shared_ptr<Keyring>& acceptor_keys,
              const ChannelOptions& options = {})
      : connector(connector_keys, SecureChannel::Side::kConnector, options),
        acceptor(acceptor_keys, SecureChannel::Side::kAcceptor, options) {}

  // Shakes hands. `on_the_way` gets each of the three flights, and may change it.
  void shake_hands(const std::function<void(Bytes&)>& on_the_way = [](Bytes&) {});
  // True if a message passes each way.
  bool talk();
  bool meet() {
    shake_hands();
    return talk();
  }

  ChannelEnd connector;
  ChannelEnd acceptor;
};

}  // namespace dqlite::raft::tls::fixtures
