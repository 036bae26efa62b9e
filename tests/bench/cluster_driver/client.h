// One worker's connection to a measured system. An error that a retry cannot fix ends the process.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <vector>

namespace dqlite::bench {

// The values of the parameters $1 and $2.
using Keys = std::array<int64_t, 2>;

struct Failure {
  std::string message;  // empty if the statement succeeded
  bool may_be_committed = false;
};

class Client {
 public:
  virtual ~Client() = default;
  // Runs one of the statements that the client was created with. A failure ends the transaction.
  virtual Failure execute(size_t statement, const Keys& keys) = 0;
};

std::unique_ptr<Client> connect_to_sqlite(const std::string& uri, const std::vector<std::string>& statements);
std::unique_ptr<Client> connect_to_postgres(const std::string& connection_string,
                                            const std::vector<std::string>& statements);
// Each statement of this client is a Put of 100 bytes under the first key.
std::unique_ptr<Client> connect_to_etcd(int port);

}  // namespace dqlite::bench
