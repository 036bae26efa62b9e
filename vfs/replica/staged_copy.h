// A state of one database that is being fetched: the local file, overlaid with the pages that differ.
//
// The fetched pages are in a sparse file of the staging area, each at its offset in the database. A page of zeros there
// means that the local page applies. So a page that must become zeros is stored as a marker, unless the local file has
// no pages. In that case the staged file is a complete database, and takes the place of the local file.
//
// The staged file has no index and no checksums, and is synced only when it is complete. `open` hashes whatever it
// finds there, and a transfer compares these hashes with the sender's. A torn or outdated page is thus fetched again.
//
// A database without pages may have a user's plain file in its place (plain_copy.h). If that file is identical to the
// target, nothing is staged, and it becomes the database's file. Otherwise it stays unchanged, and its equal pages are
// copied into the staged file.
//
// One thread at a time, which holds the lock of the staging area.
#pragma once

#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "codec/base/threads/worker.h"
#include "vfs/database/database.h"
#include "vfs/replica/plain_copy.h"

namespace dqlite::vfs {

class DatabaseDirectory;
class StrayFiles;

class StagedCopy {
 public:
  // Begins with the local file, if there is one, and with the pages that an earlier transfer has left.
  static Result<StagedCopy> open(DatabaseDirectory& databases, StrayFiles& strays,
                                 const CheckpointRecord& target, const Cancel& is_cancelled);

  [[nodiscard]] const CheckpointRecord& target() const { return target_; }
  // Changes the target to another state with the same page size, and keeps the staged pages.
  Status retarget(const CheckpointRecord& target);
  void set_shared_entry(uint64_t entry) { target_.shared_entry = entry; }

  // --- comparing; page numbers are within the target ---
  // True if these pages are all here, and the XOR of their hashes is `hash`.
  [[nodiscard]] bool has_range(uint32_t first_page, uint32_t page_count, uint64_t hash) const;
  // Records the target's hash of a page. The page becomes missing if its local or staged hash differs.
  void expect(uint32_t page_number, uint64_t hash);
  // True if the hashes add up to the checksum of the target.
  [[nodiscard]] bool has_target_hashes() const;

  // --- fetching ---
  [[nodiscard]] uint32_t missing_pages() const { return missing_pages_; }
  // Returns the disk space that the missing pages will take in the staged file.
  [[nodiscard]] uint64_t missing_disk_bytes() const;
  [[nodiscard]] bool is_missing(uint32_t page_number) const {
    return places_[page_number - 1] == Place::kMissing;
  }
  [[nodiscard]] bool is_zeros(uint32_t page_number) const { return hashes_[page_number - 1] == 0; }
  // Stores consecutive missing pages. kCorrupt: one of them does not have its expected hash.
  Status store(uint32_t first_page, ByteView pages);
  // Stores a missing page that needs no other member, because it is zeros or the plain file has it. Returns false otherwise.
  Result<bool> store_if_known(uint32_t page_number);
  // Makes the staged pages durable, except for the name of their file, and closes that file.
  Status sync();

  // --- installing ---
  [[nodiscard]] bool is_complete() const { return missing_pages_ == 0 && has_target_hashes(); }
  // Returns the disk space that the journal, the page sums and the growth of the local file will take.
  [[nodiscard]] uint64_t install_bytes() const;
  // Moves `database` to the target. kCorrupt, and nothing has changed: its file has changed since `open`, or a staged
  // page is corrupt.
  Status install(Database& database, Deadline deadline);

 private:
  enum class Place : uint8_t { kLocal, kStaged, kMissing };

  StagedCopy(Files& files, StrayFiles& strays, std::string path)
      : files_(&files), strays_(&strays), path_(std::move(path)) {}

  void set_place(uint32_t page_number, Place place);
  Status find_corrupt_pages(DatabaseFile& local, const Cancel& is_cancelled);
  void find_plain_copy(const std::string& path, const Cancel& is_cancelled);
  Status find_staged_pages(const Cancel& is_cancelled);
  void note_staged(uint32_t page_number, std::span<uint8_t> page);
  Status open_file();
  Status write(uint32_t first_page, ByteView pages);
  Status discard_after(Status failure);
  Status install_identical(Database& database, Deadline deadline);
  Status read_staged(uint32_t page_number, std::span<uint8_t> out);

  Files* files_;
  StrayFiles* strays_;
  std::string path_;
  std::shared_ptr<DataFile> file_;  // open only while it is used, because a node may have many databases
  bool has_file_ = false;
  uint64_t unflushed_bytes_ = 0;

  std::optional<PlainCopy> plain_;
  bool is_identical_ = false;  // true if `plain_` has all pages of the target, which then count as local

  CheckpointRecord target_;
  uint32_t local_page_count_ = 0;  // 0 if the local file is empty or lost
  bool is_lost_ = false;
  bool has_read_local_ = false;  // true if the local pages were compared with their hashes
  bool replaces_file_ = false;   // true if the staged file is expected to become the database's own
  // These two have an element for each page of the target.
  std::vector<uint64_t> hashes_;
  std::vector<Place> places_;
  uint32_t missing_pages_ = 0;
};

}  // namespace dqlite::vfs
