// Tells the consensus about the plain files that this machine had before its cluster, and runs the thread that surveys them
// (data_survey.h) and adopts them on request (reserved_files.h).
//
// The thread has work only while the node starts or joins, or names are reserved. Any thread, unless raft::LocalData says otherwise.
#pragma once

#include <functional>
#include <optional>

#include "codec/base/threads/worker.h"
#include "extension/node/formation/formation_driver.h"
#include "extension/node/import/data_survey.h"
#include "extension/node/import/reserved_files.h"
#include "raft/bootstrap/local_data.h"
#include "vfs/sqlite/adopter.h"

namespace dqlite::extension {

class ExistingData : public raft::LocalData {
 public:
  struct Parts {
    raft::Node* node = nullptr;
    vfs::Adopter* adopter = nullptr;
    vfs::StrayFiles* strays = nullptr;
    int timeout_ms = 0;
    bool may_call_sqlite = false;  // true if a thread of the node may
  };

  // The references must outlive this object.
  ExistingData(vfs::DatabaseDirectory& databases, vfs::Replicator& replicator, FormationDriver& formation);
  ~ExistingData() override { stop(); }

  // Called before the consensus is opened.
  Status load() { return sync_.load(); }
  // `notify` runs on the reader thread before this node joins, or founds the cluster of a list, while its files are unchanged.
  void before_membership(std::function<void()> notify) { before_membership_ = std::move(notify); }
  // With `awaits_open`, the node neither founds nor joins before `note_open` with `may_begin`, because that open selects a file.
  void begin(const Parts& parts, bool awaits_open);
  // Blocks on the cluster if the database has no pages.
  void note_open(const vfs::OpenRequest& request, bool may_begin);
  // Keeps the members from using the database as an empty one if this node fails during its adoption. Blocks on the cluster.
  void reserve_for_adoption(const std::string& name);
  // A node that is asked to restore comes before machines without selected files, because only the founder restores.
  void set_restores(bool restores) { survey_.set_restores(restores); }
  // Waits for the thread. Called after the consensus has stopped.
  void stop();

  // Ends a member's wait for the files of machines that have never joined. Returns true if there were any.
  bool release_missing_machines();
  // True if the cluster has refused this node because of its directory (guessed_directory.h).
  [[nodiscard]] bool was_refused() const { return get(&Shared::was_refused); }
  // True if another new machine has a file with the name of a selected one, so that a user may have to choose.
  [[nodiscard]] bool has_shared_names() const { return get(&Shared::has_shared_names); }
  // True if several new machines have this name, and their files are neither chosen nor known to be equal.
  [[nodiscard]] bool is_undecided(const std::string& name);
  // See DataSurvey.
  [[nodiscard]] bool has_selected_files() { return survey_.has_selected_files(); }
  [[nodiscard]] Reservations& reserved_names() { return reservations_; }
  [[nodiscard]] ReservedFiles& reserved_files() { return reserved_files_; }

  raft::SharedSummary summary() override;
  void note_comparison(const raft::DataComparison& comparison) override;
  std::optional<Bytes> introduction(bool was_left_out) override;
  void not_admitted() override { set(&Shared::was_refused, true); }
  Status admit(ByteView introduced) override;
  SharedBytes reservations() override { return reservations_.encode(); }
  Status reserve(const std::vector<raft::MachineData>& machines) override;
  Status receive_reservations(const SharedBytes& encoded) override;

 private:
  struct Introduction;
  struct Shared {
    Parts parts;
    std::optional<Bytes> guess;  // see guessed_directory.h; unset before the first open
    uint64_t spread_round = 0;   // the last that was offered to all members
    bool was_refused = false;
    bool has_shared_names = false;
    bool is_summary_wanted = false;
    bool must_announce = false;
    // False on a founder without a list until it has announced its files, which the first request to join makes it do.
    bool are_reservations_complete = false;
  };

  template <typename Field>
  [[nodiscard]] Field get(Field Shared::*field) const {
    const MutexLock lock(mutex_);
    return shared_.*field;
  }
  template <typename Field, typename Value>
  void set(Field Shared::*field, const Value& value) {
    const MutexLock lock(mutex_);
    shared_.*field = value;
  }

  [[nodiscard]] raft::Index last_drop() { return databases_.catalog().last_drop().index; }
  [[nodiscard]] bool is_search_incomplete();
  void report_unreadable_directory();
  bool add_files(Introduction& own);
  Status compare_files(const Introduction& other);
  Status admit_files(const Introduction& other);
  void note_members_open(const vfs::OpenRequest& request);
  bool announce_name(const std::string& name);
  void wake();
  Deadline work();
  Deadline survey(const Parts& parts);
  void update_reservations(raft::Node& node);
  void expect_announcement();
  void announce_own_files(const raft::NodeStatus& status);
  void list_remaining_files(const raft::NodeStatus& status);

  vfs::DatabaseDirectory& databases_;
  vfs::Replicator& replicator_;
  FormationDriver& formation_;
  std::function<void()> before_membership_;
  DataSurvey survey_;
  DataSurvey remaining_;  // of a member, because the join has cancelled `survey_`
  Reservations reservations_;
  ReservationSync sync_;
  ReservedFiles reserved_files_;
  Deadline next_update_{};                       // these six belong to the thread
  std::pair<raft::Index, uint64_t> updated_at_;  // the applied index, and the version of the reservations
  raft::Index known_drop_ = 0;
  Deadline next_listing_{};
  size_t databases_at_listing_ = 0;
  std::string reported_failure_;

  mutable Mutex mutex_;
  Shared shared_ DQLITE_GUARDED_BY(mutex_);
  std::set<std::string> undecided_ DQLITE_GUARDED_BY(mutex_);
  base::Worker worker_{"dqlite-existing", [this] { return work(); }};
};

}  // namespace dqlite::extension
