#include "extension/programs/run/unit/unit_inputs.h"

#include <fcntl.h>
#include <glob.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <thread>

#include "codec/base/io/node_files.h"
#include "codec/base/io/posix_io.h"
#include "codec/base/io/small_file.h"
#include "codec/base/io/trusted_path.h"
#include "codec/checksum.h"
#include "codec/fields.h"
#include "codec/options/path_values.h"
#include "extension/programs/common/descriptor.h"
#include "extension/programs/common/unit_restart.h"
#include "extension/programs/run/messages.h"

namespace dqlite::launcher {
namespace {

// systemd reads no larger file of variables, and no larger credential. A file of StandardInput= may have any size.
constexpr size_t kMaxInputBytes = size_t{4} << 20;

// The path of a credential may contain the characters of a wildcard.
std::vector<std::string> input_matches(const std::string& pattern) {
  std::error_code ignored;
  if (std::filesystem::exists(pattern, ignored)) return {pattern};

  glob_t found{};
  if (::glob(pattern.c_str(), 0, nullptr, &found) != 0) return {};

  std::vector<std::string> paths(found.gl_pathv, found.gl_pathv + found.gl_pathc);
  ::globfree(&found);
  return paths;
}

// A credential may be a directory, whose files are then all loaded.
std::vector<std::string> input_files(const std::string& pattern) {
  namespace fs = std::filesystem;
  std::vector<std::string> files;
  for (const std::string& match : input_matches(pattern)) {
    std::error_code error;
    if (fs::exists(match, error)) files.push_back(match);

    for (fs::recursive_directory_iterator each(match, error), end; !error && each != end;
         each.increment(error))
      files.push_back(each->path());
  }
  return files;
}

// The content counts, because --files and editors also write a file again without changing it.
uint64_t input_digest(const std::string& path) {
  struct stat info {};
  if (::stat(path.c_str(), &info) != 0 || !S_ISREG(info.st_mode)) return 0;

  const base::FileContent content =
      base::read_small_file(path, {.most_bytes = kMaxInputBytes, .must_be_regular = true});
  if (content.error == 0) return codec::checksum(content.bytes);
  return codec::checksum(
      write_fields(int64_t{info.st_size}, int64_t{info.st_mtim.tv_sec}, int64_t{info.st_mtim.tv_nsec}));
}

}  // namespace

UnitInputs::UnitInputs(const UnitDescription& unit, std::string note_path)
    : inputs_(unit.inputs),
      directories_(unit.replicated_directories),
      note_path_(std::move(note_path)),
      started_at_(Clock::now()),
      first_(read_state()),
      restarted_for_(base::read_note(note_path_)) {
  if (!restarted_for_.empty()) base::remove_file(note_path_);
}

std::string UnitInputs::State::text() const {
  uint64_t sum = 0;
  for (const auto& [path, digest] : digests) sum = codec::checksum(write_fields(path, digest), sum);
  return std::to_string(sum);
}

// A link counts if it is replicated itself, or if its target is.
bool UnitInputs::is_replicated(const std::string& path) const {
  const std::filesystem::path typed(path);
  const std::string names[] = {path, codec::without_links(typed.parent_path()) / typed.filename(),
                               codec::without_links(typed)};

  for (const std::filesystem::path directory : directories_) {
    const std::string prefixes[] = {directory / "", codec::without_links(directory) / ""};
    for (const std::string& prefix : prefixes) {
      if (std::ranges::any_of(names, [&](const std::string& name) { return name.starts_with(prefix); }))
        return true;
    }
  }
  return false;
}

UnitInputs::State UnitInputs::read_state() const {
  State state;
  for (const UnitDescription::Input& input : inputs_) {
    for (const std::string& path : input_files(input.pattern)) {
      if (!input.is_optional) state.required.insert(input.pattern);
      if (is_replicated(path)) state.digests[path] = input_digest(path);
    }
  }
  return state;
}

UnitInputs::Change UnitInputs::find_change() const {
  const State now = read_state();
  std::vector<std::pair<std::string, uint64_t>> differences;
  std::ranges::set_symmetric_difference(first_.digests, now.digests, std::back_inserter(differences));
  if (differences.empty()) return {};

  // The unit would fail, and then no launcher would bring the file back.
  const std::string& path = differences.front().first;
  for (const std::string& pattern : first_.required) {
    if (!now.required.contains(pattern))
      return {path, "the unit cannot start without " + pattern + "; restore that file"};
  }

  // The restart for exactly these files has not read them, so each further one would end in the same way.
  if (now.text() == restarted_for_)
    return {path,
            "each start of the unit overwrites that file, as ExecStartPre= may; add --files-exclude for it"};
  return {path};
}

bool UnitInputs::needs_restart() const {
  const Change change = find_change();
  return !change.path.empty() && change.obstacle.empty();
}

bool UnitInputs::announce_restart() const {
  const Change change = find_change();
  if (change.path.empty()) return false;

  if (!change.obstacle.empty()) {
    print_warning("the program keeps the earlier values of " + change.path + ": " + change.obstacle);
    return false;
  }
  print_problem(LOG_NOTICE, change.path + " has changed, so systemd restarts the unit to read it");
  return true;
}

void UnitInputs::exit_for_restart() const {
  // Without the note, only a unit that overwrites its own input suffers, so a failure must not prevent the restart.
  const std::string text = read_state().text();
  if (const Descriptor note(base::create_node_file(note_path_, O_WRONLY)); note.is_open())
    (void)base::write_at(note.get(), 0, Bytes(text.begin(), text.end()));

  std::this_thread::sleep_until(started_at_ + kUnitRestartInterval);
  ::_exit(kUnitRestartStatus);
}

}  // namespace dqlite::launcher
