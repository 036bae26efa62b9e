#include "extension/programs/run/required_choices.h"

#include <algorithm>

#include "codec/base/io/small_file.h"
#include "codec/base/text/lists.h"
#include "codec/base/text/quoting.h"
#include "codec/cluster_lock.h"
#include "extension/programs/common/command_line.h"

namespace dqlite::launcher {
namespace {

// Returns the service in whose control group this process runs, or a placeholder.
std::string own_service() {
  const std::string groups = base::read_text_file("/proc/self/cgroup").value_or("");
  for (const std::string& line : base::parts_of(groups, "\n")) {
    if (line.ends_with(".service")) return base::shell_word(line.substr(line.rfind('/') + 1));
  }
  return "SERVICE";
}

// Returns the typed command with `choice`, which replaces the earlier options of --forward if it has that option.
std::string command_with(const Options& options, const std::string& choice) {
  if (options.unit) return "sudo dqlite-ctl setup " + own_service() + " " + choice;

  const bool replaces_forward = choice.contains("--forward");
  std::string command = "dqlite-run " + choice;
  bool is_dropped = false;
  for (const std::string& word : options.typed_options) {
    if (word.starts_with("--")) is_dropped = replaces_forward && word.starts_with("--forward");
    if (!is_dropped) command += " " + shown_word(word);
  }
  for (const std::string& word : options.program) command += " " + shown_word(word);
  return command;
}

}  // namespace

Status check_required_choices(const Options& options) {
  if (!options.single) return Status::ok();

  const SingleOptions& single = *options.single;
  const bool has_mapped_ports =
      !single.forward.empty() && std::ranges::all_of(single.forward, &ForwardRule::is_mapped);
  const bool has_forward_choice = has_mapped_ports || single.is_forward_off;
  const std::string origin = options.unit ? ", which the drop-in of an earlier setup lacks" : "";

  if (single.name == codec::kDefaultLockName && single.files.empty() && !single.is_files_off) {
    const std::string replicate =
        has_forward_choice ? "--files DIR" : "--files DIR --forward PORT:PROGRAM_PORT";
    return {Code::kInvalid,
            formatted("--single requires --files DIR or --files off{}: a failover loses the uploads, "
                      "settings and other databases that are not replicated; to replicate their directory, "
                      "run: {}; if the program keeps everything in its database, run: {}",
                      origin, command_with(options, replicate), command_with(options, "--files off"))};
  }
  if (single.files.empty() || has_forward_choice) return Status::ok();

  return {Code::kInvalid,
          formatted("--files DIR requires --forward PORT:PROGRAM_PORT or --forward off{}: only responses "
                    "through --forward with two ports wait for the files, so a failover can lose an upload "
                    "that was answered otherwise; to make responses wait, run: {}; if the program has no "
                    "port, or only its COMMITs need to wait, run: {}",
                    origin, command_with(options, "--forward PORT:PROGRAM_PORT"),
                    command_with(options, "--forward off"))};
}

}  // namespace dqlite::launcher
