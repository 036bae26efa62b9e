#include "extension/programs/ctl/contact/location.h"

#include <algorithm>

#include "codec/base/io/database_path.h"
#include "codec/base/io/node_names.h"
#include "codec/base/io/posix_io.h"
#include "codec/base/io/trusted_path.h"
#include "codec/base/text/key_text.h"
#include "codec/base/text/lists.h"
#include "codec/base/text/quoting.h"
#include "codec/base/text/url_secrets.h"
#include "codec/node/separate_node.h"
#include "codec/options/path_values.h"
#include "extension/programs/common/node_place.h"
#include "extension/programs/ctl/setup/record/setup_files.h"
#include "extension/programs/ctl/terminal/wording.h"

namespace dqlite::ctl {
namespace {

using base::shell_word;

constexpr std::string_view kListSeparators = ", \t;";

bool is_present(const std::string& path) {
  std::error_code ignored;
  return std::filesystem::exists(path, ignored);
}

// Returns the path in a URI such as file:///var/lib/app/app.db?vfs=dqlite.
std::string path_in_uri(std::string uri) {
  uri = uri.substr(0, uri.find('?'));
  for (const std::string_view scheme : {"jdbc:", "sqlite3:", "sqlite:", "file:", "//"}) {
    if (uri.starts_with(scheme)) uri.erase(0, scheme.size());
  }
  return uri;
}

Result<Location> location_of_path(const std::string& typed) {
  if (looks_like_address(typed) && !is_present(typed.substr(0, typed.find('/'))))
    return Status(Code::kInvalid, formatted("'{}' is an address, not a path; did you mean --node {}?", typed,
                                            shell_word(typed)));
  const Result<std::string> absolute = codec::absolute_database_path(typed);
  if (const std::string path = path_in_uri(typed);
      !absolute && path != typed && codec::absolute_database_path(path))
    return Status(Code::kInvalid,
                  formatted("invalid --database '{}': it is a URI; did you mean --database {}?",
                            base::without_secrets(typed), shell_word(path)));
  DQLITE_TRY(absolute);
  DQLITE_TRY(base::check_links(*absolute));
  const std::filesystem::path path = codec::without_links(*absolute);
  // The node's own folder stands for the node.
  if (const size_t own = base::find_node_directory(path); own != std::string::npos)
    return Location{.directory = path.string().substr(0, std::max<size_t>(own, 1))};
  const base::Path found = base::locate_database(path);
  return Location{.directory = found.directory, .database = path.has_filename() ? found.name : ""};
}

// Returns the error for a value of `--node` that is something else than addresses.
Status check_addresses(const std::string& typed) {
  const std::string refusal = "'" + base::without_secrets(typed) + "' is not an address";
  if (const size_t key = typed.find("?tls="); key != std::string::npos)
    return {Code::kInvalid,
            formatted("{}: the key has an option of its own; did you mean --node {} --tls {}?", refusal,
                      shell_word(typed.substr(0, key)), shell_word(typed.substr(key + 5)))};
  const bool has_slash = typed.contains('/');
  if (typed.find_first_of("/.~") == 0 || base::has_node(typed) ||
      (has_slash ? base::has_node(base::split_path(typed).directory)
                 : typed.ends_with(".db") && !typed.starts_with("file:")))
    return {Code::kInvalid, refusal + ": it is a path; did you mean --database " + shell_word(typed) + "?"};
  if (typed.starts_with("file:"))
    return {Code::kInvalid,
            refusal + ": it is a URI; did you mean --database " + shell_word(path_in_uri(typed)) + "?"};
  if (!typed.contains("://")) return Status::ok();
  std::string plain;
  for (const std::string& item : base::parts_of(typed, kListSeparators)) {
    const std::string url = base::without_credentials(item);
    const std::string rest = !url.contains("://") ? url : url.substr(url.find("://") + 3);
    base::append_item(plain, rest.substr(0, rest.find_first_of("/?")), ",");
  }
  return {Code::kInvalid, refusal +
                              ": it is a URL, and the port must be that of --listen; did you mean --node " +
                              shell_word(plain) + "?"};
}

// The first slash ends the addresses, unless a comma follows it. The name may contain any character.
Result<Location> remote_location(const std::string& typed, const std::string& tls) {
  DQLITE_TRY(check_addresses(typed));
  size_t slash = typed.find('/');
  while (slash != std::string::npos && typed.substr(slash, 2) == "/,") slash = typed.find('/', slash + 1);
  Location location{.addresses = base::parts_of(typed.substr(0, slash), std::string(kListSeparators) + "/")};
  if (location.addresses.empty())
    return Status(Code::kInvalid, "'" + typed + "' is not an address; expected HOST:PORT or HOST:PORT/NAME");
  if (slash != std::string::npos)
    location.database = base::join(base::parts_of(typed.substr(slash), "/"), "/");
  const Result<std::string> key = tls.empty() ? std::string() : codec::key_path_of(tls);
  if (!key) return key.status().in("--tls");
  location.key = *key;
  location.is_tls_off = !tls.empty() && key->empty();
  return location;
}

std::string value_in(const std::map<std::string, std::string>& values, const std::string& name) {
  const auto found = values.find(name);
  return found == values.end() ? "" : found->second;
}

// Returns the location of `database`, which may be empty, on the node of --node-directory, its variable or a setup.
// Only the option overrides a node beside the database, because the variable may be meant for another service.
Result<Location> local_location(const std::string& database, const launcher::CommandLine& line,
                                const codec::Settings& variables) {
  DQLITE_TRY_VALUE(Location location, database.empty() ? Location{} : location_of_path(database));
  const bool is_option = line.values.contains("node_directory");
  if (!is_option && location.is_local() && base::has_node(location.directory)) return location;

  std::string typed = value_in(is_option ? line.values : variables, "node_directory");
  if (!is_option && typed.empty()) {
    const std::optional<Setup> setup = setup_of_directory(location.directory);
    if (!setup || !setup->options.has("node_directory")) return location;
    typed = setup->options.value("node_directory");
  }

  DQLITE_TRY_VALUE(const std::string directory, launcher::node_directory_path(typed));
  if (directory != location.directory) location.separate_database_directory = location.directory;
  location.directory = directory;
  return location;
}

// Returns the database of the service that `dqlite-ctl setup` has set up here, or an empty text if there is none.
Result<std::string> database_of_setup() {
  const std::vector<Setup> setups = installed_setups();
  if (setups.empty()) return std::string();
  if (setups.size() == 1) return setups.front().options.value("database");

  std::vector<std::string> options;
  options.reserve(setups.size());
  for (const Setup& setup : setups)
    options.push_back("--database " + shell_word(setup.options.value("database")));
  return Status(Code::kInvalid, "several services are set up on this machine; give " + listed(options, "or"));
}

// Returns the names of the directories in `parent` that have a node.
std::vector<std::string> nodes_in(const std::filesystem::path& parent) {
  std::vector<std::string> names = base::names_in(parent);
  std::erase_if(names, [&parent](const std::string& name) { return !base::has_node(parent / name); });
  std::ranges::sort(names);
  return names;
}

}  // namespace

std::string Location::options(const std::string& name) const {
  const std::string suffix = name.empty() ? "" : "/" + name;
  if (!separate_database_directory.empty()) {
    return "--node-directory " + shell_word(directory.string()) + " --database " +
           shell_word(separate_database_directory.string() + suffix);
  }
  if (is_local()) return "--database " + shell_word(directory.string() + suffix);
  if (addresses.empty()) return "";
  return "--node " + shell_word(addresses.front() + suffix) +
         (key.empty() || key == base::kKeyInVariable ? "" : " --tls " + shell_word(key));
}

bool looks_like_address(const std::string& word) {
  constexpr std::string_view kDecimal = "0123456789";
  const std::string first = word.substr(0, word.find_first_of(",/"));
  const size_t colon = first.rfind(':');
  if (colon != std::string::npos)
    return colon + 1 < first.size() && first.find_first_not_of(kDecimal, colon + 1) == std::string::npos;
  return std::ranges::count(first, '.') == 3 && first.find_first_not_of(".0123456789") == std::string::npos;
}

// The typed path may be a misspelled directory, a file in one, or the parent of the node's directory.
Status no_node_in(const Location& location) {
  const std::filesystem::path& directory = location.directory;
  if (!codec::check_no_separate_node(directory).is_ok()) {
    return {Code::kNotFound,
            "there is no node in " + directory.string() +
                ": the running dqlite-run has it elsewhere; add the --node-directory of that command"};
  }

  const std::vector<std::string> children = nodes_in(directory);
  const std::string child = location.database.empty() && children.size() == 1
                                ? children.front()
                                : mistyped_name(location.database, children);
  const std::string sibling = mistyped_name(directory.filename(), nodes_in(directory.parent_path()));
  std::string meant;
  if (!sibling.empty() && !is_present(directory))
    meant = Location{.directory = directory.parent_path() / sibling}.options(location.database);
  if (!child.empty()) meant = Location{.directory = directory / child}.options();
  return {Code::kNotFound, formatted("there is no node in {}: the directory {}{}", directory.string(),
                                     is_present(directory) ? "has no dqlite-node; " : "does not exist; ",
                                     meant.empty() ? "check the path, or start the application"
                                                   : "did you mean " + meant + "?")};
}

Result<Location> read_location(const launcher::CommandLine& line, const codec::Settings& variables) {
  for (const char* name : {"database", "node_directory"}) {
    if (line.values.contains(name) && line.values.contains("node"))
      return Status(Code::kInvalid,
                    launcher::option_text(name) + " and --node cannot be combined; give one of them");
  }

  const bool has_option = line.values.contains("database") || line.values.contains("node");
  const std::string database = value_in(has_option ? line.values : variables, "database");
  const std::string node = value_in(has_option ? line.values : variables, "node");
  if (!database.empty() || line.values.contains("node_directory"))
    return local_location(database, line, variables);
  if (!node.empty())
    return remote_location(node, value_in(line.values.contains("tls") ? line.values : variables, "tls"));

  if (!has_option && variables.contains("node_directory")) return local_location("", line, variables);

  DQLITE_TRY_VALUE(const std::string set_up, has_option ? std::string() : database_of_setup());
  if (!set_up.empty()) return local_location(set_up, line, variables);
  return Status(
      Code::kInvalid,
      "no node was specified; give --database FILE on a machine of the cluster, or --node HOST:PORT "
      "on any machine");
}

Result<Location> read_archive_location(const launcher::CommandLine& line, const codec::Settings& variables) {
  if (line.values.contains("node"))
    return Status(Code::kInvalid,
                  "reading the archive does not work with --node; give --archive or --database");
  std::string database = value_in(line.values.contains("database") ? line.values : variables, "database");
  const std::string archive = value_in(line.values.contains("archive") ? line.values : variables, "archive");
  const bool names_node =
      line.values.contains("node_directory") || (archive.empty() && variables.contains("node_directory"));
  if (database.empty() && archive.empty() && !names_node) {
    DQLITE_TRY_VALUE(database, database_of_setup());
  }
  Result<Location> location =
      database.empty() && !names_node ? Location{} : local_location(database, line, variables);
  if (!location) return location;
  // Without a node, only the archive can tell whether the folders are part of the name. `./` lets it decide.
  const std::filesystem::path typed = std::filesystem::path(codec::with_home(database)).lexically_normal();
  if (typed.is_relative() && typed.has_parent_path() && !location->database.empty() &&
      !base::has_node(location->directory))
    location->database = "./" + typed.string();
  if (line.values.contains("archive")) location->directory.clear();
  if (!codec::means_off(codec::lower_case(archive))) location->archive = archive;
  if (location->is_local() || !location->archive.empty()) return location;
  return Status(
      Code::kInvalid,
      "no archive was specified; give --database FILE on a machine of the cluster, or --archive LOCATION on any machine");
}

}  // namespace dqlite::ctl
