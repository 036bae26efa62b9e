#include "tests/sim/sim_lender.h"

#include <algorithm>
#include <utility>

#include "tests/sim/sim_process.h"

namespace dqlite::raft::sim {

namespace {

// Time after which a silent borrower loses the turn. It is short, so that late COMMITs are frequent.
constexpr Micros kLoanTime = 200 * kMillisecond;

Status ask_again() {
  return {Code::kBusy, "the loan has ended"};
}

}  // namespace

// Proposals of earlier terms were withdrawn from the tip, decided or not.
bool SimLender::is_drained() const {
  return std::none_of(proposed_.begin(), proposed_.end(), [this](const auto& item) {
    return item.second.term == process_.state_machine().leads();
  });
}

void SimLender::serve_line() {
  if (line_.empty()) return;
  const SimStateMachine& state_machine = process_.state_machine();
  if (state_machine.leads() == 0) {
    for (const Answer<Grant>& answer : std::exchange(line_, {})) answer(ask_again());
    return;
  }
  if ((lent_.lease != 0 && world_.timeline.now() < granted_at_ + kLoanTime) || !is_drained()) return;
  lent_ = {world_.next_lease++, state_machine.leads(), state_machine.state().last.index,
           state_machine.newest(kLentStream).index};
  granted_at_ = world_.timeline.now();
  process_.tell_commit();
  line_.front()(lent_);
  line_.pop_front();
}

void SimLender::pass(uint64_t lease) {
  if (lease == lent_.lease) lent_ = {};
}

void SimLender::commit(const NamedCommit& request, Answer<Index> answer) {
  if (request.lease != lent_.lease) {
    world_.counters[Count::kLateCommits]++;
    return answer(ask_again());
  }
  const Term term = std::exchange(lent_, {}).term;
  const Result<Index> earlier = find_earlier(request);
  if (earlier) {
    world_.counters[Count::kNamesFound]++;
    return answer(earlier);
  }
  if (term != process_.state_machine().leads() || term < request.sent_term) return answer(ask_again());
  if (earlier.status().code() != Code::kNotFound) {
    world_.counters[Count::kNamesForgotten]++;
    return answer(earlier);
  }
  if (request.sent_term != 0) world_.counters[Count::kNamesAbsent]++;
  const EntryId tip = process_.state_machine().newest(kLentStream);
  if (content_after(tip) != request.base_content)
    return answer(Status(Code::kNotCommitted, "others were first"));
  const Write write{world_.checker.new_attempt(request.name), kLentStream, tip};
  proposed_[write.id] = {term, std::move(answer)};
  process_.propose({.id = write.id,
                    .term = term,
                    .bases = {{kLentStream, tip}},
                    .payload = std::make_shared<const Bytes>(encode(write, world_.random.below(2000))),
                    .preface = std::make_shared<const Bytes>(encode(Write{0, 0, {}, request.name}, 0))});
}

Result<Index> SimLender::find_earlier(const NamedCommit& request) {
  if (request.sent_term == 0 || process_.state_machine().newest(kLentStream).index <= request.sent_after)
    return Status(Code::kNotFound, "");
  return outcomes_.find(vfs::Outcomes::name_of(request.name), request.sent_after);
}

void SimLender::applied(const Entry& entry) {
  if (entry.kind != EntryKind::kCommand) return outcomes_.applied(entry.index);
  outcomes_.applying(entry.index, entry.term);
  const uint64_t name = decode_write(entry.payload).announces;
  if (name != 0) outcomes_.announced(vfs::Outcomes::name_of(name), entry.index, entry.term);
}

void SimLender::decided(uint64_t write, const Result<Index>& outcome) {
  const auto item = proposed_.extract(write);
  if (item.empty()) return;
  const Proposed& proposed = item.mapped();
  process_.tell_commit();
  // A refused transaction may still fit the tip of the next leader.
  const bool is_refused = !outcome && outcome.status().code() != Code::kUnknown;
  proposed.answer(is_refused && proposed.term != process_.state_machine().leads() ? ask_again() : outcome);
}

}  // namespace dqlite::raft::sim
