// The order `dqlite-ctl files choose PATH...`, and its outcome. dqlite-ctl writes the order to a file of the launcher, which carries it out at
// its next takeover, and answers in another file. One thread; calls block on the disk.
#pragma once

#include <chrono>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "extension/programs/files/tree/directory.h"

namespace dqlite::launcher::files {

// A forgotten order must not take effect at a later failover.
inline constexpr std::chrono::minutes kOrderLifetime{15};
// A ChosenFile::base that no stored version has.
inline constexpr uint64_t kUnknownBase = 1;

struct ChosenFile {
  std::string key;
  // These three are as in ChoiceEvidence. The digest is that of an ordinary file, also for a database.
  uint64_t digest = 0;
  uint64_t base = 0;
  bool may_be_damaged = false;
  bool is_forced = false;
  // False if the takeover must first remove what has the key, and then put this version there.
  bool is_in_place = true;
  std::string
      source{};       // of such a file or link; relative to the directory of the files that were moved aside
  uint64_t boot = 0;  // `boot_identity` when it was chosen

  static void fields(auto& m, auto& each) {
    each(m.key, m.digest, m.base, m.may_be_damaged, m.is_forced, m.is_in_place, m.source, m.boot);
  }
  bool operator==(const ChosenFile&) const = default;
};

using ChosenFiles = std::map<std::string, ChosenFile>;  // by key

struct FilesOrder {
  uint64_t id = 0;       // random
  int64_t given_ns = 0;  // by `file_clock_ns`
  std::vector<ChosenFile> files{};

  // Also true if the clock was set back by as much.
  [[nodiscard]] bool has_expired(int64_t now_ns) const;

  static void fields(auto& m, auto& each) { each(m.id, m.given_ns, m.files); }
};

struct OrderOutcome {
  uint64_t id = 0;
  Status status{};
  // That of the run that has published the files. It is 0 if the unit restarts first, so that a later run starts the program.
  uint64_t epoch = 0;

  static void fields(auto& m, auto& each) { each(m.id, m.status, m.epoch); }
};

// A machine has at most one order for each lock.
class OrderFiles {
 public:
  OrderFiles(std::string node_directory, std::string lock)
      : node_directory_(std::move(node_directory)), lock_(std::move(lock)) {}

  [[nodiscard]] std::optional<FilesOrder> order() const;
  // Replaces an earlier order.
  Status give(const FilesOrder& order) const;
  // Records the outcome, and removes the order unless a later one has replaced it. Best effort.
  void end(const OrderOutcome& outcome) const;
  [[nodiscard]] std::optional<OrderOutcome> outcome_of(uint64_t id) const;

 private:
  [[nodiscard]] std::string path(const char* ending) const;
  [[nodiscard]] Bytes read(const char* ending) const;

  std::string node_directory_;
  std::string lock_;
};

}  // namespace dqlite::launcher::files
