// Lets a round read a growing file up to the size that it had at the round's moment, so that further growth does not void the round. One
// thread; calls block on the disk.
//
// inotify reports no offsets. So a file counts as having only grown if it is larger than at its last read, and still has the content of
// that read. Of a large file, most reads compare only both ends of that content.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>

#include "codec/base/clock.h"
#include "extension/programs/files/tree/tree.h"

namespace dqlite::launcher::files {

class OpenFiles {
 public:
  struct Settings {
    uint64_t min_bytes = 0;  // smaller files must hold still
    uint64_t large_bytes =
        0;  // smaller files are always compared whole, and are forgotten at each publication
    int whole_read_spacing = 0;
  };

  // `queued` has the keys that the next round will read.
  OpenFiles(const Tree& tree, const std::set<std::string>& queued) : tree_(tree), queued_(queued) {}

  void note_event(const std::string& key, uint32_t mask);
  // Called when what was read is discarded, or events were lost.
  void forget(const std::string& key) { files_.erase(key); }
  void forget_all() { files_.clear(); }
  // Called after each publication.
  void forget_closed(const std::function<bool(const std::string& key)>& is_open);
  // Returns the keys whose last read has skipped chunks, and whose whole read is due.
  std::set<std::string> take_unverified(Deadline now);

  [[nodiscard]] bool is_empty() const { return files_.empty(); }
  void begin_round(const Settings& settings);
  // Takes the sizes of the queued files that have been read before. Returns false if there are none.
  bool take_sizes();
  [[nodiscard]] bool has_size(const std::string& key) const { return at(key).at_moment.has_value(); }
  // Returns how many of those files have had an event since then.
  [[nodiscard]] size_t written_count() const;

  // Returns how many chunks of `last`, the content of the previous read, need not be read again. If the file has only grown, sets `info`
  // to its status at the moment. A database must always hold still.
  size_t begin_read(const std::string& key, const Descriptor& file, FileInfo& info, const Entry& last,
                    const std::function<bool()>& is_database);
  // `end` is the offset at which the read has ended. Returns true if the file has changes that were not read.
  bool end_read(const std::string& key, const Descriptor& file, const Entry& last, uint64_t end);

  // These three describe the read of the current round.
  [[nodiscard]] bool has_only_grown(const std::string& key) const { return at(key).has_only_grown; }
  [[nodiscard]] bool is_large(const std::string& key) const { return at(key).is_large; }
  [[nodiscard]] bool is_first_read(const std::string& key) const { return at(key).is_first_read; }
  // Returns the key under which a large file was read before a rename, or `key`.
  [[nodiscard]] std::string former_key(const std::string& key, const FileInfo& info) const;

 private:
  struct File {
    ino_t inode = 0;
    bool is_large = false;
    bool is_first_read = false;
    bool has_skipped_chunks = false;  // true if the last read has compared only the ends
    Deadline whole_read_at{};
    // These three apply to the current round.
    std::optional<FileInfo> at_moment{};
    bool is_written = false;  // true if it has had an event since `at_moment`
    bool has_only_grown = false;
  };

  [[nodiscard]] const File& at(const std::string& key) const;

  const Tree& tree_;
  const std::set<std::string>& queued_;
  Settings settings_;
  std::map<std::string, File> files_;  // by key
};

}  // namespace dqlite::launcher::files
