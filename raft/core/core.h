// The Raft consensus of one member, as a pure state machine.
//
// Core has no clock, thread, socket, file, random device or log output. Ticks, messages, disk completions and
// a random seed go in; `take()` returns what must be stored, sent, applied and answered. The node's loop
// thread and the simulator drive the same class, from one thread at a time.
//
// The driver's duties, after any number of inputs:
//   1. call `Output out = core.take()`
//   2. hand `out.persist` to the disk, in order; when a token is durable, call `core.persisted(token)`
//   3. send `out.send` at once, but the `after` messages of a Persist only when that Persist is durable
//   4. apply entries up to `out.apply_to`, in order, and then call `core.applied(index)`. The entries are in
//      `cached` until the next input, or else in the log
//   5. answer proposals, reads, transfers and log reads
//
// What is implemented: pre-vote, whose rejections carry the voter's own term; no votes while a leader is
// heard; check-quorum; leadership transfer; learners; membership changes by one voter at a time
// (membership.cc); commit by counting only in the leader's own term; ReadIndex with numbered rounds, also for
// reads on other members; flow control by messages and bytes; back-up by whole terms when logs differ; the
// leader's disk writes in parallel with its messages; tokens against the append ABA race (storage_queue.h);
// compare-and-append for proposals (append_precondition.h); a leader with a hung disk falls silent; early commits on
// followers with a read lease (early_commit.cc).
#pragma once

#include <cstdint>
#include <limits>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "codec/base/check.h"
#include "codec/base/status.h"
#include "raft/core/configuration.h"
#include "raft/core/message.h"
#include "raft/core/peer_record.h"
#include "raft/core/types.h"

namespace dqlite::raft {

struct CoreOptions {
  NodeId self = 0;
  uint64_t seed = 1;  // randomizes the election time-outs
  int heartbeat_ticks = 2;
  int election_ticks = 20;  // the shortest time-out; the longest is just under twice that
  // A leader whose disk has finished no write for longer than this falls silent, so that another member can
  // lead.
  int disk_timeout_ticks = 20;
  // A leader with uncommitted entries that makes no progress for this many of the shortest election time-outs
  // steps down: another member may be better placed [C13].
  int stall_timeouts = 20;
  size_t max_message_bytes = 1 << 20;        // entries of one AppendRequest; a larger entry goes alone
  size_t max_inflight_messages = 64;         // per follower
  size_t max_inflight_bytes = 16 << 20;      // per follower
  size_t max_uncommitted_bytes = 512 << 20;  // proposals beyond this are refused
  // Joiners are promoted to voters automatically while there are fewer voters than this. If it is above 2, the
  // second voter is promoted only when a third is ready, too: with two voters, the loss of either one stops the
  // cluster [C1].
  size_t max_voters = std::numeric_limits<size_t>::max();
  // While a follower has several entries to acknowledge, new ones wait for that, and then share one message
  // and one sync there; but not if they have `gathered_bytes` or more. While it has only one to acknowledge,
  // new ones are sent at once: where a single writer commits again and again, each entry then goes to every
  // follower immediately, and the fastest ones decide. An entry, its preface and its mark count as one.
  size_t gathered_bytes = 64 << 10;
  // The number of this process's first ReadRequest. It must not lie in a range that an earlier process of
  // this member has used; a random number will do.
  uint64_t first_question = 1;
  // The number of terms that the first campaign of this process skips, drawn at random. Members that were all
  // restored to different moments, and start one after another, could otherwise use a term a second time with
  // other entries, and nobody could tell the two apart [A13].
  Term skipped_terms = 0;
  // A member that may have led until it was restarted campaigns without waiting for a time-out (resume.cc).
  bool resumes_leadership = true;
  // Entries in memory that were handed out to be applied, for followers that lag a little.
  size_t cache_bytes = 16 << 20;
};

// What the disk held when the node started (raft/log).
struct Recovered {
  HardState hard_state;
  LogStart start;
  // The terms of the entries in the log, as runs: (first index of the run, term).
  std::vector<EntryId> term_runs;
  Index last_index = 0;  // start.last.index for an empty log
  // The configuration entries in the log, in ascending order.
  std::vector<std::pair<Index, Configuration>> configurations;
  // The highest commit index found on the disk, at least start.last.index.
  Index commit = 0;
  // 0, unless the disk lost entries that this member may have acknowledged. Then the member's vote is
  // suspended until its log holds an entry of this term or a later one; see
  // `Core::State::maybe_resume_voting`. This term is above every term in which the member took part, and is
  // stored as its current term already.
  Term vote_suspended_below = 0;
  // True if the vote is suspended because the member was restored (raft/core/peer_record.h), not because its
  // disk lost entries.
  bool was_restored = false;
  HeardCommit heard{};  // may be beyond the end of the log
  // The last entry of the log before it became corrupt; index 0: unknown. A candidate that has it lacks nothing that
  // this member has acknowledged.
  EntryId former_end{};
};

using ProposalId = uint64_t;  // from 1

// The entry on which a proposal's content was computed [A1]. A stream is one database.
struct Base {
  uint64_t stream = 0;
  EntryId newest;
  // 0, or an earlier proposal of the same term: then the base is the entry that it becomes. Its index was not
  // known yet, so `newest` is unused.
  ProposalId after = 0;
};

struct Proposal {
  ProposalId id = 0;
  // The term in which the content was computed; 0 if the content depends on nothing. The core appends the
  // proposal only if it leads this very term and every base is the newest entry of its stream
  // (append_precondition.h). If a proposal is refused, later ones of the term that name it as their base are
  // refused, too.
  Term term = 0;
  std::vector<Base> bases{};
  SharedBytes payload;
  // Null, or a small command that is appended directly before `payload`: both are, or neither. It is applied
  // like another member's entry. A leader that fails may leave it to be committed alone; the next entry then
  // has a later term.
  SharedBytes preface{};
  // True: while this node leads, followers learn that the entry is committed only after it is applied here, and
  // then at once. So a follower can acknowledge the entry, and no later read on the leader lacks it.
  bool is_held = false;
  // 0, or a stream that this entry ends: later proposals of the term that name the stream are refused. Those of later
  // terms are computed on a state that has this entry. Needs kFeatureLevelEndedStreams.
  uint64_t ended_stream = 0;
  // Null, or a small command that is appended before `preface` in the same way, unless the previous mark of this term
  // is equal to it.
  SharedBytes mark{};
  // The proposal is refused unless the newest configuration has all these holders of locks.
  codec::Fences fences{};

  [[nodiscard]] size_t size_bytes() const {
    return (payload ? payload->size() : 0) + (preface ? preface->size() : 0) + (mark ? mark->size() : 0);
  }
};

// A set of changes to make durable. The disk carries them out in order; several sets may share one sync.
struct Persist {
  uint64_t token = 0;                   // ascending, never reused
  std::optional<HardState> hard_state;  // stored before the entries
  Index truncate_from = 0;  // truncate the log from this index on, before `entries` are appended; 0: do not
  std::vector<Entry> entries;   // contiguous
  Index commit = 0;             // the current commit index, stored with the batch [A2]
  std::vector<Message> after;   // to be sent when all of this is durable
  bool records_commit = false;  // true if `commit` must be stored even without an entry
};

struct ProposalOutcome {
  ProposalId id = 0;
  Status status;  // ok: appended as `entry`; otherwise the reason for the refusal, which had no effect
  EntryId entry;
};

struct ReadOutcome {
  uint64_t id = 0;
  Status status;  // ok: leadership was confirmed after the read came in; wait until `index` is applied
  Index index = 0;
};

// A follower needs entries that are no longer in memory: read them from the log, then call
// `core.entries_read`.
struct LogReadRequest {
  NodeId peer = 0;
  Index from = 0;
  Index to = 0;  // inclusive
  size_t max_bytes = 0;
};

// A follower needs entries that are no longer in the log: send it a snapshot, then call `core.snapshot_sent`.
// Chunks may go out only while this node leads the term of the request; after that the driver drops the
// stream.
struct SnapshotRequest {
  NodeId peer = 0;
};

struct LeadershipEvent {
  bool gained = false;
  Term term = 0;
  // Gained: the index of this term's no-op; the node may write when that is applied. Lost: 0.
  Index noop = 0;
};

struct Output {
  std::vector<Persist> persist;
  std::vector<Message> send;
  Index apply_to = 0;                       // apply entries up to this index; 0: nothing new
  std::vector<LeadershipEvent> leadership;  // in order
  std::vector<ProposalOutcome> proposals;
  std::vector<ReadOutcome> reads;
  std::vector<LogReadRequest> log_reads;
  std::vector<SnapshotRequest> snapshots;
  std::vector<Message> snapshot_chunks;  // accepted for this term: store them, then answer with `SnapshotAck`
  std::vector<Message> snapshot_acks;    // from followers, for the snapshot that this node sends them
  std::optional<Status> transfer;        // how a transfer that this node began has ended
  bool configuration_changed = false;    // see `configuration()`
  // This member was restored: store that, then call `core.restore_recorded`; set once.
  std::optional<Restored> restored;
  bool repaired =
      false;  // the entry that `Recovered::vote_suspended_below` requires is on the disk; set once
  std::optional<Status> poisoned;  // an invariant is broken: stop acknowledging for good, and say why

  [[nodiscard]] bool empty() const;
};

struct PeerStatus {
  Member member;
  bool is_leader = false;
  Index match = 0;               // leader only, else 0
  int ticks_since_contact = -1;  // -1: never, or not known here
  bool is_caught_up = false;     // leader only
};

// What a leader's core must know of the read leases (raft/reads/README.md).
struct LeaseHolders {
  std::vector<NodeId> members{};  // those that have a lease or ask for one
  bool has_unknown = false;       // true if any member may still have a lease of an earlier leader
  bool may_commit_early = true;   // see early_commit.cc; only tests turn it off
};

class Core {
 public:
  Core(const CoreOptions& options, const Recovered& recovered);
  ~Core();
  Core(const Core&) = delete;
  Core& operator=(const Core&) = delete;

  // --- inputs ---
  void tick();
  void step(const Message& message);
  // Tells that a part of a message from `peer` has arrived. It counts as contact, so that a long message does
  // not look like silence [B13].
  void heard_from(NodeId peer);
  void persisted(uint64_t token);
  // Tells that entries up to `index` are applied. Before the first `take` it tells what the state machine
  // holds on disk already, which is committed even if the log does not say so.
  void applied(Index index);
  void propose(Proposal proposal);
  // Leader: makes the next `take` send the commit index to every follower. Otherwise a follower learns it with
  // the next entries or heartbeat, which saves each commit a second round of messages.
  void tell_commit();
  // Like `tell_commit`, but also for followers that have not acknowledged the committed entries yet.
  void hurry_commit();
  // Leader only, for its term. A holder learns of each commit at once. Its removal, and its change to a spare, are refused with
  // kBusy until its lease has ended, so that a later leader finds all holders in its configuration.
  void set_lease_holders(LeaseHolders holders);
  // Leader only: true for a member that gets the log, and whose lease is not in the way of a change.
  [[nodiscard]] bool may_hold_lease(NodeId id) const;
  // Begins a ReadIndex round, which confirms that the leader still led when this was called; the outcome is
  // in `Output::reads`. Its index covers every entry but a no-op that any member had committed by then.
  //
  // If `term` is not 0, this node must lead that very term, or the read fails at once. Success then also shows
  // that the term's no-op is committed, so that no entry of an earlier leader can appear later. If `term` is 0,
  // any leader will do: a node that does not lead asks the leader, again and again, for two election time-outs.
  void read(uint64_t id, Term term);
  // Leader only: hands leadership over to `target`, or if that is 0 to an up-to-date voter that is able
  // to lead. The outcome is in `Output::transfer`.
  void transfer(NodeId target);
  // Leader only, for its term: among up-to-date voters, a transfer without a target prefers the lowest weight.
  void set_weight(NodeId peer, uint64_t weight);
  // Changes CoreOptions::max_voters.
  void set_max_voters(size_t count);
  // Leader only, for its term: a member that is leaving is not promoted, and is the last choice for a transfer.
  void set_leaving(NodeId peer, bool is_leaving);
  // Leader only, for its term: a transfer without a target prefers an up-to-date voter that is not slow, whatever its weight.
  void set_slow(NodeId peer, bool is_slow);
  // Leader only: returns the voter that a transfer without a target would choose, or 0.
  [[nodiscard]] NodeId best_successor() const;
  // Appends the first entry of a cluster: a configuration of this node alone, committed like any entry.
  // Refused unless the log is empty, and begins at 0 or after an adopted state without configuration.
  Status bootstrap(uint64_t instance, const std::string& address,
                   uint32_t feature_level = kFirstFeatureLevel);
  // Membership changes: leader only, one at a time. Each returns the index of its configuration entry, or why
  // it was refused. A new member begins as a standby and is promoted when it has caught up, unless it is `pinned`.
  Result<Index> add_member(uint64_t instance, const std::string& address, bool pinned = false);
  // A change to kVoter takes effect at once if the member has caught up; otherwise the member becomes a
  // standby that is promoted when it has. Any other role stays until the next call. `pinned`: the role was
  // given by hand, so the role policy leaves it alone.
  Result<Index> change_role(NodeId id, MemberRole role, bool pinned = false);
  // Gives a standby a vote beside the only voter, for a transfer of leadership. Both voters get Member::promote and are not pinned, so the
  // role policy of any later leader takes one vote away. Returns kBusy, and changes nothing, unless the standby could lead now.
  Result<Index> share_only_vote(NodeId id);
  // Makes one entry, so that members can exchange their addresses.
  Result<Index> change_addresses(const std::map<NodeId, std::string>& addresses);
  // Makes a voter a standby that is promoted again when it has caught up.
  Result<Index> demote_until_caught_up(NodeId id);
  // If only one member is left beside `replicas`, its role is no longer pinned.
  Result<Index> remove_member(NodeId id, const std::vector<NodeId>& replicas = {});
  // The caller has checked that every member supports `level`. Appends nothing if the level is reached already.
  Result<Index> raise_feature_level(uint32_t level);
  // Replaces the holder of the lock of that name. The lock becomes free if `holder` has no claim. Otherwise its epoch
  // becomes the returned index. Needs kFeatureLevelLocks.
  Result<Index> set_lock(HeldLock holder);
  // Leader: whether `id` can lose its vote, since a majority of the other voters answers now, or since `id` does
  // not answer either. False: the members are being asked, so call it again.
  [[nodiscard]] bool majority_answers_without(NodeId id);
  void entries_read(NodeId peer,
                    std::vector<Entry> entries);  // answers a LogReadRequest; empty: unreadable
  // Answers a SnapshotRequest. `ok`: the follower has installed the snapshot, which ends with `last`.
  void snapshot_sent(NodeId peer, EntryId last, bool ok);
  // Tells that a received snapshot is durable here, and that the log is empty and begins after it. The last
  // chunk (`done`) comes out only when no entry is on its way to the disk. From then on until this call or
  // `snapshot_failed` no entry is accepted, so the driver can reset the log without a race.
  void snapshot_installed(const LogStart& start);
  // Tells that the stream whose last chunk came out was given up: its checksum was wrong, or the state
  // machine refused it.
  void snapshot_failed();
  // Tells that the log has dropped its entries up to `start.last`.
  void compacted(const LogStart& start);
  // Makes this member a cluster of its own. No message of another member may be passed in from then on. The
  // member keeps its whole log, including what may not be committed, appends a configuration of itself alone
  // in a new term, and leads soon after. Returns the index of that entry. Refused while this member leads,
  // installs a snapshot or its vote is suspended. `feature_level`: that of the member's directory, which may be
  // ahead of its log.
  Result<Index> force_new_cluster(uint64_t instance, const std::string& address,
                                  uint32_t feature_level = kFirstFeatureLevel);
  // Continues as a follower under the id with which the cluster has added this node again, after the committed removal of
  // its present id. The Raft log, the term and the vote stay.
  void rejoin_as(NodeId id);
  // False: the node votes and stores entries but does not campaign, as with a corrupt database, or before it
  // has a cluster id of its own.
  void set_may_campaign(bool may_campaign);
  // Makes a leader a follower, without a successor.
  void resign();
  // Tells that the connection to `peer` is gone: messages in flight are probably lost.
  void peer_unreachable(NodeId peer);

  // --- hellos; see raft/core/peer_record.h ---
  // The record that this member sends in its hello to `peer`; 0: any node.
  [[nodiscard]] PeerRecord peer_record_for(NodeId peer) const;
  // Tells that a connection with `peer` was made, before any message that arrives over it. `is_new_process`:
  // the peer was restarted since the last one. A member that was just started neither votes nor campaigns until
  // all others have told it what it may have forgotten, but waits for one election time-out at most.
  void hello_received(NodeId peer, const PeerRecord& peer_record, bool is_new_process);
  // Tells that the driver found this member's directory to be older than what the member had confirmed.
  void found_restored(const std::string& reason);
  // Tells that the disk records this member's vote as suspended below this term.
  void restore_recorded(Term vote_suspended_below);
  // True from Output::restored until `restore_recorded`. The member gives no vote meanwhile.
  [[nodiscard]] bool is_recording_restore() const;
  // Members that should get a hello soon: until then this member gives no vote.
  [[nodiscard]] std::vector<NodeId> unheard() const;
  // The newest entry that other members said is committed, if it may be missing here.
  [[nodiscard]] HeardCommit heard_commit() const;
  // True if that member holds a committed entry that is not in this member's history and can never become
  // part of it.
  [[nodiscard]] bool contradicts(const PeerRecord& told) const;
  // True if this member was elected although voters had forgotten entries, because no voter had any entry
  // that it lacks.
  [[nodiscard]] bool leads_by_consent() const;

  // --- outputs ---
  Output take();

  // --- views ---
  [[nodiscard]] Role role() const;
  [[nodiscard]] Term term() const;
  [[nodiscard]] Term durable_term() const;
  [[nodiscard]] NodeId self() const;
  [[nodiscard]] NodeId leader() const;  // 0: unknown
  [[nodiscard]] Index commit_index() const;
  [[nodiscard]] Term commit_term() const;         // of the newest committed entry
  [[nodiscard]] bool has_commit_to_tell() const;  // some follower may not know the commit index yet
  // True if a leader would send a small new entry to nobody before an answer comes (`gathered_bytes`), and
  // could not commit it alone.
  [[nodiscard]] bool is_gathering() const;
  [[nodiscard]] Index applied_index() const;
  // Leader: the oldest entry with `Proposal::is_held` that is not applied, or 0. The driver must call `applied`
  // promptly when it is.
  [[nodiscard]] Index first_held() const;
  [[nodiscard]] Index durable_index() const;  // entries at or below are on this node's disk
  [[nodiscard]] EntryId last() const;
  [[nodiscard]] bool is_vote_suspended()
      const;                                 // its log is damaged or was restored, and is not repaired yet
  [[nodiscard]] bool is_installing() const;  // a snapshot is replacing its log
  [[nodiscard]] const Configuration& configuration() const;  // the newest in the log
  [[nodiscard]] const Configuration& committed_configuration() const;
  [[nodiscard]] Index committed_configuration_index() const;
  [[nodiscard]] bool is_configuration_committed() const;
  [[nodiscard]] EntryId log_start() const;  // the log begins after this entry
  // The log start at `index`: the term there, and the last configuration committed at or below it.
  [[nodiscard]] Result<LogStart> log_start_at(Index index) const;
  [[nodiscard]] std::vector<PeerStatus> peers() const;
  // Entries that are in memory, from `from` up to the first that is not; the rest is in the log.
  [[nodiscard]] std::vector<Entry> cached(Index from, Index to) const;

  // Leader: true if it still sends to this member, or still has to tell it that it was removed.
  [[nodiscard]] bool has_follower(NodeId id) const;
  // True if the cluster has agreed to remove this member.
  [[nodiscard]] bool was_removed(NodeId id) const;
  // True if the member has answered this leader within an election time-out, or is this node itself.
  [[nodiscard]] bool is_in_contact(NodeId id) const;

  // Returns the checks of the core and of its driver. After a failed one, inputs are ignored and `take` returns only Output::poisoned.
  [[nodiscard]] Checks& checks() const;

 private:
  struct State;
  std::unique_ptr<State> state_;
};

}  // namespace dqlite::raft
