// One worker's connection to a measured system. An error that a retry cannot fix ends the process.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

namespace dqlite::bench {

// The values of the parameters $1 to $9, or the columns of a row. Every column is converted to an integer.
using Values = std::vector<int64_t>;
using Rows = std::vector<Values>;

struct Failure {
  std::string message;  // empty if the statement succeeded
  bool may_be_committed = false;
};

// Both SQL clients accept the same statements: SQLite's omits `FOR UPDATE`, and PostgreSQL's omits `IMMEDIATE`.
class Client {
 public:
  virtual ~Client() = default;
  // Runs a statement, and appends its result to `rows` unless that is null. A failure ends the transaction.
  // The statement is prepared at its first use, unless the client was created with it.
  virtual Failure execute(const std::string& sql, const Values& values, Rows* rows) = 0;
};

std::unique_ptr<Client> connect_to_sqlite(const std::string& uri, const std::vector<std::string>& statements);
std::unique_ptr<Client> connect_to_postgres(const std::string& connection_string,
                                            const std::vector<std::string>& statements);
// Each statement of this client is a Put of 100 bytes under the first value.
std::unique_ptr<Client> connect_to_etcd(int port);

}  // namespace dqlite::bench
