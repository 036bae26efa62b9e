#include "codec/btree_page.h"

#include <algorithm>
#include <iterator>

#include "codec/big_endian.h"

namespace dqlite::codec {
namespace {

constexpr uint32_t kNoSuchPage = UINT32_MAX;
constexpr size_t kLeafHeader = 8;  // an interior page has its last child after that
constexpr size_t kInteriorHeader = 12;

enum class PageKind : uint8_t { kInteriorIndex = 2, kInteriorTable = 5, kLeafIndex = 10, kLeafTable = 13 };

struct Varint {
  uint64_t value = 0;
  size_t end = 0;  // 0: it is not complete
};

Varint read_varint(ByteView page, size_t at) {
  uint64_t value = 0;
  for (size_t i = 0; i < 9 && at + i < page.size(); i++) {
    const uint8_t byte = page[at + i];
    if (i == 8) return {value << 8 | byte, at + 9};
    value = value << 7 | (byte & 0x7f);
    if (byte < 0x80) return {value, at + i + 1};
  }
  return {};
}

// Returns how much of a payload is in its cell: all of it, if it fits.
uint64_t local_size(uint64_t payload, size_t usable, bool is_table) {
  const uint64_t most = is_table ? usable - 35 : (usable - 12) * 64 / 255 - 23;
  if (payload <= most) return payload;
  const uint64_t least = (usable - 12) * 32 / 255 - 23;
  const uint64_t wanted = least + (payload - least) % (usable - 4);
  return wanted <= most ? wanted : least;
}

// Returns the first overflow page of the payload whose length is at `at`; 0: it has none.
uint32_t overflow_of(ByteView page, size_t at, size_t usable, bool is_table) {
  const Varint payload = read_varint(page, at);
  if (payload.end == 0) return kNoSuchPage;
  size_t begin = payload.end;
  if (is_table) begin = read_varint(page, begin).end;  // skips the rowid
  const uint64_t local = local_size(payload.value, usable, is_table);
  if (begin == 0 || begin + local > usable) return kNoSuchPage;
  if (local == payload.value) return 0;
  return begin + local + 4 <= usable ? get_big_endian(page.data() + begin + local) : kNoSuchPage;
}

// A child of a table's interior page, and the keys that belong into it. The page's parent limits the first
// and the last one.
struct Child {
  uint32_t page_number = 0;       // 0: there is none
  std::optional<uint64_t> key{};  // the largest one
  std::optional<uint64_t> key_before{};
  bool operator==(const Child&) const = default;
};

Child child_at(ByteView page, size_t index) {
  const size_t pointer = kInteriorHeader + 2 * index;
  if (pointer + 2 > page.size()) return {};
  const size_t cell = static_cast<size_t>(page[pointer]) << 8 | page[pointer + 1];
  if (cell + 4 > page.size()) return {};
  const Varint key = read_varint(page, cell + 4);
  return key.end == 0 ? Child() : Child{get_big_endian(page.data() + cell), key.value};
}

size_t cell_count(ByteView page) {
  return static_cast<size_t>(page[3]) << 8 | page[4];
}

// Returns nothing if the page is no interior page of a table.
std::vector<Child> children_of(ByteView page) {
  if (page.size() < kInteriorHeader || static_cast<PageKind>(page[0]) != PageKind::kInteriorTable) return {};
  std::vector<Child> children;
  for (size_t i = 0, cells = cell_count(page); i <= cells; i++) {
    Child child = i < cells ? child_at(page, i) : Child{get_big_endian(page.data() + kLeafHeader)};
    if (child.page_number == 0) return {};
    if (i != 0) child.key_before = children.back().key;
    children.push_back(child);
  }
  return children;
}

}  // namespace

bool is_leaf(ByteView page) {
  const auto kind = static_cast<PageKind>(page[0]);
  return kind == PageKind::kLeafIndex || kind == PageKind::kLeafTable;
}

uint32_t largest_page_named(ByteView page, size_t reserved) {
  constexpr size_t kLeastUsable = 480;
  if (page.size() < kLeastUsable + reserved) return kNoSuchPage;
  const size_t usable = page.size() - reserved;
  if (page[0] < 2) return get_big_endian(page.data());  // an overflow page
  const auto kind = static_cast<PageKind>(page[0]);
  const bool is_interior = kind == PageKind::kInteriorIndex || kind == PageKind::kInteriorTable;
  if (!is_interior && kind != PageKind::kLeafIndex && kind != PageKind::kLeafTable) return kNoSuchPage;
  const size_t cells = cell_count(page);
  const size_t pointers = is_interior ? kInteriorHeader : kLeafHeader;
  if (pointers + 2 * cells > usable) return kNoSuchPage;
  uint32_t largest = is_interior ? get_big_endian(page.data() + kLeafHeader) : 0;
  for (size_t i = 0; i < cells; i++) {
    const size_t pointer = pointers + 2 * i;
    size_t cell = static_cast<size_t>(page[pointer]) << 8 | page[pointer + 1];
    if (cell + 4 > usable) return kNoSuchPage;
    if (is_interior) {
      largest = std::max(largest, get_big_endian(page.data() + cell));
      cell += 4;
    }
    if (kind == PageKind::kInteriorTable) continue;  // has only keys
    largest = std::max(largest, overflow_of(page, cell, usable, kind == PageKind::kLeafTable));
  }
  return largest;
}

std::optional<std::vector<uint32_t>> displaced_children(ByteView before, ByteView now) {
  const std::vector<Child> old = children_of(before);
  const std::vector<Child> present = children_of(now);
  if (old.empty() || present.empty()) return std::nullopt;
  const auto begin = std::mismatch(old.begin(), old.end(), present.begin(), present.end()).first;
  const auto end = std::mismatch(old.rbegin(), std::reverse_iterator(begin), present.rbegin(), present.rend())
                       .first.base();
  std::vector<uint32_t> displaced;
  for (auto child = begin; child != end; ++child) displaced.push_back(child->page_number);
  return displaced;
}

}  // namespace dqlite::codec
