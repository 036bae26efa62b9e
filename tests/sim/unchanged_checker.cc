#include "tests/sim/unchanged_checker.h"

#include <ranges>
#include <string>

namespace dqlite::raft::sim {

// --- the guarantee ---

void UnchangedChecker::applied(Index index, const Write& write) {
  if (write.stream == kLeasedStream) versions_[index] = {sent_at_[write.id], write.update.after};
}

void UnchangedChecker::returned(const Read& read) {
  returned_.push_back({read, timeline_.now()});

  const auto version = versions_.find(read.index);
  if (version != versions_.end() && version->second.content == read.content) return;

  checker_.fail("transaction " + std::to_string(read.transaction) +
                " has succeeded without changes, but what it has read is not committed");
}

void UnchangedChecker::check_all_were_seen() {
  for (const Returned& each : returned_) check_seen(each);
}

// The product compares checksums. So a transaction that has missed two writes is correct if the second one has undone the first.
void UnchangedChecker::check_seen(const Returned& returned) {
  const Read& read = returned.read;
  for (const auto& [index, version] : versions_ | std::views::reverse) {
    if (version.sent_at <= returned.at && version.content == read.content) return;
    if (version.sent_at >= read.began_at) continue;

    return checker_.fail("[A7] transaction " + std::to_string(read.transaction) +
                         " has succeeded without changes, but has missed entry " + std::to_string(index) +
                         ", which was sent before it began");
  }
}

// --- the conditions of the shortcut ---

void UnchangedChecker::note_lease(int host, Term term, Micros confirms_until) {
  check(host, leases_[host] = {term, confirms_until});
}

void UnchangedChecker::granted(Term term, uint64_t lease) {
  holders_[term] = lease;
  for (const auto& [host, each] : leases_) check(host, each);
}

void UnchangedChecker::check(int host, const Lease& lease) {
  if (has_lost_terms_ || timeline_.now() >= lease.confirms_until) return;

  const auto later = holders_.upper_bound(lease.term);
  if (later == holders_.end()) return;

  checker_.fail("[A7] the read lease of h" + std::to_string(host) + " confirms the writes of term " +
                std::to_string(lease.term) + ", but the leader of term " + std::to_string(later->first) +
                " may write");
}

void UnchangedChecker::check_holder(int host, Term term, uint64_t lease) {
  const auto holder = holders_.find(term);
  if (holder != holders_.end() && holder->second == lease) return;

  checker_.fail("[A7] h" + std::to_string(host) + " takes the shortcut after its write lock of term " +
                std::to_string(term) + " has passed to another writer");
}

}  // namespace dqlite::raft::sim
