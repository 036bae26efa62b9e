// Learns from inotify which keys have changed. One thread.
#pragma once

#include <map>
#include <set>
#include <string>

#include "extension/programs/files/tree/tree.h"

namespace dqlite::launcher::files {

class ChangeWatch {
 public:
  using Divert = std::function<bool(const std::string& key, uint32_t mask)>;

  static Result<ChangeWatch> open(const Tree& tree);

  // It is readable while events are queued.
  [[nodiscard]] int descriptor() const { return events_.get(); }
  // Watches all directories below `prefix`, and visits them. Replaces `visitor.directory`.
  Status watch(const std::string& prefix, Tree::Visitor visitor);
  // Watches one directory of another walk. It is a Tree::VisitDirectory.
  Status add_watch(const std::string& prefix, const Descriptor& directory);
  // Makes `drain` pass the first write to a mounted file to its `divert`.
  Status watch_first_write(const std::string& key);
  // Takes each file before it is read. One with several hard links gets a watch of its own, because a directory reports only the writes
  // through its own names.
  Status watch_hard_link(const std::string& key, const FileInfo& file);
  // Returns the other keys of the files that have got such a watch since the previous call. Lists all directories if there may be any.
  std::set<std::string> find_other_names();
  // Adds all changes that have happened so far. `divert` first gets each event, also of a key that is not tracked. If it returns
  // true, the event is no change.
  void drain(Changes& changes, const Divert& divert = {});

  // True if the file was written, and has not been closed since.
  [[nodiscard]] bool is_being_written(const std::string& key) const { return written_.contains(key); }
  // Returns the keys of all such files, and takes them for closed.
  std::set<std::string> take_written() { return std::exchange(written_, {}); }
  // True if such a file was first written after the previous call.
  bool take_new_writer() { return !std::exchange(newly_written_, {}).empty(); }
  // Passes the prefix and the birth of each watched directory.
  void list_directories(const std::function<void(const std::string&, const Birth&)>& take) const {
    for (const auto& [prefix, watch] : watches_) take(prefix, watch.birth);
  }
  [[nodiscard]] size_t watch_count() const { return watches_.size() + linked_files_.size(); }
  [[nodiscard]] size_t overflows() const { return overflows_; }

 private:
  struct Watch {
    int number = 0;
    Birth birth;
  };
  struct LinkedFile {
    std::set<std::string> keys;
    ino_t inode = 0;
    nlink_t link_count = 0;
    bool is_new = true;  // true if it may have further keys that no event will name
  };

  ChangeWatch(const Tree& tree, Descriptor events) : tree_(tree), events_(std::move(events)) {}

  void remove_watches(const std::string& prefix);
  void forget_hard_link(const std::string& key);
  void handle_overflow(Changes& changes);
  void handle_event(const std::string& key, uint32_t mask, bool is_diverted, Changes& changes);

  const Tree& tree_;
  Descriptor events_;
  std::map<std::string, Watch> watches_;    // by prefix
  std::map<int, std::string> prefixes_;     // by the number of the watch
  std::map<int, std::string> files_;        // likewise: the keys of mounted files
  std::map<int, LinkedFile> linked_files_;  // likewise
  std::map<std::string, int> linked_keys_;  // by key: the number of the watch
  std::set<int> unsettled_;  // the numbers of the linked files that are new, or have lost a key
  std::set<std::string> written_;
  std::set<std::string> newly_written_;
  size_t overflows_ = 0;
};

}  // namespace dqlite::launcher::files
