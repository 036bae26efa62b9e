#include "raft/core/reads.h"

#include <algorithm>
#include <utility>

namespace dqlite::raft {

void ReadRounds::begin_round(Index commit) {
  round_++;
  for (const ReadOrigin& origin : waiting_) pending_.push_back({origin, round_, commit});
  waiting_.clear();
}

std::vector<ConfirmedRead> ReadRounds::confirm(uint64_t round) {
  std::vector<ConfirmedRead> done;
  while (!pending_.empty() && pending_.front().round <= round) {
    done.push_back({pending_.front().origin, pending_.front().index});
    pending_.pop_front();
  }
  return done;
}

std::vector<ReadOrigin> ReadRounds::take_all() {
  std::vector<ReadOrigin> all;
  for (const Pending& read : pending_) all.push_back(read.origin);
  all.insert(all.end(), waiting_.begin(), waiting_.end());
  pending_.clear();
  waiting_.clear();
  return all;
}

std::optional<uint64_t> ForwardedReads::ask(NodeId leader, uint64_t now, uint64_t timeout) {
  std::erase_if(open_, [&](const auto& each) {
    const Question& question = each.second;
    if (question.leader == leader && now < question.sent_at + timeout) return false;
    waiting_.insert(waiting_.end(), question.reads.begin(), question.reads.end());
    return true;
  });
  if (waiting_.empty()) return std::nullopt;
  const uint64_t number = next_number_++;
  open_[number] = {leader, now, std::exchange(waiting_, {})};
  return number;
}

std::vector<uint64_t> ForwardedReads::answered(uint64_t number) {
  std::vector<uint64_t> ids;
  const auto found = open_.find(number);
  if (found == open_.end()) return ids;
  for (const Read& read : found->second.reads) ids.push_back(read.id);
  open_.erase(found);
  return ids;
}

std::vector<uint64_t> ForwardedReads::take_older_than(uint64_t since) {
  std::vector<uint64_t> ids;
  const auto take_from = [&](std::vector<Read>& reads) {
    std::erase_if(reads, [&](const Read& read) {
      if (read.began_at >= since) return false;
      ids.push_back(read.id);
      return true;
    });
  };
  take_from(waiting_);
  for (auto& [number, question] : open_) take_from(question.reads);
  std::erase_if(open_, [](const auto& each) { return each.second.reads.empty(); });
  return ids;
}

std::vector<uint64_t> ForwardedReads::take_all() {
  return take_older_than(UINT64_MAX);
}

}  // namespace dqlite::raft
