// A leader whose process is replaced leads again, without waiting for an election time-out.
//
// It wins an ordinary election, with pre-vote, so it cannot disturb a leader that was elected meanwhile. Its
// followers do not withhold their votes from it: a leader that asks for votes leads no more.
//
// A leader sends entries while it writes them, so a killed one often comes back with a shorter log than its
// followers. They return those entries. That is as safe as an AppendRequest of the present term that arrives
// late: the entries are those of this term's leader, and nothing is overwritten.
#include "raft/core/core_state.h"

namespace dqlite::raft {

// Asks once in each tick of the first election time-out, since new links may lose a request or its answer.
void Core::State::maybe_resume() {
  if (now > static_cast<uint64_t>(options.election_ticks)) is_resuming = false;
  const bool has_asked = role == Role::kPreCandidate && resumed_at == now;
  if (!is_resuming || has_asked || !has_waited_for_others() || !may_campaign_now()) return;
  resumed_at = now;
  campaign_pre_vote();
}

void Core::State::return_entries(NodeId to, EntryId its_last) {
  if (!options.resumes_leadership || !log.holds(its_last)) return;
  std::vector<Entry> entries = log.slice(its_last.index + 1, log.last_index(), options.max_inflight_bytes);
  if (entries.empty() || entries.front().term != term) return;
  answer(to, term, 0, ReturnedEntries{its_last, std::move(entries)});
}

void Core::State::handle_returned_entries(const ReturnedEntries& returned) {
  if (!is_resuming || is_restored || !log.holds(returned.previous)) return;
  Index index = returned.previous.index;
  for (const Entry& entry : returned.entries) {
    if (entry.id() != EntryId{++index, term}) return;
    if (index <= log.last_index() && !log.holds(entry.id())) return;
  }
  if (index <= log.last_index()) return;
  // The campaign begins anew when the entries are durable [E13].
  become_follower(term, 0);
  append_as_follower(returned.entries, log.last_index() - returned.previous.index);
}

}  // namespace dqlite::raft
