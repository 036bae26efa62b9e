#include "extension/server/process/node_entry.h"

#include <sys/stat.h>

#include <cerrno>

namespace dqlite::extension {
namespace {

template <typename Item>
Item* push_front(std::atomic<Item*>& first, std::unique_ptr<Item> owned) {
  Item* item = owned.release();
  item->next = first.load();
  while (!first.compare_exchange_weak(item->next, item)) {
  }
  return item;
}

template <typename Item, typename Predicate>
bool any_in(Item* item, Predicate holds) {
  while (item != nullptr && !holds(*item)) item = item->next;
  return item != nullptr;
}

template <typename Item>
void delete_all(Item* item) {
  while (item != nullptr) delete std::exchange(item, item->next);
}

// True also where the system cannot tell.
bool leads_to(const std::string& path, ino_t inode) {
  struct stat found {};
  return ::stat(path.c_str(), &found) == 0 ? found.st_ino == inode : errno != ENOENT;
}

}  // namespace

NodeEntry::~NodeEntry() {
  delete_all(watcher());
  delete_all(server());
}

NodeServer* NodeEntry::add(std::unique_ptr<NodeServer> server) {
  // The node does not learn when the uses of a former guest end, so it counts as used from now on.
  if (is_kept_ || has_uses()) server->usage().add_user();
  return push_front(servers_, std::move(server));
}

HostWatcher* NodeEntry::add(std::unique_ptr<HostWatcher> watcher) {
  return push_front(watchers_, std::move(watcher));
}

bool NodeEntry::is_guest() const {
  return watcher() != nullptr && watcher()->guest().successor() == nullptr;
}

vfs::NodeAccess* NodeEntry::access() const {
  if (is_guest()) return &watcher()->guest();
  return server() == nullptr ? nullptr : &server()->node().access();
}

bool NodeEntry::contains(const vfs::NodeAccess& access) const {
  return any_in(server(), [&](NodeServer& each) { return &each.node().access() == &access; }) ||
         any_in(watcher(), [&](HostWatcher& each) { return &each.guest() == &access; });
}

bool NodeEntry::has_left() const {
  return is_guest() ? watcher()->is_stopped() : server() != nullptr && server()->node().shutdown().has_left();
}

bool NodeEntry::has_guests() const {
  return server() != nullptr && server()->node().lease_server().guest_count() != 0;
}

void NodeEntry::identify_directory() {
  struct stat found {};
  opened_ = base::open_directory(node_directory());
  if (opened_ == nullptr || ::fstat(opened_->descriptor(), &found) != 0) return;
  inode_ = found.st_ino;
  parent_inode_ = base::inode_at(directory_);
  is_identified_ = true;
}

bool NodeEntry::is_in_place() const {
  return !is_identified_ || leads_to(node_directory(), inode_);
}

// Compares the inode, because the application may have closed the descriptor and reused its number [G43].
bool NodeEntry::is_deleted() const {
  struct stat found {};
  return is_identified_ && ::fstat(opened_->descriptor(), &found) == 0 && found.st_ino == inode_ &&
         found.st_nlink == 0 && !is_in_place();
}

bool NodeEntry::is_parent_replaced() const {
  return is_identified_ && !leads_to(directory_, parent_inode_);
}

void NodeEntry::set_serving(bool is_serving) {
  serving_ += is_serving ? 1 : -1;
}

void NodeEntry::keep() {
  if (!is_kept_.exchange(true) && server() != nullptr) server()->usage().add_user();
}

bool NodeEntry::may_idle() const {
  return !is_kept_ && !is_guest() && server() != nullptr && server()->node().settings().is_private();
}

void NodeEntry::retire() {
  is_retired_ = true;
  vfs::NodeAccess::announce_destruction();
}

bool NodeEntry::has_ended() const {
  return !any_in(watcher(), [](HostWatcher& each) { return !each.has_ended(); }) &&
         !any_in(server(), [](NodeServer& each) { return !each.has_ended(); });
}

std::shared_ptr<NodeEntry> NodeTable::current(const std::string& canonical_directory) {
  for (const std::shared_ptr<NodeEntry>& entry : entries) {
    if (!entry->is_retired() && entry->directory() == canonical_directory && entry->access() != nullptr)
      return entry;
  }
  return nullptr;
}

NodeUse::NodeUse(std::shared_ptr<NodeEntry> entry)
    : entry_(std::move(entry)), server_(entry_->is_guest() ? nullptr : entry_->server()) {
  entry_->uses_++;
  if (server_ != nullptr) server_->usage().add_user();
}

NodeUse::~NodeUse() {
  if (server_ != nullptr) server_->usage().remove_user();
  entry_->last_use_ = Clock::now();
  entry_->last_user_ = std::this_thread::get_id();
  entry_->uses_--;
}

}  // namespace dqlite::extension
