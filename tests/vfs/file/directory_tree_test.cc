// Database files in subdirectories.
#include "vfs/file/directory_tree.h"

#include <filesystem>

#include "tests/lib/fault_file_system.h"
#include "tests/lib/temporary_directory.h"
#include "tests/vfs/database_image.h"
#include "vfs/file/database_file.h"

// CppUTest comes last, since it redefines `new`.
#include <CppUTest/TestHarness.h>

using namespace dqlite;
using namespace dqlite::vfs;

TEST_GROUP(DirectoryTree) {
  const Image nothing = random_image(0, 0);
  const Image image = random_image(6, 1);

  static CheckpointRecord tenant_record(const Image& content, uint64_t index) {
    CheckpointRecord record = record_of(content, index);
    record.name = "eu/acme/main.db";
    return record;
  }

  Result<std::unique_ptr<DatabaseFile>> open_tenant(DirectoryTree & tree, const std::string& directory) {
    const std::string node = directory + "/dqlite-node";
    if (auto known = DatabaseFile::open(tree, directory, node, 7); known.status().code() != Code::kNotFound)
      return known;
    DQLITE_TRY_VALUE(auto file,
                     DatabaseFile::open_unrecorded(tree, directory, node, "eu/acme/main.db", true));
    DQLITE_TRY(file->establish(tenant_record(nothing, kOldIndex)));
    return file;
  }

  Status fill(FaultDisk & disk) {
    FaultFiles files(disk);
    DirectoryTree tree(files, "/n1");
    DQLITE_TRY_VALUE(const auto file, open_tenant(tree, "/n1"));
    if (file->record().index == kNewIndex) return Status::ok();
    return file->checkpoint(tenant_record(image, kNewIndex), changed_pages(nothing, image), soon()).status();
  }
};

TEST(DirectoryTree,
     a_checkpoint_survives_a_power_failure_even_if_a_killed_process_has_created_the_subdirectories) {
  bool has_stopped = true;
  for (uint64_t call = 1; has_stopped; call++) {
    FaultDisk disk(call);
    CHECK_TRUE(FaultFiles(disk).sync_directory(kNode).is_ok());
    disk.crash_at(call);
    (void)fill(disk);
    has_stopped = disk.is_off();
    disk.kill();
    STRCMP_EQUAL("", fill(disk).message().c_str());
    disk.power_loss(FaultDisk::Survival::kNothing);
    CHECK_TRUE(disk.content_if_any("/n1/eu/acme/main.db") == file_of(image, kNewIndex));
  }
}

TEST(DirectoryTree,
     a_subdirectory_that_is_deleted_or_renamed_during_a_checkpoint_comes_back_and_leaves_no_hot_journal) {
  for (const bool is_renamed : {true, false}) {
    const dqlite::TemporaryDirectory directory;
    const std::string& root = directory.path();
    std::filesystem::create_directory(root + "/dqlite-node");
    DirectoryTree tree(posix_files(), root);
    const auto file = open_tenant(tree, root);
    CHECK_TRUE(file.is_ok());
    const auto disturb = [&] {
      std::filesystem::rename(root + "/eu", root + "/us");
      if (!is_renamed) std::filesystem::remove_all(root + "/us");
    };
    CHECK_TRUE(
        (*file)
            ->checkpoint(tenant_record(image, kNewIndex), changed_pages(nothing, image), soon(), disturb)
            .is_ok());
    CHECK_TRUE(!is_renamed || std::filesystem::is_empty(root + "/us/acme/main.db-journal"));
    CHECK_TRUE((*file)->ensure_path().is_ok());
    CHECK_TRUE(*base::read_whole_file(tree, root + "/eu/acme/main.db") == file_of(image, kNewIndex));
  }
}
