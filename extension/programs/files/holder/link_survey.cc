#include "extension/programs/files/holder/link_survey.h"

#include <filesystem>
#include <vector>

namespace dqlite::launcher::files {

std::string LinkSurvey::text_of(const std::string& key) const {
  std::error_code ignored;
  return std::filesystem::read_symlink(tree_.path_of(key), ignored);
}

void LinkSurvey::note_marked_link(const std::string& key, const std::string& target) {
  marked_before_[text_of(key)] = target;
  used_targets_.insert(target);
}

void LinkSurvey::note_symbolic_link(const std::string& key, bool has_replaced_data) {
  using Kind = LinkTarget::Kind;
  LinkTarget target = target_of_link(tree_, key);

  // The path may have led through another link on the missing disk.
  if (target.kind == Kind::kMissing) {
    if (const auto marked = marked_before_.find(text_of(key)); marked != marked_before_.end())
      target.path = marked->second;
  }

  // The program may have written the file, and then made it read-only.
  const auto former = links_.find(key);
  if (polled_.contains(key) && former->second.kind == Kind::kFile && former->second.path == target.path)
    target.is_exempt = false;
  if (target.kind != Kind::kDirectory && used_targets_.contains(target.path)) target.is_exempt = false;
  forget_symbolic_link(key);

  if (target.may_have_data() && !used_targets_.contains(target.path)) {
    const bool is_moved = has_replaced_data && !target.is_dangling;
    if (is_moved || has_data_behind(tree_.path_of(key), target, began_ns_)) {
      used_targets_.insert(target.path);
    } else {
      polled_.insert(key);
    }
  }
  if (target.kind != Kind::kNone || target.is_dangling) links_[key] = std::move(target);
}

void LinkSurvey::forget_symbolic_link(const std::string& key) {
  links_.erase(key);
  polled_.erase(key);
}

void LinkSurvey::review() {
  for (const std::string& key : keys_below(links_, "")) note_symbolic_link(key);
}

void LinkSurvey::poll() {
  std::vector<std::string> changed;
  for (const std::string& key : polled_) {
    if (has_data_behind(tree_.path_of(key), links_.at(key), began_ns_)) changed.push_back(key);
  }
  for (const std::string& key : changed) note_symbolic_link(key);
}

bool LinkSurvey::leads_to_outside_directory(const std::string& key) const {
  const auto link = links_.find(key);
  return link != links_.end() && link->second.may_be_directory();
}

std::map<std::string, std::string> LinkSurvey::data_links() const {
  std::map<std::string, std::string> targets;
  for (const auto& [key, target] : links_) {
    if (target.may_have_data() && used_targets_.contains(target.path)) targets[key] = target.path;
  }
  return targets;
}

void LinkSurvey::add_to(UnprotectedList& list) const {
  for (const auto& [key, target] : links_) {
    const bool is_named = target.is_exempt ? target.may_be_directory() : used_targets_.contains(target.path);
    if (is_named) list.add(tree_, key, Cause::kOutsideLink, target.path);
  }
}

}  // namespace dqlite::launcher::files
