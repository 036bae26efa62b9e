// The disk of a member fills up: what the member still accepts, what it refuses, and when it accepts
// everything again.
#include "raft/pipeline/disk_space_monitor.h"

#include "tests/lib/fault_file_system.h"
#include "tests/raft/node/manual_executor.h"
#include "tests/raft/node/test_node.h"

using namespace dqlite;
using namespace dqlite::raft;

TEST_GROUP(DiskSpaceMonitor) {
  FaultDisk disk;
  NodeOptions options;
  ManualExecutor* writer_executor = new ManualExecutor;
  LogWriter writer{std::unique_ptr<SerialExecutor>(writer_executor),
                   {[] {}, [](const Status&) {}, [](const Status&) {}}};
  std::atomic<uint64_t> left_free{0};
  std::shared_ptr<Log> log;
  std::unique_ptr<DiskSpaceMonitor> space;
  Index last = 0;

  void setup() override {
    WORKS(disk.make_directory("node"));
    WORKS(writer.start());
    options.segment_bytes = 64 << 10;
    LogOptions with;
    with.segment_bytes = options.segment_bytes;
    with.growth_steps = 0;
    with.leaves_free = [this] { return left_free.load(); };
    Result<std::unique_ptr<Log>> opened = Log::open(disk, "node", with);
    WORKS(opened.status());
    log = std::move(*opened);
    writer.begin(log);
    space = std::make_unique<DiskSpaceMonitor>(log, writer, options);
    log->wait_for_spare();
  }

  void put(size_t bytes) {
    last++;
    Persist persist;
    persist.token = last;
    persist.entries.push_back(
        {last, 1, EntryKind::kCommand, std::make_shared<const Bytes>(bytes, uint8_t{7})});
    writer.put(std::move(persist));
  }
  void write(size_t bytes) {
    put(bytes);
    writer.wake();
    CHECK_TRUE(writer_executor->run());
  }
  // Fills the first segment and half of the spare one, and leaves no space for another.
  void fill() {
    disk.set_space(disk.used());
    write(50 << 10);
    write(30 << 10);
    CHECK(eventually([this] { return log->is_short_of_space(); }));
  }
};

TEST(DiskSpaceMonitor, B5_with_room_for_a_segment_everything_is_admitted) {
  CHECK(space->admit(100 << 20).is_ok());
  CHECK_FALSE(space->tick());
}

TEST(DiskSpaceMonitor, B5_without_it_only_what_fits_into_what_the_log_has_is_admitted) {
  fill();
  const uint64_t room = log->reserved_bytes();
  CHECK(room > 20 << 10);
  LONGS_EQUAL(static_cast<int>(Code::kFull), static_cast<int>(space->admit(room).code()));
  CHECK(space->admit(room / 2).is_ok());
  CHECK_FALSE(space->admit(room / 2).is_ok());
  // Entries that wait for the log writer count, too.
  put(room / 2);
  space->iteration_ended();
  CHECK_FALSE(space->admit(room / 2).is_ok());
  writer.wake();
  CHECK_TRUE(writer_executor->run());
  LONGS_EQUAL(0, writer.waiting_bytes());
  CHECK(space->admit(room / 4).is_ok());
}

TEST(DiskSpaceMonitor, B5_what_it_admits_finds_room_to_the_last_byte) {
  fill();
  while (space->admit(300).is_ok()) {
    write(300);
    space->iteration_ended();
  }
  CHECK_FALSE(writer_executor->rests());
  CHECK(log->reserved_bytes() < options.segment_bytes / 8);
}

TEST(DiskSpaceMonitor, D12_with_space_again_it_continues_by_itself) {
  fill();
  CHECK_TRUE(space->tick());
  CHECK_FALSE(space->tick());  // not again at once
  CHECK_FALSE(space->is_lasting());
  for (int i = 0; i < 10 * options.election_ticks; i++) space->tick();
  CHECK_TRUE(space->is_lasting());
  CHECK_FALSE(space->trouble().empty());
  disk.set_space(UINT64_MAX);
  CHECK(eventually([this] { return !log->is_short_of_space(); }));
  CHECK(space->admit(1 << 20).is_ok());
  CHECK_FALSE(space->tick());
  CHECK_TRUE(space->trouble().empty());
}

TEST(DiskSpaceMonitor, D12_what_the_log_itself_gives_back_is_used_at_once) {
  fill();
  // Compaction removes the first segment, which makes room for another one.
  WORKS(log->compact({{1, 1}, {}}));
  CHECK(eventually([this] { return !log->is_short_of_space(); }));
}

TEST(DiskSpaceMonitor, D12_the_log_leaves_to_a_checkpoint_what_that_needs) {
  disk.set_space(disk.used() + (1 << 20));
  left_free = 1 << 20;
  write(50 << 10);
  write(30 << 10);
  CHECK(eventually([this] { return log->is_short_of_space(); }));
  left_free = 0;
  CHECK(eventually([this] { return !log->is_short_of_space(); }));
}

TEST(DiskSpaceMonitor, it_is_full_from_a_refusal_until_something_fits_again) {
  fill();
  CHECK_FALSE(space->is_full());
  CHECK_FALSE(space->admit(1 << 20).is_ok());
  CHECK_TRUE(space->is_full());
  STRCMP_CONTAINS("no space is left", space->trouble().c_str());
  CHECK(space->admit(300).is_ok());
  CHECK_FALSE(space->is_full());
}

TEST(DiskSpaceMonitor, a_write_in_progress_makes_it_full_only_when_the_writer_finds_no_space) {
  fill();
  put(60 << 10);
  CHECK_FALSE(space->is_full());
  writer.wake();
  CHECK_TRUE(writer_executor->run());
  CHECK_TRUE(space->is_full());
}

TEST(DiskSpaceMonitor, the_warning_says_that_writes_fail_only_if_they_do) {
  fill();
  while (!space->is_lasting()) space->tick();
  CHECK_FALSE(space->is_full());
  CHECK(space->trouble().starts_with("disk almost full: "));
  CHECK_FALSE(space->admit(1 << 20).is_ok());
  CHECK(space->trouble().starts_with("disk full: "));
}
