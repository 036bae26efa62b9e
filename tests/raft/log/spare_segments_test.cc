#include "raft/log/spare_segments.h"

#include "tests/raft/log/check.h"

using namespace dqlite;
using namespace dqlite::raft;
using namespace dqlite::raft::test;

TEST_GROUP(SpareSegments) {
  FaultDisk disk;
  LogOptions options;
  std::unique_ptr<SpareSegments> spares;

  void setup() override {
    OK(disk.make_directory(kDirectory));
    options.segment_bytes = 16384;
    options.growth_steps = 0;
    options.spare_segments = 2;
  }
  void begin(bool with_thread) {
    spares = std::make_unique<SpareSegments>(disk, kDirectory, options);
    if (with_thread) spares->start();
  }
  void await_files(size_t count) {
    while (disk.files().size() != count) std::this_thread::yield();
  }
};

TEST(SpareSegments, the_thread_keeps_the_asked_number_ready) {
  begin(true);
  await_files(2);
  CHECK(spares->take(16384).is_ok());
  await_files(3);
}

TEST(SpareSegments, without_the_thread_a_segment_is_made_when_taken) {
  begin(false);
  LONGS_EQUAL(0, spares->largest_room());
  Result<std::unique_ptr<Segment>> segment = spares->take(100);
  OK(segment.status());
  LONGS_EQUAL(16384, (*segment)->header.size_bytes);
}

TEST(SpareSegments, an_odd_size_is_made_to_measure) {
  begin(true);
  Result<std::unique_ptr<Segment>> segment = spares->take(40960);
  OK(segment.status());
  LONGS_EQUAL(40960, disk.content((*segment)->path).size());
}

TEST(SpareSegments, B12_a_spare_is_durable_before_it_is_handed_out) {
  begin(false);
  Result<std::unique_ptr<Segment>> segment = spares->take(0);
  OK(segment.status());
  OK(disk.sync_directory("."));
  OK(disk.rename((*segment)->path, std::string(kDirectory) + "/log-1-1"));
  OK(disk.sync_directory(kDirectory));
  disk.power_loss(FaultDisk::Survival::kNothing);
  Result<std::unique_ptr<Segment>> found = open_segment(disk, std::string(kDirectory) + "/log-1-1", 0, 0);
  OK(found.status());
  CHECK((*found)->header.salt == (*segment)->header.salt);
}

TEST(SpareSegments, no_two_have_the_same_salt) {
  begin(false);
  std::set<uint64_t> salts;
  for (int i = 0; i < 10; i++) salts.insert((*spares->take(0))->header.salt);
  LONGS_EQUAL(10, salts.size());
}

TEST(SpareSegments, no_space_is_told_by_take_alone_and_leaves_no_file) {
  disk.set_space(5000);
  begin(true);
  Result<std::unique_ptr<Segment>> segment = spares->take(0);
  FAILS(Code::kFull, "no space", segment.status());
  spares.reset();
  LONGS_EQUAL(0, disk.files().size());
}

TEST(SpareSegments, one_that_was_given_back_is_taken_again) {
  begin(false);
  Result<std::unique_ptr<Segment>> segment = spares->take(0);
  OK(segment.status());
  std::string path = (*segment)->path;
  spares->give_back(std::move(*segment));
  STRCMP_EQUAL(path.c_str(), (*spares->take(0))->path.c_str());
}

TEST(SpareSegments, bears_the_cluster_id_of_its_time) {
  begin(false);
  LONGS_EQUAL(0, (*spares->take(0))->header.cluster_id_high);
  spares->set_cluster_id(7, 8);
  Result<std::unique_ptr<Segment>> segment = spares->take(0);
  OK(segment.status());
  LONGS_EQUAL(7, (*segment)->header.cluster_id_high);
  FAILS(Code::kRefused, "belongs to cluster", open_segment(disk, (*segment)->path, 7, 9).status());
}

TEST(SpareSegments, a_log_with_spares_rolls_without_making_any_itself) {
  LogFixture node;
  node.options.spare_segments = 2;
  OPENS(node.open());
  for (int i = 0; i < 60; i++) OK(node.write(1, 3000));
  std::string text = node.text();
  node.close();
  OPENS(node.reopen_after_power_loss());
  STRCMP_EQUAL(text.c_str(), node.text().c_str());
}

TEST(SpareSegments, a_spare_that_was_deleted_or_damaged_is_not_used) {
  begin(false);
  for (int fault = 0; fault < 3; fault++) {
    std::unique_ptr<Segment> spare = std::move(*spares->take(16384));
    if (fault == 0) disk.drop_file(spare->path);
    if (fault == 1) disk.resize(spare->path, 8192);
    if (fault == 2) disk.flip_bit(spare->path, 20);
    spares->give_back(std::move(spare));
    OK(open_segment(disk, (*spares->take(16384))->path, 0, 0).status());
  }
}

TEST_GROUP(LogGrowth) {
  LogFixture node;

  void setup() override {
    node.options.segment_bytes = 256 << 10;
    node.options.growth_steps = 4;
  }
  void open_with_thread() {
    node.options.spare_segments = 1;
    OPENS(node.open());
    node.log->wait_for_spare();
  }
  // Returns the sizes in KiB of the files that have this text in their names.
  std::string sizes(const std::string& kind = "log-") {
    std::string text;
    for (const std::string& path : node.disk.files()) {
      if (path.find(kind) != std::string::npos)
        text += std::to_string(node.disk.content(path).size() >> 10) + " ";
    }
    return text;
  }
  void write_until(size_t segments) {
    while (node.segments().size() < segments) OK(node.write(1, 3000));
  }
};

TEST(LogGrowth, segments_double_up_to_the_full_size) {
  OPENS(node.open());
  write_until(6);
  STRCMP_EQUAL("16 32 64 128 256 256 ", sizes().c_str());
}

TEST(LogGrowth, spares_grow_in_the_same_steps) {
  open_with_thread();
  STRCMP_EQUAL("32 ", sizes("spare-").c_str());
  // A writer that overtakes the thread makes its own segment, and that size then occurs twice.
  for (size_t count = 2; count <= 6; count++) {
    write_until(count);
    node.log->wait_for_spare();
  }
  STRCMP_EQUAL("16 32 64 128 256 256 ", sizes().c_str());
}

TEST(LogGrowth, a_restart_neither_enlarges_nor_shrinks_the_next_segment) {
  for (size_t count = 1; count <= 6; count++) {
    OPENS(node.reopen_after_power_loss());
    OPENS(node.reopen_after_kill());
    write_until(count);
  }
  STRCMP_EQUAL("16 32 64 128 256 256 ", sizes().c_str());

  OK(node.compact_to(node.log->last_index()));
  open_with_thread();
  STRCMP_EQUAL("256 ", sizes("spare-").c_str());
  CHECK_FALSE(node.log->maybe_grow(1 << 20));
}

TEST(LogGrowth, a_large_entry_skips_steps) {
  OPENS(node.open());
  OK(node.write(1, 90 << 10));
  write_until(3);
  STRCMP_EQUAL("16 96 256 ", sizes().c_str());
}

TEST(LogGrowth, B5_a_larger_spare_replaces_a_small_one_and_takes_the_entries_on_a_full_disk) {
  open_with_thread();
  CHECK_FALSE(node.log->maybe_grow(20 << 10));
  CHECK_TRUE(node.log->maybe_grow(100 << 10));
  node.log->wait_for_spare();
  STRCMP_EQUAL("128 ", sizes("spare-").c_str());

  node.disk.set_space(node.disk.used());
  OK(node.write(4, 25 << 10));
  STRCMP_EQUAL("16 128 ", sizes().c_str());
}

TEST(LogGrowth, B5_the_small_spare_stays_usable_if_a_larger_one_finds_no_space) {
  open_with_thread();
  node.disk.set_space(node.disk.used());
  CHECK_TRUE(node.log->maybe_grow(100 << 10));
  node.log->wait_for_spare();
  CHECK_TRUE(node.log->is_short_of_space());

  OK(node.write(1, node.log->reserved_bytes() - kRecordHeaderBytes));
  STRCMP_EQUAL("16 32 ", sizes().c_str());
}
