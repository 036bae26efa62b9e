// The pages that a database page refers to: its children, and those on which its content continues.
//
// The format is SQLite's (sqlite.org/fileformat2.html, section 1.6). Pure functions; any thread may call
// them.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <vector>

#include "codec/bytes.h"

namespace dqlite::codec {

// The page number from which on an overflow page may look like a page of a b-tree: the first byte of the
// number stands where that has its type.
constexpr uint32_t kFirstAmbiguousPage = 0x02000000;

// True for a leaf of a table or an index. `page` is not page 1.
bool is_leaf(ByteView page);

// Returns the largest page number in a b-tree page (not page 1) or an overflow page; 0 if there is none,
// UINT32_MAX if the page is neither. `reserved`: bytes at the end of each page that SQLite does not use, as
// page 1 tells.
uint32_t largest_page_named(ByteView page, size_t reserved);

// Compares two versions of an interior page of a table. Returns children in `before`, among them all that do
// not have the same range of keys in `now`. Nothing if one of the two is no such page.
std::optional<std::vector<uint32_t>> displaced_children(ByteView before, ByteView now);

}  // namespace dqlite::codec
