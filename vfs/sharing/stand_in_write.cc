// How a stand-in gets the write turn for another process, and commits its pages.
#include <algorithm>
#include <new>
#include <utility>

#include "codec/page.h"
#include "vfs/sharing/stand_in.h"

namespace dqlite::vfs {
namespace {

// One step of the wait in line, after which the stand-in and its borrower hear of each other.
constexpr std::chrono::milliseconds kStepInLine{100};

Status host_leaves() {
  return {Code::kBusy, "the process that runs the node is ending, and no other has taken over yet"};
}

Status turn_is_void() {
  return {Code::kBusy, "the leader has changed"};
}

Status others_were_first(const std::string& name) {
  return {Code::kNotCommitted,
          "the transaction lost its turn to write, and " + name +
              " has changed since: nothing of it was committed, do it again. That happens if the leader or "
              "the process that runs the node ends, if this process does not answer for 2 s, or if a "
              "transaction on a follower does nothing for the time of idle= in the URI"};
}

// The answer to a Take, for whoever passes the turn on. The stand-in only watches the link meanwhile.
class TurnNotice final : public WriteTurn::Notice {
 public:
  TurnNotice(const Lender& lender, Link& link, const sharing::Turn& turn)
      : lender_(lender), link_(&link), turn_(turn) {}

  void give() noexcept override {
    std::lock_guard lock(mutex_);
    if (link_ == nullptr) return;
    if (lender_.is_leaving()) link_->shut_down();  // the guest asks the next host
    try {
      (void)link_->send(turn_, Clock::now());  // the stand-in sees a failure as the end of the link
    } catch (const std::bad_alloc&) {
      link_->shut_down();
    }
    link_ = nullptr;
  }
  // False: it was given already.
  bool cancel() {
    std::lock_guard lock(mutex_);
    return std::exchange(link_, nullptr) != nullptr;
  }

 private:
  const Lender& lender_;
  std::mutex mutex_;
  Link* link_;
  const sharing::Turn turn_;
};

}  // namespace

bool StandIn::serve(const sharing::Take& request) {
  const Result<Database*> database = open(request.database);
  if (!database) return refuse(database.status());
  auto lent = std::make_unique<LentTurn>(lender_, lender_.node().writer(**database), who_);
  lent = wait_for_notice(std::move(lent));
  if (lent == nullptr) return true;
  const Status taken = stand_in_line(*lent, request);
  if (!taken || lender_.is_leaving()) {
    lent.reset();
    return refuse(lender_.is_leaving() ? host_leaves() : taken);
  }
  return answer<sharing::Turn>(deposit(std::move(lent)));
}

sharing::Turn StandIn::deposit(std::unique_ptr<LentTurn> lent) {
  const uint64_t term = lent->permit.term;
  const uint64_t newest = lent->writer.database().committed().mark.index;
  borrowed_ = lent->permit.loan;
  loan_ = lender_.deposit(std::move(lent));
  return {loan_, term, std::max(databases_.applied_point().index, newest), newest};
}

// The first step in line of a guest of the leader, whose answer is known beforehand. Returns `lent` unless
// the guest has got the turn.
std::unique_ptr<LentTurn> StandIn::wait_for_notice(std::unique_ptr<LentTurn> lent) {
  lent->permit.term = databases_.write_term();
  if (origin_ == Origin::kMember || lent->permit.term == 0 || databases_.precedence().lasts() ||
      lender_.is_leaving())
    return lent;
  WriteTurn& turn = lent->writer.turn();
  const WriteTurn::Owner owner = lent.get();
  turn.stand_in(owner, lent->who);
  if (turn.take(owner)) return lent;
  const auto notice = std::make_shared<TurnNotice>(lender_, link_, deposit(std::move(lent)));
  turn.await_by_notice(owner, notice);
  link_.wait_for_bytes(Clock::now() + kStepInLine);
  if (!notice->cancel()) return nullptr;
  turn.await_by_notice(owner, nullptr);
  return lender_.take_out(std::exchange(loan_, 0));
}

Status StandIn::stand_in_line(LentTurn& lent, const sharing::Take& request) {
  const auto timeout_ms = static_cast<int>(request.timeout_ms);
  WriteTurn& turn = lent.writer.turn();
  while (!lender_.is_leaving()) {
    if (Status writable = become_writable(lent, request); !writable) return writable;
    const Deadline step = Clock::now() + kStepInLine;
    turn.stand_in(&lent, lent.who);
    const bool has_turn = turn.take(&lent) || turn.await(&lent, step);
    Result<Permit> permit =
        has_turn ? permit_for(lent, step, timeout_ms) : Status(Code::kTimeout, lent.writer.why_busy());
    if (permit && turn.take(&lent)) {
      lent.permit = std::move(*permit);
      lent.writer.claim(lent.permit);
      return Status::ok();
    }
    if (!permit && permit.status().code() != Code::kTimeout) return permit.status();
    if (!keep_in_touch(permit.status().sentence())) break;
  }
  return host_leaves();
}

Status StandIn::become_writable(LentTurn& lent, const sharing::Take& request) {
  OwnNode& node = lender_.node();
  const auto may_write = [&] {
    return node.is_writable(origin_ != Origin::kMember) || (request.is_again != 0 && node.leads_here());
  };
  if (may_write()) return Status::ok();
  if (origin_ == Origin::kMember) return turn_is_void();
  lent.writer.release(&lent);
  const NodeAccess::Patience patience = [&] {
    node.await_leader(Clock::now() + kStepInLine);
    return keep_in_touch(kNoLeader);
  };
  databases_.wait_for_leader(std::chrono::milliseconds(request.timeout_ms), patience);
  return may_write() ? Status::ok() : node.become_writable(true, static_cast<int>(request.timeout_ms), {});
}

// A follower sees only what is committed, so it gets a tip without proposals.
Result<Permit> StandIn::permit_for(LentTurn& lent, Deadline deadline, int timeout_ms) {
  lent.writer.turn().hold_on(&lent);
  if (origin_ != Origin::kMember) return lent.writer.ask(deadline, timeout_ms);
  // The borrower may be this node itself, whose offer counts as wanted while this stand-in has the turn.
  lent.writer.stop_borrowing();
  const uint64_t term = databases_.write_term();
  if (!lent.writer.database().wait_drained(deadline))
    return Status(Code::kTimeout, "the leader waits for a majority to confirm earlier transactions");
  if (term == 0 || term != databases_.write_term()) return turn_is_void();
  databases_.replicator().tell_commit();
  return Permit{term};
}

// Takes in the heartbeats of a borrower in line, and tells it why it waits. False: the link has ended.
bool StandIn::keep_in_touch(const std::string& reason) {
  const Deadline now = Clock::now();
  while (link_.receive(now)) {
  }
  if (now >= silence_ends(link_.last_heard())) link_.shut_down();
  return link_.send(sharing::Waiting{reason}, now).is_ok();
}

bool StandIn::serve(const sharing::InUse& request) {
  const std::shared_ptr<Loan> loan = borrowed_.lock();
  if (loan != nullptr && request.was_called != 0) loan->touch();
  return true;
}

bool StandIn::serve(const sharing::Pass&) {
  end_loan();
  return true;
}

void StandIn::end_loan() {
  lender_.take_out(std::exchange(loan_, 0));
  frames_.clear();
  frames_kept_ = {};
}

bool StandIn::serve(const sharing::Pages& request) {
  const size_t size = request.content.size() / std::max<size_t>(1, request.numbers.size());
  if (!codec::is_page_size(size) || size * request.numbers.size() != request.content.size()) return false;
  FrameList& frames = frames_.try_emplace(request.loan, lender_.node().frame_list()).first->second;
  if (!frames.empty() && frames[0].size() != size) return false;
  const uint8_t* content = request.content.data();
  for (const uint32_t page_number : request.numbers) {
    if (page_number == 0) return false;
    Bytes page(content, content + size);
    if (page_number == 1) codec::make_canonical_page1(page);
    if (frames_kept_) frames_kept_ = frames.append(page_number, std::move(page));
    content += size;
  }
  return serve(sharing::InUse{1});
}

bool StandIn::serve(const sharing::Commit& request) {
  if (request.parts.empty() || (request.name & Outcomes::kNameBit) == 0) return false;
  Turns turns;  // they keep a host that leaves waiting until the answer is sent
  for (const sharing::Commit::Part& part : request.parts) turns.push_back(lender_.take_out(part.loan));
  const Result<sharing::Outcome> outcome = commit(request, turns);
  const bool is_followers = outcome && origin_ == Origin::kMember && !frames_.empty();
  if (is_followers) databases_.replicator().tell_commit();
  const bool is_answered = answer(outcome);
  turns.clear();
  end_loan();
  if (is_followers) lender_.committed_for(member_);
  return is_answered;
}

Result<sharing::Outcome> StandIn::commit(const sharing::Commit& request, const Turns& turns) {
  // What keeps this request from being committed says nothing about an earlier one.
  if (!frames_kept_)
    return Status(request.sent_term == 0 ? frames_kept_.code() : Code::kBusy, frames_kept_.sentence());
  std::vector<CommitPart> parts(turns.size());
  size_t borrowed = 0;
  for (size_t i = 0; i < parts.size(); i++) {
    if (turns[i] == nullptr) return Status(Code::kBusy, "");
    const sharing::Commit::Part& sent = request.parts[i];
    parts[i] = {&turns[i]->writer, std::move(turns[i]->permit)};
    borrowed += parts[i].permit.loan != nullptr ? 1 : 0;
    DatabaseCommit& change = parts[i].change;
    change.database = &turns[i]->writer.database();
    change.holder = turns[i].get();
    change.base.mark.checksum = sent.base_checksum;
    change.base.mark.page_count = sent.base_page_count;
    change.page_count = sent.page_count;
    if (const auto frames = frames_.find(sent.loan); frames != frames_.end())
      change.frames = frames->second.take();
    if (!change.frames.empty() && change.page_count == 0)
      return Status(Code::kInvalid, "a commit without a size");
  }
  const CommitTerms terms{static_cast<int>(request.timeout_ms), request.name, request.sent_term,
                          request.sent_after, [this] { return link_.wait_ended(Clock::now()); }};
  const Status status = borrowed != 0 ? lender_.node().commit(parts, terms) : commit_as_leader(parts, terms);
  if (!status) return status;
  sharing::Outcome outcome;
  for (const CommitPart& part : parts) {
    const CommitMark& mark = part.after;
    outcome.marks.push_back(
        {mark.sequence, mark.index, mark.term, mark.page_count, mark.checksum, mark.proposal});
  }
  return outcome;
}

Status StandIn::commit_as_leader(std::span<CommitPart> parts, const CommitTerms& terms) {
  const uint64_t term = parts.front().permit.term;
  const Result<uint64_t> earlier = find_earlier(parts, terms);
  if (earlier) {
    for (CommitPart& part : parts) part.after = {.index = *earlier};
    return Status::ok();
  }
  Status status = earlier.status().code() == Code::kNotFound ? Status::ok() : earlier.status();
  bool has_frames = false;
  for (CommitPart& part : parts) {
    DatabaseView tip = part.change.database->tip();
    if (status && !is_same_content(tip.mark, part.change.base.mark))
      status = others_were_first(part.access->name());
    part.change.base = std::move(tip);
    has_frames |= !part.change.frames.empty();
    // Looked at last: a leader that is deposed withdraws proposals which the next one may commit.
    if (part.permit.term != databases_.write_term() || term < terms.sent_term) return turn_is_void();
  }
  // The transaction that this one stands on may still come.
  if (status.code() == Code::kNotCommitted && databases_.precedence().lasts())
    return {Code::kBusy, status.sentence()};
  if (!status) return status;
  databases_.precedence().prolong();
  status = lender_.node().commit(parts, terms);
  // A refused transaction may still fit the tip of the next leader.
  const bool is_refused = status.code() == Code::kNotCommitted || (!status && !has_frames);
  return is_refused && term != databases_.write_term() ? Status(Code::kBusy, status.sentence()) : status;
}

// Returns the log index at which an earlier request of this name was committed; kNotFound if certainly none
// was. Its loan has ended, since this one has the turn. So when no proposal is open, it is decided.
Result<uint64_t> StandIn::find_earlier(std::span<CommitPart> parts, const CommitTerms& terms) {
  if (terms.sent_term == 0) return Status(Code::kNotFound, "");
  const Deadline deadline = Clock::now() + std::chrono::milliseconds(terms.timeout_ms);
  bool has_changed = false;
  for (const CommitPart& part : parts) {
    if (!part.change.database->wait_drained(deadline))
      return Status(Code::kBusy, "no majority confirmed it in time");
    has_changed |= part.change.database->committed().mark.index > terms.sent_after;
  }
  return has_changed ? databases_.outcomes().find(terms.name, terms.sent_after) : Status(Code::kNotFound, "");
}

}  // namespace dqlite::vfs
