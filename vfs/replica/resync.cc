#include "vfs/replica/resync.h"

#include <algorithm>
#include <chrono>
#include <mutex>

#include "codec/fields.h"
#include "codec/page.h"

namespace dqlite::vfs {
namespace {

constexpr int kAttemptsBesideApplier = 3;
// How long the replacement waits until stock SQLite does not read the file any more.
constexpr std::chrono::seconds kResyncLockWait{5};

}  // namespace

Status Resync::run() {
  const StagingArea::Lock staging = databases_.staging().try_lock();
  if (staging == nullptr) return {Code::kBusy, "this node is receiving a snapshot"};

  // Opening the copy may read the whole file, which takes longer than an unused export lasts. So each attempt has its own.
  DQLITE_TRY_VALUE(const Offer first, find_offer());
  DQLITE_TRY_VALUE(copy_, StagedCopy::open(databases_, set_.strays(), first.exported.state, is_cancelled_));

  for (int attempt = 0;; attempt++) {
    std::unique_lock applying(databases_.applying(), std::defer_lock);
    if (attempt == kAttemptsBesideApplier) applying.lock();
    DQLITE_TRY_VALUE(const Offer offer, find_offer());
    DQLITE_TRY(fetch(offer));

    if (!applying.owns_lock()) applying.lock();
    if (database_.availability().is_ok()) return Status::ok();  // a snapshot or the log has replaced the copy
    if (offer.exported.state.index >= needed_index()) return install();
  }
}

// Entries that were published here count as well: the other member may be behind.
uint64_t Resync::needed_index() const {
  return std::max(database_.skipped_entry(), database_.committed().mark.index);
}

Result<Resync::Offer> Resync::find_offer() {
  DQLITE_TRY_VALUE(const std::vector<uint64_t> members,
                   replication_.replicator().members_to_ask(options_.asks_leader));

  Status failure(Code::kRefused, "there is no other member to ask");
  for (const uint64_t member : members) {
    Result<Offer> offer = ask_for_export(member);
    failure = offer.is_ok() ? check_page_size(offer->exported.state) : offer.status();
    if (!failure.is_ok()) continue;

    // A leader may have commits of its own under way. Its copy is corrupt, so another member will take the lead.
    if (options_.was_served && replication_.leadership().write_term() != 0)
      return Status(Code::kBusy, "this node is the leader");

    offer->exported.state.database = database_.id();
    offer->exported.state.name = database_.name();
    return offer;
  }
  return failure;
}

Result<Resync::Offer> Resync::ask_for_export(uint64_t member) {
  const Bytes question = encode_question(BeginExport{database_.id(), needed_index()});
  const PendingAnswer pending = replication_.replicator().send_question(member, question);
  DQLITE_TRY_VALUE(const Bytes answer, await_answer(pending, is_cancelled_));

  Offer offer{member};
  if (read_fields(answer, offer.exported)) return offer;
  return Status(Code::kCorrupt, "a member sent a malformed export of " + database_.name());
}

Status Resync::check_page_size(const CheckpointRecord& state) {
  const DatabaseView view = database_.committed();
  const bool takes_any_size = view.mark.index < database_.id() && !copy_;
  const uint32_t expected = copy_ ? copy_->target().page_size : view.page_size;
  if (takes_any_size ? codec::is_page_size(state.page_size) : state.page_size == expected)
    return Status::ok();
  return {Code::kCorrupt, formatted("a member sent {} with a page size of {} bytes, expected {}",
                                    database_.name(), state.page_size, expected)};
}

Status Resync::fetch(const Offer& offer) {
  DQLITE_TRY(copy_->retarget(offer.exported.state));
  return transfer_.run(offer.member, {{&*copy_, offer.exported.export_id}});
}

Status Resync::install() {
  // Commits of this node whose outcome is open may be in the new state, or not.
  if (options_.was_served) {
    replication_.committer().drop_all(
        {Code::kUnknown, "the copy of " + database_.name() +
                             " was replaced before this node learned the outcome of the Raft log entry"});
  }
  const auto replace = [this] { return copy_->install(database_, Clock::now() + kResyncLockWait); };
  DQLITE_TRY(set_.install_copy(database_, copy_->target(), replace));
  set_.strays().dispose_of_candidates();
  return Status::ok();
}

}  // namespace dqlite::vfs
