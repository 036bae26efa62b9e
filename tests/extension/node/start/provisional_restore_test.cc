// The undo of a provisional restore, with a plan that the facts do not allow.
#include "extension/node/start/provisional_restore.h"

#include <filesystem>
#include <fstream>

#include "tests/extension/fixture.h"
#include "tests/lib/temporary_directory.h"

namespace dqlite::extension {

TEST_GROUP(ProvisionalRestore) {
  TemporaryDirectory directory{TemporaryDirectory::Place::kMemory};
  const vfs::NodePaths paths{directory.path(), directory.path() + "/dqlite-node"};
  const std::string database = paths.directory + "/app.db";

  void setup() override {
    std::filesystem::create_directory(paths.node_directory);
    for (const char* name : {"/provisional", "/identity", "/state-0"})
      std::ofstream(paths.node_directory + name) << "content";
    std::ofstream(database) << "rows";
  }
  Status undo(const StartFacts& facts, StartPlan::Undo how) {
    const VerifiedFile file{{1, "app.db"}, *vfs::posix_files().path_info(database)};
    return undo_restore(paths, facts, {.undo = how}, {file});
  }
  void check_refused(const StartFacts& facts, StartPlan::Undo how) {
    CHECK_HAS("internal check failed", undo(facts, how).message());
    CHECK(std::filesystem::exists(database));
    for (const char* name : {"/provisional", "/identity", "/state-0"})
      CHECK(std::filesystem::exists(paths.node_directory + name));
  }
};

TEST(ProvisionalRestore, a_node_that_was_used_is_not_undone) {
  for (const StartFacts::Provisional used :
       {StartFacts::Provisional::kNone, StartFacts::Provisional::kUsed}) {
    const StartFacts facts{.provisional = used, .restorable = StartFacts::Restorable::kYes};
    check_refused(facts, StartPlan::Undo::kKeepFiles);
    check_refused(facts, StartPlan::Undo::kDeleteFiles);
  }
}

TEST(ProvisionalRestore, files_are_deleted_only_if_the_archive_is_known_to_have_them) {
  StartFacts facts{.provisional = StartFacts::Provisional::kUnused};
  check_refused(facts, StartPlan::Undo::kDeleteFiles);
  for (const StartFacts::Restorable restorable :
       {StartFacts::Restorable::kUnknown, StartFacts::Restorable::kNo}) {
    facts.restorable = restorable;
    check_refused(facts, StartPlan::Undo::kDeleteFiles);
    check_refused(facts, StartPlan::Undo::kReuseFiles);
  }

  facts.restorable = StartFacts::Restorable::kYes;
  CHECK_SUCCEEDS(undo(facts, StartPlan::Undo::kDeleteFiles));
  CHECK_FALSE(std::filesystem::exists(database));
  CHECK(std::filesystem::is_empty(paths.node_directory));
}

}  // namespace dqlite::extension
