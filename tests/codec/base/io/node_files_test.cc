// Files of a node: those that root creates belong to the directory's owner, no link is followed, and a few
// descriptors are reserved for times when the process has none left.
#include "codec/base/io/node_files.h"

#include <fcntl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <filesystem>
#include <string>
#include <vector>

#include "codec/base/io/descriptors.h"
#include "codec/base/io/directory_owner.h"
#include "tests/lib/sanitizers.h"
#include "tests/lib/skip.h"
#include "tests/lib/temporary_directory.h"

// CppUTest comes last, since it redefines `new`.
#include <CppUTest/TestHarness.h>

using namespace dqlite;

namespace {

constexpr uid_t kSomebody = 65534;

struct stat status_of(const std::string& path) {
  struct stat found {};
  CHECK_EQUAL(0, ::lstat(path.c_str(), &found));
  return found;
}

}  // namespace

TEST_GROUP(NodeFiles) {
  TemporaryDirectory directory;

  std::string path(const std::string& name) {
    return directory.path() + "/" + name;
  }
  int create(const std::string& name) {
    return base::create_file(path(name), O_RDWR, 0600);
  }
  // Gives the directory to another user, as for a service.
  void give_directory_away() {
    skip_if(::geteuid() != 0 || ::chown(directory.path().c_str(), kSomebody, kSomebody) != 0,
            "only root can give a directory to another user");
  }
};

TEST(NodeFiles, what_root_makes_belongs_to_the_owner_of_the_directory) {
  give_directory_away();
  base::close_file(create("file"));
  CHECK_EQUAL(0, base::make_directory(path("sub"), 0700));
  base::close_file(create("sub/file"));
  for (const char* name : {"file", "sub", "sub/file"}) {
    CHECK_EQUAL(kSomebody, status_of(path(name)).st_uid);
    CHECK_EQUAL(kSomebody, status_of(path(name)).st_gid);
  }
}

TEST(NodeFiles, a_user_who_has_replaced_the_directory_for_a_moment_gets_no_database) {
  CHECK_EQUAL(0, base::make_directory(path("data"), 0755));
  CHECK_EQUAL(0, base::make_directory(path("data/dqlite-node"), 0700));
  base::close_file(create("data/app.db"));
  base::DirectoryOwner owner(path("data"));
  owner.load(/*has_databases=*/false);

  give_directory_away();
  std::filesystem::rename(path("data"), path("real"));
  CHECK_EQUAL(0, base::make_directory(path("data"), 0755));
  const std::optional<base::Writers> successor = owner.successor();
  std::filesystem::rename(path("real"), path("data"));

  CHECK(successor.has_value());
  if (successor) owner.hand_over("app.db", *successor);
  CHECK_EQUAL(0, status_of(path("data/app.db")).st_uid);
}

TEST(NodeFiles, a_link_at_the_path_of_a_new_file_does_not_change_the_owner_of_its_target) {
  const TemporaryDirectory roots;
  const std::string secret = roots.path() + "/secret";
  base::close_file(base::create_file(secret, O_RDWR, 0600));
  give_directory_away();
  std::filesystem::create_symlink(secret, path("file"));
  std::filesystem::create_symlink(secret + "-missing", path("dangling"));
  std::filesystem::create_directory_symlink(roots.path(), path("sub"));
  for (const char* name : {"file", "dangling"}) {
    CHECK_EQUAL(-1, create(name));
    CHECK_EQUAL(EEXIST, errno);
  }
  CHECK_EQUAL(-1, base::make_directory(path("sub"), 0700));
  CHECK_EQUAL(::geteuid(), status_of(secret).st_uid);
  CHECK_EQUAL(::geteuid(), status_of(roots.path()).st_uid);
  CHECK_FALSE(std::filesystem::exists(secret + "-missing"));
}

TEST(NodeFiles, the_umask_takes_nothing_from_the_owner) {
  // Only root can open a directory that it may not read.
  const mode_t before = ::umask(::geteuid() == 0 ? 0777 : 0277);
  const int descriptor = create("file");
  const int made = base::make_directory(path("sub"), 0700);
  ::umask(before);
  base::close_file(descriptor);
  CHECK_EQUAL(0, made);
  CHECK_EQUAL(0600U, status_of(path("file")).st_mode & 0777);
  CHECK_EQUAL(0700U, status_of(path("sub")).st_mode & 0777);
}

TEST(NodeFiles, a_directory_stays_open_until_another_has_its_name) {
  const auto first = base::open_directory(directory.path());
  POINTERS_EQUAL(first.get(), base::open_directory(directory.path()).get());
  CHECK_EQUAL(0, base::make_directory(path("sub"), 0700));
  const auto sub = base::open_directory(path("sub"));
  std::filesystem::rename(path("sub"), path("old"));
  CHECK_TRUE(base::open_directory(path("sub")) == nullptr);
  CHECK_EQUAL(0, base::make_directory(path("sub"), 0700));
  CHECK_TRUE(base::open_directory(path("sub")) != sub);
}

TEST(NodeFiles, a_few_descriptors_are_left_while_the_process_has_none) {
  skip_if(kHasAddressSanitizer, "UndefinedBehaviorSanitizer needs descriptors itself");
  base::fill_reserve();
  const int lowest = ::open("/dev/null", O_RDONLY);
  ::close(lowest);
  struct rlimit before {};
  ::getrlimit(RLIMIT_NOFILE, &before);
  struct rlimit used_up = before;
  used_up.rlim_cur = static_cast<rlim_t>(lowest);
  ::setrlimit(RLIMIT_NOFILE, &used_up);
  const bool can_open = base::can_open(1);
  std::vector<int> ours;
  while (ours.size() < 100) {
    const int descriptor = base::open_file("/dev/null", O_RDONLY);
    if (descriptor < 0) break;
    ours.push_back(descriptor);
  }
  const int error = errno;
  // A descriptor that the node closes goes back to the reserve, and not to the application.
  base::close_file(ours.front());
  const bool can_application_open = base::can_open(1);
  ours.front() = base::open_file("/dev/null", O_RDONLY);
  ::setrlimit(RLIMIT_NOFILE, &before);
  CHECK_FALSE(can_open);
  CHECK_FALSE(can_application_open);
  CHECK_TRUE(ours.front() >= 0);
  CHECK_EQUAL(8U, ours.size());
  CHECK_EQUAL(EMFILE, error);
  for (const int descriptor : ours) base::close_file(descriptor);
  base::fill_reserve();
}
