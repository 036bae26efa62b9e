#include "extension/archive/store/object_store.h"

#include <CppUTest/TestHarness.h>
#include <sys/stat.h>

#include <filesystem>
#include <fstream>
#include <set>
#include <thread>

#include "codec/archive_object.h"
#include "codec/base/text/conversions.h"
#include "extension/archive/store/store.h"
#include "tests/lib/temporary_directory.h"

using namespace dqlite;
using namespace dqlite::extension;

TEST_GROUP(ArchiveObjectStore) {
  const TemporaryDirectory directory{TemporaryDirectory::Place::kMemory};
  const std::filesystem::path root = directory.path() + "/objects";
  const std::string file = directory.path() + "/settings";
  const std::string first_key = "key=" + std::string(64, '1') + "\n";
  const std::string second_key = "key=" + std::string(64, '2') + "\n";
  const ByteView row = as_bytes("the text of a row");

  void setup() override {
    std::filesystem::create_directory(root);
  }

  std::unique_ptr<archive::ObjectStore> open(const std::string& lines = "") const {
    std::ofstream(file) << "store=objects\n" << lines;
    Result<std::unique_ptr<archive::ObjectStore>> opened = archive::ObjectStore::open(file);
    STRCMP_EQUAL("", opened.status().message().c_str());
    return std::move(*opened);
  }
  // Returns the content, or the error.
  std::string read(const std::string& keys, const std::string& name) const {
    const Result<Bytes> content = open(keys)->read(name, {});
    return content ? std::string(as_text(*content)) : content.status().message();
  }
  std::string listed(const std::string& prefix = "", const std::string& after = "") const {
    std::set<std::string> names;
    std::string text = open()
                           ->store()
                           .list(prefix, after,
                                 [&](const std::string& name, uint64_t size) {
                                   names.insert(name + ":" + std::to_string(size) + " ");
                                   return Status::ok();
                                 },
                                 {})
                           .message();
    for (const std::string& name : names) text += name;
    return text;
  }
};

TEST(ArchiveObjectStore, objects_are_put_listed_and_removed) {
  const auto objects = open();
  archive::Store& store = objects->store();
  for (const char* name : {"a/log/1", "a/log/2", "a/base/1", "b/log/1", "a/log/1"})
    CHECK(store.put(name, row, {}).is_ok());
  std::filesystem::create_directory(root / "lost+found");
  std::ofstream(root / "a/log/3.partial") << "x";
  STRCMP_EQUAL("a/base/1:17 a/log/1:17 a/log/2:17 b/log/1:17 ", listed().c_str());
  STRCMP_EQUAL("a/log/2:17 ", listed("a/", "a/log/1").c_str());
  STRCMP_EQUAL("", listed("c/log/").c_str());
  CHECK(store.remove("a/log/1", {}) && store.remove("a/log/1", {}));
  CHECK(store.put("z/log/1", {}, {}) && store.remove("z/log/1", {}) && !std::filesystem::exists(root / "z"));
  CHECK(store.get("a/log/1", {}).status().code() == Code::kNotFound);
  CHECK(store.list("", "", {}, [] { return true; }).code() == interrupted().code());
}

TEST(ArchiveObjectStore, a_missing_directory_is_an_error_and_is_not_created) {
  std::filesystem::remove(root);
  const auto objects = open();
  for (const Status& status :
       {objects->write("a/log/1", row, {}).status(), objects->read("a/log/1", {}).status(),
        objects->store().remove("a/log/1", {}), objects->store().list("a/", "", {}, {}),
        archive::ObjectStore::open(root).status()})
    CHECK(status.code() == Code::kIo && status.message().find(root) != std::string::npos);
  CHECK(!std::filesystem::exists(root));
}

TEST(ArchiveObjectStore, a_temporary_file_is_invisible_and_is_removed_after_a_day) {
  std::filesystem::create_directories(root / "a/log");
  const auto young = root / "a/log/.dqlite-tmp-1";
  const auto old = root / "a/log/.dqlite-tmp-2";
  for (const auto& path : {young, old}) std::ofstream(path) << "x";
  std::filesystem::last_write_time(old, std::filesystem::last_write_time(old) - std::chrono::hours(25));
  STRCMP_EQUAL("", listed().c_str());
  CHECK(std::filesystem::exists(young) && !std::filesystem::exists(old));
}

TEST(ArchiveObjectStore, a_pipe_a_huge_file_and_a_loop_of_links_are_errors) {
  CHECK(::mkfifo((root / "pipe").c_str(), 0600) == 0);
  std::ofstream(root / "huge") << "x";
  std::filesystem::resize_file(root / "huge", archive::kMostObjectBytes + 1);
  std::filesystem::create_symlink(".", root / "self");
  CHECK(listed().find("self/self/self:") != std::string::npos);
  std::filesystem::create_symlink("loop", root / "loop");
  STRCMP_CONTAINS("cannot list", listed().c_str());
  for (const char* name : {"pipe", "huge", "loop"}) {
    STRCMP_CONTAINS("cannot read", read("", name).c_str());
    CHECK(!archive::ObjectStore::open(root / name));
  }
  CHECK(!open()->write("self/log/1", row, {}));
}

TEST(ArchiveObjectStore, objects_are_for_those_who_may_write_the_directory) {
  const auto modes_in = [&](mode_t mode, const std::string& folder) {
    CHECK(::chmod(root.c_str(), mode) == 0 && open()->write(folder + "/log/1", row, {}));
    return std::pair(static_cast<int>(std::filesystem::status(root / folder / "log").permissions()),
                     static_cast<int>(std::filesystem::status(root / folder / "log/1").permissions()));
  };
  CHECK(modes_in(0755, "a") == std::pair(0700, 0600));
  CHECK(modes_in(0775, "b") == std::pair(02770, 0660));
}

TEST(ArchiveObjectStore, the_first_key_encrypts_and_all_decrypt) {
  CHECK(open()->write("plain", row, {}) && open(first_key)->write("first", row, {}));
  CHECK(open(second_key + first_key)->write("second", row, {}) &&
        open("key=none\n" + first_key)->write("again", row, {}));
  for (const char* name : {"plain", "first", "second", "again"})
    STRCMP_EQUAL("the text of a row", read(first_key + second_key + "key=none", name).c_str());
  STRCMP_EQUAL("the text of a row", read("", "again").c_str());
  STRCMP_CONTAINS("key that the settings lack", read("", "first").c_str());
  STRCMP_CONTAINS("key that the settings lack", read(first_key, "second").c_str());
  STRCMP_CONTAINS("add the line key=none", read(first_key, "plain").c_str());
  CHECK(open(first_key)->read("plain", {}).status().code() == Code::kRefused);
}

TEST(ArchiveObjectStore, an_encrypted_object_hides_its_text_and_cannot_be_forged) {
  const auto objects = open(first_key);
  CHECK(objects->write("a", row, {}).is_ok());
  const Bytes stored = *objects->store().get("a", {});
  CHECK(as_text(stored).find("text") == std::string::npos);
  CHECK(objects->write("a", row, {}) && *objects->store().get("a", {}) != stored);
  // The forger corrects the checksum.
  const auto is_accepted = [&](const std::string& name, size_t offset, uint8_t change, size_t cut) {
    Bytes forged(stored.begin(), stored.end() - 8);
    forged[offset] ^= change;
    forged.resize(forged.size() - cut);
    codec::finish_archive_object(name, forged);
    return objects->unpack(name, forged).is_ok();
  };
  CHECK(is_accepted("a", 0, 0, 0) && !is_accepted("b", 0, 0, 0));
  for (size_t i = 0; i < stored.size() - 8; i++)
    CHECK(!is_accepted("a", i, 2, 0) && !is_accepted("a", 0, 0, i + 1));
}

// This object was made from the description of the format, with another implementation.
TEST(ArchiveObjectStore, an_encrypted_object_is_read_as_documented) {
  const std::string_view hex =
      "445141520100000005ba01cf5e9dad3b000102030405060708090a0b0c0d0e0f1011121314"
      "15161718191a1b1c1d1e1f05000000abb5906866e4cf45fe50624917486dc1420fcbab315d";
  Bytes stored;
  for (size_t i = 0; i < hex.size(); i += 2)
    stored.push_back(base::whole_number(hex.substr(i, 2), 16).value_or(0));
  codec::finish_archive_object("a/b", stored);
  CHECK(open()->store().put("a/b", stored, {}).is_ok());
  STRCMP_EQUAL("hello", read(first_key, "a/b").c_str());
}

TEST(ArchiveObjectStore, a_changed_or_missing_file_of_settings_is_noticed) {
  const auto objects = open("every=1s");
  CHECK(!objects->is_outdated() && !(*archive::ObjectStore::open(root))->is_outdated());
  const auto changed = open("every=2s");
  CHECK(objects->is_outdated() && !changed->is_outdated());
  std::filesystem::remove(file);
  CHECK(changed->is_outdated());
}

// On a disk, the order of a scan is not that in which the files were created.
TEST(ArchiveObjectStore, a_listing_beside_a_writer_has_no_hole) {
  const TemporaryDirectory on_disk;
  constexpr int kFirst = 10000;
  constexpr int kEnd = 14000;
  std::thread writer([&] {
    for (int number = kFirst; number < kEnd; number++)
      std::ofstream(on_disk.path() + "/" + std::to_string(number));
  });
  const std::unique_ptr<archive::ObjectStore> objects =
      std::move(*archive::ObjectStore::open(on_disk.path()));
  bool has_hole = false;
  Status status;
  for (int next = kFirst; status && next < kEnd && !has_hole;) {
    next = kFirst;
    const auto visit = [&](const std::string& name, uint64_t) {
      has_hole |= name != std::to_string(next++);
      return Status::ok();
    };
    status = objects->store().list("", "", visit, {});
  }
  writer.join();
  CHECK(status && !has_hole);
}
