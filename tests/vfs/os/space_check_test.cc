#include "vfs/os/space_check.h"

#include "tests/lib/fault_file_system.h"
#include "tests/vfs/fixture.h"
#include "tests/vfs/forwarding_files.h"

namespace dqlite::vfs::test {

TEST_GROUP(SpaceCheck){static bool allows_after_failure(uint64_t needed, uint64_t free){SpaceCheck check;
const SpaceEstimate first(1000, uint64_t{100});
CHECK(check.allows(first));
check.note_failure(first);
return check.allows({needed, free});
}  // namespace dqlite::vfs::test
}
;

TEST(SpaceCheck, a_retry_needs_a_better_chance_than_the_failed_attempt) {
  CHECK_FALSE(allows_after_failure(1000, 100));
  CHECK_FALSE(allows_after_failure(990, 110));
  CHECK(allows_after_failure(1000, 200));
  CHECK(allows_after_failure(500, 100));
  CHECK(allows_after_failure(1000, 1000));
}

TEST(SpaceCheck, a_checkpoint_that_does_not_fit_names_the_amount_and_writes_only_one_journal) {
  struct JournalCounter : ForwardingFiles {
    using ForwardingFiles::ForwardingFiles;
    Result<std::shared_ptr<DataFile>> open(const std::string& path, bool create) override {
      if (create && path.ends_with("-journal")) journals++;
      return ForwardingFiles::open(path, create);
    }
    std::atomic<int> journals{0};
  };
  const TemporaryDirectory directory;
  FaultDisk disk;
  FaultFiles below(disk);
  JournalCounter files(below);
  TestNode node(directory.path(), {}, {}, files);
  Sql(node).run("CREATE TABLE t AS SELECT randomblob(2500000) AS x");
  const auto checkpoint = [&] { return node.database().checkpoint(UINT32_MAX, Deadline::max()).status(); };

  disk.set_space(disk.used() + (1 << 20));
  for (int attempt = 0; attempt < 3; attempt++)
    STRCMP_CONTAINS("app.db needs 3 MB; free at least 2 MB", checkpoint().message().c_str());
  LONGS_EQUAL(1, files.journals);

  disk.set_space(disk.used() + (3 << 20));
  CHECK(checkpoint().is_ok());
}

}  // namespace dqlite::vfs::test
