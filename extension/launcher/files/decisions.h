// Decides what becomes of a local file, and which machine provides the first content. Pure.
#pragma once

#include <cstdint>
#include <map>
#include <optional>

namespace dqlite::launcher::files {

struct LocalVersion {
  enum class Type : uint8_t { kMissing, kFileOrLink, kDirectory, kSpecial };

  Type type = Type::kMissing;
  std::optional<uint64_t> digest{};  // unset if the file cannot be read
  // True if its attributes are not the stored ones, and it has another hard link, which a change of them would affect too.
  bool has_conflicting_link = false;
};

enum class Disposal : uint8_t {
  kNone,  // nothing is there, or it is not ours to touch
  kKeep,  // it has the stored content
  kDelete,
  kRemoveIfEmpty,
  kMoveAside,
};

// `stored` and `applied` are the digests of the store's present version, and of the stored version that this machine had last.
Disposal dispose_of(const LocalVersion& local, std::optional<uint64_t> stored,
                    std::optional<uint64_t> applied);

// By member: the digest of its directories, or kEmptyOffer.
using Offers = std::map<uint64_t, uint64_t>;
inline constexpr uint64_t kEmptyOffer = 0;

enum class Source : uint8_t { kThisMachine, kOtherMachine, kConflict };

// For a cluster in which no machine has brought the data or has run the program.
Source choose_source(const Offers& offers, uint64_t own_member);

}  // namespace dqlite::launcher::files
