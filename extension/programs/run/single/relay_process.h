// The child process of `--forward`. It listens, holds connections and relays them, as the supervisor commands.
#pragma once

#include <chrono>
#include <cstdint>
#include <string>
#include <vector>

#include "extension/programs/common/forward_route.h"

namespace dqlite::launcher {

// After kStop, the relay exits within this time.
inline constexpr std::chrono::seconds kRelayDrainTime{2};

// One packet. Each command replaces all earlier ones.
struct RelayCommand {
  enum class Action : uint8_t {
    kFollow,
    kYield,  // like kFollow, but is confirmed once the listeners of the shared ports are closed
    kStop,
  };

  Action action = Action::kFollow;
  std::vector<ForwardRoute> routes{};  // one for each rule, except in kStop

  static void fields(auto& m, auto& each) { each(m.action, m.routes); }
};

// One packet from the relay, after kYield or if the problem has changed.
struct RelayReport {
  bool has_yielded = false;
  std::string problem{};  // of the first port that has one

  static void fields(auto& m, auto& each) { each(m.has_yielded, m.problem); }
};

// `supervisor` is the socket for both kinds of packets. All signals must be blocked. With --files, the answers of a program on this
// machine wait for the base::FileBarrier at `barrier_path`, which is otherwise empty.
[[noreturn]] void run_relay_process(int supervisor, const std::vector<ForwardRule>& rules,
                                    const std::string& barrier_path);

}  // namespace dqlite::launcher
