// Machines with real directories and real inotify. A plain SQLite file stands in for the replicated store.
#pragma once

#include <filesystem>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "extension/programs/files/holder/recorder.h"
#include "extension/programs/files/waiter/choice.h"
#include "extension/programs/files/waiter/mirror.h"

namespace dqlite::launcher::files::test {

namespace fs = std::filesystem;

// By path: the type, mode, time, content and extended attributes.
using Snapshot = std::map<std::string, std::string>;

using Contents = std::multiset<std::string>;
// By path: the content of each regular file.
using Files = std::map<std::string, std::string>;

Files files_in(const fs::path& directory);
Contents contents_of(const Files& files);
// Returns when all earlier changes of files have an older ctime than all later ones.
void wait_for_file_clock();
// Returns how often this process has called syncfs().
unsigned file_system_syncs();
// Called with the path before each fsync() of this process.
inline std::function<void(const fs::path&)> before_sync;
// Returns DQLITE_FILES_SEEDS seeds, or 20. They begin at DQLITE_FILES_FIRST_SEED, or at 1.
std::vector<unsigned> seeds();

Snapshot snapshot_of(const fs::path& directory);
std::string content_at(const fs::path& path);
void write_file(const fs::path& path, const std::string& content);
// Gives the user 61001 an entry in the access or default ACL, with which the owner may do everything. Returns false after a failure.
bool set_acl(const fs::path& path, bool is_default, unsigned of_user, unsigned of_group = 0,
             unsigned of_others = 0);
void must_work(const Status& status);

template <typename T>
T value_of(Result<T> result) {
  must_work(result.status());
  return std::move(*result);
}

// With this PageSettings::whole_read_spacing, the time that a test takes makes no whole read due.
inline constexpr int kLongReadSpacing = 100'000'000;

struct Crash {};
// Throws a Crash after so many steps.
void crash_after(unsigned steps);

// While the object exists, one COMMIT to the store fails, as when a cluster loses its leader. It may have taken effect.
class FailingCommit {
 public:
  FailingCommit(unsigned commits_before, bool takes_effect);
  ~FailingCommit();
  FailingCommit(const FailingCommit&) = delete;
  FailingCommit& operator=(const FailingCommit&) = delete;
};

// If the tests run as root, the process is this user until the object is destroyed.
class AsUser {
 public:
  static constexpr uid_t kRoot = 0;
  static constexpr uid_t kProgram = 65534;

  explicit AsUser(uid_t user);
  ~AsUser();
  AsUser(const AsUser&) = delete;
  AsUser& operator=(const AsUser&) = delete;

  static bool is_possible();

 private:
  const uid_t former_;
};

// A directory that ends with the object.
class Scratch {
 public:
  Scratch();
  ~Scratch();
  Scratch(const Scratch&) = delete;
  Scratch& operator=(const Scratch&) = delete;

  [[nodiscard]] const fs::path& path() const { return path_; }

 private:
  fs::path path_;
};

// `files` is selected, and is also the node's directory.
struct Machine {
  Machine(const fs::path& cluster, const std::string& name);

  fs::path store;
  fs::path files;
  fs::path aside;
  fs::path deleted;
  fs::path state;
  Limits limits{};
  uint64_t lineage = 1;
  uint64_t boot = 1;  // a power failure raises it
  ProgramEnd program_end = ProgramEnd::kExited;
  std::vector<ChosenFile> order{};  // until it fails, or a takeover ends it
  std::vector<std::string> patterns{};
  std::vector<std::string> databases{};
  std::optional<PageSettings> pages{};
  std::set<std::string> shared_prefixes{};
  // It outlasts crashes here, so that updates also meet outdated lists.
  std::shared_ptr<ChunkLists> chunk_lists = std::make_shared<ChunkLists>(ChunkLists{.min_chunks = 2});

  // Lets databases be stored page by page. No database is then held back because of the time that a test takes.
  void follow_databases(const std::string& program_database, uint64_t large_bytes);
  // Does what `dqlite-ctl files choose` does. Gives no order if it would be refused.
  Choice choose(ChoiceSettings settings);
  [[nodiscard]] Files stored_files() const;
  // Returns the causes by path.
  [[nodiscard]] std::map<std::string, Cause> marks() const;
  void accept_loss_of(const std::string& path) const;
  [[nodiscard]] int64_t store_format() const;
  [[nodiscard]] Snapshot snapshot() const { return snapshot_of(files); }
  [[nodiscard]] Contents contents_aside() const { return contents_of(files_in(aside)); }
  [[nodiscard]] Contents contents_deleted() const { return contents_of(files_in(deleted)); }
};

// What one process has open. To destroy it is a crash.
struct Process {
  explicit Process(Machine& of);

  Status update(Comparison comparison = Comparison::kAll);
  // Compares all files, or makes them the first content, and begins to record.
  void hold() { must_work(try_to_hold()); }
  Status try_to_hold(const std::function<void()>& after_update = {});
  Status flush() { return recorder->flush(Deadline::max()); }
  // Ends the run cleanly. `meanwhile` changes the files as if that had happened before the stop, and unseen.
  void stop(const std::function<void()>& meanwhile = {});
  // Returns the causes by path.
  [[nodiscard]] std::map<std::string, Cause> unprotected() const;

  Machine& machine;
  SqlDatabase database;
  Store store{database};
  AppliedState applied;
  Tree tree;
  Plan plan;           // of the last update
  ChosenFiles chosen;  // likewise
  std::unique_ptr<StoreWriter> writer;
  std::unique_ptr<ChangeWatch> watch;
  std::unique_ptr<Recorder> recorder;
};

}  // namespace dqlite::launcher::files::test
