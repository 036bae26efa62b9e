// Every combination of files that can lie beside a database file when it is opened, and what becomes of it.
#include <algorithm>
#include <set>

#include "tests/lib/fault_file_system.h"
#include "tests/vfs/database_image.h"
#include "vfs/file/checkpoint_record.h"
#include "vfs/file/checkpoint_recovery.h"
#include "vfs/file/page_sums.h"
#include "vfs/file/rollback_journal.h"

// CppUTest comes last, since it redefines `new`.
#include <CppUTest/TestHarness.h>

using namespace dqlite;
using namespace dqlite::vfs;

namespace {

const char kJournalPath[] = "/n1/app.db-journal";

using J = JournalLeft;
using R = RecordsLeft;
using H = HeaderLeft;

struct Row {
  J journal;
  R records;
  H header;
  const char* outcome;
};

const Row kRows[] = {
    {J::kNone, R::kOne, H::kOlder, "older"},      {J::kNone, R::kOne, H::kTorn, "refused"},
    {J::kNone, R::kOne, H::kOther, "refused"},    {J::kNone, R::kTwo, H::kOlder, "older"},
    {J::kNone, R::kTwo, H::kNewer, "newer"},      {J::kNone, R::kTwo, H::kTorn, "refused"},
    {J::kNone, R::kTwo, H::kOther, "refused"},

    {J::kInert, R::kOne, H::kOlder, "older"},     {J::kInert, R::kOne, H::kTorn, "refused"},
    {J::kInert, R::kOne, H::kOther, "refused"},   {J::kInert, R::kTwo, H::kOlder, "older"},
    {J::kInert, R::kTwo, H::kNewer, "newer"},     {J::kInert, R::kTwo, H::kTorn, "refused"},
    {J::kInert, R::kTwo, H::kOther, "refused"},

    {J::kWhole, R::kOne, H::kOlder, "older"},     {J::kWhole, R::kOne, H::kTorn, "refused"},
    {J::kWhole, R::kOne, H::kOther, "refused"},   {J::kWhole, R::kTwo, H::kOlder, "older"},
    {J::kWhole, R::kTwo, H::kNewer, "older"},     {J::kWhole, R::kTwo, H::kTorn, "older"},
    {J::kWhole, R::kTwo, H::kOther, "refused"},

    {J::kDamaged, R::kOne, H::kOlder, "older"},   {J::kDamaged, R::kOne, H::kTorn, "refused"},
    {J::kDamaged, R::kOne, H::kOther, "refused"}, {J::kDamaged, R::kTwo, H::kOlder, "older"},
    {J::kDamaged, R::kTwo, H::kNewer, "newer"},   {J::kDamaged, R::kTwo, H::kTorn, "corrupt"},
    {J::kDamaged, R::kTwo, H::kOther, "corrupt"},

    {J::kStale, R::kOne, H::kOlder, "older"},     {J::kStale, R::kOne, H::kTorn, "refused"},
    {J::kStale, R::kOne, H::kOther, "refused"},   {J::kStale, R::kTwo, H::kOlder, "older"},
    {J::kStale, R::kTwo, H::kNewer, "newer"},     {J::kStale, R::kTwo, H::kTorn, "refused"},
    {J::kStale, R::kTwo, H::kOther, "refused"},

    {J::kForeign, R::kOne, H::kOlder, "refused"}, {J::kForeign, R::kOne, H::kTorn, "refused"},
    {J::kForeign, R::kOne, H::kOther, "refused"}, {J::kForeign, R::kTwo, H::kOlder, "refused"},
    {J::kForeign, R::kTwo, H::kNewer, "refused"}, {J::kForeign, R::kTwo, H::kTorn, "refused"},
    {J::kForeign, R::kTwo, H::kOther, "refused"},
};

std::string name_of(const Row& row) {
  const char* journals[] = {"no journal", "inert", "whole", "damaged", "stale", "foreign"};
  const char* headers[] = {"older", "newer", "torn", "other"};
  return std::string(journals[static_cast<int>(row.journal)]) +
         (row.records == R::kTwo ? ", two, " : ", one, ") + headers[static_cast<int>(row.header)];
}

}  // namespace

TEST_GROUP(DatabaseFileRecovery) {
  FaultDisk disk;
  Image old_image;
  Image new_image;

  void write_journal(uint64_t base_index) {
    FaultFiles files(disk);
    JournalMark mark{7, base_index, kNewIndex, 512, static_cast<uint32_t>(old_image.pages.size()), 0};
    mark.record_count = mark.base_page_count;
    auto journal = JournalWriter::create(files, kJournalPath, mark);
    Bytes raw = file_of(old_image, base_index);
    for (uint32_t number = 1; number <= mark.record_count; number++) {
      CHECK_TRUE(journal->add(number, ByteView(raw).subspan((number - 1) * 512, 512)).is_ok());
    }
    CHECK_TRUE(journal->finish().is_ok());
  }

  void put_journal(J journal) {
    if (journal == J::kNone) return;
    write_journal(journal == J::kStale ? 5 : kOldIndex);
    Bytes bytes = disk.content(kJournalPath);
    if (journal == J::kInert) std::fill_n(bytes.begin(), 12, uint8_t{0});
    if (journal == J::kForeign) std::fill_n(bytes.begin() + 28, 48, uint8_t{0});
    // Damages a byte that SQLite's checksum skips, or one of the header if there is no record.
    if (journal == J::kDamaged) bytes[old_image.pages.empty() ? 45 : 512 + 4 + 100] ^= 1;
    disk.put(kJournalPath, bytes);
  }

  void put_records(R records) {
    FaultFiles files(disk);
    RecordStore store(files, kNode, 7);
    CHECK_TRUE(store.write(RecordSlot::kA, record_of(old_image, kOldIndex)).is_ok());
    if (records == R::kTwo) CHECK_TRUE(store.write(RecordSlot::kB, record_of(new_image, kNewIndex)).is_ok());
  }

  void put_file(H header) {
    if (header == H::kOlder) disk.put(kPath, file_of(old_image, kOldIndex));
    if (header == H::kNewer) disk.put(kPath, file_of(new_image, kNewIndex));
    if (header == H::kTorn) disk.put(kPath, Bytes(1024));
    if (header == H::kOther) disk.put(kPath, file_of(old_image.pages.empty() ? new_image : old_image, 99));
  }

  void put(const Row& row) {
    disk.reset();
    old_image = row.header == H::kTorn ? Image{} : random_image(6, 1);
    new_image = random_image(7, 2);
    put_journal(row.journal);
    put_records(row.records);
    put_file(row.header);
  }

  // Writes file attributes and page hashes that match the file, as if nobody had touched it.
  void vouch_for(const Image& image, uint64_t index, RecordSlot slot) {
    FaultFiles files(disk);
    auto info = (*files.open_database(kPath, false))->info();
    RecordStore store(files, kNode, 7);
    CHECK_TRUE(store.write_end(slot, record_of(image, index), *info).is_ok());
    std::vector<uint64_t> hashes(image.pages.size());
    for (uint32_t number = 1; number <= hashes.size(); number++) {
      hashes[number - 1] = codec::page_hash(number, image.pages[number - 1]);
    }
    CHECK_TRUE(PageSums(hashes).save(files, store.sums_path()).is_ok());
  }

  std::map<std::string, Bytes> everything() {
    std::map<std::string, Bytes> all;
    for (const std::string& path : disk.files()) all[path] = disk.content(path);
    return all;
  }

  Status message;

  std::string open() {
    auto before = everything();
    FaultFiles files(disk);
    auto file = DatabaseFile::open(files, "/n1", kNode, 7);
    message = file.status();
    if (!file) {
      CHECK_TRUE(everything() == before);
      if (file.status().code() == Code::kRefused) return "refused";
      return file.status().code() == Code::kCorrupt ? "corrupt" : file.status().message();
    }
    CHECK_FALSE(disk.content_if_any(kJournalPath).has_value());
    const bool newer = (*file)->record().index == kNewIndex;
    CHECK_TRUE(disk.content(kPath) ==
               (newer ? file_of(new_image, kNewIndex) : file_of(old_image, kOldIndex)));
    file->reset();
    disk.power_loss();
    FaultFiles again(disk);
    auto reopened = DatabaseFile::open(again, "/n1", kNode, 7);
    if (!reopened) return "reopened: " + reopened.status().message();
    CHECK_EQUAL(newer, (*reopened)->record().index == kNewIndex);
    return newer ? "newer" : "older";
  }
};

TEST(DatabaseFileRecovery, every_combination_of_journal_records_and_header_has_its_outcome) {
  std::set<std::string> names;
  for (const Row& row : kRows) {
    put(row);
    std::string outcome = open();
    if (outcome != row.outcome)
      FAIL((name_of(row) + ": expected " + row.outcome + ", was " + outcome).c_str());
    names.insert(name_of(row));
  }
  // There are six states of the journal. With one record there are three headers, and with two records four.
  CHECK_EQUAL(6U * (3 + 4), names.size());
}

TEST(DatabaseFileRecovery, A5_after_a_damaged_journal_only_the_checksum_of_the_whole_file_is_believed) {
  for (H header : {H::kOlder, H::kNewer}) {
    put({J::kDamaged, R::kTwo, header, ""});
    const bool newer = header == H::kNewer;
    const Image& image = newer ? new_image : old_image;
    // One page comes from the other checkpoint, although attributes and hashes match.
    Bytes mixed = file_of(image, newer ? kNewIndex : kOldIndex);
    Bytes donor = file_of(newer ? old_image : new_image, 1);
    std::copy_n(donor.begin() + 1024, 512, mixed.begin() + 1024);
    disk.put(kPath, mixed);
    vouch_for(image, newer ? kNewIndex : kOldIndex, newer ? RecordSlot::kB : RecordSlot::kA);
    STRCMP_EQUAL("corrupt", open().c_str());
  }
}

TEST(DatabaseFileRecovery, a_header_that_is_torn_between_its_stamps_is_rolled_back) {
  for (const H before : {H::kOlder, H::kTorn}) {
    for (const bool begins_new : {false, true}) {
      for (int tear = 25; tear < 96; tear++) {
        put({J::kWhole, R::kTwo, before, ""});
        Bytes older = disk.content(kPath);
        Bytes newer = file_of(new_image, kNewIndex);
        std::swap_ranges(older.begin(), older.begin() + tear, newer.begin());
        disk.put(kPath, begins_new ? older : newer);
        STRCMP_EQUAL("older", open().c_str());
      }
    }
  }
}

TEST(DatabaseFileRecovery, unequal_stamps_are_refused_without_a_journal_or_if_one_is_foreign) {
  for (const J journal : {J::kNone, J::kWhole}) {
    put({journal, R::kTwo, H::kOlder, ""});
    const Bytes beginning = file_of(new_image, journal == J::kNone ? kNewIndex : 99);
    disk.put(kPath, 0, ByteView(beginning).first(60));
    STRCMP_EQUAL("refused", open().c_str());
  }
}

TEST(DatabaseFileRecovery, B12_a_journal_from_before_the_record_is_dropped) {
  put({J::kStale, R::kOne, H::kOlder, ""});
  STRCMP_EQUAL("older", open().c_str());
}

TEST(DatabaseFileRecovery, A9_a_hot_journal_of_a_stock_writer_is_refused_and_left_alone) {
  put({J::kForeign, R::kOne, H::kOlder, ""});
  STRCMP_EQUAL("refused", open().c_str());
  STRCMP_CONTAINS("rollback journal of another program", message.message().c_str());
  STRCMP_CONTAINS("join again with an empty directory", message.message().c_str());
}

TEST(DatabaseFileRecovery, A9_a_backup_copied_over_the_file_is_refused) {
  put({J::kNone, R::kOne, H::kOlder, ""});
  disk.put(kPath, file_of(random_image(6, 77), 4));
  STRCMP_EQUAL("refused", open().c_str());
  STRCMP_CONTAINS("stamp", message.message().c_str());
}

TEST(DatabaseFileRecovery, A9_a_backup_with_the_right_stamp_is_found_by_its_pages) {
  put({J::kNone, R::kOne, H::kOlder, ""});
  vouch_for(old_image, kOldIndex, RecordSlot::kA);
  disk.put(kPath, file_of(random_image(6, 77), kOldIndex));
  STRCMP_EQUAL("refused", open().c_str());
  STRCMP_CONTAINS("its pages have checksum", message.message().c_str());
}

TEST(DatabaseFileRecovery, A9_another_size_with_the_right_stamp_is_refused) {
  put({J::kNone, R::kOne, H::kOlder, ""});
  Bytes longer = file_of(old_image, kOldIndex);
  longer.resize(longer.size() + 512);
  disk.put(kPath, longer);
  STRCMP_EQUAL("refused", open().c_str());
  STRCMP_CONTAINS("3584 bytes, expected 3072", message.message().c_str());
}

TEST(DatabaseFileRecovery, A9_a_changed_ctime_alone_leads_to_a_comparison_and_continues) {
  put({J::kNone, R::kOne, H::kOlder, ""});
  vouch_for(old_image, kOldIndex, RecordSlot::kA);
  disk.touch(kPath);
  STRCMP_EQUAL("older", open().c_str());
}

TEST(DatabaseFileRecovery, an_untouched_file_is_not_read_as_a_whole) {
  put({J::kNone, R::kOne, H::kOlder, ""});
  vouch_for(old_image, kOldIndex, RecordSlot::kA);
  auto calls_to_open = [&] {
    FaultFiles files(disk);
    disk.forgive();
    CHECK_TRUE(DatabaseFile::open(files, "/n1", kNode, 7).is_ok());
    return disk.recent_calls();
  };
  const uint64_t untouched = calls_to_open();
  disk.touch(kPath);
  const uint64_t compared = calls_to_open();
  const uint64_t vouched_again = calls_to_open();
  CHECK_TRUE(untouched < compared);
  CHECK_EQUAL(untouched, vouched_again);
}

TEST(DatabaseFileRecovery, A9_a_wal_with_frames_is_refused_and_an_empty_one_removed) {
  put({J::kNone, R::kOne, H::kOlder, ""});
  disk.put("/n1/app.db-wal", Bytes(32 + 24 + 512));
  STRCMP_EQUAL("refused", open().c_str());
  STRCMP_CONTAINS("app.db-wal contains transactions", message.message().c_str());
  disk.put("/n1/app.db-wal", Bytes(32));
  STRCMP_EQUAL("older", open().c_str());
  CHECK_FALSE(disk.content_if_any("/n1/app.db-wal").has_value());
}

TEST(DatabaseFileRecovery, a_missing_file_is_refused_unless_the_database_is_empty) {
  put({J::kNone, R::kOne, H::kOlder, ""});
  disk.drop_file(kPath);
  STRCMP_EQUAL("refused", open().c_str());
  STRCMP_CONTAINS("is missing", message.message().c_str());

  disk.reset();
  old_image = Image{};
  put_records(R::kOne);
  FaultFiles files(disk);
  auto file = DatabaseFile::open(files, "/n1", kNode, 7);
  CHECK_TRUE(file.is_ok());
  CHECK_TRUE(disk.content(kPath).empty());
}

TEST(DatabaseFileRecovery, a_lost_removal_of_the_old_record_beside_a_new_journal_leads_to_the_newer) {
  put({J::kNone, R::kTwo, H::kNewer, ""});
  FaultFiles files(disk);
  JournalMark mark{7, kNewIndex, 30, 512, 7, 1};
  auto journal = JournalWriter::create(files, kJournalPath, mark);
  CHECK_TRUE(journal->add(1, ByteView(file_of(new_image, kNewIndex)).first(512)).is_ok());
  CHECK_TRUE(journal->finish().is_ok());
  STRCMP_EQUAL("newer", open().c_str());
}

TEST(DatabaseFileRecovery, a_damaged_record_alone_is_corrupt_and_beside_the_true_one_forgotten) {
  put({J::kNone, R::kTwo, H::kNewer, ""});
  Bytes record = disk.content("/n1/dqlite-node/db-7.a");
  record[30] ^= 1;
  disk.put("/n1/dqlite-node/db-7.a", record);
  STRCMP_EQUAL("newer", open().c_str());

  put({J::kNone, R::kOne, H::kOlder, ""});
  record = disk.content("/n1/dqlite-node/db-7.a");
  record[30] ^= 1;
  disk.put("/n1/dqlite-node/db-7.a", record);
  STRCMP_EQUAL("corrupt", open().c_str());
  STRCMP_CONTAINS("db-7.a is corrupt", message.message().c_str());
}

TEST(DatabaseFileRecovery, a_stock_writer_at_work_makes_the_open_busy) {
  put({J::kNone, R::kOne, H::kOlder, ""});
  FaultFiles stock(disk);
  auto theirs = *stock.open_database(kPath, false);
  CHECK_TRUE(theirs->lock(0x40000001, 1, LockKind::kWrite).is_ok());
  FaultFiles files(disk);
  auto file = DatabaseFile::open(files, "/n1", kNode, 7);
  LONGS_EQUAL(static_cast<int>(Code::kBusy), static_cast<int>(file.status().code()));
}
