#include "codec/options/path_values.h"

#include <algorithm>
#include <system_error>

#include "codec/base/text/key_text.h"
#include "codec/base/text/quoting.h"
#include "codec/base/text/url_secrets.h"

namespace dqlite::codec {
namespace {

// Says what `text` is instead of a path; null if it looks like one.
const char* mistake_in_path(const std::string& text) {
  const auto has = [&text](std::string_view part) { return text.contains(part); };
  const std::string word = lower_case(text);
  if (has("://") || word.starts_with("file:") || word.starts_with("jdbc:") || word.starts_with("sqlite:") ||
      word.starts_with("sqlite3:") || word.starts_with("data source=") || word.starts_with("datasource=") ||
      text.find('=', text.find('?')) != std::string::npos) {
    return "it is a URL or a connection string";
  }
  if (has(" #") || has("\t#")) return "it contains a comment";
  if (has("${") || has("$(") || has("{{") || text.starts_with('$') || text.starts_with('%'))
    return "it contains an unexpanded variable";
  if (text.starts_with('~')) return "only ~/ is expanded to the home directory, and only if HOME is set";
  if (has("\\")) return "it contains backslashes";
  if (has("*")) return "it is a wildcard pattern (DIRECTORY/ selects every database in a directory)";
  if (has(":/") || has(",/") || has(".db,") || text.ends_with(',') || text.ends_with(';'))
    return "it is a list";
  if (has("\"") || text.starts_with('\'') || text.ends_with('\'')) return "it contains an unmatched quote";
  if (std::ranges::any_of(text, [](unsigned char c) { return c < ' '; }))
    return "it contains a control character";
  return nullptr;
}

// True if other programs use the word, which is in lower case, to configure their logs. It is not meant as the name of a file.
bool is_log_setting(std::string_view word) {
  constexpr std::string_view kWords[] = {
      "none",    "null",    "disable", "disabled", "quiet",    "silent", "all",   "trace",    "debug",
      "verbose", "info",    "notice",  "warn",     "warning",  "err",    "error", "critical", "fatal",
      "enable",  "enabled", "console", "journal",  "journald", "json",   "text",  "file",     "-"};
  return std::ranges::contains(kWords, word) || word.find_first_not_of("0123456789") == word.npos;
}

}  // namespace

bool has_uri_query(std::string_view path) {
  const std::string name = lower_case(std::string(path.substr(path.rfind('/') + 1)));
  const auto follows = [&name](const char* separators, const char* part) {
    return name.find(part, name.find_first_of(separators)) != std::string::npos;
  };
  return follows("?&;,:#% ", "vfs=dqlite") || follows("?&;", "listen=") || follows("?&;", "join=");
}

Result<std::string> absolute_database_path(const std::string& typed) {
  std::error_code failure;
  const auto exists = [&failure](const std::filesystem::path& path) {
    return std::filesystem::exists(path, failure);
  };
  const std::filesystem::path meant =
      exists(std::filesystem::path(typed).parent_path()) ? typed : with_home(typed);
  const char* mistake =
      exists(meant) ? nullptr : mistake_in_path(exists(meant.parent_path()) ? meant.filename() : meant);
  if (typed.starts_with("file:") || has_uri_query(typed)) mistake = "it is a URI";
  if (typed == ":memory:") mistake = "an in-memory database cannot be replicated";
  if (mistake != nullptr) {
    return Status(
        Code::kInvalid,
        formatted("invalid database path '{}': {}; use a plain file path, such as /var/lib/app/app.db",
                  base::without_secrets(typed), mistake));
  }
  const std::filesystem::path path = std::filesystem::absolute(meant, failure);
  if (failure) return Status(Code::kIo, "cannot determine the working directory: " + failure.message());
  return path.string();
}

std::string normal_path(const std::string& path) {
  std::error_code ignored;
  return std::filesystem::absolute(path, ignored).lexically_normal();
}

std::filesystem::path without_links(std::filesystem::path path) {
  constexpr int kMostLinks = 40;  // as in Linux
  std::error_code failure;
  for (int i = 0; i < kMostLinks && std::filesystem::is_symlink(path, failure); i++) {
    path = path.parent_path() / std::filesystem::read_symlink(path, failure);
  }
  const std::filesystem::path found = std::filesystem::weakly_canonical(path, failure);
  if (failure) return path;
  return std::filesystem::is_directory(found, failure) || !path.has_filename() ? found / "" : found;
}

std::filesystem::path resolved_path(const std::string& path) {
  std::error_code ignored;
  return without_links(std::filesystem::absolute(path, ignored));
}

Status check_directory_of(const std::filesystem::path& database) {
  const std::string directory = database.parent_path().string();
  std::error_code failure;
  if (std::filesystem::is_directory(directory, failure)) return Status::ok();
  if (failure == std::errc::no_such_file_or_directory) {
    return {Code::kNotFound, formatted("the directory {} does not exist; create it first (mkdir -p {})",
                                       directory, base::shell_word(directory))};
  }
  return {Code::kInvalid,
          "cannot use the directory " + directory + ": " + (failure ? failure.message() : "it is a file")};
}

Result<std::string> key_path_of(const std::string& typed) {
  const std::string word = lower_case(typed);
  if (means_off(word)) return std::string();
  if (typed == base::kKeyInVariable) return typed;
  if (base::is_key_text(typed))
    return Status(
        Code::kInvalid,
        "expected a path; the text of a key belongs in the variable DQLITE_TLS, which other users cannot see");
  if (typed.empty() || means_on(word) || typed.contains('\n'))
    return Status(Code::kInvalid, "expected the path of a key file, such as /etc/dqlite/notes.key, or off");
  std::error_code failure;
  std::filesystem::path path;
  for (const std::filesystem::path& part : std::filesystem::absolute(with_home(typed), failure)) {
    if (!part.empty() && part != ".") path /= part;
  }
  if (failure) return Status(Code::kIo, "cannot determine the working directory: " + failure.message());
  return path.string();
}

Result<std::string> archive_location_of(const std::string& typed) {
  const bool is_url = typed.contains("://");
  Result<std::string> location = is_url ? typed : key_path_of(typed);
  // A URL may contain a secret, so the message does not repeat it.
  if (is_url ? typed.starts_with("s3://") && typed.find_first_of("@?#\n") == std::string::npos
             : location.status().code() != Code::kInvalid)
    return location;
  return Status(Code::kInvalid, "expected a directory, a file of settings, s3://bucket/prefix, or off");
}

std::string mistake_in_log(const std::string& typed) {
  const std::string word = lower_case(typed);
  if (word.empty() || means_on(word) || means_off(word)) return "";

  const std::string forms = "; use stderr, stdout, syslog, off, or the path of a file, such as ./";
  if (is_log_setting(word))
    return "the event log takes a destination, not a level or a format" + forms + typed;

  const bool has_directory = typed.contains('/') && !typed.contains("://");
  const char* mistake = has_directory ? nullptr : mistake_in_path(with_home(typed));
  return mistake == nullptr ? "" : mistake + forms + "events.log";
}

std::string log_destination_of(const std::string& typed) {
  const std::string word = lower_case(typed);
  if (word.empty() || means_off(word)) return "";
  if (word == "stderr" || means_on(word)) return "stderr";
  if (word == "syslog") return "syslog";
  if (word == "stdout") return "/dev/stdout";
  std::error_code ignored;
  return std::filesystem::absolute(with_home(typed), ignored).string();
}

}  // namespace dqlite::codec
