#include "raft/membership/departures.h"

#include <algorithm>

#include "raft/recovery/marker_files.h"

namespace dqlite::raft {

void Departures::tick() {
  const Configuration& configuration = services_.core.configuration();
  std::erase_if(departed_, [&](NodeId id) {
    return configuration.find(id) == nullptr || services_.network.answers(id);
  });
  const bool is_due = ticks_ == 0;
  ticks_ = (ticks_ + 1) % services_.retry_ticks;
  for (const Member& member : configuration.members) {
    // Nothing else connects to a spare.
    if (is_due && member.role == MemberRole::kSpare && is_sole_voter()) services_.network.wake(member.id);
    maybe_ask(member, is_due);
  }
  if (is_due) maybe_store();
}

void Departures::maybe_ask(const Member& member, bool may_repeat) {
  const bool refuses = services_.network.link_refusal(member.id).code() == Code::kRefused;
  if (!refuses || !services_.identify || std::ranges::contains(departed_, member.id)) return;
  const Result<base::Address> address = base::parse_address(services_.network.address_of(member.id));
  if (!address) return;
  if (const auto [question, is_first] = questions_.try_emplace(member.id, Question::kFirst); !is_first) {
    if (question->second != Question::kAnswered || !may_repeat) return;
    question->second = Question::kRepeated;
  }
  services_.identify(*address, [this, id = member.id](const Result<net::ProbeAnswer>& answer) {
    questions_[id] = Question::kAnswered;
    if (!answer || !services_.handshake.shows_departure(id, answer->hello)) return;
    departed_.push_back(id);
    maybe_store();
  });
}

void Departures::maybe_store() {
  if (is_storing_ || departed_ == stored_) return;
  is_storing_ = true;
  services_.reader.post([this, members = departed_, cluster = services_.handshake.identity().cluster_id] {
    const Status written = write_departures(services_.disk, services_.directory, cluster, members);
    services_.loop.post([this, members, written] {
      is_storing_ = false;
      if (written) stored_ = members;
    });
  });
}

bool Departures::is_sole_voter() const {
  const Configuration& configuration = services_.core.configuration();
  return configuration.voter_count() == 1 && configuration.is_voter(services_.core.self());
}

bool Departures::may_campaign() const {
  const bool awaits_answer =
      std::ranges::any_of(questions_, [](const auto& each) { return each.second == Question::kFirst; });
  return departed_.empty() && !(awaits_answer && is_sole_voter());
}

std::string Departures::warning() const {
  const Member* member = departed_.empty() ? nullptr : services_.core.configuration().find(departed_.front());
  if (member == nullptr) return {};
  return "this node accepts no writes: " + text(*member) +
         " continues as a new cluster after dqlite_recover('force'). To keep the new cluster, stop "
         "this node, move its directory away, and let it join " +
         member->address;
}

}  // namespace dqlite::raft
