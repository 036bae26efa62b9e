#include "extension/archive/store/aws_environment.h"

#include <algorithm>
#include <filesystem>
#include <initializer_list>
#include <utility>

#include "codec/bytes.h"
#include "codec/options/settings.h"
#include "extension/archive/settings/variable_names.h"
#include "extension/archive/store/url.h"
#include "extension/archive/store/whole_file.h"

namespace dqlite::extension::archive {
namespace {

constexpr size_t kMostAwsFileBytes = 4 << 20;
constexpr size_t kLongestAwsName = 100;  // bounds the memory for the names that are nested under one

std::string first_given(std::initializer_list<std::string> values) {
  const auto* found = std::find_if(values.begin(), values.end(), [](auto& each) { return !each.empty(); });
  return found == values.end() ? "" : *found;
}

// A file counts as empty if it is missing, is /dev/null, or is in the home directory of another user.
Result<std::map<std::string, AwsSection>> read_aws_file(const std::string& path) {
  std::error_code ignored;
  if (!std::filesystem::is_regular_file(path, ignored)) return parse_aws_file("");
  const Result<Bytes> text = load_file(path, kMostAwsFileBytes);
  if (!text) return Status(Code::kInvalid, text.status().message());
  if (as_text(*text).find('\0') != std::string_view::npos)
    return Status(Code::kInvalid, path + " is binary or UTF-16; save it as UTF-8 text");
  return parse_aws_file(as_text(*text));
}

// True if the SDKs accept this server of a container's credentials. Without TLS, it must be this machine, or the
// agent of ECS or EKS.
bool is_container_agent(const Url& url) {
  const std::string& host = url.server.host;
  return url.uses_tls || url.server.is_loopback() || host == "169.254.170.2" || host == "169.254.170.23" ||
         host == "fd00:ec2::23";
}

class SettingsCompleter {
 public:
  SettingsCompleter(Settings& settings, const Environment& environment)
      : settings_(settings), source_(settings.credential_source), environment_(environment) {}

  Status run();

 private:
  using Kind = CredentialSource::Kind;

  [[nodiscard]] std::string variable(const char* name) const {
    const char* value = environment_(name);
    return codec::clean_value(value == nullptr ? "" : value);
  }
  // Returns the variable, or else the profile's value.
  std::string value(const char* name, const char* in_profile) {
    return first_given({variable(name), profile_[in_profile]});
  }
  bool is_true(const char* name, const char* in_profile) {
    return codec::lower_case(value(name, in_profile)) == "true";
  }
  std::string endpoint(const char* name, const char* in_profile) {
    if (is_true("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", "ignore_configured_endpoint_urls")) return "";
    return first_given(
        {variable(name), variable("AWS_ENDPOINT_URL"), profile_[in_profile], profile_["endpoint_url"]});
  }

  Status load_profile(bool file_has_key);
  Status find_credentials();
  Status use_web_identity(const std::string& token_file, const std::string& role);
  Status use_container(const std::string& url);
  Status use_instance_role();
  Status use_server(Kind kind, const std::string& url, const char* variable_name);

  Settings& settings_;
  CredentialSource& source_;
  const Environment& environment_;
  AwsSection profile_;
};

Status SettingsCompleter::run() {
  const bool file_has_key = !settings_.id.empty();
  if (file_has_key || settings_.profile.empty()) {
    settings_.id = first_given({settings_.id, variable("AWS_ACCESS_KEY_ID")});
    settings_.secret = first_given({settings_.secret, variable("AWS_SECRET_ACCESS_KEY")});
    // A token is valid only with the id that it was issued for.
    if (settings_.id == variable("AWS_ACCESS_KEY_ID"))
      settings_.token = first_given({settings_.token, variable("AWS_SESSION_TOKEN")});
  }
  const bool has_key = !settings_.id.empty() || !settings_.secret.empty();
  // With a key, a profile that is meant for another program must not stop the archive.
  if (Status loaded = load_profile(file_has_key); !loaded && (!has_key || !settings_.profile.empty()))
    return loaded;
  settings_.region =
      first_given({settings_.region, variable("AWS_REGION"), value("AWS_DEFAULT_REGION", "region")});
  settings_.endpoint = first_given({settings_.endpoint, endpoint("AWS_ENDPOINT_URL_S3", "s3.endpoint_url")});
  if (is_s3_url(settings_.store))
    settings_.addressing_style = first_given({settings_.addressing_style, profile_["s3.addressing_style"]});
  settings_.uses_fips = is_true("AWS_USE_FIPS_ENDPOINT", "use_fips_endpoint");
  settings_.uses_dual_stack = is_true("AWS_USE_DUALSTACK_ENDPOINT", "use_dualstack_endpoint");
  settings_.system_ca = variable("SSL_CERT_FILE");
  settings_.added_ca = codec::with_home(value("AWS_CA_BUNDLE", "ca_bundle"));
  settings_.proxy = first_given({variable("https_proxy"), variable("HTTPS_PROXY")});
  settings_.no_proxy = first_given({variable("no_proxy"), variable("NO_PROXY")});
  return has_key ? Status::ok() : find_credentials();
}

Status SettingsCompleter::load_profile(bool file_has_key) {
  const std::string name =
      first_given({settings_.profile, variable("AWS_PROFILE"), variable("AWS_DEFAULT_PROFILE")});
  // A file of settings with its own key means the same for every user.
  if (file_has_key && name.empty() && variable("AWS_CONFIG_FILE").empty()) return Status::ok();
  const auto path = [&](const char* variable_name, const char* usual) {
    const std::string given = first_given({variable(variable_name), usual});
    return given.starts_with("~/") ? variable("HOME") + given.substr(1) : given;
  };
  source_.profile = {first_given({name, "default"}), path("AWS_CONFIG_FILE", "~/.aws/config"),
                     path("AWS_SHARED_CREDENTIALS_FILE", "~/.aws/credentials")};
  DQLITE_TRY_VALUE(profile_, read_aws_profile(source_.profile));
  return Status::ok();
}

// The first source that is configured is used, even if it fails, because the next one would be another identity.
Status SettingsCompleter::find_credentials() {
  const auto unsupported = [](const std::string& name) {
    return Status(Code::kInvalid, "the AWS profile uses " + name +
                                      ", which is not supported; choose another profile, or set the "
                                      "variables that aws configure export-credentials --format env prints");
  };
  if (settings_.profile.empty() && !variable("AWS_WEB_IDENTITY_TOKEN_FILE").empty())
    return use_web_identity(variable("AWS_WEB_IDENTITY_TOKEN_FILE"), value("AWS_ROLE_ARN", "role_arn"));
  if (!profile_["web_identity_token_file"].empty())
    return use_web_identity(profile_["web_identity_token_file"], profile_["role_arn"]);
  for (const char* name : {"role_arn", "sso_session", "sso_start_url"}) {
    if (!profile_[name].empty()) return unsupported(name);
  }
  if (!profile_["aws_access_key_id"].empty() || !profile_["aws_secret_access_key"].empty()) {
    source_.kind = Kind::kProfile;
    return Status::ok();
  }
  for (const char* name : {"credential_process", "login_session"}) {
    if (!profile_[name].empty()) return unsupported(name);
  }
  if (const std::string path = variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"); !path.empty())
    return use_container((path.starts_with('/') ? "http://169.254.170.2" : "http://169.254.170.2/") + path);
  if (const std::string url = variable("AWS_CONTAINER_CREDENTIALS_FULL_URI"); !url.empty())
    return use_container(url);
  return settings_.allows_instance_role ? use_instance_role() : Status::ok();
}

Status SettingsCompleter::use_web_identity(const std::string& token_file, const std::string& role) {
  if (role.empty()) return {Code::kInvalid, "a web identity needs a role; set AWS_ROLE_ARN"};
  source_.token_file = token_file;
  source_.role = role;
  source_.session = first_given({value("AWS_ROLE_SESSION_NAME", "role_session_name"), "dqlite"});
  const std::string region = first_given({variable("AWS_REGION"), settings_.region, "us-east-1"});
  return use_server(Kind::kWebIdentity,
                    first_given({endpoint("AWS_ENDPOINT_URL_STS", "sts.endpoint_url"),
                                 "https://sts." + aws_domain(region)}),
                    "AWS_ENDPOINT_URL_STS or AWS_REGION");
}

Status SettingsCompleter::use_container(const std::string& url) {
  source_.token_file = variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE");
  source_.token = variable("AWS_CONTAINER_AUTHORIZATION_TOKEN");
  DQLITE_TRY(use_server(Kind::kContainer, url, "AWS_CONTAINER_CREDENTIALS_FULL_URI"));
  if (is_container_agent(source_.url)) return Status::ok();
  return {Code::kInvalid,
          "AWS_CONTAINER_CREDENTIALS_FULL_URI must use https, or name a loopback address or the agent of ECS "
          "or EKS"};
}

Status SettingsCompleter::use_instance_role() {
  if (codec::lower_case(variable("AWS_EC2_METADATA_DISABLED")) == "true")
    return {Code::kInvalid, "credentials are missing: AWS_EC2_METADATA_DISABLED forbids instance_role=on"};
  const std::string mode =
      value("AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE", "ec2_metadata_service_endpoint_mode");
  const char* usual = codec::lower_case(mode) == "ipv6" ? "http://[fd00:ec2::254]" : "http://169.254.169.254";
  return use_server(
      Kind::kInstanceRole,
      first_given({value("AWS_EC2_METADATA_SERVICE_ENDPOINT", "ec2_metadata_service_endpoint"), usual}),
      "AWS_EC2_METADATA_SERVICE_ENDPOINT");
}

Status SettingsCompleter::use_server(Kind kind, const std::string& url, const char* variable_name) {
  const Result<Url> parsed = parse_url(is_header_word(url) ? url : "");
  if (!parsed) return parsed.status().in(std::string("invalid ") + variable_name);
  source_.kind = kind;
  source_.url = *parsed;
  return Status::ok();
}

bool has_same_identity(const Environment& saved, const Environment& own) {
  const auto text = [](const char* value) { return std::string_view(value == nullptr ? "" : value); };
  constexpr const char* kIdentity[] = {"AWS_ACCESS_KEY_ID", "AWS_PROFILE", "AWS_DEFAULT_PROFILE",
                                       "AWS_ROLE_ARN"};
  return std::ranges::all_of(kIdentity,
                             [&](const char* name) { return text(saved(name)) == text(own(name)); });
}

// A platform may provide only the credentials, and the program load the location of the bucket from a file such as .env.
void fill_location(Settings& completed, Settings given, const Environment& environment) {
  if (!complete_settings(given, environment).is_ok()) return;

  for (const auto field :
       {&Settings::endpoint, &Settings::region, &Settings::added_ca, &Settings::system_ca}) {
    if ((completed.*field).empty()) completed.*field = given.*field;
  }
  if (completed.proxy.empty()) {
    completed.proxy = given.proxy;
    completed.no_proxy = given.no_proxy;
  }
}

}  // namespace

Status complete_settings(Settings& settings, const Environment& environment) {
  return SettingsCompleter(settings, environment).run();
}

Status complete_from_saved(Settings& settings, const codec::Settings& variables,
                           const Environment& environment) {
  const auto saved = [&variables](const char* name) {
    const auto found = variables.find(std::string(kSavedPrefix) + codec::lower_case(name));
    return found != variables.end() ? found->second.c_str() : nullptr;
  };

  const std::string aws_prefix = std::string(kSavedPrefix) + "aws_";
  const bool configures_store = std::ranges::any_of(variables, [&](const auto& variable) {
    return variable.first.starts_with(aws_prefix) || is_setting_variable(variable.first);
  });
  if (Settings completed = settings; configures_store && complete_settings(completed, saved).is_ok()) {
    const bool has_key = !completed.id.empty() && !completed.secret.empty();
    if (has_key || completed.credential_source.kind != CredentialSource::Kind::kAccessKey) {
      if (has_same_identity(saved, environment)) fill_location(completed, settings, environment);
      settings = std::move(completed);
      return Status::ok();
    }
  }

  // The program may supply the rest, possibly in the home directory of another user.
  return complete_settings(settings, [&](const char* name) {
    const char* value = std::string_view(name) == "HOME" ? nullptr : saved(name);
    return value != nullptr ? value : environment(name);
  });
}

std::map<std::string, AwsSection> parse_aws_file(std::string_view text) {
  std::map<std::string, AwsSection> sections;
  std::string header;
  std::string parent;  // the prefix of names that are indented more than `parent_indent`
  size_t parent_indent = 0;
  while (!text.empty()) {
    const std::string_view whole = text.substr(0, text.find_first_of("\r\n"));
    text.remove_prefix(std::min(whole.size() + 1, text.size()));
    const std::string_view line = codec::trimmed(whole.substr(
        0, std::min({whole.find(" #"), whole.find("\t#"), whole.find(" ;"), whole.find("\t;")})));
    const size_t equals = line.find_first_of("=:");
    if (line.starts_with('[')) {
      const std::string_view inside = codec::trimmed(line.substr(1, line.find(']') - 1));
      const size_t space = inside.find_first_of(" \t");
      header = inside.substr(0, space);
      if (space != std::string_view::npos) header += " " + codec::clean_value(inside.substr(space));
      sections.try_emplace(header);
      parent.clear();
    } else if (equals != std::string_view::npos && !line.starts_with('#') && !line.starts_with(';')) {
      const std::string name = codec::lower_case(std::string(codec::trimmed(line.substr(0, equals))));
      const std::string value = codec::clean_value(line.substr(equals + 1));
      const size_t indent = whole.find_first_not_of(" \t");
      const bool is_nested = !parent.empty() && indent > parent_indent;
      sections[header][is_nested ? parent + name : name] = value;
      if (is_nested) continue;
      parent = value.empty() ? name.substr(0, kLongestAwsName) + "." : "";
      parent_indent = indent;
    }
  }
  return sections;
}

Result<AwsSection> read_aws_profile(const AwsProfileLocation& location) {
  DQLITE_TRY_VALUE(auto config, read_aws_file(location.config_file));
  DQLITE_TRY_VALUE(auto credentials, read_aws_file(location.credentials_file));
  const std::string header = "profile " + location.name;
  if (location.name != "default" && !config.contains(header) && !credentials.contains(location.name)) {
    return Status(Code::kInvalid, "the AWS profile that profile= or AWS_PROFILE names is in neither " +
                                      location.config_file + " nor " + location.credentials_file);
  }
  AwsSection profile = credentials[location.name];
  if (profile.contains("aws_access_key_id")) profile.try_emplace("aws_session_token");  // not another key's
  profile.merge(config[header]);
  if (location.name == "default") profile.merge(config["default"]);
  profile.merge(config["services " + profile["services"]]);
  return profile;
}

}  // namespace dqlite::extension::archive
