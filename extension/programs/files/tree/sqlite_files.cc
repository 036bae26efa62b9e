#include "extension/programs/files/tree/sqlite_files.h"

#include <fcntl.h>

#include <algorithm>
#include <array>
#include <bit>
#include <cstring>

#include "codec/base/io/posix_io.h"
#include "codec/big_endian.h"
#include "codec/page.h"

namespace dqlite::launcher::files {
namespace {

using codec::get_big_endian;

constexpr off_t kReservedLockByte = 0x40000001;
constexpr off_t kSharedLockByte = 0x40000002;
constexpr off_t kIndexWriterByte = 120;
constexpr off_t kIndexHolderByte = 128;

constexpr size_t kWalHeaderBytes = 32;
constexpr size_t kFrameHeaderBytes = 24;
constexpr size_t kIndexHeaderBytes = 48;
constexpr uint32_t kWalMagic = 0x377f0682;  // its lowest bit is set if the checksums are big-endian
constexpr uint32_t kWalVersion = 3007000;
constexpr bool kIsBigEndianMachine = std::endian::native == std::endian::big;

bool read_whole(const Descriptor& file, uint64_t offset, std::span<uint8_t> out) {
  begin_step();
  return file.is_open() && base::read_at(file.get(), offset, out).bytes == out.size();
}

uint64_t size_of(const Descriptor& file) {
  FileInfo info{};
  return ::fstat(file.get(), &info) == 0 ? static_cast<uint64_t>(info.st_size) : 0;
}

// Returns F_UNLCK, F_RDLCK or F_WRLCK.
short lock_at(const Descriptor& file, off_t offset) {
  begin_step();
  struct flock range = range_lock(F_WRLCK, static_cast<uint64_t>(offset), 1);
  return file.is_open() && ::fcntl(file.get(), F_OFD_GETLK, &range) == 0 ? range.l_type : short{F_UNLCK};
}

template <typename Number>
Number get_native(const uint8_t* in) {
  Number number = 0;
  std::memcpy(&number, in, sizeof number);
  return number;
}

uint64_t get_pair(const uint8_t* in) {
  return uint64_t{get_big_endian(in)} << 32 | get_big_endian(in + 4);
}

// Two bytes cannot hold the largest size, which is stored as 1.
uint32_t page_size_from(uint32_t stored) {
  return stored == 1 ? 65536 : stored;
}

uint64_t continue_checksum(uint64_t checksum, ByteView bytes, bool is_big_endian) {
  const auto word = [&](size_t offset) {
    const auto native = get_native<uint32_t>(&bytes[offset]);
    return is_big_endian == kIsBigEndianMachine ? native : std::byteswap(native);
  };

  auto first = static_cast<uint32_t>(checksum >> 32);
  auto second = static_cast<uint32_t>(checksum);
  for (size_t offset = 0; offset + 8 <= bytes.size(); offset += 8) {
    first += word(offset) + second;
    second += word(offset + 4) + first;
  }
  return uint64_t{first} << 32 | second;
}

struct WalHeader {
  uint32_t page_size;
  uint64_t salt;
  uint64_t checksum;
  bool is_big_endian;
};

std::optional<WalHeader> read_wal_header(const Descriptor& file) {
  std::array<uint8_t, kWalHeaderBytes> bytes{};
  if (!read_whole(file, 0, bytes)) return std::nullopt;

  const uint32_t magic = get_big_endian(bytes.data());
  const WalHeader header{get_big_endian(&bytes[8]), get_pair(&bytes[16]), get_pair(&bytes[24]),
                         (magic & 1) != 0};
  const bool is_valid =
      (magic & ~1U) == kWalMagic && get_big_endian(&bytes[4]) == kWalVersion &&
      codec::is_page_size(header.page_size) &&
      continue_checksum(0, ByteView(bytes).first(24), header.is_big_endian) == header.checksum;
  return is_valid ? std::optional(header) : std::nullopt;
}

uint64_t offset_of_frame(uint32_t page_size, uint32_t index) {
  return kWalHeaderBytes + uint64_t{index} * (kFrameHeaderBytes + page_size);
}

FrameHeader frame_header_in(const uint8_t* in) {
  return {get_big_endian(in), get_big_endian(in + 4), get_pair(in + 8), get_pair(in + 16)};
}

constexpr std::array<uint8_t, 8> kJournalMagic{0xd9, 0xd5, 0x05, 0xf9, 0x20, 0xa1, 0x63, 0xd7};

struct JournalHeader {
  uint32_t records;  // UINT32_MAX if only the checksums show their end
  uint32_t nonce;
  DatabaseSize size;
  uint32_t sector_bytes;

  bool operator==(const JournalHeader&) const = default;
};

std::optional<JournalHeader> read_journal_header(const Descriptor& file, uint64_t offset) {
  std::array<uint8_t, 28> bytes{};
  if (!read_whole(file, offset, bytes) || !std::ranges::equal(ByteView(bytes).first(8), kJournalMagic))
    return std::nullopt;
  return JournalHeader{get_big_endian(&bytes[8]),
                       get_big_endian(&bytes[12]),
                       {get_big_endian(&bytes[24]), get_big_endian(&bytes[16])},
                       get_big_endian(&bytes[20])};
}

// Returns the page number of a record, or 0 if it is invalid. `record` is a buffer for the number and the page.
uint32_t read_journal_record(const Descriptor& file, uint64_t offset, uint32_t nonce, Bytes& record) {
  // SQLite writes the checksum last, and it covers only every 200th byte. So it is read first.
  std::array<uint8_t, 4> stored{};
  if (!read_whole(file, offset + record.size(), stored) || !read_whole(file, offset, record)) return 0;

  const ByteView page = ByteView(record).subspan(4);
  uint32_t checksum = nonce;
  for (size_t at = page.size(); at > 200; at -= 200) checksum += page[at - 200];
  return checksum == get_big_endian(stored.data()) ? get_big_endian(record.data()) : 0;
}

}  // namespace

// --- the main file and its journal ---

std::optional<MainHeader> read_main_header(const Descriptor& main) {
  constexpr std::array<char, 16> kMagic{"SQLite format 3"};
  std::array<uint8_t, 100> bytes{};
  if (!read_whole(main, 0, bytes) || std::memcmp(bytes.data(), kMagic.data(), kMagic.size()) != 0)
    return std::nullopt;

  const uint32_t page_size = page_size_from(get_big_endian(&bytes[16]) >> 16);
  if (!codec::is_page_size(page_size)) return std::nullopt;

  const uint64_t file_bytes = size_of(main);
  const bool is_count_valid = get_big_endian(&bytes[24]) == get_big_endian(&bytes[92]);
  const uint64_t pages = is_count_valid ? std::max(get_big_endian(&bytes[28]), 1U) : 1;
  return MainHeader{{page_size, (file_bytes + page_size - 1) / page_size},
                    bytes[19] == 2,
                    pages * page_size <= file_bytes,
                    pages * page_size < file_bytes};
}

MainLock main_lock_of(const Descriptor& main) {
  const short shared = lock_at(main, kSharedLockByte);
  if (shared != F_RDLCK) return shared == F_WRLCK ? MainLock::kExclusive : MainLock::kNone;
  return lock_at(main, kReservedLockByte) == F_WRLCK ? MainLock::kReserved : MainLock::kShared;
}

Journal journal_of(const Place& main) {
  const Result<Descriptor> file = open_side_file(main, "-journal");
  if (!file.is_ok()) return Journal::kHot;
  if (!file->is_open()) return Journal::kMissing;

  std::array<uint8_t, 1> first{};
  return read_whole(*file, 0, first) && first[0] != 0 ? Journal::kHot : Journal::kCold;
}

Result<Descriptor> open_side_file(const Place& main, const char* ending) {
  begin_step();
  const Place side{Descriptor(::fcntl(main.parent.get(), F_DUPFD_CLOEXEC, 0)), main.name + ending,
                   main.path + ending};
  if (!side.parent.is_open()) return failed_to("read", side.path);

  FileInfo info{};
  Result<Descriptor> file = side.open_file(info);
  if (file.status().code() == Code::kNotFound) return Descriptor();
  return file;
}

std::optional<HotJournal> HotJournal::open(const Place& main) {
  Result<Descriptor> file = open_side_file(main, "-journal");
  const std::optional<JournalHeader> header = file.is_ok() ? read_journal_header(*file, 0) : std::nullopt;
  if (!header || !codec::is_page_size(header->size.page_size) || header->size.pages == 0) return std::nullopt;
  if (header->sector_bytes < 32 || header->sector_bytes > 65536 || !std::has_single_bit(header->sector_bytes))
    return std::nullopt;

  HotJournal journal;
  journal.file_ = std::move(*file);
  journal.size_ = header->size;
  journal.nonce_ = header->nonce;
  journal.sector_bytes_ = header->sector_bytes;
  return journal;
}

void HotJournal::find_pages(const std::function<void(uint32_t)>& take) {
  Bytes record(4 + size_.page_size);
  const uint64_t record_bytes = record.size() + 4;
  while (const std::optional<JournalHeader> header = read_journal_header(file_, segment_)) {
    uint64_t offset = segment_ + sector_bytes_ + records_ * record_bytes;
    for (; records_ < header->records; records_++, offset += record_bytes) {
      const uint32_t number = read_journal_record(file_, offset, header->nonce, record);
      if (number == 0) return;
      if (offset_of_.try_emplace(number, offset + 4).second) take(number);
    }

    // The count in a header is final only when the next header exists.
    const uint64_t next = (offset + sector_bytes_ - 1) / sector_bytes_ * sector_bytes_;
    if (!read_journal_header(file_, next)) return;
    if (read_journal_header(file_, segment_) != header) continue;

    segment_ = next;
    records_ = 0;
  }
}

bool HotJournal::read_page(uint32_t number, std::span<uint8_t> page) const {
  return read_whole(file_, offset_of_.at(number), page);
}

// The name of a super-journal ends the file with the magic. A transaction ends by deleting, truncating or clearing its journal.
bool HotJournal::is_pending() const {
  std::array<uint8_t, kJournalMagic.size()> end{};
  const uint64_t file_bytes = size_of(file_);
  if (file_bytes < end.size() || !read_whole(file_, file_bytes - end.size(), end) || end == kJournalMagic)
    return false;

  const std::optional<JournalHeader> header = read_journal_header(file_, 0);
  FileInfo info{};
  return header && header->nonce == nonce_ && ::fstat(file_.get(), &info) == 0 && info.st_nlink != 0;
}

// --- the WAL ---

std::optional<uint64_t> WalFile::salt() const {
  const std::optional<WalHeader> header = read_wal_header(file_);
  return header ? std::optional(header->salt) : std::nullopt;
}

std::optional<FrameHeader> WalFile::frame(uint32_t page_size, uint32_t index) const {
  std::array<uint8_t, kFrameHeaderBytes> bytes{};
  if (!read_whole(file_, offset_of_frame(page_size, index), bytes)) return std::nullopt;
  return frame_header_in(bytes.data());
}

bool WalFile::read_page(uint32_t index, std::span<uint8_t> page) const {
  return read_whole(file_, offset_of_frame(static_cast<uint32_t>(page.size()), index) + kFrameHeaderBytes,
                    page);
}

bool WalFile::ends_within(uint32_t page_size, uint32_t index) const {
  const uint64_t file_bytes = size_of(file_);
  return file_bytes != offset_of_frame(page_size, index) &&
         file_bytes < offset_of_frame(page_size, index + 1);
}

WalCommit WalFile::recover(const WalCommit& known) const {
  const std::optional<WalHeader> header = read_wal_header(file_);
  if (!header) return {};

  const uint32_t page_size = header->page_size;
  const bool is_known = known.frames != 0 && known.salt == header->salt && known.size.page_size == page_size;
  const std::optional<FrameHeader> last = is_known ? frame(page_size, known.frames - 1) : std::nullopt;
  WalCommit commit = last ? known : WalCommit{header->salt};
  uint64_t checksum = last ? last->checksum : header->checksum;

  Bytes bytes(kFrameHeaderBytes + page_size);
  for (uint32_t index = commit.frames; read_whole(file_, offset_of_frame(page_size, index), bytes); index++) {
    const FrameHeader next = frame_header_in(bytes.data());
    checksum = continue_checksum(checksum, ByteView(bytes).first(8), header->is_big_endian);
    checksum = continue_checksum(checksum, ByteView(bytes).subspan(kFrameHeaderBytes), header->is_big_endian);
    if (next.salt != header->salt || next.page == 0 || next.checksum != checksum) break;

    if (next.commit_pages != 0) commit = {header->salt, index + 1, {page_size, next.commit_pages}};
  }
  return commit;
}

// A frame without a checksum has no salt either.
bool WalFile::has_commit_without_checksums(uint32_t count) const {
  const std::optional<WalHeader> header = read_wal_header(file_);
  bool lacks_checksum = false;
  for (uint32_t index = count; header; index++) {
    const std::optional<FrameHeader> next = frame(header->page_size, index);
    if (!next || next->page == 0 || (next->salt != header->salt && next->salt != 0)) break;

    lacks_checksum |= next->salt == 0;
    if (lacks_checksum && next->commit_pages != 0) return true;
  }
  return false;
}

// --- its index ---

// The first process takes this lock exclusively, truncates the file, and then shares the lock.
bool WalIndex::is_held() const {
  return lock_at(file_, kIndexHolderByte) == F_RDLCK;
}

bool WalIndex::has_writer() const {
  return lock_at(file_, kIndexWriterByte) != F_UNLCK;
}

std::optional<WalCommit> WalIndex::last_commit() const {
  std::array<uint8_t, 2 * kIndexHeaderBytes> bytes{};
  if (!read_whole(file_, 0, bytes)) return std::nullopt;

  const ByteView first = ByteView(bytes).first(kIndexHeaderBytes);
  const uint64_t checksum =
      uint64_t{get_native<uint32_t>(&bytes[40])} << 32 | get_native<uint32_t>(&bytes[44]);
  const bool is_initialized = bytes[12] != 0 && get_native<uint32_t>(bytes.data()) == kWalVersion;
  if (!is_initialized || !std::ranges::equal(first, ByteView(bytes).last(kIndexHeaderBytes)) ||
      continue_checksum(0, first.first(40), kIsBigEndianMachine) != checksum)
    return std::nullopt;

  const WalCommit commit{
      get_pair(&bytes[32]),
      get_native<uint32_t>(&bytes[16]),
      {page_size_from(get_native<uint16_t>(&bytes[14])), get_native<uint32_t>(&bytes[20])}};
  if (commit.frames != 0 && (!codec::is_page_size(commit.size.page_size) || commit.size.pages == 0))
    return std::nullopt;
  return commit;
}

}  // namespace dqlite::launcher::files
