// The value of --health-check, and one attempt to check it. No function blocks.
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "codec/base/net/socket_address.h"
#include "codec/base/status.h"
#include "extension/programs/common/outgoing_socket.h"

namespace dqlite::launcher {

struct HealthCheck {
  base::Address address;  // its host may be empty, and never leads to another machine
  std::string path{};     // of a GET; empty if only the port is checked

  // Reads [HOST:]PORT[/tcp], or an HTTP URL whose scheme and host may be missing. Returns kInvalid with a remedy.
  static Result<HealthCheck> parse(std::string_view text);
};

struct HealthResult {
  enum class Kind : uint8_t { kNotChecked, kPassed, kFailed };

  // What a failure says about the check. Only `dqlite-ctl setup` tells these apart.
  enum class Cause : uint8_t {
    kUnhealthy,     // the program is slow, or reports an error of its own
    kNoConnection,  // nothing listens there
    kRejected,      // the program does not accept this request, however healthy it is
  };

  static HealthResult failed(Cause cause, std::string failure) {
    return {Kind::kFailed, std::move(failure), cause};
  }

  Kind kind = Kind::kNotChecked;
  std::string failure{};  // empty except in kFailed
  Cause cause = Cause::kUnhealthy;
};

// Returns the addresses at which a program on this machine may have `address`, in the order in which they are tried, without those
// for which `is_excluded` is true. `own_host` is the node's, and may be empty.
base::SocketAddresses addresses_of_local_program(
    const base::Address& address, const std::string& own_host,
    const std::function<bool(const base::Address&)>& is_excluded = {});

class HealthAttempt {
 public:
  // Connects to the first of `addresses` that accepts.
  HealthAttempt(const HealthCheck& check, base::SocketAddresses addresses, Deadline now)
      : check_(check), untried_(std::move(addresses)), began_at_(now) {}

  // Returns kPassed or kFailed once, and kNotChecked before and afterwards.
  HealthResult advance(Deadline now);
  [[nodiscard]] bool has_ended() const { return stage_ == Stage::kFinished && !socket_; }
  [[nodiscard]] Deadline began_at() const { return began_at_; }

 private:
  enum class Stage : uint8_t { kConnecting, kConnected, kFinished };

  HealthResult connect(Deadline now);
  void read_answer();
  HealthResult judge_answer(Deadline now);
  [[nodiscard]] bool is_accepted(Deadline now);

  const HealthCheck& check_;
  base::SocketAddresses untried_;  // begins with the address of the socket
  const Deadline began_at_;
  std::optional<OutgoingSocket> socket_;
  Stage stage_ = Stage::kConnecting;
  bool has_searched_backlog_ = false;
  std::string answer_;  // its beginning
};

}  // namespace dqlite::launcher
