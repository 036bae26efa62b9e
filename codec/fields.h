// Writes and reads the bodies of small files and of frames from field lists, so that each format is stated once.
//
// A field list is a function `fields(message, each)`: a static member of the message, or a free function for a
// type of another folder. It passes the fields to `each` in the order of their bytes. `each.require` states
// what the reader must check. `each.appended` is for a last field that older versions do not know: it is left out
// while it has the given value. Pure functions; any thread may call them.
//
//   integer, enumeration             little-endian, in the width of its type
//   bool                             u8, 0 or 1
//   std::string, Bytes, SharedBytes  u32 length and the bytes; an empty SharedBytes is read as null
//   std::vector                      u32 count and the elements
//   Status                           u8 code and the message as a text; an unknown code is invalid
//   StatusCode, StatusText           these two parts, with other fields between them; an unknown code is kUnsupported
//   Magic                            its characters, without a length; other bytes are invalid
//
// Example: write_fields(Magic{"DQ"}, uint16_t{1}, std::string("a")) is  44 51 | 01 00 | 01 00 00 00 61.
#pragma once

#include <algorithm>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>
#include <vector>

#include "codec/base/status.h"
#include "codec/bytes.h"

namespace dqlite {

struct Magic {
  std::string_view text;
};

template <typename S>
struct StatusCode {
  explicit StatusCode(S& of) : status(of) {}
  S& status;
};

template <typename S>
struct StatusText {
  explicit StatusText(S& of) : status(of) {}
  S& status;
};

// Matches T and const T, so that one free function serves the writer and the reader.
template <typename M, typename T>
concept Is = std::is_same_v<std::remove_const_t<M>, T>;

template <typename M, typename Each>
auto fields(M& message, Each& each) -> decltype(M::fields(message, each)) {
  M::fields(message, each);
}

class FieldWriter : public codec::Writer {
 public:
  using Writer::Writer;

  void operator()(const auto&... values) { (write(values), ...); }
  // Two flags in one byte, as the bits 1 and 2.
  void flags(bool first, bool second) { u8(static_cast<uint8_t>((first ? 1 : 0) | (second ? 2 : 0))); }
  void require(bool /*holds*/) {}
  template <typename T>
  void appended(const T& value, const std::type_identity_t<T>& absent) {
    if (value != absent) write(value);
  }

 private:
  void write(bool value) { u8(value ? 1 : 0); }
  void write(uint8_t value) { u8(value); }
  void write(uint16_t value) { u16(value); }
  void write(int32_t value) { u32(static_cast<uint32_t>(value)); }
  void write(uint32_t value) { u32(value); }
  void write(int64_t value) { u64(static_cast<uint64_t>(value)); }
  void write(uint64_t value) { u64(value); }
  void write(const std::string& value) { text(value); }
  void write(const Bytes& value) { blob(value); }
  void write(const SharedBytes& value) { blob(value ? ByteView(*value) : ByteView()); }
  void write(Magic magic) { raw(as_bytes(magic.text)); }
  void write(const Status& value) { (*this)(value.code(), value.message()); }
  void write(StatusCode<const Status> part) { write(part.status.code()); }
  void write(StatusText<const Status> part) { text(part.status.message()); }
  template <typename T>
  void write(const std::vector<T>& list) {
    u32(static_cast<uint32_t>(list.size()));
    for (const T& element : list) write(element);
  }
  template <typename T>
  void write(const T& value) {
    if constexpr (std::is_enum_v<T>) {
      static_assert(sizeof(T) == 1);
      u8(static_cast<uint8_t>(value));
    } else {
      fields(value, *this);
    }
  }
};

// Allocates only for bytes that are there, never for a count or length that is merely claimed.
class FieldReader : public codec::Reader {
 public:
  using Reader::Reader;

  void operator()(auto&&... values) { (read(values), ...); }
  void flags(bool& first, bool& second) {
    const uint8_t bits = u8();
    first = (bits & 1) != 0;
    second = (bits & 2) != 0;
    require(bits <= 3);
  }
  void require(bool holds) { is_valid_ = is_valid_ && holds; }
  template <typename T>
  void appended(T& value, const std::type_identity_t<T>& absent) {
    value = absent;
    if (remaining() >= sizeof(T)) read(value);
  }
  // Reads a message of which an older version has written fewer fields. The missing ones keep their values.
  // A structure inside of the message must be complete.
  void read_available(auto& message) {
    auto each = [this](auto&... values) { ((finished() ? void() : read(values)), ...); };
    fields(message, each);
  }
  // True if all fields were there and valid.
  [[nodiscard]] bool is_valid() const { return is_valid_ && !failed(); }
  // True if, in addition, no byte is left over.
  [[nodiscard]] bool is_well_formed() const { return is_valid_ && finished(); }

 private:
  void read(bool& value) {
    const uint8_t byte = u8();
    value = byte == 1;
    require(byte <= 1);
  }
  void read(uint8_t& value) { value = u8(); }
  void read(uint16_t& value) { value = u16(); }
  void read(int32_t& value) { value = static_cast<int32_t>(u32()); }
  void read(uint32_t& value) { value = u32(); }
  void read(int64_t& value) { value = static_cast<int64_t>(u64()); }
  void read(uint64_t& value) { value = u64(); }
  void read(std::string& value) { value = text(); }
  void read(Bytes& value) {
    const ByteView bytes = blob();
    value.assign(bytes.begin(), bytes.end());
  }
  void read(SharedBytes& value) {
    const ByteView bytes = blob();
    if (!bytes.empty()) value = std::make_shared<const Bytes>(bytes.begin(), bytes.end());
  }
  void read(Magic magic) { require(std::ranges::equal(raw(magic.text.size()), magic.text)); }
  void read(Status& value) {
    require(rest().empty() || static_cast<Code>(rest().front()) <= Code::kPoisoned);
    (*this)(StatusCode(value), StatusText(value));
  }
  // A code that only another build knows must not become an enumerator that this build does not have.
  void read(StatusCode<Status> part) {
    const auto code = static_cast<Code>(u8());
    part.status = Status(code <= Code::kPoisoned ? code : Code::kUnsupported, "");
  }
  void read(StatusText<Status> part) {
    std::string message = text();
    if (!part.status) part.status = Status::received(part.status.code(), std::move(message));
  }
  template <typename T>
  void read(std::vector<T>& list) {
    for (uint32_t left = u32(); left > 0 && !failed(); left--) read(list.emplace_back());
  }
  template <typename T>
  void read(T& value) {
    if constexpr (std::is_enum_v<T>) {
      value = static_cast<T>(u8());
    } else {
      fields(value, *this);
    }
  }

  bool is_valid_ = true;
};

Bytes write_fields(const auto&... values) {
  Bytes bytes;
  FieldWriter writer(bytes);
  writer(values...);
  return bytes;
}

// Returns true if `bytes` has exactly these fields, and all of them are valid.
bool read_fields(ByteView bytes, auto&... values) {
  FieldReader reader(bytes);
  reader(values...);
  return reader.is_well_formed();
}

}  // namespace dqlite
