#include "extension/programs/run/archive_variables.h"

#include <sys/wait.h>
#include <unistd.h>

#include <csignal>
#include <cstdlib>
#include <filesystem>

#include "codec/base/io/small_file.h"
#include "codec/base/text/lists.h"
#include "codec/options/path_values.h"
#include "codec/options/settings.h"
#include "extension/archive/settings/settings.h"
#include "extension/archive/settings/variable_names.h"
#include "extension/programs/common/child_process.h"
#include "extension/programs/common/secret_variables.h"
#include "extension/programs/run/supervisor/process_setup.h"

namespace dqlite::launcher {
namespace {

namespace archive = extension::archive;

// A mount that hangs delays the start by this time.
constexpr int kSettingsTimeoutMs = 2000;

// What an archive takes from the variables of a bucket. Each value includes the one before it.
enum class BucketNeeds : uint8_t { kNothing, kServer, kSecrets };

BucketNeeds read_needs(const std::string& location, const codec::Settings& variables) {
  Result<archive::Settings> settings = archive::Settings{.store = location};
  if (std::error_code ignored; std::filesystem::is_regular_file(location, ignored)) {
    const std::string text =
        base::read_text_file(location, {.most_bytes = archive::kMostSettingsBytes}).value_or("");
    settings = archive::parse_settings(text, "/");
  }

  // The node reports invalid settings.
  const bool is_valid = settings.is_ok() && archive::add_variables(variables, *settings).is_ok();
  if (!is_valid || !archive::is_url(settings->store)) return BucketNeeds::kNothing;
  return settings->secret.empty() ? BucketNeeds::kSecrets : BucketNeeds::kServer;
}

// A child process reads the location, because it may be on a mount that hangs, and a member must start without its archive.
BucketNeeds needs_of_archive(const std::string& typed, const codec::Settings& variables) {
  const Result<std::string> location = codec::archive_location_of(typed);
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
    if (is_readable(reader->socket, kSettingsTimeoutMs)) await_child(reader->child);
  }
  ::close(reader->socket);
  return needs;
}

// These are the variables that extension/archive/store/aws_environment.cc reads. Any other AWS_ variable may be a secret of the
// program's own. In this order, https_proxy replaces HTTPS_PROXY, as it does without dqlite-run.
constexpr const char* kBucketVariables[] = {"AWS_ACCESS_KEY_ID",
                                            "AWS_CA_BUNDLE",
                                            "AWS_CONFIG_FILE",
                                            "AWS_CONTAINER_AUTHORIZATION_TOKEN",
                                            "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
                                            "AWS_CONTAINER_CREDENTIALS_FULL_URI",
                                            "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
                                            "AWS_DEFAULT_PROFILE",
                                            "AWS_DEFAULT_REGION",
                                            "AWS_EC2_METADATA_DISABLED",
                                            "AWS_EC2_METADATA_SERVICE_ENDPOINT",
                                            "AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE",
                                            "AWS_ENDPOINT_URL",
                                            "AWS_ENDPOINT_URL_S3",
                                            "AWS_ENDPOINT_URL_STS",
                                            "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS",
                                            "AWS_PROFILE",
                                            "AWS_REGION",
                                            "AWS_ROLE_ARN",
                                            "AWS_ROLE_SESSION_NAME",
                                            "AWS_SECRET_ACCESS_KEY",
                                            "AWS_SESSION_TOKEN",
                                            "AWS_SHARED_CREDENTIALS_FILE",
                                            "AWS_USE_DUALSTACK_ENDPOINT",
                                            "AWS_USE_FIPS_ENDPOINT",
                                            "AWS_WEB_IDENTITY_TOKEN_FILE",
                                            "HOME",
                                            "HTTPS_PROXY",
                                            "NO_PROXY",
                                            "SSL_CERT_FILE",
                                            "https_proxy",
                                            "no_proxy"};

std::string saved_name_of(const char* name) {
  return codec::variable_of(std::string(archive::kSavedPrefix) + name);
}

// A container's agent gives the credentials to whoever knows its URI.
bool gives_credentials(std::string_view name) {
  return name == "AWS_SECRET_ACCESS_KEY" || name.starts_with("AWS_CONTAINER_");
}

bool is_bucket_secret(const std::string& name, std::string_view value) {
  if (codec::lower_case(name) == "https_proxy") return value.contains('@');
  return name == "AWS_SESSION_TOKEN" || (gives_credentials(name) && !name.ends_with("_FILE"));
}

void save_bucket_variables(BucketNeeds needs) {
  // An outer dqlite-run may have saved other ones.
  for (const char* name : kBucketVariables) ::unsetenv(saved_name_of(name).c_str());

  std::string secrets;
  for (const char* name : kBucketVariables) {
    const char* value = std::getenv(name);
    if (value == nullptr || *value == 0 || (gives_credentials(name) && needs != BucketNeeds::kSecrets))
      continue;

    if (is_bucket_secret(name, value)) base::append_item(secrets, name, " ");
    ::setenv(saved_name_of(name).c_str(), value, 1);
  }
  ::setenv(kSecretsVariable, secrets.c_str(), 1);
  ::setenv(codec::variable_of(archive::kSavedMarker).c_str(), "1", 1);
}

}  // namespace

std::vector<std::string> export_archive_variables() {
  codec::Settings settings = codec::settings_in(environ);
  if (settings.contains("archive_ca"))  // the program may change its directory
    settings["archive_ca"] = std::filesystem::absolute(codec::with_home(settings["archive_ca"]));

  std::vector<std::string> warnings;
  for (const auto& [name, value] : settings) {
    if (archive::is_setting_variable(name)) {
      ::setenv(codec::variable_of(name).c_str(), value.c_str(), 1);
    } else if (name.starts_with(archive::kSettingPrefix)) {
      warnings.push_back(
          "unknown variable " + codec::variable_of(name) +
          " is ignored; the store is DQLITE_ARCHIVE, and docs/archive-stores.md lists the other settings");
    }
  }

  const BucketNeeds needs = std::max(needs_of_archive(settings["archive"], settings),
                                     needs_of_archive(settings["restore_from"], settings));
  if (needs != BucketNeeds::kNothing) save_bucket_variables(needs);
  return warnings;
}

bool has_secret_in_variable() {
  for (char** each = environ; *each != nullptr; each++) {
    if (is_secret_setting(*each) != 0) return true;
  }
  const char* others = std::getenv(kSecretsVariable);
  return others != nullptr && *others != 0;
}

void forget_saved_secrets() {
  for (const char* name : kBucketVariables) {
    const std::string saved = saved_name_of(name);
    const char* value = std::getenv(saved.c_str());
    if (value != nullptr && is_bucket_secret(name, value)) ::unsetenv(saved.c_str());
  }
}

}  // namespace dqlite::launcher
