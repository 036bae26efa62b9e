// What a node without a key remembers in `dqlite-node/parameters`. The node and `dqlite-ctl setup` both read it.
//
// The line `tls=off` says only that there is no key. It is no choice, because it is also stored if nobody has typed it.
#pragma once

namespace dqlite::codec {

// The name of the line, and its values. A node with a key has no such line.
inline constexpr const char* kWithoutKey = "without_key";
inline constexpr const char* kWithoutKeyByChoice = "chosen";  // the operator has given tls=off
inline constexpr const char* kWithoutKeyOnLoopback =
    "loopback";  // a start has found all addresses on loopback

// The value of `?tls=` with which dqlite-ctl says that its user has given neither a key nor `off`.
inline constexpr const char* kKeyNotGiven = "(not given)";

// Continues a remedy that ends in "with", for a member that has neither a key nor that choice.
inline constexpr const char* kStepForKeylessMember =
    "--tls off (tls=off in a URI) to stay without a key, or with --tls KEY --plaintext 1 to introduce a key one "
    "machine at a time; a key alone would cut this member off from the others";

}  // namespace dqlite::codec
