#include "extension/launcher/archive_variables.h"

#include <unistd.h>

#include <cstdlib>
#include <filesystem>
#include <map>

#include "extension/archive/store/variable_names.h"
#include "vfs/options/parameter_names.h"
#include "vfs/options/path_values.h"
#include "vfs/options/settings.h"

namespace dqlite::launcher {
namespace {

namespace archive = extension::archive;

bool may_name_bucket(const std::string& typed) {
  const Result<std::string> location = vfs::archive_location_of(typed);
  std::error_code ignored;
  return location && !location->empty() && !std::filesystem::is_directory(*location, ignored);
}

bool is_bucket_variable(std::string_view name) {
  constexpr std::string_view kOthers[] = {"HOME",        "SSL_CERT_FILE", "HTTPS_PROXY",
                                          "https_proxy", "NO_PROXY",      "no_proxy"};
  return name.starts_with("AWS_") || std::ranges::count(kOthers, name) != 0;
}

void save_bucket_variables() {
  const std::string prefix = vfs::variable_of(archive::kSavedPrefix);
  std::map<std::string, std::string> present;
  for (char** each = environ; *each != nullptr; each++) {
    const std::string_view variable = *each;
    if (const size_t equals = variable.find('='); equals != std::string_view::npos)
      present.emplace(variable.substr(0, equals), variable.substr(equals + 1));
  }

  // An outer dqlite-run may have saved other ones.
  for (const auto& [name, value] : present) {
    if (name.starts_with(prefix) && is_bucket_variable(name.substr(prefix.size()))) ::unsetenv(name.c_str());
  }

  // In this order, https_proxy replaces HTTPS_PROXY, as it does without dqlite-run.
  for (const auto& [name, value] : present) {
    if (is_bucket_variable(name) && !value.empty())
      ::setenv(vfs::variable_of(std::string(archive::kSavedPrefix) + name).c_str(), value.c_str(), 1);
  }
  ::setenv(vfs::variable_of(archive::kSavedMarker).c_str(), "1", 1);
}

}  // namespace

std::vector<std::string> export_archive_variables() {
  vfs::Settings settings = vfs::settings_in(environ);
  if (settings.contains("archive_ca"))  // the program may change its directory
    settings["archive_ca"] = std::filesystem::absolute(vfs::with_home(settings["archive_ca"]));

  std::vector<std::string> warnings;
  if (std::getenv("DQLITE_ARCHIVE_KEY") != nullptr && !settings.contains("archive_key"))
    warnings.emplace_back("DQLITE_ARCHIVE_KEY is empty, and encrypts nothing; set it to a key, or remove it");
  for (const auto& [name, value] : settings) {
    if (archive::is_setting_variable(name)) {
      ::setenv(vfs::variable_of(name).c_str(), value.c_str(), 1);
    } else if (name.starts_with(archive::kSettingPrefix)) {
      warnings.push_back(
          "unknown variable " + vfs::variable_of(name) +
          " is ignored; the store is DQLITE_ARCHIVE, and docs/archive-stores.md lists the other settings");
    }
  }

  // Saved secrets reach children whose environment the program has cleared, so they are saved only if they may be needed.
  if (may_name_bucket(settings["archive"]) || may_name_bucket(settings["restore_from"]))
    save_bucket_variables();
  return warnings;
}

}  // namespace dqlite::launcher
