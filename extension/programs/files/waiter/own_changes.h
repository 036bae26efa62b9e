// Takes the changes that only the last holder's disk has out of its Plan, so that they are published instead of being undone. One thread;
// calls block on the disk.
#pragma once

#include <string>
#include <vector>

#include "extension/programs/files/local/run_record.h"
#include "extension/programs/files/waiter/plan.h"

namespace dqlite::launcher::files {

// Removes the items at and below a key, and returns their keys.
std::vector<std::string> drop_tree(Plan& plan, const std::string& key);

// True if this machine still has the file that its run has marked, or if an edit after `stop` has replaced or removed it.
bool has_marked_file(const Tree& tree, const std::string& key, const codec::UnprotectedPath& mark,
                     const HeldFiles& held, const std::optional<CleanStop>& stop);

// Keeps the marked paths, and those of `held` that are still the same files and whose stored versions are unchanged. Called before the
// items are examined.
Status keep_held_files(Plan& plan, const Tree& tree, Store& store, const HeldFiles& held);
// Keeps the differences for which `is_edit` holds.
void keep_edits(Plan& plan, const Tree& tree, const CleanStop& stop, const HeldFiles& held);

}  // namespace dqlite::launcher::files
