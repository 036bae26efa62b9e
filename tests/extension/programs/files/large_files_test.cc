// Large ordinary files: how the holder reads them while they are open, and how waiters patch them.
#include <CppUTest/TestHarness.h>
#include <fcntl.h>
#include <unistd.h>

#include <fstream>
#include <random>

#include "extension/programs/files/holder/program_files.h"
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
    holder.recorder->use_pages({.large_bytes = kTestLargeBytes, .read_timeout = read_timeout});
    holder.recorder->set_append_test([](const FileInfo& file) { return is_only_appended(file, ::getpid()); });
    must_work(Process(second).update());
    return open_original(flags);
  }
  [[nodiscard]] Descriptor open_original(int flags) const {
    return Descriptor(::open(original.c_str(), flags | O_CLOEXEC));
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
  CHECK(holder.unprotected(std::chrono::hours(1)).empty());
}

TEST(FilesLarge, a_file_that_grows_before_it_changes_in_place_is_stored_from_then_on) {
  const Descriptor file = start(O_RDWR);
  CHECK(::ftruncate(file.get(), 20 * kTestLargeBytes) == 0);
  must_work(holder.flush());

  wait_for_file_clock();
  write_into(file, kChunkBytes, "changed");
  expect_replicated();
}

TEST(FilesLarge, a_file_that_is_written_anew_is_held_back_like_an_upload) {
  const Descriptor file = start(O_WRONLY | O_TRUNC);
  write_into(file, 0, random_bytes(2 * kTestLargeBytes));
  must_work(holder.flush());
  CHECK(first.stored_files().at("large") == content_at(copy));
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

TEST(FilesLarge, an_append_to_an_open_log_costs_what_was_appended) {
  const Descriptor log = start(O_WRONLY | O_APPEND);
  write_into(log, 0, "first line\n");
  expect_replicated();

  write_into(log, 0, "second line\n");
  const uint64_t read_before = io_counter("rchar:");
  must_work(holder.flush());
  CHECK(io_counter("rchar:") - read_before < 4 * kChunkBytes);

  Process waiter(second);
  const uint64_t written_before = io_counter("wchar:");
  must_work(waiter.update(Comparison::kChanges));
  CHECK(io_counter("wchar:") - written_before < kChunkBytes);
  CHECK(first.snapshot() == second.snapshot());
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
