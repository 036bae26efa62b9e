// State machine whose state is a hash of everything applied, and the newest entry of each stream. A stream stands
// for a database. Each has its own file, which outlives the process and is checkpointed by itself.
#pragma once

#include <functional>
#include <map>
#include <set>

#include "raft/core/configuration.h"
#include "raft/core/random.h"
#include "raft/state_machine.h"
#include "tests/sim/invariant_checker.h"

namespace dqlite::raft::sim {

struct AppliedState {
  EntryId last;
  uint64_t hash = 0;
  std::map<uint64_t, EntryId> streams;
  uint64_t content = 0;     // of kLeasedStream
  uint64_t updated_by = 0;  // the write that left this content
  uint32_t feature_level = kFirstFeatureLevel;
  std::set<uint64_t> ended;  // streams
  // The stream of each database that was created again: the index of that entry. That of any other is its name.
  std::map<uint64_t, uint64_t> recreated;
};

// After its drop, this database is created again in a subdirectory.
constexpr uint64_t kTenantName = 3;

// State that outlives a process.
struct Storage {
  AppliedState checkpoint;                  // all files have the entries up to here
  std::map<uint64_t, EntryId> newer_files;  // by stream: the newest entry of each file that has more
};

class SimStateMachine final : public StateMachine {
 public:
  struct Events {
    std::function<void(const Entry&, ProposalId own)> applied;  // 0: it is not its own
    std::function<void(uint64_t write, Index)> own;             // this node's proposal took effect
    std::function<void(uint64_t write, const Status&)> dropped;
    std::function<void()> installed;
    std::function<void()> leadership_changed;
    std::function<void()> checkpoint_requested;
  };

  // `snapshot_bytes`: the size of every snapshot, whatever it holds.
  SimStateMachine(Storage& storage, InvariantChecker& checker, Random& random, size_t snapshot_bytes,
                  Events events)
      : storage_(storage),
        checker_(checker),
        random_(random),
        snapshot_bytes_(snapshot_bytes),
        events_(std::move(events)),
        state_(storage.checkpoint) {}

  // --- StateMachine ---
  Status apply(const Entry& entry, std::optional<ProposalId> own) override;
  void leadership_gained(Term term) override { lead(term); }
  void leadership_lost() override { lead(0); }
  void proposal_dropped(ProposalId id, const Status& reason) override { events_.dropped(id, reason); }
  void poisoned(const Status&) override { lead(0); }
  EntryId durable_point() override { return storage_.checkpoint.last; }
  void request_checkpoint(Index) override { events_.checkpoint_requested(); }
  EntryId newest_held() override;
  Result<std::unique_ptr<SnapshotSource>> open_snapshot(EntryId log_start) override;
  Result<std::unique_ptr<SnapshotSink>> begin_install(EntryId last, uint64_t size_bytes) override;

  void discard_kept_install() override {}
  void inquire(Bytes, std::function<void(Result<Bytes>)>) override {}

  // Called if the log was damaged, and may begin again below the state.
  void expect_replay() { is_replayed_ = true; }
  // Checkpoints one database, and leaves the durable point where it is.
  void update_file(uint64_t stream);
  // Checkpoints each database except `blocked`. Returns true if the durable point has moved.
  bool checkpoint(uint64_t blocked = 0);
  // Returns the newest entry that readers of a database see, which comes from its file or from the replay.
  [[nodiscard]] EntryId shown(uint64_t stream) const;
  [[nodiscard]] const AppliedState& state() const { return state_; }
  [[nodiscard]] EntryId newest(uint64_t stream) const;
  // Returns the stream of the newest database of that name, which may have been dropped.
  [[nodiscard]] uint64_t stream_of(uint64_t name) const;
  // Term in which it may write, or 0.
  [[nodiscard]] Term leads() const { return leads_; }
  // Makes that many of a thousand installs find no space.
  void set_full_installs(uint64_t per_thousand) { full_installs_ = per_thousand; }

 private:
  class Source;
  class Sink;

  void store(const AppliedState& state);
  void lead(Term term);
  void configure(const Entry& entry);
  void check_second_voter(EntryId entry, const Configuration& next);
  void create(EntryId entry, uint64_t name);
  void drop(EntryId entry, uint64_t stream);
  void update(EntryId entry, const Write& write);

  Storage& storage_;
  InvariantChecker& checker_;
  Random& random_;
  const size_t snapshot_bytes_;
  const Events events_;
  AppliedState state_;
  Configuration members_;  // empty until this process applies a configuration, and after a snapshot
  Term leads_ = 0;
  bool is_replayed_ = false;
  uint64_t full_installs_ = 0;
};

}  // namespace dqlite::raft::sim
