// Handles what a leader sends: entries, a request to campaign, a snapshot (dissertation 3.5, 3.10).
#include <algorithm>

#include "raft/core/core_state.h"

namespace dqlite::raft {

namespace {

// Every entry carries its index, which is checked on receipt: in another implementation, entries with a gap
// once corrupted a log (LogCabin#160).
bool is_well_formed(const AppendRequest& request, Term message_term) {
  EntryId previous = request.previous;
  if ((previous.index == 0) != (previous.term == 0) || previous.term > message_term) return false;
  for (const Entry& entry : request.entries) {
    if (entry.index != previous.index + 1 || entry.term < previous.term || entry.term > message_term ||
        entry.term == 0) {
      return false;
    }
    previous = entry.id();
  }
  return true;
}

// The indexes that follow a higher one could overflow.
bool is_well_formed(const SnapshotChunk& chunk, Term message_term) {
  return chunk.last.index <= INT64_MAX && chunk.last.term <= message_term;
}

Status lost_committed(EntryId leaders, NodeId leader) {
  return {Code::kPoisoned, formatted("conflicting committed entry: the leader, member {}, has entry {} where "
                                     "this node has committed a different entry: {}",
                                     leader, text(leaders), kTwoHistories)};
}

}  // namespace

bool Core::State::follow(NodeId from) {
  if (role == Role::kLeader || (leader != 0 && leader != from)) {
    poison({Code::kPoisoned,
            formatted("two leaders in one term: members {} and {} both lead term {}", leader, from, term)});
    return false;
  }
  if (role != Role::kFollower || leader == 0) become_follower(term, from);
  leader_heard_at = now;
  reset_election_timer();
  return true;
}

void Core::State::handle_append(const Message& message, const AppendRequest& request) {
  if (!follow(message.from)) return;
  if (installing) {
    // The answer only shows that this member is alive: its log is about to be replaced.
    return answer(message.from, term, 0,
                  AppendResponse{.last = log.last_index(), .read_round = request.read_round});
  }
  if (!is_well_formed(request, message.term)) return reject_append(message.from, request);
  accept_entries(message.from, request);
}

void Core::State::reject_append(NodeId to, const AppendRequest& request) {
  answer(to, term, 0,
         AppendResponse{.rejected = true,
                        .match = request.previous.index,
                        .hint = log.largest_not_above(request.previous.index, request.previous.term),
                        .last = log.last_index(),
                        .read_round = request.read_round});
}

// True if `id` differs from a committed entry of this log, which happens only if a disk has lost entries.
// Before the log's start no entry has a higher term than the one there.
bool Core::State::replaces_committed(EntryId id) const {
  if (id.index < log.start().index) return id.term > log.start().term;
  return id.index <= commit && log.term_at(id.index) != id.term;
}

void Core::State::accept_entries(NodeId from, const AppendRequest& request) {
  const Index end = request.previous.index + request.entries.size();
  if (request.commit > end) hear_committed({{request.commit, 0}, term});
  if (replaces_committed(request.previous)) return poison(lost_committed(request.previous, from));
  if (request.previous.index > commit && !log.holds(request.previous)) return reject_append(from, request);

  size_t fresh = 0;  // the first entry that this log does not hold
  for (; fresh < request.entries.size(); fresh++) {
    const EntryId id = request.entries[fresh].id();
    if (replaces_committed(id)) return poison(lost_committed(id, from));
    if (id.index > commit && !log.holds(id)) break;
  }
  if (fresh < request.entries.size() && !append_as_follower(request.entries, fresh)) return;

  // The commit index is taken only up to `end`, which the leader has just shown to match: entries after that
  // may still be overwritten.
  commit_to(std::min(request.commit, end));
  const Index known = std::min(commit, storage.durable_index());
  const Index match = std::max(end, known);
  answer(from, term, match,
         AppendResponse{.match = match, .last = log.last_index(), .read_round = request.read_round});
}

bool Core::State::append_as_follower(const std::vector<Entry>& entries, size_t first) {
  DQLITE_CHECK(checks, role == Role::kFollower && !installing);
  // An entry that is committed, or that the leader has too, must not be truncated, because this member may have acknowledged it.
  if (!DQLITE_CHECK(checks, entries[first].index > commit && !log.holds(entries[first].id()))) return false;

  std::vector<std::pair<Index, Configuration>> changes;
  for (size_t i = first; i < entries.size(); i++) {
    if (entries[i].kind != EntryKind::kConfiguration) continue;
    Result<Configuration> decoded =
        decode_configuration(entries[i].payload ? ByteView(*entries[i].payload) : ByteView());
    if (!decoded) {
      // An entry that cannot be decoded is never skipped [B16]. Nothing was appended yet.
      poison(decoded.status().in("entry " + text(entries[i].id())));
      return false;
    }
    changes.emplace_back(entries[i].index, std::move(decoded.value()));
  }
  if (entries[first].index <= log.last_index()) {
    log.truncate_from(entries[first].index);
    storage.truncate_from(entries[first].index);
    if (configurations.truncate_from(entries[first].index)) set_configuration_changed();
    DQLITE_CHECK(checks, &configurations.at(log.last_index()).second == &configuration());
  }
  DQLITE_CHECK(checks, log.last().term <= entries[first].term);

  for (size_t i = first; i < entries.size(); i++) {
    storage.append(entries[i]);
    log.append(entries[i]);
  }
  for (auto& [index, configuration] : changes) {
    configurations.append(index, std::move(configuration));
    set_configuration_changed();
  }
  return true;
}

void Core::State::handle_timeout_now(const Message& message) {
  if (!follow(message.from)) return;
  // The leader asks a voter of the newest configuration, so this is stricter than `may_campaign_now`.
  const bool may_lead = configuration().is_voter(options.self) && vouches_for(log.last());
  if (may_lead && may_campaign_now()) campaign(true);
}

void Core::State::handle_chunk(const Message& message, const SnapshotChunk& chunk) {
  if (!follow(message.from) || installing || !is_well_formed(chunk, message.term)) return;
  if (replaces_committed(chunk.last)) return poison(lost_committed(chunk.last, message.from));
  if (chunk.last.index <= commit || log.holds(chunk.last)) {
    // The log already reaches the snapshot: everything up to there is committed and equal, so replication can
    // continue.
    commit_to(chunk.last.index);
    const Index match = std::max(chunk.last.index, std::min(commit, storage.durable_index()));
    return answer(message.from, term, match, AppendResponse{.match = match, .last = log.last_index()});
  }
  if (!chunk.done) {
    out.snapshot_chunks.push_back(message);
    return;
  }
  installing = true;
  held_chunk = message;
}

// Hands the last chunk to the driver when no entry is on its way to the disk, so that the log can be
// replaced.
void Core::State::release_held_chunk() {
  if (!held_chunk || storage.changes_log()) return;
  out.snapshot_chunks.push_back(std::move(*held_chunk));
  held_chunk.reset();
}

void Core::State::snapshot_failed() {
  installing = false;
}

void Core::State::snapshot_installed(const LogStart& start) {
  if (fault) return;
  installing = false;
  held_chunk.reset();
  if (start.last.index == log.start().index && start.last.term == log.start().term) return;
  if (start.last.index <= commit || log.holds(start.last)) {
    return poison(
        {Code::kPoisoned,
         formatted("a snapshot at {} replaced a Raft log that was committed up to {} and ended at {}",
                   text(start.last), commit, text(log.last()))});
  }
  if (!DQLITE_CHECK(checks, !storage.changes_log())) return;

  log.reset(start.last);
  configurations.reset(start);
  storage.reset(start.last.index);
  commit = applied = apply_told = start.last.index;
  set_configuration_changed();
  if (leader == 0 || leader == options.self) return;
  // Every leader has what the snapshot holds, since it was committed.
  answer(leader, term, commit, AppendResponse{.match = commit, .last = log.last_index()});
}

}  // namespace dqlite::raft
