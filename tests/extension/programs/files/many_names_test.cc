// The work that must not grow with the number of names. tests/bench/names.py measures its time.
#include <CppUTest/TestHarness.h>
#include <sqlite3.h>

#include "tests/extension/programs/files/machines.h"

namespace dqlite::launcher::files::test {

TEST_GROUP(FilesManyNames) {
  Scratch scratch;
  Machine first{scratch.path(), "n1"};
  Machine second{scratch.path(), "n2"};

  // The directories and their files are named by numbers from 0 on.
  static void store_names(Machine & machine, size_t directories, size_t files_in_each) {
    for (size_t directory = 0; directory < directories; directory++) {
      const fs::path path = machine.files / std::to_string(directory);
      fs::create_directory(path);
      for (size_t file = 0; file < files_in_each; file++) write_file(path / std::to_string(file), "content");
    }

    Process holder(machine);
    holder.hold();
    holder.stop();
  }
  // A step is the lookup of a path, a listing, a watch, a read of a chunk or the end of a transaction.
  static size_t steps_of(const std::function<void()>& work) {
    size_t steps = 0;
    before_step = [&steps] { steps++; };
    work();
    before_step = {};
    return steps;
  }
  static size_t steps_of_takeover(size_t directories, size_t files_in_each) {
    const Scratch cluster;
    Machine source(cluster.path(), "n1");
    Machine waiter(cluster.path(), "n2");
    store_names(source, directories, files_in_each);
    must_work(Process(waiter).update());

    Process successor(waiter);
    return steps_of([&] { successor.hold(); });
  }
};

TEST(FilesManyNames, a_takeover_lists_and_watches_each_directory_once_and_looks_up_no_unchanged_name) {
  const size_t with_few = steps_of_takeover(2, 1);
  UNSIGNED_LONGS_EQUAL(with_few, steps_of_takeover(2, 40));
  UNSIGNED_LONGS_EQUAL(with_few + size_t{2} * 10, steps_of_takeover(12, 1));
}

TEST(FilesManyNames, a_change_between_the_comparison_and_the_start_is_stored) {
  store_names(first, 4, 2);
  must_work(Process(second).update());

  Process successor(second);
  must_work(successor.try_to_hold([&] {
    write_file(second.files / "0/0", "changed");
    write_file(second.files / "0/new", "created");
    fs::remove(second.files / "1/0");
    fs::rename(second.files / "2", second.files / "renamed");
    fs::remove_all(second.files / "3");
    fs::create_directory(second.files / "3");
  }));
  CHECK(second.stored_files() == files_in(second.files));

  write_file(second.files / "renamed/later", "watched");
  write_file(second.files / "3/later", "watched");
  must_work(successor.flush());
  CHECK(second.stored_files() == files_in(second.files));
}

TEST(FilesManyNames, a_takeover_watches_the_directories_that_its_update_has_created) {
  store_names(first, 2, 2);
  Process successor(second);
  const Position before = value_of(successor.store.head())->position;
  successor.hold();
  CHECK(successor.writer->head().position == before);

  write_file(second.files / "1/later", "watched");
  must_work(successor.flush());
  CHECK(second.stored_files() == files_in(second.files));
}

TEST(FilesManyNames, many_new_files_share_a_sync_that_precedes_their_names) {
  store_names(first, kManyFiles, 1);
  const unsigned former_syncs = file_system_syncs();
  size_t single_syncs = 0;
  before_sync = [&](const fs::path& path) {
    single_syncs += path.string().starts_with(second.files.string() + "/") ? 1 : 0;
  };
  before_step = [&] { CHECK(file_system_syncs() != former_syncs || !fs::exists(second.files / "0/0")); };

  must_work(Process(second).update());
  UNSIGNED_LONGS_EQUAL(0, single_syncs);
  UNSIGNED_LONGS_EQUAL(2, file_system_syncs() - former_syncs);  // of the content, and of the names
  CHECK(second.snapshot() == first.snapshot());
}

TEST(FilesManyNames, a_former_holder_syncs_the_many_files_that_its_program_has_written_at_once) {
  store_names(first, 1, kManyFiles);
  Process(second).hold();
  wait_for_file_clock();

  const unsigned former_syncs = file_system_syncs();
  size_t single_syncs = 0;
  before_sync = [&](const fs::path& path) {
    single_syncs += path.parent_path() == first.files / "0" ? 1 : 0;
  };
  must_work(Process(first).update());
  UNSIGNED_LONGS_EQUAL(0, single_syncs);
  UNSIGNED_LONGS_EQUAL(1, file_system_syncs() - former_syncs);
}

TEST(FilesManyNames, the_work_of_sqlite_for_the_first_content_grows_no_faster_than_the_names) {
  static size_t instructions = 0;
  const auto count_instructions = +[](sqlite3* database, char**, const void*) {
    const auto count = [](void*) {
      instructions++;
      return 0;
    };
    sqlite3_progress_handler(database, 1, count, nullptr);
    return SQLITE_OK;
  };
  const auto instructions_for = [&](size_t names) {
    const Scratch cluster;
    Machine machine(cluster.path(), "n1");
    machine.limits.transaction_bytes = 20;
    for (size_t name = 0; name < names; name++)
      write_file(machine.files / std::to_string(name), std::to_string(1000 + name));

    instructions = 0;
    sqlite3_auto_extension(reinterpret_cast<void (*)()>(count_instructions));
    Process holder(machine);
    sqlite3_cancel_auto_extension(reinterpret_cast<void (*)()>(count_instructions));
    holder.hold();
    return instructions;
  };

  const size_t for_few = instructions_for(100);
  CHECK(for_few > 100);
  CHECK(instructions_for(500) < 5 * for_few);
}

TEST(FilesManyNames, an_interrupted_copy_of_many_files_leaves_nothing_behind) {
  store_names(first, 1, kManyFiles);
  const size_t all_steps = steps_of([&] { must_work(Process(second).update()); });

  for (size_t eighth = 1; eighth < 8; eighth++) {
    Machine machine(scratch.path(), "interrupted" + std::to_string(eighth));
    crash_after(static_cast<unsigned>(all_steps * eighth / 8));
    CHECK_THROWS(Crash, (void)Process(machine).update());
    before_step = {};

    must_work(Process(machine).update());
    CHECK(machine.snapshot() == first.snapshot());
    CHECK(machine.contents_aside().empty());
  }
}

}  // namespace dqlite::launcher::files::test
