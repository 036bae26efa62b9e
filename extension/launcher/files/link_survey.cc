#include "extension/launcher/files/link_survey.h"

namespace dqlite::launcher::files {

void LinkSurvey::note_symbolic_link(const std::string& key) {
  const LinkTarget target = target_of_link(tree_, key);
  if (!target.exists) dangling_.insert(key);
  if (!target.outside_directory.empty()) outside_[key] = target.outside_directory;
}

void LinkSurvey::forget_symbolic_link(const std::string& key) {
  dangling_.erase(key);
  outside_.erase(key);
}

void LinkSurvey::note_write(const std::string& key, const FileInfo& file) {
  if (file.st_nlink > 1) hard_linked_.insert(key);
}

// Targets that exist are not examined again, because they may be on a network file system that hangs.
void LinkSurvey::review() {
  for (const std::string& key : std::exchange(dangling_, {})) note_symbolic_link(key);

  std::erase_if(hard_linked_, [this](const std::string& key) {
    const std::optional<Tree::Found> found = tree_.find(key);
    return !found || !S_ISREG(found->info.st_mode) || found->info.st_nlink == 1;
  });
}

void LinkSurvey::add_to(UnprotectedList& list) const {
  for (const auto& [key, target] : outside_) list.add(tree_, key, Cause::kOutsideLink, target);
  for (const std::string& key : hard_linked_) list.add(tree_, key, Cause::kHardLink);
}

}  // namespace dqlite::launcher::files
