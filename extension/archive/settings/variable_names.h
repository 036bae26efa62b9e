// The environment variables that configure an archive. The commands include this header, too.
#pragma once

#include <algorithm>
#include <string_view>

namespace dqlite::extension::archive {

// The names are those of codec::Settings: "archive_key" stands for DQLITE_ARCHIVE_KEY.
constexpr std::string_view kSettingPrefix = "archive_";
// All settings but `store`, which is DQLITE_ARCHIVE itself.
constexpr std::string_view kSettingNames[] = {
    "endpoint",  "addressing_style", "region", "id",  "secret", "token",
    "profile",   "instance_role",    "ca",     "key", "every",  "keep",
    "exit_wait", "overlap"};

inline bool is_setting_variable(std::string_view name) {
  return name.starts_with(kSettingPrefix) &&
         std::ranges::contains(kSettingNames, name.substr(kSettingPrefix.size()));
}

// dqlite-run saves the variables that select a bucket's server and credentials under this prefix, because the program may set
// or clear the originals. "run_aws_region" is AWS_REGION.
constexpr std::string_view kSavedPrefix = "run_";
// Is set if dqlite-run has saved the variables, even if there were none.
constexpr std::string_view kSavedMarker = "run_saved";

}  // namespace dqlite::extension::archive
