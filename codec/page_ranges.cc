#include "codec/page_ranges.h"

#include <algorithm>
#include <cstring>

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

// Returns the end of the range that begins at `at`.
size_t end_of_range(ByteView page, ByteView previous, size_t at) {
  size_t end = at + 1;
  for (size_t i = end; i < page.size() && i - end < kMinGap; i++) {
    if (page[i] != previous[i]) end = i + 1;
  }
  return end;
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

}  // namespace dqlite::codec
