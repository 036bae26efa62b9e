// Checkpoint records: which log entry a database file holds, and how the file is recognised.
// One thread at a time.
//
//   dqlite-node/db-<id>.a, db-<id>.b    the record, and during a checkpoint the next one beside it
//   dqlite-node/db-<id>.new             the record while it is written: renamed when complete, else ignored
//
// A record file has two blocks, so that a torn write of the second cannot damage the first. All integers are
// little-endian.
//
//   block at 0      "dqliteR1"   8 bytes
//                   length       4 bytes   of the body
//                   body         version 4 (= 1), database 8, name 4 + n, page size 4, page count 4,
//                                index 8, term 8, checksum 8
//                   checksum     8 bytes   codec::checksum of all before it
//   then, optional  "dqliteS1"   8 bytes   versions before 0.19.0 neither write nor read this part
//                   entry        8 bytes   CheckpointRecord::shared_entry; unknown if this part is invalid
//                   checksum     8 bytes   codec::checksum of these two, seeded with the record's index
//   block at 4096   "dqliteE1"   8 bytes
//                   the file as this checkpoint's last write left it: device 8, inode 8, size 8, ctime 8
//                   checksum     8 bytes   codec::checksum of all before it, seeded with the record's
//                                          checksum field
//   or instead      "dqliteM1"   8 bytes   the repair mark: a corrupt page is being rewritten
//                   checksum     8 bytes   likewise
//
// Example: the record of database 7, "app.db", 4096-byte pages, 3 pages, index 9, term 2 begins
//   64 71 6c 69 74 65 52 31 | 36 00 00 00 | 01 00 00 00 | 07 00 00 00 00 00 00 00 | 06 00 00 00
//   61 70 70 2e 64 62 | ...
//
// The second block is a hint and is never synced. If it is missing, or differs from the file, the file is
// believed only after all its pages were read and gave the record's checksum [A9 iii].
//
// While a page is repaired the file differs from the hint, and if another page is corrupt, too, the file would
// be taken for one that another program changed. So the repair mark replaces the hint before, durably. An
// open that finds the mark believes the page sums if they give the record's checksum; each page is compared
// with its own hash when it is read.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "vfs/file/database_file.h"
#include "vfs/os/files.h"

namespace dqlite::vfs {

enum class RecordSlot : uint8_t { kA, kB };

constexpr RecordSlot other(RecordSlot slot) {
  return slot == RecordSlot::kA ? RecordSlot::kB : RecordSlot::kA;
}

struct StoredRecord {
  CheckpointRecord record;
  RecordSlot slot = RecordSlot::kA;
  std::optional<FileInfo> end;  // from the second block, if that is valid
  bool is_in_repair = false;    // the second block is the repair mark
};

struct FoundRecords {
  std::vector<StoredRecord> whole;  // none, one or two; the older first
  std::string damage;               // describes a record that cannot be read; empty: none
};

// Encoders and decoders of the two blocks.
Bytes encode_record(const CheckpointRecord& record);
Result<CheckpointRecord> decode_record(ByteView bytes);
Bytes encode_end(const CheckpointRecord& record, const FileInfo& info);
std::optional<FileInfo> decode_end(const CheckpointRecord& record, ByteView bytes);
Bytes encode_repair_mark(const CheckpointRecord& record);
bool is_repair_mark(const CheckpointRecord& record, ByteView bytes);

class RecordStore {
 public:
  RecordStore(Files& files, std::string node_directory, uint64_t database);

  static Result<std::vector<uint64_t>> list(Files& files, const std::string& node_directory);
  // Returns the databases that have a record or page sums, ascending.
  static Result<std::vector<uint64_t>> list_traces(Files& files, const std::string& node_directory);
  // Returns the databases that have a file at `dropped_path`.
  static Result<std::vector<uint64_t>> list_dropped(Files& files, const std::string& node_directory);

  Result<FoundRecords> load();
  // Writes a record under a temporary name, syncs and renames it, and syncs the directory. Durable on return.
  Status write(RecordSlot slot, const CheckpointRecord& record);
  // Writes the second block without a sync. If it is lost, the next open reads the whole file.
  Status write_end(RecordSlot slot, const CheckpointRecord& record, const FileInfo& info);
  // Replaces the second block by the repair mark. Durable on return.
  Status mark_repair(RecordSlot slot, const CheckpointRecord& record);
  // Removes a record without a sync. If the record comes back after a crash, the stamp in the file's header
  // tells which one is true.
  Status remove(RecordSlot slot);
  // Removes all that a dropped database has in the node's directory, and `dropped_path` last.
  Status remove_all();
  // Path of the file that marks the database as dropped (database_file_path.cc).
  [[nodiscard]] std::string dropped_path() const { return stem_ + kDroppedSuffix; }
  // Path of the page sums (page_sums.h).
  [[nodiscard]] std::string sums_path() const { return stem_ + kSumsSuffix; }
  // Path of the copy that waits for the database's own name (database_file_path.cc).
  [[nodiscard]] std::string copy_path() const { return stem_ + ".file"; }

 private:
  static constexpr const char* kSumsSuffix = ".sums";
  static constexpr const char* kDroppedSuffix = ".dropped";

  static const char* suffix_of(RecordSlot slot) { return slot == RecordSlot::kA ? ".a" : ".b"; }
  [[nodiscard]] std::string path(RecordSlot slot) const { return stem_ + suffix_of(slot); }
  Status load_slot(RecordSlot slot, FoundRecords& found);

  Files& files_;
  const std::string node_directory_;
  const uint64_t database_;
  const std::string stem_;  // of all paths
};

}  // namespace dqlite::vfs
