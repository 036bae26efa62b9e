// Finds what the settings leave out as AWS's SDKs do: in the variables AWS_*, and in the shared files ~/.aws/config and
// ~/.aws/credentials. The folder's README.md has the order.
//
// Any thread. Calls read these files, and send no request. No error repeats a value.
#pragma once

#include <functional>
#include <map>
#include <string>
#include <string_view>

#include "codec/base/status.h"
#include "extension/archive/settings/settings.h"

namespace dqlite::extension::archive {

// Behaves as getenv().
using Environment = std::function<const char*(const char* name)>;
Status complete_settings(Settings& settings, const Environment& environment);
// Does the same with the variables that dqlite-run has saved (variable_names.h). The program's `environment` fills their gaps,
// unless it replaces their credentials, because its endpoint and its token then belong to another account.
Status complete_from_saved(Settings& settings, const std::map<std::string, std::string>& variables,
                           const Environment& environment);

// The values of a section by their names. A nested value has a name such as "s3.addressing_style".
using AwsSection = std::map<std::string, std::string>;
// Returns the sections of a shared file by their headers, such as "profile test". Skips malformed lines.
std::map<std::string, AwsSection> parse_aws_file(std::string_view text);
// Returns a profile, merged from both files. It includes the values of its section "services".
Result<AwsSection> read_aws_profile(const AwsProfileLocation& location);

}  // namespace dqlite::extension::archive
