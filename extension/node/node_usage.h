// Counts the users of a node in this process, such as connections, and tells when the node is not needed.
//
// Only a private node (NodeSettings::is_private) can be unused. Any thread, after the node has started.
#pragma once

#include <atomic>
#include <functional>

namespace dqlite::extension {

class LocalNode;

class NodeUsage {
 public:
  // `node` owns this object and `has_guests`, which also finds the guests that are not connected.
  NodeUsage(LocalNode& node, const std::function<bool()>& has_guests)
      : node_(node), has_guests_(has_guests) {}

  // The last user of a private node without guests waits until the node creates no more files, because the application may
  // remove the directory next.
  void add_user();
  void remove_user() noexcept;

  // True for a private node without users and guests.
  [[nodiscard]] bool is_unused() const;
  // True if the node is private and has no guests, and a stop would have nothing to write or to report.
  [[nodiscard]] bool is_idle() const;

 private:
  LocalNode& node_;
  const std::function<bool()>& has_guests_;
  std::atomic<int> users_{0};
};

}  // namespace dqlite::extension
