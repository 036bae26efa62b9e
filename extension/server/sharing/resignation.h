// Decides when a host gives the node to a guest although its process continues, and which guest may take it.
//
// 1. The host announces the cause in the generation file.
// 2. A guest that might do better volunteers there, and gets the best rank.
// 3. The host sees the volunteer, stops its node as at an orderly exit, and becomes a guest.
//
// Without a volunteer the host stays.
#pragma once

#include <array>
#include <chrono>
#include <cstdint>
#include <string>

#include "codec/base/clock.h"
#include "raft/node.h"

namespace dqlite::extension {

// Other versions read these numbers.
enum class ResignationCause : uint8_t {
  kNone,
  kNeverCalled,  // no other node has connected: either all are down, or they cannot reach this process
  kUnreachable,  // the other members run, and cannot reach this process
  kCannotServe,  // this process lacks memory, threads or descriptors for its guests
};
constexpr size_t kResignationCauses = 4;

ResignationCause resignation_cause(const raft::NodeStatus& status, bool refuses_guests);
// Returns the cause as a part of a message.
const char* describe(ResignationCause cause);

// True if this process might not have the host's fault. For a network fault it must be able to bind
// `listen` while the host listens there, which shows that it is in another network namespace.
bool might_do_better(ResignationCause cause, const std::string& listen);

// Keeps processes that all have the same fault from passing the node around without a pause. A process that
// has resigned neither volunteers nor resigns for that cause for a time, which doubles with each resignation.
class ResignationBackoff {
 public:
  static constexpr std::chrono::seconds kFirstPause{8};
  static constexpr int kMostDoublings = 7;

  void note_resignation(ResignationCause cause, Deadline now);
  [[nodiscard]] bool allows(ResignationCause cause, Deadline now) const;
  // True during the pause of any cause.
  [[nodiscard]] bool is_pausing(Deadline now) const;

 private:
  struct Pause {
    int doublings = 0;
    Deadline end = Deadline::min();
  };
  std::array<Pause, kResignationCauses> pauses_{};
};

}  // namespace dqlite::extension
