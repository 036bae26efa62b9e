#include "vfs/replica/dropped_copies.h"

#include <algorithm>
#include <string_view>
#include <vector>

#include "codec/base/io/node_names.h"
#include "codec/base/log/log_queue.h"
#include "codec/base/text/conversions.h"
#include "codec/base/text/quoting.h"
#include "codec/fields.h"
#include "vfs/database/backup.h"

namespace dqlite::vfs {
namespace {

constexpr uint16_t kDroppedCopiesTag = 0x4344;
constexpr std::chrono::seconds kDroppedCopiesTimeout{2};
constexpr std::string_view kDropMarkPrefix = "inferred-drop-";
constexpr std::string_view kIncompleteSuffix = ".incomplete";

}  // namespace

Status DroppedCopies::load() {
  DQLITE_TRY_VALUE(const std::vector<std::string> entries, files_.list(node_directory_));
  for (const std::string_view entry : entries) {
    if (!entry.starts_with(kDropMarkPrefix)) continue;
    const uint64_t id = base::whole_number(entry.substr(kDropMarkPrefix.size())).value_or(0);
    {
      const MutexLock lock(mutex_);
      marked_.insert(id);
    }
    if (catalog_.was_dropped(id)) forget(id);
  }
  const Result<std::vector<std::string>> copies = files_.list(directory());
  if (!copies) return Status::ok();  // the node itself needs none of them
  for (const std::string& file_name : *copies) {
    if (file_name.ends_with(".part")) (void)files_.remove(path_of(file_name));
    note(file_name);
  }
  return Status::ok();
}

// --- marks ---

std::string DroppedCopies::mark_path(uint64_t id) const {
  return node_directory_ + "/" + std::string(kDropMarkPrefix) + std::to_string(id);
}

void DroppedCopies::mark(const codec::DropMark& mark) {
  if (catalog_.find_id(mark.database) == nullptr) return;
  if (mark.is_inferred) {
    (void)files_.create_new(mark_path(mark.database));
    const MutexLock lock(mutex_);
    marked_.insert(mark.database);
  } else {
    forget(mark.database);
  }
  (void)files_.sync_directory(node_directory_);
}

bool DroppedCopies::is_marked(uint64_t id) {
  const MutexLock lock(mutex_);
  return marked_.contains(id);
}

void DroppedCopies::forget(uint64_t id) {
  if (const MutexLock lock(mutex_); marked_.erase(id) == 0) return;
  (void)files_.remove(mark_path(id));  // if it stays, the first start after the drop removes it
}

void DroppedCopies::fetch_marks(Replicator& replicator, const std::vector<uint64_t>& dropped) {
  const Bytes question = write_fields(kDroppedCopiesTag);
  const Result<Bytes> kept = replicator.ask_leader(question, Clock::now() + kDroppedCopiesTimeout);
  if (!kept.is_ok()) {
    for (const uint64_t id : dropped) mark({id, true});
    return;
  }

  for (codec::Reader reader(*kept); reader.remaining() >= sizeof(uint64_t);) mark({reader.u64(), true});
}

bool DroppedCopies::is_question(ByteView question) {
  return codec::Reader(question).u16() == kDroppedCopiesTag;
}

Bytes DroppedCopies::answer() {
  Bytes ids;
  codec::Writer writer(ids);
  const MutexLock lock(mutex_);
  for (const uint64_t id : marked_) writer.u64(id);
  for (const auto& [expiry, copy] : copies_) writer.u64(copy.id);
  return ids;
}

// --- copies ---

bool DroppedCopies::keep(Database& database, bool is_current) {
  if (database.committed().mark.page_count == 0) return true;
  const Status written = write_copy(database, is_current);
  if (!written) base::queue_log(written.in("cannot keep a copy of the dropped " + database.name()).message());
  return written.is_ok();
}

// Creates a hard link if the file is current and intact, and otherwise copies the pages.
Status DroppedCopies::write_copy(Database& database, bool is_current) {
  const std::string complete =
      base::with_replaced(database.name(), "/", "%2F").substr(0, base::kLongestCopyStem) + "." +
      std::to_string(database.id());
  const std::string incomplete = complete + std::string(kIncompleteSuffix);
  std::string file_name = is_current ? complete : incomplete;
  if (files_.path_info(path_of(file_name))) return files_.sync_directory(directory());
  DQLITE_TRY(files_.make_directory(directory()));
  DQLITE_TRY(files_.sync_directory(node_directory_));
  if (database.file_lags() || database.is_quarantined() || !link(database, file_name)) {
    const Result<uint64_t> written = write_backup(files_, database, path_of(file_name), {});
    // A backup is private, but every user of the node must be able to restore this copy.
    if (written) (void)files_.copy_owner(database.versions().file().path(), path_of(file_name));
    if (!written) file_name = incomplete;
    if (!written && !link(database, file_name)) return written.status();
  }
  note(file_name);
  return files_.sync_directory(directory());
}

// The path is checked afterwards, because another file may take it at any time.
Status DroppedCopies::link(Database& database, const std::string& file_name) {
  const MutexLock work(database.file_watcher().file_mutex());
  DatabaseFile& file = database.versions().file();
  DQLITE_TRY(file.failure());
  DQLITE_TRY(files_.link(file.path(), path_of(file_name)));
  if (file.state() == FileState::kInPlace && file.has_path()) return Status::ok();
  DQLITE_TRY(files_.remove(path_of(file_name)));
  return {Code::kNotFound, file.path() + " is not the file of the database"};
}

// Ignores a file that is not named like a copy. The system's time is read only here, so that a clock that is set
// forward while the node runs deletes nothing.
void DroppedCopies::note(const std::string& file_name) {
  std::string_view stem = file_name;
  if (stem.ends_with(kIncompleteSuffix)) stem.remove_suffix(kIncompleteSuffix.size());
  const size_t dot = stem.rfind('.');
  const uint64_t id =
      dot == std::string_view::npos ? 0 : base::whole_number(stem.substr(dot + 1)).value_or(0);
  const Result<FileInfo> info = files_.path_info(path_of(file_name));
  if (id == 0 || !info) return;
  const Clock::duration age =
      std::chrono::system_clock::now().time_since_epoch() - std::chrono::nanoseconds(info->changed_ns);
  const MutexLock lock(mutex_);
  copies_.emplace(
      Clock::now() + kRetention - std::max(age, Clock::duration::zero()),
      Copy{file_name, base::with_replaced(file_name.substr(0, dot), "%2F", "/"), id, info->size_bytes});
}

void DroppedCopies::expire(Deadline now) {
  std::multimap<Deadline, Copy> known;
  {
    const MutexLock lock(mutex_);
    known = copies_;
  }
  if (known.empty()) return;
  Result<std::vector<std::string>> listed = files_.list(directory());
  if (listed.status().code() == Code::kNotFound) listed = std::vector<std::string>();
  Result<uint64_t> free = files_.free_bytes(node_directory_);
  if (!listed || !free) return;
  std::ranges::sort(*listed);
  std::set<std::string> gone;
  uint64_t total = 0;
  for (const auto& [expiry, copy] : known) {
    if (std::ranges::binary_search(*listed, copy.file_name)) {
      total += copy.size_bytes;
    } else {
      gone.insert(copy.file_name);
    }
  }
  for (const auto& [expiry, copy] : known) {
    if (now < expiry && total / kBytesPerFreeByte <= *free) break;
    if (gone.contains(copy.file_name) || !files_.remove(path_of(copy.file_name))) continue;
    if (now < expiry)
      base::queue_log(path_of(copy.file_name) + " was deleted early: the disk is short of space");
    gone.insert(copy.file_name);
    total -= copy.size_bytes;
    *free += copy.size_bytes;
  }
  const MutexLock lock(mutex_);
  std::erase_if(copies_, [&](const auto& each) { return gone.contains(each.second.file_name); });
}

std::string DroppedCopies::warning() {
  const MutexLock lock(mutex_);
  if (copies_.empty()) return "";
  const Copy& newest = copies_.rbegin()->second;
  const std::string original = node_directory_.substr(0, node_directory_.rfind('/') + 1) + newest.database;
  std::string text =
      newest.database +
      " was dropped because its file was deleted on a member with on_delete=drop, or because "
      "it was restored while this member was unreachable or had a corrupt copy, or for a reason "
      "that this member could not learn from the leader";
  if (copies_.size() > 1) text += formatted("; {} has {} such copies", directory(), copies_.size());
  if (newest.file_name.ends_with(kIncompleteSuffix))
    text += "; the kept copy may be incomplete, so prefer that of another member";

  return formatted(
      "{}; to bring it back within a day, in place of any newer data, run: dqlite-ctl restore {} --database "
      "{}",
      text, base::shell_word(path_of(newest.file_name)), base::shell_word(original));
}

}  // namespace dqlite::vfs
