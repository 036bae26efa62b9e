// Raises Linux's limits of inotify, because `--files` needs a watch for each directory. No limit is ever lowered. Calls block.
#pragma once

#include <string>

#include "extension/programs/ctl/setup/record/unit_texts.h"

namespace dqlite::ctl {

// Each limit is a file in this directory. Tests name another one.
inline constexpr const char* kInotifyDirectory = "/proc/sys/fs/inotify";

// Returns the content of Setup::sysctl_path, which raises the limits at each boot.
std::string inotify_limits_text(const Setup& setup, const std::string& directory = kInotifyDirectory);
// Raises them now. Returns a note with the remedy if that is not possible, as in a container, and otherwise an empty text.
std::string raise_inotify_limits(const std::string& directory = kInotifyDirectory);

}  // namespace dqlite::ctl
