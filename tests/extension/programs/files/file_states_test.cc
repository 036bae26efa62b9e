// The states of the holder's files, without a disk: each test walks all states and events of the table.
#include "extension/programs/files/holder/file_states.h"

#include <CppUTest/TestHarness.h>

#include <functional>

namespace dqlite::launcher::files::test {

TEST_GROUP(FilesStates) {
  using enum FileState;
  using Event = FileStates::Event;
  using Action = FileStates::Action;
  using Path = std::vector<Event>;

  struct Cell {
    FileState from;
    Event event;
    FileState to;
    Action action;

    [[nodiscard]] bool leaves(FileStateSet states) const {
      return states.contains(from) && !states.contains(to);
    }
    [[nodiscard]] bool enters(FileStateSet states) const {
      return !states.contains(from) && states.contains(to);
    }
  };

  static constexpr size_t kStateCount = static_cast<size_t>(kHeldTree) + 1;
  static constexpr size_t kEventCount = static_cast<size_t>(Event::kReleased) + 1;

  static std::vector<Cell> all_cells() {
    std::vector<Cell> cells;
    for (size_t from = 0; from < kStateCount; from++) {
      for (size_t by = 0; by < kEventCount; by++) {
        const auto state = static_cast<FileState>(from);
        const auto event = static_cast<Event>(by);
        const FileStates::Transition next = FileStates::transition(state, event);
        cells.push_back({state, event, next.state, next.action});
      }
    }
    return cells;
  }
  static void expect_of_all(const std::function<bool(const Cell&)>& is_right) {
    for (const Cell& cell : all_cells()) {
      const std::string name = "state " + std::to_string(static_cast<int>(cell.from)) + ", event " +
                               std::to_string(static_cast<int>(cell.event));
      CHECK_TEXT(is_right(cell), name.c_str());
    }
  }
  // Returns, for each state that can be reached, events that lead there.
  static std::map<FileState, Path> paths_from(FileState start) {
    std::map<FileState, Path> paths{{start, {}}};
    for (size_t length = 0; length < kStateCount; length++) {
      for (const Cell& cell : all_cells()) {
        if (!paths.contains(cell.from) || paths.contains(cell.to)) continue;

        paths[cell.to] = paths[cell.from];
        paths[cell.to].push_back(cell.event);
      }
    }
    return paths;
  }
  static bool is_hold(Event event) {
    return event >= Event::kHoldUnstable && event <= Event::kHoldTree;
  }
};

TEST(FilesStates, each_state_is_reachable_and_has_a_way_back) {
  LONGS_EQUAL(kStateCount, paths_from(kIdle).size());
  for (const auto& [state, path] : paths_from(kIdle)) CHECK(paths_from(state).contains(kIdle));
}

TEST(FilesStates, only_a_publication_forgets_what_was_read) {
  expect_of_all([](const Cell& cell) {
    const bool is_left_to_a_hold = FileStates::kHolds.contains(cell.to) || cell.event == Event::kCovered;
    const bool is_remembered = is_left_to_a_hold || cell.action >= Action::kReadKey;
    return !cell.leaves(FileStates::kInBatch) || is_remembered || cell.event == Event::kPublished;
  });
}

TEST(FilesStates, a_publication_empties_the_batch_and_changes_nothing_else) {
  expect_of_all([](const Cell& cell) {
    if (cell.event != Event::kPublished) return true;
    if (cell.from == kRead) return cell.to == kIdle && cell.action == Action::kNone;
    return cell.to == (cell.from == kPagedRead ? kPaged : cell.from) && cell.action == Action::kNone;
  });
}

TEST(FilesStates, a_read_enters_the_batch_unless_the_file_is_held_back) {
  expect_of_all([](const Cell& cell) {
    if (cell.event != Event::kEntryRead) return !cell.enters(FileStates::kInBatch);
    if (cell.action != Action::kNone || cell.leaves(FileStates::kFollowed)) return false;
    return FileStates::kHolds.contains(cell.from) ? cell.to == cell.from
                                                  : FileStates::kInBatch.contains(cell.to);
  });
}

TEST(FilesStates, a_held_or_covered_file_is_neither_published_nor_followed) {
  expect_of_all([](const Cell& cell) {
    if (is_hold(cell.event)) return FileStates::kHolds.contains(cell.to);
    if (cell.event == Event::kCovered)
      return cell.to == (FileStates::kHolds.contains(cell.from) ? cell.from : kIdle);
    return !cell.enters(FileStates::kHolds);
  });
}

TEST(FilesStates, the_end_of_a_hold_reads_all_that_it_has_covered) {
  expect_of_all([](const Cell& cell) {
    const bool is_scanned = cell.action == Action::kScanTree || cell.event == Event::kTreeChanged;
    if (cell.leaves({kHeldTree})) return is_scanned && cell.action >= Action::kReadKey;
    if (cell.leaves(FileStates::kHolds)) return cell.action >= Action::kReadWithSideFiles;
    return cell.event != Event::kReleased || !FileStates::kHolds.contains(cell.to);
  });
}

TEST(FilesStates, a_database_changes_its_form_together_with_its_side_files) {
  expect_of_all([](const Cell& cell) {
    // A resumed database has no side files, and a hold reads them when it ends.
    if (cell.event == Event::kResumed || cell.event == Event::kCovered || is_hold(cell.event)) return true;
    if (cell.enters(FileStates::kFollowed))
      return cell.to == kPaged && cell.action == Action::kReadWithSideFiles;
    if (cell.leaves(FileStates::kFollowed))
      return cell.to == kIdle && cell.action == Action::kReadWithSideFiles;
    return true;
  });
}

TEST(FilesStates, an_unstable_file_gets_one_retry_for_each_review) {
  expect_of_all([](const Cell& cell) {
    if (cell.event == Event::kReviewed && cell.from == kUnstable)
      return cell.to == kRetryDue && cell.action == Action::kReadKey;
    if (cell.event == Event::kRetried) return cell.to == (cell.from == kRetryDue ? kUnstable : cell.from);
    return !cell.enters({kRetryDue});
  });
}

TEST(FilesStates, a_file_has_only_the_data_of_its_state_and_an_idle_file_is_not_kept) {
  expect_of_all([paths = paths_from(kIdle)](const Cell& cell) {
    FileStates states;
    for (const Event event : paths.at(cell.from)) states.handle("./a", event);
    if (states.is_in("./a", FileStates::kInBatch)) states.note_read("./a", Entry());
    if (states.is_in("./a", FileStates::kHolds)) states.hold_of("./a").was_mapped = true;

    states.handle("./a", cell.event);
    const FileStates::File& file = states.at("./a");
    const auto stays_in = [&cell](FileStateSet set) {
      return set.contains(cell.from) && set.contains(cell.to);
    };
    const size_t count = cell.to == kIdle ? 0 : 1;
    return file.state == cell.to && states.batch().contains("./a") == stays_in(FileStates::kInBatch) &&
           file.hold.was_mapped == stays_in(FileStates::kHolds) && states.keys_below("./").size() == count &&
           states.keys_in({cell.to}).size() == count &&
           states.has_any({cell.from, cell.to}) == (count == 1) &&
           (cell.from == cell.to || !states.has_any({cell.from}));
  });
}

}  // namespace dqlite::launcher::files::test
