// What the process that keeps the files has open, on a waiting machine and on the holder alike. One thread.
#pragma once

#include <memory>
#include <optional>
#include <string>

#include "codec/file_store.h"
#include "extension/launcher/files/mirror.h"

namespace dqlite::launcher::files {

struct FilesTask {
  Selection selection;
  std::string lock;
  std::string directory;  // of the node
  std::string database;   // the value of --database
  std::string extension;

  [[nodiscard]] std::string state_path(const char* ending) const {
    return codec::files_state_path(directory, lock, ending);
  }
};

// One packet to the supervisor.
struct FilesReport {
  bool is_ready = false;  // to get the lock or, on the holder, to start the program
  std::string obstacle{};

  static void fields(auto& m, auto& each) { each(m.is_ready, m.obstacle); }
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
  // Returns when this node has all that the cluster has committed.
  [[nodiscard]] Status await_current() const;
  // Runs a Mirror, and prints what it has moved aside or ignored.
  Result<Head> update_files(Comparison comparison, const std::function<void()>& before_long_work = {});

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

  const FilesTask& task_;
  SqlDatabase database_;
  Store store_{database_};
  AppliedState applied_;
  std::optional<Tree> tree_;  // always set
};

// Keeps the file from which the node learns the status of the files. Best effort.
class StatusFile {
 public:
  explicit StatusFile(const FilesTask& task) : path_(task.state_path(".status")), status_{task.lock} {}

  void set_head(const Head& head);
  void set_behind(bool is_behind);
  void set_problem(const std::string& problem);
  void set_notice(const std::string& notice);
  // Writes the file if its content has changed.
  void save();

 private:
  const std::string path_;
  codec::FilesStatus status_;
  codec::FilesStatus saved_;
};

}  // namespace dqlite::launcher::files
