// What the process that keeps the files has open, on a waiting machine and on the holder alike. One thread.
#pragma once

#include <memory>
#include <optional>
#include <string>

#include "codec/file_store.h"
#include "extension/programs/run/files/mirror.h"

namespace dqlite::launcher::files {

struct FilesTask {
  Selection selection;
  std::string lock;
  std::string directory;  // of the node
  std::string database;   // the value of --database
  std::string extension;
  std::chrono::milliseconds takeover{};

  [[nodiscard]] std::string state_path(const char* ending) const {
    return codec::files_state_path(directory, lock, ending);
  }
  // Fails if a link of the node's user would lead root's writes elsewhere.
  [[nodiscard]] Result<Directory> open_state_directory() const {
    return Directory::open(directory + codec::kFilesStateDirectory);
  }
  [[nodiscard]] DeletedFiles deleted_files() const {
    return DeletedFiles(directory + codec::kFilesDeletedDirectory);
  }
};

// One packet to the supervisor.
struct FilesReport {
  bool is_ready =
      false;  // to get the lock or, on the holder, to start the program and later to release the lock
  std::string obstacle{};
  bool is_source = false;  // true if this machine is to provide the first content

  static void fields(auto& m, auto& each) { each(m.is_ready, m.obstacle, m.is_source); }
  bool operator==(const FilesReport&) const = default;
};

// Loads the extension as a guest of the node. Changes the environment. Must be called before a session is opened.
Status load_extension_for_files(const FilesTask& task, const codec::Fence& fence);

class Session {
 public:
  static Result<std::unique_ptr<Session>> open(const FilesTask& task);

  [[nodiscard]] Store& store() { return store_; }
  [[nodiscard]] Tree& tree() { return *tree_; }
  [[nodiscard]] AppliedState& applied() { return applied_; }

  Result<codec::FilesFacts> facts();
  [[nodiscard]] const codec::FilesDetails& details() const { return details_; }
  // Also tells the tree the node's secrets.
  Status refresh_details();
  // Returns the keys of the SQLite files that are not stored only because of older members.
  [[nodiscard]] const std::set<std::string>& omitted_databases() const { return omitted_databases_; }
  // Returns when this node has all that the cluster has committed.
  [[nodiscard]] Status await_current() const;
  // Runs a Mirror, and prints what it keeps, undoes, moves aside or ignores.
  Result<Plan> update_files(Comparison comparison, const std::function<void()>& before_long_work = {});

  // True if the operator has run `dqlite-ctl files choose` on this machine.
  [[nodiscard]] bool is_chosen() const;
  void forget_choice() const;
  // Returns why this launcher cannot use the stored files, if their selection differs.
  [[nodiscard]] Status check_selection(const Head& head) const;
  // Returns why this machine's files must not replace the stored ones, whose selection differs.
  Status check_replacement(const Head& head);
  [[nodiscard]] std::string choose_command() const;

 private:
  Session(const FilesTask& task, SqlDatabase database, AppliedState applied)
      : task_(task), database_(std::move(database)), applied_(std::move(applied)) {}

  Result<std::vector<std::string>> list_databases();
  Status classify_reserved_names();
  Result<Bytes> ask_node(const char* sql);
  [[nodiscard]] std::string paths_text(const std::vector<std::string>& keys) const;
  void announce(const Plan& plan) const;

  const FilesTask& task_;
  codec::FilesDetails details_;
  std::string named_database_;  // its name on the node; empty if --database is a directory
  bool stores_reserved_names_ = false;
  std::set<std::string> stored_reserved_names_;
  std::set<std::string> omitted_databases_;
  SqlDatabase database_;
  Store store_{database_};
  AppliedState applied_;
  std::optional<Tree> tree_;  // always set
};

// Returns a text such as "a, b, c and 2 more".
std::string some_of(const std::vector<std::string>& paths, size_t max_count);

}  // namespace dqlite::launcher::files
