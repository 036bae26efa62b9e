// The rules by which a small file is read, and the steps of an atomic replacement.
#include "codec/base/io/small_file.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <fstream>
#include <string>

#include "codec/base/io/file_error.h"
#include "tests/lib/temporary_directory.h"

// CppUTest comes last, since it redefines `new`.
#include <CppUTest/TestHarness.h>

using namespace dqlite;

TEST_GROUP(SmallFile) {
  TemporaryDirectory directory;
  const std::string path = directory.path() + "/file";
  const std::string other = directory.path() + "/other";
};

TEST(SmallFile, a_text_of_any_length_is_read_completely) {
  for (const size_t size : {0, 1, 4095, 4096, 4097, 20000}) {
    const std::string text = std::string(size, '\0') + (size > 1 ? "end" : "");
    std::ofstream(path) << text;
    CHECK(base::read_text_file(path) == text);
  }
}

TEST(SmallFile, a_file_without_a_size_is_read) {
  CHECK(base::read_text_file("/proc/self/status").value_or("").starts_with("Name:"));
}

TEST(SmallFile, an_error_is_left_in_errno) {
  CHECK_FALSE(base::read_text_file(path).has_value());
  CHECK_EQUAL(ENOENT, errno);
  CHECK_FALSE(base::read_text_file(directory.path()).has_value());
  CHECK_EQUAL(EISDIR, errno);
}

TEST(SmallFile, a_note_ends_after_4_kb_and_is_no_link) {
  std::ofstream(path) << std::string(5000, 'x');
  CHECK_EQUAL(0, ::symlink(path.c_str(), other.c_str()));

  CHECK_EQUAL(4096, base::read_note(path).size());
  CHECK_EQUAL(0, base::read_note(other).size());
  CHECK_EQUAL(5000, base::read_text_file(other)->size());
}

TEST(SmallFile, a_fifo_is_not_waited_for_as_a_note_or_a_regular_file) {
  CHECK_EQUAL(0, ::mkfifo(path.c_str(), 0600));

  CHECK(base::read_note(path).empty());
  CHECK_EQUAL(EFBIG, base::read_small_file(path, {.must_be_regular = true}).error);
}

TEST(SmallFile, a_regular_file_is_refused_above_the_limit) {
  std::ofstream(path) << std::string(5000, 'x');
  CHECK_EQUAL(0, ::chmod(path.c_str(), 0640));
  CHECK_EQUAL(EFBIG, base::read_small_file(path, {.most_bytes = 4999, .must_be_regular = true}).error);

  const base::FileContent content =
      base::read_small_file(path, {.most_bytes = 5000, .must_be_regular = true});
  CHECK_EQUAL(0, content.error);
  CHECK_EQUAL(5000, content.bytes.size());
  CHECK_EQUAL(5000, content.bytes.capacity());
  CHECK_EQUAL(S_IFREG | 0640, content.mode);
}

TEST(SmallFile, a_replacement_takes_effect_only_after_a_complete_write) {
  std::ofstream(path) << "old";
  std::ofstream(other) << "part";
  CHECK_EQUAL(ENOSPC, base::rename_or_discard(ENOSPC, AT_FDCWD, other, path));
  CHECK(base::read_text_file(path) == "old");
  CHECK(::access(other.c_str(), F_OK) != 0);

  const int descriptor = ::open(other.c_str(), O_WRONLY | O_CREAT, 0600);
  const uint8_t bytes[] = {'n', 'e', 'w'};
  CHECK_EQUAL(0, base::rename_or_discard(base::write_durably(descriptor, bytes), AT_FDCWD, other, path));
  ::close(descriptor);
  CHECK(base::read_text_file(path) == "new");
}

TEST(SmallFile, a_failed_rename_leaves_no_temporary_file) {
  CHECK_EQUAL(0, ::mkdir(path.c_str(), 0700));
  std::ofstream(other) << "new";

  CHECK_EQUAL(EISDIR, base::rename_or_discard(0, AT_FDCWD, other, path));
  CHECK(::access(other.c_str(), F_OK) != 0);
}

TEST(SmallFile, a_failure_names_the_action_the_cause_and_the_remedy) {
  const Status missing = base::file_failure("read", "a", ENOENT);
  CHECK(missing.code() == Code::kNotFound);
  STRCMP_EQUAL("cannot read a: No such file or directory", missing.message().c_str());
  CHECK(base::file_failure("write", "a", EACCES, "retry").message() ==
        "cannot write a: Permission denied; retry");
}
