#include "extension/archive/start.h"

#include <algorithm>
#include <utility>

#include "codec/base/log/check_evidence.h"
#include "codec/base/log/log_queue.h"
#include "codec/options/settings.h"
#include "codec/page.h"
#include "extension/archive/base_writer.h"
#include "extension/archive/expiry.h"

namespace dqlite::extension::archive {
namespace {

// Each piece costs the next start a request.
constexpr size_t kLeastPiecesAtStart = 100;
// A start adds three objects or more. The node deletes the rest, if it lives long enough.
constexpr size_t kMostDeletedBeforeStart = 32;

// The databases of a finished replay, as the stream of a snapshot.
class ReplayedBase final : public raft::SnapshotSource {
 public:
  ReplayedBase(const Replay& replay, const vfs::SnapshotHeader& header)
      : last_{header.last.index, header.last.term}, header_(vfs::encode(header)), images_(replay.images()) {}

  [[nodiscard]] raft::EntryId last() const override { return last_; }
  [[nodiscard]] uint64_t size_bytes() const override {
    uint64_t size = header_.size();
    for (const DatabaseImage* image : images_) size += image->size_bytes();
    return size;
  }

  Result<Bytes> read(uint64_t offset, size_t size) override {
    Bytes bytes;
    // Appends what is wanted of the bytes that are at `at` in the stream.
    const auto append = [&](ByteView part, uint64_t at) {
      const uint64_t skipped = std::min<uint64_t>(offset + bytes.size() - at, part.size());
      codec::Writer(bytes).raw(
          part.subspan(skipped, std::min<uint64_t>(part.size() - skipped, size - bytes.size())));
    };
    append(header_, 0);
    uint64_t end = header_.size();
    for (DatabaseImage* image : images_) {
      const uint64_t begin = std::exchange(end, end + image->size_bytes());
      while (bytes.size() < size && offset + bytes.size() < end) {
        const uint64_t before = (offset + bytes.size() - begin) / image->page_size();
        DQLITE_TRY_VALUE(const SharedBytes stored, image->page(static_cast<uint32_t>(before + 1)));
        Bytes page = *stored;
        if (before == 0) codec::make_canonical_page1(page);
        append(page, begin + before * image->page_size());
      }
    }
    return bytes;
  }

 private:
  const raft::EntryId last_;
  const Bytes header_;
  const std::vector<DatabaseImage*> images_;
};

// A position or a time may have been left in the settings of a container that is replaced later.
Status check_not_repeated(ObjectStore& objects, const Lineage& lineage, const Position& wanted,
                          const Cancel& is_cancelled) {
  for (const Tip* end : lineage.ends()) {
    const Line line = lineage.line_to(end->position());
    const std::optional<size_t> parent = line.branch_of(wanted.cluster);
    if (!parent || *parent + 1 == line.branches().size() || !line.contains(wanted)) continue;
    const Branch& child = line.branches()[*parent + 1];
    const Object& origin = *lineage.find(child.cluster())->listing.parent();
    if (origin.kind != ObjectKind::kChosenOrigin) continue;
    DQLITE_TRY_VALUE(const bool is_other_state, has_transaction(objects, line.branches()[*parent],
                                                                wanted.entry.index, false, is_cancelled));
    bool has_written = false;
    for (size_t i = *parent + 1; i < line.branches().size() && !is_other_state && !has_written; i++) {
      const Branch& branch = line.branches()[i];
      DQLITE_TRY_VALUE(has_written,
                       has_transaction(objects, branch, branch.start().index, false, is_cancelled));
    }
    if (!has_written) continue;
    return {Code::kRefused,
            formatted("a cluster has already started from that state, at {} UTC, and its transactions would "
                      "be discarded; use restore=latest to continue with them, or restore={} to discard them",
                      time_text(origin.time), position_text(child.cluster(), origin.last.index))};
  }
  return Status::ok();
}

bool is_base_due_at_start(const Lineage& lineage, const Line& line, const Settings& settings, UtcTime now) {
  const Line::Item& head = newest_base(line, now);
  LaterPieces later;
  for (const Line::Item& piece : line.pieces()) {
    if (piece.last > head.last) later.add(piece.object);
  }

  const uint64_t size_bytes = lineage.find(line.listed(head).cluster)->listing.base_bytes(head.object);
  if (later.count > kLeastPiecesAtStart && later.weight_bytes > size_bytes) return true;

  const std::chrono::milliseconds age = time_between(now, head.object.time);
  if (later.count == 0) return age >= kIdleBaseInterval;
  return age >= interval_after_change(size_bytes, later, settings.keep);
}

// Returns true if expired objects are left. Bases are deleted only when one is written, which limits the harm of a wrong clock.
Result<bool> maintain(ObjectStore& objects, const Lineage& planned, const Replay& replay, UtcTime now,
                      const Cancel& is_cancelled) {
  const std::optional<vfs::SnapshotHeader> header = replay.base_header();
  if (!header) return false;
  const Position tip = replay.line().tip();
  std::optional<Lineage> renewed;
  if (replay.has_used_older_base() || is_base_due_at_start(planned, replay.line(), objects.settings(), now)) {
    BaseWriter writer(tip.cluster, is_cancelled);
    DQLITE_TRY(writer.begin(std::make_unique<ReplayedBase>(replay, *header), now));
    DQLITE_TRY(writer.write_all(objects));
    DQLITE_TRY_VALUE(renewed, Lineage::read(objects, {}, is_cancelled));
  }
  const std::optional<std::chrono::milliseconds> keep = objects.settings().keep;
  if (!keep || replay.has_used_older_base()) return false;

  // An older base may have the only copy of a missing database.
  DQLITE_TRY(DQLITE_CHECK_EVIDENCE(replay.missing().empty()));
  const Lineage& lineage = renewed ? *renewed : planned;
  const Retention retention{tip, now - *keep, renewed ? kMostBasesDeleted : 0, now};
  const std::vector<ListedObject> expired = expired_objects(lineage, retention);
  const size_t count = std::min(expired.size(), kMostDeletedBeforeStart);
  DQLITE_TRY(
      remove_expired(objects.store(), lineage, retention, std::span(expired).first(count), is_cancelled));
  return count < expired.size();
}

}  // namespace

Result<Start> start_from_archive(ObjectStore& objects, const StartRequest& request, ReplayOptions options) {
  const Cancel is_cancelled = options.is_cancelled;
  const bool is_chosen = request.at != "latest";
  if (const auto age = parse_age(codec::lower_case(request.at)); age && !request.is_read_only) {
    return Status(Code::kRefused,
                  "an age would discard transactions at each start; give the time instead, which is '" +
                      time_text(request.now - *age) + "'");
  }
  DQLITE_TRY_VALUE(const Planner planner, Planner::open(objects, {request.now}, is_cancelled));
  DQLITE_TRY_VALUE(RestorePlan plan, planner.plan_restore(request.at));
  const Position parent = plan.line.tip();
  if (is_chosen && !request.is_read_only)
    DQLITE_TRY(check_not_repeated(objects, planner.lineage(), parent, is_cancelled));
  base::queue_log("this node starts from the position " + plan.line.text_at(plan.from) + " of the archive",
                  base::Level::kInfo);
  Start start;
  DQLITE_TRY_VALUE(start.replay, Replay::begin(objects, std::move(plan), std::move(options)));
  DQLITE_TRY(start.replay->finish());
  if (request.is_read_only) return start;

  start.descent = {.origin = Object{.kind = is_chosen ? ObjectKind::kChosenOrigin : ObjectKind::kOrigin,
                                    .last = start_entry(start.replay->names().size()),
                                    .previous = parent.entry,
                                    .time = request.now,
                                    .other = parent.cluster},
                   .duty = is_chosen ? Descent::Duty::kAbandon : Descent::Duty::kNone,
                   .time = request.now};
  if (is_chosen) return start;
  const Result<bool> has_more =
      maintain(objects, planner.lineage(), *start.replay, request.now, is_cancelled);
  if (!has_more) base::queue_log(has_more.status().in("cannot maintain the archive").message());
  start.descent.has_expired_objects = has_more && *has_more;
  return start;
}

}  // namespace dqlite::extension::archive
