// One history: a branch of a cluster, after the branches of the clusters from which it descends. Each of those ends at the
// entry from which the next cluster has started. Pure functions.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "extension/archive/listing.h"

namespace dqlite::extension::archive {

// An entry of a line. The start of a branch comes after the tip of the branch before it, and has the same state.
struct Place {
  size_t branch = 0;
  raft::Index index = 0;
  // NOLINTNEXTLINE(modernize-use-nullptr): clang-tidy 14 takes the 0 in the generated comparison for a pointer
  auto operator<=>(const Place&) const = default;
};

class Line {
 public:
  // A piece or a head.
  struct Item {
    Object object;
    Place last;  // the last entry that it has on this line
    [[nodiscard]] Place previous() const { return {last.branch, object.previous.index}; }
  };

  // `branches` is not empty, and has the oldest first.
  explicit Line(std::vector<Branch> branches);

  [[nodiscard]] const std::vector<Branch>& branches() const { return branches_; }
  // These two are in the order of the branches, and within a branch in its own.
  [[nodiscard]] const std::vector<Item>& pieces() const { return pieces_; }
  [[nodiscard]] const std::vector<Item>& heads() const { return heads_; }
  [[nodiscard]] ListedObject listed(const Item& item) const {
    return {branches_[item.last.branch].cluster(), item.object};
  }

  [[nodiscard]] Place end() const { return {branches_.size() - 1, branches_.back().tip().index}; }
  [[nodiscard]] Position tip() const { return position_at(end()); }
  // `place` must be on the line.
  [[nodiscard]] Position position_at(Place place) const;
  // Returns the position without its term.
  [[nodiscard]] std::string text_at(Place place) const;
  // Returns the number of this cluster's branch.
  [[nodiscard]] std::optional<size_t> branch_of(const raft::ClusterId& cluster) const;
  [[nodiscard]] bool contains(const Position& position) const;

  // As those of Branch.
  [[nodiscard]] UtcTime first_time() const { return first_time_; }
  [[nodiscard]] UtcTime last_time() const { return last_time_; }

 private:
  std::vector<Branch> branches_;
  std::vector<Item> pieces_;
  std::vector<Item> heads_;
  UtcTime first_time_ = UtcTime::max();
  UtcTime last_time_;
};

}  // namespace dqlite::extension::archive
