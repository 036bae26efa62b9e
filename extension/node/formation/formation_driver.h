// Acts for the Formation of a node (formation.h). It steps that object under one mutex, and runs each effect outside the mutex, on
// the thread whose request needs it. Only the archive has a thread of its own, because its work may outlast every caller.
//
// Any thread, unless raft::FirstState says otherwise.
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <optional>
#include <thread>

#include "codec/base/threads/mutex.h"
#include "extension/node/formation/formation.h"
#include "extension/node/formation/founding_restore.h"
#include "extension/node/start/remembered_parameters.h"
#include "raft/recovery/first_state.h"
#include "vfs/replica/node_storage.h"

namespace dqlite::extension {

using formation::Formation;

class FormationDriver : public raft::FirstState {
 public:
  using Request = formation::Request;
  using Kind = Request::Kind;
  // Called without the mutex before each repetition of a request. An error ends the wait.
  using Update = std::function<Status(Request&)>;

  struct Parts {
    vfs::NodeStorage& storage;
    std::unique_ptr<FoundingRestore> restore;
    ParameterWriter& writer;
    std::string listen{};
    bool is_confined = false;  // see NodeSecurity
  };

  // The references in `parts` must outlive this object.
  FormationDriver(Parts parts, const formation::Start& start);
  ~FormationDriver() override { stop(); }

  // `node` must outlive all later calls.
  void begin(raft::Node& node);
  // Interrupts a restore, and refuses further foundings. `stop` also waits for the archive's thread.
  void cancel();
  void stop();

  // Runs the request to its end. Returns the refusal, the result of its last effect or, at `deadline`, the cause of its wait.
  Status run(Request request, Deadline deadline, const Update& update = {});
  // Founds a cluster of one, and returns when this node may write. Ok on a member. kNotLeader: another cluster has a
  // member at this address, or the archive has a cluster.
  Status found(Deadline deadline);
  // Joins the cluster at the addresses that the user has typed (raft::Node::join), and waits until a leader is known.
  Status join(const std::string& typed, Deadline deadline, bool is_parameter = false);
  // Takes `restore=` and `restore_from=` of an open.
  Status take_restore(const vfs::OpenRequest& open);

  // These never wait.
  [[nodiscard]] formation::Verdict admit(Kind kind);
  [[nodiscard]] bool is_serving() const { return summary().is_serving; }
  [[nodiscard]] Formation::Summary summary() const { return summary_; }
  // True while a caller, such as the first write, waits for this node to found a cluster.
  [[nodiscard]] bool has_founding_request() const { return founding_requests_ > 0; }
  // Returns why this node leads and does not commit, or an empty text.
  [[nodiscard]] std::string commit_obstacle();
  void note(formation::Event event);
  // Calls a const function of Formation.
  template <typename Query, typename... Arguments>
  [[nodiscard]] auto get(Query query, const Arguments&... arguments) {
    const MutexLock lock(mutex_);
    if (!is_serving()) observe();
    return std::invoke(query, formation_, arguments...);
  }

  // Events of the consensus, in their order. `tick` is also called once a second. They may block on the disk.
  void leadership_gained(raft::Term term);
  void leadership_lost();
  void tick();

  Result<raft::Index> poll() override;
  uint32_t feature_level() override { return parts_.restore->feature_level(); }
  Status prepare(const raft::ClusterId& cluster) override { return parts_.restore->prepare(cluster); }
  Status install() override;

 private:
  formation::Effect step(formation::Event event) DQLITE_REQUIRES(mutex_);
  void observe() DQLITE_REQUIRES(mutex_);
  [[nodiscard]] raft::Node* known_node();
  Status repeat(Request& request, Deadline deadline, const Update& update);
  std::optional<Status> perform_all(Request& request, Deadline& deadline) DQLITE_REQUIRES(mutex_);
  Status perform(const formation::Effect& effect, const Request& request, Deadline deadline)
      DQLITE_REQUIRES(mutex_);
  Status block_on(raft::Node& node, const formation::Effect& effect, const Request& request,
                  Deadline deadline) const;
  void ask_archive(const formation::Effect& effect) DQLITE_REQUIRES(mutex_);
  void run_background_effects();

  const Parts parts_;
  std::atomic<Formation::Summary> summary_{};
  std::atomic<int> founding_requests_{0};
  Mutex mutex_;  // never held over a disk or network call; taken after DatabaseDirectory::applying
  Condition changed_;
  Formation formation_ DQLITE_GUARDED_BY(mutex_);
  raft::Node* node_ DQLITE_GUARDED_BY(mutex_) = nullptr;
  raft::Term told_term_ DQLITE_GUARDED_BY(mutex_) = 0;   // in which the databases commit
  std::string restored_name_ DQLITE_GUARDED_BY(mutex_);  // see FoundingRestore::attempt
  std::thread archive_thread_ DQLITE_GUARDED_BY(mutex_);
};

// The name under which Formation::awaited_machines is remembered, and its value there.
constexpr const char* kAwaitedMachines = "awaited_machines";
std::string awaited_machines_text(size_t machines);
// Returns no addresses if the list is empty or invalid.
base::Addresses addresses_in(const std::string& list);

}  // namespace dqlite::extension
