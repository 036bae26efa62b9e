// Translates between the IDs of this machine's users and groups and the texts that the store has for them. One thread.
//
// Hosts give one name different IDs, so the name counts. But a container's entry point may change a user, as for PUID, and does that on
// a waiting machine only after the files are in place. So a text has one of three forms:
//
//   app        a name
//   1000       an ID that has no name, or to which the entry point has moved a name
//   app:1000   a name that the entry point has added; its ID counts only where neither is known
#pragma once

#include <cstdint>
#include <string>

#include "codec/bytes.h"

namespace dqlite::launcher::files {

enum class OwnerKind : uint8_t { kUser, kGroup };

inline constexpr uint32_t kUnknownOwner = UINT32_MAX;

// These two remember their answers.
std::string owner_text(OwnerKind kind, uint32_t id);
// Returns kUnknownOwner if the text stands for nobody on this machine.
uint32_t owner_id(OwnerKind kind, const std::string& text);
void forget_owners();

// Called by the holder before its program starts. Later changes of /etc/passwd and /etc/group count as the entry point's. A restarted
// container still has the changes of earlier runs, so `record` is the last result of `record_changed_owners` on this machine.
void watch_owners(ByteView record);
Bytes record_changed_owners();

}  // namespace dqlite::launcher::files
