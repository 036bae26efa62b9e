// The values, mounts and process states that are read from /proc.
#include "codec/base/system/proc_files.h"

#include <fcntl.h>
#include <sys/prctl.h>
#include <unistd.h>

#include <algorithm>
#include <string>

// CppUTest comes last, since it redefines `new`.
#include <CppUTest/TestHarness.h>

using namespace dqlite;

TEST_GROUP(ProcFiles){};

TEST(ProcFiles, a_label_counts_only_at_the_beginning_of_a_line) {
  constexpr std::string_view kText = "PPid:\t1\nGroups:\t \nPid:\t20 3\nName:\ta b";
  CHECK(base::value_after(kText, "Pid:") == "20 3");
  CHECK(base::value_after(kText, "Name:") == "a b");
  CHECK(base::value_after(kText, "Groups:").empty());
  CHECK(base::value_after(kText, "Uid:").empty());
  CHECK(base::value_after("Uid:", "Uid:").empty());
}

TEST(ProcFiles, a_number_has_a_radix_and_may_be_missing) {
  CHECK(base::number_after("MemTotal:   64 kB\n", "MemTotal:") == 64U);
  CHECK(base::number_after("pos:\t0\nflags:\t02001\n", "flags:", 8) == 02001U);
  CHECK(base::number_after("12\n", "") == 12U);
  CHECK_FALSE(base::number_after("max\n", "").has_value());
  CHECK_FALSE(base::number_after("", "").has_value());
}

TEST(ProcFiles, the_name_of_a_process_does_not_shift_its_fields) {
  char name[16] = {};
  ::prctl(PR_GET_NAME, name);
  ::prctl(PR_SET_NAME, "a) T (b");
  const std::vector<std::string> fields = base::process_stat_fields("self");
  ::prctl(PR_SET_NAME, name);

  CHECK(fields.at(0) == "R");
  CHECK(base::process_stat_fields("0").empty());
}

TEST(ProcFiles, proc_is_a_mount_of_its_own) {
  CHECK(std::ranges::any_of(base::read_mounts(), [](const base::MountEntry& mount) {
    return mount.path == "/proc" && mount.type == "proc";
  }));

  const int root = ::open("/", O_PATH);
  const int proc = ::open("/proc", O_PATH);
  CHECK(base::mount_id_of(root).value() != base::mount_id_of(proc).value());
  ::close(root);
  ::close(proc);
  CHECK_FALSE(base::mount_id_of(-1).has_value());
}
