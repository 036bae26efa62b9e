#include "extension/launcher/files/decisions.h"

#include <set>

namespace dqlite::launcher::files {

Disposal dispose_of(const LocalVersion& local, std::optional<uint64_t> stored,
                    std::optional<uint64_t> applied) {
  using Type = LocalVersion::Type;
  if (local.type == Type::kMissing) return Disposal::kNone;
  if (local.type == Type::kSpecial) return stored ? Disposal::kMoveAside : Disposal::kNone;
  if (!local.digest) return Disposal::kMoveAside;

  if (local.digest == stored) return local.has_conflicting_link ? Disposal::kDelete : Disposal::kKeep;
  if (local.type == Type::kDirectory) return Disposal::kRemoveIfEmpty;
  return local.digest == applied ? Disposal::kDelete : Disposal::kMoveAside;
}

Source choose_source(const Offers& offers, uint64_t own_member) {
  std::set<uint64_t> contents;
  for (const auto& [member, digest] : offers) {
    if (digest != kEmptyOffer) contents.insert(digest);
  }

  if (contents.size() > 1) return Source::kConflict;
  if (contents.empty()) return Source::kThisMachine;

  const auto own = offers.find(own_member);
  return own != offers.end() && own->second != kEmptyOffer ? Source::kThisMachine : Source::kOtherMachine;
}

}  // namespace dqlite::launcher::files
