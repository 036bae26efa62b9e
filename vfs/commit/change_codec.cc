#include "vfs/commit/change_codec.h"

#include <algorithm>
#include <cstring>

#include "codec/checksum.h"
#include "vfs/file/file_header.h"

namespace dqlite::vfs {
namespace {

// Bytes that a page takes in an entry beside its content (codec/command.cc).
constexpr size_t kPageOverhead = 17;

ByteView view_of(const SharedPage& page) {
  return page ? ByteView(*page) : ByteView();
}

// Compares the schema cookies (fileformat2.html 1.3.10), by which SQLite knows whether a schema that it has
// read is still valid.
bool is_same_schema(ByteView page1, ByteView previous) {
  constexpr size_t kSize = 4;
  return !previous.empty() &&
         std::memcmp(page1.data() + kSchemaCookieOffset, previous.data() + kSchemaCookieOffset, kSize) == 0;
}

uint64_t hash_of(uint32_t number, const SharedPage& page) {
  return page ? codec::page_hash(number, *page) : 0;
}

// Database::newest_page or Database::tip_page.
using PageOf = Result<SharedPage> (Database::*)(uint32_t page_number);

std::string difference_message(const Database& database, const std::string& what) {
  return "this node's copy of " + database.name() + " differs from the cluster's: " + what;
}

// `index` is that of the entry, for messages.
Status decode_on(Database& database, PageOf page_of, uint32_t page_size, const codec::DatabaseChange& change,
                 uint64_t index, uint64_t& checksum, const AddPage& add) {
  for (const codec::PageChange& page : change.pages) {
    DQLITE_TRY_VALUE(SharedPage previous, (database.*page_of)(page.page_number));
    uint64_t previous_hash = hash_of(page.page_number, previous);
    if (codec::needs_previous(page.form) && previous_hash != page.previous_hash) {
      return {
          Code::kCorrupt,
          difference_message(database, formatted("page {} is not the version that Raft log entry {} expects",
                                                 page.page_number, index))};
    }
    DQLITE_TRY_VALUE(Bytes bytes, codec::decode_page(page.form, page.bytes, view_of(previous), page_size));
    checksum ^= previous_hash ^ codec::page_hash(page.page_number, bytes);
    DQLITE_TRY(add(page.page_number, std::move(bytes)));
  }
  return Status::ok();
}

}  // namespace

std::vector<uint32_t> last_frames(std::span<const PageImage> frames, uint32_t page_count) {
  std::vector<uint32_t> order;
  order.reserve(frames.size());
  for (uint32_t position = 0; position < frames.size(); position++) {
    if (frames[position].number <= page_count) order.push_back(position);
  }
  // Sorts by page, the newest frame of each page first.
  std::sort(order.begin(), order.end(), [&frames](uint32_t a, uint32_t b) {
    return frames[a].number != frames[b].number ? frames[a].number < frames[b].number : a > b;
  });
  const auto is_same_page = [&frames](uint32_t a, uint32_t b) {
    return frames[a].number == frames[b].number;
  };
  order.erase(std::unique(order.begin(), order.end(), is_same_page), order.end());
  return order;
}

ChangeEncoder::ChangeEncoder(Database& database, const DatabaseView& base,
                             const std::vector<PageImage>& frames, uint32_t page_count)
    : database_(database),
      base_(base),
      frames_(frames),
      page_count_(page_count),
      order_(last_frames(frames, page_count)),
      checksum_(base.mark.checksum) {}

Result<EncodedChange> ChangeEncoder::next(size_t fragment_bytes) {
  EncodedChange encoded;
  codec::DatabaseChange& change = encoded.change;
  change = head(checksum_);
  while (!is_done() && encoded.bytes.size() + change.pages.size() * kPageOverhead < fragment_bytes) {
    DQLITE_TRY(add(frames_[order_[position_]], encoded));
    position_++;
  }
  change.checksum_after = checksum_;
  if (!DQLITE_CHECK(database_.checks(),
                    change.pages.empty() || change.pages.back().page_number <= page_count_))
    return database_.checks().failure();

  // The bytes may have moved while they grew, so only the sizes of the views are still valid.
  size_t begin = 0;
  for (codec::PageChange& page : change.pages) {
    page.bytes = ByteView(encoded.bytes).subspan(begin, page.bytes.size());
    begin += page.bytes.size();
  }
  return encoded;
}

Status ChangeEncoder::add(const PageImage& frame, EncodedChange& encoded) {
  const uint32_t number = frame.number;
  DQLITE_TRY_VALUE(SharedPage page, frame.load());
  DQLITE_TRY_VALUE(SharedPage previous, database_.tip_page(number));
  if (previous != nullptr && *previous == *page) return Status::ok();
  if (number == 1) changes_schema_ = !is_same_schema(*page, view_of(previous));
  const uint64_t previous_hash = hash_of(number, previous);
  const size_t begin = encoded.bytes.size();
  // A page of zeros is no base: another node may have no version of it.
  const ByteView base = previous_hash != 0 ? ByteView(*previous) : ByteView();
  const codec::PageForm form = codec::encode_page(*page, base, encoded.bytes);
  const ByteView bytes = ByteView(encoded.bytes).subspan(begin);
  Result<Bytes> decoded = codec::decode_page(form, bytes, base, static_cast<uint32_t>(page->size()));
  if (!decoded || *decoded != *page) {
    return {
        Code::kCorrupt,
        formatted("transaction not committed: page {} of {} changed when it was encoded and decoded again",
                  number, database_.name())};
  }
  checksum_ ^= previous_hash ^ codec::page_hash(number, *page);
  encoded.change.pages.push_back({number, form, codec::needs_previous(form) ? previous_hash : 0, bytes});
  return Status::ok();
}

// Returns the change without its pages, with `checksum_` as the checksum after them.
codec::DatabaseChange ChangeEncoder::head(uint64_t checksum_before) const {
  return {.database = base_.database,
          .page_count = page_count_,
          .checksum_before = checksum_before,
          .checksum_after = checksum_,
          .pages = {}};
}

Result<codec::DatabaseChange> ChangeEncoder::close() {
  if (!DQLITE_CHECK(database_.checks(), is_done())) return database_.checks().failure();
  codec::DatabaseChange change = head(base_.mark.checksum);
  if (page_count_ >= base_.mark.page_count) return change;

  DQLITE_TRY_VALUE(const uint64_t truncated, database_.tip_hash_above(page_count_));
  change.checksum_after ^= truncated;
  return change;
}

Status check_base(Database& database, const codec::DatabaseChange& change, uint64_t index,
                  uint64_t checksum) {
  if (checksum == change.checksum_before) return Status::ok();
  return {Code::kCorrupt,
          difference_message(database, "checksum mismatch before Raft log entry " + std::to_string(index))};
}

Status decode_pages(Database& database, const codec::DatabaseChange& change, uint64_t index,
                    uint64_t& checksum, const AddPage& add) {
  DQLITE_TRY(check_base(database, change, index, checksum));
  return decode_on(database, &Database::newest_page, database.committed().page_size, change, index, checksum,
                   add);
}

Status check_checksum_after(Database& database, const codec::DatabaseChange& change, uint64_t index,
                            uint64_t checksum) {
  if (checksum == change.checksum_after) return Status::ok();
  return {Code::kCorrupt,
          difference_message(database, "checksum mismatch after Raft log entry " + std::to_string(index))};
}

Result<CommitMark> check_change(Database& database, const codec::DatabaseChange& change, uint64_t index,
                                uint64_t term, uint64_t checksum) {
  checksum ^= database.newest_hash_above(change.page_count);
  DQLITE_TRY(check_checksum_after(database, change, index, checksum));
  return CommitMark{0, index, term, change.page_count, checksum};
}

Result<CommitMark> decode_change(Database& database, const codec::DatabaseChange& change, uint64_t index,
                                 uint64_t term, const AddPage& add) {
  uint64_t checksum = database.committed().mark.checksum;
  DQLITE_TRY(decode_pages(database, change, index, checksum, add));
  return check_change(database, change, index, term, checksum);
}

Result<codec::DatabaseChange> decode_proposal(ByteView entry) {
  DQLITE_TRY_VALUE(codec::Command command, codec::decode(entry));
  auto* transaction = std::get_if<codec::Transaction>(&command);
  if (transaction == nullptr || transaction->set != 0 || transaction->changes.size() != 1 ||
      transaction->changes[0].pages.empty()) {
    return Status(Code::kInvalid, "invalid proposal: it is not a whole transaction on one database");
  }
  return std::move(transaction->changes[0]);
}

Result<DecodedChange> decode_on_tip(Database& database, const DatabaseView& tip,
                                    const codec::DatabaseChange& change, uint64_t term) {
  if (change.database != tip.database || change.checksum_before != tip.mark.checksum ||
      change.page_count == 0 || change.pages.size() * tip.page_size > kMostProposalBytes) {
    return Status(Code::kNotCommitted, "the proposal does not fit the tip of " + database.name());
  }
  DecodedChange decoded{{},
                        {.index = CommitMark::kProposed,
                         .term = term,
                         .page_count = change.page_count,
                         .checksum = tip.mark.checksum,
                         .is_remote = true}};
  const auto add = [&](uint32_t page_number, Bytes page) -> Status {
    if (page_number == 1) {
      DQLITE_TRY_VALUE(const SharedPage previous, database.tip_page(1));
      decoded.mark.changes_schema = !is_same_schema(page, view_of(previous));
    }
    decoded.frames.emplace_back(page_number, std::make_shared<const Bytes>(std::move(page)));
    return Status::ok();
  };
  uint64_t& checksum = decoded.mark.checksum;
  if (decode_on(database, &Database::tip_page, tip.page_size, change, tip.mark.index, checksum, add)
          .is_ok()) {
    const Result<uint64_t> truncated = database.tip_hash_above(change.page_count);
    if (truncated.is_ok()) checksum ^= *truncated;
    if (truncated.is_ok() && checksum == change.checksum_after) return decoded;
  }
  return Status(Code::kNotCommitted, "the proposal does not decode on the tip of " + database.name());
}

}  // namespace dqlite::vfs
