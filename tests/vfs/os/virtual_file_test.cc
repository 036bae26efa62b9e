#include <fcntl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <atomic>
#include <filesystem>
#include <thread>

#include "tests/vfs/stock_sqlite.h"
#include "vfs/os/descriptor_cache.h"
#include "vfs/os/files.h"

// CppUTest comes last, since it redefines `new`.
#include <CppUTest/TestHarness.h>

using namespace dqlite;
using namespace dqlite::vfs;

TEST_GROUP(VirtualFile) {
  NodeDirectory directory;
  Files& files = posix_files();
  std::string path = directory.path() + "/file";
  std::vector<std::shared_ptr<DataFile>> others;
  std::shared_ptr<DataFile> file;
  Bytes content = Bytes(3 * 4096);

  void setup() override {
    for (size_t i = 0; i < DescriptorCache::kFewFiles; i++)
      others.push_back(*files.open_database(directory.path() + "/other" + std::to_string(i), true));
    for (size_t i = 0; i < content.size(); i++) content[i] = static_cast<uint8_t>(i % 251);
    write_whole(path, content);
    file = *files.open_database(path, false);
    CHECK_TRUE(file->lock(kReservedByte, 1, LockKind::kWrite).is_ok());
  }

  static void pass_idle_time() {
    DescriptorCache::of_process().close_idle(Clock::now());
    DescriptorCache::of_process().close_idle(Clock::now() + DescriptorCache::kIdleTime);
  }

  int descriptors() const {
    int count = 0;
    for (const auto& entry : std::filesystem::directory_iterator("/proc/self/fd")) {
      std::error_code gone;
      count += std::filesystem::read_symlink(entry.path(), gone).string().starts_with(path) ? 1 : 0;
    }
    return count;
  }

  static bool set_posix_lock(int descriptor, uint64_t byte, short type) {
    struct flock lock {};
    lock.l_type = type;
    lock.l_start = static_cast<off_t>(byte);
    lock.l_len = 1;
    return ::fcntl(descriptor, F_SETLK, &lock) == 0;
  }

  bool is_locked(uint64_t byte) const {
    const pid_t child = ::fork();
    if (child == 0) ::_exit(set_posix_lock(::open(path.c_str(), O_RDWR), byte, F_WRLCK) ? 0 : 1);
    int status = 0;
    ::waitpid(child, &status, 0);
    return status != 0;
  }

  bool reads_content() {
    Bytes out(content.size() + 4096);
    const Result<size_t> size = file->read(0, out);
    out.resize(size ? *size : 0);
    return out == content;
  }
};

TEST(VirtualFile, an_idle_file_keeps_its_lock_without_a_descriptor) {
  for (int round = 0; round < 2; round++) {
    pass_idle_time();
    CHECK_EQUAL(0, descriptors());
    CHECK_TRUE(is_locked(kReservedByte));
    CHECK_FALSE(is_locked(kSharedFirst));
    CHECK_TRUE(reads_content());
    CHECK_EQUAL(1, descriptors());
  }
}

TEST(VirtualFile, the_last_owner_releases_locks_and_descriptor) {
  for (const bool is_idle : {false, true}) {
    if (is_idle) pass_idle_time();
    file.reset();
    CHECK_EQUAL(0, descriptors());
    CHECK_FALSE(is_locked(kReservedByte));
    file = *files.open_database(path, false);
    CHECK_TRUE(file->lock(kReservedByte, 1, LockKind::kWrite).is_ok());
  }
}

TEST(VirtualFile, unlocking_an_idle_file_keeps_its_other_lock) {
  CHECK_TRUE(file->lock(kGuestByte, 1, LockKind::kRead).is_ok());
  pass_idle_time();
  CHECK_TRUE(file->lock(kPendingByte, kGuestByte - kPendingByte, LockKind::kNone).is_ok());
  pass_idle_time();
  CHECK_EQUAL(0, descriptors());
  CHECK_FALSE(is_locked(kReservedByte));
  CHECK_TRUE(is_locked(kGuestByte));
}

TEST(VirtualFile, V_C6_no_descriptor_is_closed_while_the_application_has_a_lock) {
  const int application = ::open(path.c_str(), O_RDWR);
  CHECK_TRUE(set_posix_lock(application, kSharedFirst, F_RDLCK));
  for (int round = 0; round < 5; round++) {
    pass_idle_time();
    file.reset();
    file = *files.open_database(path, false);
  }
  file.reset();
  CHECK_TRUE(is_locked(kSharedFirst));
  CHECK_FALSE(is_locked(kReservedByte));
  CHECK_TRUE(descriptors() <= 3);
  ::close(application);
  pass_idle_time();
  CHECK_EQUAL(0, descriptors());
}

TEST(VirtualFile, unsynced_writes_and_an_exclusive_lock_keep_the_descriptor) {
  CHECK_TRUE(file->write(0, content).is_ok());
  pass_idle_time();
  CHECK_EQUAL(1, descriptors());
  CHECK_TRUE(file->sync().is_ok());
  CHECK_TRUE(file->lock(kPendingByte, 1, LockKind::kWrite).is_ok());
  pass_idle_time();
  CHECK_TRUE(descriptors() >= 1);
  CHECK_TRUE(is_locked(kPendingByte));
  CHECK_TRUE(file->lock(kPendingByte, 1, LockKind::kNone).is_ok());
  pass_idle_time();
  CHECK_EQUAL(0, descriptors());
}

TEST(VirtualFile, a_check_of_the_header_reopens_only_a_changed_file) {
  pass_idle_time();
  Bytes header(100);
  CHECK_EQUAL(content.size(), file->info()->size_bytes);
  CHECK_EQUAL(header.size(), *file->read(0, header));
  CHECK_EQUAL(content[99], header[99]);
  CHECK_EQUAL(0, descriptors());
  std::filesystem::resize_file(path, 10);
  CHECK_EQUAL(10U, *file->read(0, header));
  CHECK_EQUAL(10U, file->info()->size_bytes);
}

TEST(VirtualFile, a_replaced_idle_file_can_be_read_and_the_new_file_is_not_touched) {
  std::filesystem::permissions(path, std::filesystem::perms(0640));
  pass_idle_time();
  std::filesystem::remove(path);
  write_whole(path, Bytes(5));
  CHECK_TRUE(reads_content());
  CHECK_TRUE(file->write(0, content).code() == Code::kNotFound);
  CHECK_EQUAL(5U, std::filesystem::file_size(path));
  CHECK_TRUE(file->copy_owner_to(path).is_ok());
  CHECK_TRUE(std::filesystem::status(path).permissions() == std::filesystem::perms(0640));
}

TEST(VirtualFile, a_moved_idle_file_that_is_truncated_raises_no_signal) {
  pass_idle_time();
  std::filesystem::rename(path, path + "-moved");
  content.resize(4096);
  std::filesystem::resize_file(path + "-moved", content.size());
  CHECK_TRUE(reads_content());
}

TEST(VirtualFile, reads_succeed_while_the_descriptor_comes_and_goes) {
  std::atomic<int> failures{0};
  std::atomic<bool> has_ended{false};
  std::thread reader([&] {
    for (int i = 0; i < 2000; i++) failures += reads_content() ? 0 : 1;
    has_ended = true;
  });
  while (!has_ended) pass_idle_time();
  reader.join();
  CHECK_EQUAL(0, failures.load());
}

TEST(VirtualFile, a_file_that_is_moved_or_deleted_while_it_is_open_gives_up_its_descriptor) {
  for (const bool is_deleted : {false, true}) {
    std::filesystem::rename(path, path + "-moved");
    if (is_deleted) std::filesystem::remove(path + "-moved");

    pass_idle_time();
    CHECK_EQUAL(0, descriptors());
    CHECK_EQUAL(is_deleted, file->info()->is_deleted);
    CHECK_TRUE(reads_content());
    if (is_deleted) break;

    std::filesystem::rename(path + "-moved", path);
    CHECK_TRUE(is_locked(kReservedByte));
    CHECK_TRUE(file->lock(kGuestByte, 1, LockKind::kRead).is_ok());  // opens the file again
  }
}
