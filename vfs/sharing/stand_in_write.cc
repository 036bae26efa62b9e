// How a stand-in gets the write turn for another process.
#include <algorithm>
#include <new>
#include <utility>

#include "vfs/sharing/stand_in.h"

namespace dqlite::vfs {
namespace {

// One step of the wait in line, after which the stand-in and its borrower hear of each other.
constexpr std::chrono::milliseconds kStepInLine{100};

Status host_leaves() {
  return {Code::kBusy, "the process that runs the node is ending, and no other has taken over yet"};
}

OwnWriter::Need need_of(const sharing::Take& request) {
  if (request.is_again != 0) return OwnWriter::Need::kTurn;
  return request.is_early != 0 ? OwnWriter::Need::kEarly : OwnWriter::Need::kTurnAndTip;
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
  asked_at_ = Clock::now();
  const Result<Database*> database = open(request.database);
  if (!database) return refuse(database.status());
  OwnWriter& writer = lender_.node().writer(**database);
  std::unique_ptr<LentTurn> lent = origin_ == Origin::kMember ? lender_.take_kept(member_, writer) : nullptr;
  if (lent == nullptr) lent = std::make_unique<LentTurn>(lender_, writer, who_);
  lent = wait_for_notice(std::move(lent), request.is_early != 0);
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
std::unique_ptr<LentTurn> StandIn::wait_for_notice(std::unique_ptr<LentTurn> lent, bool is_early) {
  lent->permit.term = databases_.write_term();
  if (origin_ == Origin::kMember || lent->permit.term == 0 || databases_.precedence().lasts() ||
      lender_.is_leaving() || databases_.committer().has_overdue(lent->writer.database()))
    return lent;
  WriteTurn& turn = lent->writer.turn();
  const WriteTurn::Owner owner = lent.get();
  turn.stand_in(owner, lent->who, is_early);
  if (turn.take(owner)) return lent;
  const auto notice = std::make_shared<TurnNotice>(lender_, link_, deposit(std::move(lent)));
  turn.await_by_notice(owner, notice);
  link_.wait_for_bytes(Clock::now() + kStepInLine);
  if (!notice->cancel()) return nullptr;
  turn.await_by_notice(owner, nullptr);
  return lender_.take_out(std::exchange(loan_, 0));
}

Status StandIn::stand_in_line(LentTurn& lent, const sharing::Take& request) {
  WriteTurn& turn = lent.writer.turn();
  while (!lender_.is_leaving()) {
    if (Status writable = become_writable(lent, request); !writable) return writable;
    const Deadline step = Clock::now() + kStepInLine;
    turn.stand_in(&lent, lent.who, request.is_early != 0);
    const bool has_turn = turn.take(&lent) || turn.await(&lent, step);
    Result<Permit> permit =
        has_turn ? permit_for(lent, request, step) : Status(Code::kTimeout, lent.writer.why_busy());
    if (permit && turn.take(&lent)) {
      lent.permit = std::move(*permit);
      lent.writer.claim(lent.permit);
      if (lent.permit.loan != nullptr && origin_ == Origin::kGuest) lent.permit.loan->pass_to_guest();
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
    const bool borrows = origin_ != Origin::kMember;
    return node.is_writable(borrows) || (request.is_again != 0 && node.can_write(borrows));
  };
  if (may_write()) return Status::ok();
  if (origin_ == Origin::kMember) {
    const bool leads = databases_.replicator().standing() == Standing::kLeader && !node.leads_here();
    return leads ? Status(Code::kBusy, databases_.replicator().why_no_leader()) : turn_is_void();
  }
  lent.writer.release(&lent);
  const NodeAccess::Patience patience = [&] {
    node.await_leader(Clock::now() + kStepInLine);
    return keep_in_touch(databases_.replicator().why_no_leader());
  };
  databases_.wait_for_leader(std::chrono::milliseconds(request.timeout_ms), patience);
  return may_write() ? Status::ok() : node.become_writable(true, static_cast<int>(request.timeout_ms), {});
}

// A follower sees only what is committed, so it gets a tip without proposals.
Result<Permit> StandIn::permit_for(LentTurn& lent, const sharing::Take& request, Deadline deadline) {
  lent.writer.turn().hold_on(&lent);
  if (origin_ != Origin::kMember)
    return lent.writer.ask(deadline, static_cast<int>(request.timeout_ms), need_of(request));
  // The borrower may be this node itself, whose offer counts as wanted while this stand-in has the turn.
  lent.writer.stop_borrowing();
  // The follower asks again until this node has its copy, or another one leads.
  if (Status served = lent.writer.database().availability(); !served)
    return Status(Code::kBusy, "the leader cannot commit: " + served.sentence());
  const uint64_t term = databases_.write_term();
  if (!lent.writer.database().wait_drained(deadline)) return awaits_majority();
  if (term == 0 || term != databases_.write_term()) return turn_is_void();
  databases_.replicator().tell_commit();
  return Permit{term};
}

// Takes in the heartbeats of a borrower in line, and tells it why it waits. False: the link has ended.
bool StandIn::keep_in_touch(const std::string& reason) {
  const Deadline now = Clock::now();
  while (link_.receive(now)) {
  }
  if (now >= silence_ends(silent_since())) link_.shut_down();
  const bool is_from_afar = origin_ == Origin::kMember && reason.find(" of process ") != reason.npos;
  return link_.send(sharing::Waiting{is_from_afar ? reason + " (on the leader's machine)" : reason}, now)
      .is_ok();
}

bool StandIn::serve(const sharing::InUse& request) {
  const std::shared_ptr<Loan> loan = borrowed_.lock();
  if (loan != nullptr && request.was_called != 0) loan->touch();
  is_for_guest_ |= loan_ != 0 && request.is_for_guest != 0;
  return true;
}

bool StandIn::serve(const sharing::Pass&) {
  end_loan();
  return true;
}

void StandIn::end_loan() {
  lender_.take_out(std::exchange(loan_, 0));
  is_for_guest_ = false;
  frames_.clear();
  frames_kept_ = {};
}

}  // namespace dqlite::vfs
