// The tip, on which the next transaction stands: the newest commit, or the last of the proposals above it.
#include <algorithm>

#include "codec/base/mutex.h"
#include "vfs/database/database.h"

namespace dqlite::vfs {

// If the tip grows during the search, changes after `Changes::tip` may be reported too, which is safe.
Database::Changes Database::changes_since(const DatabaseView& shown, const PageSet& known) {
  constexpr size_t kAtOnce = 1024;  // pages, with the mutex held
  const std::vector<uint32_t>& pages = known.pages();
  Changes changes{.tip = tip(), .in_other_pages = known.is_all()};
  changes.tip.file.reset();
  size_t done = 0;
  do {
    MutexLock lock(mutex_);
    changes.in_page1 = wal_.last_change(1) > shown.mark.sequence;
    changes.in_other_pages |= shown.epoch != epoch_;
    for (const size_t end = std::min(pages.size(), done + kAtOnce); done < end; done++)
      changes.in_other_pages |= pages[done] != 1 && wal_.last_change(pages[done]) > shown.mark.sequence;
  } while (done < pages.size() && !changes.in_other_pages);
  return changes;
}

DatabaseView Database::tip() {
  MutexLock lock(mutex_);
  return view(wal_.tip());
}

bool Database::put_on_tip(const CommitMark& base, const std::vector<PageImage>& frames,
                          const CommitMark& mark, const std::atomic<uint64_t>& write_term) {
  MutexLock lock(mutex_);
  // Compared under the mutex: whoever ends the leadership changes the term first, and then withdraws what is
  // here.
  if (write_term.load() != mark.term || !is_same_commit(base, wal_.tip())) return false;
  append(frames, mark);
  tell_observer();
  return true;
}

void Database::discard(uint64_t proposal) {
  MutexLock lock(mutex_);
  if (wal_.discard(proposal)) forget_discarded();
}

void Database::discard_all() {
  MutexLock lock(mutex_);
  if (wal_.has_proposed() && wal_.discard(wal_.oldest_proposed().proposal)) forget_discarded();
}

// Begins a new epoch, since the same sequences will come again with other frames [B11]. Readers that still
// hold withdrawn frames read none of them any more.
void Database::forget_discarded() {
  epoch_++;
  changed();
  readers_.proposals_discarded();
}

bool Database::is_newest(const CommitMark& mark) {
  MutexLock lock(mutex_);
  return is_same_commit(mark, wal_.newest());
}

void Database::commit(const std::vector<PageImage>& frames, CommitMark& mark) {
  MutexLock lock(mutex_);
  if (wal_.has_proposed()) {
    wal_.commit_oldest(mark.index, mark.term);
  } else {
    // The proposal was withdrawn when this node lost its leadership, and the next leader had the entry.
    append(frames, mark);
  }
  changed();
  mark.sequence = wal_.newest().sequence;
  readers_.prune();
}

void Database::tell_decided() {
  if (waiting_for_decisions_ != 0) decided_.notify_all();
}

bool Database::has_proposed() {
  MutexLock lock(mutex_);
  return wal_.has_proposed();
}

bool Database::wait_published(uint64_t index, std::chrono::steady_clock::time_point deadline) {
  MutexLock lock(mutex_);
  return wait_decided(deadline, [&](const MemoryWal& wal) { return wal.newest().index >= index; });
}

bool Database::wait_drained(std::chrono::steady_clock::time_point deadline) {
  MutexLock lock(mutex_);
  return wait_decided(deadline, [](const MemoryWal& wal) { return !wal.has_proposed(); });
}

}  // namespace dqlite::vfs
