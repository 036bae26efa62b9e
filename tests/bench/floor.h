// Measures the lower bound of a replicated commit: one synced write, and two round trips on the loopback.
#pragma once

#include <string>

namespace dqlite::bench {

// Returns the median of many runs, in microseconds. Each run writes `size_bytes` into a zero-filled file in
// `directory` and syncs it, then sends as many bytes over TCP to another thread and back, twice.
double measure_floor(const std::string& directory, int size_bytes);

}  // namespace dqlite::bench
