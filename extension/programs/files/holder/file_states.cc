#include "extension/programs/files/holder/file_states.h"

#include <algorithm>

#include "extension/programs/files/tree/selection.h"

namespace dqlite::launcher::files {

FileStates::Transition FileStates::transition(FileState state, Event event) {
  struct Row {
    std::optional<FileStateSet> from;
    Event event;
    std::optional<FileState> to;
    Action action = Action::kNone;
  };
  constexpr std::nullopt_t kAny = std::nullopt;
  constexpr std::nullopt_t kSame = std::nullopt;
  using Set = FileStateSet;

  // The first matching row applies.
  static constexpr Row kRows[] = {
      {Set{kIdle}, Event::kEntryRead, kRead},
      {Set{kPaged}, Event::kEntryRead, kPagedRead},
      {Set{kRead}, Event::kPublished, kIdle},
      {Set{kPagedRead}, Event::kPublished, kPaged},
      {Set{kRead}, Event::kErased, kIdle, Action::kReadKey},
      {Set{kPagedRead}, Event::kErased, kPaged, Action::kReadKey},
      {kAny, Event::kErased, kSame, Action::kReadKey},

      // The key may name another file now. The running scan includes a held tree, and holds it back again if it is still unreadable.
      {kFollowed, Event::kTreeChanged, kIdle, Action::kReadWithSideFiles},
      {Set{kHeldTree}, Event::kTreeChanged, kIdle, Action::kReadKey},
      {kAny, Event::kTreeChanged, kSame, Action::kReadKey},

      // The side files must leave or enter the store in the publication that changes the form of their database.
      {Set{kIdle}, Event::kResumed, kPaged},
      {Set{kIdle, kRead}, Event::kFollowBegan, kPaged, Action::kReadWithSideFiles},
      {kFollowed, Event::kFollowEnded, kIdle, Action::kReadWithSideFiles},

      // The hold of a file does not cover the keys below it, so the changes that were left out there must be read now.
      {Set{kHeldTree}, Event::kHoldUnstable, kUnstable, Action::kScanTree},
      {Set{kHeldTree}, Event::kHoldFile, kHeldFile, Action::kScanTree},

      // A hold discards what was read, because its release reads everything that it has covered.
      {Set{kRetryDue}, Event::kHoldUnstable, kSame},
      {kAny, Event::kHoldUnstable, kUnstable},
      {kAny, Event::kHoldFile, kHeldFile},
      {kAny, Event::kHoldTree, kHeldTree},
      {Set{kRead, kPaged, kPagedRead}, Event::kCovered, kIdle},
      {Set{kHeldTree}, Event::kReleased, kIdle, Action::kScanTree},
      {kFileHolds, Event::kReleased, kIdle, Action::kReadWithSideFiles},
      {kAny, Event::kReleased, kSame, Action::kReadWithSideFiles},

      // Each review allows one more round, because a round for each change would delay all responses.
      {Set{kUnstable, kRetryDue}, Event::kReviewed, kRetryDue, Action::kReadKey},
      {Set{kRetryDue}, Event::kRetried, kUnstable},
  };

  for (const Row& row : kRows) {
    const bool matches = row.event == event && (!row.from || row.from->contains(state));
    if (matches) return {row.to.value_or(state), row.action};
  }
  return {state};
}

FileStates::Transition FileStates::handle(const std::string& key, Event event) {
  const FileState before = at(key).state;
  const Transition next = transition(before, event);
  if (next.state == before) return next;

  if (before != kIdle) counts_[before]--;
  if (!kInBatch.contains(next.state)) batch_.erase(key);
  if (next.state == kIdle) {
    files_.erase(key);
    return next;
  }

  counts_[next.state]++;
  File& file = files_[key];
  file.state = next.state;
  if (!kHolds.contains(file.state)) file.hold = {};
  return next;
}

void FileStates::note_read(const std::string& key, std::optional<Entry> entry) {
  const Transition next = handle(key, Event::kEntryRead);
  if (kInBatch.contains(next.state)) batch_[key] = std::move(entry);
}

const FileStates::File& FileStates::at(const std::string& key) const {
  static const File idle;
  const auto file = files_.find(key);
  return file == files_.end() ? idle : file->second;
}

bool FileStates::has_any(FileStateSet states) const {
  return std::ranges::any_of(
      counts_, [states](const auto& each) { return states.contains(each.first) && each.second != 0; });
}

std::vector<std::string> FileStates::keys_in(FileStateSet states) const {
  std::vector<std::string> keys;
  for (const auto& [key, file] : files_) {
    if (states.contains(file.state)) keys.push_back(key);
  }
  return keys;
}

std::vector<std::string> FileStates::keys_below(const std::string& prefix) const {
  return files::keys_below(files_, prefix);
}

}  // namespace dqlite::launcher::files
