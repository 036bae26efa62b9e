// The child process of `--forward`. It listens, holds connections and relays them, as the supervisor commands.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "extension/programs/common/forward_route.h"

namespace dqlite::launcher {

// One packet. Each command replaces all earlier ones.
struct RelayCommand {
  enum class Action : uint8_t {
    kFollow,
    kYield,  // like kFollow, but is confirmed once the listeners of the shared ports are closed
    kStop,   // is confirmed with the returned connections; the relay exits when it has no others left
  };

  Action action = Action::kFollow;
  std::vector<ForwardRoute> routes{};  // one for each rule, except in kStop
  std::vector<uint64_t> returned{};    // as in LockView
  std::string key_path{};              // empty if no connection needs TLS

  static void fields(auto& m, auto& each) { each(m.action, m.routes, m.returned, m.key_path); }
};

struct RelayState {
  std::string problem{};         // of the first port that has one
  std::string listen_problem{};  // of the key, or of the first port that cannot be bound
  std::string waits{};           // of all ports
  bool has_settled = false;      // true if the program stops, and all ports have settled

  bool operator==(const RelayState&) const = default;
  static void fields(auto& m, auto& each) { each(m.problem, m.listen_problem, m.waits, m.has_settled); }
};

// One packet from the relay, after kYield and kStop, or if its state has changed.
struct RelayReport {
  bool is_confirmation = false;
  RelayState state{};
  std::vector<uint64_t> returned{};

  static void fields(auto& m, auto& each) { each(m.is_confirmation, m.state, m.returned); }
};

// `supervisor` is the socket for both kinds of packets. All signals must be blocked. With --files, the answers of a program on this
// machine wait for the base::FileBarrier at `barrier_path`, which is otherwise empty. `directory` is that of the node's databases.
[[noreturn]] void run_relay_process(int supervisor, const std::vector<ForwardRule>& rules,
                                    const std::string& directory, const std::string& barrier_path);

}  // namespace dqlite::launcher
