#include "tests/sim/invariant_checker.h"

#include <algorithm>
#include <ranges>

#include "codec/checksum.h"

namespace dqlite::raft::sim {

namespace {

std::string host_name(int host) {
  return "h" + std::to_string(host);
}

}  // namespace

uint64_t mix(uint64_t hash, uint64_t value) {
  hash ^= value + 0x9e3779b97f4a7c15ULL + (hash << 6) + (hash >> 2);
  return hash * 0xff51afd7ed558ccdULL;
}

uint64_t hash_of(const Entry& entry) {
  const auto kind = static_cast<uint64_t>(entry.kind);
  return entry.payload ? codec::checksum(*entry.payload, kind) : kind;
}

Bytes encode(const Write& write, size_t padding) {
  Bytes bytes;
  codec::Writer writer(bytes);
  writer.u64(write.id);
  writer.u64(write.stream);
  writer.u64(write.base.index);
  writer.u64(write.base.term);
  writer.u64(write.announces);
  writer.u8(static_cast<uint8_t>(write.kind));
  if (write.stream == kLeasedStream) {
    writer.u64(write.update.before);
    writer.u64(write.update.after);
    writer.u64(write.follows);
  }
  bytes.resize(bytes.size() + padding, static_cast<uint8_t>(write.id));
  return bytes;
}

Write decode_write(const SharedBytes& payload) {
  Write write;
  if (!payload) return write;
  codec::Reader reader(*payload);
  write.id = reader.u64();
  write.stream = reader.u64();
  write.base.index = reader.u64();
  write.base.term = reader.u64();
  write.announces = reader.u64();
  write.kind = static_cast<Write::Kind>(reader.u8());
  if (write.stream == kLeasedStream) {
    write.update.before = reader.u64();
    write.update.after = reader.u64();
    write.follows = reader.u64();
  }
  return write;
}

void InvariantChecker::fail(const std::string& what) {
  if (!violation_.empty()) return;
  violation_ = what;
  trace_.line(0, "VIOLATION " + what);
}

// --- entries ---

void InvariantChecker::logged(int host, const Entry& entry, Term previous_term) {
  const uint64_t write = entry.kind == EntryKind::kCommand ? decode_write(entry.payload).id : 0;
  const Known known{hash_of(entry), previous_term, write, entry.kind == EntryKind::kNoop};
  const auto [found, is_new] = entries_.try_emplace(entry.id(), known);
  if (is_new) return;
  // Term 0: the entry before it is no longer in any log.
  const bool same_before =
      previous_term == 0 || found->second.previous_term == 0 || found->second.previous_term == previous_term;
  if (found->second.hash != known.hash || !same_before) {
    fail("log matching: entry " + text(entry.id()) + " of " + host_name(host) + " differs");
  }
}

void InvariantChecker::committed(int host, EntryId entry, Term known_in) {
  const auto [found, is_new] = committed_.try_emplace(entry.index, Committed{entry.term, known_in});
  if (found->second.term != entry.term) {
    fail("state machine safety: " + host_name(host) + " committed " + text(entry) + ", another node " +
         text(EntryId{entry.index, found->second.term}));
  }
  if (!is_new) return;
  const auto known = entries_.find(entry);
  if (known == entries_.end() || known->second.write == 0) return;
  const uint64_t write = known->second.write;
  write_committed(write, entry);
  if (const auto name = names_.find(write); name != names_.end()) write_committed(name->second, entry);
}

void InvariantChecker::write_committed(uint64_t write, EntryId entry) {
  if (!committed_writes_.try_emplace(write, entry.index).second) {
    fail("write " + std::to_string(write) + " was committed twice, the second time as " + text(entry));
  }
  if (dropped_.contains(write)) {
    fail("write " + std::to_string(write) + " was said to have no effect, and was committed as " +
         text(entry));
  }
}

void InvariantChecker::applied(int host, const Entry& entry, uint64_t state_hash) {
  const auto [found, is_new] = states_.try_emplace(entry.index, state_hash);
  if (found->second != state_hash) {
    fail("state-machine equality: " + host_name(host) + " differs after " + text(entry.id()));
  }
}

void InvariantChecker::became_leader(int host, Term term, const Log& log) {
  const auto [found, is_new] = leaders_.try_emplace(term, host);
  if (found->second != host) {
    fail("election safety: " + host_name(found->second) + " and " + host_name(host) + " lead term " +
         std::to_string(term));
  }
  if (!is_new) return;
  for (auto each = committed_.upper_bound(log.start().last.index); each != committed_.end(); ++each) {
    const auto& [index, entry] = *each;
    if (entry.known_in >= term || log.term_at(index) == entry.term) continue;
    return fail("leader completeness: " + host_name(host) + " leads term " + std::to_string(term) +
                " without the committed entry " + text(EntryId{index, entry.term}));
  }
}

Index InvariantChecker::highest_change() const {
  for (const auto& [index, entry] : committed_ | std::views::reverse) {
    const auto known = entries_.find({index, entry.term});
    if (known != entries_.end() && !known->second.is_noop) return index;
  }
  return 0;
}

uint64_t InvariantChecker::state_hash(Index index) const {
  const auto found = states_.find(index);
  return found == states_.end() ? 0 : found->second;
}

// --- promises ---

Term InvariantChecker::promised_term(NodeId node) const {
  const auto found = promised_terms_.find(node);
  return found == promised_terms_.end() ? 0 : found->second;
}

void InvariantChecker::check_vote(NodeId node, Term term, NodeId candidate, const Log& log) {
  const HardState stored = log.hard_state();
  const std::string who = "member " + std::to_string(node) + " in term " + std::to_string(term);
  if (stored.term == term && stored.vote != candidate)
    fail("a vote before it was durable: " + who + " for " + std::to_string(candidate));
  const auto [found, is_new] = votes_.try_emplace({node, term}, candidate);
  if (found->second != candidate) {
    fail("two votes: " + who + " for " + std::to_string(found->second) + " and for " +
         std::to_string(candidate));
  }
}

void InvariantChecker::sent(int host, const Message& message, const Log& log) {
  const auto* request = std::get_if<VoteRequest>(&message.body);
  const auto* response = std::get_if<VoteResponse>(&message.body);
  const auto* consent = std::get_if<VoteConsent>(&message.body);
  const bool is_pre_vote = (request != nullptr && request->pre_vote) ||
                           (consent != nullptr && consent->pre_vote) ||
                           (response != nullptr && response->pre_vote && response->granted);
  if (is_pre_vote) return;  // carries the term that is asked for, in which no member is yet
  // These two promise nothing for their terms.
  if (std::holds_alternative<SnapshotAck>(message.body) || std::holds_alternative<ReadRequest>(message.body))
    return;
  Term& promised = promised_terms_[message.from];
  promised = std::max(promised, message.term);
  if (log.hard_state().term < message.term) {
    fail("a message before its term was durable: " + host_name(host) + " in term " +
         std::to_string(message.term));
  }
  if (request != nullptr) check_vote(message.from, message.term, message.from, log);
  if (response != nullptr && response->granted && !response->pre_vote)
    check_vote(message.from, message.term, message.to, log);
  if (consent != nullptr) check_vote(message.from, message.term, message.to, log);
  const auto* append = std::get_if<AppendResponse>(&message.body);
  // An acknowledgement may be late: it was true before a truncation that belongs to a newer term.
  const bool is_of_now = log.hard_state().term == message.term;
  if (append != nullptr && !append->rejected && is_of_now && append->match > log.last_index()) {
    fail("acknowledged before durable: " + host_name(host) + " says " + std::to_string(append->match) +
         ", its disk ends at " + std::to_string(log.last_index()));
  }

  const auto* stored = std::get_if<LeaderStored>(&message.body);
  if (stored == nullptr) return;
  highest_stored_told_ = std::max(highest_stored_told_, stored->index);
  if (is_of_now && stored->index > log.last_index())
    fail("announced before durable: " + host_name(host) + " says " + std::to_string(stored->index));
}

// --- versions ---

void InvariantChecker::started(uint64_t instance, uint32_t supported_level) {
  supported_[instance] = std::max(supported_[instance], supported_level);
}

uint32_t InvariantChecker::highest_supported(uint64_t instance) const {
  const auto found = supported_.find(instance);
  return found == supported_.end() ? 0 : found->second;
}

// --- writes ---

uint64_t InvariantChecker::new_attempt(uint64_t name) {
  const uint64_t attempt = new_write();
  names_[attempt] = name;
  return attempt;
}

void InvariantChecker::acked(uint64_t write, Index index) {
  const auto earlier = before_loss_.find(write);
  if (earlier != before_loss_.end() && earlier->second == index && !committed_writes_.contains(write)) {
    lost_.emplace(write, index);
    return;
  }
  acked_.try_emplace(write, index);
  highest_acked_ = std::max(highest_acked_, index);
  const auto found = committed_writes_.find(write);
  if (found == committed_writes_.end() || found->second != index) {
    fail("write " + std::to_string(write) + " was acknowledged as entry " + std::to_string(index) +
         ", which is not what was committed");
  }
}

void InvariantChecker::dropped(uint64_t write) {
  dropped_[write] = true;
  const auto found = committed_writes_.find(write);
  if (found != committed_writes_.end()) {
    fail("write " + std::to_string(write) + " was committed as entry " + std::to_string(found->second) +
         ", and is said to have no effect");
  }
}

void InvariantChecker::lose(Index kept, EntryId newest, Term term) {
  std::erase_if(committed_, [&](const auto& item) { return item.first > kept; });
  const Index left = highest_commit();
  before_loss_ = committed_writes_;
  std::erase_if(committed_writes_, [&](const auto& item) { return item.second > left; });
  std::erase_if(states_, [&](const auto& item) { return item.first > left; });
  std::erase_if(leaders_, [&](const auto& item) { return item.first > term; });
  std::erase_if(entries_, [&](const auto& item) {
    return std::pair(item.first.term, item.first.index) > std::pair(newest.term, newest.index);
  });
  // Writes that had no effect may be on a disk again.
  dropped_.clear();
  for (const auto& [write, index] : acked_) {
    if (index > left) lost_.emplace(write, index);
  }
  std::erase_if(acked_, [&](const auto& item) { return item.second > left; });
  highest_acked_ = std::min(highest_acked_, left);
  owed_by_leader_ = std::min(owed_by_leader_, left);
}

void InvariantChecker::forget_votes(NodeId node, Term after) {
  std::erase_if(votes_,
                [&](const auto& item) { return item.first.first == node && item.first.second > after; });
  promised_terms_[node] = after;
}

bool InvariantChecker::has_lost_acked() const {
  return std::any_of(lost_.begin(), lost_.end(),
                     [this](const auto& item) { return !committed_writes_.contains(item.first); });
}

void InvariantChecker::check_acked_are_there(Index applied_to) {
  for (const auto& [write, index] : acked_) {
    const auto found = committed_writes_.find(write);
    const bool is_there = found != committed_writes_.end() && found->second == index && index <= applied_to;
    if (!is_there) {
      return fail("the acknowledged write " + std::to_string(write) + " (entry " + std::to_string(index) +
                  ") is gone");
    }
  }
}

}  // namespace dqlite::raft::sim
