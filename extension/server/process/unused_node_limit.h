// Decides how many unused nodes a process keeps running (README.md). Other processes, such as dqlite-ctl, can use a directory
// only while its node runs, so the number is as high as the resources of the process allow. Any thread.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>

namespace dqlite::extension {

// This many unused nodes stay even if resources are short. With fewer, a program that opens a connection for each request would
// start them again.
constexpr size_t kFewestUnusedNodes = 3;

// A limit is UINT64_MAX if there is none.
struct ProcessResources {
  uint64_t descriptor_limit = UINT64_MAX;
  std::optional<uint64_t> open_descriptors{};  // unset without /proc
  uint64_t thread_limit = UINT64_MAX;
  uint64_t memory_limit_bytes = UINT64_MAX;
  uint64_t address_space_limit_bytes = UINT64_MAX;
  bool has_shared_libuv = false;  // true if the descriptors of libuv stay at low numbers
};

// Reads files in /proc and /sys.
ProcessResources read_process_resources();

// Returns how many of the `unused` running nodes may stay. `restarts` counts the nodes that were opened again after they had ended.
size_t unused_node_limit(const ProcessResources& resources, size_t unused, size_t restarts);

}  // namespace dqlite::extension
