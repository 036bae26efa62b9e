// What a process remembers of the nodes that it has ended, by their directories. Not thread-safe, and without I/O.
#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <set>
#include <string>

namespace dqlite::extension {

class EndedNodes {
 public:
  // --- nodes that dqlite_stop() has stopped ---
  void note_stop(const std::string& directory, uint64_t instance) { stopped_[directory] = instance; }
  void forget_stop(const std::string& directory) { stopped_.erase(directory); }
  // Returns the instance of the stopped node, if any. A new directory at that path has another.
  [[nodiscard]] std::optional<uint64_t> stopped_instance(const std::string& directory) const;

  // --- unused nodes ---
  void note_idle_end(const std::string& directory);
  // The plain path of such a database must still lead to the node.
  void note_database(const std::string& directory, const std::string& name) {
    databases_[directory].insert(name);
  }
  [[nodiscard]] bool had_database(const std::string& directory, const std::string& name) const;
  // Called when a node has started in a directory that had one before.
  void note_restart(const std::string& directory);
  // Returns how many nodes were opened again after they had been ended as idle.
  [[nodiscard]] size_t restarts() const { return restarts_; }

 private:
  std::map<std::string, uint64_t> stopped_;
  std::map<std::string, std::set<std::string>> databases_;
  std::deque<std::string> idle_;  // the newest last
  size_t restarts_ = 0;
};

}  // namespace dqlite::extension
