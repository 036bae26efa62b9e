// The write-ahead log of one database, in memory: all frames that are newer than the database file. Only the
// pages of large transactions are in spill files (vfs/pages/page.h). Guarded by the database's mutex.
//
// The newest frames may belong to proposals: transactions that were proposed to the cluster and are not
// committed yet. The tip is the state after the last of them. Proposals are committed one by one, the oldest
// first. If one is discarded, so are all after it.
//
//   1 2 3 | 4 5 | 6 7 8 | 9      frames; those from 6 on belong to two proposals
//       ^     ^           ^
//     file  newest       tip      frames up to 3 are in the file
//
// Frames are numbered by a sequence that continues as long as the process runs; only the numbers of discarded
// frames are used again. Each connection counts its own frames from 1: the sequence minus an offset.
//
// Frames that no reader can see are freed, also between others that stay. So a long read transaction, or a
// checkpoint that cannot be made, takes memory for the pages that differ, and not for everything that is
// written.
//
// The content of a page at the newest commit is defined here alone, for encoding, decoding, hashing and
// checkpoints [A4]: a commit that leaves N pages removes all versions of the pages above N, and a page that
// comes back into range is zeros and has no previous version until it is written.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <deque>
#include <optional>
#include <unordered_map>
#include <vector>

#include "codec/base/check.h"
#include "vfs/pages/page.h"

namespace dqlite::vfs {

// The sequence of each page's newest frame, also where that frame is not held any more: tells when a page was
// changed last. A private part of MemoryWal.
//
// A sparse table in groups of neighbouring pages: a transaction mostly changes neighbours, and a large one
// enters all its pages while the database's mutex is held.
class NewestFrames {
 public:
  // Returns 0 if the page has none.
  [[nodiscard]] uint64_t of(uint32_t page_number) const {
    const auto group = groups_.find(page_number / kPages);
    return group == groups_.end() ? 0 : group->second[page_number % kPages];
  }
  void set(uint32_t page_number, uint64_t sequence) {
    groups_[page_number / kPages][page_number % kPages] = sequence;
  }
  // Changes the entry of a page that has one. Neither allocates nor frees memory; call `trim` afterwards.
  void change(uint32_t page_number, uint64_t sequence) {
    groups_.find(page_number / kPages)->second[page_number % kPages] = sequence;
  }
  void trim() { drop_groups_up_to(0); }
  // Drops entries at or below `sequence`, about which nobody asks any more. Searches only when the table has
  // doubled since the last time.
  void forget(uint64_t sequence) {
    if (groups_.size() < forget_at_) return;
    drop_groups_up_to(sequence);
    forget_at_ = std::max(kForgetFrom, 2 * groups_.size());
  }
  void clear() { groups_.clear(); }

 private:
  static constexpr uint32_t kPages = 16;
  using Group = std::array<uint64_t, kPages>;

  void drop_groups_up_to(uint64_t sequence) {
    std::erase_if(groups_,
                  [sequence](const auto& entry) { return std::ranges::max(entry.second) <= sequence; });
  }

  static constexpr size_t kForgetFrom = 1024;

  std::unordered_map<uint32_t, Group> groups_;
  size_t forget_at_ = kForgetFrom;
};

// The state of a database right after a log entry or a proposal.
struct CommitMark {
  // The `index` of a proposal that is not known to be a log entry yet.
  static constexpr uint64_t kProposed = UINT64_MAX;

  uint64_t sequence = 0;  // of its last frame
  uint64_t index = 0;     // of the log entry
  uint64_t term = 0;
  uint32_t page_count = 0;
  uint64_t checksum = 0;  // rolling
  // Id under which this process has had the entry on its tip; 0: it was decoded from the log.
  uint64_t proposal = 0;
  // These two are known only for proposals.
  bool changes_schema = false;
  bool is_remote = false;  // another process has made it, and sends it again if it is lost

  [[nodiscard]] bool is_proposed() const { return index == kProposed; }
};

// Compares two marks of one process. One of them may have been seen when its proposal had no log index yet.
inline bool is_same_commit(const CommitMark& a, const CommitMark& b) {
  if (a.proposal != 0 || b.proposal != 0) return a.proposal == b.proposal;
  return a.index == b.index && a.term == b.term;
}

// Compares marks of two processes, whose proposals and sequences have nothing in common [G10, G60].
inline bool is_same_content(const CommitMark& a, const CommitMark& b) {
  return a.checksum == b.checksum && a.page_count == b.page_count;
}

class MemoryWal {
 public:
  enum class Source : uint8_t {
    kFrame,  // in `page`
    kZeros,  // in range, and not written since it came into range
    kFile,   // in the file, as of the last checkpoint
    kNone,   // above the end of the database
  };
  struct Found {
    Source source = Source::kNone;
    PageImage page;
  };

  explicit MemoryWal(Checks& checks) : checks_(checks) {}

  // Drops all frames. `base` is the state of the file; frames up to its sequence count as being in the file.
  void reset(const CommitMark& base);

  // Adds the frames of one transaction in the order in which SQLite wrote them. A page may come twice: the
  // later frame counts. A transaction that changes the size of the database has a frame of page 1, where the
  // size is stored. `mark.index` tells a proposal from a commit; a commit may follow only commits. After an
  // exception the frames are as before, but `last_change` may have forgotten changes whose frames are not
  // held. This call and the next return false, and change nothing, if a check fails.
  bool append(const std::vector<PageImage>& frames, CommitMark mark);
  // Turns the oldest proposal into a commit, as this log entry.
  bool commit_oldest(uint64_t index, uint64_t term);
  // Removes a proposal and all after it. False if it is not there.
  bool discard(uint64_t proposal);

  // The newest commit; proposals may follow it.
  [[nodiscard]] const CommitMark& newest() const {
    return proposed_ == 0 ? tip() : marks_[marks_.size() - 1 - proposed_];
  }
  [[nodiscard]] const CommitMark& tip() const { return marks_.back(); }
  [[nodiscard]] const CommitMark& oldest_proposed() const { return marks_[marks_.size() - proposed_]; }
  [[nodiscard]] bool has_proposed() const { return proposed_ != 0; }
  [[nodiscard]] size_t proposed_count() const { return proposed_; }
  // Returns the number of commits above the log entry `index`; nothing if a checkpoint has passed that entry.
  [[nodiscard]] std::optional<size_t> commits_after(uint64_t index) const;
  [[nodiscard]] bool has_proposed_schema() const;
  // True if a proposal changed the page.
  [[nodiscard]] bool is_proposed(uint32_t page_number) const {
    return newest_frames_.of(page_number) > newest().sequence;
  }
  // Sequence of the frame that changed the page last, whether that frame is still held or not; 0: the page
  // has not changed since any state that is still read.
  [[nodiscard]] uint64_t last_change(uint32_t page_number) const { return newest_frames_.of(page_number); }
  // The newest frame of a page in (after, until], where `until` is a state that is still read. An image of
  // page 0 if there is none.
  [[nodiscard]] PageImage newest_between(uint32_t page_number, uint64_t after, uint64_t until) const;
  // The newest commit whose log entry is at or below `index`; the state of the file if there is none.
  [[nodiscard]] const CommitMark& newest_at(uint64_t index) const;
  // Frames at or below this sequence are in the file.
  [[nodiscard]] uint64_t checkpointed() const { return marks_.front().sequence; }
  [[nodiscard]] uint64_t frame_count() const {
    return position(newest().sequence + 1) - position(checkpointed() + 1);
  }
  // Bytes of all frames, in memory and in spill files.
  [[nodiscard]] uint64_t size_bytes() const { return frame_bytes_; }
  [[nodiscard]] uint64_t memory_bytes() const { return memory_bytes_; }
  // Bytes of the frames that no checkpoint has moved to the file yet.
  [[nodiscard]] uint64_t pending_bytes() const {
    return frames_.empty() ? 0 : frame_count() * frames_.back().image.size();
  }

  // False for frames that were released, pruned or discarded, or dropped by `reset`.
  [[nodiscard]] bool holds(uint64_t sequence) const {
    const size_t at = position(sequence);
    return at < frames_.size() && frames_[at].sequence == sequence;
  }
  [[nodiscard]] const PageImage& frame(uint64_t sequence) const { return frames_[position(sequence)].image; }
  // Fills `out` with the page numbers of the frames in (from, to], where `to` is a state that is still read;
  // 0 for frames that were pruned. There are none if `to` is below `from`, which was a tip that has been
  // discarded. False if frames were released, or dropped by `reset`.
  bool page_numbers(uint64_t from, uint64_t to, std::vector<uint32_t>& out) const;
  // Finds the content of a page as of `mark`, which is the newest commit or newer.
  [[nodiscard]] Found find(uint32_t page_number, const CommitMark& mark) const;
  // The pages that a checkpoint at `mark` writes, ascending: those that may differ from the file's. Spilled
  // pages are not read.
  [[nodiscard]] std::vector<PageImage> changes_until(const CommitMark& mark) const;

  // Computes `changes_until` for a large WAL without holding the mutex for long: frames are copied some at a
  // time, and sorted without the mutex. No checkpoint may end before all are copied.
  class Excerpt;

  // Notes that the file is at `mark`. Frames stay readable until `release`.
  void checkpointed_at(const CommitMark& mark);
  // Frees frames at or below `sequence`, which nobody reads any more, but none that is not in the file yet.
  void release(uint64_t sequence);

  // What one reader sees: the newest frame of each page in (from, to], and the file for all other pages.
  struct Sight {
    uint64_t from = 0;
    uint64_t to = 0;
  };
  // Frees frames that neither these readers see, nor anybody who begins to read later. Frames after
  // `all_after` stay.
  void prune(const std::vector<Sight>& sights, uint64_t all_after);
  // Commits below this sequence may lack frames: no reader may begin there, and no checkpoint may end there.
  [[nodiscard]] uint64_t whole_since() const { return whole_since_; }

  // Moving frames to a spill file: `oldest_in_memory` returns the oldest committed ones above `after`, up to about
  // `bytes` in total, and `replace` puts their spilled copies in their place, as far as they are still in memory.
  struct Numbered {
    uint64_t sequence = 0;
    PageImage image;
  };
  [[nodiscard]] std::vector<Numbered> oldest_in_memory(uint64_t bytes, uint64_t after = 0) const;
  void replace(const std::vector<Numbered>& spilled);

 private:
  static constexpr uint64_t kNever = UINT64_MAX;

  struct Frame {
    PageImage image;
    uint64_t sequence = 0;
    uint64_t replaced = kNever;  // by the frame of this sequence, of the same page
    // True if the transaction itself ended with fewer pages: SQLite wrote the page early and truncated the
    // database later. Such a frame is no version of the page.
    bool above_end = false;
  };

  // Index in frames_ of the first frame at or above `sequence`.
  [[nodiscard]] size_t position(uint64_t sequence) const;
  void append_frame(const PageImage& image, uint64_t sequence, bool above_end);
  void forget_size(const PageImage& image);
  void cut_frames(uint64_t last);
  [[nodiscard]] uint64_t newest_frame(uint32_t page_number, uint64_t until) const;
  // True if a commit up to `until` cut the page off after it was written at `sequence`.
  [[nodiscard]] static bool cut_off(const std::vector<CommitMark>& shrinks, uint32_t page_number,
                                    uint64_t sequence, uint64_t until);

  Checks& checks_;
  std::deque<Frame> frames_;  // ascending, without gaps but for frames that were pruned
  uint64_t first_ = 1;        // all below were released
  uint64_t whole_since_ = 0;
  uint64_t frame_bytes_ = 0;
  uint64_t memory_bytes_ = 0;     // the part of frame_bytes_ that is in memory
  std::deque<CommitMark> marks_;  // marks_.front() is the file's state
  size_t proposed_ = 0;           // number of proposals at the end of marks_
  NewestFrames newest_frames_;
  // Commits and proposals after the checkpoint that made the database smaller.
  std::vector<CommitMark> shrinks_;
};

class MemoryWal::Excerpt {
 public:
  Excerpt(const MemoryWal& wal, const CommitMark& mark);
  // Copies up to `most` more frames. False if those were the last ones.
  bool copy_more(const MemoryWal& wal, size_t most);
  // The result of `changes_until`.
  [[nodiscard]] std::vector<PageImage> changes() const;

 private:
  const CommitMark mark_;
  const uint64_t checkpointed_;
  const uint32_t pages_in_file_;
  const std::vector<CommitMark> shrinks_;
  std::vector<Frame> frames_;
};

}  // namespace dqlite::vfs
