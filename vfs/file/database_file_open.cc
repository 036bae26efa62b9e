// Opens a database file: recovers from an interrupted checkpoint, and finds out what other programs did to
// the file.
#include <algorithm>
#include <mutex>

#include "codec/base/clock.h"
#include "codec/base/log/check_evidence.h"
#include "codec/checksum.h"
#include "codec/page.h"
#include "vfs/file/database_file_state.h"
#include "vfs/file/stray_wal.h"

namespace dqlite::vfs {
namespace {

constexpr uint64_t kWalHeaderSize = 32;  // a WAL of this size is empty

const char kRemedy[] =
    "restore the database file to its previous state. Alternatively, if the cluster has other nodes, "
    "remove this member with dqlite_remove() on another node, move the whole directory away, and join "
    "again with an empty directory. If this is the only node, move only dqlite-node away; the file as it "
    "is now then becomes the initial state of a new cluster";

bool belongs_to(const FileHeader& header, const CheckpointRecord& record) {
  if (record.page_count == 0) return header.file_size == 0;
  return header.is_sqlite && header.page_size == record.page_size && header.write_version == 1 &&
         header.read_version == 1 && header.stamp == codec::stamp_of(record.index) &&
         header.stamp_twin == header.stamp;
}

// True if each byte of `stamp` is that of one of the two checkpoints. An empty file reads as zeros.
bool is_mixed_stamp(uint32_t stamp, const CheckpointRecord& older, const CheckpointRecord& newer) {
  const auto differs = [stamp](const CheckpointRecord& record, uint32_t mask) {
    const uint32_t written = record.page_count == 0 ? 0 : codec::stamp_of(record.index);
    return (stamp & mask) != (written & mask);
  };
  for (uint32_t mask = 0xff; mask != 0; mask <<= 8) {
    if (differs(older, mask) && differs(newer, mask)) return false;
  }
  return true;
}

// True if a write of the first sector was interrupted between the two stamps, or within one. SQLite keeps them equal.
bool is_torn_header(const FileHeader& header, const CheckpointRecord& older, const CheckpointRecord& newer) {
  return header.stamp != header.stamp_twin && is_mixed_stamp(header.stamp, older, newer) &&
         is_mixed_stamp(header.stamp_twin, older, newer);
}

HeaderLeft classify(const FileHeader& header, const std::vector<StoredRecord>& whole) {
  // Two records of an empty file differ only in their index. The newer one is durable, so it is the true one.
  if (whole.size() == 2 && belongs_to(header, whole[1].record)) return HeaderLeft::kNewer;
  if (belongs_to(header, whole[0].record)) return HeaderLeft::kOlder;
  const bool passes_empty = whole.front().record.page_count == 0 || whole.back().record.page_count == 0;
  if (passes_empty && header.is_blank) return HeaderLeft::kTorn;
  if (is_torn_header(header, whole.front().record, whole.back().record)) return HeaderLeft::kTorn;
  return HeaderLeft::kOther;
}

bool goes_back_to(const JournalMark& mark, const CheckpointRecord& record) {
  return mark.database == record.database && mark.base_index == record.index &&
         mark.base_page_count == record.page_count &&
         (record.page_count == 0 || mark.page_size == record.page_size);
}

JournalLeft classify(const FoundJournal& journal, const CheckpointRecord& older) {
  switch (journal.state) {
    case JournalState::kNone:
      return JournalLeft::kNone;
    case JournalState::kInert:
      return JournalLeft::kInert;
    case JournalState::kWhole:
      return goes_back_to(journal.mark, older) ? JournalLeft::kWhole : JournalLeft::kStale;
    case JournalState::kDamaged:
      return JournalLeft::kDamaged;
    case JournalState::kForeign:
      return JournalLeft::kForeign;
  }
  return JournalLeft::kForeign;
}

bool is_same_state(const FileInfo& left, const FileInfo& right) {
  // The device is not compared: its number may change with a reboot.
  return left.inode == right.inode && left.size_bytes == right.size_bytes &&
         left.changed_ns == right.changed_ns;
}

Status foreign_journal(const std::string& journal_path, const std::string& path) {
  return {Code::kRefused, formatted("{} is the rollback journal of another program, which was interrupted "
                                    "while writing to {} when the node was not running; {}",
                                    journal_path, path, kRemedy)};
}

}  // namespace

void DatabaseFile::State::set_paths(const std::string& name) {
  path = directory + "/" + name;
  journal_path = path + "-journal";
  wal_path = path + "-wal";
}

Status DatabaseFile::State::open_file(const std::string& name, bool create) {
  if (path.empty()) set_paths(name);
  DQLITE_TRY_VALUE(auto opened, files.open_database(path, create));
  are_parents_durable = false;
  {
    const ExclusiveLock guard(reads);
    file = std::move(opened);
  }
  lock.reset();  // first, since the new lock may be on the same file
  lock = std::make_unique<FileLock>(file);
  return lock->take_reserved(Clock::now() + kOpenTimeout);
}

Status DatabaseFile::State::open_recorded(uint64_t database) {
  records.emplace(files, node_directory, database);
  DQLITE_TRY_VALUE(auto records_found, records->load());
  const auto& whole = records_found.whole;
  if (whole.empty() && !records_found.damage.empty()) return {Code::kCorrupt, records_found.damage};
  if (whole.empty()) {
    return {Code::kNotFound,
            node_directory + " has no checkpoint record of database " + std::to_string(database)};
  }
  // A missing file may be created again only if it held nothing.
  const bool create = whole.back().record.page_count == 0 && whole.front().record.page_count == 0;
  DQLITE_TRY_VALUE(auto copy, files.exists(records->copy_path()));
  const std::string& name = whole.back().record.name;
  Status opened = open_file(name, create && !copy);
  if (opened.code() == Code::kNotFound && copy) {
    DQLITE_TRY(finish_restore());
    opened = open_file(name, false);
  }
  if (opened.code() == Code::kNotFound) {
    return {Code::kRefused, "the database file " + path + " is missing; put it back"};
  }
  if (!opened) return opened;
  Status recovered = recover(records_found);
  if (copy && recovered) return files.remove(records->copy_path());
  return copy && recovered.code() == Code::kRefused ? taken_by_another() : recovered;
}

Status DatabaseFile::State::recover(const FoundRecords& records_found) {
  const auto check_wal_is_empty = [this]() -> Status {
    DQLITE_TRY_VALUE(const bool has_transactions, wal_holds_something());
    if (!has_transactions) return Status::ok();
    return {Code::kRefused,
            formatted("{} contains transactions that another program wrote to {} while the node was not "
                      "running. To discard them, move the -wal file away. Otherwise, {}",
                      wal_path, path, kRemedy)};
  };
  DQLITE_TRY(check_wal_is_empty());
  DQLITE_TRY_VALUE(auto empty_wal, files.exists(wal_path));
  auto journal = inspect_journal(files, journal_path);
  DQLITE_TRY(journal);
  const bool must_write =
      empty_wal || (journal->state != JournalState::kNone && journal->state != JournalState::kInert);
  if (must_write) {
    // A stock connection may be rolling the file back at this moment: it holds EXCLUSIVE then, and deletes
    // the journal.
    DQLITE_TRY(lock->take_exclusive(Clock::now() + kOpenTimeout));
    // A stock connection in WAL mode needs no RESERVED, so it may have committed until now.
    DQLITE_TRY(check_wal_is_empty());
    journal = inspect_journal(files, journal_path);
    DQLITE_TRY(journal);
  }
  DQLITE_TRY_VALUE(auto header, read_file_header(*file));

  std::vector<StoredRecord> whole = records_found.whole;
  // The journal belongs to the checkpoint after the newer record. So the older one is a leftover, whose
  // removal was lost.
  if (whole.size() == 2 && journal->state == JournalState::kWhole &&
      goes_back_to(journal->mark, whole[1].record)) {
    whole.erase(whole.begin());
  }
  const StoredRecord& older = whole.front();
  const StoredRecord& newer = whole.back();
  Recovery recovery =
      decide_recovery(classify(*journal, older.record),
                      whole.size() == 2 ? RecordsLeft::kTwo : RecordsLeft::kOne, classify(header, whole));
  const std::string damage = records_found.damage.empty() ? "" : " (and " + records_found.damage + ")";
  const StoredRecord* kept = &older;
  switch (recovery) {
    case Recovery::kKeepOlder:
    case Recovery::kCompareOlder:
      break;
    case Recovery::kKeepNewer:
    case Recovery::kCompareNewer:
      DQLITE_TRY(finish_shrinking(older.record, newer.record));
      kept = &newer;
      break;
    case Recovery::kRollBack:
      DQLITE_TRY(DQLITE_CHECK_EVIDENCE(journal->state == JournalState::kWhole &&
                                       goes_back_to(journal->mark, older.record)));
      DQLITE_TRY(roll_back(files, journal_path, journal->mark, *file));
      break;
    case Recovery::kRefuseJournal:
      return foreign_journal(journal_path, path);
    case Recovery::kRefuseChange:
      return {Code::kRefused,
              formatted("another program changed {} while the node was not running: the stamp in its header "
                        "is {}, expected {}{}; {}",
                        path, header.stamp, codec::stamp_of(older.record.index), damage, kRemedy)};
    case Recovery::kGiveUp:
      return {Code::kCorrupt, formatted("{} cannot be recovered: a checkpoint was interrupted, and {}{}; "
                                        "this copy of the database must be fetched again from another member",
                                        path, journal->damage, damage)};
  }
  DQLITE_TRY(verify(*kept, recovery));
  DQLITE_TRY(clean_up(*kept, records_found, journal->state != JournalState::kNone));
  if (!must_write) return Status::ok();
  DQLITE_TRY(remove_empty_wal());
  return lock->back_to_reserved();
}

// Completes a checkpoint that was interrupted before its truncation was durable. Leaves a file that lacks the pages of
// `newer` as it is, for `verify` to refuse.
Status DatabaseFile::State::finish_shrinking(const CheckpointRecord& older, const CheckpointRecord& newer) {
  if (newer.page_count >= older.page_count) return Status::ok();

  DQLITE_TRY_VALUE(const uint64_t size, file->size());
  if (size < pages_bytes(newer) || size > pages_bytes(older)) return Status::ok();
  if (size > pages_bytes(newer)) {
    DQLITE_TRY_VALUE(const PageSums present, sum_pages(newer.page_size, newer.page_count));
    if (present.total() != newer.checksum) return Status::ok();
  }

  DQLITE_TRY(remove_journal());  // a killed process may have removed it without a sync [A12]
  return shrink_to(newer);
}

// Checks that the file is the one that `kept` describes: by inode, size and ctime if the record has them,
// else by reading all pages.
Status DatabaseFile::State::verify(const StoredRecord& kept, Recovery recovery) {
  DQLITE_TRY_VALUE(auto info, file->info());
  const CheckpointRecord& wanted = kept.record;
  if (info.size_bytes != pages_bytes(wanted)) {
    return {Code::kRefused, formatted("another program changed {} while the node was not running: the file "
                                      "has {} bytes, expected {}; {}",
                                      path, info.size_bytes, pages_bytes(wanted), kRemedy)};
  }
  const bool rolled_back = recovery == Recovery::kRollBack;
  const bool keep = recovery == Recovery::kKeepOlder || recovery == Recovery::kKeepNewer;
  const bool in_repair = keep && kept.is_in_repair;
  const bool untouched = keep && kept.end && is_same_state(*kept.end, info);
  auto loaded = PageSums::load(files, records->sums_path(), wanted.page_count);
  const bool has_table = loaded.is_ok() && loaded->total() == wanted.checksum;
  if (!has_table || (!untouched && !rolled_back && !in_repair)) {
    loaded = sum_pages(wanted.page_size, wanted.page_count);
    DQLITE_TRY(loaded);
    if (uint64_t total = loaded->total(); total != wanted.checksum) {
      return {
          keep ? Code::kRefused : Code::kCorrupt,
          formatted(
              "{} does not match the checkpoint at index {}: its pages have checksum {}, expected {}{}{}",
              path, wanted.index, total, wanted.checksum,
              keep ? ". Another program changed it while the node was not running, or the disk corrupted it; "
                   : "; ",
              kRemedy)};
    }
  }
  file_state = FileState::kInPlace;
  record = wanted;
  slot = kept.slot;
  found = {wanted.page_count == 0, wanted.page_size, wanted.page_count};
  end_copy(wanted.page_size, wanted.page_count, std::move(*loaded));
  if (!untouched || !has_table) write_hints(nullptr);
  return Status::ok();
}

// Removes the journal, durably, before the record that tells where it leads [A12].
Status DatabaseFile::State::clean_up(const StoredRecord& kept, const FoundRecords& records_found,
                                     bool journal_there) {
  if (journal_there) DQLITE_TRY(files.remove(journal_path));
  if (journal_there || records_found.whole.size() == 2) DQLITE_TRY(sync_name());
  if (records_found.whole.size() == 1 && records_found.damage.empty()) return Status::ok();
  return records->remove(other(kept.slot));
}

Status DatabaseFile::State::open_unrecorded(const std::string& name, bool create) {
  DQLITE_TRY(open_file(name, create));
  DQLITE_TRY_VALUE(auto wal, wal_holds_something());
  if (wal) {
    DQLITE_TRY(check_wal_has_database(files, path));
    return {
        Code::kRefused,
        wal_path + " contains transactions that are not in " + path +
            " yet; open the database once with sqlite3 and run PRAGMA journal_mode=DELETE, then try again"};
  }
  DQLITE_TRY(undo_adoption());
  DQLITE_TRY(read_found());
  file_state = FileState::kUnrecorded;
  return Status::ok();
}

// Undoes an interrupted adoption: its journal leads back to the file as it was before.
Status DatabaseFile::State::undo_adoption() {
  auto journal = inspect_journal(files, journal_path);
  DQLITE_TRY(journal);
  if (journal->state == JournalState::kNone || journal->state == JournalState::kInert) return Status::ok();
  DQLITE_TRY(lock->take_exclusive(Clock::now() + kOpenTimeout));
  journal = inspect_journal(files, journal_path);
  DQLITE_TRY(journal);
  if (journal->state == JournalState::kNone) return lock->back_to_reserved();
  DQLITE_TRY_VALUE(auto header, read_file_header(*file));
  if (journal->state != JournalState::kWhole || journal->mark.base_index != 0 ||
      header.page_size != journal->mark.page_size ||
      header.file_size != uint64_t{journal->mark.base_page_count} * journal->mark.page_size) {
    return {Code::kRefused,
            journal_path + " shows that a write to " + path +
                " was interrupted; open the database once with sqlite3, which completes or rolls back that "
                "write, then try again"};
  }
  DQLITE_TRY(roll_back(files, journal_path, journal->mark, *file));
  DQLITE_TRY(remove_journal());
  return lock->back_to_reserved();
}

Status DatabaseFile::State::read_found() {
  DQLITE_TRY_VALUE(auto header, read_file_header(*file));
  if (header.file_size == 0) return Status::ok();
  const std::string refusal = path + " is unusable: ";
  if (!header.is_sqlite) {
    return {
        Code::kRefused,
        refusal +
            "the file is not a database, or its header is corrupt or encrypted (it does not begin with "
            "\"SQLite format 3\" and a valid page size); restore it from a backup, decrypt it, or move it away"};
  }
  if (!header.is_plain)
    return {Code::kRefused,
            refusal + "its header is encrypted or corrupt; decrypt the file, or copy it again"};
  if (header.write_version > 2 || header.read_version > 2) {
    return {
        Code::kRefused,
        formatted("{}its format versions (offsets 18 and 19) are {} and {}, but only 1 and 2 are supported",
                  refusal, header.write_version, header.read_version)};
  }
  const uint64_t whole_pages = header.file_size / header.page_size;
  if (whole_pages < header.page_count) {
    return {Code::kRefused, formatted("{}it is truncated: it has {} bytes, but its header specifies {} pages "
                                      "of {} bytes; copy it again, or repair it with sqlite3's .recover",
                                      refusal, header.file_size, header.page_count, header.page_size)};
  }
  // Bytes after the pages that the header counts mean nothing to SQLite. They are kept, as a further page.
  const uint64_t pages = (header.file_size + header.page_size - 1) / header.page_size;
  if ((pages != whole_pages && header.page_count == 0) || pages > UINT32_MAX) {
    return {Code::kRefused, formatted("{}it has {} bytes, which is not a multiple of its page size {}; "
                                      "repair it with sqlite3's .recover",
                                      refusal, header.file_size, header.page_size)};
  }
  found = {false, header.page_size, static_cast<uint32_t>(pages)};
  const ExclusiveLock guard(reads);
  page_size = found.page_size;
  page_count = found.page_count;
  return Status::ok();
}

Result<bool> DatabaseFile::State::wal_holds_something() {
  auto wal = files.open(wal_path, false);
  if (wal.status().code() == Code::kNotFound) return false;
  DQLITE_TRY(wal);
  DQLITE_TRY_VALUE(auto info, (*wal)->info());
  return info.size_bytes > kWalHeaderSize;
}

// Stock SQLite uses a WAL that it finds, even an empty one, and then never asks for RESERVED.
Status DatabaseFile::State::remove_empty_wal() {
  DQLITE_TRY_VALUE(auto exists, files.exists(wal_path));
  if (!exists) return Status::ok();
  DQLITE_TRY(files.remove(wal_path));
  DQLITE_TRY(files.remove(path + "-shm"));
  return sync_name();
}

Result<PageSums> DatabaseFile::State::sum_pages(uint32_t size, uint32_t count) {
  std::vector<uint64_t> hashes(count);
  if (count == 0) return PageSums();
  const uint32_t pages_in_run = std::max<uint32_t>(1, static_cast<uint32_t>(kRunBytes / size));
  Bytes run(size_t{pages_in_run} * size);
  for (uint32_t first = 1; first <= count; first += pages_in_run) {
    const uint32_t pages = std::min(pages_in_run, count - first + 1);
    std::span<uint8_t> bytes = std::span(run).first(size_t{pages} * size);
    DQLITE_TRY_VALUE(auto got, file->read(uint64_t{first - 1} * size, bytes));
    if (got != bytes.size()) {
      return Status(Code::kCorrupt, formatted("{} is truncated: it ends at byte {}, expected {}", path,
                                              uint64_t{first - 1} * size + got, uint64_t{count} * size));
    }
    if (first == 1) codec::make_canonical_page1(bytes.first(size));
    for (uint32_t i = 0; i < pages; i++) {
      const uint32_t number = first + i;
      if (number == lock_byte_page(size)) continue;
      hashes[number - 1] = codec::page_hash(number, bytes.subspan(size_t{i} * size, size));
    }
    if (first > UINT32_MAX - pages_in_run) break;
  }
  return PageSums(std::move(hashes));
}

}  // namespace dqlite::vfs
