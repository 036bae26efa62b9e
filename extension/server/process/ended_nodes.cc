#include "extension/server/process/ended_nodes.h"

namespace dqlite::extension {
namespace {

// A program that returns to its directories in turn is recognized if it has at most so many.
constexpr size_t kRememberedDirectories = 1024;

}  // namespace

std::optional<uint64_t> EndedNodes::stopped_instance(const std::string& directory) const {
  const auto found = stopped_.find(directory);
  if (found == stopped_.end()) return std::nullopt;
  return found->second;
}

void EndedNodes::note_idle_end(const std::string& directory) {
  idle_.push_back(directory);
  if (idle_.size() > kRememberedDirectories) idle_.pop_front();
}

bool EndedNodes::had_database(const std::string& directory, const std::string& name) const {
  const auto found = databases_.find(directory);
  return found != databases_.end() && found->second.contains(name);
}

void EndedNodes::note_restart(const std::string& directory) {
  databases_.erase(directory);
  if (std::erase(idle_, directory) != 0) restarts_++;
}

}  // namespace dqlite::extension
