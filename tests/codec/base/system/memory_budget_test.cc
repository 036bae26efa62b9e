// The memory limit of a machine or a cgroup, and the sizes of buffers under it.
#include "codec/base/system/memory_budget.h"

#include <filesystem>
#include <fstream>

#include "tests/lib/memory_limit.h"
#include "tests/lib/temporary_directory.h"

// CppUTest comes last, since it redefines `new`.
#include <CppUTest/TestHarness.h>

using namespace dqlite;

TEST_GROUP(MemoryBudget) {
  TemporaryDirectory root;

  void write(const std::string& name, const std::string& text) const {
    const std::filesystem::path path = root.path() + name;
    std::filesystem::create_directories(path.parent_path());
    std::ofstream(path) << text << "\n";
  }
  uint64_t limit() const {
    return base::read_memory_limit(root.path());
  }
};

TEST(MemoryBudget, missing_files_mean_no_limit) {
  CHECK_EQUAL(UINT64_MAX, limit());
}

TEST(MemoryBudget, the_lowest_limit_of_a_v2_group_and_its_ancestors_counts) {
  write("/proc/self/cgroup", "0::/app.slice/web.service");
  write("/sys/fs/cgroup/app.slice/web.service/memory.max", "max");
  write("/sys/fs/cgroup/other.slice/memory.max", "1000");
  CHECK_EQUAL(UINT64_MAX, limit());

  write("/sys/fs/cgroup/app.slice/memory.max", "5000");
  CHECK_EQUAL(5000, limit());

  write("/sys/fs/cgroup/app.slice/web.service/memory.high", "4000");
  CHECK_EQUAL(4000, limit());
}

TEST(MemoryBudget, the_limit_on_tasks_comes_from_a_v1_or_a_v2_group) {
  CHECK_EQUAL(UINT64_MAX, base::read_task_limit(root.path()));

  write("/proc/self/cgroup", "0::/app.slice/web.service");
  write("/sys/fs/cgroup/app.slice/web.service/pids.max", "max");
  write("/sys/fs/cgroup/app.slice/pids.max", "4915");
  CHECK_EQUAL(4915, base::read_task_limit(root.path()));

  write("/proc/self/cgroup", "4:pids:/docker/abc\n0::/");
  write("/sys/fs/cgroup/pids/pids.max", "2048");
  CHECK_EQUAL(2048, base::read_task_limit(root.path()));
}

TEST(MemoryBudget, a_v2_container_has_its_limit_at_the_root) {
  write("/proc/self/cgroup", "0::/");
  write("/sys/fs/cgroup/memory.max", "5000");
  CHECK_EQUAL(5000, limit());
}

TEST(MemoryBudget, a_v1_group_is_found_on_the_machine_and_in_a_container) {
  write("/proc/self/cgroup", "5:cpu,cpuacct:/other\n4:memory:/docker/abc\n0::/");
  write("/sys/fs/cgroup/memory/memory.limit_in_bytes", "5000");
  CHECK_EQUAL(5000, limit());

  write("/sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712");
  write("/sys/fs/cgroup/memory/docker/abc/memory.limit_in_bytes", "4000");
  CHECK_EQUAL(4000, limit());
}

TEST(MemoryBudget, a_v1_container_has_the_limit_of_an_ancestor_that_it_cannot_see) {
  write("/proc/self/cgroup", "4:memory:/pod/abc");
  write("/sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712");
  write("/sys/fs/cgroup/memory/memory.stat", "cache 1\nhierarchical_memory_limit 5000\ntotal_cache 2");
  CHECK_EQUAL(5000, limit());
}

TEST(MemoryBudget, the_memory_of_the_machine_counts_unless_a_cgroup_has_less) {
  write("/proc/meminfo", "MemTotal:         262144 kB\nMemFree:            1000 kB");
  CHECK_EQUAL(256 << 20, limit());

  write("/proc/self/cgroup", "0::/");
  write("/sys/fs/cgroup/memory.max", "2000000000");
  CHECK_EQUAL(256 << 20, limit());

  write("/sys/fs/cgroup/memory.max", "5000");
  CHECK_EQUAL(5000, limit());
}

TEST(MemoryBudget, an_invalid_size_of_the_machine_means_no_limit) {
  for (const char* text :
       {"MemFree: 1 kB", "MemTotal:", "MemTotal: 0 kB", "MemTotal: 18014398509481984 kB"}) {
    write("/proc/meminfo", text);
    CHECK_EQUAL(UINT64_MAX, limit());
  }
}

TEST(MemoryBudget, buffers_shrink_in_proportion_between_two_bounds) {
  const auto share_under = [](uint64_t bytes) {
    const MemoryLimit limited(bytes);
    return base::memory_share(1600);
  };
  CHECK_EQUAL(1600, share_under(UINT64_MAX));
  CHECK_EQUAL(1600, share_under(1 << 30));
  CHECK_EQUAL(200, share_under(128 << 20));
  CHECK_EQUAL(100, share_under(0));
}
