#include "vfs/replica/resync.h"

#include <algorithm>
#include <chrono>
#include <mutex>

#include "codec/checksum.h"
#include "codec/page.h"
#include "vfs/pages/frame_list.h"
#include "vfs/replica/database_set.h"

namespace dqlite::vfs {
namespace {

constexpr int kAttemptsBesideApplier = 3;
constexpr size_t kFetchBytes = 1 << 20;
constexpr std::chrono::seconds kExportTime{10};
// How long the replacement waits until stock SQLite does not read the file any more.
constexpr std::chrono::seconds kResyncLockWait{5};

}  // namespace

Status Resync::run() {
  for (int attempt = 0;; attempt++) {
    std::unique_lock applying(databases_.applier().applying(), std::defer_lock);
    if (attempt == kAttemptsBesideApplier) applying.lock();
    Status status = ask_for_export();
    // A leader may have commits of its own under way. Its copy is corrupt, so another member will take the lead.
    if (status && options_.was_served && databases_.leadership().write_term() != 0)
      return {Code::kBusy, "this node is the leader"};
    if (status && corrupt_.empty()) status = find_corrupt();
    if (status) status = fetch_missing();
    if (!status) return status;
    if (!applying.owns_lock()) applying.lock();
    if (database_.availability()) return Status::ok();  // a snapshot or the log has replaced the copy
    if (sums_.state.index >= needed_index()) return install();
  }
}

// Entries that were published here count as well: the other member may be behind.
uint64_t Resync::needed_index() const {
  return std::max(database_.skipped_entry(), database_.committed().mark.index);
}

Status Resync::ask_for_export() {
  Replicator& replicator = databases_.replicator();
  const Bytes question = encode_question(StateName{database_.id(), needed_index()});
  const Deadline deadline = Clock::now() + kExportTime;
  DQLITE_TRY_VALUE(const Bytes answer, options_.asks_leader ? replicator.ask_leader(question, deadline)
                                                            : replicator.ask_others(question, deadline));
  DQLITE_TRY_VALUE(StateSums sums, decode_sums(answer, export_id_));
  const uint32_t page_size = database_.committed().page_size;
  const bool is_stub = database_.committed().mark.index < database_.id();
  if (is_stub ? !codec::is_page_size(sums.state.page_size) : sums.state.page_size != page_size) {
    return {Code::kCorrupt, "a member sent " + database_.name() + " with a page size of " +
                                std::to_string(sums.state.page_size) + " bytes, expected " +
                                std::to_string(page_size)};
  }
  sums_ = std::move(sums);
  sums_.state.database = database_.id();
  sums_.state.name = database_.name();
  return Status::ok();
}

// Finds pages that are not in the file as their hashes say. Another program may have written over it, and no
// member may have the old pages any more.
Status Resync::find_corrupt() {
  const DatabaseView view = database_.committed();
  const CheckpointRecord& record = view.file->record();
  DatabaseFile& file = database_.versions().file();
  std::vector<bool> corrupt(uint64_t{record.page_count} + 1);
  const size_t size = record.page_size;
  const uint64_t pages_at_once = std::max<uint64_t>(1, kFetchBytes / std::max<size_t>(1, size));
  Bytes run(pages_at_once * size);
  for (uint64_t first = 1; first <= record.page_count; first += pages_at_once) {
    if (is_cancelled_()) return {Code::kBusy, "the node is shutting down"};
    const uint64_t count = std::min(pages_at_once, record.page_count - first + 1);
    if (file.read_run(static_cast<uint32_t>(first), std::span(run).first(count * size))) continue;
    for (uint64_t number = first; number < first + count; number++) {
      corrupt[number] = !file.read_run(static_cast<uint32_t>(number), std::span(run).first(size));
    }
  }
  // An older copy of the same database may differ in page 1 only by its stamp, which no hash covers.
  if (record.page_count != 0 && file.state() == FileState::kOverwritten) corrupt[1] = true;
  corrupt_ = std::move(corrupt);
  return Status::ok();
}

bool Resync::has(uint32_t page_number, uint64_t hash) const {
  const auto fetched = fetched_.find(page_number);
  if (fetched == fetched_.end() && page_number < corrupt_.size() && corrupt_[page_number]) return false;
  if (fetched != fetched_.end()) return fetched->second.hash() == hash;
  return database_.versions().file().expected_hash(page_number) == hash;
}

Status Resync::fetch_missing() {
  const size_t pages_at_once = std::max<size_t>(1, kFetchBytes / sums_.state.page_size);
  fetched_.erase(fetched_.upper_bound(sums_.state.page_count), fetched_.end());
  FrameList list = database_.versions().file().page_list(databases_.limits().memory_bytes);
  std::vector<uint32_t> missing;
  for (uint32_t number = 1; number <= sums_.state.page_count; number++) {
    const uint64_t hash = sums_.hashes[number - 1];
    if (has(number, hash)) continue;
    if (hash == 0) {
      fetched_[number] = PageImage(number, nullptr);
      continue;
    }
    missing.push_back(number);
    if (missing.size() < pages_at_once) continue;
    DQLITE_TRY(fetch(missing, list));
    missing.clear();
  }
  if (!missing.empty()) DQLITE_TRY(fetch(missing, list));
  for (PageImage& image : list.take()) fetched_[image.number] = std::move(image);
  return Status::ok();
}

Status Resync::fetch(const std::vector<uint32_t>& page_numbers, FrameList& list) {
  if (is_cancelled_()) return {Code::kBusy, "the node is shutting down"};
  DQLITE_TRY_VALUE(Bytes pages,
                   databases_.replicator().ask_others(
                       encode_question(ExportedPages{export_id_, page_numbers}), Clock::now() + kExportTime));
  const size_t size = sums_.state.page_size;
  if (pages.size() != page_numbers.size() * size) {
    return {Code::kCorrupt, "a member sent " + std::to_string(pages.size()) + " bytes for " +
                                std::to_string(page_numbers.size()) + " pages of " + database_.name()};
  }
  for (size_t i = 0; i < page_numbers.size(); i++) {
    const ByteView page = ByteView(pages).subspan(i * size, size);
    if (codec::page_hash(page_numbers[i], page) != sums_.hashes[page_numbers[i] - 1]) {
      return {Code::kCorrupt, "page " + std::to_string(page_numbers[i]) + " of " + database_.name() +
                                  " was received with a checksum mismatch"};
    }
    DQLITE_TRY(list.append(page_numbers[i], Bytes(page.begin(), page.end())));
  }
  return Status::ok();
}

Status Resync::install() {
  std::vector<PageImage> pages;
  pages.reserve(fetched_.size());
  for (const auto& [number, image] : fetched_) pages.push_back(image);
  // Commits of this node whose outcome is open may be in the new state, or not.
  if (options_.was_served) {
    databases_.committer().drop_all(
        {Code::kUnknown, "the copy of " + database_.name() +
                             " was replaced before this node learned the outcome of the Raft log entry"});
  }
  DQLITE_TRY(database_.replace_state(sums_.state, pages, Clock::now() + kResyncLockWait));
  databases_.copy_arrived(database_);
  databases_.strays().dispose_of_candidates();
  return Status::ok();
}

}  // namespace dqlite::vfs
