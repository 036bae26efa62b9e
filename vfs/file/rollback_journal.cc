#include "vfs/file/rollback_journal.h"

#include <algorithm>
#include <array>
#include <cstring>

#include "codec/big_endian.h"
#include "codec/checksum.h"
#include "codec/page.h"

namespace dqlite::vfs {
namespace {

constexpr std::array<uint8_t, 8> kJournalMagic = {0xd9, 0xd5, 0x05, 0xf9, 0x20, 0xa1, 0x63, 0xd7};
constexpr char kJournalMarkMagic[] = "dqliteJ1";
constexpr size_t kJournalHeaderSize = 512;
constexpr size_t kCountEnd = 12;  // magic and number of records, written last
constexpr size_t kMarkOffset = 28;
constexpr size_t kRecordsChecksumOffset = 60;
constexpr size_t kHeaderChecksumOffset = 68;
constexpr size_t kRecordOverhead = 8;
constexpr uint64_t kLargestSector = 65536;  // SQLite's MAX_SECTOR_SIZE
constexpr uint64_t kSuperJournalEnd = 16;   // the last bytes of a journal that names a super-journal
constexpr size_t kBufferSize = 256 * 1024;

void put_little(uint8_t* out, uint64_t value) {
  for (int i = 0; i < 8; i++) out[i] = static_cast<uint8_t>(value >> (8 * i));
}

// Depends on the base alone. Journals of one base hold the same old pages, so records that an earlier one
// left on the disk can do no harm.
uint32_t nonce_of(const JournalMark& mark) {
  Bytes bytes;
  codec::Writer out(bytes);
  out.u64(mark.database);
  out.u64(mark.base_index);
  return codec::checksum32(bytes);
}

// Computes the sum of a page as SQLite's pager_cksum does.
uint32_t sum_of(ByteView page, uint32_t nonce) {
  uint32_t sum = nonce;
  for (int64_t i = static_cast<int64_t>(page.size()) - 200; i > 0; i -= 200)
    sum += page[static_cast<size_t>(i)];
  return sum;
}

std::array<uint8_t, kJournalHeaderSize> header_of(const JournalMark& mark, uint64_t records_checksum) {
  std::array<uint8_t, kJournalHeaderSize> header{};
  std::memcpy(header.data(), kJournalMagic.data(), kJournalMagic.size());
  codec::put_big_endian(&header[8], mark.record_count);
  codec::put_big_endian(&header[12], nonce_of(mark));
  codec::put_big_endian(&header[16], mark.base_page_count);
  codec::put_big_endian(&header[20], kJournalHeaderSize);
  codec::put_big_endian(&header[24], mark.page_size);
  std::memcpy(&header[kMarkOffset], kJournalMarkMagic, 8);
  put_little(&header[36], mark.database);
  put_little(&header[44], mark.base_index);
  put_little(&header[52], mark.next_index);
  put_little(&header[kRecordsChecksumOffset], records_checksum);
  put_little(&header[kHeaderChecksumOffset], codec::checksum(ByteView(header).first(kHeaderChecksumOffset)));
  return header;
}

uint64_t records_end(const JournalMark& mark) {
  return kJournalHeaderSize + uint64_t{mark.record_count} * (mark.page_size + kRecordOverhead);
}

// The size of the journal with zeros at its end. SQLite takes a journal that is shorter than a sector for an
// empty one. The sector is the one that it assumes before it has read the header: 4096 bytes where a write
// may tear its neighbours (psow=0), or what another VFS says. The zeros also keep the end of a page from
// being taken for the name of a super-journal.
uint64_t padded_size(const JournalMark& mark) {
  return std::max(kLargestSector, records_end(mark) + kSuperJournalEnd);
}

JournalMark mark_from(ByteView header) {
  JournalMark mark;
  mark.record_count = codec::get_big_endian(&header[8]);
  mark.base_page_count = codec::get_big_endian(&header[16]);
  mark.page_size = codec::get_big_endian(&header[24]);
  mark.database = codec::Reader(header.subspan(36)).u64();
  mark.base_index = codec::Reader(header.subspan(44)).u64();
  mark.next_index = codec::Reader(header.subspan(52)).u64();
  return mark;
}

Status damaged(const std::string& path, const std::string& what) {
  return {Code::kCorrupt, "the checkpoint journal " + path + " is corrupt: " + what};
}

// Calls visit(page_number, page) for each record, in order, and checks its sum. Returns the chained checksum.
template <typename Visit>
Result<uint64_t> for_each_record(DataFile& journal, const std::string& path, const JournalMark& mark,
                                 Visit visit) {
  const uint32_t nonce = nonce_of(mark);
  const size_t size = mark.page_size + kRecordOverhead;
  Bytes record(size);
  uint64_t checksum = 0;
  for (uint32_t i = 0; i < mark.record_count; i++) {
    const uint64_t offset = kJournalHeaderSize + uint64_t{i} * size;
    DQLITE_TRY_VALUE(auto got, journal.read(offset, record));
    ByteView page = ByteView(record).subspan(4, mark.page_size);
    uint32_t page_number = codec::get_big_endian(record.data());
    if (got != size || page_number == 0 || page_number > mark.base_page_count ||
        codec::get_big_endian(&record[size - 4]) != sum_of(page, nonce)) {
      return damaged(path, "checksum mismatch in the record at offset " + std::to_string(offset));
    }
    checksum = codec::checksum(record, checksum);
    DQLITE_TRY(visit(page_number, page));
  }
  return checksum;
}

Status check_whole(DataFile& journal, const std::string& path, ByteView header, uint64_t file_size,
                   JournalMark& mark) {
  if (codec::Reader(header.subspan(kHeaderChecksumOffset)).u64() !=
      codec::checksum(header.first(kHeaderChecksumOffset))) {
    return damaged(path, "checksum mismatch in its header");
  }
  mark = mark_from(header);
  // A journal without the padding is of an older version.
  const uint64_t expected = padded_size(mark);
  if (!codec::is_page_size(mark.page_size) || (file_size != expected && file_size != records_end(mark))) {
    return damaged(path,
                   "it has " + std::to_string(file_size) + " bytes, expected " + std::to_string(expected));
  }
  auto checksum = for_each_record(journal, path, mark, [](uint32_t, ByteView) { return Status::ok(); });
  DQLITE_TRY(checksum);
  if (*checksum != codec::Reader(header.subspan(kRecordsChecksumOffset)).u64()) {
    return damaged(path, "checksum mismatch in its records");
  }
  return Status::ok();
}

}  // namespace

JournalWriter::JournalWriter(std::shared_ptr<DataFile> file, const JournalMark& mark)
    : file_(std::move(file)), mark_(mark), written_(kJournalHeaderSize) {
  buffer_.reserve(
      std::min<uint64_t>(kBufferSize, uint64_t{mark.record_count} * (mark.page_size + kRecordOverhead)));
}

Result<JournalWriter> JournalWriter::create(Files& files, const std::string& path, const JournalMark& mark) {
  DQLITE_TRY_VALUE(auto file, files.open(path, true));
  return JournalWriter(std::move(file), mark);
}

Status JournalWriter::add(uint32_t page_number, ByteView page) {
  const size_t size = mark_.page_size + kRecordOverhead;
  if (!buffer_.empty() && buffer_.size() + size > kBufferSize) DQLITE_TRY(flush());
  const size_t start = buffer_.size();
  buffer_.resize(start + size);
  codec::put_big_endian(&buffer_[start], page_number);
  std::memcpy(&buffer_[start + 4], page.data(), page.size());
  codec::put_big_endian(&buffer_[start + size - 4], sum_of(page, nonce_of(mark_)));
  records_checksum_ = codec::checksum(ByteView(buffer_).subspan(start, size), records_checksum_);
  added_++;
  return Status::ok();
}

Status JournalWriter::flush() {
  if (buffer_.empty()) return Status::ok();
  DQLITE_TRY(file_->write(written_, buffer_));
  written_ += buffer_.size();
  buffer_.clear();
  return Status::ok();
}

Status JournalWriter::finish() {
  if (added_ != mark_.record_count) {
    return {Code::kInvalid, "a checkpoint journal was given " + std::to_string(added_) + " pages, expected " +
                                std::to_string(mark_.record_count)};
  }
  DQLITE_TRY(flush());
  auto header = header_of(mark_, records_checksum_);
  auto unfinished = header;
  std::memset(unfinished.data(), 0, kCountEnd);
  DQLITE_TRY(file_->write(0, unfinished));
  DQLITE_TRY(file_->truncate(padded_size(mark_)));
  DQLITE_TRY(file_->sync());
  DQLITE_TRY(file_->write(0, ByteView(header).first(kCountEnd)));
  return file_->sync();
}

uint64_t JournalWriter::size_bytes() const {
  return written_ + buffer_.size();
}

Result<FoundJournal> inspect_journal(Files& files, const std::string& path) {
  FoundJournal found;
  auto file = files.open(path, false);
  if (file.status().code() == Code::kNotFound) return found;
  DQLITE_TRY(file);
  DQLITE_TRY_VALUE(auto info, (*file)->info());
  std::array<uint8_t, kJournalHeaderSize> header{};
  DQLITE_TRY_VALUE(auto got, (*file)->read(0, header));
  if (std::memcmp(header.data(), kJournalMagic.data(), kJournalMagic.size()) != 0) {
    found.state = JournalState::kInert;
    return found;
  }
  if (got < kJournalHeaderSize || std::memcmp(&header[kMarkOffset], kJournalMarkMagic, 8) != 0) {
    found.state = JournalState::kForeign;
    return found;
  }
  Status whole = check_whole(**file, path, header, info.size_bytes, found.mark);
  if (!whole && whole.code() != Code::kCorrupt) return whole;
  found.state = whole ? JournalState::kWhole : JournalState::kDamaged;
  found.damage = whole.message();
  return found;
}

Status roll_back(Files& files, const std::string& path, const JournalMark& mark, DataFile& database) {
  DQLITE_TRY_VALUE(auto journal, files.open(path, false));
  // SQLite syncs a hot journal first. This one was synced before the first page was overwritten.
  auto put_back = [&](uint32_t page_number, ByteView page) {
    return database.write(uint64_t{page_number - 1} * mark.page_size, page);
  };
  DQLITE_TRY(for_each_record(*journal, path, mark, put_back));
  DQLITE_TRY_VALUE(auto info, database.info());
  const uint64_t size = uint64_t{mark.base_page_count} * mark.page_size;
  if (info.size_bytes != size) DQLITE_TRY(database.truncate(size));
  return database.sync();
}

}  // namespace dqlite::vfs
