// `dqlite-ctl setup` runs as root in the directories of a service's user, and follows none of that user's links to root's files.
#include <unistd.h>

#include <filesystem>
#include <fstream>

#include "codec/base/io/node_names.h"
#include "extension/programs/ctl/setup/data_layout.h"
#include "extension/programs/ctl/setup/service_check.h"
#include "tests/lib/skip.h"
#include "tests/lib/temporary_directory.h"

namespace dqlite::ctl {
namespace {

// Arranges that user/link is a link of that user to a directory of root's, which has a node.
TEST_GROUP(SetupLinks) {
  static constexpr uid_t kUser = 61001;
  TemporaryDirectory directory;
  const std::string link = directory.path() + "/user/link";
  const std::string target = directory.path() + "/root";
  Setup linked{"app.service"};

  void setup() override {
    skip_if(::geteuid() != 0, "only root can give a link to another user");
    std::filesystem::create_directory(directory.path() + "/user");
    std::filesystem::create_directories(base::node_directory_in(target));
    std::filesystem::create_symlink(target, link);
    skip_if(::lchown(link.c_str(), kUser, kUser) != 0, "this namespace has no other users");
    linked.options.add("database", directory.path() + "/user/app.db");
    linked.options.add("node_directory", link);
  }
  void give_link_to_root() const {
    CHECK_EQUAL(0, ::lchown(link.c_str(), 0, 0));
  }
};

TEST(SetupLinks, no_directory_is_created_for_the_user) {
  const Account account{"app", "", kUser};
  CreatedDirectories created;
  STRCMP_CONTAINS("is a link of the user",
                  created.provide_like(link + "/new", target, account).message().c_str());
  CHECK_FALSE(std::filesystem::exists(target + "/new"));

  give_link_to_root();
  CHECK(created.provide_like(link + "/new", target, account).is_ok());
}

TEST(SetupLinks, no_node_is_renamed) {
  CHECK_FALSE(ServiceData(linked.options).rename_node_directory().is_ok());
  CHECK(std::filesystem::exists(base::node_directory_in(target)));

  give_link_to_root();
  CHECK(ServiceData(linked.options).rename_node_directory().is_ok());
}

TEST(SetupLinks, no_warning_is_removed) {
  const std::string warning = target + base::kSetupWarningFile;
  std::ofstream(warning) << "of another service";
  store_setup_warning(linked, "");
  CHECK(std::filesystem::exists(warning));

  give_link_to_root();
  store_setup_warning(linked, "");
  CHECK_FALSE(std::filesystem::exists(warning));
}

}  // namespace
}  // namespace dqlite::ctl
