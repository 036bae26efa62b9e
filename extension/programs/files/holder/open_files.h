// Decides how the holder reads a large file that is open for writing, and is not stored page by page. One thread; calls block on the disk.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <string>

#include "extension/programs/files/tree/directory.h"

namespace dqlite::launcher::files {

class OpenFiles {
 public:
  // Returns true if the file has writers, and all of them can only append.
  using IsOnlyAppended = std::function<bool(const FileInfo&)>;
  // Returns the content that the file had last, without attributes.
  using LastContent = std::function<Result<Entry>()>;

  void set_append_test(IsOnlyAppended test) { is_only_appended_ = std::move(test); }

  // Returns true for a file that changes in place, or is a log. Others may be uploads, which are not read before they are complete.
  Result<bool> is_read_at_each_change(const std::string& key, const Place& place,
                                      const LastContent& last_content);
  // Returns true if `is_read_at_each_change` has returned true, and the file has not been closed since.
  [[nodiscard]] bool is_read(const std::string& key) const;
  // Returns how many of the chunks that the file had last are unchanged because it is a log.
  size_t unchanged_chunks(const std::string& key, const Descriptor& file, const FileInfo& info,
                          const Entry& last);
  void note_read(const std::string& key);
  // Called when what was read is discarded.
  void note_unread(const std::string& key);
  // Called when the file is closed or replaced, or its events were lost.
  void forget(const std::string& key) { files_.erase(key); }
  void forget_all() { files_.clear(); }

 private:
  enum class Use : uint8_t { kUnknown, kInPlace, kLog };
  struct File {
    Use use = Use::kUnknown;
    off_t size = -1;  // these two are from the last call
    int64_t mtime_ns = 0;
    bool is_read_as_log = false;
  };

  IsOnlyAppended is_only_appended_ = [](const FileInfo&) { return false; };
  std::map<std::string, File> files_;  // by key
};

}  // namespace dqlite::launcher::files
