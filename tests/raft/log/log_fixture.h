// A log on a faulty disk, with the verbs of the domain: write, vote, truncate, kill, lose power,
// damage a record.
//
// A payload is a function of (index, term, size), so a reader can tell whether it belongs to its entry.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <vector>

#include "raft/log/log.h"
#include "raft/log/record.h"
#include "tests/lib/fault_file_system.h"

namespace dqlite::raft::test {

inline constexpr const char* kDirectory = "node";

SharedBytes make_payload(Index index, Term term, size_t size);
Entry make_entry(Index index, Term term, size_t size);

// Returns everything that a log promises to keep, as one line:
//   "start 0/0 | vote 3/1 | 1@1#100 2@1#100"    (index@term#payload bytes)
// Entries are read back; a wrong payload or a failed read appears in the text.
std::string describe(Log& log);

// A record and its location in the files.
struct FoundRecord {
  std::string path;
  uint64_t offset = 0;
  uint64_t salt = 0;
  RecordHeader header;
};

class LogFixture {
 public:
  LogFixture();

  // --- opening and ending ---
  Status try_open();
  bool open();  // false if it fails; `failure` says why
  bool reopen_after_kill();
  bool reopen_after_power_loss(FaultDisk::Survival survival = FaultDisk::Survival::kNothing,
                               uint64_t seed = 0);
  void close() { log.reset(); }

  // --- writing; each call is one append ---
  Status write(int entries, size_t size = 100, Index commit = 0);
  // Truncates, and appends entries of `term`.
  Status replace_from(Index from, int entries, size_t size = 100);
  Status write_configuration(const Configuration& configuration);
  Status vote(Term new_term, NodeId candidate);
  Status compact_to(Index index);
  Status reset_to(EntryId last);

  // --- inspection ---
  std::string text() { return describe(*log); }
  // Returns the records of all segments, oldest first. Payloads are not checked.
  [[nodiscard]] std::vector<FoundRecord> records() const;
  [[nodiscard]] FoundRecord record_of(Index index) const;       // the newest record of that entry
  [[nodiscard]] std::vector<std::string> segments() const;      // paths, oldest first
  [[nodiscard]] std::map<std::string, Bytes> contents() const;  // of each segment, by its path

  // --- damage ---
  void corrupt(const FoundRecord& record, uint64_t offset_in_record) {
    disk.flip_bit(record.path, record.offset + offset_in_record);
  }
  // Overwrites a record with zeros, as if the disk had never got it.
  void lose(const FoundRecord& record);

  FaultDisk disk;
  LogOptions options;
  std::unique_ptr<Log> log;
  Term term = 1;
  std::string failure;
};

}  // namespace dqlite::raft::test
