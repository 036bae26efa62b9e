#include "extension/node/import/reserved_files.h"

#include <algorithm>

#include "codec/base/clock.h"
#include "codec/base/text/quoting.h"
#include "codec/command.h"
#include "codec/fields.h"
#include "codec/node/paged_databases.h"
#include "extension/node/health/node_condition.h"

namespace dqlite::extension {
namespace {

constexpr uint16_t kReservedFileTag = 0x4652;
constexpr uint16_t kFileStateTag = 0x5346;
constexpr uint16_t kPagedNameTag = 0x4e50;
constexpr std::chrono::seconds kHolderSilence = ReservationSync::kSilence;
// A longer entry is no drop, and is not decoded twice.
constexpr size_t kMaxDropBytes = 32;
// Pause after a failure, in addition to the time that the attempt took, because it may have read a whole file.
constexpr std::chrono::milliseconds kReservedFileRetry{250};

// An error, such as a lack of permissions, does not show that the file is gone.
bool may_have_content(vfs::Files& files, const std::string& path) {
  const Result<vfs::FileInfo> info = files.path_info(path);
  return info.is_ok() ? info->size_bytes != 0 : info.status().code() != Code::kNotFound;
}

Status not_replicated_yet(const std::string& name, const Reservations::Machine& holder, const Status& cause) {
  return {Code::kBusy,
          formatted("database not replicated yet: {} is still a plain file on {}; {}", name, holder.address,
                    cause.is_ok() ? "retry when that machine has imported it" : cause.message())};
}

const raft::MemberStatus* member_of_holder(const raft::NodeStatus& status,
                                           const Reservations::Machine& holder) {
  const auto member = std::ranges::find(status.members, holder.instance,
                                        [](const auto& each) { return each.member.instance; });
  return member == status.members.end() ? nullptr : &*member;
}

template <typename Answer>
Result<Answer> inquire_of_holder(raft::Node& node, const Reservations::Machine& holder, Bytes question,
                                 Deadline deadline) {
  const raft::NodeStatus status = node.recent_status();
  const raft::MemberStatus* member = member_of_holder(status, holder);
  if (member == nullptr) {
    return Status(
        Code::kNoQuorum,
        "start that machine or, to continue without its files, run dqlite-ctl found on each member");
  }

  const auto shared = std::make_shared<const Bytes>(std::move(question));
  const std::optional<Result<Bytes>> reply =
      node.inquire(member->member.id, shared, kHolderSilence)->wait(deadline);
  if (!reply || reply->status().code() == Code::kTimeout) {
    return Status(Code::kTimeout,
                  "start that machine or, to continue without its files, run dqlite-ctl remove " +
                      base::shell_word(member->member.address));
  }
  if (reply->status().code() == Code::kUnsupported) return Status(Code::kUnsupported, "upgrade that machine");
  DQLITE_TRY(*reply);

  Answer answer{};
  if (!read_fields(**reply, answer)) return Status(Code::kInvalid, "open the database on that machine");
  return answer;
}

}  // namespace

void ReservedFiles::begin(vfs::Adopter& adopter, vfs::StrayFiles& strays, int timeout_ms,
                          bool may_call_sqlite) {
  timeout_ms_ = timeout_ms;
  may_call_sqlite_ = may_call_sqlite;
  strays_ = &strays;
  adopter_ = &adopter;
}

bool ReservedFiles::is_replicated(const std::string& name) {
  const vfs::SharedDatabase database = databases_.find_name(name);
  if (database == nullptr || database->id() == 0) return false;
  return database->is_quarantined() || database->committed().mark.page_count != 0;
}

Status ReservedFiles::learn(raft::Node& node, Deadline deadline) {
  Status learned = sync_.learn(node, deadline);
  if (!reservations_.is_empty()) wake_();
  return learned;
}

void ReservedFiles::note_entry(raft::Index index, ByteView payload) {
  if (payload.size() > kMaxDropBytes || reservations_.is_empty()) return;
  const Result<codec::Command> command = codec::decode(payload);
  const auto* drop = command.is_ok() ? std::get_if<codec::DropDatabase>(&*command) : nullptr;
  if (drop == nullptr) return;

  if (const vfs::SharedDatabase database = databases_.find_id(drop->database))
    reservations_.release_dropped(database->name(), index);
  wake_();
}

void ReservedFiles::release_missing_files(uint64_t self) {
  for (const std::string& name : reservations_.names(self)) own_progress(name);
}

Status ReservedFiles::check(const std::string& name) {
  const std::vector<Reservations::Machine> holders = reservations_.holders_of(name);
  if (holders.empty() || is_replicated(name)) return Status::ok();
  return not_replicated_yet(name, holders.front(), request(name, false));
}

Status ReservedFiles::check_arriving(const std::string& name, const raft::NodeStatus& status) {
  for (const Reservations::Machine& holder : reservations_.holders_of(name)) {
    const raft::MemberStatus* member = member_of_holder(status, holder);
    if (member == nullptr || is_silent(*member)) return Status::ok();
  }

  Status reserved = check(name);
  if (reserved.is_ok() || !request(name, false).is_ok()) return Status::ok();
  return reserved;
}

bool ReservedFiles::has_just_failed(const std::string& name) {
  const MutexLock lock(mutex_);
  const auto known = requests_.find(name);
  return known != requests_.end() && !known->second.failure.is_ok() && Clock::now() < known->second.retry_at;
}

// A member without a launcher does not know which files are stored page by page. The holders of locks know that best, and otherwise any
// member may know it. An adoption may then complete a conversion, which the other members await. A silent holder is about to lose its lock.
Status ReservedFiles::check_not_paged(raft::Node& node, const std::string& name, Deadline deadline) {
  const raft::NodeStatus status = node.recent_status();
  if (status.feature_level < raft::kFeatureLevelPages) return Status::ok();

  const auto question = std::make_shared<const Bytes>(write_fields(kPagedNameTag, name));
  const bool has_holder =
      std::ranges::any_of(status.locks, [](const raft::LockStatus& lock) { return lock.view.member != 0; });
  Status refusal;
  for (const raft::MemberStatus& each : status.members) {
    const auto is_held = [&each](const raft::LockStatus& lock) { return lock.view.member == each.member.id; };
    if (is_silent(each) || (has_holder && std::ranges::none_of(status.locks, is_held))) continue;

    const std::optional<Result<Bytes>> reply =
        node.inquire(each.member.id, question, kHolderSilence)->wait(part_of_time(deadline, 1, 2));
    if (reply && reply->status().code() == Code::kRefused) refusal = reply->status();

    bool is_adopting = false;
    if (!has_holder && reply && reply->is_ok() && read_fields(**reply, is_adopting) && is_adopting)
      return Status::ok();
  }
  return refusal;
}

// The caller has the write lock of the database. So if a holder is committing, this is its transaction.
Status ReservedFiles::check_creation(raft::Node& node, const std::string& name, Deadline deadline) {
  Status refusal = check_not_paged(node, name, deadline);
  for (bool has_learned = false; refusal.is_ok();) {
    const std::vector<Reservations::Machine> holders = reservations_.holders_of(name);
    if (holders.empty()) {
      if (std::exchange(has_learned, true)) break;
      DQLITE_TRY(learn(node, deadline));
    }

    int remaining = static_cast<int>(holders.size());
    for (const Reservations::Machine& holder : holders) {
      const Result<Progress> progress = ask(node, holder, name, part_of_time(deadline, 1, remaining--));
      if (!progress.is_ok()) {
        refusal = not_replicated_yet(name, holder, progress.status());
      } else if (*progress == Progress::kPlain) {
        refusal = not_replicated_yet(name, holder, request(name, false));
      } else if (*progress != Progress::kNoFile) {
        return Status::ok();
      }
    }
  }
  return refusal;
}

// Returns the failure of the previous attempt.
Status ReservedFiles::request(const std::string& name, bool is_own_file) {
  Status failure;
  {
    const MutexLock lock(mutex_);
    Request& known = requests_[name];
    if (Clock::now() < known.retry_at) return known.failure;
    known.is_due = true;
    known.is_own_file |= is_own_file;
    failure = known.failure;
  }
  wake_();
  return failure;
}

// The checks follow the order of the steps of an adoption (vfs/sqlite/adopter.h), so that they cannot miss the file.
// Ends this member's reservation if there is none.
ReservedFiles::Progress ReservedFiles::own_progress(const std::string& name) {
  const std::optional<Reservations::Machine> self = reservations_.own_reservation(name);
  const std::string path = databases_.paths().directory + "/" + name;
  const bool has_file = may_have_content(databases_.files(), path);
  const bool has_candidate = vfs::check_adoptable_name(name).is_ok() &&
                             may_have_content(databases_.files(), vfs::candidate_path(path));

  vfs::Adopter* adopter = adopter_;
  if (adopter != nullptr && adopter->is_committing(name)) return Progress::kCommitting;
  if (is_replicated(name)) return Progress::kReplicated;
  if ((has_file || has_candidate) && codec::check_not_paged(databases_.paths().directory, name).is_ok())
    return Progress::kPlain;

  if (self) reservations_.release(name, *self);
  return Progress::kNoFile;
}

// Returns the path of the file that an adoption would read.
std::string ReservedFiles::own_path(const std::string& name) {
  std::string path = databases_.paths().directory + "/" + name;
  const vfs::SharedDatabase database = databases_.find_name(name);
  const bool is_recorded = database != nullptr && database->id() != 0;
  if (!is_recorded && may_have_content(databases_.files(), path)) return path;
  return vfs::candidate_path(path);
}

// Requests the checksum if it is unknown.
ReservedFiles::FileState ReservedFiles::own_state(const std::string& name) {
  FileState state{own_progress(name)};
  if (state.progress != Progress::kPlain) return state;

  const std::string path = own_path(name);
  state.checksum = checksums_.known(path);
  state.size_bytes = vfs::bytes_to_adopt(databases_.files(), path);
  {
    const MutexLock lock(mutex_);
    compared_.insert(name);
    if (state.checksum != 0) return state;
    unread_.insert(name);
  }
  wake_();
  return state;
}

bool ReservedFiles::is_question(ByteView question) {
  const uint16_t tag = codec::Reader(question).u16();
  return tag == kReservedFileTag || tag == kFileStateTag || tag == kPagedNameTag ||
         ReservationSync::is_question(question);
}

Result<Bytes> ReservedFiles::answer(ByteView question) {
  if (ReservationSync::is_question(question)) {
    Result<Bytes> lists = sync_.answer(question);
    if (!reservations_.is_empty()) wake_();
    return lists;
  }

  uint16_t tag = 0;
  std::string name;
  if (!read_fields(question, tag, name) || !codec::is_database_name(name))
    return Status(Code::kInvalid, "malformed question about a reserved database name");
  if (tag == kFileStateTag) return write_fields(own_state(name));
  if (tag == kPagedNameTag) {
    DQLITE_TRY(codec::check_not_paged(databases_.paths().directory, name));
    vfs::Adopter* adopter = adopter_;
    return write_fields(adopter != nullptr && adopter->is_committing(name));
  }

  const Progress progress = own_progress(name);
  if (progress == Progress::kPlain) {
    // kBusy would mean that the answer is still to come.
    const Status failure = request(name, true);
    if (!failure.is_ok()) return Status(Code::kRefused, failure.message());
  }
  return write_fields(progress);
}

// Ends the reservation if the holder has no file, or has been removed.
Result<ReservedFiles::Progress> ReservedFiles::ask(raft::Node& node, const Reservations::Machine& holder,
                                                   const std::string& name, Deadline deadline) {
  // The caller may have a write lock, so only the absence of a holder is confirmed with the loop.
  const raft::NodeStatus status = node.recent_status();
  const bool is_self = holder.instance == status.identity.instance;
  if (member_of_holder(status, holder) == nullptr && !node.replays_history())
    reservations_.follow_members(node.status());
  if (std::ranges::count(reservations_.holders_of(name), holder.instance, &Reservations::Machine::instance) ==
      0)
    return Progress::kNoFile;

  Result<Progress> progress =
      is_self ? own_progress(name)
              : inquire_of_holder<Progress>(node, holder, write_fields(kReservedFileTag, name), deadline);

  if (progress.is_ok() && *progress == Progress::kNoFile) reservations_.release(name, holder);
  if (progress.status().code() == Code::kTimeout) reservations_.suspect_stale();
  return progress;
}

// A timeout is remembered, because an import would otherwise wait for it with each of its files.
Result<ReservedFiles::FileState> ReservedFiles::ask_for_state(raft::Node& node,
                                                              const Reservations::Machine& holder,
                                                              const std::string& name) {
  Silence& silence = silent_holders_[holder.instance];
  if (Clock::now() < silence.until) return silence.failure;

  Result<FileState> file = inquire_of_holder<FileState>(node, holder, write_fields(kFileStateTag, name),
                                                        Clock::now() + kHolderSilence);
  if (file.status().code() == Code::kTimeout) silence = {file.status(), Clock::now() + kHolderSilence};
  return file;
}

// Returns true if the files of `others` equal this machine's, and false if that is not known yet.
Result<bool> ReservedFiles::compare(raft::Node& node, const std::string& name,
                                    const std::vector<Reservations::Machine>& others) {
  std::vector<raft::MachineData> machines;
  const auto add = [&](const Reservations::Machine& holder, const FileState& file) {
    machines.push_back({holder.instance, holder.address,
                        raft::DataSummary::of({{name, true, file.checksum, file.size_bytes}})});
  };

  const raft::NodeStatus status = node.recent_status();
  add({status.identity.instance, status.address}, own_state(name));
  for (const Reservations::Machine& other : others) {
    const Result<FileState> file = ask_for_state(node, other, name);
    if (!file.is_ok())
      return Status(
          Code::kBusy,
          formatted(
              "the comparison needs the file on {}, unless dqlite-ctl found on {} chooses the file there; {}",
              other.address, status.address, file.status().message()));

    if (file->progress == Progress::kNoFile) reservations_.release(name, other);
    if (file->progress != Progress::kPlain) return false;
    add(other, *file);
  }

  const raft::DataComparison comparison = raft::compare_data(machines);
  if (!comparison.unfinished.empty()) return false;
  if (comparison.conflict.empty()) return true;
  return Status(
      Code::kBusy,
      "existing databases differ: " + comparison.conflict +
          "; run dqlite-ctl found on the machine whose file is to be used, or move the other files away");
}

Status ReservedFiles::adopt(const std::string& name) {
  vfs::Adopter* adopter = adopter_;
  vfs::OpenRequest open;
  open.path = {databases_.paths().directory, name};
  open.may_call_sqlite = may_call_sqlite_;
  return adopter->adopt(open, timeout_ms_);
}

// Takes one step. Whoever waits for the database repeats the request.
Status ReservedFiles::serve(raft::Node& node, const std::string& name, bool is_own_file) {
  const uint64_t self = node.recent_status().identity.instance;
  const Progress progress = own_progress(name);
  if (progress == Progress::kCommitting || progress == Progress::kReplicated) return Status::ok();

  std::vector<Reservations::Machine> others = reservations_.holders_of(name);
  is_own_file |= std::erase_if(others, [self](const auto& each) { return each.instance == self; }) != 0;
  if (others.empty()) return is_own_file ? adopt(name) : Status::ok();
  if (!is_own_file) return ask(node, others.front(), name, Clock::now() + kHolderSilence).status();

  DQLITE_TRY_VALUE(const bool are_equal, compare(node, name, others));
  return are_equal ? adopt(name) : Status::ok();
}

// Files that no program has asked for are left alone, because they may be meant to stay plain.
Result<bool> ReservedFiles::choose_own_files() {
  std::set<std::string> names;
  {
    const MutexLock lock(mutex_);
    names = compared_;
  }
  std::erase_if(names, [this](const std::string& name) {
    return reservations_.holders_of(name).size() < 2 || own_progress(name) != Progress::kPlain;
  });

  Status failure;
  for (const std::string& name : names) {
    if (Status adopted = adopt(name); !adopted.is_ok()) failure = std::move(adopted);
  }
  DQLITE_TRY(failure);
  return !names.empty();
}

void ReservedFiles::compute_checksums(const Cancel& is_cancelled) {
  std::set<std::string> names;
  {
    const MutexLock lock(mutex_);
    names.swap(unread_);
  }

  for (const std::string& name : names) {
    if (is_cancelled() || own_progress(name) != Progress::kPlain) continue;

    // The applier may move the file at any time, so only StrayFiles can let SQLite change it.
    strays_->complete_write(name, is_cancelled);
    checksums_.compute(own_path(name), /*may_call_sqlite=*/false, is_cancelled);
  }
}

void ReservedFiles::serve_requests(raft::Node& node, const Cancel& is_cancelled) {
  compute_checksums(is_cancelled);

  const MutexLock lock(mutex_);
  for (auto& [name, known] : requests_) {  // only this thread erases
    if (!known.is_due) continue;

    const bool is_own_file = std::exchange(known.is_own_file, false);
    const Deadline began = Clock::now();
    Status served;
    {
      const MutexUnlock unlock(mutex_);
      served = serve(node, name, is_own_file);
    }

    known.is_due = false;
    known.retry_at = Clock::now() + (Clock::now() - began) + kReservedFileRetry;
    known.failure = std::move(served);
  }
  std::erase_if(requests_,
                [](const auto& each) { return !each.second.is_due && each.second.failure.is_ok(); });
}

}  // namespace dqlite::extension
