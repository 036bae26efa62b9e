// Decides which of the holder's symbolic links are marked, because they lead to data that is not stored. One thread; calls block on the disk.
#pragma once

#include <map>
#include <set>
#include <string>

#include "extension/programs/files/local/unprotected.h"

namespace dqlite::launcher::files {

class LinkSurvey {
 public:
  explicit LinkSurvey(const Tree& tree) : tree_(tree) {}

  // Takes a link that an earlier run has marked. It also stays marked while its target is missing, as on a disk that is not mounted.
  void note_marked_link(const std::string& key, const std::string& target);
  // `has_replaced_data` is true if the store has a file or directory with this key, which may have been moved behind the link.
  void note_symbolic_link(const std::string& key, bool has_replaced_data = false);
  void forget_symbolic_link(const std::string& key);
  // Examines the links again that dangle or lead outside.
  void review();
  // True while a write behind a link would mark it. Such a write causes no event, so only `poll` notices it.
  [[nodiscard]] bool needs_polling() const { return !polled_.empty(); }
  void poll();

  [[nodiscard]] bool leads_to_outside_directory(const std::string& key) const;
  // Returns, by key, the targets of the links that must be marked.
  [[nodiscard]] std::map<std::string, std::string> data_links() const;
  void add_to(UnprotectedList& list) const;

 private:
  [[nodiscard]] std::string text_of(const std::string& key) const;

  const Tree& tree_;
  const int64_t began_ns_ = file_clock_ns();
  std::map<std::string, LinkTarget> links_;  // by key: those that dangle or lead outside
  std::set<std::string> polled_;  // the keys of those that may lead to data, and are not marked yet
  // The targets that only this machine has. They are not kept by key, so that a mark follows the rename of its link.
  std::set<std::string> used_targets_;
  std::map<std::string, std::string> marked_before_;  // by the text of the link: the target
};

}  // namespace dqlite::launcher::files
