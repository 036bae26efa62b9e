#include "raft/locks/lock_history.h"

#include <algorithm>
#include <sstream>

#include "raft/locks/lock_arbiter.h"

namespace dqlite::raft {

LockHistory::LockHistory(const std::string& stored) {
  std::istringstream words(stored);
  for (std::string name; words >> name;) {
    if (name == "!") {
      if (uint64_t claim = 0; words >> claim) unconfirmed_releases_.push_back(claim);
    } else if (codec::LastRun run; words >> run.member >> run.epoch >> run.comes_last) {
      runs_[name] = run;
    }
  }
}

void LockHistory::handle_request(codec::LockRequest& request, uint64_t self) {
  if (request.action == codec::LockRequest::Action::kRelease) {
    std::erase(unconfirmed_releases_, request.fence.claim);
    unconfirmed_releases_.push_back(request.fence.claim);
    if (unconfirmed_releases_.size() > LockArbiter::kMaxLocks)
      unconfirmed_releases_.erase(unconfirmed_releases_.begin());
  }
  if (request.fence.is_set()) note(request.name, {self, request.fence.epoch, request.comes_last});

  const auto found = runs_.find(request.name);
  if (found != runs_.end()) request.last_run = found->second;
}

// A grant counts only if its program has started. In a stop of all machines, the lock may pass to a launcher that is exiting.
std::optional<codec::LockRequest> LockHistory::handle_view(const codec::LockRequest& request,
                                                           const codec::LockView& lock) {
  if (lock.is_running) note(lock.name, {lock.member, lock.fence.epoch, lock.is_switching});
  if (request.action == codec::LockRequest::Action::kRelease)
    std::erase(unconfirmed_releases_, request.fence.claim);

  if (!lock.fence.is_set() || !std::ranges::contains(unconfirmed_releases_, lock.fence.claim))
    return std::nullopt;
  return codec::LockRequest{codec::LockRequest::Action::kRelease, lock.name, {0, lock.fence.claim}};
}

// A stored epoch is not compared, because a forced recovery may have continued from a lower index.
void LockHistory::note(const std::string& name, codec::LastRun run) {
  run.is_witnessed = true;
  codec::LastRun& known = runs_[name];
  if (!known.is_witnessed || is_later_run(run, known)) known = run;
  if (runs_.size() <= LockArbiter::kMaxLocks) return;

  // Finished jobs are forgotten first, because each may have a name of its own.
  runs_.erase(std::ranges::min_element(
      runs_, {}, [](const auto& each) { return std::pair(!each.second.comes_last, each.second.epoch); }));
}

std::string LockHistory::text() const {
  std::string text;
  for (const auto& [name, run] : runs_) {
    if (!text.empty()) text += ' ';
    text += name + " " + std::to_string(run.member) + " " + std::to_string(run.epoch);
    text += run.comes_last ? " 1" : " 0";
  }
  for (const uint64_t claim : unconfirmed_releases_) text += " ! " + std::to_string(claim);
  return text;
}

}  // namespace dqlite::raft
