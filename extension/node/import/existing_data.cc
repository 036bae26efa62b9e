#include "extension/node/import/existing_data.h"

#include <algorithm>

#include "codec/base/log/log_queue.h"
#include "codec/fields.h"
#include "extension/node/health/node_condition.h"
#include "extension/node/import/guessed_directory.h"
#include "extension/node/start/start_inspection.h"
#include "vfs/os/launcher.h"

namespace dqlite::extension {
namespace {

// A file that appears later than this before the founding is not in the summary.
constexpr std::chrono::milliseconds kSurveyPause{100};
// The pause is at least this many times as long as the search, so that waiting costs little in a large directory.
constexpr int kSurveyPauseFactor = 20;
constexpr std::chrono::seconds kReservationUpdatePause{1};
// A request to join must stay below raft::net::kMaxUnauthenticatedBody.
constexpr size_t kMaxIntroducedBytes = 32 << 10;

}  // namespace

struct ExistingData::Introduction {
  Bytes guess;  // see guessed_directory.h
  // The rest is only set by a machine that the founder has left out.
  std::vector<raft::SummarizedFile> files{};
  bool has_more_files = false;
  uint64_t instance = 0;
  std::string address{};
  static void fields(auto& m, auto& each) { each(m.guess, m.files, m.has_more_files, m.instance, m.address); }
};

ExistingData::ExistingData(vfs::DatabaseDirectory& databases, vfs::Replicator& replicator,
                           FormationDriver& formation)
    : databases_(databases),
      replicator_(replicator),
      formation_(formation),
      survey_(databases.paths().directory,
              [this](const std::string& name) { return reserved_files_.is_replicated(name); }),
      remaining_(databases.paths().directory, {}),  // lookups would make all databases recent
      sync_(reservations_, databases.paths().node_directory),
      reserved_files_(databases, reservations_, sync_, [this] { wake(); }) {}

void ExistingData::begin(const Parts& parts, bool awaits_open) {
  reserved_files_.begin(*parts.adopter, *parts.strays, parts.timeout_ms, parts.may_call_sqlite);
  if (parts.node->recent_status().members.size() > 1) {
    set(&Shared::are_reservations_complete, true);
    expect_announcement();
  }
  set(&Shared::parts, parts);
  if (!awaits_open) set(&Shared::guess, Bytes());
  // An exchange may have emptied the stored lists already, which must then be saved.
  if (reservations_.version() != 0) wake();
}

void ExistingData::note_open(const vfs::OpenRequest& request, bool may_begin) {
  if (replicator_.node_state() > vfs::NodeState::kJoining) return note_members_open(request);
  if (request.path.name != vfs::kNodeOnly) survey_.select(request.path.name);

  Bytes guess = describe_guess(request);
  const MutexLock lock(mutex_);
  if (!shared_.guess && may_begin) shared_.guess = std::move(guess);
}

void ExistingData::note_members_open(const vfs::OpenRequest& request) {
  const std::string& name = request.path.name;
  const Parts parts = get(&Shared::parts);
  if (name == vfs::kNodeOnly || parts.node == nullptr || reserved_files_.is_replicated(name)) return;

  // Without a majority the open goes on, like any stale read. The leader asks again before it creates the database.
  const std::chrono::milliseconds timeout(request.parameters.timeout_ms.value_or(parts.timeout_ms));
  const Deadline deadline = Clock::now() + std::min<Clock::duration>(timeout, ReservationSync::kSilence);
  if (reservations_.holders_of(name).empty()) (void)reserved_files_.learn(*parts.node, deadline);
  if (!parts.node->replays_history()) reservations_.follow_members(parts.node->recent_status());
  if (reservations_.holders_of(name).empty()) return;

  // A file that no list has covered must be compared with those of the holders, or one of theirs would replace it.
  const bool has_data =
      inspect_plain_file(databases_.paths().directory, name) == StartFacts::File::kUnrecorded;
  if (has_data) announce_name(name);
}

// Returns false if the name needs no further reservation.
bool ExistingData::announce_name(const std::string& name) {
  const raft::NodeStatus status = get(&Shared::parts).node->recent_status();
  if (reservations_.own_reservation(name) || reservations_.is_partial(status.identity.instance)) return false;

  reservations_.announce(status, raft::DataSummary::of({{name}}), last_drop());
  wake();
  return true;
}

// A distant replica would delay each file of an import, so the thread informs it later.
void ExistingData::reserve_for_adoption(const std::string& name) {
  raft::Node* node = get(&Shared::parts).node;
  if (node == nullptr || node->recent_status().members.size() < 2) return;
  if (announce_name(name)) sync_.spread(*node, /*only_voters=*/true);
}

bool ExistingData::release_missing_machines() {
  const raft::NodeStatus status = get(&Shared::parts).node->status();
  if (own_member(status) == nullptr) return false;

  reservations_.follow_members(status);
  return reservations_.release_missing_machines() && sync_.save().is_ok();
}

// --- the consensus ---

raft::SharedSummary ExistingData::summary() {
  if (!get(&Shared::guess)) return nullptr;

  raft::SharedSummary known = survey_.summary();
  set(&Shared::is_summary_wanted, true);
  if (known == nullptr) wake();
  return is_search_incomplete() ? nullptr : known;
}

// The other machines could create empty databases in the place of the files that an import is meant to bring.
bool ExistingData::is_search_incomplete() {
  return survey_.imports_all() && !survey_.unreadable_directory().empty();
}

void ExistingData::report_unreadable_directory() {
  const std::string failure = survey_.unreadable_directory();
  if (failure == std::exchange(reported_failure_, failure) || failure.empty()) return;

  const std::string effect = is_search_incomplete()
                                 ? "; the new cluster waits until it can be read"
                                 : "; other machines may create empty databases in its place";
  base::queue_log(failure + effect);
  vfs::report_warning_to_launcher(failure + effect);
}

void ExistingData::note_comparison(const raft::DataComparison& comparison) {
  set(&Shared::has_shared_names, !comparison.shared_names.empty());
  survey_.request_checksums(comparison.shared_names);

  const MutexLock lock(mutex_);
  if (undecided_ != comparison.undecided) undecided_ = comparison.undecided;
}

bool ExistingData::is_undecided(const std::string& name) {
  const MutexLock lock(mutex_);
  return undecided_.contains(name);
}

// Returns false until the checksums of the selected files are known.
bool ExistingData::add_files(Introduction& own) {
  const raft::SharedSummary known = summary();
  if (known == nullptr) return false;

  std::set<std::string> without_checksum;
  size_t size = 0;
  for (const raft::SummarizedFile& file : known->files()) {
    size += write_fields(file).size();
    if (size > kMaxIntroducedBytes) {
      own.has_more_files = file.is_selected;
      break;
    }
    own.files.push_back(file);
    if (file.is_selected && file.checksum == 0) without_checksum.insert(file.name);
  }
  survey_.request_checksums(without_checksum);

  const raft::NodeStatus status = get(&Shared::parts).node->recent_status();
  own.instance = status.identity.instance;
  own.address = status.address;
  return without_checksum.empty();
}

std::optional<Bytes> ExistingData::introduction(bool was_left_out) {
  std::optional<Bytes> guess = get(&Shared::guess);
  if (!guess) return std::nullopt;

  Introduction own{std::move(*guess)};
  if (was_left_out && !add_files(own)) return std::nullopt;
  return write_fields(own);
}

// This founder has run without its list, so it may have no database, or only the empty tables of a migration.
Status ExistingData::compare_files(const Introduction& other) {
  const raft::Node* node = get(&Shared::parts).node;
  const std::string founder = node == nullptr ? "the founder" : node->recent_status().address;
  const auto needs_choice = [](const std::string& difference) {
    return Status(
        Code::kBusy,
        "existing databases differ: " + difference +
            ", which has created a cluster by itself; to use that machine's databases, run dqlite-ctl found "
            "there; to use this machine's, stop the other nodes, move their directories away, and start "
            "them again");
  };
  if (other.has_more_files) return needs_choice("this machine has too many files to compare with " + founder);

  for (const raft::SummarizedFile& file : other.files) {
    const vfs::SharedDatabase database = databases_.find_name(file.name);
    const vfs::DatabaseView own = database == nullptr ? vfs::DatabaseView() : database->committed();
    if (!file.is_selected || own.mark.page_count == 0 || own.mark.checksum == file.checksum) continue;

    if (own.mark.page_count == 1) {
      return {Code::kBusy, formatted("existing databases differ: {} has data on this machine, but no tables "
                                     "on {}, which has created a cluster by itself; stop the other nodes, "
                                     "move their directories away, and start them again",
                                     file.name, founder)};
    }

    const uint64_t own_bytes = uint64_t{own.mark.page_count} * own.page_size;
    return needs_choice(formatted("{} on this machine ({} bytes) and on {} ({} bytes)", file.name,
                                  file.size_bytes, founder, own_bytes));
  }
  return Status::ok();
}

Status ExistingData::admit_files(const Introduction& other) {
  if (Status compared = compare_files(other); !compared.is_ok()) {
    formation_.note(formation::FilesDiffer());
    return compared;
  }

  // The thread would release a replicated name, so that each request would add it again and begin another round.
  std::vector<raft::SummarizedFile> files = other.files;
  std::erase_if(files, [this](const auto& file) { return reserved_files_.is_replicated(file.name); });
  reservations_.amend({other.instance, other.address, raft::DataSummary::of(std::move(files))}, last_drop());
  const uint64_t round = reservations_.round();
  wake();

  if (get(&Shared::spread_round) < round)
    return {Code::kBusy, "the members are still reserving the names of this machine's databases"};
  return Status::ok();
}

Status ExistingData::admit(ByteView introduced) {
  if (!get(&Shared::are_reservations_complete)) {
    set(&Shared::must_announce, true);
    wake();
    return {Code::kBusy, "the member is still searching its directory for existing databases"};
  }

  Introduction other;
  FieldReader reader(introduced);  // a later version may add fields
  reader(other);
  if (!reader.is_valid()) return Status::ok();

  if (!other.guess.empty()) {
    std::vector<std::string> names = reservations_.names();
    for (const vfs::SharedDatabase& database : databases_.all()) names.push_back(database->name());
    DQLITE_TRY(check_guess(other.guess, names));
  }

  if (other.files.empty() || !formation_.get(&Formation::is_forming)) return Status::ok();
  return admit_files(other);
}

Status ExistingData::reserve(const std::vector<raft::MachineData>& machines) {
  if (before_membership_) before_membership_();
  reservations_.replace(machines);
  set(&Shared::are_reservations_complete, true);
  return sync_.save();
}

Status ExistingData::receive_reservations(const SharedBytes& encoded) {
  survey_.cancel();
  if (before_membership_) before_membership_();
  set(&Shared::was_refused, false);
  DQLITE_TRY(reservations_.replace(encoded));
  set(&Shared::are_reservations_complete, true);
  expect_announcement();
  if (encoded != nullptr) wake();
  return sync_.save();
}

// --- the thread ---

void ExistingData::wake() {
  (void)worker_.try_start();  // whoever waits for the thread calls this again
  worker_.wake();
}

void ExistingData::stop() {
  survey_.cancel();
  remaining_.cancel();
  worker_.join();
}

Deadline ExistingData::work() {
  const Parts parts = get(&Shared::parts);
  if (parts.node == nullptr) return Clock::now() + kSurveyPause;

  raft::Node& node = *parts.node;
  const raft::NodeState state = node.node_state();
  if (state == raft::NodeState::kRemoved) return Clock::now() + kReservationUpdatePause;  // it may rejoin
  if (state > raft::NodeState::kRemoved || !databases_.check_directory().is_ok())
    return base::Worker::kWhenWoken;
  if (state <= raft::NodeState::kJoining)
    return get(&Shared::is_summary_wanted) ? survey(parts) : Clock::now() + kReservationUpdatePause;

  (void)sync_.save();  // the next steps may be slow; a failure is handled below
  update_reservations(node);

  // The leader accepts an adoption only from a holder that it knows.
  const uint64_t round = reservations_.round();
  sync_.spread(node, /*only_voters=*/false);
  set(&Shared::spread_round, round);
  reserved_files_.serve_requests(node, [this] { return worker_.is_stopping(); });

  // This precedes the save, because the end of a reservation does not wake the thread.
  const bool is_idle = reservations_.is_empty() && reservations_.uninformed(node.recent_status()).empty();
  const bool is_saved = sync_.save().is_ok();
  if (get(&Shared::must_announce) && !node.is_spare()) return Clock::now() + kSurveyPause;
  if (is_saved && is_idle && !get(&Shared::must_announce)) return base::Worker::kWhenWoken;
  return Clock::now() + kReservationUpdatePause;
}

Deadline ExistingData::survey(const Parts& parts) {
  const Deadline began = Clock::now();
  survey_.refresh();
  const Clock::duration search_time = Clock::now() - began;
  report_unreadable_directory();

  if (survey_.compute_checksums(parts.may_call_sqlite)) survey_.refresh();
  return Clock::now() + std::max<Clock::duration>(kSurveyPause, search_time * kSurveyPauseFactor);
}

// A member that replays the past would take a machine that has joined later for a removed one.
void ExistingData::update_reservations(raft::Node& node) {
  if (node.replays_history() || !node.is_caught_up()) return;
  const raft::NodeStatus status = node.status();
  if (own_member(status) == nullptr) return;
  reservations_.follow_members(status);

  if (!get(&Shared::must_announce) && Clock::now() < next_update_) return;
  next_update_ = Clock::now() + kReservationUpdatePause;
  if (get(&Shared::must_announce) && !node.is_spare()) announce_own_files(status);

  // A snapshot does not tell which names were dropped.
  const raft::Index drop = last_drop();
  if (std::exchange(known_drop_, drop) != drop) reservations_.suspect_stale();

  const std::pair current(status.applied_index, reservations_.version());
  if (std::exchange(updated_at_, current) != current)
    reservations_.release_names(
        [this](const std::string& name) { return reserved_files_.is_replicated(name); },
        status.applied_index);

  if (reservations_.is_partial(status.identity.instance)) list_remaining_files(status);
}

// A file that is selected by its name is adopted by its open.
void ExistingData::expect_announcement() {
  set(&Shared::must_announce,
      vfs::selection_of(databases_.paths().directory).scope != vfs::Selection::Scope::kNames);
  if (get(&Shared::must_announce)) wake();
}

// The founding has not covered this machine if it has joined later, or if an older version was the founder.
void ExistingData::announce_own_files(const raft::NodeStatus& status) {
  const bool is_founder = !get(&Shared::are_reservations_complete);
  if (!reservations_.is_partial(status.identity.instance)) {
    DataSurvey& survey = is_founder ? survey_ : remaining_;
    survey.refresh();
    const raft::SharedSummary own = survey.summary();
    if (own == nullptr) return;

    reserved_files_.release_missing_files(status.identity.instance);
    reservations_.announce(status, own, last_drop());
  }
  if (!sync_.save().is_ok() && is_founder) return;

  set(&Shared::are_reservations_complete, true);
  set(&Shared::must_announce, false);
}

// Ends the reservation of every name, as soon as adoptions have left few enough files to list.
void ExistingData::list_remaining_files(const raft::NodeStatus& status) {
  const Deadline began = Clock::now();
  if (began < next_listing_) return;
  const size_t databases = databases_.all().size();
  if (databases == databases_at_listing_) return;

  remaining_.refresh();
  const raft::SharedSummary listed = remaining_.summary();
  next_listing_ = Clock::now() + (Clock::now() - began) * kSurveyPauseFactor;
  if (listed == nullptr) return;
  if (listed->is_partial()) {
    databases_at_listing_ = databases;
    return;
  }

  // A search may miss a file that an adoption renames meanwhile.
  remaining_.refresh();
  const raft::SharedSummary confirmed = remaining_.summary();
  if (confirmed == nullptr || confirmed->digest() != listed->digest()) return;

  reservations_.announce(status, listed, last_drop());
  next_listing_ = Deadline::max();
}

}  // namespace dqlite::extension
