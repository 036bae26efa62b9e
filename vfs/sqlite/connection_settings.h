// The parameters of one connection, as its open has given them and its pragmas have changed them since. The parts of a Connection
// refer to this object and keep no copies.
//
// Called on the connection's thread. Any thread may read the path of the request, which never changes.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <utility>

#include "codec/options/parameters.h"
#include "vfs/options/open_request.h"

namespace dqlite::vfs {

// Frame numbers in the private wal-index begin again from 1 when this many frames are in the file. The numbers have 32
// bits, and each 4096 of them take another region of memory [V-D2].
constexpr uint64_t kRenumberAfter = 32768;

// The least default of `idle` for a connection whose statements may go unnoticed (ActivityProbe).
constexpr int kUnobservedIdleMs = 600'000;

struct ConnectionOptions {
  int timeout_ms = 5000;   // timeout of COMMIT, of founding a cluster, and of catching up
  uint32_t page_size = 0;  // wanted for a database without pages; 0: SQLite chooses
  // The limit for the pages that a transaction changes in this database.
  uint64_t max_transaction_mb = parameter::kMaxTransaction.default_amount;
  uint64_t renumber_after = kRenumberAfter;
  int host_idle_ms = parameter::kIdle.default_amount;  // the host's `idle` at the time of the open
  // Replaces `timeout_ms` for COMMIT, and for the waits of a write and of a read for a leader.
  int write_timeout_ms = timeout_ms;
};

class ConnectionSettings {
 public:
  ConnectionSettings(const ConnectionOptions& options, OpenRequest request)
      : options_(options), request_(std::move(request)) {}

  [[nodiscard]] const ConnectionOptions& options() const { return options_; }
  // Returns the request with which a forked child opens the database again.
  [[nodiscard]] const OpenRequest& request() const { return request_; }
  [[nodiscard]] ReadMode read_mode() const { return request_.read_mode; }
  // True if the program has chosen a `timeout`.
  [[nodiscard]] bool has_own_timeout() const { return request_.parameters.timeout_ms.has_value(); }
  // Returns the idle timeout of a write transaction on a follower, or nothing if that of the host applies. `is_observed` is true if
  // an ActivityProbe sees the statements of the connection.
  [[nodiscard]] std::optional<int> idle_ms(bool is_observed) const;

  // Changes `read`, `timeout` or `idle`. No transaction may be open. kInvalid: the message says what is expected, and nothing has changed.
  Status set(const parameter::Declaration& declared, const std::string& typed);

 private:
  ConnectionOptions options_;
  OpenRequest request_;
  std::optional<int> own_idle_ms_ = request_.parameters.values.amount(parameter::kIdle);
};

}  // namespace dqlite::vfs
