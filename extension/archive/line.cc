#include "extension/archive/line.h"

#include <algorithm>
#include <utility>

#include "extension/client/log_position.h"

namespace dqlite::extension::archive {

Line::Line(std::vector<Branch> branches) : branches_(std::move(branches)) {
  for (size_t i = 0; i < branches_.size(); i++) {
    const Branch& branch = branches_[i];
    for (const Object& piece : branch.pieces()) pieces_.push_back({piece, {i, branch.last_in(piece)}});
    for (const Object& head : branch.heads()) heads_.push_back({head, {i, head.last.index}});
  }
  for (const Branch& branch : branches_) {
    if (heads_.empty() || !branch.heads().empty()) first_time_ = std::min(first_time_, branch.first_time());
  }
  last_time_ = first_time_;
  for (const Item& piece : pieces_) last_time_ = std::max(last_time_, piece.object.time);
}

Position Line::position_at(Place place) const {
  const Branch& branch = branches_[place.branch];
  return {branch.cluster(), branch.entry_at(place.index).value_or(branch.tip())};
}

std::string Line::text_at(Place place) const {
  return position_text(branches_[place.branch].cluster(), place.index);
}

std::optional<size_t> Line::branch_of(const raft::ClusterId& cluster) const {
  const auto found = std::ranges::find(branches_, cluster, &Branch::cluster);
  return found != branches_.end() ? std::optional<size_t>(found - branches_.begin()) : std::nullopt;
}

bool Line::contains(const Position& position) const {
  const std::optional<size_t> branch = branch_of(position.cluster);
  return branch && branches_[*branch].contains(position.entry);
}

}  // namespace dqlite::extension::archive
