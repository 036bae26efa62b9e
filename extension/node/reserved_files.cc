#include "extension/node/reserved_files.h"

#include <algorithm>

#include "codec/base/quoting.h"
#include "codec/command.h"
#include "codec/fields.h"

namespace dqlite::extension {
namespace {

constexpr uint16_t kReservedFileTag = 0x4652;
constexpr std::chrono::seconds kHolderSilence{2};
// Pause after a failure, in addition to the time that the attempt took, because it may have read a whole file.
constexpr std::chrono::milliseconds kReservedFileRetry{250};

// An error, such as a lack of permissions, does not show that the file is gone.
bool may_have_content(vfs::Files& files, const std::string& path) {
  const Result<vfs::FileInfo> info = files.path_info(path);
  return info.is_ok() ? info->size_bytes != 0 : info.status().code() != Code::kNotFound;
}

Status not_replicated_yet(const std::string& name, const Reservations::Machine& holder, const Status& cause) {
  return {Code::kBusy, "database not replicated yet: " + name + " is still a plain file on " +
                           holder.address + "; " +
                           (cause.is_ok() ? "retry when that machine has adopted it" : cause.message())};
}

}  // namespace

bool ReservedFiles::is_replicated(const std::string& name) {
  const vfs::SharedDatabase database = databases_.find_name(name);
  if (database == nullptr || database->id() == 0) return false;
  return database->is_quarantined() || database->committed().mark.page_count != 0;
}

Status ReservedFiles::check(const std::string& name) {
  const std::optional<Reservations::Machine> holder = reservations_.holder_of(name);
  if (!holder || is_replicated(name)) return Status::ok();
  return not_replicated_yet(name, *holder, request(name, false));
}

// The caller has the write lock of the database. So if the holder is committing, this is its transaction.
Status ReservedFiles::check_creation(raft::Node& node, const std::string& name, Deadline deadline) {
  while (const std::optional<Reservations::Machine> holder = reservations_.holder_of(name)) {
    const Result<Progress> progress = ask(node, *holder, name, deadline);
    if (!progress.is_ok()) return not_replicated_yet(name, *holder, progress.status());
    if (*progress == Progress::kPlain) return not_replicated_yet(name, *holder, request(name, false));
    if (*progress != Progress::kNoFile) break;
  }
  return Status::ok();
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
ReservedFiles::Progress ReservedFiles::own_progress(const std::string& name) {
  const std::string path = databases_.paths().directory + "/" + name;
  const bool has_file = may_have_content(databases_.files(), path);
  const bool has_candidate = vfs::check_adoptable_name(name).is_ok() &&
                             may_have_content(databases_.files(), vfs::candidate_path(path));

  if (is_replicated(name)) return Progress::kReplicated;
  if (has_file) return Progress::kPlain;
  return has_candidate ? Progress::kCommitting : Progress::kNoFile;
}

bool ReservedFiles::is_question(ByteView question) {
  return codec::Reader(question).u16() == kReservedFileTag;
}

Result<Bytes> ReservedFiles::answer(ByteView question) {
  uint16_t tag = 0;
  std::string name;
  if (!read_fields(question, tag, name) || !codec::is_database_name(name))
    return Status(Code::kInvalid, "malformed question about a reserved database name");

  const Progress progress = own_progress(name);
  if (progress == Progress::kPlain || progress == Progress::kCommitting) {
    // kBusy would mean that the answer is still to come.
    const Status failure = request(name, true);
    if (!failure.is_ok() && progress == Progress::kPlain) return Status(Code::kRefused, failure.message());
  }
  return write_fields(progress);
}

// Ends the reservation if the holder has no file.
Result<ReservedFiles::Progress> ReservedFiles::ask(raft::Node& node, const Reservations::Machine& holder,
                                                   const std::string& name, Deadline deadline) {
  const raft::NodeStatus status = node.recent_status();
  const auto member = std::ranges::find(status.members, holder.instance,
                                        [](const auto& each) { return each.member.instance; });
  Progress progress = Progress::kPlain;

  if (holder.instance == status.identity.instance) {
    progress = own_progress(name);
  } else if (member == status.members.end()) {
    return Status(
        Code::kNoQuorum,
        "start that machine or, to continue without its files, run dqlite-ctl found on each member");
  } else {
    const auto question = std::make_shared<const Bytes>(write_fields(kReservedFileTag, name));
    const std::optional<Result<Bytes>> reply =
        node.inquire(member->member.id, question, kHolderSilence)->wait(deadline);
    if (!reply || reply->status().code() == Code::kTimeout) {
      return Status(Code::kTimeout,
                    "start that machine or, to continue without its files, run dqlite-ctl remove " +
                        base::shell_word(member->member.address));
    }
    DQLITE_TRY(*reply);
    if (!read_fields(**reply, progress)) return Status(Code::kInvalid, "open the database on that machine");
  }

  if (progress == Progress::kNoFile) reservations_.release(name, holder.instance);
  return progress;
}

Status ReservedFiles::serve(raft::Node& node, const Adopt& adopt, const std::string& name, bool is_own_file) {
  if (is_own_file) return adopt(name);

  const std::optional<Reservations::Machine> holder = reservations_.holder_of(name);
  if (!holder) return Status::ok();

  DQLITE_TRY(ask(node, *holder, name, Clock::now() + kHolderSilence));
  return holder->instance == node.recent_status().identity.instance ? adopt(name) : Status::ok();
}

void ReservedFiles::serve_requests(raft::Node& node, const Adopt& adopt) {
  const MutexLock lock(mutex_);
  for (auto& [name, known] : requests_) {  // only this thread erases
    if (!known.is_due) continue;

    const bool is_own_file = std::exchange(known.is_own_file, false);
    const Deadline began = Clock::now();
    Status served;
    {
      const MutexUnlock unlock(mutex_);
      served = serve(node, adopt, name, is_own_file);
    }

    known.is_due = false;
    known.retry_at = Clock::now() + (Clock::now() - began) + kReservedFileRetry;
    known.failure = std::move(served);
  }
  std::erase_if(requests_,
                [](const auto& each) { return !each.second.is_due && each.second.failure.is_ok(); });
}

}  // namespace dqlite::extension
