// Takes the changes that only the last holder's disk has, and those of an order, out of a Plan, so that they are published instead of being undone. One thread;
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
                     const HeldFiles& held, const std::optional<RunMarker>& stop);

// Keeps the marked paths, and those of `held` that are still the same files and whose stored versions are unchanged. Called before the
// items are examined.
Status keep_held_files(Plan& plan, const Tree& tree, Store& store, const HeldFiles& held);
// Keeps the differences for which `is_edit` holds. Returns false, and keeps none, unless `do_edits_count`.
[[nodiscard]] bool keep_edits(Plan& plan, const Tree& tree, const RunMarker& stop, const HeldFiles& held,
                              const Limits& limits);

// Makes a waiter leave the chosen files alone, and all that cannot be updated beside them.
void skip_chosen_files(Plan& plan, const Tree& tree, const ChosenFiles& chosen);
// Adds the stored versions that an order replaces to Plan::deleted_files. Called before the next function.
Status list_replaced_files(Plan& plan, Store& store, const ChosenFiles& chosen);
// Makes a takeover keep the chosen files. Returns the items that clear the way for `put_back`. They join the plan after `keep_edits`, because
// they are no edits.
std::map<std::string, Plan::Item> keep_chosen_files(Plan& plan, const ChosenFiles& chosen);

}  // namespace dqlite::launcher::files
