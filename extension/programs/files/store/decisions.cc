#include "extension/programs/files/store/decisions.h"

#include <algorithm>

namespace dqlite::launcher::files {
namespace {

template <typename Predicate>
Offers offers_with(Offers offers, const Predicate& predicate) {
  std::erase_if(offers, [&](const auto& each) { return !predicate(each.second); });
  return offers;
}

bool have_same_files(const Offers& offers) {
  return std::ranges::all_of(
      offers, [&](const auto& each) { return each.second.digest == offers.begin()->second.digest; });
}

// True if `offer` has files, in each directory in which any machine has some.
bool fills_all_roots(const Offer& offer, const Offers& all) {
  return offer.filled_roots != 0 && std::ranges::all_of(all, [&](const auto& each) {
           return (each.second.filled_roots & ~offer.filled_roots) == 0;
         });
}

// Among machines with the same files, the program starts where it would without --files.
Source choose_among(const Offers& equal, uint64_t home, uint64_t own_member) {
  const bool is_chosen = equal.contains(home) ? home == own_member : equal.contains(own_member);
  return is_chosen ? Source::kThisMachine : Source::kOtherMachine;
}

// This machine may have been down while another one ran the program.
Source confirm_last_holder(const Answers& answers) {
  const size_t count = answers.last_runs.size();
  if (count < answers.member_count && !answers.has_timed_out) return Source::kAwaitsAnswers;
  return count > answers.member_count / 2 ? Source::kThisMachine : Source::kUnconfirmed;
}

Source compare_offers(const Answers& answers, uint64_t home, uint64_t own_member) {
  // A machine that was empty may have been filled since its launcher stopped.
  const uint64_t round = newest_round(answers.offers);
  const Offers valid = offers_with(
      answers.offers, [round](const Offer& each) { return each.filled_roots != 0 || each.round == round; });
  const bool is_complete = valid.size() + answers.timed_out_plain_count >= answers.machine_count;
  if (!is_complete && !answers.has_timed_out) return Source::kAwaitsAnswers;

  const Offers filled = offers_with(valid, [](const Offer& each) { return each.filled_roots != 0; });
  const Offers with_data =
      offers_with(answers.offers, [](const Offer& each) { return each.has_brought_data; });
  const bool may_data_decide = !with_data.empty() && fills_all_roots(with_data.begin()->second, filled);
  if (may_data_decide && with_data.size() == 1) return choose_among(with_data, home, own_member);
  if (valid.size() + answers.plain_count < answers.machine_count) return Source::kSilence;
  if (!is_complete) return Source::kAwaitsAnswers;
  if (filled.size() <= 1) return choose_among(filled.empty() ? valid : filled, home, own_member);

  if (std::ranges::any_of(filled, [](const auto& each) { return !each.second.digest; }))
    return Source::kAwaitsDigests;
  if (have_same_files(filled)) return choose_among(filled, home, own_member);
  if (may_data_decide && have_same_files(with_data)) return choose_among(with_data, home, own_member);
  return Source::kConflict;
}

}  // namespace

Disposal dispose_of(const LocalVersion& local, std::optional<uint64_t> stored,
                    std::optional<uint64_t> applied) {
  using Type = LocalVersion::Type;
  if (local.type == Type::kMissing) return Disposal::kNone;
  if (local.type == Type::kSpecial) return stored ? Disposal::kMoveAside : Disposal::kNone;
  if (!local.digest) return Disposal::kMoveAside;

  if (local.digest == stored)
    return local.has_conflicting_link || local.needs_wal ? Disposal::kDelete : Disposal::kKeep;
  if (local.type == Type::kDirectory) return Disposal::kRemoveIfEmpty;
  return local.digest == applied ? Disposal::kDelete : Disposal::kMoveAside;
}

// A power failure loses unsynced writes, and a kill may have interrupted a save that SIGTERM had begun.
bool are_files_intact(const RunEnd& end) {
  return end.is_clean || (!end.has_rebooted && !end.was_killed);
}

bool is_edit(const EditEvidence& evidence) {
  if (evidence.exists) return evidence.has_changed;
  if (evidence.has_lost_parent) return true;
  return evidence.has_changed && !evidence.is_root_empty && !evidence.has_stale_files;
}

std::string find_emptied_directory(const std::string& root, const std::map<std::string, bool>& files) {
  struct Tally {
    size_t all = 0;
    size_t deleted = 0;
  };
  std::map<std::pair<std::string, bool>, Tally> tallies;  // by the prefix, and true with the subdirectories
  for (const auto& [key, is_deleted] : files) {
    const auto count = [&, is_deleted = is_deleted](const std::string& prefix, bool has_subdirectories) {
      Tally& tally = tallies[{prefix, has_subdirectories}];
      tally.all++;
      tally.deleted += is_deleted ? 1 : 0;
    };
    count(key.substr(0, key.rfind('/') + 1), false);
    for (size_t slash = root.size() - 1; slash != std::string::npos; slash = key.find('/', slash + 1))
      count(key.substr(0, slash + 1), true);
  }

  for (const auto& [directory, tally] : tallies) {
    if (tally.deleted >= kManyDeletedFiles && tally.deleted > tally.all / 2) return directory.first;
  }
  return "";
}

bool do_edits_count(const Differences& differences) {
  // The other edits may belong to the same deployment, and two versions must not be mixed.
  if (differences.empty_a_directory) return false;
  if (differences.follow_clean_stop) return true;

  // A part of the differences would be a state that the directories never had: one database could go back while others go on.
  return differences.are_all_edits && !differences.exceed_limits;
}

bool is_own_change(const ChoiceEvidence& evidence) {
  return evidence.chosen != evidence.base && evidence.chosen != evidence.stored;
}

bool needs_force(const ChoiceEvidence& evidence) {
  if (evidence.chosen == evidence.stored) return false;
  return evidence.stored != evidence.base || evidence.may_be_damaged;
}

uint64_t newest_round(const Offers& offers) {
  uint64_t round = 0;
  for (const auto& [member, offer] : offers) round = std::max(round, offer.round);
  return round;
}

Source choose_source(const Answers& answers, uint64_t own_member) {
  uint64_t newest_run = 0;
  for (const auto& [member, epoch] : answers.last_runs) newest_run = std::max(newest_run, epoch);
  if (newest_run == 0) {
    if (answers.founder != 0 && !answers.offers.contains(answers.founder)) return Source::kHomeSilent;
    return compare_offers(answers, answers.founder, own_member);
  }

  const auto last =
      std::ranges::find(answers.offers, newest_run, [](const auto& each) { return each.second.ran_epoch; });
  if (last == answers.offers.end()) return Source::kHomeSilent;
  if (last->second.filled_roots == 0) return compare_offers(answers, last->first, own_member);
  return last->first == own_member ? confirm_last_holder(answers) : Source::kOtherMachine;
}

}  // namespace dqlite::launcher::files
