// Compares the content of each page at each commit with a simple model [A4].

#include "vfs/pages/memory_wal.h"

#include <CppUTest/TestHarness.h>

#include <optional>
#include <random>

#include "tests/vfs/failing_new.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

namespace {

constexpr size_t kSize = 16;

SharedPage page_of(uint64_t content) {
  Bytes bytes(kSize);
  for (size_t i = 0; i < 8; i++) bytes[i] = static_cast<uint8_t>(content >> (8 * i));
  return std::make_shared<const Bytes>(std::move(bytes));
}

// Pages of a database; null is a page of zeros without a previous version.
using PageList = std::vector<SharedPage>;

bool equal(const SharedPage& left, const SharedPage& right) {
  static const SharedPage zeros = page_of(0);
  return (left ? *left : *zeros) == (right ? *right : *zeros);
}

}  // namespace

TEST_GROUP(MemoryWal) {
  Checks checks;
  MemoryWal wal{checks};
  PageList now;
  PageList file;
  std::vector<PageList> history;  // after each commit
  std::vector<CommitMark> marks;
  uint64_t index = 10;
  uint64_t next_content = 1;

  void setup() override {
    wal.reset({1, index, 1, 0, 0});
  }

  void begin_with(uint32_t pages) {
    for (uint32_t i = 0; i < pages; i++) file.push_back(page_of(next_content++));
    now = file;
    wal.reset({wal.tip().sequence, index, 1, pages, 0});
  }
  void commit(std::vector<uint32_t> numbers, uint32_t page_count) {
    std::vector<PageImage> frames;
    PageList before = now;
    now.resize(std::min<size_t>(now.size(), page_count));
    now.resize(page_count);
    for (uint32_t number : numbers) {
      SharedPage bytes = page_of(next_content++);
      frames.push_back({number, bytes});
      if (number <= page_count) now[number - 1] = bytes;
    }
    wal.append(frames, {0, ++index, 1, page_count, 0});
    history.push_back(now);
    marks.push_back(wal.newest());
  }
  void checkpoint(size_t commit_number) {
    const CommitMark mark = marks[commit_number];
    file.resize(std::min<size_t>(file.size(), mark.page_count));
    file.resize(mark.page_count);
    uint32_t last = 0;
    for (const PageImage& image : wal.changes_until(mark)) {
      CHECK(image.number > last && image.number <= mark.page_count);
      last = image.number;
      file[image.number - 1] = image.bytes();
    }
    for (size_t i = 0; i < file.size(); i++) CHECK_TRUE(equal(file[i], history[commit_number][i]));
    wal.checkpointed_at(mark);
  }
  // A reader that keeps a state for a long time. It reads the newest frame of a page, or else the page of the
  // file as it was then.
  struct LongReader {
    MemoryWal::Sight sight;
    PageList state;
    PageList file;
  };
  LongReader begin_to_read() {
    return {{wal.checkpointed(), wal.newest().sequence}, now, file};
  }
  void check(const LongReader& reader) {
    const uint64_t from = reader.sight.from;
    std::vector<uint32_t> numbers;
    CHECK_TRUE(wal.page_numbers(from, reader.sight.to, numbers));
    CHECK_EQUAL(reader.sight.to - from, numbers.size());
    PageList seen = reader.file;
    seen.resize(reader.state.size());
    for (size_t i = 0; i < numbers.size(); i++) {
      if (numbers[i] == 0 || numbers[i] > seen.size()) continue;
      // A later frame of the page replaces an earlier one.
      seen[numbers[i] - 1] = wal.frame(from + 1 + i).bytes();
    }
    for (size_t i = 0; i < seen.size(); i++) {
      if (reader.state[i] != nullptr) CHECK_TRUE(equal(seen[i], reader.state[i]));  // null: never written
    }
  }
  // Every page that has changed since the reader's state must have a later last change, even if its frames
  // are gone.
  void check_changes(const LongReader& reader) {
    for (uint32_t number = 1; number <= std::min(now.size(), reader.state.size()); number++) {
      if (equal(reader.state[number - 1], now[number - 1])) continue;
      // A page that was cut off, and came back without being written, has no change of its own: the commits
      // that did it tell.
      if (now[number - 1] != nullptr) CHECK(wal.last_change(number) > reader.sight.to);
    }
  }
  void prune(const std::vector<LongReader>& readers) {
    std::vector<MemoryWal::Sight> sights;
    for (const LongReader& reader : readers) sights.push_back(reader.sight);
    wal.prune(sights, UINT64_MAX);
  }
  void check_newest() {
    for (uint32_t number = 1; number <= now.size(); number++) {
      MemoryWal::Found found = wal.find(number, wal.newest());
      switch (found.source) {
        case MemoryWal::Source::kFrame:
          CHECK_TRUE(found.page.bytes() != nullptr && equal(found.page.bytes(), now[number - 1]));
          break;
        case MemoryWal::Source::kZeros:
          CHECK_TRUE(now[number - 1] == nullptr);
          break;
        case MemoryWal::Source::kFile:
          CHECK_TRUE(number <= file.size() && equal(file[number - 1], now[number - 1]));
          break;
        default:
          FAIL("a page in range was not found");
      }
    }
    CHECK_TRUE(wal.find(0, wal.newest()).source == MemoryWal::Source::kNone);
    CHECK_TRUE(wal.find(static_cast<uint32_t>(now.size()) + 1, wal.newest()).source ==
               MemoryWal::Source::kNone);
  }
};

TEST(MemoryWal, a_page_is_its_newest_frame_else_the_files) {
  begin_with(3);
  commit({2, 3, 2}, 3);
  check_newest();
  CHECK_TRUE(wal.find(1, wal.newest()).source == MemoryWal::Source::kFile);
  CHECK_TRUE(wal.find(2, wal.newest()).source == MemoryWal::Source::kFrame);
  LONGS_EQUAL(3, wal.frame_count());
  LONGS_EQUAL(3 * kSize, wal.size_bytes());
}

TEST(MemoryWal, a_large_transaction_takes_its_place_with_few_allocations) {
  require_own_new();
  // The allocations are made with the database's mutex held.
  constexpr uint32_t kPages = 50000;
  constexpr int kMore = 1000000;
  std::vector<PageImage> frames;
  for (uint32_t number = 1; number <= kPages; number++) frames.emplace_back(number, page_of(number));
  fail_new_after(kMore);
  wal.append(frames, {0, ++index, 1, kPages, 0});
  const int count = new_count();
  fail_new_after(-1);
  CHECK_TRUE_TEXT(count < static_cast<int>(kPages) / 5, std::to_string(count).c_str());
  CHECK_TRUE(equal(wal.find(kPages, wal.newest()).page.bytes(), page_of(kPages)));
}

TEST(MemoryWal, A4_a_page_that_was_cut_off_and_came_back_is_zeros) {
  begin_with(10);
  commit({9}, 10);
  commit({1}, 5);
  commit({7}, 8);
  CHECK_TRUE(wal.find(6, wal.newest()).source == MemoryWal::Source::kZeros);  // was in the file
  CHECK_TRUE(wal.find(7, wal.newest()).source == MemoryWal::Source::kFrame);  // written again
  CHECK_TRUE(wal.find(9, wal.newest()).source == MemoryWal::Source::kNone);   // beyond the end
  commit({1}, 10);
  // The page's frame is from before the cut.
  CHECK_TRUE(wal.find(9, wal.newest()).source == MemoryWal::Source::kZeros);
  check_newest();
  checkpoint(3);
  check_newest();
}

TEST(MemoryWal, A4_the_same_with_a_checkpoint_between_the_cut_and_the_return) {
  begin_with(10);
  commit({1}, 5);
  checkpoint(0);
  commit({1}, 10);
  for (uint32_t number = 6; number <= 10; number++) {
    CHECK_TRUE(wal.find(number, wal.newest()).source == MemoryWal::Source::kZeros);
  }
  checkpoint(1);
  check_newest();
}

TEST(MemoryWal, A4_a_frame_above_the_end_of_its_own_commit_is_nobodys_version) {
  begin_with(4);
  commit({6, 2}, 4);  // page 6 was spilled before the transaction made the database smaller
  CHECK_TRUE(wal.find(6, wal.newest()).source == MemoryWal::Source::kNone);
  commit({1}, 7);
  CHECK_TRUE(wal.find(6, wal.newest()).source == MemoryWal::Source::kZeros);
  checkpoint(1);
  check_newest();
}

TEST(MemoryWal, A4_what_is_discarded_cuts_nothing_off_and_hides_no_frame) {
  begin_with(3);
  commit({1, 3}, 3);
  const CommitMark cut{.index = CommitMark::kProposed, .term = 1, .page_count = 1, .proposal = 5};
  wal.append({{1, page_of(999)}}, cut);
  CHECK_TRUE(wal.discard(5));
  check_newest();
  commit({2}, 3);  // has as many frames, so they get the same numbers
  check_newest();
}

TEST(MemoryWal, the_oldest_proposal_is_committed_first) {
  begin_with(1);
  for (uint64_t proposal : {5, 6}) {
    wal.append({{1, page_of(proposal)}},
               {.index = CommitMark::kProposed, .term = 1, .page_count = 1, .proposal = proposal});
  }
  wal.commit_oldest(11, 1);
  CHECK_EQUAL(5U, wal.newest().proposal);
  CHECK_EQUAL(11U, wal.newest().index);
  CHECK_EQUAL(6U, wal.oldest_proposed().proposal);
}

TEST(MemoryWal, A4_a_page_cut_off_by_the_commit_that_wrote_it_before_is_cut) {
  begin_with(10);
  commit({10}, 10);
  commit({10, 1}, 4);
  commit({1}, 12);
  CHECK_TRUE(wal.find(10, wal.newest()).source == MemoryWal::Source::kZeros);
  checkpoint(0);
  check_newest();
  checkpoint(2);
  check_newest();
}

TEST(MemoryWal, frames_stay_until_nobody_reads_them) {
  begin_with(2);
  commit({1}, 2);
  commit({2}, 2);
  uint64_t first = marks[0].sequence;
  checkpoint(1);
  CHECK_TRUE(wal.holds(first));  // a reader may still need it
  wal.release(first - 1);
  CHECK_TRUE(wal.holds(first));
  wal.release(first);
  CHECK_FALSE(wal.holds(first));
  CHECK_TRUE(wal.holds(first + 1));
  LONGS_EQUAL(0, wal.pending_bytes());
  LONGS_EQUAL(kSize, wal.size_bytes());
  wal.release(first + 1);
  LONGS_EQUAL(0, wal.size_bytes());
}

TEST(MemoryWal, what_no_checkpoint_has_moved_is_never_released) {
  begin_with(2);
  commit({1}, 2);
  wal.release(1000);
  CHECK_TRUE(wal.holds(marks[0].sequence));
  check_newest();
}

TEST(MemoryWal, the_newest_commit_at_an_index_is_found_between_entries_too) {
  begin_with(2);
  index += 4;
  commit({1}, 2);  // gets index 15
  index += 4;
  commit({1}, 2);  // gets index 20
  LONGS_EQUAL(10, wal.newest_at(14).index);
  LONGS_EQUAL(15, wal.newest_at(15).index);
  LONGS_EQUAL(15, wal.newest_at(19).index);
  LONGS_EQUAL(20, wal.newest_at(99).index);
  LONGS_EQUAL(10, wal.newest_at(1).index);
}

TEST(MemoryWal, a_commit_without_frames_moves_the_index_alone) {
  begin_with(2);
  commit({1}, 2);
  commit({}, 2);
  LONGS_EQUAL(1, wal.frame_count());
  LONGS_EQUAL(12, wal.newest().index);
  checkpoint(0);
  LONGS_EQUAL(12, wal.newest_at(12).index);
  checkpoint(1);
  LONGS_EQUAL(12, wal.newest().index);
  check_newest();
}

TEST(MemoryWal, what_nobody_can_see_is_dropped_between_frames_that_somebody_can) {
  begin_with(3);
  commit({1, 2}, 3);
  const LongReader reader = begin_to_read();
  for (int i = 0; i < 10; i++) commit({1, 2}, 3);
  prune({reader});
  LONGS_EQUAL(4 * kSize, wal.size_bytes());  // two pages for the reader and two for the next checkpoint
  LONGS_EQUAL(4, wal.frame_count());
  check(reader);
  check_newest();
  checkpoint(marks.size() - 1);
  prune({reader});
  LONGS_EQUAL(2 * kSize, wal.size_bytes());
  LONGS_EQUAL(0, wal.pending_bytes());
  check(reader);
  commit({3}, 3);
  check(reader);
  prune({});
  LONGS_EQUAL(kSize, wal.size_bytes());
  check_newest();
}

TEST(MemoryWal, frames_that_may_be_somebody_s_own_are_not_dropped) {
  begin_with(1);
  commit({1}, 1);
  const uint64_t base = wal.newest().sequence;
  commit({1}, 1);
  commit({1}, 1);
  wal.prune({}, base);
  CHECK_FALSE(wal.holds(base));
  CHECK_TRUE(wal.holds(base + 1) && wal.holds(base + 2));
  wal.prune({}, UINT64_MAX);
  CHECK_FALSE(wal.holds(base + 1));
  CHECK_TRUE(wal.holds(base + 2));
  std::vector<uint32_t> numbers;
  // A reader that was shown the tip goes back to the newest commit.
  CHECK_TRUE(wal.page_numbers(base + 2, base + 1, numbers));
  CHECK_TRUE(numbers.empty());
}

TEST(MemoryWal, A4_what_is_discarded_after_frames_were_dropped_hides_none_either) {
  begin_with(3);
  for (int i = 0; i < 3; i++) commit({1, 2}, 3);
  wal.append({{1, page_of(998)}, {3, page_of(999)}},
             {.index = CommitMark::kProposed, .term = 1, .page_count = 3, .proposal = 5});
  prune({});
  check_newest();
  CHECK_TRUE(wal.discard(5));
  check_newest();
  commit({3}, 3);
  check_newest();
}

TEST(MemoryWal, A4_random_commits_and_checkpoints_agree_with_the_rule) {
  for (uint64_t seed = 1; seed <= 40; seed++) {
    std::mt19937_64 random(seed);
    auto pick = [&](uint64_t end) { return static_cast<uint32_t>(random() % end); };
    now.clear();
    file.clear();
    history.clear();
    marks.clear();
    begin_with(pick(8));
    size_t checkpointed = 0;
    size_t pruned = 0;
    std::vector<LongReader> readers;
    for (int step = 0; step < 60; step++) {
      auto size = static_cast<uint32_t>(now.size());
      uint32_t next = pick(4) == 0 ? 1 + pick(20) : std::max(1U, size);
      std::vector<uint32_t> numbers;
      for (uint32_t i = pick(5); i > 0; i--) numbers.push_back(1 + pick(pick(6) == 0 ? 24 : next));
      if (next != size) numbers.push_back(1);  // page 1 has the size
      commit(numbers, next);
      check_newest();
      if (pick(5) == 0) {
        const size_t oldest = std::max(checkpointed, pruned);
        size_t to = oldest + pick(marks.size() - oldest);
        checkpoint(to);
        checkpointed = to;
        check_newest();
        uint64_t needed = wal.checkpointed();
        for (const LongReader& reader : readers) needed = std::min(needed, reader.sight.from);
        if (pick(2) == 0) wal.release(needed);
        check_newest();
      }
      if (pick(6) == 0) readers.push_back(begin_to_read());
      if (pick(9) == 0 && !readers.empty()) readers.erase(readers.begin() + pick(readers.size()));
      if (pick(4) == 0) {
        prune(readers);
        pruned = marks.size() - 1;
        CHECK_EQUAL(marks.back().sequence, wal.whole_since());
        check_newest();
      }
      for (const LongReader& reader : readers) {
        check(reader);
        check_changes(reader);
      }
    }
  }
}

TEST(MemoryWal, commits_after_an_entry_are_counted_until_a_checkpoint_passes_it) {
  begin_with(2);
  commit({1}, 2);
  index += 5;  // entries of other databases
  commit({2}, 2);
  wal.append({{1, page_of(99)}}, {.index = CommitMark::kProposed, .term = 1, .page_count = 2, .proposal = 1});
  CHECK_FALSE(wal.commits_after(9).has_value());
  CHECK_TRUE(wal.commits_after(10) == 2U);
  CHECK_TRUE(wal.commits_after(11) == 1U);
  CHECK_TRUE(wal.commits_after(16) == 1U);
  CHECK_TRUE(wal.commits_after(17) == 0U);
  wal.commit_oldest(18, 1);
  CHECK_TRUE(wal.commits_after(17) == 1U);
  checkpoint(0);
  CHECK_FALSE(wal.commits_after(10).has_value());
  CHECK_TRUE(wal.commits_after(11) == 2U);
}

TEST(MemoryWal, a_commit_that_is_out_of_order_fails_a_check_and_changes_nothing) {
  commit({1}, 1);
  const auto is_refused = [this](bool was_done) {
    return !was_done && Checks::take_process_failure() != nullptr && wal.newest().index == index;
  };
  CHECK_TRUE(is_refused(wal.append({{1, page_of(7)}}, {.index = index, .term = 1, .page_count = 1})));
  CHECK_TRUE(is_refused(wal.commit_oldest(index + 1, 1)));

  CHECK_TRUE(wal.append({{1, page_of(8)}}, {.index = CommitMark::kProposed, .page_count = 1, .proposal = 1}));
  CHECK_TRUE(is_refused(wal.append({{1, page_of(9)}}, {.index = index + 1, .term = 1, .page_count = 1})));
  CHECK_TRUE(is_refused(wal.commit_oldest(index, 1)));
  CHECK_EQUAL(1U, wal.proposed_count());
  CHECK_EQUAL(2 * kSize, wal.size_bytes());
}
