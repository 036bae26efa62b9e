// The one state of each of the holder's files, and the table that changes it. Pure: the Recorder reports the events on its thread,
// and carries out the actions.
//
// Three facts are not part of a state, because each can be true in every state: a change of the file is queued (`Changes`), the file
// is open for writing (`ChangeWatch`, `OpenFiles`), and the file is mapped.
#pragma once

#include <initializer_list>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "codec/file_store.h"
#include "extension/programs/files/tree/entry.h"

namespace dqlite::launcher::files {

enum class FileState : uint8_t {
  kIdle,       // the store has the file, unless its key is queued or another key's hold covers it
  kRead,       // its entry or its deletion waits for the next publication
  kPaged,      // the main file of a database that FollowedDatabases follows
  kPagedRead,  // likewise, and the entry of a commit waits for the next publication
  // The other states are holds, which leave the changes of a file and of its side files out of the store.
  kUnstable,  // it has given no consistent read; while it has a writer, it is not read again before a review
  kRetryDue,  // likewise, and that review has happened
  kHeldFile,  // for any other cause
  kHeldTree,  // an unreadable directory, or a link that has replaced a directory; covers all keys below it instead of side files
};

class FileStateSet {
 public:
  constexpr FileStateSet(std::initializer_list<FileState> states) {
    for (const FileState state : states) bits_ |= bit_of(state);
  }
  [[nodiscard]] constexpr bool contains(FileState state) const { return (bits_ & bit_of(state)) != 0; }

 private:
  static constexpr unsigned bit_of(FileState state) { return 1U << static_cast<unsigned>(state); }

  unsigned bits_ = 0;
};

class FileStates {
 public:
  using enum FileState;
  static constexpr FileStateSet kInBatch{kRead, kPagedRead};
  static constexpr FileStateSet kFollowed{kPaged, kPagedRead};
  static constexpr FileStateSet kFileHolds{kUnstable, kRetryDue, kHeldFile};
  static constexpr FileStateSet kHolds{kUnstable, kRetryDue, kHeldFile, kHeldTree};

  enum class Event : uint8_t {
    kEntryRead,
    kPublished,
    kErased,       // the key was removed from the store as a secret
    kTreeChanged,  // a directory above the key is being scanned
    kResumed,      // the database is followed from its stored pages on
    kFollowBegan,
    kFollowEnded,
    kHoldUnstable,
    kHoldFile,
    kHoldTree,
    kCovered,  // another key's hold covers this key
    kReviewed,
    kRetried,
    kReleased,
  };
  // What a round must read. Each action includes the previous one.
  enum class Action : uint8_t { kNone, kReadKey, kReadWithSideFiles, kScanTree };
  struct Transition {
    FileState state;
    Action action = Action::kNone;
    bool operator==(const Transition&) const = default;
  };

  struct Hold {
    codec::UnprotectedPath::Cause cause = codec::UnprotectedPath::Cause::kUnreadable;
    bool was_mapped = false;  // true if the file may have changes through a mapping that has ended
  };
  struct File {
    FileState state = kIdle;
    Hold hold{};  // has its default value outside kHolds
  };

  static Transition transition(FileState state, Event event);

  // The only function that changes a state.
  Transition handle(const std::string& key, Event event);
  // Handles kEntryRead, which has no action, and keeps the entry unless the file is held back.
  void note_read(const std::string& key, std::optional<Entry> entry);
  // The caller may remove the entries that the store has already.
  Batch& batch() { return batch_; }
  // The key must be in kHolds.
  Hold& hold_of(const std::string& key) { return files_.at(key).hold; }

  [[nodiscard]] const File& at(const std::string& key) const;
  [[nodiscard]] bool is_in(const std::string& key, FileStateSet states) const {
    return states.contains(at(key).state);
  }
  // These three ignore idle files.
  [[nodiscard]] bool has_any(FileStateSet states) const;
  [[nodiscard]] std::vector<std::string> keys_in(FileStateSet states) const;
  [[nodiscard]] std::vector<std::string> keys_below(const std::string& prefix) const;

 private:
  // By key. Idle files are left out, so that the cost of a round does not depend on the number of stored files.
  std::map<std::string, File> files_;
  // The entries of the keys in kInBatch. They are not in `files_`, because a publication would have to copy up to 500,000 of them.
  Batch batch_;
  std::map<FileState, size_t> counts_;  // of `files_`, because `has_any` is called for each key that is read
};

}  // namespace dqlite::launcher::files
