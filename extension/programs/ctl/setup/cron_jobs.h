// Finds the cron jobs that belong to a service, which fail or wait once its database is replicated. Calls block, and change nothing.
#pragma once

#include <string>
#include <vector>

#include "extension/programs/ctl/setup/record/unit_texts.h"

namespace dqlite::ctl {

// Returns the files of the package that has installed the service's unit, or nothing without dpkg and rpm.
std::vector<std::string> package_files_of(const Service& service);

// Returns the places of the jobs that do not use the node yet, as in "/etc/cron.d/wiki:3" or "/etc/cron.daily/wiki".
// A job belongs to the service if its file is in `package_files` or has the service's name, if it runs as the user of the node unless
// that is root, or if it names the database. `root` precedes each path.
std::vector<std::string> cron_jobs_of(const Setup& setup, const std::vector<std::string>& package_files,
                                      const std::string& root = "");

}  // namespace dqlite::ctl
