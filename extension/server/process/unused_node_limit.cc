#include "extension/server/process/unused_node_limit.h"

#include <sys/resource.h>
#include <sys/stat.h>

#include <algorithm>
#include <cerrno>

#include "codec/base/io/descriptor_table.h"
#include "codec/base/io/posix_io.h"
#include "codec/base/system/memory_budget.h"
#include "raft/net/libuv_calls.h"

namespace dqlite::extension {
namespace {

// The resources of one unused node.
constexpr uint64_t kUnusedNodeDescriptors = 15;
constexpr uint64_t kUnusedNodeThreads = 8;
constexpr uint64_t kUnusedNodeMemoryBytes = 1 << 20;
constexpr uint64_t kUnusedNodeAddressBytes = 70 << 20;

// The timers of this many idle nodes take less than half of a core. With more, a test suite that leaves thousands of directories
// behind would slow down.
constexpr uint64_t kMostUnusedNodes = 256;
// A shared libuv has up to six low descriptors for each node. This many nodes leave most numbers below 1,024 to select().
constexpr uint64_t kMostNodesWithSharedLibuv = 64;
// The program must be able to open this many files, and a quarter of its limit, before the next sweep frees more.
constexpr uint64_t kFewestFreeDescriptors = 128;

uint64_t soft_limit_of(decltype(RLIMIT_NOFILE) resource) {
  rlimit limit{};
  if (::getrlimit(resource, &limit) != 0 || limit.rlim_cur == RLIM_INFINITY) return UINT64_MAX;
  return limit.rlim_cur;
}

// Linux reports the number as the size of the directory from version 6.2 on.
std::optional<uint64_t> count_open_descriptors() {
  constexpr const char* kDescriptorDirectory = "/proc/self/fd";
  struct stat found {};
  if (::stat(kDescriptorDirectory, &found) == 0 && found.st_size > 0) return found.st_size;

  int error = 0;
  const size_t count = base::names_in(kDescriptorDirectory, error).size();
  if (error == EMFILE || error == ENFILE) return soft_limit_of(RLIMIT_NOFILE);
  if (error != 0) return std::nullopt;
  return count;
}

uint64_t nodes_within_descriptors(const ProcessResources& resources, size_t unused) {
  const uint64_t limit = resources.descriptor_limit;
  if (!resources.open_descriptors) return limit / 2 / kUnusedNodeDescriptors;

  const uint64_t open = *resources.open_descriptors;
  const uint64_t otherwise_open = open - std::min(open, unused * kUnusedNodeDescriptors);
  const uint64_t needed = otherwise_open + std::max(kFewestFreeDescriptors, limit / 4);
  return (limit - std::min(limit, needed)) / kUnusedNodeDescriptors;
}

// Further nodes would get the low numbers that the program needs for select().
uint64_t nodes_within_high_numbers(const ProcessResources& resources) {
  const uint64_t limit = resources.descriptor_limit;
  const uint64_t nodes = (limit - base::first_high_descriptor(limit)) / kUnusedNodeDescriptors;
  return resources.has_shared_libuv ? std::min(nodes, kMostNodesWithSharedLibuv) : nodes;
}

}  // namespace

ProcessResources read_process_resources() {
  return {.descriptor_limit = soft_limit_of(RLIMIT_NOFILE),
          .open_descriptors = count_open_descriptors(),
          .thread_limit = std::min(soft_limit_of(RLIMIT_NPROC), base::read_task_limit()),
          .memory_limit_bytes = base::memory_limit,
          .address_space_limit_bytes = std::min<uint64_t>(soft_limit_of(RLIMIT_AS), SIZE_MAX),
          .has_shared_libuv = !raft::has_own_libuv()};
}

size_t unused_node_limit(const ProcessResources& resources, size_t unused, size_t restarts) {
  // Other processes share the limits on threads and memory, such as the workers of a test suite.
  const uint64_t spare = std::min({kMostUnusedNodes, resources.thread_limit / 8 / kUnusedNodeThreads,
                                   resources.memory_limit_bytes / 8 / kUnusedNodeMemoryBytes,
                                   resources.address_space_limit_bytes / 4 / kUnusedNodeAddressBytes});

  // A restart shows that the program still needs its directories.
  const uint64_t wanted = std::max<uint64_t>(kFewestUnusedNodes, spare) + restarts;
  return std::max<uint64_t>(kFewestUnusedNodes, std::min({wanted, nodes_within_descriptors(resources, unused),
                                                          nodes_within_high_numbers(resources)}));
}

}  // namespace dqlite::extension
