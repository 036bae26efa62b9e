// Machines with real directories and real inotify. A plain SQLite file stands in for the replicated store.
#pragma once

#include <filesystem>
#include <map>
#include <memory>
#include <set>
#include <string>

#include "extension/launcher/files/mirror.h"
#include "extension/launcher/files/recorder.h"

namespace dqlite::launcher::files::test {

namespace fs = std::filesystem;

// By path: the type, mode, time and content.
using Snapshot = std::map<std::string, std::string>;

Snapshot snapshot_of(const fs::path& directory);
std::string content_at(const fs::path& path);
void write_file(const fs::path& path, const std::string& content);
void must_work(const Status& status);

template <typename T>
T value_of(Result<T> result) {
  must_work(result.status());
  return std::move(*result);
}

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
  fs::path state;
  std::vector<std::string> patterns{};
  std::vector<std::string> databases{};

  [[nodiscard]] Snapshot snapshot() const { return snapshot_of(files); }
  [[nodiscard]] std::multiset<std::string> contents_aside() const;
};

// What one process has open. To destroy it is a crash.
struct Process {
  explicit Process(Machine& of);

  Status update(Comparison comparison = Comparison::kAll);
  // Compares all files, or makes them the first content, and begins to record.
  void hold(const Limits& limits = {});
  Status flush() { return recorder->flush(Deadline::max()); }

  Machine& machine;
  SqlDatabase database;
  Store store{database};
  AppliedState applied;
  Tree tree;
  MirrorReport report;
  std::unique_ptr<StoreWriter> writer;
  std::unique_ptr<ChangeWatch> watch;
  std::unique_ptr<Recorder> recorder;
};

}  // namespace dqlite::launcher::files::test
