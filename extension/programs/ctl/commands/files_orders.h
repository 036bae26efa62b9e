// The orders for the files of `dqlite-run --files`, and the refusal to copy stored files that are known to be stale.
#pragma once

#include <functional>
#include <string>

#include "extension/programs/ctl/subcommand.h"
#include "extension/programs/files/store/store.h"

namespace dqlite::ctl {

// Returns nothing if the cluster has no store yet. The target must be local.
Result<std::optional<launcher::files::SqlDatabase>> open_local_store(Target& target, const std::string& lock);
// True if this machine's launcher has last found that it has the changes of all marked paths.
bool is_marked_machine(const std::string& directory, const std::string& lock);

// Carries out `files choose` without a path. The target must be local.
Status choose_files(const Invocation& invocation, const std::string& lock);
// Carries out `files accept-loss`. The target must be local.
Status accept_losses(const Invocation& invocation, const std::string& lock);

// Fails if a key for which `is_copied` holds has a mark. The message ends with `remedy`.
Status check_not_stale(launcher::files::Store& store,
                       const std::function<bool(const std::string& key)>& is_copied,
                       const std::string& remedy);
// Fails if a store in a directory that `backup --all` has written has a mark.
Status check_backup_not_stale(const std::string& directory);

}  // namespace dqlite::ctl
