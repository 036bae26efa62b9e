#include "extension/programs/files/holder/link_survey.h"

#include <unistd.h>

namespace dqlite::launcher::files {

void LinkSurvey::note_symbolic_link(const std::string& key) {
  const LinkTarget target = target_of_link(tree_, key);
  forget_symbolic_link(key);
  if (!target.exists) dangling_.insert(key);
  if (target.is_missing_outside) dangling_outside_.insert(key);
  if (!target.outside_directory.empty()) outside_[key] = target.outside_directory;
}

void LinkSurvey::forget_symbolic_link(const std::string& key) {
  dangling_.erase(key);
  dangling_outside_.erase(key);
  outside_.erase(key);
}

void LinkSurvey::note_write(const std::string& key, const FileInfo& file) {
  if (file.st_nlink > 1) hard_linked_.insert(key);
}

void LinkSurvey::review() {
  for (const std::string& key : std::exchange(dangling_, {})) note_symbolic_link(key);

  std::erase_if(hard_linked_, [this](const std::string& key) {
    const std::optional<Tree::Found> found = tree_.find(key);
    return !found || !S_ISREG(found->info.st_mode) || found->info.st_nlink == 1;
  });
}

void LinkSurvey::poll() {
  for (const std::string& key : std::set(dangling_outside_)) {
    if (::access(tree_.path_of(key).c_str(), F_OK) == 0) note_symbolic_link(key);
  }
}

std::map<std::string, std::string> LinkSurvey::data_links() const {
  std::map<std::string, std::string> links = outside_;
  for (const auto& [key, target] : marked_) {
    if (dangling_outside_.contains(key)) links[key] = target;
  }
  std::erase_if(links, [](const auto& each) { return is_system_path(each.second); });
  return links;
}

std::set<std::string> LinkSurvey::other_hard_links() const {
  std::set<ino_t> inodes;
  for (const std::string& key : hard_linked_) {
    if (const std::optional<Tree::Found> found = tree_.find(key)) inodes.insert(found->info.st_ino);
  }
  if (inodes.empty()) return {};

  std::set<std::string> keys;
  const auto add = [&](const std::string& key) {
    const std::optional<Tree::Found> found = tree_.find(key);
    if (found && inodes.contains(found->info.st_ino)) keys.insert(key);
  };
  for (const Root& root : tree_.selection().roots()) (void)tree_.walk(root.prefix, {.key = add});
  return keys;
}

void LinkSurvey::add_to(UnprotectedList& list) const {
  for (const auto& [key, target] : outside_) list.add(tree_, key, Cause::kOutsideLink, target);
  for (const std::string& key : hard_linked_) list.add(tree_, key, Cause::kHardLink);
}

}  // namespace dqlite::launcher::files
