// Checks whether this node's copy of a database is what the cluster agreed on, and defines what members ask
// each other about their copies.
//
// The log entry of every transaction carries the rolling checksum of the whole database after it, and a node
// applies the entry only if its own is equal (vfs/commit/change_codec.h). So the checksum that a node has at
// a log index is the cluster's. What is left to find out is whether the pages still give it: `verify_copy`
// reads all of them again, those of the file from the disk. Each member does so at an index of its own, while
// writes continue. `compare_copies` also compares members that were at the same index.
//
// A question to a member (raft's Node::inquire) is u16 version (1), u8 kind, and what the kind needs. All
// integers are little-endian.
//
//   kind 1   verify all copies
//   answer   u16 version (1), u32 count, then per database u64 id, text name, u64 index, u64 term,
//            u32 pages, u64 expected checksum, u64 found, u32 pages that are wrong, u8 code, text message
//   kind 2   one page: u64 database, u32 page number, u64 hash
//   answer   the page that has this hash, canonical, or kNotFound
//   kind 3   no longer used
//   kind 4   pages of an export: u64 export id, u32 count, then for each u32 page number
//   answer   the pages, canonical, or kNotFound
//   kind 5   the databases of the member (catalog_check.h)
//   answer   a snapshot header (snapshot_header.h) with its applied index and the newest commit of each
//   kind 6   export a state (state_export.h): u64 database, u64 the index that it must have reached
//   answer   u64 export id, and the state as in a snapshot header
//   kind 7   hashes of consecutive ranges of an export: u64 export id, u32 first range, u32 count. Range 0 has the
//            pages 1 to 256
//   answer   u32 count, then per range u64 the XOR of its page hashes
//   kind 8   hashes of the pages in some ranges: u64 export id, u32 count, then for each u32 range
//   answer   u32 count, then per page u64 hash
//   kind 9   the last entry of an export that also changed another database: u64 export id
//   answer   u64 index, which may be too high
//
// Example: the question for page 3 of database 7 is
//   01 00 | 02 | 07 00 00 00 00 00 00 00 | 03 00 00 00 | hash
#pragma once

#include <algorithm>
#include <functional>
#include <new>
#include <string>
#include <variant>
#include <vector>

#include "codec/base/threads/worker.h"
#include "vfs/database/database.h"

namespace dqlite::vfs {

struct CopyFinding {
  uint64_t database = 0;  // id
  std::string name;
  uint64_t index = 0;  // newest entry of the database in the state that was read
  uint64_t term = 0;
  uint32_t pages = 0;
  uint64_t expected = 0;
  uint64_t found = 0;
  uint32_t wrong_pages = 0;  // in the file, as far as that can be told
  // kCorrupt: the copy is wrong, and the message says where. Other failures: it could not be read to the
  // end.
  Status status;
  static void fields(auto& m, auto& each) {
    each(m.database, m.name, m.index, m.term, m.pages, m.expected, m.found, m.wrong_pages, m.status);
  }
};

constexpr uint64_t kVerifiedRunBytes = 256 << 10;  // a multiple of every page size

// Reads a whole copy again. `is_cancelled` is asked before each run of kVerifiedRunBytes.
CopyFinding verify_copy(Database& database, const Cancel& is_cancelled);

// Compares the findings of several members. Where two of them have different checksums at the same index,
// those that are not the majority's become kCorrupt; all of them if there is no majority.
void compare_copies(const std::vector<CopyFinding*>& findings);

// A version of a page, named by its hash: any member that has it can answer.
struct PageName {
  static constexpr uint8_t kKind = 2;
  uint64_t database = 0;
  uint32_t page_number = 0;
  uint64_t hash = 0;
  static void fields(auto& m, auto& each) { each(m.database, m.page_number, m.hash); }
};

// Asks for an export of the newest state of a database, which must have reached the log index `at_least`.
struct BeginExport {
  static constexpr uint8_t kKind = 6;
  uint64_t database = 0;
  uint64_t at_least = 0;
  static void fields(auto& m, auto& each) { each(m.database, m.at_least); }
};

struct ExportedState {
  uint64_t export_id = 0;
  CheckpointRecord state;
  static void fields(auto& m, auto& each) { each(m.export_id, m.state); }
};

constexpr uint32_t kRangePages = 256;  // a part of the protocol

struct PageRange {
  uint32_t first_page = 0;
  uint32_t page_count = 0;
};

constexpr uint32_t range_count(uint32_t page_count) {
  return static_cast<uint32_t>((uint64_t{page_count} + kRangePages - 1) / kRangePages);
}

// `number` must be below range_count(page_count).
constexpr PageRange range_at(uint32_t number, uint32_t page_count) {
  return {number * kRangePages + 1, std::min(kRangePages, page_count - number * kRangePages)};
}

struct RangeHashes {
  static constexpr uint8_t kKind = 7;
  uint64_t export_id = 0;
  uint32_t first_range = 0;
  uint32_t count = 0;
  static void fields(auto& m, auto& each) { each(m.export_id, m.first_range, m.count); }
};

struct PageHashes {
  static constexpr uint8_t kKind = 8;
  uint64_t export_id = 0;
  std::vector<uint32_t> ranges;
  static void fields(auto& m, auto& each) { each(m.export_id, m.ranges); }
};

struct ExportedPages {
  static constexpr uint8_t kKind = 4;
  uint64_t export_id = 0;
  std::vector<uint32_t> page_numbers;
  static void fields(auto& m, auto& each) { each(m.export_id, m.page_numbers); }
};

struct SharedEntry {
  static constexpr uint8_t kKind = 9;
  uint64_t export_id = 0;
  static void fields(auto& m, auto& each) { each(m.export_id); }
};

struct VerifyAll {
  static constexpr uint8_t kKind = 1;
  static void fields(auto& /*m*/, auto& /*each*/) {}
};

struct ListAll {
  static constexpr uint8_t kKind = 5;
  static void fields(auto& /*m*/, auto& /*each*/) {}
};

using Question = std::variant<VerifyAll, PageName, ExportedPages, ListAll, BeginExport, RangeHashes,
                              PageHashes, SharedEntry>;

using Answer = std::function<void(Result<Bytes>)>;

// Passes the result of `find` to `answer`. If there is no memory for it, the asker is told so; if there is none for
// that either, it gets nothing.
template <typename Find>
void give_answer(const Answer& answer, const Find& find) noexcept {
  try {
    answer(find());
  } catch (const std::bad_alloc&) {
    try {
      answer(Status(Code::kFull, "out of memory"));
    } catch (const std::bad_alloc&) {
    }
  }
}

Bytes encode_question(const Question& question);
// kUnsupported: this build does not know the version or the kind.
Result<Question> decode_question(ByteView question);
Bytes encode_findings(const std::vector<CopyFinding>& findings);
Result<std::vector<CopyFinding>> decode_findings(ByteView answer);

}  // namespace dqlite::vfs
