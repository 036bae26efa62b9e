// A SQLite database of another process, with a WAL, a journal and a -shm file of any bytes, which change while the holder follows them.
//
// An input has a byte of flags, the sizes of the main file and the WAL in two bytes each, the two headers of the -shm file, those two files,
// and then edits of four bytes each.
#include <fcntl.h>
#include <sys/inotify.h>
#include <unistd.h>

#include <array>
#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <fstream>

#include "codec/page.h"
#include "extension/programs/files/holder/database_reader.h"
#include "extension/programs/files/tree/local_content.h"

using namespace dqlite;
using namespace dqlite::launcher::files;

namespace {

constexpr uint8_t kIsIndexHeld = 1;
constexpr uint8_t kRepairsChecksums = 2;  // otherwise almost every mutation would only invalidate a header
constexpr uint8_t kHasJournal = 4;        // in place of the WAL
constexpr uint64_t kMaxBytes = 256 << 10;
constexpr size_t kMaxEdits = 16;
constexpr size_t kIndexHeaderBytes = 48;
constexpr off_t kIndexHolderByte = 128;

enum File : uint8_t { kMain, kWal, kIndex, kJournal, kFileCount };
constexpr std::array<const char*, kFileCount> kEndings{"", "-wal", "-shm", "-journal"};
using Contents = std::array<std::string, kFileCount>;

struct Scratch {
  Scratch() {
    if (::mkdtemp(path.data()) == nullptr) std::abort();
  }
  ~Scratch() { std::filesystem::remove_all(path); }

  std::string path = std::filesystem::temp_directory_path() / "dqlite-fuzz-XXXXXX";
};

std::string take(std::string_view& input, size_t size) {
  std::string taken(input.substr(0, size));
  input.remove_prefix(taken.size());
  return taken;
}

size_t take_number(std::string_view& input, size_t bytes) {
  size_t number = 0;
  for (const char byte : take(input, bytes)) number = number << 8 | static_cast<uint8_t>(byte);
  return number;
}

// SQLite's checksum, in the byte order of this machine.
struct Checksum {
  void add(const char* bytes, size_t size) {
    for (std::array<uint32_t, 2> words; size >= sizeof words; bytes += sizeof words, size -= sizeof words) {
      std::memcpy(words.data(), bytes, sizeof words);
      sums[0] += words[0] + sums[1];
      sums[1] += words[1] + sums[0];
    }
  }
  void put_big_endian(char* out) const {
    for (size_t index = 0; index < 8; index++)
      out[index] = static_cast<char>(sums[index / 4] >> (24 - index % 4 * 8));
  }

  std::array<uint32_t, 2> sums{};
};

void repair_checksums(Contents& contents) {
  if (std::string& index = contents[kIndex]; index.size() >= 2 * kIndexHeaderBytes) {
    Checksum checksum;
    checksum.add(index.data(), 40);
    std::memcpy(&index[40], checksum.sums.data(), 8);
    std::memcpy(&index[kIndexHeaderBytes], index.data(), kIndexHeaderBytes);
  }

  std::string& wal = contents[kWal];
  if (wal.size() < 32) return;

  Checksum checksum;
  checksum.add(wal.data(), 24);
  checksum.put_big_endian(&wal[24]);
  std::string_view field = std::string_view(wal).substr(8);
  const size_t page_size = take_number(field, 4);
  for (size_t at = 32; at + 24 + page_size <= wal.size(); at += 24 + page_size) {
    checksum.add(&wal[at], 8);
    checksum.add(&wal[at + 24], page_size);
    checksum.put_big_endian(&wal[at + 16]);
  }
}

void write_files(const std::string& path, Contents contents, uint8_t flags) {
  if ((flags & kRepairsChecksums) != 0) repair_checksums(contents);
  for (size_t file = 0; file < kFileCount; file++) std::ofstream(path + kEndings[file]) << contents[file];
}

// Changes a byte, truncates a file, or deletes it and creates it again.
void edit(std::string_view& input, Contents& contents, const std::string& path, DatabaseReader& reader) {
  const size_t kind = take_number(input, 1);
  const char* const ending = kEndings[kind % kFileCount];
  std::string& content = contents[kind % kFileCount];
  const size_t offset = take_number(input, 2) % (content.size() + 1);
  const auto byte = static_cast<char>(take_number(input, 1));

  if (kind / kFileCount % 8 == 1) {
    content.resize(offset);
  } else if (kind / kFileCount % 8 == 2) {
    std::filesystem::remove(path + ending);
    reader.note_event(ending, IN_DELETE);
  } else {
    content.replace(offset, 1, 1, byte);
  }
  reader.note_event(ending, IN_MODIFY);
}

// Only whole pages within the size limit may reach the store.
void follow(DatabaseReader& reader) {
  reader.look();
  if (reader.state() != DatabaseReader::State::kAtCommit) return;

  const DatabaseSize size = reader.size();
  if (!codec::is_page_size(size.page_size) || size.bytes() > kMaxBytes || reader.unread_pages() > size.pages)
    std::abort();
  const auto check = [&size](uint32_t number, ByteView page) {
    if (number == 0 || number > size.pages || page.size() != size.page_size) std::abort();
    return Status::ok();
  };
  if (!reader.read_some(reader.unread_pages() / 2 + 1, check).is_ok()) std::abort();

  const Result<bool> is_whole = reader.read_rest(check);
  if (!is_whole.is_ok() || (*is_whole && reader.unread_pages() != 0)) std::abort();
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  static const Scratch kScratch;
  const std::string path = kScratch.path + "/db";

  std::string_view input(reinterpret_cast<const char*>(data), size);
  const auto flags = static_cast<uint8_t>(take_number(input, 1));
  const size_t main_bytes = take_number(input, 2);
  const size_t wal_bytes = take_number(input, 2);
  Contents contents;
  contents[kIndex] = take(input, 2 * kIndexHeaderBytes);
  contents[kMain] = take(input, main_bytes);
  contents[(flags & kHasJournal) != 0 ? kJournal : kWal] = take(input, wal_bytes);
  write_files(path, contents, flags);

  const launcher::Descriptor index(::open((path + kEndings[kIndex]).c_str(), O_RDONLY));
  struct flock lock {};
  lock.l_type = (flags & kIsIndexHeld) != 0 ? F_RDLCK : F_UNLCK;
  lock.l_start = kIndexHolderByte;
  lock.l_len = 1;
  if (::fcntl(index.get(), F_OFD_SETLK, &lock) != 0) std::abort();

  const auto place = [&path] {
    return Place{launcher::Descriptor(::open(kScratch.path.c_str(), O_RDONLY)), "db", path};
  };
  DatabaseReader reader({.locate = place, .drain = [] {}, .max_bytes = kMaxBytes}, place().birth().inode, {});
  follow(reader);
  for (size_t count = 0; count < kMaxEdits && !input.empty(); count++) {
    edit(input, contents, path, reader);
    write_files(path, contents, flags);
    follow(reader);
  }

  // A former holder reads the same files.
  (void)read_paged_digest(place(), kMaxBytes);
  (void)side_files_of(place());
  return 0;
}
