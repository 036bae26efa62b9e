// How far a checkpoint goes, and when it waits for readers.
#include "vfs/database/checkpoint_planner.h"

#include "tests/vfs/database/wal_fixture.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

TEST_GROUP_BASE(CheckpointPlanner, WalFixture) {
  CheckpointPlanner planner;
  // The old content of one page just fits in memory.
  CheckpointRecord file{1, "app.db", FileVersions::kMemoryLimit, 9, 1, 1, 0};

  static Deadline at(int second) {
    return Deadline(std::chrono::seconds(second));
  }
  CheckpointPlan plan(uint64_t durable_index) {
    return planner.plan(wal, *readers, file, durable_index, at(1));
  }
  bool is_postponed(const std::vector<uint32_t>& page_numbers, int second = 1) {
    std::vector<PageImage> pages(page_numbers.size());
    for (size_t i = 0; i < pages.size(); i++) pages[i].number = page_numbers[i];
    return planner.postpone(plan(wal.newest().index), file, pages, std::chrono::seconds(10), at(second));
  }
};

TEST(CheckpointPlanner, A3_the_target_is_the_newest_durable_commit) {
  append();
  append();
  append(512, 7);
  CHECK_EQUAL(2U, plan(2).target.index);
  CHECK_EQUAL(3U, plan(100).target.index);
  CHECK_TRUE(plan(2).is_last && plan(2).is_possible && !plan(2).older_pinned);
}

TEST(CheckpointPlanner, a_target_whose_frames_were_pruned_is_impossible) {
  append();
  append();
  wal.prune({}, UINT64_MAX);
  CHECK_FALSE(plan(2).is_possible);
  CHECK_TRUE(plan(3).is_possible);
}

TEST(CheckpointPlanner, only_an_active_reader_below_the_target_needs_old_pages) {
  append();
  begin_read();
  append();
  CHECK_FALSE(plan(2).older_pinned);
  CHECK_TRUE(reader.overtaken_at == Deadline{});
  const CheckpointPlan passing = plan(3);
  CHECK_TRUE(passing.older_pinned && passing.older_connection && passing.present_pinned);
  CHECK_TRUE(reader.overtaken_at == at(1));
  reader.active = false;
  CHECK_FALSE(plan(3).older_pinned);
}

TEST(CheckpointPlanner, B2_no_checkpoint_waits_for_another_node) {
  begin_read();
  reader.of_file = true;
  append();
  CHECK_TRUE(plan(2).older_pinned);
  CHECK_FALSE(is_postponed({2, 3}));
}

TEST(CheckpointPlanner, overwritten_and_truncated_pages_count_against_the_memory_limit) {
  begin_read();
  append();
  CHECK_FALSE(is_postponed({2, 10, 11}));
  CHECK_TRUE(is_postponed({2, 9}));
  file.page_count = 10;
  CHECK_TRUE(is_postponed({2}));
}

TEST(CheckpointPlanner, the_wait_for_readers_times_out_and_a_success_resets_it) {
  begin_read();
  append();
  CHECK_TRUE(is_postponed({2, 3}, 1));
  CHECK_TRUE(is_postponed({2, 3}, 10));
  CHECK_FALSE(is_postponed({2, 3}, 11));
  planner.note_outcome(Status::ok(), at(11));
  CHECK_TRUE(is_postponed({2, 3}, 12));
}

TEST(CheckpointPlanner, B3_a_postponed_target_stays_until_the_file_has_reached_it) {
  begin_read();
  append();
  CHECK_TRUE(is_postponed({2, 3}));
  append();
  CHECK_EQUAL(2U, plan(3).target.index);
  CHECK_FALSE(plan(3).is_last);
  file.index = 2;
  CHECK_EQUAL(3U, plan(3).target.index);
}

TEST(CheckpointPlanner, failures_count_from_the_first_one_and_name_the_last_reason) {
  planner.note_outcome({Code::kBusy, "first"}, at(1));
  planner.note_outcome({Code::kFull, "last"}, at(5));
  CHECK_TRUE(planner.blocked_for(at(8)) == std::chrono::seconds(7));
  STRCMP_EQUAL("last", planner.blocked_by().c_str());
  planner.note_outcome(Status::ok(), at(9));
  CHECK_TRUE(planner.blocked_for(at(10)) == Clock::duration());
}
