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
constexpr uint32_t kFileEvents = IN_MODIFY | IN_ATTRIB | IN_CLOSE_WRITE;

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

// If the path leads to another file by now, an event is queued that makes the caller watch it again. IN_MASK_ADD keeps the events of a
// directory that has taken the name.
Status ChangeWatch::watch_hard_link(const std::string& key, const FileInfo& file) {
  // A writer may keep a file open while it is made read-only, or while the name that it has opened is deleted.
  const bool has_other_writer =
      S_ISREG(file.st_mode) && is_being_written(key) && (file.st_nlink > 1 || linked_keys_.contains(key));
  forget_hard_link(key);
  if (!is_writable_hard_link(file) && !has_other_writer) return Status::ok();

  const std::string path = tree_.path_of(key);
  const int number =
      ::inotify_add_watch(events_.get(), path.c_str(), kFileEvents | IN_MASK_ADD | IN_DONT_FOLLOW);
  if (number < 0 && errno == ENOSPC) return watch_limit_reached();
  if (number < 0 && (errno == EACCES || errno == ENOENT || errno == ENOTDIR || errno == ELOOP))
    return Status::ok();
  if (number < 0) return failed_to("watch", path);

  LinkedFile& linked = linked_files_[number];
  linked.keys.insert(key);
  linked.inode = file.st_ino;
  linked.link_count = file.st_nlink;
  linked_keys_[key] = number;
  unsettled_.insert(number);
  return Status::ok();
}

// The watch stays until `find_other_names`, so that a renamed file causes no search.
void ChangeWatch::forget_hard_link(const std::string& key) {
  const auto known = linked_keys_.extract(key);
  if (known.empty()) return;

  linked_files_.at(known.mapped()).keys.erase(key);
  unsettled_.insert(known.mapped());
}

std::set<std::string> ChangeWatch::find_other_names() {
  std::set<ino_t> inodes;
  for (const int number : std::exchange(unsettled_, {})) {
    LinkedFile& linked = linked_files_.at(number);
    if (std::exchange(linked.is_new, false) && linked.keys.size() < linked.link_count)
      inodes.insert(linked.inode);
    if (!linked.keys.empty()) continue;

    if (!prefixes_.contains(number)) ::inotify_rm_watch(events_.get(), number);
    linked_files_.erase(number);
  }
  if (inodes.empty()) return {};

  // A link causes no event for the names that the file has had before. A directory that cannot be listed has moved, or is held back.
  std::set<std::string> keys;
  for (const auto& [prefix, watch] : watches_) {
    for (const ListedName& each : names_within(tree_.open_directory(prefix))) {
      if (each.is_directory || !inodes.contains(each.inode)) continue;

      const std::string key = prefix + each.name;
      if (!linked_keys_.contains(key) && tree_.is_tracked_file(key)) keys.insert(key);
    }
  }
  return keys;
}

void ChangeWatch::remove_watches(const std::string& prefix) {
  for (const std::string& key : keys_below(linked_keys_, prefix)) forget_hard_link(key);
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

      if (const auto linked = linked_files_.find(event->wd);
          linked != linked_files_.end() && event->len == 0 && (event->mask & kFileEvents) != 0 &&
          (event->mask & IN_ISDIR) == 0) {
        for (const std::string& key : linked->second.keys)
          handle_event(key, event->mask, divert && divert(key, event->mask), changes);
      }

      const auto prefix = prefixes_.find(event->wd);
      if (prefix == prefixes_.end()) continue;

      // The parent reports the same for all other directories.
      const bool is_root = prefix->second == tree_.selection().root_of(prefix->second)->prefix;
      if (is_root && (event->mask & (IN_DELETE_SELF | IN_MOVE_SELF | IN_UNMOUNT)) != 0)
        changes.trees.insert(prefix->second);
      if (event->len == 0) continue;

      const std::string key = prefix->second + event->name;
      if ((event->mask & kFileEvents) == 0) forget_hard_link(key);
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
