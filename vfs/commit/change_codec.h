// Turns the frames of a transaction into the change that a log entry carries, and back.
//
// The committing thread encodes, with the database's write lock held; the applier thread decodes. Both find
// the previous version of a page by one rule [A4], through Database::tip_page and Database::newest_page. Both
// compute the rolling checksum of the whole database, so a node whose copy differs finds out before it
// publishes.
#pragma once

#include <functional>
#include <span>
#include <vector>

#include "codec/command.h"
#include "vfs/database/database.h"

namespace dqlite::vfs {

struct EncodedChange {
  codec::DatabaseChange change;  // the views of its pages point into `bytes`
  Bytes bytes;
};

// What an entry does to one database.
struct DecodedChange {
  std::vector<PageImage> frames;
  CommitMark mark;  // the sequence is filled in by the database
};

// Returns the position in `frames` of the last frame of each page up to `page_count`, by ascending page number.
std::vector<uint32_t> last_frames(std::span<const PageImage> frames, uint32_t page_count);

// Encodes the change of one database, as a whole or in fragments. Every page comes once, with the content of
// its last frame, and pages that are as before are left out. Decodes its own result before it returns it, so
// that a fault here never becomes an entry for all nodes [A6].
class ChangeEncoder {
 public:
  // `frames`: in the order in which SQLite wrote them. The last one of a page counts, and those above
  // `page_count` do not. `base`: the state that they depend on, the tip. All arguments must outlive the
  // encoder.
  ChangeEncoder(Database& database, const DatabaseView& base, const std::vector<PageImage>& frames,
                uint32_t page_count);

  // Returns the next pages, ascending: as many as take `fragment_bytes` or more in an entry. The checksums are
  // those of the database with the pages so far.
  Result<EncodedChange> next(size_t fragment_bytes);
  [[nodiscard]] bool is_done() const { return position_ == order_.size(); }
  // True if one of the pages so far changes the schema.
  [[nodiscard]] bool changes_schema() const { return changes_schema_; }
  // Returns the whole change without its pages. Called after the last page.
  Result<codec::DatabaseChange> close();

 private:
  Status add(const PageImage& frame, EncodedChange& encoded);
  [[nodiscard]] codec::DatabaseChange head(uint64_t checksum_before) const;

  Database& database_;
  const DatabaseView& base_;
  const std::vector<PageImage>& frames_;
  const uint32_t page_count_;
  std::vector<uint32_t> order_;  // positions of the frames that count, by page
  size_t position_ = 0;
  uint64_t checksum_;
  bool changes_schema_ = false;
};

// The functions below return kCorrupt if this node's copy is not the one that the change depends on. The
// message says which of the two is wrong, if that can be told.
//
// Checks that the change depends on the state of `checksum`.
Status check_base(Database& database, const codec::DatabaseChange& change, uint64_t index, uint64_t checksum);
// Decodes the pages of a change that depends on the published state. `checksum` goes from that of the state
// before to that after.
using AddPage = std::function<Status(uint32_t page_number, Bytes page)>;
Status decode_pages(Database& database, const codec::DatabaseChange& change, uint64_t index,
                    uint64_t& checksum, const AddPage& add);
Status check_checksum_after(Database& database, const codec::DatabaseChange& change, uint64_t index,
                            uint64_t checksum);
// Checks the change as a whole, and returns the state after it. `checksum`: the result of its pages.
Result<CommitMark> check_change(Database& database, const codec::DatabaseChange& change, uint64_t index,
                                uint64_t term, uint64_t checksum);
// Runs decode_pages and check_change.
Result<CommitMark> decode_change(Database& database, const codec::DatabaseChange& change, uint64_t index,
                                 uint64_t term, const AddPage& add);

// Returns the change in the entry of a proposal that another node has sent. Its pages point into `entry`.
Result<codec::DatabaseChange> decode_proposal(ByteView entry);
// Decodes that change on `tip`, for the holder of the write lock. The mark is that of a remote proposal of `term`,
// without an id. Fails unless both checksums match.
Result<DecodedChange> decode_on_tip(Database& database, const DatabaseView& tip,
                                    const codec::DatabaseChange& change, uint64_t term);

}  // namespace dqlite::vfs
