// Which cron jobs `dqlite-ctl setup` names.
#include "extension/programs/ctl/setup/cron_jobs.h"

#include <CppUTest/TestHarness.h>

#include <filesystem>
#include <fstream>

#include "codec/base/text/lists.h"
#include "tests/lib/temporary_directory.h"

namespace dqlite::ctl {
namespace {

TEST_GROUP(CronJobs) {
  TemporaryDirectory root;

  void add_file(const std::string& path, const std::string& text) const {
    std::filesystem::create_directories(std::filesystem::path(root.path() + path).parent_path());
    std::ofstream(root.path() + path) << text;
  }

  [[nodiscard]] std::string jobs(const std::string& user, const std::vector<std::string>& package = {})
      const {
    Setup wiki{.service = "wiki@main.service", .layout = {"account " + user + " \"\""}};
    wiki.options.add("database", "/srv/wiki.db");
    return base::join(cron_jobs_of(wiki, package, root.path()), " ");
  }
};

TEST(CronJobs, the_files_of_the_package_and_those_with_the_services_name_are_named) {
  add_file("/etc/cron.d/cleanup",
           "# 0 4 * * * root old\nMAILTO=a b c d e f\n\n 0 4 * * *\troot clean\n@daily root more");
  add_file("/etc/cron.d/other", "0 4 * * * root other\n");
  add_file("/etc/cron.daily/rotate", "#!/bin/sh\n");
  add_file("/etc/cron.weekly/wiki", "#!/bin/sh\n");
  STRCMP_EQUAL(
      "/etc/cron.d/cleanup:4 /etc/cron.d/cleanup:5 /etc/cron.daily/rotate /etc/cron.weekly/wiki",
      jobs("root", {"/etc/cron.d/cleanup", "/etc/cron.daily/rotate", "/etc/cron.daily/deleted"}).c_str());
}

TEST(CronJobs, other_jobs_are_named_for_their_user_or_the_database) {
  add_file("/etc/crontab", "0 4 * * * root a\n0 4 * * * daemon b\n@reboot daemon c\n0 4 * * *\n");
  add_file("/etc/cron.hourly/vacuum", "#!/bin/sh\nsqlite3 /srv/wiki.db VACUUM\n");
  add_file("/var/spool/cron/crontabs/daemon", "0 4 * * * d\n");
  add_file("/var/spool/cron/crontabs/root", "0 4 * * * daemon e\n0 4 * * * cp /srv/wiki.db /tmp\n");
  STRCMP_EQUAL(
      "/etc/crontab:2 /etc/crontab:3 /etc/cron.hourly/vacuum /var/spool/cron/crontabs/daemon:1 /var/spool/cron/crontabs/root:2",
      jobs("daemon").c_str());
  STRCMP_EQUAL("/etc/cron.hourly/vacuum /var/spool/cron/crontabs/root:2", jobs("root").c_str());
}

TEST(CronJobs, adapted_jobs_and_leftover_files_are_not_named) {
  add_file("/etc/cron.d/wiki", "0 4 * * * daemon dqlite-ctl run -- a\n0 4 * * * daemon dqlite-run -- b\n");
  add_file("/etc/cron.d/wiki.dpkg-dist", "0 4 * * * daemon a\n");
  add_file("/etc/cron.daily/wiki", "#!/bin/sh\ndqlite-ctl run -- a\n");
  STRCMP_EQUAL("", jobs("daemon").c_str());
}

}  // namespace
}  // namespace dqlite::ctl
