// The child process of `--forward`. It listens, holds connections and relays them, as the supervisor commands.
#pragma once

#include <chrono>
#include <cstdint>

#include "extension/launcher/single/forward_route.h"

namespace dqlite::launcher {

// After kStop, the relay exits within this time.
inline constexpr std::chrono::seconds kRelayDrainTime{2};

// One packet. Each command replaces all earlier ones.
struct RelayCommand {
  enum class Action : uint8_t {
    kFollow,
    kYield,  // closes the listener, answers with one byte, and connects to this machine's program
    kStop,
  };

  Action action = Action::kFollow;
  ForwardRoute route{};  // for kFollow

  static void fields(auto& m, auto& each) { each(m.action, m.route); }
};

// `supervisor` is the socket on which the commands arrive. All signals must be blocked.
[[noreturn]] void run_relay_process(int supervisor);

}  // namespace dqlite::launcher
