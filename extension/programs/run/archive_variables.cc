#include "extension/programs/run/archive_variables.h"

#include <sys/wait.h>
#include <unistd.h>

#include <csignal>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <map>

#include "extension/archive/settings/settings.h"
#include "extension/archive/settings/variable_names.h"
#include "extension/programs/run/supervisor/process_setup.h"
#include "vfs/options/parameter_names.h"
#include "vfs/options/path_values.h"
#include "vfs/options/settings.h"

namespace dqlite::launcher {
namespace {

namespace archive = extension::archive;

// A mount that hangs delays the start by this time.
constexpr int kSettingsTimeoutMs = 2000;

// What an archive takes from the variables of a bucket. Each value includes the one before it.
enum class BucketNeeds : uint8_t { kNothing, kServer, kSecrets };

BucketNeeds read_needs(const std::string& location, const vfs::Settings& variables) {
  Result<archive::Settings> settings = archive::Settings{.store = location};
  if (std::error_code ignored; std::filesystem::is_regular_file(location, ignored)) {
    std::string text(archive::kMostSettingsBytes, '\0');
    text.resize(static_cast<size_t>(std::ifstream(location).read(text.data(), std::ssize(text)).gcount()));
    settings = archive::parse_settings(text, "/");
  }

  // The node reports invalid settings.
  const bool is_valid = settings.is_ok() && archive::add_variables(variables, *settings).is_ok();
  if (!is_valid || !archive::is_url(settings->store)) return BucketNeeds::kNothing;
  return settings->secret.empty() ? BucketNeeds::kSecrets : BucketNeeds::kServer;
}

// A child process reads the location, because it may be on a mount that hangs, and a member must start without its archive.
BucketNeeds needs_of_archive(const std::string& typed, const vfs::Settings& variables) {
  const Result<std::string> location = vfs::archive_location_of(typed);
  if (!location.is_ok() || location->empty()) return BucketNeeds::kNothing;
  if (archive::is_url(*location)) return read_needs(*location, variables);

  const Result<Forked> reader = fork_with_socket();
  if (!reader.is_ok()) return BucketNeeds::kNothing;
  if (reader->child == 0) {
    send_byte(reader->socket, static_cast<char>(read_needs(*location, variables)));
    ::_exit(0);
  }

  BucketNeeds needs = BucketNeeds::kNothing;
  if (is_readable(reader->socket, kSettingsTimeoutMs))
    needs = static_cast<BucketNeeds>(receive_byte(reader->socket));

  // Some file systems ignore SIGKILL. The socket becomes readable when the child exits.
  if (::waitpid(reader->child, nullptr, WNOHANG) == 0) {
    ::kill(reader->child, SIGKILL);
    if (is_readable(reader->socket, kSettingsTimeoutMs)) ::waitpid(reader->child, nullptr, 0);
  }
  ::close(reader->socket);
  return needs;
}

bool is_bucket_variable(std::string_view name) {
  constexpr std::string_view kOthers[] = {"HOME",        "SSL_CERT_FILE", "HTTPS_PROXY",
                                          "https_proxy", "NO_PROXY",      "no_proxy"};
  return name.starts_with("AWS_") || std::ranges::count(kOthers, name) != 0;
}

void save_bucket_variables(BucketNeeds needs) {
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
    const bool is_secret = name == "AWS_SECRET_ACCESS_KEY" || name.starts_with("AWS_CONTAINER_");
    if (is_secret && needs != BucketNeeds::kSecrets) continue;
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
  const BucketNeeds needs = std::max(needs_of_archive(settings["archive"], settings),
                                     needs_of_archive(settings["restore_from"], settings));
  if (needs != BucketNeeds::kNothing) save_bucket_variables(needs);
  return warnings;
}

}  // namespace dqlite::launcher
