"""The faults that tests/mutation/run plants: for each a name, the file, the text there and what takes its place.

The text must occur exactly once in the file. When a refactoring moves it, change it here: the run ends with the name of
the entry that does not match any more. A mutation that no test can notice, since the program does the same, does not
belong here.
"""

import collections

Mutation = collections.namedtuple("Mutation", "name file edits process_test sim_group by_check unit_test")
ALL = []


def mutation(name, file, *texts, process_test=None, sim_group=None, by_check=False, unit_test=None):
    """texts: what is there, what takes its place, and again.

    process_test: the name of a test in tests/process, which is run instead of the unit tests.
    sim_group: the name of a group in tests/sim, which is run instead of the unit tests.
    unit_test: "Group.name" of a unit test, which is run alone. Other tests may hang after a failed check, before it is reported.
    by_check: True if the fault counts as noticed only when the output of a failed test names a failed DQLITE_CHECK.
    """
    ALL.append(Mutation(name, file, list(zip(texts[::2], texts[1::2])), process_test, sim_group, by_check, unit_test))


# --- directories that were set back ---
TESTIMONY = "raft/core/peer_record.cc"
mutation("nobody is told what it had promised", TESTIMONY, ".promised = known == promises.end() ? Promise() : known->second,", ".promised = {},")
mutation("a member that was set back goes on voting", TESTIMONY, "  is_restored = true;\n  out.restored", "  out.restored")
mutation("a vote is given before the others were heard", TESTIMONY, "  return unheard().empty();", "  return true;")
mutation("what was heard to be committed is not asked of a candidate", TESTIMONY,
         "!is_restored && !is_vote_suspended() && !lacks_committed(candidate)", "!is_restored && !is_vote_suspended()")
mutation("a consent counts as a vote", "raft/core/election.cc", "  consents.insert(message.from);\n", "  votes[message.from] = true;\n")
mutation("who may know of a newer log is not asked", TESTIMONY,
         "[&](const auto& told) { return is_newer(told.second, candidate); }", "[&](const auto&) { return false; }")
mutation("a restarted follower counts with what it once had", "raft/core/progress.cc",
         "  match = commit_told = match_at_heartbeat = 0;", "  commit_told = match_at_heartbeat = 0;")
mutation("what was heard to be committed is forgotten with the process", "raft/membership/peer_records.cc",
         "  if (is_noting_heard_ || !is_missing_here || heard == noted_) return;", "  if (heard.in != UINT64_MAX) return;",
         sim_group="SimRestored")

# --- read leases ---
LEASES, HOLDER, GRANTOR = "raft/reads/read_leases.cc", "raft/reads/lease_holder.cc", "raft/reads/lease_grantor.cc"
EARLY = "raft/core/early_commit.cc"


def lease_mutation(name, file, *texts):
    mutation("leases: " + name, file, *texts, sim_group="SimFreshReads")


lease_mutation("a holder is registered after its index is taken", LEASES,
               "verdict = grantor_->handle(from,",
               "verdict = report.holds && report.needs_reply && core_.may_hold_lease(from) ? LeaseVerdict::kGranted : grantor_->handle(from,",
               "[this, from, reply, term", "[this, from, report, reply, term",
               "    reply.index = index;\n", "    reply.index = index;\n    if (grantor_) grantor_->handle(from, report, true, parts_.loop.boot_time());\n")
lease_mutation("a lease counts from its grant", HOLDER, "request->ends_at, reply.index", "now + kUsableTime, reply.index")
lease_mutation("the margin of a lease covers only one of two clocks", HOLDER, "{sequence_, now + kUsableTime}", "{sequence_, now + kUsableTime * 9 / 8}")
lease_mutation("a lease is valid before its index is applied", HOLDER, " && grants_.front().index <= applied;", ";")
lease_mutation("a COMMIT waits for no holder", GRANTOR, "released = std::min(released, member.reported.applied);", "continue;")
lease_mutation("a follower's COMMIT waits for no holder", GRANTOR, "released = released_for(id, limit);", "released = limit;")
lease_mutation("a follower's COMMIT does not wait for the leader", LEASES, "std::min(commit, parts_.shared.applied.load())", "commit")
lease_mutation("the leader forgets a holder early", GRANTOR, "holds_until = now + codec::kReadLeaseTime;", "holds_until = now + codec::kReadLeaseTime / 2;")
lease_mutation("a lease that is returned stays valid", HOLDER, "  if (!wants_lease) void_lease();\n", "")
lease_mutation("a lease outlives its leader", HOLDER, "  void_lease();\n  term_ = term;", "  term_ = term;")
lease_mutation("a member that stops keeps its lease", HOLDER, "  is_stopped_ = true;\n", "")
lease_mutation("a report precedes its durable term", LEASES, " || core_.durable_term() != core_.term()", "")
lease_mutation("a new leader does not wait for older leases", LEASES, "if (grantor_->has_older_leases()) return;", "")
lease_mutation("one silent voter ends the older leases", GRANTOR, "silent_voters >= elected_with_.quorum()", "silent_voters >= 1")
lease_mutation("a restart counts as a long silence", LEASES, "holder_(parts_.loop.boot_time(),", "holder_(Deadline(),")
lease_mutation("a follower does not note when it heard its leader", LEASES, "if (term == core_.term()) holder_", "if (term == 0) holder_")
lease_mutation("a holder is removed", "raft/core/membership.cc", "has_unknown || holds_lease(member.id))", "has_unknown)")
lease_mutation("a holder of an older lease is removed", "raft/core/membership.cc", "lease_holders.has_unknown || ", "")
lease_mutation("a member that is to go renews its lease", "raft/core/membership.cc", "now < ban->second) return false;", "now < 1) return false;")
lease_mutation("the last member reads before it has applied the others' COMMITs", LEASES,
               "applied >= core_.committed_configuration_index()", "true")
lease_mutation("ReadIndex leaves out early commits", "raft/core/read_index.cc", "std::max(commit, stored_told)", "commit")
lease_mutation("two of five voters commit early", EARLY, "members.quorum() == 2", "members.quorum() >= 2")
lease_mutation("the leader announces what it has not stored", EARLY, "std::min(storage.durable_index(), peer.next - 1)", "peer.next - 1")
mutation("leases: a follower commits what it has not stored", EARLY,
         "std::min(leader_stored.index, storage.durable_index())", "std::min(leader_stored.index, log.last_index())")
mutation("leases: a standby commits early", EARLY, " && members.is_voter(id);", ";")
mutation("leases: an early commit during a change of the members", EARLY, " && configurations.newest_index() <= commit;", ";")
mutation("leases: an early commit of an earlier leader's entry", EARLY, " && log.term_at(index) == term)", ")")
mutation("leases: an early commit on an earlier leader's word", EARLY, "leader_stored.term != term || ", "")
mutation("leases: a COMMIT stops waiting before the leases end", "raft/node/node.cc",
         "Clock::now() + codec::kReadLeaseTime);", "Clock::now() + codec::kReadLeaseTime / 10);")

# --- write transactions without changes ---


def shortcut_mutation(name, file, *texts):
    mutation("shortcut: " + name, file, *texts, sim_group="SimUnchanged")


shortcut_mutation("a new leader writes while older leases last", "raft/pipeline/applier.cc", " || writable_term_ != gaining_->term", "")
shortcut_mutation("a leader waits for older leases only in its first term", "raft/pipeline/applier.cc",
                  "writable_term_ != gaining_->term", "writable_term_ == 0")
shortcut_mutation("writes are allowed before the older leases have ended", LEASES,
                  "had_older_leases && !grantor_->has_older_leases()", "had_older_leases")
shortcut_mutation("a lease confirms the locks of the first term", LEASES,
                  "  store_if_changed(published_.term,", "  if (published_.term.load() == 0) store_if_changed(published_.term,")
shortcut_mutation("every lease confirms writes", HOLDER, "grants_.front().confirms_writes ? valid_until_ : Deadline()", "valid_until_")
shortcut_mutation("version 0.37.0 is taken to wait for older leases", "raft/net/peer_version.cc", '"0.40.0") >= 0', '"0.37.0") >= 0')
shortcut_mutation("only the versions of voters count", LEASES,
                  "if (member.id == core_.self()) return true;", "if (member.id == core_.self() || member.role != MemberRole::kVoter) return true;")
shortcut_mutation("a silent voter is ignored", LEASES, "member.role != MemberRole::kVoter && member.id != holder", "member.id != holder")
shortcut_mutation("a silent standby turns it off", LEASES, "member.role != MemberRole::kVoter && member.id != holder", "false")
shortcut_mutation("a promise never ends", "vfs/access/lease_state.h", "boot_now < request_.held_until && ", "")
shortcut_mutation("a promise counts from its grant", "vfs/access/lease_state.cc",
                  "request_.sent_at + held;", "request_.sent_at + (now - asked_at_) + held;")
shortcut_mutation("the margin of a promise covers only one of two clocks", "vfs/access/lease_protocol.cc",
                  "(waited + kept_for) * 4 / 5", "(waited + kept_for) * 9 / 10")
shortcut_mutation("the margin of a promise omits the wait in the queue", "vfs/access/lease_protocol.cc",
                  "(waited + kept_for) * 4 / 5", "waited + kept_for * 4 / 5")
shortcut_mutation("the base is not compared with the server's tip", "vfs/access/lease_state.h", " && base == request_.tip", "")
shortcut_mutation("a promise outlasts a proposal that has timed out", "vfs/access/lease_state.h",
                  "{ request_.held_until = Deadline::min(); }", "{}")
shortcut_mutation("a proposal does not move the server's tip", "vfs/access/lease_state.cc", "  request_.tip = after;\n", "")
shortcut_mutation("an entry counts as released when it is committed", LEASES,
                  "published_.released, parts_.shared.releases.released()", "published_.released, core_.commit_index()")

# --- slow members ---
METER = "raft/reads/delay_meter.cc"


def slow_mutation(name, file, *texts):
    mutation("slow members: " + name, file, *texts, sim_group="SimSlowMembers")


slow_mutation("a slow member keeps its lease", GRANTOR, "  if (member.meter.is_slow()) return LeaseVerdict::kTooSlow;\n", "",
              "  if (member.meter.is_refused()) return LeaseVerdict::kRefused;\n", "")
slow_mutation("a delay that all members have is blamed on each", GRANTOR, "quickest_other == ascending.end() ?", "true ?")
mutation("slow members: jitter is no noise", METER, "std::max(kJittersOfNoise * jitter_, common_delay)", "common_delay")
mutation("slow members: a refused member stops reporting", HOLDER, "if (has_lease) refused_until_", "if (has_lease || is_too_slow_) refused_until_")
slow_mutation("stalls do not add up", METER, "  if (has_stall) kept_until = now + kStallMemory;\n", "")
slow_mutation("a member that returns its lease is not charged", METER, "if (times && times->is_late()) count", "if (times && false) count")
mutation("slow members: the majority's time does not count", "raft/reads/delay_meter.h", "delay - 2 * of_majority", "delay")
mutation("slow members: quick entries excuse any pause", METER, "std::min(margin, kLargestMargin)", "std::min(margin, 100 * kLargestMargin)")
mutation("slow members: an unfinished entry counts as punctual", METER, "if (times && times->is_late()) count", "if (times) count")
mutation("slow members: the leader's pause counts as a delay", GRANTOR, "if (was_paused) member", "if (was_paused && false) member")

# --- ReadIndex without a disk ---
READ_INDEX = "raft/core/read_index.cc"
mutation("ReadIndex: a silent holder is not awaited", READ_INDEX, "    round = std::min(round, peer.matched_round);\n", "")
mutation("ReadIndex: a restarted holder's answer counts", READ_INDEX, " || peer.stored_told_before_restart > commit", "")
mutation("ReadIndex: a holder's match is ignored", READ_INDEX, "peer.match > commit || ", "")
mutation("ReadIndex: a rejection counts", READ_INDEX, "peer.matched_round", "peer.acknowledged_round")
mutation("ReadIndex: an answer during a snapshot counts", "raft/core/replication.cc", "if (response.match != 0) peer.matched_round", "peer.matched_round")
mutation("ReadIndex: a vote check has a round of its own", "raft/core/membership.cc", "    begin_round();\n", "    reads.begin_round(commit);\n")
mutation("ReadIndex: a read waits for every announced entry", READ_INDEX, "commit, bounded_round())", "commit, 0)")
mutation("ReadIndex: a configuration is taken for a no-op", READ_INDEX, "  if (configurations.newest_index() > commit) return false;\n", "")
mutation("ReadIndex: a killed leader ignores what its followers have committed", READ_INDEX, "  if (commit < noop) adopt_heard_commit();\n", "")
mutation("ReadIndex: a lease or a lock is confirmed before the no-op", READ_INDEX, "reads.defer({0, id});", "reads.add({0, id});", sim_group="SimBarriers")
mutation("ReadIndex: a leader steps down although all other disks are full", "raft/core/leader.cc", " && !is_irreplaceable()", "", sim_group="SimBarriers")
mutation("ReadIndex: a leader falls silent although all disks are full", "raft/core/leader.cc", "  if (commit < noop) return false;\n", "",
         sim_group="SimBarriers")

# --- several databases ---
mutation("the replay ends at the stored commit index", "raft/recovery/member_files.cc",
         "is_in_log ? std::max(stored, held.index) : stored;", "is_in_log ? stored + 0 : stored;", sim_group="SimSeeds")
mutation("a file that is ahead of the log is served", "vfs/replica/withheld_databases.cc", "entry > oldest &&", "entry < oldest &&")
mutation("a copy that is ahead of the log is served", "vfs/replica/database_set_recovery.cc",
         "if (may_share) withheld_", "if (false && may_share) withheld_")

# --- a file that shrinks ---
mutation("a truncation is not synced", "vfs/file/database_file_checkpoint.cc",
         "  DQLITE_TRY(set_size(pages_bytes(next)));\n  return file->sync();", "  return set_size(pages_bytes(next));")
mutation("a recovery truncates a file whose journal may come back", "vfs/file/database_file_open.cc",
         "  DQLITE_TRY(remove_journal());  // a killed", "  // a killed")

# --- the supervisor of dqlite-run ---
SUPERVISOR = "extension/programs/run/supervisor/"
mutation("workers survive a killed supervisor", SUPERVISOR + "node_child.cc", "send_signal(-program.pid, SIGKILL);", "Status::ok();",
         process_test="test_fatal_signal_to_the_group_ends_the_workers_and_loses_nothing")
mutation("the node stops before the server of a script", SUPERVISOR + "leftovers.cc", "if (awaited.empty()) return true;", "return true;",
         process_test="test_server_of_a_script_shuts_down_before_the_node")
mutation("a calling script misses Ctrl-C", SUPERVISOR + "terminal.cc", "caller_group > 1 ?", "caller_group < 0 ?",
         process_test="test_ctrl_c_ends_the_calling_script")

# --- a leader whose process is replaced ---
RESUME = "raft/core/resume.cc"
mutation("a restarted leader campaigns before the others were heard", RESUME, " || !has_waited_for_others()", "")
mutation("returned entries may have any term", RESUME, "entry.id() != EntryId{++index, term}", "entry.index != ++index")
mutation("a node has left while a segment is being prepared", "raft/node/node.cc", "  if (!driver_.wait_log_closed(deadline)) return false;\n", "")

# --- elections ---
ELECTION = "raft/core/election.cc"
mutation("a vote is granted without a look at the candidate's log", ELECTION,
         "message.term == term && (up_to_date || consents_only) &&", "message.term == term &&")
mutation("a pre-vote is granted without a look at the candidate's log", ELECTION,
         "const bool granted = up_to_date && may_vote;", "const bool granted = may_vote;")
mutation("a second candidate of the term gets a vote, too", ELECTION,
         " &&\n                       (vote == message.from || (vote == 0 && leader == 0));\n  if (granted && vote == 0)",
         ";\n  if (granted && vote == 0)")
mutation("a member whose disk forgot entries votes", TESTIMONY,
         "!is_restored && !is_vote_suspended() && !lacks_committed", "!is_restored && !lacks_committed")
mutation("a member with a damaged log consents", TESTIMONY, " || (is_vote_suspended() && !may_consent && !loses_nothing)", "")
mutation("a member with a damaged log consents to a shorter one", TESTIMONY, " && !is_newer(former_end, candidate)", "")
mutation("a damaged member counts as repaired by an entry that it had before", ELECTION,
         "value_or(0) < vote_suspended_below) return;", "value_or(0) + 1 < vote_suspended_below) return;")
mutation("a damaged member stays in the term it took part in", "raft/recovery/damaged_log.cc",
         "RepairMarker marker{readable->highest_term() + 1,", "RepairMarker marker{readable->highest_term(),")
mutation("the vote is not stored", ELECTION,
         "    vote = message.from;\n    storage.set_hard_state({term, vote});", "    vote = message.from;")
mutation("the own vote counts before it is durable", ELECTION,
         "    if (storage.durable_hard_state() != HardState{term, options.self}) return;\n", "")
mutation("votes are asked for before the own one is durable", ELECTION,
         "    answer(member.id, term, 0,\n           VoteRequest{", "    send(member.id, term,\n           VoteRequest{")
mutation("a rejected pre-vote does not tell the voter's own term", ELECTION,
         "granted ? message.term : term, 0,", "message.term, 0,")
mutation("answers to an older pre-vote count", ELECTION,
         "role == Role::kPreCandidate && message.term == (response.granted ? term + 1 : term);",
         "role == Role::kPreCandidate;")
mutation("answers to an older campaign count", ELECTION,
         "role != Role::kCandidate || message.term != term", "role != Role::kCandidate")
mutation("a voter with a live leader votes", ELECTION,
         "const bool withheld = !request.transfer && hears_leader() &&", "const bool withheld = false &&")
mutation("a voter withholds its vote from the target of a transfer", ELECTION,
         "const bool withheld = !request.transfer && hears_leader() &&", "const bool withheld = hears_leader() &&")
mutation("the old leader votes again in a transfer", ELECTION,
         " &&\n                       (vote == message.from ||",
         " &&\n                       (request.transfer || vote == message.from ||")
mutation("a member campaigns while its disk is behind", ELECTION, " && !installing && storage.is_idle()", " && !installing")
mutation("a member campaigns while it installs a snapshot", ELECTION,
         " && !installing && storage.is_idle()", " && storage.is_idle()")
mutation("one that may not campaign does", ELECTION, "is_member && may_campaign &&", "is_member &&")
mutation("a removed member's request for a vote is answered", ELECTION, "was_removed(message.from) || is_restored", "is_restored")
mutation("a campaign without pre-vote", ELECTION,
         "  if (may_campaign_now()) return campaign_pre_vote();", "  if (may_campaign_now()) return campaign(false);")

# --- a leader, and what is committed ---
LEADER = "raft/core/leader.cc"
mutation("an entry of an old term is committed by count", LEADER,
         "agreed <= commit || log.term_at(agreed) != term", "agreed <= commit")
mutation("the leader counts its own entry before it is durable", LEADER,
         "storage.durable_index()\n                      : peer == peers.end()",
         "log.last_index()\n                      : peer == peers.end()")
mutation("what is not durable here is applied", "raft/core/core.cc",
         "const Index ready = std::min(commit, storage.durable_index());", "const Index ready = commit;")
mutation("a learner counts in the commit's majority", LEADER, "    if (member.role != MemberRole::kVoter) continue;\n", "")
mutation("isolation: a leader commits without a majority", LEADER, "matches[configuration().quorum() - 1]", "matches[0]",
         process_test="test_isolation_under_kills_pauses_and_partitions")
mutation("a leader with a hung disk goes on", LEADER, "return since && now", "return since && false && now")
mutation("a leader without a majority goes on", LEADER, "if (!alive || (is_stalled()", "if ((void)alive, (is_stalled()")
mutation("a leader that removed itself goes on", LEADER, "  if (changes_members) sync_peers();\n  leave_if_removed();",
         "  if (changes_members) sync_peers();")
mutation("one that was removed gets what comes before the next tick", LEADER, "  if (changes_members) sync_peers();\n", "")
mutation("a leader steps down before its own removal is committed", LEADER,
         "configurations.newest_index() > commit || configuration()", "configuration()")

# --- a follower ---
FOLLOWER = "raft/core/follower.cc"
mutation("a follower commits what the leader has not shown", FOLLOWER,
         "commit_to(std::min(request.commit, end));", "commit_to(std::min(request.commit, log.last_index()));")
mutation("a committed suffix is truncated", FOLLOWER,
         "  return id.index <= commit && log.term_at", "  return false && id.index <= commit && log.term_at",
         "if (id.index > commit && !log.holds(id)) break;", "if (!log.holds(id)) break;")
mutation("entries with a gap are accepted", FOLLOWER, "entry.index != previous.index + 1 || ", "")
mutation("entries are accepted behind another entry than the leader's", FOLLOWER,
         "  if (request.previous.index > commit && !log.holds(request.previous)) return reject_append(from, request);\n", "")
mutation("everything behind the leader's entries is cut, though it is the leader's", FOLLOWER,
         "  if (fresh < request.entries.size() && !append_as_follower(request.entries, fresh)) return;",
         "  if (end < log.last_index() && end > commit && end > 0) {\n    log.truncate_from(end + 1);\n"
         "    storage.truncate_from(end + 1);\n  }\n"
         "  if (fresh < request.entries.size() && !append_as_follower(request.entries, fresh)) return;")
mutation("entries are acknowledged before they are durable", FOLLOWER,
         "  answer(from, term, match,\n         AppendResponse{.match = match, .last = log.last_index(), .read_round",
         "  answer(from, term, 0,\n         AppendResponse{.match = match, .last = log.last_index(), .read_round")
mutation("a configuration stays when its entry is truncated", FOLLOWER,
         "    if (configurations.truncate_from(entries[first].index)) set_configuration_changed();\n", "")
mutation("entries are taken while a snapshot is installed", FOLLOWER, "  if (installing) {", "  if (installing && now == 0) {")
mutation("an old snapshot replaces the log", FOLLOWER,
         "if (chunk.last.index <= commit || log.holds(chunk.last)) {", "if (log.holds(chunk.last)) {")
mutation("a snapshot that the log holds replaces it", FOLLOWER,
         "if (chunk.last.index <= commit || log.holds(chunk.last)) {", "if (chunk.last.index <= commit) {")
mutation("a snapshot is installed over entries on their way to the disk", FOLLOWER,
         "if (!held_chunk || storage.changes_log()) return;", "if (!held_chunk) return;")
mutation("two leaders of one term are followed", FOLLOWER,
         "role == Role::kLeader || (leader != 0 && leader != from)", "role == Role::kLeader")

# --- what waits for the disk ---
QUEUE = "raft/core/storage_queue.cc"
mutation("a late completion counts for entries that replaced the written ones", QUEUE,
         "  for (Written& written : written_) written.durable_to = std::min(written.durable_to, tail_);\n", "")
mutation("an answer does not wait for term and vote", QUEUE,
         "index <= durable_index_ && hard_state_ == durable_hard_state_", "index <= durable_index_")
mutation("a write calls committed what the next one removes", QUEUE,
         "    if (persist->truncate_from != 0) commit = std::min(commit, persist->truncate_from - 1);\n", "")
mutation("a truncation joins the write before it", QUEUE,
         "if (!queued_.empty() && (!queued_.back().entries.empty() || queued_.back().truncate_from != 0)) {",
         "if (queued_.size() > 1000) {")

# --- membership ---
MEMBERSHIP = "raft/core/membership.cc"
mutation("the membership changes before the leader's term has a commit", MEMBERSHIP, "  if (commit < noop) {", "  if (noop == 0) {")
mutation("two changes of the membership at once", MEMBERSHIP,
         "  if (configurations.newest_index() > commit) {", "  if (configurations.newest_index() > log.last_index()) {")
mutation("a member votes before it has caught up", MEMBERSHIP,
         "!member.promote || !is_caught_up(member.id)) continue;", "!member.promote) continue;")
mutation("the membership changes during a transfer", MEMBERSHIP, "  if (transfer) {", "  if (transfer && now == 0) {")

# --- the only vote ---
MEMBERSHIP_HANDLER = "raft/membership/membership_handler.cc"
mutation("a transfer returns while the former leader votes", MEMBERSHIP_HANDLER, "second_voter == 0 && !is_demoting", "!is_demoting",
         sim_group="SimOnlyVote")
mutation("the only vote moves to a replica", MEMBERSHIP_HANDLER, "has_only_vote && may_vote &&", "(has_only_vote || may_vote) &&", sim_group="SimOnlyVote")
mutation("the only vote is shared with a dead standby", MEMBERSHIP, "if (!majority_answers(next, id)) return Status(", "if (id == 0) return Status(",
         sim_group="SimOnlyVote")
mutation("a move of the only vote keeps a pinned role", MEMBERSHIP, "    member.pinned = false;\n    member.promote = true;", "    member.promote = true;",
         sim_group="SimOnlyVote")
mutation("a move of the only vote is not marked", MEMBERSHIP, "    member.pinned = false;\n    member.promote = true;", "    member.pinned = false;",
         sim_group="SimOnlyVote")
mutation("one of two voters loses its vote", "raft/core/role_policy.cc", "member.promote && !member.pinned", "!member.pinned")

# --- replicas, and votes that return ---
REPLICAS = "raft/membership/replicas.cc"
ROLE_POLICY = "raft/core/role_policy.cc"
mutation("a replica is promoted when it joins", MEMBERSHIP, "!pinned && wants_voter()", "wants_voter()", sim_group="SimSeeds")
mutation("a promoted replica is removed for its silence", REPLICAS, "may_expire(*member, record.settings)", "record.settings.remove_after_ms != 0",
         sim_group="SimReplica")
mutation("the silences of a replica add up", REPLICAS, "std::exchange(next.silent_ms, 0) != 0", "next.silent_ms != 0", sim_group="SimReplica")
mutation("the records of replicas are not stored", REPLICAS, "  if (!std::exchange(needs_store_, false)) return;", "  if (!records_.empty()) return;",
         sim_group="SimReplica")
mutation("the records of replicas are not exchanged", "raft/membership/peer_links.cc", "report().starts, replicas};",
         "report().starts, {replicas.end(), replicas.end()}};", sim_group="SimReplica")
mutation("a promoted replica loses its vote by a restart", "raft/membership/role_manager.cc", "is_standby && member.pinned;", "false;",
         sim_group="SimReplica")
mutation("a vote moves to an equal member", ROLE_POLICY, "then.cost(standby) < then.cost(*worst)", "then.cost(standby) <= then.cost(*worst)")
mutation("a vote moves to a member that cannot lead", ROLE_POLICY, " && !each.has_trouble", "")

# --- proposals, transfers, reads ---
PROPOSALS = "raft/core/proposals.cc"
mutation("proposals are taken during a transfer", PROPOSALS, "  if (transfer) {", "  if (transfer && now == 0) {")
mutation("a proposal is appended whatever it stands on", PROPOSALS,
         "return append_precondition.check(proposal.bases, log);", "return Status::ok();")
mutation("a proposal of another term is appended", PROPOSALS, "proposal.term != 0 && proposal.term != term", "proposal.term > term")
mutation("proposals without a limit", PROPOSALS,
         "uncommitted_bytes > 0 && uncommitted_bytes + size > options", "uncommitted_bytes > SIZE_MAX / 2 && size > options")
TRANSFER = "raft/core/transfer.cc"
mutation("leadership goes to one that lacks entries", TRANSFER,
         "peer != peers.end() && peer->second.match == log.last_index()", "peer != peers.end()")
mutation("a leader that commits nothing goes on for ever", "raft/core/leader.cc", " || (is_stalled() && !is_irreplaceable())", "")
mutation("the second member votes alone", "raft/core/membership.cc", "(!would_be_second() || promise_another_vote(next, 0))",
         "true")
mutation("the keeper gives the second member its vote alone", "raft/core/role_policy.cc",
         "voters() == 1 && targets_.voters > 2 ? 2 : 1", "1")
mutation("a standby believes in a leader that is gone", "raft/core/election.cc",
         "if (leader != 0) become_follower(term, 0);", "")
mutation("a transfer never ends", TRANSFER, "static_cast<uint64_t>(options.election_ticks)) return;",
         "static_cast<uint64_t>(options.election_ticks) * 1000) return;")
mutation("leadership goes to one that would not lead", TRANSFER, " || peer.cannot_lead) continue;", ") continue;")
mutation("leadership goes again to one that did not take it", TRANSFER, "  if (one.failed_transfers != other.failed_transfers)",
         "  if (false)")
mutation("leadership goes to one that does not vote", TRANSFER, "  if (!configuration().is_voter(target)) {", "  if (false) {")
mutation("a read is answered before the leader's term has a commit", "raft/core/read_index.cc",
         "if (knows_newest_commit()) begin_round();", "begin_round();")
mutation("a read begins no round of its own", "raft/core/reads.cc", "  round_++;\n", "  round_ = 1;\n")
mutation("any answer confirms a read", "raft/core/replication.cc",
         "std::max(peer.acknowledged_round, response.read_round);", "reads.round();")
mutation("a standby confirms a read", "raft/core/read_index.cc", "    if (member.role != MemberRole::kVoter) continue;\n", "")
mutation("isolation: a deposed leader confirms its reads alone", "raft/core/read_index.cc", "rounds[configuration().quorum() - 1]", "rounds[0]",
         process_test="test_isolation_under_kills_pauses_and_partitions")
ASKED = "raft/core/reads"
mutation("the answer to an old question serves a new read", ASKED + ".cc", "position + 1);", "UINT64_MAX);")
mutation("questions are numbered from 1 in every life", ASKED + ".h", "first_number_(first_number)", "first_number_(first_number ? 1 : 1)")
mutation("a member that does not lead confirms reads", "raft/core/read_index.cc",
         "  if (role != Role::kLeader || configuration().find(message.from) == nullptr) return;\n"
         "  reads.add({message.from, request.number});",
         "  if (role != Role::kLeader) return send(message.from, term, ReadResponse{request.number, commit});\n"
         "  reads.add({message.from, request.number});")

# --- replication ---
REPLICATION = "raft/core/replication.cc"
mutation("one that was removed gets what came after", REPLICATION, "return peer.leaving ? peer.leaving->last : log.last_index();",
         "return log.last_index();")
mutation("the window to a follower has no end", REPLICATION,
         "return peer.inflights.count() >= options.max_inflight_messages ||", "return")
mutation("a window that was lost whole is never noticed", LEADER, "        send_entries(id, peer, {});\n", "")
mutation("a late refusal moves the probe", "raft/core/progress.cc", "  if (refused != next - 1) return false;\n", "")
mutation("a snapshot goes to one that is down", REPLICATION, "if (is_in_contact(peer) && !peer.leaving)", "if (!peer.leaving)")
mutation("an unreadable log is asked at once again", REPLICATION, "peer.reading || now < peer.read_again_at", "peer.reading")
mutation("an acknowledgement beyond the log's end is believed", REPLICATION,
         "!response.rejected && response.match > log.last_index()", "false")

# --- the log on disk ---
RECOVERY = "raft/log/recovery.cc"
mutation("a torn batch is taken for damage", RECOVERY,
         "evidence.batch > replay_.expected_batch()", "evidence.batch >= replay_.expected_batch()")
mutation("damage is taken for a torn tail", RECOVERY, "  if (evidence.batch > replay_.expected_batch()) {", "  if (false) {")
mutation("a lost committed entry is taken for a torn tail", RECOVERY, "  if (commit >= replay_.next_index()) {", "  if (false) {")
mutation("recovery does not sync what it found", RECOVERY, "  return segment.file->sync();", "  return Status::ok();")
mutation("recovery does not write the last batch again", RECOVERY,
         "uint64_t keep_until = holds_last ? last.end : kSegmentHeaderBytes;", "uint64_t keep_until = kSegmentHeaderBytes;",
         "write_again(segment, holds_last ? last.begin : keep_until, keep_until, zero_until)",
         "write_again(segment, replay_.accepted_end(), keep_until, zero_until)")
mutation("what was cut is left behind the end", RECOVERY,
         "uint64_t zero_until = i == active ? dirty_ends_[segment.sequence] : keep_until;", "uint64_t zero_until = keep_until;")
REPLAY = "raft/log/replay.cc"
mutation("a record's predecessor is not compared", REPLAY,
         "  if (at.has_previous && record.previous != at.previous) return false;\n", "")
mutation("a record's batch is not compared", REPLAY, "  if (record.batch != expected_batch_) return false;\n", "")
mutation("a payload's checksum is not compared", REPLAY, "return running == record.payload_checksum;", "return true;")
mutation("a record of an unknown type is skipped", REPLAY, "  if (!is_known(record.type) ||", "  if (")
mutation("a truncated configuration is told at the start", REPLAY,
         "        configurations_.pop_back();", "        break;")
APPEND = "raft/log/log_append.cc"
mutation("a batch tells the commit of its own entries", APPEND,
         "std::min(commit_known, durable)", "commit_known")
mutation("a batch tells the commit of what a later part replaces", APPEND,
         "    if (record.type == RecordType::kTruncate) durable = std::min(durable, record.index - 1);\n", "")
mutation("a failed write does not poison the log", APPEND,
         'return status ? status : poison(status.in("writing the Raft log"));', "return status;")
mutation("an append that found no space begins anew", APPEND, "  if (state_->unfinished) return state_->write_unfinished(call);\n", "")
mutation("term and vote are not saved", APPEND,
         "if (Status status = save_hard_state(*work.hard_state); !status) {", "if (Status status; !status) {")
mutation("the log takes a vote back", APPEND,
         "wanted.term < newest.term || (wanted.term == newest.term && newest.vote != 0)", "wanted.term < newest.term")
mutation("the log truncates what is committed", APPEND, "    if (persist.truncate_from <= work.committed) {", "    if (false) {")
mutation("a segment's name is not synced before its first record", APPEND,
         "Status synced = disk.sync_directory(directory);", "Status synced;")
WRITER = "raft/log/log_append.cc"
mutation("a failed sync is tried again", WRITER,
         "    if (flushed_ == position_.offset) return segment_.file->append_synced(flushed_, buffer_);",
         "    if (flushed_ == position_.offset) {\n"
         "      Status once = segment_.file->append_synced(flushed_, buffer_);\n"
         "      return once ? once : segment_.file->append_synced(flushed_, buffer_);\n    }")
mutation("a batch is not synced", WRITER, "return segment_.file->append_synced(flushed_, buffer_);",
         "return segment_.file->write(flushed_, buffer_);")
mutation("term and vote go over their newest copy", "raft/log/state_file.cc", "int slot = 1 - newest_;", "int slot = newest_;")
mutation("term and vote are not synced", "raft/log/state_file.cc", "  return slots_[slot].file->sync();", "  return Status::ok();")
mutation("with one bad copy of term and vote the older one counts silently", "raft/log/state_file.cc",
         "  if (!contents[0] && !contents[1]) {", "  if (!contents[0] && !contents[1]) return false;\n  if (false) {")

# --- the node ---
mutation("a promise leaves before its write is durable", "raft/node/member_runtime.cc",
         "  outstanding_.push_back({persist.token, std::move(persist.after)});",
         "  for (const Message& message : persist.after) services_.network.send(message);\n"
         "  outstanding_.push_back({persist.token, {}});")
mutation("a member that doubts its copy campaigns", "raft/node/member_runtime.cc",
         " && departures_.may_campaign() && fitness_.may_campaign());", ");")
mutation("a leader that doubts its copy goes on", "raft/node/member_runtime.cc",
         "\n  if (core_.role() == Role::kLeader && fitness_.begin_hand_over()) membership_handler_.hand_over();", "")
mutation("where all doubt their copies nobody ever leads", "raft/pipeline/progress_monitor.cc",
         "unled_ticks_ > kLongestWithoutLeader * election_ticks_", "unled_ticks_ > kLongestWithoutLeader * election_ticks_ * 1000000")
mutation("a question to a member is asked only once", "raft/pipeline/state_queries.cc",
         "    } else if (!is_given_up && ++ask.ticks % kRepeatTicks == 0) {", "    } else if (ask.ticks < 0) {")
mutation("the log writer tells that it is done before it is", "raft/pipeline/log_writer.cc",
         "  Status written = log_->append(batch_);",
         "  durable_token_.store(batch_.back().token, std::memory_order_release);\n  events_.progressed();\n"
         "  Status written = log_->append(batch_);")
mutation("the log writer goes on after a failure", "raft/pipeline/log_writer.cc",
         "  has_failed_ = true;\n  events_.failed(written);\n  executor_->close();",
         "  events_.failed(written);\n  batch_.clear();")
mutation("a full disk is taken for a failure", "raft/pipeline/log_writer.cc", "written.code() == Code::kFull && !closing_.load()", "false")
mutation("another leader's entry is taken for the own proposal", "raft/pipeline/applier.cc",
         "    const bool is_it = id == entry.id();", "    const bool is_it = id.index == entry.index;")
mutation("what was overwritten certainly has no effect", "raft/pipeline/applier.cc",
         "  overwritten_.insert(overwritten_.end(), first, pending_.end());",
         "  for (auto each = first; each != pending_.end(); ++each) drop(each->second, {Code::kNotCommitted, \"gone\"});")
mutation("what was overwritten waits for its own place in the log", "raft/pipeline/applier.cc", "id.index <= entry.index || id.term < entry.term;",
         "id.index <= entry.index;")
mutation("an entry behind a gap is applied", "raft/pipeline/applier.cc", "  if (entry.index != applied_ + 1) {", "  if (false) {")
mutation("leadership is gained before the term's no-op is applied", "raft/pipeline/applier.cc",
         " || applied_ < gaining_->noop", "")
ROLL_CALL = "raft/membership/quorum_probe.cc"
mutation("a member goes on alone while a majority answers", ROLL_CALL,
         "if (!others || answering.members.size() < configuration.quorum()) return", "return")
mutation("a member goes on alone beside a leader that it hears", ROLL_CALL, "    if (!is_heard) continue;", "    if (!is_heard || true) continue;")
mutation("a member that refuses this one does not answer", ROLL_CALL, "return refuses || network_.answers", "return (refuses && false) || network_.answers")
mutation("a roll is over with the first look", ROLL_CALL, "ticks_ >= kTimeout * election_ticks_;", "ticks_ >= election_ticks_;")
mutation("only the newest configuration is asked for a majority", ROLL_CALL,
         "  if (judged) judged = judge_voters(core_.committed_configuration());\n", "")
mutation("a member that goes on alone stays in its term", "raft/core/membership.cc", "become_follower(term + 1, 0);", "become_follower(term, 0);")
mutation("a member that goes on alone gives up its tail", "raft/core/membership.cc",
         "  become_follower(term + 1, 0);\n",
         "  if (log.last_index() > commit) {\n    log.truncate_from(commit + 1);\n    storage.truncate_from(commit + 1);\n  }\n"
         "  become_follower(term + 1, 0);\n")
LONE = "raft/recovery/force_new_cluster.cc"
mutation("a log that becomes one member's alone stays in its term", LONE, "held.term}) + 1;", "held.term});")
mutation("a damaged log that goes on alone is in a term that it was in before", LONE, "(*log)->highest_term() + 1;", "0;",
         "std::max({log.hard_state().term, log.highest_term(), held.term}) + 1;", "log.hard_state().term + 1;")
mutation("new entries lie below what the databases hold", LONE, "  if (is_beyond(log, held)) {", "  if (false && is_beyond(log, held)) {")
mutation("the end of a decision comes before the log says so", LONE,
         "    Status appended = append_configuration(*log, file, options, state_machine.newest_held());",
         "    Status appended = end_new_cluster(file);\n"
         "    if (appended) appended = append_configuration(*log, file, options, state_machine.newest_held());")
mutation("the old cluster's id is forgotten with its segments in the log", LONE,
         "  identity.former_clusters.push_back(identity.cluster_id);\n", "")
mutation("a moved directory that is alone leads", "raft/recovery/member_files.cc", "!file.was_copied()) return files;", "true) return files;")
mutation("links to the old cluster stay", "raft/node/member_runtime.cc", "  drop_links();\n  // Members", "  // Members")
GREETER = "raft/membership/handshake_policy.cc"
mutation("a member of another cluster is welcome", GREETER,
         "if (hello.cluster_id == identity_.cluster_id) return Status::ok();", "return Status::ok();")
mutation("another directory may take a member's id", GREETER, "member != nullptr && member->instance != hello.instance", "member == nullptr && false")
mutation("a directory restored from a backup is welcome", GREETER, "hello.boot_counter < known.counter || is_other_process", "is_other_process")
mutation("two copies of one directory are welcome", GREETER, "hello.boot_counter < known.counter || is_other_process", "hello.boot_counter < known.counter")
mutation("a copy of a running node's directory is welcome", GREETER, "if (runs_elsewhere(hello)) {", "if (false) {")
mutation("what others know of a member's starts is not believed", GREETER,
         "((is_newer || names_it) && (from_leader", "(names_it && (from_leader")
mutation("where others heard that a member is now is not believed", GREETER, "if (says_where || (", "if ((")
mutation("a process that another one has replaced goes on", GREETER, "if (!from_leader || !is_older_than({start.counter, start.nonce})) continue;", "continue;")
RECEIVER = "raft/pipeline/snapshot_receiver.cc"
mutation("a broken piece of a snapshot is stored", RECEIVER,
         "codec::checksum(*chunk.data) == chunk.data_checksum &&", "")
mutation("a snapshot is installed whatever its checksum", RECEIVER,
         "stream.taken != stream.total || stream.chain != chunk.total_checksum", "stream.taken != stream.total")
mutation("a piece out of order is stored", RECEIVER, "chunk.offset == stream_->taken && !stream_->whole", "!stream_->whole")
SENDER = "raft/pipeline/snapshot_sender.cc"
mutation("a deposed leader sends snapshot pieces", SENDER,
         "core_.role() == Role::kLeader && core_.term() == stream.term", "stream.term != 0")
mutation("a lost piece of a snapshot is not sent again", SENDER,
         "    stream.next =\n        stream.acknowledged < stream.total ? stream.acknowledged : begin_of_last_piece(stream.total);\n", "")

# --- faults of Raft that a check notices before any data is wrong; each comment names a test for the fault below it ---
# MemberRuntime.an_acknowledgement_leaves_when_the_log_writer_is_done_and_not_before
mutation("checks: a follower does not store its new term", ELECTION,
         "    vote = 0;\n    storage.set_hard_state({term, vote});", "    vote = 0;", by_check=True)
# Log.a_batch_that_crosses_segments_is_read_back_whole
mutation("checks: a new segment has the wrong first batch", APPEND, "next_batch + i + 1;", "next_batch + i;", by_check=True)
# MemberRuntime.A1_a_proposal_that_the_next_leader_cut_off_at_once_hides_none_of_a_later_term
mutation("checks: the state machine is not told of a lost leadership", "raft/node/member_runtime.cc",
         "  services_.applier.change_leadership(event);", "  if (event.gained) services_.applier.change_leadership(event);", by_check=True)
# SimBarriers.F7_a_leader_without_a_committed_noop_answers_barriers_and_grants_no_lease
mutation("checks: a read lease is granted before the no-op is committed", "raft/node/member_runtime.cc",
         "begin_read(std::move(done), core_.term());", "begin_read(std::move(done));", sim_group="SimBarriers", by_check=True)
# LeaseGrantor.only_a_request_renews_a_lease
mutation("checks: a member may be removed before its read lease ends", GRANTOR,
         "std::max(known.holds_until, now + codec::kReadLeaseTime)", "now + codec::kReadLeaseTime / 2", by_check=True)

# --- large transactions ---
STAGE = "vfs/commit/transaction_stage.cc"
SET = "vfs/replica/database_set.cc"
LOG_APPLIER = "vfs/replica/log_applier.cc"
PARTS = "vfs/commit/committer_proposals.cc"
mutation("the log may lose parts of a set that is open", LOG_APPLIER,
         "return retention_point && retention_point->index < applied.index ? *retention_point : applied;", "return applied;")
mutation("a snapshot passes the first part of a set that is open", "vfs/replica/snapshot.cc",
         "last = storage.applier().transaction_boundary();", "last = storage.applier().applied_point();")
mutation("parts outlive the term of their leader", STAGE, "return set.term < term;", "return set.term + 100 < term;")
mutation("parts outlive a snapshot", LOG_APPLIER,
         "  stage_.clear();\n", "")
mutation("an abort is passed over", LOG_APPLIER, "TransactionAbort& command) {\n  stage_.end(command.set);\n", "TransactionAbort& command) {\n")
mutation("parts outlive another change of their database", LOG_APPLIER,
         "stage_.end_sets_of(change.database);\n}", ";\n}")
mutation("a closing entry takes what parts there are", STAGE, "if (count != transaction.fragment_count) {", "if (count == 0) {")
mutation("a part that is missing is not noticed by the next", STAGE, "if (part.number != set.count + 1) {", "if (false) {")
mutation("pages of a set may go back", STAGE, "if (first_page <= change.last_page) {", "if (false) {")
mutation("a part is not checked before the close", STAGE,
         "return status ? check_checksum_after(database, part.change, index, change.checksum) : status;", "return status;")
mutation("parts of what is in the file are staged", LOG_APPLIER,
         " && index > database->committed().mark.index &&", " &&")
mutation("a node whose disk is full stops at once", STAGE, "while (status.code() == Code::kFull && !is_cancelled_())", "if (false)")
mutation("a node that ends goes on waiting for space", STAGE, " && !is_cancelled_()", "")
mutation("an old set that is given up takes newer ones with it", PARTS, "set.second.term < write_term", "set.second.term != write_term")
mutation("no space is left for the checkpoint of parts", "vfs/replica/checkpointer.cc", "applier_.staged_bytes() + ", "")
mutation("the closing entry is proposed before the parts are applied", PARTS,
         "    DQLITE_TRY(sender.finish());\n", "")
mutation("a set that fails is not aborted", PARTS, "    if (set_ != 0) committer_.give_up(set_);\n", "")
mutation("a set whose closing entry is refused is not aborted", "vfs/commit/committer.cc",
         "  if (pending->closed_set != 0) give_up(pending->closed_set);\n", "")
mutation("an abort that is refused is not tried again", LOG_APPLIER,
         "  if (!stage_.empty()) replication_.committer().retry_aborts(leadership_.write_term());\n", "")
mutation("a part of unknown fate makes COMMIT one of unknown fate", "vfs/commit/committer.cc",
         "if (unknown && !pending.is_of_set) {", "if (unknown) {")
mutation("a spilled page is not checked when it is read", "vfs/pages/spill_file.cc",
         "if (got == out.size() && codec::page_hash(page_number, out) == hashes_[slot]) return", "if (got == out.size()) return")
mutation("a spill file keeps its name", "vfs/pages/spill_file.cc",
         "    DQLITE_TRY(files.remove(path));\n    return std::shared_ptr", "    return std::shared_ptr")
mutation("what a crash left of spill files stays", "vfs/pages/spill_file.cc",
         "    DQLITE_TRY(files.remove(path.append(\"/\").append(name)));\n", "")
mutation("a copy that differs is served", "vfs/database/database.cc", "  is_quarantined_ = true;\n", "")
mutation("a lent state changes with the file", "vfs/database/state_reader.cc", "  database.readers().add(reader_);\n", "")
mutation("a transaction has no limit", "vfs/sqlite/pending_write.cc",
         "(uint64_t{header.slot} + 1) * image.size() > settings_.options().max_transaction_mb << 20", "false")
mutation("a checkpoint does not wait for a reader that would need too many old pages",
         "vfs/database/checkpoint_planner.cc", "if (!plan.older_connection ||", "if (true ||")
mutation("a checkpoint that waits for readers goes further each time", "vfs/database/checkpoint_planner.cc",
         "postponed_index_ = plan.target.index;", "")
mutation("old pages for a snapshot take any memory", "vfs/file/file_versions.cc",
         "file_->page_list(memory_limit() - std::min(memory_limit(), kept_bytes()))", "file_->page_list(SIZE_MAX)")

# --- commits under way ---
TIP = "vfs/database/database.cc"
LOCAL_SNAPSHOT = "vfs/access/local_snapshot.cc"
MEMORY_WAL = "vfs/pages/memory_wal.cc"
COMMITTER = "vfs/commit/committer.cc"
COMMIT = "vfs/sqlite/commit_group.cc"
CONNECTION = "vfs/sqlite/connection.cc"
UPGRADE = "vfs/sqlite/snapshot_upgrade.cc"
WRITE = "vfs/sqlite/pending_write.cc"
mutation("a transaction of an old term gets on the tip", TIP,
         "term.load() != mark.term || !is_same_commit", "!is_same_commit")
mutation("a transaction gets on a tip that it does not stand on", TIP,
         "term.load() != mark.term || !is_same_commit(base, wal_.tip())", "term.load() != mark.term")
mutation("what comes in place of withdrawn frames has their epoch", TIP,
         "forget_discarded() {\n  epoch_++;\n", "forget_discarded() {\n")
mutation("a reader of withdrawn frames goes on with those in their place", "vfs/database/reader_set.cc",
         "if (reader->active && reader->sequence > last)", "if (false)")
mutation("a writer stands on a schema that may be withdrawn", LOCAL_SNAPSHOT, "return !wal.has_proposed_schema();", "return (void)wal, true;")
mutation("what was read counts as committed when it is withdrawn", LOCAL_SNAPSHOT,
         "is_lost) >= reader_.sequence;", "is_lost) >= reader_.sequence || is_lost;")
mutation("the newest proposal is committed in place of the oldest", MEMORY_WAL,
         "CommitMark& oldest = marks_[marks_.size() - proposed_];", "CommitMark& oldest = marks_.back();")
mutation("below a withdrawn page is the file's, whatever was committed since", MEMORY_WAL,
         "      newest_frames_.change(frame.image.number, frame.sequence);\n", "")
mutation("what a long reader sees is dropped", MEMORY_WAL,
         "return sight.from < frame.sequence && frame.sequence <= sight.to && sight.to < frame.replaced;", "return false;")
mutation("a withdrawn commit still cuts the database off", MEMORY_WAL,
         "  std::erase_if(shrinks_, [last](const CommitMark& shrink) { return shrink.sequence > last; });\n", "")
mutation("frames are published over another entry than they stand on", COMMITTER,
         "if (part.database->is_newest(part.base.mark)) continue;", "continue;")
mutation("a refused proposal stays on the tip", COMMITTER, "  discard(*pending, id);\n", "")
mutation("the outcomes that a snapshot hides count as refusals", COMMITTER, "outcome(*pending, true, reason)", "outcome(*pending, false, reason)")
mutation("the next writer waits for the commit of the one before", COMMITTER,
         "  }\n  DQLITE_TRY(wait(*pending, deadline));\n  for",
         "  DQLITE_TRY(wait(*pending, deadline));\n  }\n  for")
mutation("of two databases one keeps what the other did not take", PARTS,
         "      discard(*pending, id);\n      return part.database->is_dropped()", "      return part.database->is_dropped()")
mutation("a database that was locked in an old term counts as locked", "vfs/access/host_access.cc",
         "    is_stale |= part.grant.term != term;\n", "")
mutation("a snapshot moves beside an older one of another database", CONNECTION, "!sibling->sees_tip()", "false")
mutation("a transaction on an older snapshot may write page 1", UPGRADE, "frame.number == 1 ||", "")
mutation("a transaction stays on its snapshot although the schema has changed", UPGRADE, "differs_only_in_allocation(view_.page1(), **now)", "true")
mutation("isolation: the first write is not validated", UPGRADE, "  if (changes.in_other_pages) return false;\n", "",
         process_test="test_overtaken_writers_are_serializable")
mutation("isolation: COMMIT does not validate the reads", CONNECTION, "sibling->upgrade_.has_read_conflict()", "false",
         process_test="test_overtaken_writers_are_serializable")
mutation("COMMIT validates only the database that has changes", CONNECTION, "if (!sibling->is_writing(handle())) continue;",
         "if (sibling != this) continue;")
mutation("isolation: an unchanged first database is not validated", CONNECTION, "    sibling->write_.begin_commit();\n", "",
         process_test="test_B14_transactions_that_each_read_what_the_other_changes_are_serializable")
mutation("a COMMIT without changes is not validated", CONNECTION, "if (upgrade_.has_read_conflict() && !follows", "if (false && !follows")
mutation("an open statement keeps an older snapshot beyond its COMMIT", UPGRADE, "return keeps_snapshot ||", "return (keeps_snapshot && false) ||")
mutation("a transaction stays on its snapshot behind a plain database", CONNECTION,
         "return follows_foreign_database(handle(), write_of, write_) ?", "return false ?")
mutation("a transaction on an older snapshot commits its own size", WRITE,
         "transaction_.tip ? base().mark.page_count : transaction_.page_count", "transaction_.page_count")
mutation("a writer builds on an overdue proposal", "vfs/access/host_access.cc", "if (replication_.committer().has_overdue(database_) &&", "if (false &&")
mutation("a fetched page does not count as read", "vfs/sqlite/wal_view.cc",
         "  cached_pages_.add(page_number);\n  return fetched_", "  return fetched_")
mutation("an old snapshot fetches pages of a later checkpoint", "vfs/file/file_versions.cc",
         "return version.is_replaced_.load(std::memory_order_relaxed) ? nullptr : page;", "return (void)version, page;")
mutation("an elected follower keeps what it has asked of itself", "vfs/sharing/lease_session.cc", "  leased.writer.cancel_lease();\n", "")
mutation("what was only read of another database may vanish", COMMIT,
         "if (write->view().wait_until_committed(timeout_ms_)) continue;", "if (true) continue;")
mutation("a commit without changes does not wait for what it read", COMMIT, "if (status && !own_.view().wait_until_committed())", "if (false)")
mutation("a connection keeps the index of what was not committed", WRITE,
         "    transaction_.proposed_frames = 0;\n    view_.invalidate();\n", "    transaction_.proposed_frames = 0;\n")
mutation("whoever has the turn sees what is not committed, also in a SELECT", "vfs/sqlite/lock_client.cc",
         "return handle_.writing_statement() == refused_statement_;", "return true;")
mutation("a statement requests a lease after its reservation has expired", "vfs/sqlite/lock_client.cc",
         "BlockingWriteLock::kUnlimited)) return true;", "BlockingWriteLock::kUnlimited)) {}")
mutation("a transaction requests a lease after its reservation has expired", "vfs/sqlite/lock_client.cc",
         "&& !is_write) return grant;", "&& !is_write) {}")
mutation("a ROLLBACK tells of rows that may never be", WRITE, "  await_reads();\n", "")
mutation("a constraint error from a lost row is returned", "vfs/sqlite/connection.cc", "  if (write_.owes_error()) errors_.fail_unconfirmed();\n", "")
mutation("a process is killed although it runs a node", "vfs/sqlite/error_delivery.cc", "return prepare_kill(request_.path.directory);", "return true;",
         process_test="test_a_guest_that_hosts_another_node_is_not_killed")
mutation("a program is killed although the node of its launcher ends with it", "vfs/sqlite/sqlite_vfs.cc",
         'launcher->second == directory + "/" && ', "",
         process_test="test_a_program_is_not_killed_if_its_node_would_end_and_nothing_restarts_it")
mutation("a program is restarted after any kill", "extension/programs/run/supervisor/kill_restarts.cc", " || note == note_at_start_", "",
         process_test="test_a_kill_by_somebody_else_causes_no_restart")
mutation("a program commits to the file that an import has replaced", "extension/programs/run/single/late_import.cc", "    lock_replaced_file();\n", "",
         process_test="test_a_running_program_is_locked_out_or_stopped")
mutation("a guest continues with an ID that was never stored", "vfs/sqlite/unchecked_commit.cc", "  if (ends_process) kill_own_process();\n", "",
         process_test="test_a_guest_is_killed_in_its_reset")
mutation("a replicated database has a shared cache", "vfs/sqlite/sqlite_vfs.cc", "mark_path(resolved, size);", "")
mutation("an attached plain file loses its shared cache", "vfs/sqlite/sqlite_vfs.cc", "if (!is_plain || !wants_shared_cache) ", "")
mutation("every deferred transaction waits long for the lock before it reads", "vfs/sqlite/lock_client.cc",
         "return predictor().nearly_always_writes(kind);", "return true;")
mutation("a kind that mostly reads takes the write lock", "vfs/lock/write_predictor.cc", "  if (mostly_reads(fingerprint)) return false;\n", "")
WRITERS = "vfs/lock/writer_limit.cc"
mutation("a killed writer keeps the limit closed", WRITERS, " && since > now - timings.writer_expiry", "")
mutation("a killed writer whose clock is ahead keeps the limit closed", WRITERS, " && since < now + timings.writer_expiry", "")
mutation("refusals do not limit the deferred writers", "vfs/sqlite/lock_client.cc", "  writer_limit().record(was_refused);\n", "")
LIMIT = "vfs/lock/wait_limit.cc"
mutation("a write gives up on a slow process", LIMIT, "return is_write || holder.held_for", "return holder.held_for")
mutation("every deadlock stalls the application", LIMIT, "  timed_out(now);\n", "")
mutation("a long queue counts as a deadlock", LIMIT, "< newest_commit) progress_at_", "< newest_commit && false) progress_at_")
mutation("a COMMIT takes the write of another handle along", "vfs/sqlite/commit_group.cc", "write->is_write_of(writer_) &&", "")

# --- the write lock and leases ---
LOCK = "vfs/lock/write_lock.cc"
mutation("a waiter that is awake is overtaken", LOCK, " || !chosen.is_waiting", "")
mutation("a waiter is overtaken without end", LOCK, "std::min(entry->chosen_at, now)", "now")
mutation("a released lock is not passed on", LOCK, "  entries_.erase(entry);\n  if (was_holder) pass_on(now);", "  entries_.erase(entry);")
mutation("nobody wakes up when a reservation expires", "vfs/lock/blocking_write_lock.cc", "if (sleepers_.empty() ||", "if (true ||")
LEASE = "vfs/access/lease_protocol.cc"
mutation("a retried COMMIT is not looked up", LEASE, "  if (earlier) return earlier;\n", "  if (earlier) earlier = Status(Code::kNotFound, \"\");\n")
mutation("a retry forgets the oldest attempt", LEASE, "if (!may_be_committed()) sent_.after", "sent_.after")
mutation("a busy reply cancels all attempts", LEASE, "      sent_ = earlier_;", "      sent_ = {};")
mutation("an outdated leader decides about a retry", LEASE, " || write_term < request.sent_term", "")
mutation("proposals are retried in any order", LEASE, "is_oldest || now", "true || now")
mutation("a lost proposal waits for the log", LEASE, "if (may_be_lost)", "if (false)")

# --- the transitions of a lease ---
LEASE_STATE = "vfs/access/lease_state.cc"
mutation("a grant outlives its link", LEASE_STATE, "  if (!has_link()) request_ = {};\n", "")
mutation("a grant is taken without a request", LEASE_STATE, "return from == LeasePhase::kRequested;", "return true;")
mutation("each wait begins a new request", LEASE_STATE, "phase_ == LeasePhase::kIdle && change", "change")
mutation("a lost link revives an idle lease", LEASE_STATE, "if (has_link()) change(", "change(")
mutation("a round begins on the tip of an earlier grant", LEASE_STATE, "&adopted != request_.unadopted_tip.get()", "!request_.unadopted_tip")
mutation("a proposal is sent to a leader that does not know the message", LEASE_STATE, "head.takes_proposals != 0 ?", "true ?")
mutation("a round serves writers that came later", LEASE_STATE, "request_.transactions_left <= 1 || ", "")
mutation("a round continues without a writer", LEASE_STATE, " || !has_next_writer", "")
mutation("a round has no time limit", LEASE_STATE, "now < granted_at_ + timings_.round_limit.load()", "true")
mutation("another writer keeps a claimed lease", LEASE_STATE, "has_writer && !use_.is_claimed", "has_writer")
mutation("a grant that nobody wants is kept", LEASE_STATE, "keeps_place = !is_granted() &&", "keeps_place =")
mutation("a request loses its place between two attempts", LEASE_STATE, " && !keeps_place", "")
mutation("an inactive transaction keeps its lease", LEASE_STATE, "is_granted() && is_inactive(now)", "false")
mutation("activity does not renew a lease", LEASE_STATE, "  if (was_active) used_at_ = now;\n", "")
mutation("the link of an open request is used again", LEASE_STATE, ": LinkAction::kClose", ": LinkAction::kRelease")

# --- the tip of a follower; each comment names a test that notices the fault below it ---
FOLLOWER_TIP = "vfs/access/follower_tip.cc"
SESSION = "vfs/sharing/lease_session.cc"
CHANGE_CODEC = "vfs/commit/change_codec.cc"
# FollowerTip.an_equal_update_of_another_node_does_not_commit_a_proposal_W2
mutation("a proposal is matched by its checksums instead of its name", "vfs/database/proposal_list.cc", "proposals_[count].key == keys[count]",
         "proposals_[count].key.checksum_before == keys[count].checksum_before && proposals_[count].key.checksum_after == keys[count].checksum_after")
mutation("a foreign entry leaves the proposals on the tip", TIP, "  discard_all_but(0);\n  if (!append(", "  if (!append(")
# FollowerTip.G46_nothing_is_committed_under_the_lease_of_a_deposed_leader_W6
mutation("a new term leaves the proposals on a follower's tip", "vfs/replica/leadership.cc",
         "database->discard_all();\n  follow_term_.store(term);", "(void)database;\n  follow_term_.store(term);")
# FollowerTip.commits_whose_proposals_a_quarantine_discards_learn_their_outcomes_W13
mutation("a quarantine leaves the proposals on a follower's tip", SET, "  if (replication_.leadership().write_term() == 0) database.discard_all();\n", "")
# LinkHandler.G45_a_proposal_that_is_damaged_or_made_on_another_copy_is_refused_W19
mutation("the leader ignores the checksum before a proposal", CHANGE_CODEC, " || change.checksum_before != tip.mark.checksum", "")
mutation("the leader ignores the checksum after a proposal", CHANGE_CODEC,
         "truncated.is_ok() && checksum == change.checksum_after", "truncated.is_ok()")
mutation("the link stays open after the leader refuses a proposal", SESSION,
         "    return false;\n  }\n  server_.committed_for(", "    return true;\n  }\n  server_.committed_for(")
# LinkHandler.a_proposal_needs_the_lease_of_a_member_in_the_present_term_W2
mutation("a proposal is taken under the lease of an earlier term", SESSION,
         "leased.grant.term, request.name,", "replication_.leadership().write_term(), request.name,",
         "!write_lock.reserve(&leased, BlockingWriteLock::kUnlimited) || ", "!(write_lock.reserve(&leased, BlockingWriteLock::kUnlimited), true) || ")
# LinkHandler.the_link_is_closed_if_the_cluster_refuses_a_proposal_later_W9
mutation("the link stays open after the cluster refuses a proposal", SESSION, "open->shut_down();", "(void)open;")
# FollowerTip.commits_whose_proposals_a_snapshot_discards_learn_their_outcomes_W13
mutation("a discarded proposal is reported as not committed without asking the leader", FOLLOWER_TIP,
         "    sent.retry.timeout_ms = milliseconds_until(sent.step.until);\n",
         '    if (sent.is_decided) return {Code::kNotCommitted, "discarded"};\n')
# FollowerWrite.G45_a_follower_whose_copy_has_another_checksum_does_not_write
mutation("a follower writes on a tip that is not the leader's", FOLLOWER_TIP,
         "has_proposed())\n    return is_same_content(", "has_proposed())\n    return true || is_same_content(",
         "  }\n  return is_same_content(", "  }\n  return true || is_same_content(")
# FollowerRound.B15_a_rollback_waits_for_what_it_read_W14
mutation("a rollback keeps its lease while it waits for a majority", "vfs/sqlite/pending_write.cc", "view_.wait_until_committed(0) ||", "true ||")
# FollowerRound.pages_do_not_overtake_a_proposal_on_another_link_W14
mutation("pages are sent before the proposals that they depend on are committed", "vfs/access/host_access.cc", "if (needs_drain && ",
         "if (false && needs_drain && ")
# FollowerTip.G50_an_open_statement_reads_on_after_its_pages_came_back_with_a_later_lease
mutation("pages that came back with a later lease count as the connection's own frames", "vfs/access/host_access.cc",
         "    part.after.proposal = 0;", "   ")
# WriteLock.another_member_does_not_overtake_W1
mutation("a follower overtakes the writers that waited during its round", LOCK, " || !owner->is_on_this_machine", "")
# Replication.G71_followers_learn_the_commit_of_a_held_entry_when_the_leader_has_applied_it
mutation("followers learn of a commit that the leader has not applied", PROPOSALS,
         "  if (proposal.is_held) held.insert(entry.index);", "")

# --- subdirectories ---
mutation("a subdirectory is not made durable", "vfs/file/database_file_path.cc", "!are_parents_durable && end", "false && end")
mutation("a renamed subdirectory keeps a hot journal", "vfs/file/database_file_checkpoint.cc", "    DQLITE_TRY(journal->truncate(0));\n", "")

# --- limits of resources ---
mutation("unauthenticated handshakes have no rate limit", "raft/net/unauthenticated_limits.cc",
         "return share.spent < share.time_per_tick;", "return true;",
         process_test="test_k19_unauthenticated_handshakes_are_rate_limited")
mutation("database files keep their descriptors", "vfs/os/descriptor_cache.cc", "return files_.size() > kFewFiles ? open_.size() : 0;", "return 0;",
         process_test="test_more_databases_than_descriptors")

# --- codec: checksums and bounds ---
ARCHIVE_OBJECT = "codec/archive_object.cc"
mutation("the hash of a page ignores its number", "codec/checksum.cc", "checksum(page, page_number)", "checksum(page, 0)")
mutation("a page counts as zeros despite its last byte", "codec/checksum.cc", "page.size() - 1) == 0", "page.size() - 1 - (page.size() > 1)) == 0")
mutation("the checksum of an archived object is not verified", ARCHIVE_OBJECT, "if (Reader(stored.last(", "if (false && Reader(stored.last(")
mutation("an archived object may expand to any size", ARCHIVE_OBJECT, " || object.header.content_bytes > most_bytes", "")
mutation("an archived object may be shorter than its header says", ARCHIVE_OBJECT, "size != static_cast<int>(content.size())", "size < 0")
mutation("a transaction may write beyond the end of its database", "codec/command.cc", " || page.page_number > page_count", "")
mutation("a changed range may end one byte after its page", "codec/page_diff.cc", "length > page.size() - at)", "length > page.size() - at + 1)")

# --- codec: permissions of files ---
NODE_FILES = "codec/base/io/node_files.cc"
mutation("the umask removes permissions of a file's owner", NODE_FILES, "if (missing != 0)", "if (false)")
mutation("permissions are granted through a hard link", NODE_FILES, " &&\n          found.st_nlink == 1)", ")")

# --- extension: the archive ---
OBJECT_STORE = "extension/archive/store/object_store.cc"
EXPIRY = "extension/archive/expiry.cc"
mutation("all encrypted objects have one salt", OBJECT_STORE, "    std::memcpy(&salt[i], &random, sizeof(uint64_t));\n", "")
mutation("an encrypted archive accepts a plain object", OBJECT_STORE,
         "fingerprint == 0) {\n", "fingerprint == 0) {\n    return codec::archive_object_content(object);\n")
mutation("a listing may have any number of pages", "extension/archive/store/s3_store.cc", " && seen_pages.size() < kMostListingPages", "")
mutation("a restore does not verify the pages of a transaction", "extension/archive/database_image.cc",
         "if (checksum_ == change.checksum_after)", "if (true)")
mutation("a restored file is not verified", "extension/archive/database_image.cc", "if (checksum == checksum_)", "if (true)")
mutation("the base of the oldest retained states expires", EXPIRY, "    bases_.insert(key_of(line.listed(*head)));\n", "")
mutation("old pieces expire although a retained base needs them", EXPIRY, " && !pieces_.contains(key_of({listing.cluster, piece}))", "")

# --- extension: the rights of clients ---
CLIENT_RIGHTS = "extension/server/gateway/client_rights.cc"
mutation("a client may attach any file", CLIENT_RIGHTS, "first != nullptr && *first == '\\0' ? SQLITE_OK : SQLITE_DENY", "SQLITE_OK")
mutation("a read-only key may drop a database", CLIENT_RIGHTS, "return rights != Rights::kReader;", "return true;",
         process_test="test_drop_asks_first_and_needs_the_right_to_write")
mutation("a read-only key may write", "extension/server/gateway/client_database.cc", "socket_.rights() == raft::tls::Rights::kReader;", "false;",
         process_test="test_a_client_key_has_only_its_rights")

# --- extension: founding a cluster, and deleting data ---
FORMATION = "extension/node/formation/formation.cc"
VERDICTS = "extension/node/formation/formation_verdicts.cc"
START_PLAN = "extension/node/start/start_plan.cc"


def formation_mutation(name, file, *texts):
    mutation("formation: " + name, file, *texts, sim_group="FormationSimulation")


formation_mutation("a new cluster commits before its voters have joined", FORMATION, "phase() == Phase::kServing ? term_ : 0", "term_")
formation_mutation("an order overtakes the saving of the join target", VERDICTS, "  if (joins_ > 0) return run_first({});\n", "")
formation_mutation("an empty database is shown before the join target is saved", VERDICTS,
                   "if (is_join_pending()) return wait_for(joining", "if (phase() == Phase::kJoining) return wait_for(joining")
formation_mutation("a request overtakes the join of the first open", START_PLAN, "plan_.join_target = list;", "plan_.join_target.reset();")
formation_mutation("any failed open with join= lets the node found a cluster", FORMATION,
                   "if (code == Code::kUnknown) must_join_ = true;", "must_join_ = false;")
formation_mutation("a second process founds a cluster after a failed start", START_PLAN,
                   "(facts_.must_join || !facts_.join_target.empty())", "facts_.must_join")
formation_mutation("a second process founds a cluster after a refused join", START_PLAN,
                   "(facts_.must_join || !facts_.join_target.empty())", "!facts_.join_target.empty()")
formation_mutation("a write founds a cluster after a failed join", VERDICTS,
                   "if (is_join_pending()) return {kRefuse", "if (is_join_pending() && !has_failed_join()) return {kRefuse")
formation_mutation("the founder of a list does not ask the archive", VERDICTS,
                   "ask_archive(request.began < archive_.valid_until)", "ask_archive(!request.has_timed_out)")
mutation("an empty cluster is founded beside an archive with data", "extension/node/start/start_plan.cc",
         "return *has_data ? plan_beside_data()", "return *has_data && !plan_.restore.at.empty() ? plan_beside_data()",
         process_test="test_no_way_of_founding_creates_an_empty_cluster")
mutation("a restore is undone after a later start has committed", "extension/node/start/provisional_restore.cc",
         "record.boot_counter == identity.boot_counter", "record.boot_counter <= identity.boot_counter",
         process_test="test_a_restore_is_not_undone_after_another_start_even_if_that_left_its_marker")
mutation("deleting a member's directory drops its databases in the cluster", "extension/node/deleted_files.cc",
         'if (!has_directory_() || base::inode_at(databases_.paths().node_directory + "/" + base::kIdentityFile) == 0)', "if (false)",
         process_test="test_a_database_that_is_deleted_after_the_identity_is_not_dropped")

# --- founding with existing data ---
FOUNDING = "raft/bootstrap/founding.cc"
mutation("the founder is chosen without regard to data", FOUNDING, "return {kSelectedData, instance};", "return {kNoData, instance};",
         sim_group="FoundingSimulation")
mutation("a promise is given to a node with a stale summary", FOUNDING, "return request.known_digest == summary_->digest();", "return true;",
         sim_group="FoundingSimulation")
mutation("a founder overlooks its own new file", FOUNDING, "  if (digest_of(summary_) != compared_digest_) return {Step::Kind::kContinue};\n", "",
         sim_group="FoundingSimulation")
mutation("a machine without the file chooses between different files", FOUNDING, " && comparison_.parties.contains(instance_)", "",
         sim_group="FoundingSimulation")
mutation("a cluster is founded before the checksums are known", FOUNDING, ": comparison_.unfinished;", ': "";', sim_group="FoundingSimulation")
mutation("a cluster is founded although an opened file differs", FOUNDING, "comparison_.differing.contains(name)", "false",
         sim_group="FoundingSimulation")
mutation("different files are adopted at their first use", "extension/node/import/reserved_files.cc", "if (comparison.conflict.empty()) return true;",
         "if (!machines.empty()) return true;", process_test="test_size_does_not_decide_between_unselected_files")
mutation("reserved names are forgotten with the process", "extension/node/import/reservation_sync.cc",
         "  DQLITE_TRY(reservations_.replace(std::make_shared<const Bytes>(copies.front().body)));\n", "",
         process_test="test_a_reservation_survives_a_restart_of_all_members")
RESERVATIONS = "extension/node/import/reservations.cc"
mutation("a returning leader creates a database before it has learned the reservations", RESERVATIONS,
         "heard > voters / 2", "heard > 0", sim_group="ReservationSimulation")
mutation("a reservation outlasts the drop of its database", RESERVATIONS,
         "drop <= holder.stamp.last_drop ||", "drop != 0 ||", sim_group="ReservationSimulation")
mutation("a replayed drop ends a newer reservation", RESERVATIONS,
         "drop <= holder.stamp.last_drop ||", "drop == 0 ||", sim_group="ReservationSimulation")
mutation("a stale list keeps an ended reservation", RESERVATIONS,
         "stamp.is_amended |= copy.stamp.is_amended;", "stamp.is_amended = true;", sim_group="ReservationSimulation")

# --- the plan of a start ---
PLAN = "extension/node/start/start_plan.cc"
mutation("a store that does not answer counts as empty", PLAN, "return refuse_unanswered(has_data.status());", "return plan_beside_empty_archive();")
mutation("an unfinished restore ends with an empty cluster", PLAN, '!= "latest" || plan_.continues_restore)', '!= "latest")')
mutation("a restore under another file name is silent", PLAN, "if (std::ranges::contains(names, wanted))", "if (!names.empty())")
mutation("restored files are deleted although the archive has lost them", PLAN, "? undo_without_deleting()", "? undo(Undo::kDeleteFiles)")
mutation("a changed file passes for a restored one", PLAN, "may_join ? undo(Undo::kDeleteFiles)", "may_join ? undo(Undo::kReuseFiles)")
mutation("a replaced container serves its old data", PLAN, "if (facts_.history == History::kSuperseded)", "if (false)")
mutation("a node from an image ignores the archive", PLAN, "if (facts_.history == History::kUnrelated)", "if (false)")
mutation("a member needs the store to start", PLAN, "if (facts_.history == History::kUnrelated)", "if (facts_.history != History::kOwn)")
mutation("a takeover asks the store", PLAN, "!plan_.archive.empty() && !is_in_use();", "!plan_.archive.empty();")
mutation("a refusal advises deleting the databases", PLAN, "move its remaining databases away", "delete its remaining databases")
mutation("join in the program's URI is ignored after a restore", PLAN, "may_join = parameters_.join || parameters_.listen;", "may_join = false;")

# --- the routes of --forward ---
FORWARD_ROUTE = "extension/programs/common/forward_route.cc"
mutation("a waiter looks the holder's name up", FORWARD_ROUTE, "  add_target_host(target, holder_endpoint_host_);\n  if (", "  if (")
mutation("a waiter ignores the holder's TLS", FORWARD_ROUTE, "if (holders.is_mapped() && lock", "if (false && holders.is_mapped() && lock")
mutation("a port is forwarded to another service", FORWARD_ROUTE, "!has_common_port && offered", "(has_common_port || true) && offered")
mutation("a holder frees its mapped ports", FORWARD_ROUTE, "    if (!rules_[index].shares_port()) continue;\n", "")

# --- the seven rules of dqlite-run --single, in their order (raft/locks/README.md) ---
ARBITER = "raft/locks/lock_arbiter.cc"
CLAIMANT = "extension/programs/run/single/claimant.cc"
mutation("a forwarded command loses its fence", "raft/pipeline/proposer.cc", "  request.fence = command.proposal.fences.first;\n", "",
         sim_group="SimLocks")
mutation("a fence is current until the next grant is committed", "raft/core/proposals.cc",
         "configuration().is_current(fence)", "configurations.at(commit).second.is_current(fence)", sim_group="SimLocks")
mutation("further fences are not checked", "codec/fence.h", "    for (const Fence& fence : further) DQLITE_TRY(check_one(fence));\n", "",
         unit_test="Proposals.each_fence_of_a_proposal_must_be_current")
mutation("a connection's fence is left out", "vfs/sqlite/connection.cc", "    fencing.add(sibling->named_lock_.get());\n", "",
         unit_test="LockClaim.a_former_holder_commits_nothing_until_it_gives_up_the_claim")
mutation("the fence of an exclusive connection is left out", "vfs/sqlite/connection.cc",
         "    if (sibling->is_write_of(writer)) fencing.add(sibling->exclusive_.claim());\n", "",
         unit_test="ExclusiveMode.a_lost_lock_is_taken_again_if_the_database_is_unchanged")
mutation("a renewal is confirmed without a majority", "raft/locks/lock_server.cc",
         "= {from, call.id};", "= {from, call.id, true};", sim_group="SimLocks")
mutation("a new leader gives a holder half a period", ARBITER, "lock.tenure = {.renewed_at = now, .is_tool = is_tool};",
         "lock.tenure = {.renewed_at = now - std::chrono::milliseconds(is_gathering(now) ? held.takeover_ms / 2 : 0), .is_tool = is_tool};",
         sim_group="SimLocks")
mutation("a holder counts its period from the confirmation", CLAIMANT,
         "if (renews()) confirmed_at_ = *sent_at;", "if (renews()) confirmed_at_ = now;", sim_group="SimLocks")
mutation("a program starts before its node has applied the grant", CLAIMANT,
         "  if (answer.applied_index < holder.epoch) return Action::kNone;\n", "", sim_group="SimLocks")
mutation("any release frees a lock", ARBITER, "  if (!is_from_holder(request, lock.holder)) return;\n", "", sim_group="SimLocks")
mutation("an idle answer delays the report of a stop", CLAIMANT, " || now < stopping_until_ || ", " || ", sim_group="Claimant")
mutation("an automatic move has no limit", CLAIMANT, "is_automatic || service_", "service_", sim_group="Claimant")
mutation("a program that stops gets new connections", "extension/programs/run/single/relay_port.cc",
         "route.is_program_stopping && !route.target.may_be_relay", "false",
         process_test="test_a_restart_keeps_requests_away_from_the_program_too")
mutation("a pong holds an exit like a request", "extension/programs/run/single/relay_traffic.cc",
         "message_bytes_ >= kSmallestRequestBytes", "kSmallestRequestBytes != 0")
LIFECYCLE = "extension/programs/run/single/lifecycle.cc"
mutation("a stop releases the lock while the program runs", LIFECYCLE,
         "{kRunning, kStop, kLastRun}", "{kRunning, kStop, kLastRelease, Action::kEndRun}")
mutation("a switchover gives up the last flush", LIFECYCLE, "{kFlushing, kKill,", "{kFlushing, kTerminate,")
mutation("the previous holder always comes last", ARBITER, "is_previous && last.comes_last", "is_previous", sim_group="SimLocks")
mutation("a restart awaits no launcher", ARBITER, "awaits_restart(lock, next, configuration, now))", "false)", sim_group="SimLocks")
mutation("every election counts as a restart", ARBITER, " || lock.is_witnessed", "", sim_group="SimLocks")
mutation("a grant counts as a run", "raft/locks/lock_history.cc", "if (lock.is_running)", "if (lock.fence.is_set())", sim_group="SimLocks")
mutation("an unconfirmed release is forgotten at a restart", "raft/locks/lock_history.cc",
         "unconfirmed_releases_.push_back(claim);", "continue;", sim_group="SimLocks")

# --- clean stops (raft/node/leaving.h) ---
LEAVING = "raft/node/leaving.cc"
ROLE_MANAGER = "raft/membership/role_manager.cc"


def stop_mutation(name: str, file: str, *texts: str) -> None:
    mutation("at a clean stop, " + name, file, *texts, sim_group="SimStops")


stop_mutation("a leaving member gets leadership", "raft/core/transfer.cc", "one.is_stopping != other.is_stopping", "false")
stop_mutation("a leaving member gets a vote", "raft/core/membership.cc", "!peer->second.is_stopping", "true")
stop_mutation("a leaving member gets a lock", ARBITER, "leaving_.contains(request.member)", "false")
stop_mutation("the leader transfers before the votes have moved", ROLE_MANAGER, "moves.size() > 1 || moves.front().from != id", "false")
stop_mutation("a needed member does not wait for a slow move", ROLE_MANAGER, "may_wait = is_needed || ", "may_wait = ")
stop_mutation("a vote goes to a higher weight", "raft/core/role_policy.cc", "? weight : UINT64_MAX", "? UINT64_MAX : UINT64_MAX")
stop_mutation("votes move although all members stop", ROLE_MANAGER, "  if (now_ms_ < moves_from_ms_) return;\n", "")
stop_mutation("a standby that has not answered counts", "raft/core/role_policy.cc", " && may_promote", "")
stop_mutation("members wait for a minority", "raft/core/role_policy.cc", "2 * (staying + replaced.size()) <= voters() - surplus.size()", "false")
stop_mutation("nobody waits for a stopping holder", LEAVING, "lock.view.is_stopping || ", "")
stop_mutation("nobody waits for the other jobs", LEAVING, " || jobs_.contains(lock.view.name)", "")
stop_mutation("a wait has no limit", LEAVING, "parts_.loop.now() >= began_at_ + kLeaveTime || ", "")
stop_mutation("a needed member waits although no lock is held", LEAVING, "(is_held || !jobs_.empty()) && ", "")

# --- the transfer of pages ---
TRANSFER = "vfs/replica/page_transfer.cc"
STAGED = "vfs/replica/staged_copy.cc"
mutation("a member's page hashes need not add up", TRANSFER, "if (source.copy->has_target_hashes()) continue;", "continue;")
mutation("a transfer begins without the space for it", TRANSFER, "  DQLITE_TRY(check_space(needed_bytes));\n", "")
mutation("fetched pages are installed without a sync", STAGED, "discard_after(file_->sync());", "Status::ok();")
mutation("a fetched page need not have its hash", STAGED, "== hashes_[number - 1]) continue;", "!= 0) continue;")
mutation("an interrupted transfer begins again", STAGED, "  if (!copy.is_identical_) DQLITE_TRY(copy.find_staged_pages(is_cancelled));\n", "")
mutation("a transfer trusts the page sums of an overwritten file", STAGED,
         "    if (copy.has_read_local_) DQLITE_TRY(copy.find_corrupt_pages(local, is_cancelled));\n", "")
mutation("a restore keeps the schema cookie of its file", "vfs/access/page_restore.cc",
         "codec::get_big_endian(&present[kSchemaCookieOffset]) + 1", "codec::get_big_endian(&page[kSchemaCookieOffset])")

# --- faults of the VFS that a check notices before any data is wrong ---
AFTER_DROP = "Committer.a_proposal_takes_the_place_of_a_dropped_one"
mutation("checks: a discarded proposal stays in the list", TIP,
         "  readers_.proposals_discarded();\n  proposals_.keep(wal_.proposed_count());\n", "  readers_.proposals_discarded();\n",
         by_check=True, unit_test=AFTER_DROP)
mutation("checks: the frames of a discarded proposal stay", MEMORY_WAL, "  cut_frames(tip().sequence);\n", "", by_check=True, unit_test=AFTER_DROP)
mutation("checks: a COMMIT succeeds before it is published", COMMITTER,
         "if (pending.decided.wait_until(deadline)) return pending.status;", "(void)pending.decided.wait_until(deadline);\n  return pending.status;",
         by_check=True, unit_test=AFTER_DROP)
mutation("checks: a checkpoint passes the durable index", "vfs/database/checkpoint_planner.cc",
         "plan.target = wal.newest_at(bound);", "plan.target = wal.newest();",
         by_check=True, unit_test="ChangeCodec.A4_random_transactions_keep_two_nodes_equal")
mutation("checks: the shared memory frees frames that are not in the file", "vfs/database/reader_set.cc",
         "uint64_t needed = wal_.checkpointed();", "uint64_t needed = wal_.newest().sequence;",
         by_check=True, unit_test="Publisher.a_checkpoint_frees_the_ring_of_an_idle_database")
mutation("checks: a writer loses the lock when its former reservation expires", LOCK, "  expires_at_ = Deadline::max();\n", "",
         by_check=True, unit_test="WriteLock.random_events_leave_one_holder_at_most_and_no_waiter_beside_a_free_lock")
mutation("an open closes the file of a database that is being created", SET,
         "  const MutexLock claiming(claiming_);\n  return close_unrecorded", "  return close_unrecorded",
         unit_test="ClaimedName.an_open_during_the_creation_of_a_database_does_not_move_its_new_file_aside")

# --- access to the store of files ---
mutation("an existing store stays readable", "vfs/replica/node_permissions.cc", "give_writers(path, writers, 0);", "give_writers(path, writers, S_IROTH);",
         process_test="test_an_existing_store_and_its_copies_are_restricted")
mutation("a client key opens a store that is being created", "extension/node/file_stores.cc", "mark.page_count > 1", "mark.page_count > 0",
         process_test="test_a_client_key_cannot_take_the_name_of_a_future_store")

# --- replicated files ---
FILES = "extension/programs/files/"
mutation("files: a write counts only when its file is closed", FILES + "holder/change_watch.cc", "kWatchedEvents = IN_MODIFY | ", "kWatchedEvents = ")
mutation("files: a change of attributes is not stored", FILES + "holder/change_watch.cc", "kWatchedEvents = IN_MODIFY | IN_ATTRIB | ",
         "kWatchedEvents = IN_MODIFY | ")
mutation("files: what has changed while it was read is published", FILES + "holder/recorder.cc", "if (is_consistent) return publish(flushed_ns);",
         "if (is_consistent || round == 0) return publish(flushed_ns);")
mutation("files: an overflow is ignored", FILES + "holder/change_watch.cc", "if ((event->mask & IN_Q_OVERFLOW) != 0) handle_overflow(changes);", "")
mutation("files: a COMMIT does not wait", "vfs/sqlite/commit_group.cc", "fencing_.of_run.is_set() ? await_files(timeout_ms_) : Status::ok()", "Status::ok()",
         process_test="test_a_commit_waits_for_earlier_files_and_a_dead_watcher_ends_the_run")
mutation("files: an answer does not wait", "extension/programs/run/single/relay_connection.cc", "if (barrier_->is_clear()) return;", "return;",
         process_test="test_an_answer_waits_for_earlier_files")
mutation("files: only changes are compared before the start", FILES + "waiter/planner.cc", "comparison != Comparison::kChanges ||", "")
mutation("files: what the comparison has left is not stored", FILES + "holder/recorder.cc", " || !is_as_compared(key)", "")
mutation("files: an excluded directory that the program creates is not stored", FILES + "holder/change_watch.cc",
         "if ((mask & IN_ISDIR) != 0 && tree_.is_stored_empty(key)) changes.keys.insert(key);", "")
mutation("files: a copy aside that differs is deleted", FILES + "local/aside_files.cc", "got.bytes == chunk.size() && std::ranges::equal(chunk, other)",
         "got.bytes == chunk.size()")
mutation("files: an empty machine provides the first content", FILES + "store/decisions.cc", "filled.empty() ? valid : filled", "valid")
mutation("files: a former holder provides the first content", FILES + "store/decisions.cc", "newest_run = std::max(newest_run, epoch);",
         "newest_run = answers.last_runs.at(own_member);",
         process_test="test_a_machine_that_has_missed_a_takeover_does_not_provide_the_files")
mutation("files: an unknown version is deleted", FILES + "store/decisions.cc", "local.digest == applied ? Disposal::kDelete : Disposal::kMoveAside",
         "Disposal::kDelete")
mutation("files: a file that has just changed is deleted", FILES + "waiter/mirror.cc", "kMoveAside || identity_of(info) != item.local_identity",
         "kMoveAside")
mutation("files: a database counts as a file", FILES + "tree/tree.cc", "return databases_.contains(name);", "return false;")
mutation("files: a missing directory is a deletion", FILES + "tree/tree.cc", "if (root.directory.is_in_place()) continue;", "continue;")
mutation("files: a stored path may lead through a link", FILES + "tree/directory.cc", "kDirectoryFlags | O_NOFOLLOW", "kDirectoryFlags")
mutation("files: a stored path may lead upward", FILES + "tree/selection.cc", ' || name == "..")', ")")
mutation("files: edits after a clean stop are undone", FILES + "waiter/planner.cc", "!keep_edits(plan_, tree_, *stop_, held_, settings_.limits)", "true")
mutation("files: changes count after a power failure", FILES + "store/decisions.cc", "!end.has_rebooted && ", "")
mutation("files: changes count after a kill in an outage", FILES + "store/decisions.cc", " && !end.was_killed", "")
mutation("files: half a transaction without a journal is published", FILES + "waiter/planner.cc", "may_be_torn || ", "")
mutation("files: a kill in an outage is not noted", "extension/programs/run/single/single_program.cc", "if (files_) files_->note_killed_program();", "",
         process_test="test_a_save_during_an_outage_counts_unless_the_program_was_killed")
mutation("files: only some differences count after a crash", FILES + "store/decisions.cc", "differences.are_all_edits && ", "")
mutation("files: changes beyond the limits count after a crash", FILES + "store/decisions.cc", " && !differences.exceed_limits", "")
mutation("files: a directory is emptied without an order", FILES + "store/decisions.cc", "if (differences.empty_a_directory) return false;", "")
mutation("files: an order takes what this machine has not changed", FILES + "store/decisions.cc", "evidence.chosen != evidence.base && ", "",
         "return evidence.stored != evidence.base || ", "return (evidence.chosen != evidence.base && evidence.stored != evidence.base) || ")
mutation("files: an order replaces a later change without --force", FILES + "store/decisions.cc", "evidence.stored != evidence.base || ", "")
mutation("files: an order is not checked again at the takeover", FILES + "waiter/choice.cc", "return files.at(key).is_forced;", "return true;")
mutation("files: an order publishes the damage of a power failure", FILES + "store/decisions.cc", " || evidence.may_be_damaged", "")
mutation("files: a clean stop is marked without a sync", FILES + "local/run_marker.cc", "DQLITE_TRY(sync_file_systems(tree));", "")
mutation("files: a clean stop stays marked during a repair", FILES + "waiter/mirror.cc", "DQLITE_TRY(run.remove_marker());", ";")
mutation("files: a run without changes is not recorded", FILES + "holder/store_writer.cc", "DQLITE_TRY(record_run());", "")
mutation("files: edits count after a recovery", FILES + "local/run_marker.cc", "history == history_ && ", "")
mutation("files: a recreated directory is an edit", FILES + "local/run_marker.cc", " && *mounts == mounts_", "")
mutation("files: a restored disk is an edit", FILES + "store/decisions.cc", "return evidence.has_changed;", "return true;")
mutation("files: an emptied directory is an edit", FILES + "store/decisions.cc", " && !evidence.is_root_empty", "")
mutation("files: silence counts as an empty directory", FILES + "store/decisions.cc",
         "if (valid.size() + answers.plain_count < answers.machine_count) return Source::kSilence;\n  if (!is_complete) return Source::kAwaitsAnswers;", "")
mutation("files: an empty last holder provides the first content", FILES + "store/decisions.cc", "last->second.filled_roots == 0", "false")
mutation("files: an unprotected path is not named", FILES + "holder/recorder.cc", "held_.add_to(list);", "")
mutation("files: holding a file back publishes its deletion", FILES + "holder/file_states.cc", "  counts_[next.state]++;",
         "  counts_[next.state]++;\n  if (next.state == kHeldFile) batch_[key].reset();")
mutation("files: a released tree forgets the side files of its name", FILES + "holder/recorder.cc", "action >= Action::kReadWithSideFiles",
         "action == Action::kReadWithSideFiles")
mutation("files: a WAL is stored without its main file", FILES + "holder/held_back.cc", "if (!has_held_member) return false;", "return false;")
mutation("files: a held file is rolled back on its own machine", FILES + "holder/recorder.cc", "(void)held_.save();", "",
         "DQLITE_TRY_VALUE(Marks marks, held_.prepare_marks(batch));", "Marks marks;")
mutation("files: a held file is published after a run elsewhere", FILES + "waiter/planner.cc", "if (plan_.is_last_holder) DQLITE_TRY(keep_held",
         "DQLITE_TRY(keep_held")
mutation("files: a database is moved aside without its WAL", FILES + "waiter/planner.cc", "  move_databases_whole();", "")
mutation("files: a waiter compares its directory only once", "extension/programs/run/files/waiter_process.cc", " || began >= compare_at_", "",
         process_test="test_a_waiter_finds_what_would_stop_a_takeover")
mutation("files: a deleted file is not kept", FILES + "waiter/mirror.cc", "deleted_.keep(key, found.place, found.info)", "delete_file(found.place)")

# --- databases that are stored page by page, and other large files ---
READER = FILES + "holder/database_reader.cc"
FOLLOWED = FILES + "holder/followed_databases.cc"
mutation("pages: a restart of the WAL misses nothing", READER, "if (is_main_written_ && !(may_have_remainder && add_remainder())) forget_image();", "")
mutation("pages: the last frames before a restart are not read", READER, "    mark_unread(frame->page);\n", "")
mutation("pages: any new salt follows the old one", READER, "is_next_salt(commit->salt, run_.commit.salt)", "true")
mutation("pages: overwritten frames are taken for the old ones", READER, "index) && has_last_frame();", "index);")
mutation("pages: what was read during a restart counts", READER, "for (const auto& [page, frame] : run_.frame_of) mark_unread(page);", "")
mutation("pages: a restart after the last look goes unnoticed", READER,
         "return !has_lost_frames && has_last_frame() && wal_.salt() == run_.commit.salt;", "return true;")
mutation("pages: the main file is read after the last look", READER, "if (!is_in_side_file(next_unread())) return false;", "")
mutation("pages: a write without a WAL changes nothing", READER, "if (!std::exchange(is_write_explained_, true)) forget_image();", "")
mutation("pages: a replaced database is followed further", READER, "if (is_replaced) state_ = State::kLost;", "")
mutation("pages: the checksums decide while the index is held", READER, "if (!is_held) return commit_without", "return commit_without")
mutation("pages: the fast path ignores a writer", READER, "has_writer_ = is_held && index_.has_writer();", "")
mutation("pages: an exclusive writer is ignored", READER, "commit && !has_writer_ && main_lock_of(main_) == MainLock::kExclusive", "false")
mutation("pages: a commit without checksums is ignored", READER, "is_in_use && wal_.has_commit_without_checksums(commit.frames)", "false")
mutation("pages: a stale index is trusted", READER, "if (!is_held) return commit_", "if (!is_held && !index_.last_commit()) return commit_")
mutation("pages: a hot WAL is ignored", READER, "wal_.recover(has_last_frame() ? run_.commit : WalCommit())", "WalCommit()")
mutation("pages: a hot journal is ignored", READER, "if (journal == Journal::kHot) return lock == MainLock::kReserved;", "")
mutation("pages: a writer without a journal is ignored", READER, "return journal == Journal::kCold && is_journal_newer_;", "return true;")
mutation("pages: databases and files are of different moments", FOLLOWED,
         "if (changed.size() + growing <= 1 && other_events_ == events) return {};", "return {};")
mutation("pages: the form is used before the cluster supports it", FOLLOWED, "is_enabled_ = settings_.enable().is_ok();", "is_enabled_ = true;")
mutation("pages: a database on trial loses its events", FOLLOWED, "return !found->second.is_on_trial;", "return true;")
mutation("pages: the side files stay in the store", FILES + "holder/recorder.cc", "if (main_file_of(key) != key) states_.note_read(key, std::nullopt);", "")
mutation("pages: a database enters the form in two publications", FILES + "holder/recorder.cc",
         "has_new_file_ = true;", "has_new_file_ = true; Changes lost;",
         "Event::kReleased, changes_);", "Event::kReleased, lost);", "Event::kFollowBegan, changes_);", "Event::kFollowBegan, lost);")
mutation("pages: a database leaves the form without its journal", FILES + "holder/file_states.cc",
         "Event::kFollowEnded, kIdle, Action::kReadWithSideFiles", "Event::kFollowEnded, kIdle, Action::kReadKey")
mutation("files: a growing file is read beyond its size at the moment", FILES + "holder/open_files.cc", "if (known.has_only_grown) info = moment;", "")
mutation("files: a closed file is not read whole", FILES + "holder/open_files.cc", "if ((mask & (IN_MODIFY | IN_ATTRIB)) == 0) known.whole_read_at = {};", "")
mutation("files: an outdated list of chunks is trusted", FILES + "waiter/patch.cc", "former.digest() == known.digest", "former.is_file()")
mutation("pages: an unstable file blocks the others", FILES + "holder/recorder.cc", "hold_back(key, Cause::kUnstable, Event::kHoldUnstable);", ";")
mutation("pages: a file is patched before its rename is durable", FILES + "waiter/mirror.cc", "if (!patched_.empty()) DQLITE_TRY(sync_directories());", "",
         "::fsync(place.parent.get()) != 0", "false")
mutation("pages: a patch is not synced", FILES + "waiter/patch.cc", "::fsync(file.get()) == 0", "true")
mutation("pages: a half-patched file gets its name", FILES + "waiter/mirror.cc", "DQLITE_TRY(patch_file(", "if (!item.is_half_patched) DQLITE_TRY(patch_file(")
mutation("pages: a tool's WAL stays beside a patched database", FILES + "waiter/planner.cc",
         "if (tree_.selection().contains(member)) plan_.items.try_emplace(member);", "")
mutation("pages: a WAL with unstored commits is deleted", FILES + "waiter/planner.cc",
         "if (side_files_of(*place).change_main_file() && !main.local.needs_wal) return;", "")
mutation("pages: a file with several links is patched", FILES + "waiter/patch.cc", " && info.st_nlink == 1", "")
mutation("pages: a file that is open elsewhere is patched", FILES + "waiter/patch.cc", " && is_sole_user(file)", "")
mutation("pages: a forged page is written", FILES + "store/store.cc", " && page_checksum(number, data) == chunk.checksum", "")
mutation("pages: the list of changed pages is trusted", FILES + "waiter/patch.cc", "return sum == pages_.sum;", "return true;")
mutation("pages: an edit in a WAL is undone", FILES + "waiter/own_changes.cc", " || has_changed_side_file(plan, is_changed, key)", "")
mutation("pages: a moment is sent while it is read", FILES + "holder/recorder.cc", "read_ahead(has_published_)", "read_ahead(false)")
mutation("pages: spooled pages are not sent", FILES + "holder/store_writer.cc", "if (!has_pages) break;", "break;")
mutation("pages: a database at a commit is given up", FILES + "holder/recorder.cc", "return databases_.is_at_commit(key);", "return key.empty();")
mutation("pages: a hot journal makes its database busy", READER, "header && !is_at_commit && (journal_", "false && (journal_")
mutation("pages: new pages of a hot journal are missed", READER, "[this](uint32_t number) { mark_unread(number); }", "")
mutation("pages: the end of a hot journal is missed", READER, "if (!journal_->is_pending()) {", "if (false) {")
mutation("pages: a super-journal is ignored", FILES + "tree/sqlite_files.cc", " || end == kJournalMagic", "")
mutation("pages: a copy that is closed under a WAL is missed", READER, "is_closed ? !has_rollback_journal_ || journal_ :", "is_closed ? false :")
mutation("pages: a copy that outlasts its WAL is missed", READER, 'ending == "-wal" && is_wal_old', "!is_wal_old && is_wal_old")
mutation("pages: a last close hides the first commit of a WAL", READER, 'if (ending == "-wal") is_main_examined_ = false;', "")
mutation("pages: a tool creates a database during a patch", FILES + "waiter/placeholder.cc", "exchange_places(place, temporary).is_ok()", "false")
mutation("files: the WAL of an excluded database is stored", FILES + "tree/selection.cc", "return main != key && !contains(main);", "return false;")
mutation("files: a stored WAL stays beside an excluded database", FILES + "waiter/planner.cc", "is_from_store ? Disposal::kMoveAside",
         "is_from_store ? Disposal::kNone")

# --- marks and shared storage ---
mutation("marks: a stale copy starts", FILES + "waiter/planner.cc", "if (plan_.has_stale_copy() && !is_waiter_)", "if (false)")
mutation("marks: a mark without other changes is not written", FILES + "holder/store_writer.cc", "batch.empty() && !changed_marks", "batch.empty()")
mutation("marks: a mark precedes its record", FILES + "holder/held_back.cc", "DQLITE_TRY(save_records({main_file_of(member)}, /*may_remove=*/false));",
         "recorded_[key].has_changes = true;")
mutation("marks: an emptied volume counts as the marked machine", FILES + "waiter/planner.cc",
         "has_all && has_marked_file(tree_, key, mark, held_, stop_)", "has_all")
mutation("marks: the marked machine forgets its run", FILES + "waiter/planner.cc", "if (plan_.marks.empty()) DQLITE_TRY(", "DQLITE_TRY(")
mutation("marks: an accepted loss is forgotten", FILES + "holder/store_writer.cc", "without_accepted(store_, marks)", "Result(marks)")
mutation("marks: older launchers may use a marked store", FILES + "store/store.cc", "has_marks != 0 || has_large != 0", "has_large != 0 && has_marks >= 0")
mutation("marks: a small mapped file is not compared", FILES + "holder/recorder.cc", "changes_.keys.insert(small_mapped_.begin(), small_mapped_.end());", "")
mutation("marks: a database that the library misses is not marked", "extension/programs/run/files/unreached_database.cc",
         "if (!is_unreached_) return {};", "return {};",
         process_test="test_a_database_that_is_written_without_the_library_is_marked_until_it_is_paged")
mutation("marks: a waiter changes shared storage", FILES + "waiter/planner.cc", "if (is_waiter_) leave_shared_storage();", "")
mutation("marks: the holder proves no sharing", FILES + "local/shared_storage.cc", "DQLITE_TRY(delete_file(found->place));", "continue;")

# --- a node outside the database's directory ---
mutation("node directory: the keys are relative to the node's directory", "extension/programs/run/run_options.cc",
         "options.single->files_exclude, directory));", "options.single->files_exclude, node_directory_of(options)));",
         process_test="test_machines_with_both_layouts_work_together")
mutation("node directory: an empty one gets a second node", "extension/programs/common/node_place.cc",
         "if (!base::has_node(database_directory) && !has_left_store) return", "if (!has_left_store) return",
         process_test="test_an_existing_node_stays_until_it_is_moved_as_advised")
mutation("node directory: a tool creates a second node beside a running launcher", "extension/programs/run/node_directory.cc",
         "  codec::announce_separate_node(database_directory_of(options));\n", "",
         process_test="test_no_tool_creates_a_second_node_beside_a_running_launcher")

# --- fresh reads in the VFS ---
READ_CHECK = "vfs/sqlite/read_check.cc"
mutation("fresh reads: the first read after a start times out", READ_CHECK, "if (!exit_may_stop_node(settings_.has_own_timeout())) return",
         "if (exit_may_stop_node(settings_.has_own_timeout())) return")
mutation("fresh reads: a writer needs no lease", READ_CHECK, "  if (allows_read()) {\n", "  if (allows_read() || is_writer()) {\n")
mutation("fresh reads: a blob counts as statistics", READ_CHECK, " && sqlite3_column_count(statement) > 0", "")
mutation("fresh reads: the statistics need a majority", READ_CHECK, "  if (is_for_statistics_) return SQLITE_OK;\n", "")
mutation("fresh reads: the schema beside an own table is not confirmed", READ_CHECK, 'word == "sqlite_schema" || ', "")
mutation("fresh reads: a barrier confirms later reads of a guest", "vfs/sharing/shared_barrier.cc", "earlier_barriers = last_begun_;",
         "earlier_barriers = last_passed_;")
mutation("fresh reads: the status needs a majority", READ_CHECK, "else if (may_read_no_table())", "else if (may_read_no_table() && false)")
mutation("fresh reads: a leader without a lease grants the write lock", "vfs/sharing/lease_session.cc", "  DQLITE_TRY(confirm_read_lease());\n", "")
mutation("fresh reads: a COMMIT does not wait for the readers", "vfs/access/host_access.cc",
         "  if (status && !terms.is_for_follower) await_readers_of(parts);\n", "")
mutation("fresh reads: a COMMIT without changes does not wait for the readers", "vfs/sqlite/commit_group.cc",
         "if (lease->released.load() < index)", "if (false)")
mutation("fresh reads: a guest uses the lease of an earlier host", "vfs/sharing/shared_state.cc",
         "mapping().is_current() && node_->is_writable(true)", "node_->is_writable(true)")
mutation("fresh reads: a new host reports before it has raised the generation", "raft/reads/read_leases.cc",
         "  if (published_.has_earlier_readers.load()) return;\n", "",
         process_test="test_no_read_fails_or_is_stale_while_readers_pause_and_hosts_change")

# --- the memory of services ---
SERVICES = "raft/locks/service_memory.cc"
mutation("services: a run counts at once after a crash", SERVICES, "now < *run.serves_since + kLastingTime", "false", sim_group="SimServices")
mutation("services: a new leader starts the time anew", SERVICES, "time_before(now, view.down_ms)", "now", sim_group="SimServices")
mutation("services: a restart hides a crashing program", SERVICES, "!service.has_crashed || now >=", "true || now >=", sim_group="SimServices")
mutation("services: an unfit waiter keeps its place", ARBITER, "!returns && !obstacle_of(lock, request).empty()", "!returns && false", sim_group="SimServices")
