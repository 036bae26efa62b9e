// Which symbolic links root follows, and that no change of a name goes through any other.
#include "codec/base/io/trusted_path.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <filesystem>
#include <fstream>
#include <string>

#include "codec/base/io/node_files.h"
#include "tests/lib/skip.h"
#include "tests/lib/temporary_directory.h"

// CppUTest comes last, since it redefines `new`.
#include <CppUTest/TestHarness.h>

using namespace dqlite;

TEST_GROUP(TrustedPath) {
  static constexpr uid_t kUser = 61001;
  static constexpr uid_t kOtherUser = 61002;
  TemporaryDirectory directory;

  // Creates user/file, and root/file with root/sub.
  void create_files() {
    skip_if(::geteuid() != 0, "only root can give a link to another user");
    std::filesystem::create_directory(path("user"));
    std::filesystem::create_directories(path("root/sub"));
    std::ofstream(path("root/file")) << "text";
    std::ofstream(path("user/file")) << "text";
    skip_if(::chown(path("user").c_str(), kUser, kUser) != 0, "this namespace has no other users");
  }
  std::string path(const std::string& name) {
    return directory.path() + "/" + name;
  }
  void link(const std::string& name, const std::string& target, uid_t owner) {
    std::filesystem::create_symlink(target, path(name));
    CHECK_EQUAL(0, ::lchown(path(name).c_str(), owner, owner));
  }
  // Returns 0 or an errno.
  int open_to_write(const std::string& name) {
    const int descriptor = base::open_file(path(name), O_RDWR);
    if (descriptor < 0) return errno;
    base::close_file(descriptor);
    return 0;
  }
};

TEST(TrustedPath, links_of_root_and_links_to_the_owners_files_are_followed) {
  create_files();
  link("user/of-root", "../root", 0);
  link("user/own", path("user/"), kUser);
  link("user/chain", "own/./own/file", kUser);
  link("to-user", "user", 0);
  link("user/through-root", "../to-user", kUser);
  for (const char* name : {"user/of-root/file", "user/own//file", "user/chain", "user/through-root/file"}) {
    CHECK_EQUAL(0, open_to_write(name));
    CHECK(base::check_links(path(name)).is_ok());
  }
  CHECK_EQUAL(ENOENT, open_to_write("user/own/missing"));
  CHECK_EQUAL(ENOTDIR, open_to_write("user/chain/"));
  CHECK(base::check_links(path("user/own/missing/file")).is_ok());
}

TEST(TrustedPath, no_chain_of_links_leads_from_a_user_to_the_files_of_another) {
  create_files();
  link("user/directory", "../root", kUser);
  link("user/direct", "../root/file", kUser);
  link("user/dangling", "../root/missing", kUser);
  link("user/deep", "../root/missing/file", kUser);
  link("user/parent", "..", kUser);
  link("of-root", "user/directory", 0);
  link("to-root", "root", 0);
  link("user/through-root", "../to-root", kUser);
  link("user/of-other", "file", kOtherUser);
  link("user/proc", "/proc/self/root", kUser);
  for (const char* name :
       {"user/directory/file", "user/direct", "user/dangling", "user/deep", "user/parent/root/file",
        "of-root/file", "user/through-root/file", "user/of-other", "user/proc/"}) {
    CHECK_EQUAL_TEXT(ELOOP, open_to_write(name), name);
    STRCMP_CONTAINS("chown -h", base::check_links(path(name)).message().c_str());
  }
}

TEST(TrustedPath, no_name_is_changed_through_such_a_link) {
  create_files();
  link("user/link", "../root", kUser);
  const auto is_refused = [](int result) { return result == -1 && errno == ELOOP; };

  CHECK(is_refused(base::create_node_file(path("user/link/new"), O_RDWR)));
  CHECK(is_refused(base::make_directory(path("user/link/new"), 0700)));
  CHECK(is_refused(base::remove_file(path("user/link/file"))));
  CHECK(is_refused(base::remove_directory(path("user/link/sub"))));
  CHECK(is_refused(base::remove_tree(path("user/link/sub"))));
  CHECK(is_refused(base::rename_file(path("user/link/file"), path("user/taken"))));
  CHECK(is_refused(base::rename_file(path("user/file"), path("user/link/file"))));
  CHECK(is_refused(base::link_file(path("user/link/file"), path("user/taken"))));
  CHECK(is_refused(base::link_file(path("user/file"), path("user/link/new"))));

  CHECK_EQUAL(0, base::remove_tree(path("user/link")));
  CHECK(std::filesystem::exists(path("root/file")));
}

TEST(TrustedPath, a_link_that_replaces_a_resolved_directory_is_not_followed) {
  create_files();
  const std::string file = path("user/file");
  const base::TrustedName name(file);
  std::filesystem::rename(path("user"), path("former"));
  link("user", "root", kUser);

  CHECK_EQUAL(0, ::unlink(name.path().c_str()));
  CHECK(std::filesystem::exists(path("root/file")));
}

TEST(TrustedPath, a_loop_ends) {
  create_files();
  link("loop", "loop", 0);
  CHECK_EQUAL(ELOOP, open_to_write("loop"));
  CHECK(base::check_links(path("loop")).is_ok());
}
