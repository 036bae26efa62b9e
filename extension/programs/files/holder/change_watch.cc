#include "extension/programs/files/holder/change_watch.h"

#include <sys/inotify.h>
#include <unistd.h>

#include <array>
#include <cerrno>

#include "extension/programs/files/local/watch_limit.h"

namespace dqlite::launcher::files {
namespace {

constexpr uint32_t kWatchedEvents = IN_MODIFY | IN_ATTRIB | IN_CLOSE_WRITE | IN_MOVED_FROM | IN_MOVED_TO |
                                    IN_CREATE | IN_DELETE | IN_DELETE_SELF | IN_MOVE_SELF | IN_ONLYDIR |
                                    IN_EXCL_UNLINK;

}  // namespace

Result<ChangeWatch> ChangeWatch::open(const Tree& tree) {
  DQLITE_TRY_VALUE(Descriptor events, open_inotify());
  return ChangeWatch(tree, std::move(events));
}

Status ChangeWatch::watch(const std::string& prefix, Tree::Visitor visitor) {
  visitor.directory = std::bind_front(&ChangeWatch::add_watch, this);
  return tree_.walk(prefix, visitor);
}

// If the path leads to another directory by now, an event is queued that makes the caller watch it again.
Status ChangeWatch::add_watch(const std::string& prefix, const Descriptor& directory) {
  begin_step();
  const std::string path = tree_.path_of(prefix);
  const int number = ::inotify_add_watch(events_.get(), path.c_str(), kWatchedEvents);
  if (number < 0 && errno == ENOSPC) return watch_limit_reached();
  if (number < 0 && (errno == ENOTDIR || errno == ELOOP)) errno = ENOENT;
  if (number < 0) return failed_to("watch", path);

  // One directory has one watch, so a link that has replaced this one must not take that of its target.
  const Birth birth = birth_of(directory.get());
  FileInfo named{};
  if (::stat(path.c_str(), &named) != 0 || named.st_ino != birth.inode)
    return {Code::kNotFound, path + " was replaced"};

  if (const auto former = prefixes_.find(number);
      former != prefixes_.end() && watches_[former->second].number == number)
    watches_.erase(former->second);
  watches_[prefix] = {number, birth};
  prefixes_[number] = prefix;
  return Status::ok();
}

// The directory of a mounted file gets none of its events. An unreadable file is outside the promise.
Status ChangeWatch::watch_first_write(const std::string& key) {
  const std::string path = tree_.path_of(key);
  const int number =
      ::inotify_add_watch(events_.get(), path.c_str(), IN_MODIFY | IN_ONESHOT | IN_DONT_FOLLOW);
  if (number < 0 && errno == ENOSPC) return watch_limit_reached();
  if (number < 0) return errno == EACCES ? Status::ok() : failed_to("watch", path);

  files_[number] = key;
  return Status::ok();
}

void ChangeWatch::remove_watches(const std::string& prefix) {
  for (auto each = watches_.lower_bound(prefix); each != watches_.end() && each->first.starts_with(prefix);) {
    ::inotify_rm_watch(events_.get(), each->second.number);
    prefixes_.erase(each->second.number);
    each = watches_.erase(each);
  }
  for (auto each = written_.lower_bound(prefix); each != written_.end() && each->starts_with(prefix);)
    each = written_.erase(each);
}

void ChangeWatch::drain(Changes& changes, const Divert& divert) {
  begin_step();
  alignas(inotify_event) std::array<char, 64 << 10> buffer;  // not initialized, because this runs often
  for (ssize_t size = 0; (size = ::read(events_.get(), buffer.data(), buffer.size())) > 0;) {
    for (ssize_t at = 0; at < size;) {
      const auto* event = reinterpret_cast<const inotify_event*>(&buffer[static_cast<size_t>(at)]);
      at += static_cast<ssize_t>(sizeof(inotify_event) + event->len);
      if ((event->mask & IN_Q_OVERFLOW) != 0) handle_overflow(changes);

      if (const auto file = files_.find(event->wd); file != files_.end() && divert)
        divert(file->second, event->mask);

      const auto prefix = prefixes_.find(event->wd);
      if (prefix == prefixes_.end()) continue;

      // The parent reports the same for all other directories.
      const bool is_root = prefix->second == tree_.selection().root_of(prefix->second)->prefix;
      if (is_root && (event->mask & (IN_DELETE_SELF | IN_MOVE_SELF | IN_UNMOUNT)) != 0)
        changes.trees.insert(prefix->second);
      if (event->len == 0) continue;

      const std::string key = prefix->second + event->name;
      handle_event(key, event->mask, divert && divert(key, event->mask), changes);
    }
  }
}

void ChangeWatch::handle_overflow(Changes& changes) {
  overflows_++;
  written_.clear();
  for (const Root& root : tree_.selection().roots()) changes.trees.insert(root.prefix);
}

void ChangeWatch::handle_event(const std::string& key, uint32_t mask, bool is_diverted, Changes& changes) {
  if ((mask & IN_ISDIR) != 0 && tree_.is_stored_empty(key)) changes.keys.insert(key);
  if ((mask & IN_ISDIR) != 0 ? !tree_.is_tracked(key) : !tree_.is_tracked_file(key)) return;

  if (!is_diverted) changes.keys.insert(key);
  if ((mask & IN_ISDIR) == 0) {
    if ((mask & IN_MODIFY) != 0 && written_.insert(key).second && !is_diverted) newly_written_.insert(key);
    if ((mask & (IN_MODIFY | IN_ATTRIB)) != 0) return;

    written_.erase(key);
    newly_written_.erase(key);
    return;
  }
  if ((mask & (IN_MODIFY | IN_ATTRIB)) != 0) return;

  // A directory may replace an empty one, so this applies to its new name too.
  remove_watches(key + "/");
  changes.trees.insert(key + "/");
}

}  // namespace dqlite::launcher::files
