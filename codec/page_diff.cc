// The bytes of a kDifference:
//
//   nothing                              the page equals its previous version
//   one LZ4 block                        page sizes up to 32768
//   u16 length, LZ4 block, LZ4 block     page size 65536: two stretches of 32768 bytes, each with the same
//                                        stretch of the previous version as dictionary; the length is the
//                                        first block's
//
// LZ4 reaches back 65535 bytes at most. A byte and its own old version are as far apart as the dictionary is
// long, so a dictionary of 65536 bytes would have every byte just out of reach. With stretches of 32768
// bytes, every byte of the dictionary is within reach of every byte of the stretch (32768 + 32767 = 65535).
//
// Example: page size 512, only the last five bytes changed (to "hello"):
//
//   0f          no literal, a match of at least 15 + 4 bytes ...
//   00 02       ... 512 bytes back, that is from the beginning of the dictionary ...
//   ff e9       ... and 255 + 233 more: 507 bytes
//   50          five literals, the end
//   68 65 6c 6c 6f
#include "codec/page_diff.h"

#include <lz4.h>

#include <algorithm>
#include <cstring>

#include "codec/page.h"

namespace dqlite::codec {
namespace {

// The number of equal bytes that end a range. For fewer, continuing the range costs less than a new one.
constexpr size_t kMinGap = 3;

bool equal_words(ByteView a, ByteView b, size_t at) {
  return std::memcmp(a.data() + at, b.data() + at, sizeof(uint64_t)) == 0;
}

size_t next_difference(ByteView page, ByteView previous, size_t at) {
  // Most of a page is as it was, and libc compares a block in a few instructions.
  constexpr size_t kBlock = 256;
  while (at + kBlock <= page.size() && equal_words(page, previous, at) &&
         std::memcmp(page.data() + at, previous.data() + at, kBlock) == 0)
    at += kBlock;
  while (at + sizeof(uint64_t) <= page.size() && equal_words(page, previous, at)) at += sizeof(uint64_t);
  while (at < page.size() && page[at] == previous[at]) at++;
  return at;
}

// Returns the end of the range that begins at `at`. If the last byte of a possible gap differs, the others are not read.
size_t end_of_range(ByteView page, ByteView previous, size_t at) {
  size_t end = at + 1;
  for (;;) {
    while (end + kMinGap <= page.size() && page[end + kMinGap - 1] != previous[end + kMinGap - 1])
      end += kMinGap;

    size_t next = std::min(end + kMinGap - 1, page.size());
    while (next > end && page[next - 1] == previous[next - 1]) next--;
    if (next == end) return end;
    end = next;
  }
}

class Sink {
 public:
  explicit Sink(std::span<uint8_t> room) : room_(room) {}

  void varint(size_t value) {
    for (; value >= 0x80; value >>= 7) byte(static_cast<uint8_t>(value | 0x80));
    byte(static_cast<uint8_t>(value));
  }
  void bytes(ByteView bytes) {
    if (bytes.size() > room_.size() - size_) return fail();
    std::copy(bytes.begin(), bytes.end(), room_.begin() + static_cast<std::ptrdiff_t>(size_));
    size_ += bytes.size();
  }
  [[nodiscard]] bool is_full() const { return is_full_; }
  [[nodiscard]] size_t size() const { return is_full_ ? 0 : size_; }

 private:
  void byte(uint8_t value) { bytes({&value, 1}); }
  void fail() {
    is_full_ = true;
    size_ = room_.size();
  }

  std::span<uint8_t> room_;
  size_t size_ = 0;
  bool is_full_ = false;
};

// Returns false if there is no whole number, or if it is larger than any page.
bool read_varint(Reader& reader, size_t& value) {
  value = 0;
  for (int shift = 0; shift <= 14; shift += 7) {
    const uint8_t byte = reader.u8();
    value |= static_cast<size_t>(byte & 0x7f) << shift;
    if ((byte & 0x80) == 0) return !reader.failed();
  }
  return false;
}

constexpr size_t kMaxStretch = 32768;
constexpr size_t kLengthSize = 2;
// The size up to which ranges are taken without trying LZ4, which could hardly do better.
constexpr size_t kFewBytes = 128;
static_assert(LZ4_COMPRESSBOUND(kMaxStretch) <= UINT16_MAX, "a block's length must fit its field");

const char* chars(ByteView bytes) {
  return reinterpret_cast<const char*>(bytes.data());
}
char* mutable_chars(std::span<uint8_t> bytes) {
  return reinterpret_cast<char*>(bytes.data());
}
int length(ByteView bytes) {
  return static_cast<int>(bytes.size());
}

// Both functions return the number of bytes written, or 0 if `room` is too small for the form.

size_t compress(LZ4_stream_t& state, ByteView page, std::span<uint8_t> room) {
  return static_cast<size_t>(
      LZ4_compress_fast_extState(&state, chars(page), mutable_chars(room), length(page), length(room), 1));
}

size_t differ(LZ4_stream_t& state, ByteView page, ByteView previous, std::span<uint8_t> room) {
  const size_t stretch = std::min(page.size(), kMaxStretch);
  size_t used = 0;
  for (size_t offset = 0; offset < page.size(); offset += stretch) {
    const size_t head = offset + stretch < page.size() ? kLengthSize : 0;
    if (room.size() <= used + head) return 0;
    const std::span<uint8_t> target = room.subspan(used + head);
    // LZ4_loadDict forgets all that was in `state`.
    LZ4_loadDict(&state, chars(previous.subspan(offset, stretch)), static_cast<int>(stretch));
    const int size =
        LZ4_compress_fast_continue(&state, chars(page.subspan(offset, stretch)), mutable_chars(target),
                                   static_cast<int>(stretch), length(target), 1);
    if (size <= 0) return 0;
    if (head != 0) {
      room[used] = static_cast<uint8_t>(size);
      room[used + 1] = static_cast<uint8_t>(size >> 8);
    }
    used += head + static_cast<size_t>(size);
  }
  return used;
}

Status corrupt(const char* form, ByteView bytes, const std::string& found) {
  return {Code::kCorrupt,
          formatted(
              "cannot decode a {} page of {} bytes: {}; the Raft log entry that contains the page is corrupt",
              form, bytes.size(), found)};
}

Status without_previous(ByteView bytes, ByteView previous, uint32_t page_size) {
  return corrupt("difference", bytes,
                 "its previous version has " + std::to_string(previous.size()) + " bytes, expected " +
                     std::to_string(page_size));
}

Result<Bytes> decode_whole(ByteView bytes, uint32_t page_size) {
  if (bytes.size() != page_size) {
    return corrupt("whole", bytes, "expected " + std::to_string(page_size) + " bytes");
  }
  return Bytes(bytes.begin(), bytes.end());
}

Result<Bytes> decode_compressed(ByteView bytes, uint32_t page_size) {
  if (bytes.empty() || bytes.size() >= page_size) {
    return corrupt("compressed", bytes, "expected from 1 to " + std::to_string(page_size - 1) + " bytes");
  }
  Bytes page(page_size);
  const int size = LZ4_decompress_safe(chars(bytes), mutable_chars(page), length(bytes), length(page));
  if (size != length(page)) {
    return corrupt("compressed", bytes,
                   "LZ4 returned " + std::to_string(size) + ", expected " + std::to_string(page_size));
  }
  return page;
}

// Decodes one stretch: `block` with `dictionary` must fill `target` exactly.
Status decode_stretch(ByteView bytes, ByteView block, ByteView dictionary, std::span<uint8_t> target) {
  if (block.empty()) return corrupt("difference", bytes, "a block is empty");
  const int size = LZ4_decompress_safe_usingDict(chars(block), mutable_chars(target), length(block),
                                                 length(target), chars(dictionary), length(dictionary));
  if (size == length(target)) return Status::ok();
  return corrupt("difference", bytes,
                 "LZ4 returned " + std::to_string(size) + ", expected " + std::to_string(target.size()));
}

Result<Bytes> decode_difference(ByteView bytes, ByteView previous, uint32_t page_size) {
  if (previous.size() != page_size) return without_previous(bytes, previous, page_size);
  if (bytes.empty()) return Bytes(previous.begin(), previous.end());
  if (bytes.size() >= page_size) {
    return corrupt("difference", bytes, "expected at most " + std::to_string(page_size - 1) + " bytes");
  }
  Bytes page(page_size);
  Reader reader(bytes);
  const size_t stretch = std::min<size_t>(page_size, kMaxStretch);
  for (size_t offset = 0; offset < page_size; offset += stretch) {
    const bool last = offset + stretch == page_size;
    const ByteView block = reader.raw(last ? reader.remaining() : reader.u16());
    DQLITE_TRY(decode_stretch(bytes, block, previous.subspan(offset, stretch),
                              std::span<uint8_t>(page).subspan(offset, stretch)));
  }
  return page;
}

Result<Bytes> decode_ranges(ByteView bytes, ByteView previous, uint32_t page_size) {
  if (previous.size() != page_size) return without_previous(bytes, previous, page_size);
  Bytes page(previous.begin(), previous.end());
  if (!apply_ranges(bytes, page)) return corrupt("changed", bytes, "invalid byte ranges");
  return page;
}

}  // namespace

size_t encode_ranges(ByteView page, ByteView previous, std::span<uint8_t> room) {
  Sink sink(room);
  size_t done = 0;
  for (size_t at = next_difference(page, previous, 0); at < page.size() && !sink.is_full();
       at = next_difference(page, previous, done)) {
    const size_t end = end_of_range(page, previous, at);
    sink.varint(at - done);
    sink.varint(end - at);
    sink.bytes(page.subspan(at, end - at));
    done = end;
  }
  return sink.size();
}

bool apply_ranges(ByteView ranges, std::span<uint8_t> page) {
  Reader reader(ranges);
  size_t at = 0;
  while (reader.remaining() > 0) {
    size_t distance = 0;
    size_t length = 0;
    if (!read_varint(reader, distance) || !read_varint(reader, length)) return false;
    if (length == 0 || distance + length > page.size() - at) return false;
    const ByteView bytes = reader.raw(length);
    if (reader.failed()) return false;
    at += distance;
    std::copy(bytes.begin(), bytes.end(), page.begin() + static_cast<std::ptrdiff_t>(at));
    at += length;
  }
  return !reader.failed() && at != 0;
}

PageForm encode_page(ByteView page, ByteView previous, Bytes& out) {
  if (!is_page_size(page.size())) {  // a caller's mistake; this form at least loses nothing
    out.insert(out.end(), page.begin(), page.end());
    return PageForm::kWhole;
  }
  const bool has_previous = previous.size() == page.size();
  if (has_previous && std::memcmp(page.data(), previous.data(), page.size()) == 0)
    return PageForm::kDifference;
  uint8_t ranges[kFewBytes];
  if (const size_t few = has_previous ? encode_ranges(page, previous, ranges) : 0; few != 0) {
    out.insert(out.end(), ranges, ranges + few);
    return PageForm::kRanges;
  }

  // The two LZ4 forms are written side by side. Each gets only as much room as lets it win, so that LZ4 gives
  // up early on the loser.
  const size_t start = out.size();
  out.resize(start + 2 * page.size());
  const std::span<uint8_t> room = std::span<uint8_t>(out).subspan(start);
  LZ4_stream_t state;  // 16 KiB; initialised by the functions that use it
  const size_t most = page.size() - 1;
  const size_t difference = has_previous ? differ(state, page, previous, room.first(most)) : 0;
  // On equal sizes the form that needs no previous version wins.
  const size_t compressed = compress(state, page, room.subspan(most, difference != 0 ? difference : most));

  if (compressed != 0) {
    std::memmove(room.data(), room.data() + most, compressed);
    out.resize(start + compressed);
    return PageForm::kCompressed;
  }
  if (difference != 0) {
    out.resize(start + difference);
    return PageForm::kDifference;
  }
  std::memcpy(room.data(), page.data(), page.size());
  out.resize(start + page.size());
  return PageForm::kWhole;
}

Result<Bytes> decode_page(PageForm form, ByteView bytes, ByteView previous, uint32_t page_size) {
  if (!is_page_size(page_size)) {
    return Status(Code::kInvalid, "invalid page size " + std::to_string(page_size) +
                                      ": expected a power of two from 512 to 65536");
  }
  switch (form) {
    case PageForm::kWhole:
      return decode_whole(bytes, page_size);
    case PageForm::kCompressed:
      return decode_compressed(bytes, page_size);
    case PageForm::kDifference:
      return decode_difference(bytes, previous, page_size);
    case PageForm::kRanges:
      return decode_ranges(bytes, previous, page_size);
  }
  return Status(Code::kUnsupported, "unsupported page form " + std::to_string(static_cast<unsigned>(form)) +
                                        ": this build supports forms 1 to 4; upgrade this node");
}

}  // namespace dqlite::codec
