#include "raft/membership/peer_records.h"

#include <algorithm>
#include <utility>

#include "raft/recovery/marker_files.h"

namespace dqlite::raft {

PeerRecords::PeerRecords(Services services, const ClusterId& cluster, Index committed_at_start)
    : services_(std::move(services)),
      cluster_(cluster),
      committed_at_start_(committed_at_start),
      noted_(services_.core.heard_commit()) {
  services_.handshake.set_peer_record_hooks(
      {[this](NodeId peer) { return services_.core.peer_record_for(peer); },
       [this](const net::Hello& hello) { listen(hello); },
       [this](const net::MemberStart& ended) { succeed(ended); }});
}

void PeerRecords::listen(const net::Hello& hello) {
  if (!hello.peer_record) return;  // only a malformed hello names a member and lacks its record

  const PeerRecord& record = *hello.peer_record;
  const auto [process, is_new] = processes_.try_emplace(hello.node_id, hello.boot_nonce);
  const bool is_new_process = is_new || process->second != hello.boot_nonce;
  process->second = hello.boot_nonce;
  log_ends_[hello.node_id] = record.last.index;
  services_.levels.hello_received(hello);
  services_.replicas.learn(
      {hello.node_id, hello.instance, hello.boot_counter, hello.feature_level, hello.replica});
  services_.core.hello_received(hello.node_id, record, is_new_process);
  if (hello.ended_start && services_.handshake.is_older_than(*hello.ended_start)) succeed(*hello.ended_start);
  if (is_new_process) check_for_lost_majority(hello.node_id, record);
  check_for_other_history(hello, record);
}

// Warns of a member whose history differs from this node's. That member fails as soon as this one's leader
// writes to it, or this one does. The one that continues has to show the reason, too.
void PeerRecords::check_for_other_history(const net::Hello& hello, const PeerRecord& peer_record) {
  if (!services_.core.contradicts(peer_record)) return;
  lost_ = formatted(
      "conflicting committed entry: member {} at {} has committed entry {}, but this node has no entry or a "
      "different entry at that index: {}",
      hello.node_id, hello.address, text(peer_record.committed.entry), kTwoHistories);
}

void PeerRecords::succeed(const net::MemberStart& ended) {
  start_to_be_ = ended.counter + 1;
  services_.core.found_restored(
      "this node's directory is older than boot counter " + std::to_string(ended.counter) +
      ", which other members have seen, as if it had been restored from a disk snapshot or a backup");
  if (services_.core.is_vote_suspended()) renumber();
}

void PeerRecords::renumber() {
  if (start_to_be_ != 0 && services_.renumber) services_.renumber(start_to_be_);
}

// Warns if most voters have lost an entry. What was committed when this process started must be in the logs
// of a majority for ever.
void PeerRecords::check_for_lost_majority(NodeId member, const PeerRecord& peer_record) {
  const Configuration& members = services_.core.committed_configuration();
  if (peer_record.last.index >= committed_at_start_ || !members.is_voter(member)) return;
  if (peer_record.knows_former_end) return;
  shorter_.insert(member);
  if (shorter_.size() <= members.voter_count() - members.quorum()) return;
  lost_ = "possible data loss: entry " + std::to_string(committed_at_start_) +
          " was stored by a majority, but most voters restarted without it, as if several "
          "nodes had been restored from disk snapshots or backups. The cluster continues with "
          "the newest remaining Raft log; acknowledged transactions that are not in that log "
          "are lost";
}

void PeerRecords::dial_unheard() {
  for (NodeId member : services_.core.unheard()) services_.network.wake(member);
}

void PeerRecords::tick() {
  dial_unheard();
  constexpr int kListeningTicks = 100;
  if (++ticks_ == kListeningTicks) services_.handshake.set_has_listened();
  constexpr int kRetryTicks = 20;
  if (restored_ && !is_noting_ && ++ticks_unnoted_ % kRetryTicks == 0) note_restored();
  note_heard();
}

void PeerRecords::found_out(const Restored& restored) {
  was_rolled_back_ = true;
  restored_ = RepairMarker{restored.vote_suspended_below, restored.reason, true};
  note_restored();
}

// Writes the marker. If the disk is full or fails, that is tried again; until then the member gives no vote
// either.
void PeerRecords::note_restored() {
  is_noting_ = true;
  services_.reader.post([this, note = *restored_] {
    const Status noted = write_repair_marker(services_.disk, services_.directory, note);
    services_.loop.post([this, note, noted] {
      is_noting_ = false;
      if (!noted) return;
      restored_.reset();
      services_.core.restore_recorded(note.vote_suspended_below);
      services_.is_vote_suspended(note);
      renumber();
    });
  });
}

void PeerRecords::note_heard() {
  const HeardCommit heard = services_.core.heard_commit();
  const bool is_missing_here = heard.entry.index > services_.core.last().index;
  if (is_noting_heard_ || !is_missing_here || heard == noted_) return;
  is_noting_heard_ = true;
  services_.reader.post([this, heard, cluster = cluster_] {
    // A failed write loses nothing but the memory of this entry.
    const Status written = write_peer_records(services_.disk, services_.directory, cluster, heard);
    services_.loop.post([this, heard, written] {
      is_noting_heard_ = false;
      if (written) noted_ = heard;
    });
  });
}

void PeerRecords::elected() {
  if (!services_.core.leads_by_consent()) return;
  lost_ =
      "possible data loss: this node was elected by all voters although some had lost "
      "entries, as if they had been restored from disk snapshots or backups. This node had "
      "the newest Raft log, up to entry " +
      std::to_string(services_.core.last().index) +
      "; any transactions that were acknowledged after that entry are lost";
}

void PeerRecords::change_cluster(const ClusterId& cluster) {
  cluster_ = cluster;
  lost_.clear();
}

bool PeerRecords::awaits_entries() const {
  const Core& core = services_.core;
  if (core.leader() != 0 || core.heard_commit().entry.index <= core.last().index) return false;
  // A spare receives no entries, and is told of no leader.
  const Member* self = core.configuration().find(core.self());
  if (self != nullptr && self->role == MemberRole::kSpare) return false;
  // The members that have the entry may be healthy, and only unable to connect to this node.
  return !services_.network.is_outbound_only();
}

bool PeerRecords::lacks_entries() const {
  if (!lost_.empty()) return true;

  const auto has_them = [this](const auto& end) {
    return end.second >= services_.core.heard_commit().entry.index && services_.network.answers(end.first);
  };
  return awaits_entries() && std::ranges::none_of(log_ends_, has_them);
}

// Any member that has stopped before the others is behind at its next start, so that is not described as a loss.
std::string PeerRecords::trouble() const {
  if (!awaits_entries()) return lost_;
  return "this node is behind the cluster, so it cannot lead and does not know the current roles; it catches up when a leader reaches it";
}

}  // namespace dqlite::raft
