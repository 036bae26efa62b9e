// The holder's links through which the program can change data that is not stored. One thread; calls block on the disk.
#pragma once

#include <map>
#include <set>
#include <string>

#include "extension/programs/files/local/unprotected.h"

namespace dqlite::launcher::files {

class LinkSurvey {
 public:
  explicit LinkSurvey(const Tree& tree) : tree_(tree) {}

  // Takes a link that an earlier run has marked. It stays a data link while its target is missing, as on a disk that is not mounted.
  void note_marked_link(const std::string& key, const std::string& target) { marked_[key] = target; }
  void note_symbolic_link(const std::string& key);
  void forget_symbolic_link(const std::string& key);
  // Called for a file that was changed in place. inotify reports that for only one of its hard links.
  void note_write(const std::string& key, const FileInfo& file);
  // Notices new targets of dangling links, and files that have lost their other hard links.
  void review();
  // True while a link names a missing path outside the directories. Its creation causes no event, so only `poll` notices it.
  [[nodiscard]] bool needs_polling() const { return !dangling_outside_.empty(); }
  void poll();

  [[nodiscard]] bool leads_outside(const std::string& key) const { return outside_.contains(key); }
  // Returns, by key, the targets of the links to outside directories that may have the program's data.
  [[nodiscard]] std::map<std::string, std::string> data_links() const;
  // Returns all keys of the files that `note_write` has found to have several. Scans the directories if there is such a file.
  [[nodiscard]] std::set<std::string> other_hard_links() const;
  void add_to(UnprotectedList& list) const;

 private:
  const Tree& tree_;
  std::set<std::string> dangling_;
  std::set<std::string> dangling_outside_;
  std::map<std::string, std::string> outside_;  // by key: the target
  std::map<std::string, std::string> marked_;   // likewise
  std::set<std::string> hard_linked_;
};

}  // namespace dqlite::launcher::files
