#include "extension/node/node_archive.h"

#include <algorithm>
#include <utility>

#include "codec/command.h"
#include "extension/archive/settings/variable_names.h"
#include "extension/node/health/node_condition.h"
#include "extension/node/start/backoff.h"
#include "vfs/options/environment.h"

namespace dqlite::extension {
namespace {

constexpr uint64_t kLeastHoldBytes = 1 << 30;
constexpr std::chrono::seconds kLogReadTime{10};
constexpr std::chrono::seconds kChoiceTime{10};

constexpr const char* kGuardedVariables[] = {"archive_key", "archive_keep"};

std::vector<std::string> required_archive_settings(const RememberedParameters& remembered) {
  std::vector<std::string> names;
  for (const char* variable : kGuardedVariables) {
    if (!remembered.value(variable).empty()) names.emplace_back(variable + archive::kSettingPrefix.size());
  }
  return names;
}

}  // namespace

void remember_archive(const std::string& location, RememberedParameters& remembered) {
  const codec::Settings variables = vfs::environment_variables();
  const bool is_same = location == remembered.value(kArchiveParameter);
  for (const char* variable : kGuardedVariables) {
    if (!is_same) remembered.set(variable, "");
    if (!location.empty() && variables.contains(variable)) remembered.set(variable, "required");
  }
  remembered.set(kArchiveParameter, location);
}

NodeArchive::NodeArchive(const RememberedParameters& remembered, vfs::DatabaseDirectory& databases,
                         vfs::Leadership& leadership, vfs::LogApplier& applier,
                         ReplicatedDatabases& state_machine, DescentFile& descent)
    : databases_(databases),
      leadership_(leadership),
      applier_(applier),
      state_machine_(state_machine),
      descent_(descent),
      archiver_(remembered.value(kArchiveParameter), *this, required_archive_settings(remembered),
                remembered.node_directory()) {}

void NodeArchive::begin(raft::Node& node) {
  node_ = &node;
  archiver_.begin();
}

// If the held Raft log exceeds the size of the databases, a new base is cheaper than archiving that log.
raft::LogHold NodeArchive::hold() {
  return {archiver_.hold_after(), std::max(kLeastHoldBytes, database_bytes())};
}

// A member's ID is the index of the entry that added it, which this process may not have applied.
raft::Index NodeArchive::members_changed_at(const raft::NodeStatus& status) const {
  if (is_only_member(status)) return 0;

  raft::Index index = state_machine_.newest_configuration();
  for (const raft::MemberStatus& each : status.members) index = std::max(index, each.member.id);
  return index;
}

bool NodeArchive::can_leave_to_leader(const raft::NodeStatus& status) {
  const auto leader = std::ranges::find_if(status.members, &raft::MemberStatus::is_leader);
  if (leader == status.members.end() || leader->has_archive != true) return false;

  const bool has_joined_earlier = leader->member.id < status.identity.node_id;
  return has_joined_earlier || archiver_.state().index >= members_changed_at(status);
}

Status NodeArchive::wait_applied(raft::Index index, Deadline deadline) {
  DQLITE_TRY(node_->wait_caught_up(deadline));
  // After a restart, the databases have no applied point until they get the first entry of the log.
  const raft::Index first = node_->status().applied_index + 1;
  return node_->wait_applied(applier_.applied_point().index == 0 ? first : index, deadline);
}

archive::LogFacts NodeArchive::facts() {
  using Role = archive::LogFacts::Role;
  const bool is_caught_up = node_->is_caught_up();
  const bool leads = leadership_.write_term() != 0;
  const raft::NodeStatus status = node_->status();
  if (std::exchange(log_start_, status.log_start) != status.log_start)
    stored_change_ = databases_.newest_checkpoint().index;
  const bool is_member =
      status.node_state >= raft::NodeState::kLeader && status.node_state <= raft::NodeState::kLeaderless;
  const auto self = std::ranges::find(status.members, true, &raft::MemberStatus::is_self);
  archive::LogFacts facts{.role = leads ? Role::kLeader : Role::kFollower,
                          .cluster = status.identity.cluster_id,
                          .term = status.term,
                          .rank = static_cast<size_t>(self - status.members.begin()),
                          .start = {status.log_start, status.log_start_term},
                          .applied = applier_.applied_point().index,
                          .appended_bytes = status.log_bytes + status.log_bytes_dropped,
                          .time = now(),
                          .is_alone = is_only_member(status),
                          .descent = descent_.of(status.identity),
                          .members_changed_at = members_changed_at(status)};
  if (!is_caught_up || facts.applied == 0) facts.role = Role::kStarting;
  if (!is_member || is_spare(status)) facts.role = Role::kNone;
  return facts;
}

// An entry may be applied before this node's own disk has it.
Result<std::vector<raft::Entry>> NodeArchive::read(raft::Index from, size_t max_bytes) {
  const Deadline deadline = Clock::now() + kLogReadTime;
  for (Backoff backoff;;) {
    Result<std::vector<raft::Entry>> entries = node_->read_committed(from, max_bytes, deadline);
    if (!entries || !entries->empty() || from > applier_.applied_point().index || !backoff.pause(deadline))
      return entries;
  }
}

Result<std::unique_ptr<raft::SnapshotSource>> NodeArchive::open_base() {
  const raft::NodeStatus status = node_->status();
  return state_machine_.open_plain_snapshot({status.log_start, status.log_start_term});
}

bool NodeArchive::lacks_database(uint64_t id) {
  const vfs::SharedDatabase database = databases_.find_id(id);
  return database != nullptr ? database->is_quarantined() : !databases_.catalog().was_dropped(id);
}

Result<raft::EntryId> NodeArchive::append_choice_mark() {
  const Deadline deadline = Clock::now() + kChoiceTime;
  DQLITE_TRY_VALUE(
      const raft::Index index,
      node_->propose_anywhere(std::make_shared<const Bytes>(codec::encode(codec::ChoiceMark{})), deadline));
  node_->expect_entry(index);
  DQLITE_TRY(node_->wait_applied(index, deadline));
  DQLITE_TRY_VALUE(const std::vector<raft::Entry> entries, read(index, 1));
  if (entries.empty()) return Status(Code::kBusy, "the Raft log is still being written");
  return entries.front().id();
}

uint64_t NodeArchive::database_bytes() {
  uint64_t bytes = 0;
  for (const vfs::SharedDatabase& database : databases_.all()) {
    const vfs::DatabaseView view = database->committed();
    bytes += uint64_t{view.mark.page_count} * view.page_size;
  }
  return bytes;
}

}  // namespace dqlite::extension
