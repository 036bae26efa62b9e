#include "extension/archive/settings/settings.h"

#include <algorithm>
#include <charconv>
#include <climits>
#include <filesystem>

#include "codec/options/amounts.h"
#include "codec/options/settings.h"
#include "codec/options/similar_names.h"
#include "extension/archive/settings/variable_names.h"

namespace dqlite::extension::archive {
namespace {

constexpr size_t kArchiveKeyBytes = 32;
constexpr int kLeastEveryMs = 10;
constexpr int kMostEveryMs = 86400000;

struct TextSetting {
  std::string_view name;
  const char* variable;  // also accepted as a name in the file
  std::string Settings::*field;
};

constexpr TextSetting kTextSettings[] = {{"store", "", &Settings::store},
                                         {"ca", "AWS_CA_BUNDLE", &Settings::ca},
                                         {"region", "AWS_REGION", &Settings::region},
                                         {"region", "AWS_DEFAULT_REGION", &Settings::region},
                                         {"id", "AWS_ACCESS_KEY_ID", &Settings::id},
                                         {"secret", "AWS_SECRET_ACCESS_KEY", &Settings::secret},
                                         {"token", "AWS_SESSION_TOKEN", &Settings::token},
                                         {"profile", "AWS_PROFILE", &Settings::profile},
                                         {"endpoint", "AWS_ENDPOINT_URL_S3", &Settings::endpoint},
                                         {"aws_endpoint_url", "AWS_ENDPOINT_URL", &Settings::endpoint}};

Status bad_setting(std::string message) {
  return {Code::kInvalid, std::move(message)};
}

// Removes a comment, which begins with white space and '#' outside quotes; then spaces and quotes.
Result<std::string> setting_value(std::string_view typed) {
  const size_t first = typed.find_first_not_of(" \t");
  const bool is_quoted = first != std::string_view::npos && (typed[first] == '"' || typed[first] == '\'');
  const size_t from = is_quoted ? typed.find(typed[first], first + 1) : 0;
  if (from == std::string_view::npos) return bad_setting("a quote is not closed");
  return codec::clean_value(typed.substr(0, std::min(typed.find(" #", from), typed.find("\t#", from))));
}

Status add_archive_key(const std::string& value, Settings& settings) {
  if (settings.given.insert("key").second) settings.keys.clear();
  Bytes& key = settings.keys.emplace_back();
  if (codec::lower_case(value) == "none") return Status::ok();
  if (value.empty())
    return bad_setting(
        "key= is empty; give a key from openssl rand -hex 32, as KEY,none if the archive has unencrypted objects, "
        "or none for an archive without encryption");
  if (value.size() != 2 * kArchiveKeyBytes ||
      value.find_first_not_of("0123456789abcdefABCDEF") != std::string::npos)
    return bad_setting("key= must be 64 hexadecimal digits, or none; make a key with openssl rand -hex 32");
  for (size_t i = 0; i < value.size(); i += 2)
    std::from_chars(&value[i], &value[i + 2], key.emplace_back(), 16);
  return Status::ok();
}

Status set_every(const std::string& value, Settings& settings) {
  const std::optional<int> ms =
      codec::amount_with_unit(value, kLeastEveryMs, kMostEveryMs, codec::Measure::kMilliseconds);
  if (!ms) return bad_setting("every= must be from 10ms to 1d, with its unit, such as 10s");
  settings.every = std::chrono::milliseconds(*ms);
  return Status::ok();
}

Status set_exit_wait(const std::string& value, Settings& settings) {
  const std::optional<int> ms =
      codec::amount_with_unit(value, 0, kMostEveryMs, codec::Measure::kMilliseconds);
  if (!ms) return bad_setting("exit_wait= must be from 0s to 1d, with its unit, such as 10s");
  settings.exit_wait = std::chrono::milliseconds(*ms);
  return Status::ok();
}

Status set_overlap(const std::string& value, Settings& settings) {
  settings.prefers_successor = codec::lower_case(value) == "successor";
  if (settings.prefers_successor || codec::lower_case(value) == "refuse") return Status::ok();
  return bad_setting("overlap= must be refuse or successor");
}

Status set_addressing_style(const std::string& value, Settings& settings) {
  settings.addressing_style = codec::lower_case(value);
  const std::string& style = settings.addressing_style;
  if (style == "auto" || style == "path" || style == "virtual") return Status::ok();
  return bad_setting("addressing_style= must be auto, path or virtual");
}

Status set_instance_role(const std::string& value, Settings& settings) {
  settings.allows_instance_role = codec::means_on(codec::lower_case(value));
  if (settings.allows_instance_role || codec::means_off(codec::lower_case(value))) return Status::ok();
  return bad_setting("instance_role= must be on or off");
}

Status set_keep(const std::string& value, Settings& settings) {
  settings.keep.reset();
  const std::optional<int> seconds = codec::amount_with_unit(value, 1, INT_MAX, codec::Measure::kSeconds);
  // The unit "m" is refused, because six months that are read as six minutes would delete the archive.
  if (seconds && codec::unit_of(value) != "m") settings.keep = std::chrono::seconds(*seconds);
  if (settings.keep || codec::lower_case(value) == "forever") return Status::ok();
  return bad_setting("keep= must be forever, or a whole number with the unit s, min, h, d or w, such as 7d");
}

Status apply_setting(std::string name, const std::string& value, Settings& settings) {
  std::set<std::string>& given = settings.given;
  if (name == "key") return add_archive_key(value, settings);
  const auto* text =
      std::find_if(std::begin(kTextSettings), std::end(kTextSettings), [&](const TextSetting& each) {
        return !name.empty() && (name == each.name || name == codec::lower_case(each.variable));
      });
  if (text != std::end(kTextSettings)) name = text->name;
  if (!given.insert(name).second) return bad_setting(name + "= is given twice; remove one");
  if (name == "every") return set_every(value, settings);
  if (name == "keep") return set_keep(value, settings);
  if (name == "exit_wait") return set_exit_wait(value, settings);
  if (name == "overlap") return set_overlap(value, settings);
  if (name == "addressing_style") return set_addressing_style(value, settings);
  if (name == "instance_role") return set_instance_role(value, settings);
  if (text == std::end(kTextSettings))
    return bad_setting(
        "unknown name; use store, endpoint, addressing_style, region, id, secret, token, profile, "
        "instance_role, ca, key, every, keep, exit_wait or overlap");
  if (name == "aws_endpoint_url" && given.contains("endpoint")) return Status::ok();  // that of S3 wins
  settings.*text->field = value;
  return Status::ok();
}

Status read_setting(std::string_view line, Settings& settings) {
  if (line.starts_with("export "))
    return bad_setting("the file is no shell script; remove the word 'export'");

  const size_t equals = line.find('=');
  if (equals == std::string_view::npos || equals == 0) return bad_setting("expected name=value");

  const std::string name = codec::lower_case(std::string(codec::trimmed(line.substr(0, equals))));
  DQLITE_TRY(codec::check_stray_characters(name).in("invalid name"));

  DQLITE_TRY_VALUE(const std::string value, setting_value(line.substr(equals + 1)));
  DQLITE_TRY(codec::check_stray_characters(value).in("invalid value"));
  return apply_setting(name, value, settings);
}

// A variable cannot be repeated, so its keys are separated by commas.
Status add_archive_keys(std::string_view list, Settings& settings) {
  do {
    const std::string_view key = list.substr(0, list.find(','));
    DQLITE_TRY(add_archive_key(codec::clean_value(key), settings));
    list.remove_prefix(std::min(key.size() + 1, list.size()));
  } while (!list.empty());
  return Status::ok();
}

// True for names such as DQLITE_ARCHIVE_KYE and DQLITE_ARCHIVE_KEY_FILE.
bool resembles_key_variable(const std::string& name) {
  constexpr std::string_view kKeyVariable = "archive_key";
  if (is_setting_variable(name)) return false;
  return name.starts_with(kKeyVariable) || codec::edit_distance(name, kKeyVariable) <= 2;
}

}  // namespace

Result<Settings> parse_settings(std::string_view text, const std::string& folder) {
  if (text.contains('\0'))
    return bad_setting("the file is binary or UTF-16; save the settings as UTF-8 text");
  Settings settings;
  for (int number = 1; !text.empty(); number++) {
    const size_t end = std::min(text.find_first_of("\r\n"), text.size());
    const std::string_view line = codec::trimmed(text.substr(0, end));
    text.remove_prefix(std::min(text.size(), end + (text.substr(end).starts_with("\r\n") ? 2 : 1)));
    if (line.empty() || line.starts_with('#') || line.starts_with(';')) continue;
    if (Status read = read_setting(line, settings); !read) return read.in("line " + std::to_string(number));
  }
  if (settings.store.empty())
    return bad_setting("store= is missing; give a directory or the URL of a bucket");
  for (std::string* path : {&settings.store, &settings.ca}) {
    if (!path->empty() && !is_url(*path)) *path = std::filesystem::path(folder) / codec::with_home(*path);
  }
  return settings;
}

Status add_variables(const codec::Settings& variables, Settings& settings) {
  std::set<std::string> ignored = settings.given;
  if (!settings.endpoint.empty()) ignored.insert("endpoint");  // under the name of its AWS_ variable
  // The file has chosen the account. Only the secret of its id= may come from a variable.
  if (!settings.id.empty() || !settings.profile.empty()) ignored.insert({"id", "token", "profile"});
  if (settings.id.empty() && !settings.profile.empty()) ignored.insert("secret");

  for (const auto& [variable, value] : variables) {
    if (!is_setting_variable(variable)) continue;
    const std::string name = variable.substr(kSettingPrefix.size());
    if (ignored.contains(name)) continue;

    const Status applied =
        name == "key" ? add_archive_keys(value, settings) : apply_setting(name, value, settings);
    DQLITE_TRY(applied.in(codec::variable_of(variable)));
  }
  settings.ca = codec::with_home(settings.ca);
  return Status::ok();
}

Status check_variables(const codec::Settings& variables) {
  for (const auto& [name, value] : variables) {
    if (!resembles_key_variable(name) || variables.contains("archive_key")) continue;
    return bad_setting(
        "unknown variable " + codec::variable_of(name) +
        " would encrypt nothing; put the key into DQLITE_ARCHIVE_KEY, as KEY,none if the archive has "
        "unencrypted objects, or remove the variable");
  }

  Settings unused;
  return add_variables(variables, unused);
}

}  // namespace dqlite::extension::archive
