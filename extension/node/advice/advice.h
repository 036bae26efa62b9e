// What an operator is told about a node: one condition, with its remedy. extension/node/health/advisor.h decides which there are.
//
// The command is kept apart from the text, because its options depend on where it is read. dqlite-ctl includes this file,
// too, so it must not depend on the node.
#pragma once

#include <string>

#include "codec/base/text/quoting.h"

namespace dqlite::extension {

struct Advice {
  // If there is a command, the text ends with "run".
  std::string text;
  // The arguments of dqlite-ctl as a shell takes them, without the options that choose a node. Empty if there is no command.
  std::string command{};
  // True if the command must run on the machine of the node that advises it. Any member can run the others.
  bool is_local = false;
  // False for a condition that is normal, or that has a row of its own in dqlite_status. It is not part of `warning`.
  bool is_warning = true;
  bool is_about_other_member = false;
  // True if the condition also occurs for a few seconds while members start or restart.
  bool may_be_transient = false;
  // True if `dqlite-ctl status` must fail even if all members are ready.
  bool is_failure = false;
  // The lock whose switchover would leave the files that `text` names behind on this machine. Otherwise empty.
  std::string left_by_lock{};
  // True if that happens only if the program is killed.
  bool is_stored_at_exit = false;
  // The lock whose successor would lack some files if this machine were lost now. On a waiting machine, and unless `left_by_lock` is set:
  // the lock whose program would not work here. Otherwise empty.
  std::string lost_with_lock{};
};

// The way in which the reader of an advice reaches a node.
struct CommandContext {
  std::string options;  // those that choose the node; empty if a variable of the environment does
  std::string
      machine{};  // the address of the node on whose machine the options work; empty if they work for the reader
  std::string program = "dqlite-ctl";
};

// Returns the context that works on the machine of the node in `directory`.
inline CommandContext context_on_machine(const std::string& address, const std::string& directory) {
  return {"--database " + base::shell_word(directory), address};
}

// Returns a command that can be pasted into a shell.
inline std::string command_line(const std::string& arguments, const CommandContext& context) {
  return context.program + " " + arguments + (context.options.empty() ? "" : " " + context.options);
}

// Returns the part of `advice_text` that precedes the command.
inline std::string advice_lead(const Advice& advice, const CommandContext& context) {
  if (advice.command.empty()) return advice.text;
  return advice.text + (context.machine.empty() ? "" : " on " + context.machine) + ":";
}

inline std::string advice_text(const Advice& advice, const CommandContext& context) {
  return advice_lead(advice, context) +
         (advice.command.empty() ? "" : " " + command_line(advice.command, context));
}

}  // namespace dqlite::extension
