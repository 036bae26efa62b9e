// A copy that is known to be stale never starts by itself: the marks, the marked machine, and the order that accepts a loss. Also the
// changes that cause no event, and storage that machines share.
#include <CppUTest/TestHarness.h>
#include <fcntl.h>
#include <sys/mman.h>

#include <fstream>

#include "extension/programs/files/holder/program_files.h"
#include "extension/programs/files/local/shared_storage.h"
#include "tests/extension/programs/files/machines.h"

namespace dqlite::launcher::files::test {
namespace {

using MarkCauses = std::map<std::string, Cause>;

// A shared mapping of a whole file.
class Mapping {
 public:
  explicit Mapping(const fs::path& path) : size_(fs::file_size(path)) {
    const Descriptor file(::open(path.c_str(), O_RDWR));
    bytes_ = static_cast<char*>(::mmap(nullptr, size_, PROT_READ | PROT_WRITE, MAP_SHARED, file.get(), 0));
  }
  ~Mapping() { ::munmap(bytes_, size_); }
  Mapping(const Mapping&) = delete;
  Mapping& operator=(const Mapping&) = delete;

  void write(char first) { bytes_[0] = first; }

 private:
  size_t size_;
  char* bytes_;
};

struct MarkedCluster : Utest {
  MarkedCluster() {
    for (Machine* machine : {&first, &second}) machine->limits.file_bytes = 100 << 10;
  }

  void start() {
    write_file(first.files / "big", "old");
    write_file(first.files / "other", "stored");
    holder.emplace(first).hold();
  }
  void mark() {
    start();
    write_file(first.files / "big", too_large);
    must_work(holder->flush());
    CHECK(first.marks() == MarkCauses({{"big", Cause::kTooLarge}}));
  }
  static void expect_refusal(Machine& machine) {
    const Status refused = Process(machine).try_to_hold();
    STRCMP_CONTAINS("dqlite-ctl files accept-loss ", refused.message().c_str());
  }
  std::set<std::string> find_mappings() {
    std::set<std::string> keys = mapped_files(holder->tree, ::getpid()).keys;
    holder->recorder->set_mapped(keys);
    return keys;
  }

  Scratch scratch;
  Machine first{scratch.path(), "n1"};
  Machine second{scratch.path(), "n2"};
  std::optional<Process> holder;
  const std::string too_large = std::string((100 << 10) + 1, 'n');
};

}  // namespace

TEST_GROUP_BASE(FilesMarks, MarkedCluster){};

TEST(FilesMarks, only_the_marked_machine_starts_until_the_path_is_stored) {
  mark();
  LONGS_EQUAL(3, first.store_format());
  Process waiter(second);
  must_work(waiter.update());
  CHECK(waiter.plan.has_stale_copy());
  STRCMP_EQUAL("stored", content_at(second.files / "other").c_str());
  CHECK(waiter.try_to_hold().code() == Code::kRefused);

  holder.emplace(first).hold();
  CHECK(content_at(first.files / "big") == too_large);
  CHECK_FALSE(first.marks().empty());

  write_file(first.files / "big", "small again");
  must_work(holder->flush());
  LONGS_EQUAL(1, first.store_format());
  waiter.hold();
  STRCMP_EQUAL("small again", content_at(second.files / "big").c_str());
}

TEST(FilesMarks, a_file_that_no_run_has_changed_and_that_was_never_stored_is_not_marked) {
  write_file(first.files / "image", too_large);
  wait_for_file_clock();
  start();
  CHECK(first.marks().empty());

  std::ofstream(first.files / "image", std::ios::app) << "more";
  must_work(holder->flush());
  CHECK(first.marks().contains("image"));
}

TEST(FilesMarks, an_accepted_loss_lets_another_machine_start_and_is_remembered) {
  mark();
  second.accept_loss_of("big");
  LONGS_EQUAL(1, first.store_format());
  write_file(first.files / "other", "changed");
  must_work(holder->flush());
  CHECK(first.marks().empty());
  CHECK(holder->unprotected().contains("big"));

  holder.emplace(second).hold();
  for (const char* name : {"big", "bigger"}) write_file(second.files / name, too_large);
  must_work(holder->flush());
  CHECK(first.marks() == MarkCauses({{"bigger", Cause::kTooLarge}}));

  must_work(Process(first).update());
  CHECK(first.contents_aside() == Contents({too_large}));
}

TEST(FilesMarks, an_emptied_volume_is_not_the_marked_machine_and_is_left_for_its_files_to_return) {
  mark();
  holder->stop();
  holder.reset();
  for (const char* name : {"big", "other"}) fs::rename(first.files / name, scratch.path() / name);
  must_work(Process(first).update());
  expect_refusal(first);
  CHECK(files_in(first.files).empty());

  for (const char* name : {"big", "other"}) fs::rename(scratch.path() / name, first.files / name);
  holder.emplace(first).hold();
  CHECK(content_at(first.files / "big") == too_large);
}

TEST(FilesMarks, a_copy_of_the_marked_file_without_the_record_of_its_run_does_not_start) {
  mark();
  holder.reset();
  fs::remove(first.state);
  expect_refusal(first);
  CHECK(content_at(first.files / "big") == too_large);
}

TEST(FilesMarks, a_marked_file_that_is_deleted_after_a_clean_stop_lifts_its_mark) {
  mark();
  holder->stop();
  fs::remove(first.files / "big");
  holder.emplace(first).hold();
  CHECK(first.marks().empty());
  CHECK(first.stored_files() == Files({{"other", "stored"}}));
}

TEST(FilesMarks, the_marked_machine_starts_after_a_publication_of_unknown_outcome) {
  for (const bool is_first_content : {true, false}) {
    holder.reset();
    if (is_first_content) {
      fs::create_directories(scratch.path() / "disk/content");
      fs::create_symlink("../disk", first.files / "uploads");
      const FailingCommit failure(3, true);
      CHECK_FALSE(holder.emplace(first).try_to_hold().is_ok());
    } else {
      holder.emplace(first).hold();
      write_file(first.files / "big", too_large);
      const FailingCommit failure(0, true);
      CHECK_FALSE(holder->flush().is_ok());
    }

    holder.reset();
    LONGS_EQUAL(is_first_content ? 1 : 2, first.marks().size());
    expect_refusal(second);
    must_work(Process(first).update());
    Process(first).hold();
  }
  CHECK(content_at(first.files / "big") == too_large);
}

TEST(FilesMarks, a_mark_is_not_published_if_its_record_cannot_be_saved) {
  start();
  must_work(holder->applied.database().run_script("PRAGMA query_only = ON"));
  write_file(first.files / "big", too_large);
  CHECK_FALSE(holder->flush().is_ok());
  CHECK(first.marks().empty());
}

TEST(FilesMarks, an_open_upload_and_a_link_to_the_system_are_not_marked) {
  first.limits = {};
  start();
  fs::create_symlink("/usr/share", first.files / "assets");
  std::ofstream upload(first.files / "upload");
  upload << std::string(kLargeFileBytes + 1, 'u') << std::flush;
  must_work(holder->flush());
  CHECK(first.marks().empty());
  LONGS_EQUAL(1, holder->unprotected().size());
}

TEST(FilesMarks, a_link_is_marked_by_the_first_flush_after_its_outside_directory_appears) {
  fs::create_symlink("../disk", first.files / "uploads");
  start();
  CHECK(holder->recorder->needs_polling());

  fs::create_directories(scratch.path() / "disk/content");
  must_work(holder->flush());
  CHECK(first.marks() == MarkCauses({{"uploads", Cause::kOutsideLink}}));
  CHECK_FALSE(holder->recorder->needs_polling());

  fs::remove(first.files / "uploads");
  must_work(holder->flush());
  CHECK(first.marks().empty());
}

TEST(FilesMarks, a_link_stays_marked_without_its_disk_and_may_be_created_anew) {
  fs::create_directories(scratch.path() / "disk/content");
  fs::create_symlink("../disk", first.files / "uploads");
  start();
  fs::rename(scratch.path() / "disk", scratch.path() / "unmounted");
  holder.emplace(first).hold();
  CHECK(first.marks().contains("uploads"));

  holder.reset();
  fs::rename(scratch.path() / "unmounted", scratch.path() / "disk");
  fs::remove(first.files / "uploads");
  fs::create_symlink("../disk", first.files / "uploads");
  holder.emplace(first).hold();
  CHECK(first.marks().contains("uploads"));
}

TEST(FilesMarks, a_mark_of_an_earlier_run_follows_the_rename_of_its_directory) {
  start();
  fs::create_directory(first.files / "old");
  write_file(first.files / "old/big", too_large);
  must_work(holder->flush());
  wait_for_file_clock();
  holder.emplace(first).hold();

  fs::rename(first.files / "old", first.files / "new");
  must_work(holder->flush());
  CHECK(first.marks() == MarkCauses({{"new/big", Cause::kTooLarge}}));
}

TEST(FilesMarks, a_first_start_refuses_what_would_be_marked_and_names_the_options) {
  fs::create_directories(scratch.path() / "disk/content");
  fs::create_symlink("../disk", first.files / "uploads");
  fs::create_symlink("/usr/share", first.files / "assets");
  write_file(first.files / "big", too_large);
  const Process process(first);
  const auto refusal = [&](const std::vector<std::string>& accepted) {
    return refuse_known_losses(process.tree, accepted, first.limits).message();
  };

  STRCMP_CONTAINS(("--files-exclude " + (first.files / "big").string()).c_str(), refusal({}).c_str());
  STRCMP_CONTAINS(("--files " + (scratch.path() / "disk").string()).c_str(),
                  refusal({first.files / "big"}).c_str());
  STRCMP_EQUAL("", refusal({first.files / "big", first.files / "uploads"}).c_str());
}

// --- mapped files ---

TEST(FilesMarks, each_flush_stores_a_small_mapped_file_except_a_table_of_locks) {
  for (const char* name : {"counter", "lock.mdb"}) write_file(first.files / name, "0");
  start();
  Mapping counter(first.files / "counter");
  const Mapping locks(first.files / "lock.mdb");
  CHECK(find_mappings() == std::set<std::string>({"./counter"}));

  for (const char value : {'1', '2'}) {
    must_work(holder->flush());
    counter.write(value);
    CHECK(holder->recorder->needs_polling());
    must_work(holder->flush());
    CHECK(first.stored_files().at("counter") == std::string(1, value));
  }
  CHECK(holder->unprotected().empty() && first.marks().empty());
}

TEST(FilesMarks, a_large_mapped_file_is_marked_until_its_mapping_has_ended) {
  write_file(first.files / "index", std::string((64 << 10) + 1, '0'));
  start();
  {
    Mapping index(first.files / "index");
    find_mappings();
    index.write('1');
    must_work(holder->flush());
    CHECK(first.marks() == MarkCauses({{"index", Cause::kMapped}}));
  }
  find_mappings();
  must_work(holder->flush());
  CHECK(first.marks().empty());
  CHECK(first.stored_files().at("index").starts_with("10"));
}

// --- shared storage ---

TEST(FilesMarks, a_file_that_the_holder_finds_proves_that_a_waiter_shares_its_storage) {
  start();
  must_work(list_own_mounts(holder->tree, holder->store, holder->writer->head().run));
  must_work(holder->database.run("REPLACE INTO probe VALUES(?)", {std::string("./")}));
  Machine sharer = second;
  sharer.files = first.files;

  for (Machine* machine : {&second, &sharer}) {
    Process waiter(*machine);
    SharingProbe probe(waiter.tree, waiter.store);
    const auto is_over = [] { return false; };
    for (int poll = 0; poll < 2; poll++)
      CHECK_FALSE(value_of(probe.advance(holder->writer->head().run, is_over)));
    must_work(answer_probes(holder->tree, holder->store));
    for (int poll = 0; poll < 2; poll++) CHECK(value_of(probe.advance(holder->writer->head().run, is_over)));
    LONGS_EQUAL(machine == &sharer ? 1 : 0, probe.shared().size());
  }
  CHECK(second.snapshot().empty());
  LONGS_EQUAL(2, first.snapshot().size());
}

TEST(FilesMarks, a_waiter_awaits_the_answer_to_its_probe_only_while_a_holder_that_gives_one_runs) {
  start();
  const RunId run = holder->writer->head().run;
  Process waiter(second);
  SharingProbe probe(waiter.tree, waiter.store);
  bool has_ended = false;
  const auto advance = [&] { return value_of(probe.advance(run, [&] { return has_ended; })); };
  CHECK(advance());

  must_work(list_own_mounts(holder->tree, holder->store, run));
  must_work(holder->database.run("REPLACE INTO probe VALUES(?)", {std::string("./")}));
  CHECK_FALSE(advance() || advance());
  has_ended = true;
  CHECK(advance() || advance());
  CHECK(second.snapshot().empty());
}

TEST(FilesMarks, a_forged_probe_deletes_no_file_of_the_holder) {
  start();
  for (const char* key : {"./other", "./../store", "/etc/passwd", "./.dqlite-new-1/../other"})
    must_work(holder->database.run("INSERT INTO probe VALUES(?)", {std::string(key)}));
  fs::create_directory(first.files / ".dqlite-new-1");
  must_work(answer_probes(holder->tree, holder->store));
  LONGS_EQUAL(2, files_in(first.files).size());
}

TEST(FilesMarks, a_waiter_changes_nothing_in_shared_storage) {
  fs::create_directory(first.files / "shared");
  write_file(first.files / "shared/a", "stored");
  start();
  fs::create_directory(second.files / "shared");
  write_file(second.files / "shared/a", "just saved");
  write_file(second.files / "shared/b", "just saved");

  second.shared_prefixes = {"./shared/"};
  Process waiter(second);
  must_work(waiter.update());
  CHECK(waiter.unprotected() == MarkCauses({{"shared", Cause::kSharedStorage}}));
  CHECK(files_in(second.files) ==
        Files({{"big", "old"}, {"other", "stored"}, {"shared/a", "just saved"}, {"shared/b", "just saved"}}));
}

}  // namespace dqlite::launcher::files::test
