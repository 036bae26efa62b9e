#include "vfs/sharing/shared_state.h"

#include <algorithm>
#include <utility>

#include "vfs/database/dropped_error.h"

namespace dqlite::vfs {

SharedState::SharedState(Presence node, std::shared_ptr<GuestDatabase> database, int timeout_ms)
    : node_(std::move(node)),
      database_(std::move(database)),
      timeout_ms_(timeout_ms),
      slot_(Mapping::take_slot(database_->mapping(timeout_ms))) {}

bool SharedState::is_unchanged() const {
  return state_number_ != 0 && mapping().published().number == state_number_ && mapping().is_current();
}

// Called between snapshots.
void SharedState::follow_host() {
  if (mapping().is_current()) return;
  const std::shared_ptr<Mapping> next = database_->mapping(timeout_ms_);
  if (next.get() == &mapping()) return;
  slot_ = Mapping::take_slot(next);
  state_number_ = 0;
}

// A lease says nothing about the memory of another host.
ReadLeaseView SharedState::read_lease() {
  const ReadLink& link = *mapping().link();
  const uint64_t host = mapping().is_current() && node_->is_writable(true) ? link.generation() + 1 : 0;
  const SharedReadLease* shared = link.read_lease();
  // A view of a current host without a lease would allow every read.
  if (!DQLITE_CHECK(node_->checks(), shared != nullptr)) return {.host = 0};
  return shared->view(host);
}

// Leaves an open snapshot where it is.
PublishedState SharedState::newest_state() {
  PublishedState state = mapping().state();
  if (mapping().is_current()) return state;
  for (;;) {
    const std::shared_ptr<Mapping> next = database_->mapping(timeout_ms_);
    state = next->state();
    if (!next->is_superseded) return state;
  }
}

DatabaseView SharedState::view(const PublishedState& state, const CommitMark& mark) const {
  DatabaseView view;
  view.epoch = mapping().first_epoch() + state.discards;
  view.mark = mark;
  view.committed = state.newest.sequence;
  view.backfill = state.backfill;
  view.file_page_count = state.file_page_count;
  view.database = state.database;
  view.page_size = state.page_size;
  return view;
}

// On a node that joins, a database may be empty or be one of the past.
Status SharedState::has_state() {
  if (has_state_) return Status::ok();
  const bool has_pages = newest_state().newest.page_count != 0;
  const bool was_refused = said_of_state_ && said_of_state_->code() == Code::kBusy;
  if (!has_pages || was_refused || mapping().may_lack_state) DQLITE_TRY(ask_for_state());
  has_state_ = has_pages;
  if (has_pages) mapping().may_lack_state = false;
  return Status::ok();
}

// Without a host the last answer holds.
Status SharedState::ask_for_state() {
  if (!node_->is_writable(true)) return said_of_state_.value_or(Status::ok());
  if (said_of_state_ && mapping().is_current() && mapping().link()->wait_ended(Clock::now()))
    return *said_of_state_;
  const std::chrono::milliseconds timeout(said_of_state_ ? 0 : timeout_ms_);
  Status answer = database_->wait(sharing::Wait::kHasState, Clock::now() + timeout);
  if (answer.reason() == Reason::kDropped) return Status::ok();  // `availability` reports it
  if (!said_of_state_ || answer.code() != Code::kTimeout) said_of_state_ = std::move(answer);
  return *said_of_state_;
}

bool SharedState::wait_timed_out(const Cancel& is_cancelled) {
  if (mapping().is_current() && !mapping().may_be_behind) return false;
  follow_host();
  return database_->wait_timed_out(timeout_ms_, is_cancelled);
}

Status SharedState::availability() {
  if (!unreadable_.is_ok()) return std::exchange(unreadable_, {});
  if (is_unchanged()) return Status::ok();
  const bool is_served = newest_state().is_served;
  if (database_->is_dropped()) return dropped_error(database_->name());
  if (is_served) return mapping().is_current() ? Status::ok() : database_->refusal();
  return database_->wait(sharing::Wait::kAvailable, Clock::now() + std::chrono::milliseconds(timeout_ms_));
}

DatabaseView SharedState::committed() {
  const PublishedState state = newest_state();
  return view(state, state.newest);
}

// Reads under a slot of its own.
Result<SharedPage> SharedState::page_at(CommitMark PublishedState::*mark, uint32_t page_number) {
  for (;;) {
    const std::shared_ptr<Mapping> shown = database_->mapping(timeout_ms_);
    const Mapping::Slot slot = Mapping::take_slot(shown);
    const PublishedState state = shown->state();
    if (!shown->hold(*slot, state, (state.*mark).sequence)) continue;
    if (page_number > (state.*mark).page_count) return SharedPage();
    DQLITE_TRY_VALUE(const PageImage frame,
                     shown->newest_frame(*slot, page_number, slot->sequence, state.page_size, timeout_ms_));
    if (frame.number != 0 || page_number > state.file_page_count) return frame.bytes();
    auto page = std::make_shared<Bytes>(state.page_size);
    DQLITE_TRY(shown->read_file(*slot, page_number, *page, timeout_ms_));
    return SharedPage(std::move(page));
  }
}

Result<SharedPage> SharedState::newest_page(uint32_t page_number) {
  return page_at(&PublishedState::newest, page_number);
}

Result<SharedPage> SharedState::tip_page(uint32_t page_number) {
  return page_at(&PublishedState::tip, page_number);
}

// --- snapshots ---

template <typename WantsTip>
DatabaseView SharedState::begin(WantsTip wants_tip) {
  for (;;) {
    follow_host();
    const PublishedState state = mapping().state();
    // The host may have been stopped between a discard and the state after it.
    const bool has_tip = mapping().is_current() && mapping().published().discards == state.discards;
    const CommitMark& mark = has_tip && wants_tip(state) ? state.tip : state.newest;
    if (!mapping().hold(*slot_, state, mark.sequence)) continue;
    page_size_ = state.page_size;
    state_number_ = state.is_served && !mark.is_proposed() ? state.number : 0;
    return view(state, mark);
  }
}

DatabaseView SharedState::begin_read() {
  return begin([](const PublishedState&) { return false; });
}

bool SharedState::begin_same_read(DatabaseView&) {
  if (!is_unchanged()) return false;
  if (slot_->active.exchange(true) || is_unchanged()) return true;
  slot_->active = false;
  return false;
}

// The slot has stayed active since the first attempt, unless the connection has moved to another host generation.
std::optional<DatabaseView> SharedState::begin_read_again(const DatabaseView& shown) {
  if (!slot_->active) return std::nullopt;
  const PublishedState state = mapping().state();
  if (shown.epoch != mapping().first_epoch() + state.discards) return std::nullopt;
  DatabaseView again = shown;
  again.committed = state.newest.sequence;
  return again;
}

// A change of the schema is waited for, as in the host [G54].
DatabaseView SharedState::begin_write(Deadline deadline) {
  const auto is_known = [](const PublishedState& state) { return !state.is_schema_proposed; };
  follow_host();
  mapping().wait_until(deadline, is_known);
  return begin(is_known);
}

std::optional<DatabaseView> SharedState::begin_read_ahead(Deadline deadline) {
  const auto is_known = [](const PublishedState& state) { return !state.is_page1_proposed; };
  follow_host();
  if (!mapping().wait_until(deadline, is_known) && mapping().is_current()) return std::nullopt;
  return begin(is_known);
}

void SharedState::end_read(DatabaseView&, bool comes_again) {
  run_.clear();
  if (!comes_again) slot_->active.store(false, std::memory_order_release);
}

// --- pages ---

bool SharedState::page_numbers(uint64_t from, uint64_t to, std::vector<uint32_t>& out) {
  const Status status = mapping().page_numbers(*slot_, from, to, out, timeout_ms_);
  // Unless the frames were discarded or replaced, the next attempt would fail as well.
  if (!status && to <= valid() && database_->mapping(timeout_ms_).get() == &mapping()) unreadable_ = status;
  return status.is_ok();
}

PageImage SharedState::frame(uint64_t sequence) {
  Result<PageImage> frame = mapping().frame(run_, *slot_, sequence, page_size_, timeout_ms_);
  return frame ? std::move(*frame) : PageImage();
}

std::optional<PageImage> SharedState::newest_frame(uint32_t page_number, uint64_t until) {
  Result<PageImage> frame = mapping().newest_frame(*slot_, page_number, until, page_size_, timeout_ms_);
  return frame ? std::optional(std::move(*frame)) : std::nullopt;
}

Status SharedState::read_file(const DatabaseView&, uint32_t page_number, std::span<uint8_t> out) {
  if (ahead_.note_read(page_number) && mapping().read_ahead(ahead_, *slot_, page_number, out))
    return Status::ok();
  return mapping().read_file(*slot_, page_number, out, timeout_ms_);
}

// --- the tip ---

// A transaction that began under the last host continues if nobody has written since [G25].
bool SharedState::is_tip(const CommitMark& mark) {
  const PublishedState state = newest_state();
  return mapping().is_current() ? is_same_commit(mark, state.tip) : is_same_content(mark, state.tip);
}

Database::Changes SharedState::changes_since(const DatabaseView& shown, const PageSet& known) {
  const PublishedState state = mapping().state();
  Database::Changes changes{.tip = view(state, state.tip)};
  std::vector<uint32_t> pages;
  changes.in_other_pages = known.is_all() || changes.tip.epoch != shown.epoch || !mapping().is_current() ||
                           !mapping().ring_page_numbers(shown.mark.sequence, state.tip.sequence, pages);
  for (const uint32_t page_number : pages) {
    changes.in_page1 |= page_number == 1;
    changes.in_other_pages |= page_number != 1 && known.has(page_number);
  }
  return changes;
}

// The old snapshot is held until the new one is.
std::optional<DatabaseView> SharedState::move_to_tip(const DatabaseView& tip) {
  Mapping::Slot next = Mapping::take_slot(slot_.get_deleter().mapping);
  for (;;) {
    const PublishedState state = mapping().state();
    DatabaseView now = view(state, state.tip);
    if (now.epoch != tip.epoch || now.mark.sequence != tip.mark.sequence || !state.is_served ||
        !mapping().is_current())
      return std::nullopt;
    if (!mapping().hold(*next, state, now.mark.sequence)) continue;
    slot_ = std::move(next);
    state_number_ = 0;
    return now;
  }
}

uint64_t SharedState::wait_frame(uint64_t sequence, Deadline deadline, bool& is_lost) {
  mapping().wait_until(deadline, [&](const PublishedState& state) {
    return state.newest.sequence >= sequence || valid() < sequence;
  });
  const uint64_t newest = mapping().state().newest.sequence;  // before `valid`: sequences come again
  const uint64_t committed = std::min(newest, valid());
  is_lost = committed < sequence && (valid() < sequence || !mapping().is_current());
  return committed;
}

uint64_t SharedState::fall_back() {
  const uint64_t newest = mapping().state().newest.sequence;
  return slot_->sequence = std::min({slot_->sequence.load(), valid(), newest});
}

bool SharedState::wait_committed(Deadline deadline) {
  bool is_lost = false;
  return wait_frame(slot_->sequence, deadline, is_lost) >= slot_->sequence;
}

bool SharedState::wait_drained(Deadline deadline) {
  return mapping().wait_until(deadline, [](const PublishedState& state) { return !state.tip.is_proposed(); });
}

std::optional<DatabaseView> SharedState::committed_by(const CommitMark& mark) {
  state_number_ = 0;
  const PublishedState state = mapping().state();
  if (!mapping().is_current() || valid() < slot_->sequence) return std::nullopt;
  slot_->committed = mark.sequence;
  slot_->discards = state.discards;
  slot_->sequence = mark.sequence;
  slot_->writes = false;
  page_size_ = state.page_size;
  return view(state, state.newest);
}

}  // namespace dqlite::vfs
