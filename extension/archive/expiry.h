// Decides which objects are deleted, and in which order. After any prefix of that order, every listed base can be
// restored, and the archive has the same ends as before.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <vector>

#include "codec/base/threads/worker.h"
#include "extension/archive/lineage.h"

namespace dqlite::extension::archive {

// Because a clock may jump, no more bases are deleted for each one that is written. Bases that lie closer together than
// the newest ones are exempt, or those of a busy period would outlast `keep` by months.
constexpr size_t kMostBasesDeleted = 2;

struct Retention {
  Position own;         // a state that has just been restored
  UtcTime oldest_kept;  // objects up to this time are old
  size_t most_bases = kMostBasesDeleted;
  UtcTime now{};
};

// Returns nothing during a fork. A pure function of the lineage.
//
// Only these clusters expire: that of `own`, those that it descends from or has abandoned, and void ones. A line is in use if
// it is that of `own`, has a young object, was abandoned recently, or does not expire. Such a line retains its newest old
// base and all that follows. The two newest bases and all young objects are retained, too.
std::vector<ListedObject> expired_objects(const Lineage& lineage, const Retention& retention);

// Returns the objects of a history that does not expire: the cluster whose ID begins with `prefix`, and those that only it
// descends from. kRefused: the archive has no such history.
Result<std::vector<ListedObject>> objects_of_closed(const Lineage& lineage, const Position& own,
                                                    const std::string& prefix);

// These two delete results of `expired_objects` and of `objects_of_closed`, in their order. They first check all `objects`
// against the lineage, and delete nothing if one must stay.
Status remove_expired(Store& store, const Lineage& lineage, const Retention& retention,
                      std::span<const ListedObject> objects, const Cancel& is_cancelled);
Status remove_closed(Store& store, const Lineage& lineage, const Position& own,
                     std::span<const ListedObject> objects, const Cancel& is_cancelled);

}  // namespace dqlite::extension::archive
