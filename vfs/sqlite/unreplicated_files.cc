#include "vfs/sqlite/unreplicated_files.h"

#include <sys/stat.h>
#include <sys/xattr.h>

#include <algorithm>
#include <array>
#include <climits>
#include <filesystem>
#include <map>
#include <string_view>
#include <utility>

#include "codec/base/io/node_names.h"
#include "codec/base/text/lists.h"
#include "codec/checksum.h"
#include "codec/command.h"
#include "codec/node/paged_databases.h"
#include "codec/options/settings.h"
#include "codec/page.h"
#include "vfs/file/file_header.h"
#include "vfs/file/move_aside.h"
#include "vfs/options/environment.h"
#include "vfs/options/open_request.h"
#include "vfs/replica/stray_files.h"

namespace dqlite::vfs {
namespace {

// Each plain file has a note of its own, because any process may write one without a lock. The note contains the name.
constexpr std::string_view kPlainNotePrefix = "stays-plain-";
// Takes the place of the note before the node exists. Not every file system has attributes, and most copies lose them.
constexpr const char* kPlainAttribute = "user.dqlite.plain";

constexpr std::array kDatabaseEndings = {".db", ".db3", ".sqlite", ".sqlite3", ".s3db"};
constexpr std::array<std::string_view, 9> kCopyExtensions = {"aside",  "changed", "part", "tmp",    "bak",
                                                             "backup", "old",     "orig", "corrupt"};
constexpr std::array kSkippedDirectoryEndings = {".part", "-litestream", "/.snapshot", "/.snapshots",
                                                 "/.zfs", "/.git",       "/lost+found"};

bool ends_with_any(std::string_view name, const auto& endings) {
  return std::ranges::any_of(endings, [name](const char* ending) { return name.ends_with(ending); });
}

bool is_named_like_database(const std::string& name) {
  return ends_with_any(codec::lower_case(name), kDatabaseEndings);
}

// True for app.db~, app.db.bak and app.db.aside-1, but not for acme.partners or acme.old.db.
bool is_named_like_copy(const std::string& name) {
  if (is_named_like_database(name)) return false;

  const std::string file = codec::lower_case(base::split_path(name).name);
  for (size_t dot = file.find('.'); dot != std::string::npos; dot = file.find('.', dot + 1)) {
    const size_t end = file.find_first_not_of("abcdefghijklmnopqrstuvwxyz", dot + 1);
    if (std::ranges::contains(kCopyExtensions, file.substr(dot + 1, end - dot - 1))) return true;
  }
  return file.ends_with('~');
}

std::string plain_note_path(const std::string& directory, const std::string& name) {
  const uint64_t hash = codec::checksum(Bytes(name.begin(), name.end()));
  return base::node_file_in(directory, "") + std::string(kPlainNotePrefix) + std::to_string(hash);
}

bool has_plain_note(const std::string& directory, const std::string& name) {
  if (::getxattr((directory + "/" + name).c_str(), kPlainAttribute, nullptr, 0) >= 0) return true;
  return posix_files().path_info(plain_note_path(directory, name)).is_ok();
}

uint64_t size_or_zero(const std::string& path) {
  const Result<FileInfo> info = posix_files().path_info(path);
  return info.is_ok() ? info->size_bytes : 0;
}

// Returns the size of the file with its -wal, or 0 if it has no data. `is_expected`: its name says that it is a database.
Result<uint64_t> size_of_data(const std::string& path, bool is_expected) {
  constexpr uint64_t kWalHeaderBytes = 32;
  const uint64_t size = size_or_zero(path);
  // The size rules out nearly all other files, such as uploads, without an open.
  if (size == 0 || (!is_expected && size % codec::kMinPageSize != 0)) return uint64_t{0};

  const uint64_t wal_size = size_or_zero(path + "-wal");
  if (wal_size > kWalHeaderBytes) return size + wal_size;

  const Result<bool> has_rows = has_schema_rows(posix_files(), path);
  if (!has_rows.is_ok() && is_expected) return size;
  if (has_rows.status().code() == Code::kCorrupt) return uint64_t{0};
  DQLITE_TRY(has_rows);
  return *has_rows || size_or_zero(path + "-journal") != 0 ? size : 0;
}

class FileSearch {
 public:
  FileSearch(const Selection& selection, IsRecorded is_recorded, Cancel must_end)
      : selection_(selection), is_recorded_(std::move(is_recorded)), must_end_(std::move(must_end)) {}

  std::vector<UnreplicatedFile> run() {
    for (const std::string& name : selection_.names) {
      if (!is_recorded_(name)) add_if_data(name, path_of(name), true);
      add_if_data(name, candidate_path(path_of(name)), true);
    }

    if (selection_.scope != Selection::Scope::kNames) prefixes_.emplace_back();
    while (!prefixes_.empty() && !must_end_()) {
      const std::string prefix = std::move(prefixes_.back());
      prefixes_.pop_back();
      search_directory(prefix);
    }

    std::vector<UnreplicatedFile> files;
    files.reserve(found_.size());
    for (auto& [name, file] : found_) files.push_back(std::move(file));
    return files;
  }

  [[nodiscard]] const std::vector<Status>& failures() const { return failures_; }

 private:
  void note_failure(const Status& failure, Reason reason = Reason::kNone) {
    if (failure.code() == Code::kNotFound) return;
    failures_.emplace_back(
        failure.code(),
        "cannot search for databases: " + failure.message() + "; correct that, and import again", reason);
  }

  [[nodiscard]] std::string path_of(const std::string& name) const {
    return selection_.directory + "/" + name;
  }

  void search_directory(const std::string& prefix) {
    const Result<std::vector<std::string>> entries = posix_files().list(path_of(prefix));
    if (!entries.is_ok()) return note_failure(entries.status(), Reason::kUnreadableDirectory);
    if (!prefix.empty() && std::ranges::contains(*entries, kNodeOnly)) return;

    for (const std::string& entry : *entries) {
      if (must_end_()) return;
      if (entry != kNodeOnly && !is_recorded_(prefix + entry)) examine(prefix + entry);
    }
  }

  void examine(const std::string& name) {
    const std::string path = path_of(name);
    const Result<uint32_t> mode = posix_files().mode_at(path);
    if (!mode.is_ok()) return note_failure(mode.status());

    const bool descends = selection_.scope == Selection::Scope::kSubdirectories;
    if (S_ISDIR(*mode) && descends && !ends_with_any(path, kSkippedDirectoryEndings))
      prefixes_.push_back(name + "/");
    if (S_ISLNK(*mode) && !is_named_like_copy(name)) examine_link(name);
    if (!S_ISREG(*mode) || ends_with_any(name, kSideFiles)) return;

    const std::string candidate_suffix = candidate_path("");
    if (name.ends_with(candidate_suffix)) {
      add_if_data(name.substr(0, name.size() - candidate_suffix.size()), path, true);
    } else if (!is_named_like_copy(name) && !has_plain_note(selection_.directory, name)) {
      add_if_data(name, path, is_named_like_database(name));
    }
  }

  // A link within the directory is only a second name, and the files of another node are replicated there.
  void examine_link(const std::string& name) {
    std::error_code failure;
    const std::string target = std::filesystem::canonical(path_of(name), failure);
    if (failure || (target + "/").starts_with(path_of("")) || has_plain_note(selection_.directory, name))
      return;

    bool has_data = is_plain_database(target);
    if (selection_.scope == Selection::Scope::kSubdirectories &&
        std::filesystem::is_directory(target, failure)) {
      const Result<std::vector<std::string>> entries = posix_files().list(target);
      has_data = entries.is_ok() && std::ranges::any_of(*entries, [&](const std::string& entry) {
                   return !must_end_() && is_plain_database(target + "/" + entry);
                 });
    }
    if (!has_data) return;

    failures_.emplace_back(Code::kRefused,
                           formatted("cannot import {}: it is a symbolic link to {}, outside the node's "
                                     "directory; put its target in its place, and import again",
                                     path_of(name), target));
  }

  static bool is_plain_database(const std::string& path) {
    std::error_code ignored;
    if (!std::filesystem::is_regular_file(path, ignored)) return false;

    const Result<uint64_t> size = size_of_data(path, false);
    return size.is_ok() && *size != 0 && !base::has_node(base::locate_database(path).directory);
  }

  void add_if_data(const std::string& name, const std::string& path, bool is_expected) {
    if (found_.contains(name) || paged_.contains(name)) return;

    const Result<uint64_t> size = size_of_data(path, is_expected);
    if (!size.is_ok()) return note_failure(size.status());
    if (*size != 0) found_[name] = {name, path, *size};
  }

  const Selection& selection_;
  const IsRecorded is_recorded_;
  const Cancel must_end_;
  const std::map<std::string, std::string> paged_ = codec::paged_databases(selection_.directory);
  std::vector<std::string> prefixes_;  // the directories that are still to be searched, such as "acme/"
  std::map<std::string, UnreplicatedFile> found_;
  std::vector<Status> failures_;
};

}  // namespace

IsRecorded read_stored_catalog(const std::string& directory) {
  const Result<std::vector<CatalogChange>> changes =
      CatalogFile(posix_files(), base::node_directory_in(directory)).read();
  std::map<uint64_t, std::string> names_by_id;  // the change that removes a database has no name
  if (changes.is_ok()) {
    for (const CatalogChange& change : *changes) names_by_id[change.database] = change.name;
  }

  std::set<std::string> names;
  for (const auto& [id, name] : names_by_id) names.insert(name);
  return [names = std::move(names)](const std::string& name) { return names.contains(name); };
}

Selection selection_of(const std::string& directory, const std::string& opened, bool has_subdirectories) {
  Selection selection{directory};
  if (codec::is_database_name(opened)) selection.names.insert(opened);

  const bool descends = has_subdirectories || base::includes_subdirectories(directory);
  if (!environment_names_databases()) {
    if (descends) selection.scope = Selection::Scope::kSubdirectories;
    return selection;
  }

  if (const std::filesystem::path named = named_database(); named.has_filename()) {
    const std::string name = base::locate_database(named).name;
    if (environment_names(directory + "/" + name)) selection.names.insert(name);
  } else if (environment_names(directory + "/any")) {
    const bool names_subdirectories = descends || environment_names(base::node_file_in(directory, "any"));
    selection.scope = names_subdirectories ? Selection::Scope::kSubdirectories : Selection::Scope::kDirectory;
  }
  return selection;
}

std::vector<UnreplicatedFile> find_unreplicated_files(const Selection& selection, IsRecorded is_recorded,
                                                      Deadline deadline, std::vector<Status>* failures,
                                                      const Cancel& is_cancelled) {
  if (!is_recorded) is_recorded = read_stored_catalog(selection.directory);

  FileSearch search(selection, std::move(is_recorded),
                    [&] { return Clock::now() >= deadline || is_cancelled(); });
  std::vector<UnreplicatedFile> files = search.run();
  if (failures != nullptr) *failures = search.failures();
  return files;
}

std::string unreplicated_text(const std::vector<UnreplicatedFile>& files) {
  constexpr size_t kMaxNames = 5;
  const std::string names = base::name_list(files, kMaxNames, &UnreplicatedFile::name);

  if (files.size() == 1) return "1 existing database is not replicated: " + names + "; to import it, run";
  return std::to_string(files.size()) + " existing databases are not replicated: " + names +
         "; to import them, run";
}

bool is_import_ordered(const std::string& directory) {
  return codec::means_on(codec::lower_case(environment_of(directory)["import"]));
}

void note_plain_file(const std::string& path) {
  const base::Path file = base::locate_database(path);
  const Result<std::shared_ptr<DataFile>> note =
      posix_files().create_new(plain_note_path(file.directory, file.name));
  if (note.status().code() == Code::kNotFound)
    (void)::setxattr(path.c_str(), kPlainAttribute, "1", 1, XATTR_CREATE);
  if (note.is_ok()) (void)(*note)->write(0, Bytes(file.name.begin(), file.name.end()));
}

void prune_plain_notes(const std::string& directory) {
  Files& files = posix_files();
  const std::string prefix = base::node_file_in(directory, "");
  const Result<std::vector<std::string>> entries = files.list(prefix);
  if (!entries.is_ok()) return;

  for (const std::string& entry : *entries) {
    if (!entry.starts_with(kPlainNotePrefix)) continue;
    const Result<Bytes> name = base::read_whole_file(files, prefix + entry, PATH_MAX);
    if (!name.is_ok()) continue;

    const Status found = files.path_info(directory + "/" + std::string(name->begin(), name->end())).status();
    if (found.code() == Code::kNotFound) (void)files.remove(prefix + entry);
  }
}

}  // namespace dqlite::vfs
