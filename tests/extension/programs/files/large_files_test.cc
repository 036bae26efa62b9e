// Large ordinary files: how the holder reads them while they are open, and how waiters patch them.
#include <CppUTest/TestHarness.h>
#include <fcntl.h>
#include <unistd.h>

#include <fstream>
#include <random>

#include "tests/extension/programs/files/machines.h"

namespace dqlite::launcher::files::test {
namespace {

constexpr uint64_t kTestLargeBytes = 4 * kChunkBytes;

std::string random_bytes(size_t size) {
  static std::minstd_rand random;
  std::string bytes(size, 0);
  for (char& each : bytes) each = static_cast<char>(random());
  return bytes;
}

// Returns a counter of this process, such as "wchar:".
uint64_t io_counter(const std::string& name) {
  std::ifstream counters("/proc/self/io");
  uint64_t value = 0;
  for (std::string word; counters >> word >> value && word != name;) {
  }
  return value;
}

ino_t inode_of(const fs::path& path) {
  FileInfo info{};
  CHECK(::stat(path.c_str(), &info) == 0);
  return info.st_ino;
}

void write_into(const Descriptor& file, off_t offset, const std::string& text) {
  LONGS_EQUAL(text.size(), ::pwrite(file.get(), text.data(), text.size(), offset));
}

void append(const Descriptor& file, const std::string& text) {
  LONGS_EQUAL(text.size(), ::write(file.get(), text.data(), text.size()));
}

}  // namespace

TEST_GROUP(FilesLarge) {
  Scratch scratch;
  Machine first{scratch.path(), "n1"};
  Machine second{scratch.path(), "n2"};
  Process holder{first};
  const fs::path original = first.files / "large";
  const fs::path copy = second.files / "large";

  // Returns the file, which both machines have, opened with these flags.
  Descriptor start(int flags, Clock::duration read_timeout = std::chrono::hours(1)) {
    write_file(original, random_bytes(16 * kTestLargeBytes + 100));
    holder.hold();
    holder.recorder->use_pages({.large_bytes = kTestLargeBytes,
                                .read_timeout = read_timeout,
                                .whole_read_spacing = kLongReadSpacing});
    must_work(Process(second).update());
    return open_original(flags);
  }
  [[nodiscard]] Descriptor open_original(int flags) const {
    return Descriptor(::open(original.c_str(), flags | O_CLOEXEC));
  }
  // Returns a descriptor at the end of the file, which the holder has read once since then.
  Descriptor start_log(int flags, Clock::duration read_timeout = std::chrono::hours(1)) {
    Descriptor log = start(flags, read_timeout);
    CHECK(::lseek(log.get(), 0, SEEK_END) > 0);
    append(log, "first line\n");
    expect_replicated();
    return log;
  }
  // Expects the flush to store all that was appended before it, although the file grows at each step.
  void flush_while_growing(const Descriptor& log, const fs::path& path) {
    append(log, "answered\n");
    const std::string answered = content_at(path);
    before_step = [&log] { append(log, "line\n"); };
    must_work(holder.recorder->flush(Clock::now() + std::chrono::minutes(1)));
    before_step = {};

    const std::string stored = first.stored_files().at(path.filename());
    CHECK(stored.starts_with(answered) && content_at(path).starts_with(stored));
    CHECK(holder.unprotected().empty() && first.marks().empty());
  }
  void expect_replicated() {
    must_work(holder.flush());
    must_work(Process(second).update(Comparison::kChanges));
    CHECK(first.snapshot() == second.snapshot());
    CHECK(second.contents_aside().empty());
  }
};

TEST(FilesLarge, an_open_file_that_changes_in_place_is_stored_at_each_change) {
  const Descriptor file = start(O_RDWR);
  for (const off_t offset : {off_t{5 * kChunkBytes}, off_t{0}, off_t{20 * kTestLargeBytes}}) {
    write_into(file, offset, "changed");
    expect_replicated();
  }
  CHECK(holder.unprotected().empty());
}

TEST(FilesLarge, a_file_that_grows_before_it_changes_in_place_is_stored_from_then_on) {
  const Descriptor file = start(O_RDWR);
  CHECK(::ftruncate(file.get(), 20 * kTestLargeBytes) == 0);
  must_work(holder.flush());

  wait_for_file_clock();
  write_into(file, kChunkBytes, "changed");
  expect_replicated();
}

TEST(FilesLarge, a_file_that_is_written_anew_is_stored_while_it_is_open) {
  const Descriptor file = start(O_WRONLY | O_TRUNC);
  write_into(file, 0, random_bytes(2 * kTestLargeBytes));
  expect_replicated();
}

TEST(FilesLarge, a_file_without_a_consistent_read_is_named_and_blocks_nothing) {
  const Descriptor file = start(O_RDWR, {});
  write_into(file, 0, "changed");
  write_file(first.files / "other", "stored");
  before_step = [&file, count = 0]() mutable { write_into(file, 0, std::to_string(count++)); };
  must_work(holder.flush());
  before_step = {};
  CHECK(first.stored_files() == Files({{"large", content_at(copy)}, {"other", "stored"}}));
  CHECK(holder.unprotected().at("large") == Cause::kUnstable);
  CHECK(first.marks().at("large") == Cause::kUnstable);

  holder.recorder->review();
  expect_replicated();
  CHECK(holder.unprotected().empty());
  CHECK(first.marks().empty());
}

TEST(FilesLarge, an_append_to_an_open_file_costs_what_was_appended) {
  const Descriptor log = start_log(O_WRONLY);
  append(log, "second line\n");
  const uint64_t read_before = io_counter("rchar:");
  must_work(holder.flush());
  CHECK(io_counter("rchar:") - read_before < 4 * kChunkBytes);

  Process waiter(second);
  const uint64_t written_before = io_counter("wchar:");
  must_work(waiter.update(Comparison::kChanges));
  CHECK(io_counter("wchar:") - written_before < kChunkBytes);
  CHECK(first.snapshot() == second.snapshot());
}

TEST(FilesLarge, a_waiter_reads_at_most_three_times_what_has_changed) {
  constexpr size_t kChangedBytes = 2 * kChunkBytes;
  const Descriptor file = start(O_WRONLY);
  Process waiter(second);
  second.chunk_lists->by_key.clear();  // as after a restart
  must_work(waiter.update());

  for (const bool is_append : {true, true, false, true}) {
    write_into(file, is_append ? fs::file_size(original) : 4 * kChunkBytes, random_bytes(kChangedBytes));
    must_work(holder.flush());
    const uint64_t read_before = io_counter("rchar:");
    must_work(waiter.update(Comparison::kChanges));
    CHECK_COMPARE(io_counter("rchar:") - read_before, <=, 3 * kChangedBytes);
    CHECK(first.snapshot() == second.snapshot());
  }
}

TEST(FilesLarge, a_waiter_does_not_trust_the_chunks_of_another_version) {
  const Descriptor file = start(O_WRONLY);
  write_into(file, kChunkBytes, "changed");
  must_work(holder.flush());
  second.chunk_lists->remember("./large", value_of(holder.store.find("./large")));
  expect_replicated();
}

TEST(FilesLarge, growth_voids_no_round_with_or_without_append_mode) {
  const Descriptor log = start_log(O_WRONLY, {});
  flush_while_growing(log, original);
  flush_while_growing(open_original(O_WRONLY | O_APPEND), original);
  expect_replicated();
}

TEST(FilesLarge, a_log_that_is_rotated_while_it_grows_is_stored_under_its_new_name) {
  const Descriptor log = start_log(O_WRONLY, {});
  fs::rename(original, first.files / "rotated");
  flush_while_growing(log, first.files / "rotated");
  expect_replicated();
}

TEST(FilesLarge, a_smaller_log_that_never_holds_still_is_stored) {
  const Descriptor log = start(O_WRONLY | O_TRUNC);
  append(log, random_bytes(kChunkBytes + 1));
  flush_while_growing(log, original);
}

TEST(FilesLarge, logs_that_never_pause_or_are_opened_for_each_line_block_nothing) {
  const Descriptor log = start_log(O_WRONLY, {});
  write_file(first.files / "other", random_bytes(2 * kTestLargeBytes));
  append(log, "answered\n");
  const Files answered = files_in(first.files);
  before_step = [&] {
    append(log, "line\n");
    std::ofstream(first.files / "other", std::ios::app) << "line\n";
  };
  must_work(holder.recorder->flush(Clock::now() + std::chrono::minutes(1)));
  before_step = {};

  for (const auto& [name, content] : answered) CHECK(first.stored_files().at(name).starts_with(content));
  CHECK(first.marks().empty());
  expect_replicated();
}

TEST(FilesLarge, a_marked_file_that_only_grows_from_then_on_loses_its_mark) {
  const Descriptor log = start_log(O_WRONLY, {});
  write_into(log, 0, "changed");
  before_step = [&log, count = 0]() mutable { write_into(log, 0, std::to_string(count++)); };
  must_work(holder.flush());
  before_step = {};
  CHECK(first.marks().at("large") == Cause::kUnstable);

  holder.recorder->review();
  flush_while_growing(log, original);
}

TEST(FilesLarge, a_change_in_the_middle_of_a_growing_file_is_stored_by_the_next_whole_read) {
  Descriptor log = start_log(O_WRONLY);
  const auto change_and_grow = [&](const std::string& text) {
    append(log, "line\n");
    expect_replicated();
    write_into(log, 5 * kChunkBytes, text);
    append(log, "line\n");
    must_work(holder.flush());
  };

  change_and_grow("found without a further event");
  holder.recorder->review(Deadline::max());
  expect_replicated();

  // After such a change, the next read is whole at once.
  write_into(log, 7 * kChunkBytes, "found at once");
  change_and_grow("found at the close");
  log = Descriptor();
  expect_replicated();
}

TEST(FilesLarge, a_growing_file_of_an_encrypted_database_is_read_whole) {
  write_file(first.files / "large-wal", "frames");
  const Descriptor file = start_log(O_WRONLY);
  write_into(file, 5 * kChunkBytes, "page");
  append(file, "page");
  expect_replicated();
}

TEST(FilesLarge, a_log_is_read_whole_after_any_other_change) {
  const Descriptor log = start(O_WRONLY | O_APPEND);
  write_into(log, 0, "line\n");
  expect_replicated();

  write_into(open_original(O_WRONLY), kChunkBytes, "by a writer that is gone");
  write_into(log, 0, "line\n");
  expect_replicated();

  CHECK(::ftruncate(log.get(), 0) == 0);
  write_into(log, 0, random_bytes(17 * kTestLargeBytes));
  expect_replicated();

  const Descriptor other = open_original(O_WRONLY);
  write_into(other, kChunkBytes, "by a writer that stays");
  expect_replicated();
}

TEST(FilesLarge, a_file_with_another_link_or_a_reader_is_replaced_and_not_patched) {
  const Descriptor file = start(O_RDWR);
  const ino_t inode = inode_of(copy);
  write_into(file, 0, "patched");
  expect_replicated();
  CHECK(inode_of(copy) == inode);

  const std::string before = content_at(copy);
  fs::create_hard_link(copy, scratch.path() / "backup");
  write_into(file, 0, "replaced");
  expect_replicated();
  CHECK(content_at(scratch.path() / "backup") == before);

  std::ifstream reader(copy);
  write_into(file, 0, "REPLACED");
  expect_replicated();
  LONGS_EQUAL('r', reader.get());
}

TEST(FilesLarge, an_unknown_version_is_moved_aside_and_not_patched) {
  const Descriptor file = start(O_RDWR);
  wait_for_file_clock();
  std::fstream(copy, std::ios::in | std::ios::out) << "edited on the waiter";
  const std::string edited = content_at(copy);

  write_into(file, kChunkBytes, "changed");
  must_work(holder.flush());
  must_work(Process(second).update(Comparison::kChanges));
  CHECK(first.snapshot() == second.snapshot());
  CHECK(second.contents_aside() == Contents({edited}));
}

TEST(FilesLarge, a_half_patched_file_never_has_its_name_and_its_patch_continues) {
  const Descriptor file = start(O_RDWR);
  const Descriptor same_inode(::open(copy.c_str(), O_PATH | O_CLOEXEC));  // so that its number is not reused
  const ino_t inode = inode_of(copy);

  bool has_crashed = true;
  for (unsigned steps = 0; has_crashed; steps++) {
    const std::string before = content_at(copy);
    for (const off_t offset : {off_t{0}, off_t{9 * kChunkBytes}})
      write_into(file, offset, std::to_string(steps));
    must_work(holder.flush());
    try {
      Process waiter(second);
      crash_after(steps);
      must_work(waiter.update(Comparison::kChanges));
      has_crashed = false;
    } catch (const Crash&) {
    }
    before_step = {};
    CHECK(!fs::exists(copy) || content_at(copy) == before || content_at(copy) == content_at(original));

    Process restarted(second);
    must_work(restarted.update());
    CHECK(first.snapshot() == second.snapshot());
    CHECK(inode_of(copy) == inode && restarted.plan.undone.empty() && second.contents_aside().empty());
  }
}

}  // namespace dqlite::launcher::files::test
