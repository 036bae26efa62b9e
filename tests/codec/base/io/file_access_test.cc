// Who may write a file, and how another file gets the same users.
#include "codec/base/io/file_access.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <filesystem>

#include "codec/base/io/node_files.h"
#include "tests/lib/temporary_directory.h"

// CppUTest comes last, since it redefines `new`.
#include <CppUTest/TestHarness.h>

using namespace dqlite;
using base::Writers;

TEST_GROUP(FileAccess) {
  TemporaryDirectory directory;
  const Writers own{::geteuid(), ::getegid(), {::geteuid()}};
  const Writers with_group{::geteuid(), ::getegid(), {::geteuid()}, {::getegid()}};

  std::string path(const std::string& name) const {
    return directory.path() + "/" + name;
  }
  void create(const std::string& name) const {
    base::close_file(base::create_node_file(path(name), O_RDWR));
  }
  mode_t mode_of(const std::string& name) const {
    return static_cast<mode_t>(std::filesystem::status(path(name)).permissions()) & ACCESSPERMS;
  }
};

TEST(FileAccess, common_writers_are_writers_of_both) {
  const Writers shared{1, 10, {1}, {10}};
  CHECK(base::common_writers(shared, {2, 10, {2}, {10}}) == (Writers{0, 10, {0}, {10}}));
  CHECK(base::common_writers(shared, {1, 11, {1}, {11}}) == (Writers{1, 10, {1}}));
  CHECK(base::common_writers(shared, {2, 10, {1, 2}}) == (Writers{1, 10, {1}}));
  CHECK(base::common_writers({2, 11, {2}, {11}, true}, shared) == shared);
  CHECK_TRUE(shared.includes({2, 10, {0, 1, 2}, {10}}));
  CHECK_FALSE(shared.includes({1, 10, {1, 2}}));
  CHECK_FALSE(shared.includes({1, 10, {1}, {}, true}));
}

TEST(FileAccess, old_and_new_files_follow_their_directory_whatever_the_umask_is) {
  create("old");
  base::grant_directory(directory.path(), with_group);
  const mode_t before = ::umask(0077);
  create("new");
  ::umask(before);
  CHECK(mode_of("") == 0770 && mode_of("old") == 0660 && mode_of("new") == 0660);
  CHECK(base::writers_of(path("new")) == with_group);
  base::grant_directory(directory.path(), own);
  CHECK(mode_of("") == 0700 && mode_of("old") == 0600 && mode_of("new") == 0600);
}

TEST(FileAccess, a_file_behind_a_link_is_left_alone) {
  const TemporaryDirectory elsewhere;
  const std::string secret = elsewhere.path() + "/secret";
  base::close_file(base::create_file(secret, O_RDWR, 0600));
  std::filesystem::create_symlink(secret, path("symbolic"));
  std::filesystem::create_hard_link(secret, path("hard"));
  base::grant_directory(directory.path(), with_group);
  CHECK_EQUAL(0600U, mode_of("hard"));
}
