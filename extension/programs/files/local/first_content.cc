#include "extension/programs/files/local/first_content.h"

#include <algorithm>
#include <bit>

#include "codec/checksum.h"
#include "codec/fields.h"
#include "extension/programs/files/tree/local_content.h"

namespace dqlite::launcher::files {
namespace {

// The operator may copy or delete files while the launchers wait.
constexpr std::chrono::seconds kScanInterval{2};

}  // namespace

// Directories do not count, because an installation creates empty ones. An unreadable directory may have files.
Status FirstContent::for_each_file(const std::function<void(const std::string&, const Tree::Found&)>& take) {
  std::vector<std::string> keys;
  std::set<std::string> unreadable;
  const Tree::Visitor visitor{
      .key = [&keys](const std::string& key) { keys.push_back(key); },
      .unreadable = [&unreadable](const std::string& key) { unreadable.insert(key); }};
  for (const Root& root : tree_.selection().roots()) DQLITE_TRY(tree_.walk(root.prefix, visitor));

  DQLITE_TRY(tree_.refresh_databases());
  for (const std::string& key : keys) {
    const std::optional<Tree::Found> found = tree_.is_tracked(key) ? tree_.find(key) : std::nullopt;
    const bool may_have_files = unreadable.contains(key) && !key.ends_with("/lost+found");
    if (found && (may_have_files || S_ISREG(found->info.st_mode) || S_ISLNK(found->info.st_mode)))
      take(key, *found);
  }
  return Status::ok();
}

Status FirstContent::scan() {
  const Deadline began = Clock::now();
  tree_.refresh_mounts();
  const Selection& selection = tree_.selection();
  uint64_t signature = 0;
  offer_.filled_roots = 0;
  DQLITE_TRY(for_each_file([&](const std::string& key, const Tree::Found& found) {
    const auto index = static_cast<int>(selection.root_of(key) - selection.roots().data());
    offer_.filled_roots |= std::rotl(uint64_t{1}, index);
    signature += signature_of(found.info);
  }));

  if (std::exchange(signature_, signature) != signature) offer_.digest.reset();
  scan_at_ = next_scan_time(began, kScanInterval);
  return Status::ok();
}

Status FirstContent::compute_digest() {
  uint64_t sum = kEmptyDigest;
  DQLITE_TRY(for_each_file([&sum](const std::string& key, const Tree::Found& found) {
    // Nothing relies on this content after a power failure, so no file needs a sync.
    const std::optional<uint64_t> digest = read_digest(found.place, found.info, /*synced_ns=*/INT64_MAX);
    sum += codec::checksum(write_fields(key, digest.value_or(0)));
  }));
  offer_.digest = sum;
  return Status::ok();
}

Status FirstContent::answer(const codec::FilesFacts& facts) {
  if (std::exchange(sent_epoch_, facts.home_epoch) != facts.home_epoch)
    DQLITE_TRY(store_.report_last_run(facts.member, facts.home_epoch));

  DQLITE_TRY_VALUE(const Offers offers, store_.offers());
  const uint64_t round = newest_round(offers) + (sent_offer_ ? 0 : 1);
  const bool is_new_round = std::exchange(offer_.round, round) != round;
  if (is_new_round || Clock::now() >= scan_at_) DQLITE_TRY(scan());
  if (needs_digest_ && !offer_.digest) DQLITE_TRY(compute_digest());

  if (std::exchange(sent_offer_, offer_) != offer_) DQLITE_TRY(store_.offer(facts.member, offer_));
  if (is_new_round) asked_at_ = Clock::now();
  return Status::ok();
}

void FirstContent::count_plain_members(Answers& answers) {
  if (Clock::now() >= list_plain_at_) {
    std::map<uint64_t, Deadline> former = std::exchange(plain_since_, {});
    for (const uint64_t member : list_plain_())
      plain_since_[member] = former.try_emplace(member, Clock::now()).first->second;
    list_plain_at_ = Clock::now() + kScanInterval;
  }

  for (const auto& [member, since] : plain_since_) {
    // A launcher has started there since the member was asked.
    if (answers.last_runs.contains(member) || answers.offers.contains(member)) continue;

    answers.plain_count++;
    if (Clock::now() >= since + kLauncherTime) answers.timed_out_plain_count++;
  }
}

Result<Source> FirstContent::advance(const codec::FilesFacts& facts, bool has_brought_data) {
  // The founder of a new cluster is its only member until the other machines have joined.
  const uint64_t machine_count = std::max(facts.member_count, facts.listed_count);
  const bool is_home = facts.home_member == facts.member;
  if (machine_count <= 1 && (is_home || facts.home_member == 0)) return Source::kThisMachine;

  // Only the home machine creates the store, because launchers without --files then get no lock.
  DQLITE_TRY_VALUE(const bool is_asked, store_.exists());
  if (facts.home_member != 0 && !is_home && !is_asked) return Source::kHomeSilent;

  const uint64_t founder = facts.home_epoch == 0 ? facts.home_member : 0;
  offer_.has_brought_data = has_brought_data || founder == facts.member;
  offer_.ran_epoch = is_home ? facts.home_epoch : 0;
  DQLITE_TRY(answer(facts));

  Answers answers{{}, {}, founder, facts.member_count, machine_count, has_timed_out()};
  DQLITE_TRY(store_.database().read([&] {
    DQLITE_TRY_VALUE(answers.offers, store_.offers());
    DQLITE_TRY_VALUE(answers.last_runs, store_.last_runs());
    return Status::ok();
  }));

  // Only now are the members asked, because one that hangs takes seconds.
  if (choose_source(answers, facts.member) == Source::kSilence) count_plain_members(answers);

  const Source source = choose_source(answers, facts.member);
  needs_digest_ |= source == Source::kAwaitsDigests;
  return source;
}

}  // namespace dqlite::launcher::files
