// The words of `dqlite-run --unit`, which describe a service in the terms of systemd.service(5). Pure.
//
// Settings come first. Each command then follows a word with its setting's name, and with `-` if its failure is ignored:
//
//   Type=forking KillMode=mixed ExecStart= /usr/sbin/apachectl start ExecStop=- /usr/sbin/apachectl graceful-stop
//
// systemd has expanded the variables in these words, except for ${MAINPID}.
#pragma once

#include <chrono>
#include <csignal>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "codec/base/status.h"

namespace dqlite::launcher {

struct UnitDescription {
  enum class Type : uint8_t { kSimple, kForking, kNotify };

  struct Command {
    std::vector<std::string> words{};
    bool may_fail = false;
  };

  // From `Input=PATTERN` or `Input=-PATTERN`: files that systemd reads when it starts the unit.
  struct Input {
    std::string pattern;
    bool is_optional = false;
  };

  Type type = Type::kSimple;
  bool has_notify_access = false;  // true if the program gets NOTIFY_SOCKET whatever its type is
  bool preserves_runtime_directory = true;
  std::vector<Input> inputs{};
  std::vector<std::string> replicated_directories{};  // from `Files=DIR`; other inputs are ignored
  std::string pid_file{};
  int kill_signal = SIGTERM;
  bool signals_all_processes = true;  // true with KillMode=control-group
  std::optional<std::chrono::seconds> stop_timeout{};
  Command start{};
  std::vector<Command> start_post{};
  std::vector<Command> stop{};
};

// Returns kInvalid for a word that `dqlite-ctl setup` does not write.
Result<UnitDescription> read_unit_description(const std::vector<std::string>& words);
// Replaces ${MAINPID}. Without a main process, for which `process` is 0, a word that has nothing else is omitted.
std::vector<std::string> with_main_process(std::vector<std::string> words, int process);

}  // namespace dqlite::launcher
