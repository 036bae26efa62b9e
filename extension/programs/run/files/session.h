// What the process that keeps the files has open, on a waiting machine and on the holder alike. One thread.
#pragma once

#include <memory>
#include <optional>
#include <string>

#include "codec/base/io/node_names.h"
#include "codec/file_store.h"
#include "extension/programs/common/library_call.h"
#include "extension/programs/common/users.h"
#include "extension/programs/files/waiter/mirror.h"
#include "extension/programs/run/unit/unit_inputs.h"

namespace dqlite::launcher::files {

// Whether the file of --database is stored page by page, in place of being a database of the node.
enum class Paging : uint8_t {
  kOff,
  kPreferred,  // unless the cluster replicates it; nothing is refused, as with --allow-unreplicated
  kRequired,
};

struct FilesTask {
  Selection selection;
  std::string lock;
  std::string directory;  // of the node
  std::string database;   // the value of --database
  std::string extension;
  std::chrono::milliseconds takeover{};
  Paging paging = Paging::kOff;
  bool selects_subdirectories = false;
  std::vector<std::string> accepted_losses{};  // the absolute paths of --accept-loss
  std::optional<Credentials> user{};  // set if the process for the files needs another user than the launcher
  bool keeps_output_local = false;    // see output_files.h
  UnitInputs inputs{};

  // Returns the directory of --database, without links. It is the node's unless the database is stored page by page.
  [[nodiscard]] std::string database_directory() const;
  [[nodiscard]] std::string state_path(const char* ending) const {
    return codec::files_state_path(directory, lock, ending);
  }
  // Fails if a link of the node's user would lead root's writes elsewhere.
  [[nodiscard]] Result<Directory> open_state_directory() const {
    return Directory::open(directory + base::kFilesStateDirectory);
  }
  [[nodiscard]] DeletedFiles deleted_files() const {
    return DeletedFiles(directory + base::kFilesDeletedDirectory);
  }
};

// The supervisor sends this byte to the holder when it starts the program again. Any other byte ends the run.
inline constexpr char kProgramRestarted = 'r';

// One packet to the supervisor.
struct FilesReport {
  bool is_ready =
      false;  // to get the lock or, on the holder, to start the program and later to release the lock
  std::string obstacle{};
  bool is_source = false;  // true if this machine is to provide the first content
  bool is_fatal = false;   // true if the launcher must exit, because only other options remove the obstacle
  bool wants_restart = false;       // true if the holder has an order that needs a takeover
  bool has_replaced_input = false;  // true if a waiter's last update has changed one of FilesTask::inputs

  static void fields(auto& m, auto& each) {
    each(m.is_ready, m.obstacle, m.is_source, m.is_fatal, m.wants_restart, m.has_replaced_input);
  }
  bool operator==(const FilesReport&) const = default;
};

// Loads the extension as a guest of the node. Changes the environment. Must be called before a session is opened.
Status load_extension_for_files(const FilesTask& task, const codec::Fence& fence);

class Session {
 public:
  // Returns kPoisoned if the cluster replicates a database that must be stored page by page.
  static Result<std::unique_ptr<Session>> open(const FilesTask& task);

  [[nodiscard]] Store& store() { return store_; }
  [[nodiscard]] Tree& tree() { return *tree_; }
  [[nodiscard]] AppliedState& applied() { return applied_; }

  Result<codec::FilesFacts> facts();
  [[nodiscard]] const codec::FilesDetails& details() const { return details_; }
  // Also tells the tree the node's secrets.
  Status refresh_details();
  // Asks the other members. Returns those that have no launcher and have brought no database, or none after a failure.
  std::vector<uint64_t> plain_members();
  // Returns when this node has all that the cluster has committed.
  [[nodiscard]] Status await_current() const;
  // Runs a Mirror, and prints what it keeps, undoes, moves aside or ignores.
  Result<Plan> update_files(Comparison comparison, const std::set<std::string>& shared_prefixes = {},
                            const std::function<void()>& before_long_work = {},
                            const Tree::VisitDirectory& watch_directory = {});
  // True if no other machine has run the program since this one.
  Result<bool> is_last_holder(const Head& head);
  // Like `is_last_holder`, but all marked paths must exist too. The selected directories need not contain them.
  Result<bool> has_marked_paths(const Head& head);
  // True if the run no longer has the lock, as far as the node knows.
  Result<bool> has_ended(const RunId& run);
  // Carries out --accept-loss. A waiter does so only for paths that are marked.
  Status accept_losses(bool is_holder);

  // True if the operator has run `dqlite-ctl files choose` on this machine.
  [[nodiscard]] bool is_chosen() const;
  void forget_choice() const;
  // Returns why this launcher cannot use the stored files, if their selection differs.
  Status check_selection(const Head& head);
  // True if the operator has run `dqlite-ctl files choose --force` on this machine, a short time ago and for this very head.
  [[nodiscard]] bool is_forced(const Head& head) const;
  // Returns why this machine's files must not replace the stored ones, whose selection differs unless `is_forced`.
  Status check_replacement(const Head& head);
  // Returns the options with which dqlite-ctl finds this lock and this node.
  [[nodiscard]] std::string command_options() const;
  [[nodiscard]] std::string choose_command(const std::vector<std::string>& paths = {}) const;
  // Returns the value for Head::selection.
  [[nodiscard]] std::string selection_text() const;

  // --- the order of `dqlite-ctl files choose PATH...` (session_orders.cc) ---

  // Takes a new order, and ends one that has expired or cannot be carried out. Returns true if the order has changed. Needs a head.
  Result<bool> refresh_order();
  [[nodiscard]] bool has_order() const { return order_id_ != 0; }
  // Does nothing without an order. `epoch` is that of the run that has published the files.
  void end_order(const Status& outcome, uint64_t epoch = 0);
  // Orders a switchover to this machine, and waits for it for a while.
  Status ask_for_lock();
  // Keeps AppliedState::tree_description current. Best effort.
  void describe_tree();

  // --- databases that are stored page by page (session_pages.cc) ---

  // Returns the key of --database if that file is stored in this form at any size, and otherwise an empty text.
  [[nodiscard]] std::string program_database_key() const;
  // True if --database selects a directory, and the node would adopt this file in it.
  [[nodiscard]] bool is_for_node(const std::string& key) const;
  // Returns the key that --database has or would have if that file is not stored in this form, and otherwise an empty text.
  [[nodiscard]] std::string unpaged_database_key() const;
  Result<NamedDatabase> named_database();
  // Tells the node their names (codec/node/paged_databases.h). Needs a head.
  Status list_paged_databases();
  // Called by a waiter. Fails while the program's database has left this form, and another machine has not adopted it yet.
  Status check_adopted();
  // Fails if the operator has begun to convert the program's database, and has not chosen the files yet.
  [[nodiscard]] Status check_conversion() const;
  // Raises the feature level if all nodes support pages. Cheap after a success, and for some seconds after a failure. Must be called
  // outside a transaction.
  Status enable_pages();

 private:
  Session(const FilesTask& task, SqlDatabase database, AppliedState applied)
      : task_(task), database_(std::move(database)), applied_(std::move(applied)) {}

  Result<std::vector<std::string>> list_databases();
  Status classify_reserved_names();
  // A failed call is kBusy, because the node's process may be restarting.
  template <typename Answer>
  Result<Answer> ask_node(const library::FilesFunction<Answer>& function) {
    const admin::Request<Answer> request = function(task_.directory, task_.lock);
    const Result<admin::SqlRows> rows = run_call(database_, request);
    if (!rows.is_ok()) return Status(Code::kBusy, rows.status().message());
    return request.read_answer(rows);
  }
  [[nodiscard]] std::string paths_text(const std::vector<std::string>& keys) const;
  void announce(const Plan& plan) const;
  [[nodiscard]] std::string repeat_remedy(const std::vector<std::string>& keys) const;

  Status list_as_paged(std::set<std::string> names);
  Result<bool> replicates_named_database();
  Status claim_program_database();
  [[nodiscard]] Status refuse_replicated_database() const;
  [[nodiscard]] std::string named_database_key() const;
  [[nodiscard]] std::string paged_selection_text() const;
  Result<std::string> stored_selection(const Head& head);

  const FilesTask& task_;
  codec::FilesDetails details_;
  std::string
      named_database_;  // relative to FilesTask::database_directory(); empty if --database is a directory
  std::set<std::string> stored_reserved_names_;

  bool has_program_database_ = false;
  std::set<std::string> paged_names_;  // as the node knows them
  Deadline enable_at_{};
  Status enabled_;  // the outcome of the last attempt

  uint64_t order_id_ = 0;  // 0 without an order
  ChosenFiles chosen_;

  SqlDatabase database_;
  Store store_{database_};
  AppliedState applied_;
  std::shared_ptr<ChunkLists> chunk_lists_ = std::make_shared<ChunkLists>();
  std::optional<Tree> tree_;  // always set
};

}  // namespace dqlite::launcher::files
