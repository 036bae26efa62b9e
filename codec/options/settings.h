// Reads settings as env files, YAML, Windows editors and people leave them. URI parameters, variables and the
// options of dqlite-run all pass through here, so that a value means the same in each. Any thread.
#pragma once

#include <map>
#include <string>
#include <string_view>

#include "codec/base/status.h"

namespace dqlite::codec {

// dqlite-run sets this variable for a program whose exit ends the node. It is no parameter. The value is the node's directory and a slash
// if the program may be killed all the same, because the launcher restarts it or it is a job. Otherwise the value is 1.
constexpr const char* kLauncherNodeSetting = "run_node";
// dqlite-run sets this variable in a helper process that uses the node briefly, and without most of the program's parameters.
constexpr const char* kLauncherHelperSetting = "run_helper";

std::string lower_case(std::string text);
// Removes blanks and line ends at both ends, and a UTF-8 byte-order mark at the beginning.
std::string_view trimmed(std::string_view text);
// Returns a trimmed value without one pair of quotes around it.
std::string clean_value(std::string_view text);
// Returns kInvalid, with the cause and the remedy, if a clean_value() is still surrounded by characters that are hardly meant as
// a part of it. The message does not repeat the value, which may be a secret.
Status check_stray_characters(std::string_view value);

// These three take a value in lower case.
bool means_on(std::string_view word);
bool means_off(std::string_view word);
// True if an address is meant to turn its parameter on or off, although it is a valid host name.
bool is_switch_word(std::string_view word);

// Replaces a leading `~` by the home directory, which Docker and systemd do not do. Without HOME it stays.
std::string with_home(const std::string& path);
// Returns the name in the environment: DQLITE_LISTEN for `listen`.
std::string variable_of(std::string_view name);

// Values by the name of the parameter in lower case: `listen` for DQLITE_LISTEN, `database` for DQLITE_DATABASE.
using Settings = std::map<std::string, std::string>;

// Returns what the variables DQLITE_* say. A name that is written as in the manual takes precedence over other spellings of it.
// An empty variable counts as none. DQLITE_ARCHIVE_KEY is the exception, because a secret that a deployment has failed to fill in
// must not turn encryption off.
Settings settings_in(const char* const* environment);
// Returns kInvalid if settings_in() would overlook or misread a variable. Each program and the library call it once at their start.
Status check_environment(const char* const* environment);

}  // namespace dqlite::codec
