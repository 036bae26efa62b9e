// Machine of the simulation: a disk that outlives every process on it, and at most one process.
//
// A process ends as real ones do: killed, by a power failure (which leaves any part of what was not synced),
// in the middle of a write or of a recovery, or in good order. The host judges what the process reports at
// its end and at its next start: recovery may fail only on a damaged disk, and a node may be poisoned only if
// its disk failed.
#pragma once

#include <algorithm>
#include <memory>
#include <optional>

#include "raft/recovery/member_files.h"
#include "tests/lib/fault_file_system.h"
#include "tests/sim/freshness_checker.h"
#include "tests/sim/lock_checker.h"
#include "tests/sim/sim_network.h"
#include "tests/sim/sim_state_machine.h"
#include "tests/sim/unchanged_checker.h"

namespace dqlite::raft::sim {

class SimProcess;

struct World {
  explicit World(uint64_t seed)
      : random(seed), trace(timeline), checker(trace), network(timeline, trace, counters, seed ^ 0x6e6574) {}

  Timeline timeline;
  Random random;
  Counters counters;
  Trace trace;
  InvariantChecker checker;
  LockChecker locks{checker, timeline, counters};
  FreshnessChecker freshness{checker, timeline};
  UnchangedChecker unchanged{checker, timeline};
  SimNetwork network;
  Micros suspended = 0;  // has passed on the boot clocks, but not on the timeline
  uint64_t next_generation = 1;
  uint64_t next_lease = 1;
};

// Speed of a host's parts. An action takes up to twice the time given here, and one in a hundred ten times as
// long.
struct HostPlan {
  Micros loop = 20;
  Micros disk = 500;                   // of the log writer
  Micros apply = 100;                  // of the applier
  Micros read = 500;                   // of the reader
  uint64_t clock_per_thousand = 1000;  // rate of its clock; 1000: true time
  uint64_t full_installs = 0;          // share of installs that find no space, per thousand
  size_t snapshot_bytes = 100;
  bool is_older_version = false;                      // which neither sends nor takes proposals under a lease
  uint32_t supported_level = kSupportedFeatureLevel;  // the feature level of its version
  // The clock of the read leases runs on while the host is paused or suspended, and never jumps.
  uint64_t boot_clock_per_thousand = 1000;
};

constexpr char kPreviousRelease[] = "0.37.0";

// The rates of two clocks that differ by as much as the margin of a read lease covers.
constexpr uint64_t kSlowestBootClock = 889;
constexpr uint64_t kFastestBootClock = 1111;

// What makes one host slower than its plan says. The first three times are added to each action.
struct Slowness {
  Micros disk = 0;
  Micros apply = 0;
  Micros link = 0;   // in each direction
  Micros pause = 0;  // at the start of each `pause_period`, as under a CPU quota
  Micros pause_period = 0;
};

class SimHost {
 public:
  // `seed`: the host's own, so that what happens to one host does not change the choices of another.
  SimHost(World& world, int number, uint64_t seed, const NodeOptions& options);
  ~SimHost();

  enum class End : uint8_t { kKill, kPowerLoss };
  enum class FileLoss : uint8_t { kDeleted, kEmptied, kFlipped, kReverted, kUnreadable, kEnd };

  // --- becoming a member ---
  void found(const ClusterId& cluster, bool adopted);
  // Asks `target` until the host is a member, over as many processes as that takes.
  void join(const std::string& target);

  // --- processes ---
  // False: the process does not come up now (see `is_lost`).
  bool start();
  // `in_the_middle`: the work that is due is begun and cut off.
  void end(End how, bool in_the_middle);
  void stop_in_order();
  // Ends the process without a hand-over, and starts the next one a moment later, as when a guest takes over.
  void replace_process(bool in_order);
  // Kills the process, and installs a version that supports this feature level. Does nothing if that version would
  // refuse the directory.
  void change_version(uint32_t supported_level);
  void pause() { is_paused_ = true; }
  void resume();
  void move_to(const std::string& place) { next_address_ = place; }

  [[nodiscard]] int number() const { return number_; }
  [[nodiscard]] SimProcess* process() const { return process_.get(); }
  [[nodiscard]] bool is_up() const { return process_ != nullptr; }
  [[nodiscard]] bool is_paused() const { return is_paused_; }
  [[nodiscard]] bool is_running() const { return is_up() && !is_paused_; }
  // True if the node found damage that it cannot repair, and takes no part any more.
  [[nodiscard]] bool is_lost() const { return is_lost_; }
  [[nodiscard]] bool is_stopping() const { return is_stopping_; }
  // True from the damage to the end of its repair.
  [[nodiscard]] bool is_damaged() const { return is_damaged_ || is_restored_; }
  // Called by a process whose vote is not suspended: its log is sound, or no other member has told it yet that it is
  // not.
  void note_sound(Index committed);
  void note_vote_suspended();
  [[nodiscard]] bool is_member() const { return identity.node_id != 0; }
  // True for each older version. It announces kPreviousRelease, takes no shortcut, and lacks rule 9 of the read leases.
  [[nodiscard]] bool runs_previous_release() const {
    return plan.is_older_version || plan.supported_level < kSupportedFeatureLevel;
  }

  // --- faults ---
  // Flips one bit of a segment that is not among the newest. False: there is none.
  bool flip_bit();
  // False if a failed write may have torn a file already.
  [[nodiscard]] bool may_lose_file() const;
  // Kills the process and damages one file. `kReverted` takes the content of the last `take_snapshot`.
  void lose_file(const std::string& path, FileLoss loss);
  void fail_disk_at(uint64_t call);
  void fill_disk();
  void empty_disk();
  [[nodiscard]] bool has_full_disk() const { return is_full_; }
  void hang_disk(Micros duration);
  // Replaces the previous slowness, and outlives the process.
  void slow_down(const Slowness& slowness);
  // Copies everything that outlives a process, while the process runs.
  void take_snapshot();
  [[nodiscard]] bool may_be_restored() const;
  // Ends the process and puts the copy back.
  void restore();
  // Called when no other host has what this one confirmed behind this entry.
  void give_up_behind(Index last) { confirmed_to_ = std::min(confirmed_to_, std::max<Index>(last, 1)); }
  // Cuts the next start off at that call to the disk.
  void crash_next_start(uint64_t call) { crash_start_at_ = call; }

  // Runs the event on this host after `delay`: not while it is paused, and not if that process has ended.
  void schedule(Micros delay, uint64_t generation, std::function<void()> event);
  [[nodiscard]] Micros latency(Micros usual);
  [[nodiscard]] Micros disk_latency();
  [[nodiscard]] Micros apply_latency() { return latency(plan.apply) + slowness_.apply; }
  [[nodiscard]] Deadline boot_time() const;
  [[nodiscard]] Micros true_time_of(Deadline boot_time) const;
  // Checks that a copy of the disk, as a power failure would leave it, holds all that `log` says is durable.
  void prove_durable(const Log& log);

  World& world;
  Random random;
  HostPlan plan;
  NodeOptions options;
  bool may_vote = !options.replica.is_standby;  // false for a replica that no operator has promoted

  // --- what outlives a process ---
  FaultDisk disk;
  Identity identity;
  std::string address;
  std::map<uint64_t, uint64_t> peer_boots;
  Storage storage;
  uint32_t directory_level = kFirstFeatureLevel;
  std::string join_target;   // while it joins
  std::string lock_history;  // LockHistory::text

 private:
  friend class SimProcess;
  struct Snapshot {
    std::unique_ptr<FaultDisk> disk;
    Identity identity;
    std::string address;
    std::map<uint64_t, uint64_t> peer_boots;
    Storage storage;
    uint32_t directory_level;
  };
  void run(uint64_t generation, const std::function<void()>& event);
  void repeat_pause(uint64_t slowdown);
  Status open_process();
  void judge_lost_file(const MemberFiles& files);
  Status judge_start(const Status& status);
  Status judge_damage(const MemberFiles& files);
  [[nodiscard]] bool may_be_poisoned(const Status& reason) const;

  const int number_;
  std::string next_address_;
  std::unique_ptr<SimProcess> process_;
  std::vector<std::unique_ptr<SimProcess>> ended_;  // may still be on the stack
  std::vector<std::pair<uint64_t, std::function<void()>>> deferred_;
  bool is_paused_ = false;
  bool is_lost_ = false;
  bool is_damaged_ = false;
  std::optional<Snapshot> snapshot_;
  bool is_restored_ = false;
  bool is_told_ = false;                    // other members have told it
  Index confirmed_to_ = 0;                  // last entry that it confirmed before it was restored
  bool is_found_ = false;                   // the damage was found, and is being repaired
  std::optional<EntryId> end_before_loss_;  // of the Raft log, from `lose_file` until the next start
  bool is_stopping_ = false;
  bool has_successor_ = false;
  bool is_full_ = false;
  bool disk_failed_ = false;  // since the process started
  uint64_t crash_start_at_ = 0;
  Micros disk_hangs_until_ = 0;
  Slowness slowness_;
  uint64_t slowdowns_ = 0;  // the calls of `slow_down`
};

}  // namespace dqlite::raft::sim
