#include "extension/programs/files/local/shared_storage.h"

#include <sys/statvfs.h>
#include <unistd.h>

#include <cerrno>

#include "extension/programs/files/local/placement.h"
#include "extension/programs/files/tree/mounts.h"

namespace dqlite::launcher::files {
namespace {

std::string row_of(const RunId& run) {
  return std::to_string(run.epoch) + "/";
}

std::set<std::string> own_candidates(const Tree& tree) {
  std::set<std::string> prefixes;
  for (const Mount& mount : mounts_of(tree)) {
    if (mount.may_be_shared()) prefixes.insert(mount.prefix());
  }
  return prefixes;
}

// The store is untrusted input.
bool is_selected_directory(const Tree& tree, const std::string& prefix) {
  const Root* root = tree.selection().root_of(prefix);
  return root != nullptr && (prefix == root->prefix || tree.is_tracked(prefix.substr(0, prefix.size() - 1)));
}

Result<std::set<std::string>> probe_rows(Store& store, bool wants_prefixes) {
  std::set<std::string> rows;
  DQLITE_TRY(store.database().run("SELECT key FROM probe", {}, [&](const SqlRow& row) {
    if (row.text(0).ends_with('/') == wants_prefixes) rows.insert(row.text(0));
  }));
  return rows;
}

Status change_probe_rows(Store& store, const std::set<std::string>& removed,
                         const std::set<std::string>& added) {
  if (removed == added) return Status::ok();

  return store.database().write([&] {
    for (const std::string& key : removed)
      DQLITE_TRY(store.database().run("DELETE FROM probe WHERE key = ?", {key}));
    for (const std::string& key : added)
      DQLITE_TRY(store.database().run("REPLACE INTO probe VALUES(?)", {key}));
    return Status::ok();
  });
}

}  // namespace

Status list_own_mounts(const Tree& tree, Store& store, const RunId& run) {
  DQLITE_TRY_VALUE(const std::set<std::string> listed, probe_rows(store, true));
  std::set<std::string> rows = own_candidates(tree);
  rows.insert(row_of(run));
  for (const Mount& mount : mounts_of(tree)) {
    if (mount.is_selected_directory()) continue;

    struct statvfs disk {};
    if (::statvfs(tree.path_of(mount.key).c_str(), &disk) == 0 && (disk.f_flag & ST_RDONLY) != 0)
      rows.insert(mount.key + "//");
  }
  for (const auto& [key, mount] : tree.unstored_mounts()) rows.insert(key + "//");
  return change_probe_rows(store, listed, rows);
}

Result<std::set<std::string>> unstored_mounts_of_holder(Store& store) {
  std::set<std::string> prefixes;
  DQLITE_TRY_VALUE(const bool has_table, store.has_table("probe"));
  if (!has_table) return prefixes;

  DQLITE_TRY_VALUE(const std::set<std::string> rows, probe_rows(store, true));
  for (const std::string& row : rows) {
    if (row.ends_with("//")) prefixes.insert(row.substr(0, row.size() - 1));
  }
  return prefixes;
}

Status answer_probes(const Tree& tree, Store& store) {
  DQLITE_TRY_VALUE(const std::set<std::string> keys, probe_rows(store, false));
  for (const std::string& key : keys) {
    const std::string prefix = parent_prefix(key);
    if (!is_selected_directory(tree, prefix) || !key.starts_with(prefix + std::string(kTemporaryPrefix)))
      continue;
    if (const std::optional<Tree::Found> found = tree.find(key)) DQLITE_TRY(delete_file(found->place));
  }
  return change_probe_rows(store, keys, {});
}

SharingProbe::~SharingProbe() {
  for (const std::string& key : pending_) withdraw(key);
}

// A network file system may answer stat() from its cache, but not unlink().
bool SharingProbe::withdraw(const std::string& key) {
  const Result<Place> place = tree_.locate(key);
  return !place.is_ok() || ::unlinkat(place->parent.get(), place->name.c_str(), 0) == 0 || errno != ENOENT;
}

// A holder answers only after it has listed its run.
Result<std::set<std::string>> SharingProbe::candidates(const RunId& run) {
  DQLITE_TRY_VALUE(const bool has_table, store_.has_table("probe"));
  if (!has_table) return std::set<std::string>();

  DQLITE_TRY_VALUE(std::set<std::string> prefixes, probe_rows(store_, true));
  if (!prefixes.contains(row_of(run))) return std::set<std::string>();

  std::erase_if(prefixes,
                [this](const std::string& prefix) { return !is_selected_directory(tree_, prefix); });
  prefixes.merge(own_candidates(tree_));
  return prefixes;
}

// A directory in which this machine cannot create the file needs no protection from it.
Status SharingProbe::ask(const std::set<std::string>& prefixes) {
  for (const std::string& prefix : prefixes) {
    const Result<Place> within = tree_.locate(prefix + "probe");
    const Result<Place> place = within.is_ok() ? temporary_beside(*within) : within.status();
    if (place.is_ok() && create_private_file(*place).is_ok()) pending_.insert(prefix + place->name);
  }
  return change_probe_rows(store_, {}, pending_);
}

Result<bool> SharingProbe::advance(const RunId& run, const std::function<Result<bool>()>& has_run_ended) {
  if (pending_.empty()) {
    DQLITE_TRY_VALUE(const std::set<std::string> prefixes, candidates(run));
    if (prefixes.empty() || (run == run_ && prefixes == asked_)) return true;

    DQLITE_TRY_VALUE(const bool has_ended, has_run_ended());
    if (has_ended) return true;

    run_ = run;
    asked_ = prefixes;
    std::erase_if(shared_, [this](const std::string& prefix) { return !asked_.contains(prefix); });
    DQLITE_TRY(ask(prefixes));
    return pending_.empty();
  }

  DQLITE_TRY_VALUE(const std::set<std::string> unanswered, probe_rows(store_, false));
  const bool is_answered = !unanswered.contains(*pending_.begin());
  DQLITE_TRY_VALUE(const bool is_void, is_answered || run != run_ ? Result(run != run_) : has_run_ended());
  if (!is_answered && !is_void) return false;

  const std::set<std::string> keys = std::exchange(pending_, {});
  for (const std::string& key : keys) {
    if (!withdraw(key)) {
      shared_.insert(parent_prefix(key));
    } else if (!is_void) {
      shared_.erase(parent_prefix(key));
    }
  }
  if (!is_void) return true;

  asked_.clear();
  DQLITE_TRY(change_probe_rows(store_, keys, {}));
  return false;
}

}  // namespace dqlite::launcher::files
