// The machine stops at each call that a checkpoint, an adoption or a recovery makes, and loses power.
// Afterwards the file is exactly one checkpoint: the one that its record names.
#include "tests/lib/fault_file_system.h"
#include "tests/lib/sanitizers.h"
#include "tests/vfs/database_image.h"
#include "tests/vfs/stock_rollback.h"
#include "vfs/file/checkpoint_record.h"
#include "vfs/file/database_file.h"

// CppUTest comes last, since it redefines `new`.
#include <CppUTest/TestHarness.h>

using namespace dqlite;
using namespace dqlite::vfs;

namespace {

// A sanitizer makes this test many times slower, so it tries only some of the calls.
#if defined(DQLITE_ADDRESS_SANITIZER)
constexpr uint64_t kSample = 4;
#else
constexpr uint64_t kSample = 1;
#endif

bool is_sampled(uint64_t number) {
  return number % kSample == 0;
}

struct Step {
  std::string name;
  Image old_image;
  Image new_image;
};

Image with_pages(Image image, const std::vector<uint32_t>& numbers, uint64_t seed) {
  std::mt19937_64 random(seed);
  for (uint32_t number : numbers) image.pages[number - 1] = random_page(number, image.page_size, random);
  return image;
}

Image cut(Image image, size_t page_count) {
  image.pages.resize(page_count);
  return image;
}

Image grown(Image image, uint32_t page_count, uint64_t seed) {
  std::mt19937_64 random(seed);
  while (image.pages.size() < page_count) {
    image.pages.push_back(
        random_page(static_cast<uint32_t>(image.pages.size() + 1), image.page_size, random));
  }
  return image;
}

std::vector<Step> all_steps() {
  Image base = random_image(6, 1);
  Image zeros_between = grown(base, 9, 5);
  zeros_between.pages[6].assign(512, 0);
  zeros_between.pages[7].assign(512, 0);
  return {
      {"some pages and page 1", base, with_pages(base, {1, 2, 3, 6}, 2)},
      {"without page 1", base, with_pages(base, {3, 5}, 3)},
      {"grows", base, grown(with_pages(base, {2}, 4), 9, 4)},
      {"grows with pages of zeros", base, zeros_between},
      {"shrinks", base, cut(with_pages(base, {1, 2}, 6), 3)},
      {"shrinks to page 1", base, cut(base, 1)},
      {"changes nothing but the index", base, base},
      {"from nothing", random_image(0, 0), random_image(4, 7)},
      {"from nothing to nothing", random_image(0, 0), random_image(0, 0)},
      {"to nothing", base, random_image(0, 0)},
      {"larger pages", random_image(3, 8, 2048), with_pages(random_image(4, 8, 2048), {1, 2}, 9)},
  };
}

class CrashingMachine {
 public:
  explicit CrashingMachine(uint64_t seed) : disk(seed) {}

  // Creates a database with the content of `image`, at kOldIndex.
  void set_up(const Image& image) {
    FaultFiles files(disk);
    if (!image.pages.empty()) disk.put(kPath, file_of(image, 1));
    auto file = DatabaseFile::open_unrecorded(files, "/n1", "/n1/dqlite-node", "app.db", true);
    CHECK_TRUE(file.is_ok());
    CHECK_TRUE((*file)->establish(record_of(image, kOldIndex)).is_ok());
    CHECK_TRUE(disk.content(kPath) == file_of(image, kOldIndex));
    file->reset();
    disk.kill();
  }

  Result<CheckpointCost> checkpoint(const Image& base, const Image& next) {
    FaultFiles files(disk);
    auto file = DatabaseFile::open(files, "/n1", "/n1/dqlite-node", 7);
    if (!file) return file.status();
    return (*file)->checkpoint(record_of(next, kNewIndex), changed_pages(base, next), soon());
  }

  Status open() {
    FaultFiles files(disk);
    return DatabaseFile::open(files, "/n1", "/n1/dqlite-node", 7).status();
  }

  // Opens the file and compares it with the checkpoint that its record names. True if that is the new one.
  bool check_whole(const Step& step) {
    FaultFiles files(disk);
    auto ids = RecordStore::list(files, "/n1/dqlite-node");
    CHECK_TRUE(ids.is_ok() && *ids == std::vector<uint64_t>{7});
    auto file = DatabaseFile::open(files, "/n1", "/n1/dqlite-node", 7);
    if (!file) FAIL((step.name + ": " + file.status().message()).c_str());
    const uint64_t index = (*file)->record().index;
    CHECK_TRUE(index == kOldIndex || index == kNewIndex);
    const Image& image = index == kNewIndex ? step.new_image : step.old_image;
    if (disk.content(kPath) != file_of(image, index)) FAIL((step.name + ": the file is a mixture").c_str());
    CHECK_FALSE(disk.content_if_any(std::string(kPath) + "-journal").has_value());
    for (uint32_t number = 1; number <= image.pages.size(); number++) {
      Bytes page(image.page_size);
      Status read = (*file)->read(number, page);
      if (!read) FAIL(read.message().c_str());
      CHECK_TRUE(page == image.pages[number - 1]);
    }
    // The next checkpoint works.
    Image later = grown(with_pages(image, {}, 0), 5, 99);
    auto cost = (*file)->checkpoint(record_of(later, kLaterIndex), changed_pages(image, later), soon());
    if (!cost) FAIL((step.name + ": " + cost.status().message()).c_str());
    CHECK_TRUE(disk.content(kPath) == file_of(later, kLaterIndex));
    file->reset();
    disk.power_loss();
    FaultFiles again(disk);
    auto reopened = DatabaseFile::open(again, "/n1", "/n1/dqlite-node", 7);
    if (!reopened) FAIL((step.name + ": " + reopened.status().message()).c_str());
    CHECK_EQUAL(kLaterIndex, (*reopened)->record().index);
    CHECK_TRUE(disk.content(kPath) == file_of(later, kLaterIndex));
    return index == kNewIndex;
  }

  FaultDisk disk;
};

enum class Between : uint8_t { kNothing, kStock, kStockKilled, kCount };

struct Stopped {
  bool in_time = false;   // false: everything was done before that call
  bool answered = false;  // the checkpoint succeeded; what it still does after that may fail
};

Stopped stop_in_checkpoint(CrashingMachine& machine, const Step& step, uint64_t call, bool power) {
  machine.set_up(step.old_image);
  machine.disk.crash_at(call);
  Stopped result;
  result.answered = machine.checkpoint(step.old_image, step.new_image).is_ok();
  result.in_time = machine.disk.is_off();
  CHECK_TRUE(result.in_time || result.answered);
  if (power) {
    machine.disk.power_loss();
  } else {
    machine.disk.kill();
  }
  return result;
}

}  // namespace

TEST_GROUP(DatabaseFileCrash){};

TEST(DatabaseFileCrash, A9_a_checkpoint_stopped_at_any_call_leaves_the_old_or_the_new_file) {
  for (const Step& step : all_steps()) {
    bool seen_old = false, seen_new = false;
    for (uint64_t seed = 0; seed < 18; seed++) {
      Stopped stopped{true, false};
      for (uint64_t call = 1; stopped.in_time; call++) {
        if (!is_sampled(seed + call)) continue;
        CrashingMachine machine(seed * 1000 + call);
        stopped = stop_in_checkpoint(machine, step, call, seed % 6 != 0);
        Between between = static_cast<Between>(seed % static_cast<uint64_t>(Between::kCount));
        if (between == Between::kStock) open_like_stock(machine.disk, kPath);
        if (between == Between::kStockKilled)
          open_like_stock(machine.disk, kPath, static_cast<int>(seed % 5));
        bool is_new = machine.check_whole(step);
        if (stopped.answered) CHECK_TRUE(is_new);
        (is_new ? seen_new : seen_old) = true;
      }
    }
    CHECK_TRUE(seen_old && seen_new);
  }
}

TEST(DatabaseFileCrash, A12_a_recovery_stopped_at_any_call_recovers_again) {
  for (const Step& step : all_steps()) {
    Stopped stopped{true, false};
    for (uint64_t call = 1; stopped.in_time; call++) {
      bool recovering = true;
      for (uint64_t recovery_call = 1; recovering; recovery_call++) {
        if (!is_sampled(call + recovery_call)) continue;
        CrashingMachine machine(call * 100 + recovery_call);
        stopped = stop_in_checkpoint(machine, step, call, (call + recovery_call) % 3 != 0);
        machine.disk.crash_at(recovery_call);
        (void)machine.open();
        recovering = machine.disk.is_off();
        if (recovery_call % 2 == 0) {
          machine.disk.power_loss();
        } else {
          machine.disk.kill();
        }
        bool is_new = machine.check_whole(step);
        if (stopped.answered) CHECK_TRUE(is_new);
      }
    }
  }
}

TEST(DatabaseFileCrash, A12_a_recovery_from_what_was_only_cached_holds_when_the_power_goes) {
  for (const Step& step : all_steps()) {
    for (uint64_t seed = 0; seed < 8; seed++) {
      Stopped stopped{true, false};
      for (uint64_t call = 1; stopped.in_time; call++) {
        if (!is_sampled(seed + call)) continue;
        CrashingMachine machine(seed * 1000 + call);
        stopped = stop_in_checkpoint(machine, step, call, false);
        CHECK_TRUE(machine.open().is_ok());
        machine.disk.power_loss();
        // If the power failure undid the removal of the journal, nobody may roll back to a state before the
        // record's.
        open_like_stock(machine.disk, kPath);
        machine.check_whole(step);
      }
    }
  }
}

TEST(DatabaseFileCrash, A12_a_shrinking_file_survives_a_kill_and_then_a_power_failure_during_the_recovery) {
  const Image base = random_image(6, 1);
  const Step step{"shrinks", base, cut(with_pages(base, {1, 2}, 6), 3)};
  for (uint64_t seed = 0; seed < 8; seed += kSample) {
    Stopped stopped{true, false};
    for (uint64_t call = 1; stopped.in_time; call++) {
      bool is_recovering = true;
      for (uint64_t recovery_call = 1; is_recovering; recovery_call++) {
        CrashingMachine machine(seed * 10000 + call * 100 + recovery_call);
        stopped = stop_in_checkpoint(machine, step, call, false);
        machine.disk.crash_at(recovery_call);
        (void)machine.open();
        is_recovering = machine.disk.is_off();

        machine.disk.power_loss();
        if (seed % 2 == 0) open_like_stock(machine.disk, kPath);
        machine.check_whole(step);
      }
    }
  }
}

TEST(DatabaseFileCrash, a_shrinking_file_needs_no_space_for_the_truncated_pages) {
  const Image base = random_image(2000, 1);
  const Step step{"shrinks", base, cut(base, 3)};
  CrashingMachine machine(1);
  machine.set_up(base);
  machine.disk.set_space(machine.disk.used() + (100 << 10));
  CHECK_TRUE(machine.checkpoint(base, step.new_image).is_ok());
  machine.disk.power_loss();
  CHECK_TRUE(machine.check_whole(step));
}

TEST(DatabaseFileCrash, a_failing_call_fails_the_checkpoint_and_the_next_open_recovers) {
  for (const Step& step : all_steps()) {
    uint64_t calls = 0;
    {
      CrashingMachine machine(1);
      machine.set_up(step.old_image);
      machine.disk.forgive();
      CHECK_TRUE(machine.checkpoint(step.old_image, step.new_image).is_ok());
      calls = machine.disk.recent_calls();
    }
    for (uint64_t call = 1; call <= calls; call++) {
      if (!is_sampled(call)) continue;
      CrashingMachine machine(call);
      machine.set_up(step.old_image);
      {
        FaultFiles files(machine.disk);
        machine.disk.fail_call(call, Code::kIo);
        auto file = DatabaseFile::open(files, "/n1", "/n1/dqlite-node", 7);
        if (file) {
          auto cost = (*file)->checkpoint(record_of(step.new_image, kNewIndex),
                                          changed_pages(step.old_image, step.new_image), soon());
          if (!cost) {
            // The file stays failed, unless only page 1 could not be read before anything was changed. It
            // never returns wrong pages.
            if (!(*file)->failure().is_ok()) {
              auto again = (*file)->checkpoint(record_of(step.new_image, kNewIndex + 1), {}, soon());
              CHECK_FALSE(again.is_ok());
            }
            for (uint32_t number = 1; number <= step.old_image.pages.size(); number++) {
              Bytes page(step.old_image.page_size);
              if ((*file)->read(number, page)) CHECK_TRUE(page == step.old_image.pages[number - 1]);
            }
          }
        }
      }
      machine.disk.power_loss();
      machine.check_whole(step);
    }
  }
}

TEST(DatabaseFileCrash, whatever_fails_before_the_first_page_is_overwritten_is_undone) {
  const Step step = all_steps().front();
  int undone = 0;
  for (uint64_t call = 1;; call++) {
    CrashingMachine machine(call);
    machine.set_up(step.old_image);
    FaultFiles files(machine.disk);
    auto file = DatabaseFile::open(files, "/n1", "/n1/dqlite-node", 7);
    machine.disk.fail_call(call, Code::kIo);
    bool is_copying = false;
    const auto checkpoint = [&] {
      return (*file)->checkpoint(record_of(step.new_image, kNewIndex),
                                 changed_pages(step.old_image, step.new_image), soon(),
                                 [&] { is_copying = true; });
    };
    const bool is_done = checkpoint().is_ok();
    machine.disk.forgive();
    if (is_done) continue;  // the checkpoint did not need the call that failed
    if (is_copying) break;
    if (!(*file)->failure()) FAIL((*file)->failure().message().c_str());
    CHECK_TRUE(checkpoint().is_ok());
    machine.disk.power_loss();
    machine.check_whole(step);
    undone++;
  }
  CHECK_TRUE(undone > 5);
}

TEST(DatabaseFileCrash, a_full_disk_undoes_the_checkpoint_and_the_same_one_succeeds_later) {
  for (const Step& step : all_steps()) {
    for (uint64_t call = kSample;; call += kSample) {
      CrashingMachine machine(call);
      machine.set_up(step.old_image);
      FaultFiles files(machine.disk);
      auto file = DatabaseFile::open(files, "/n1", "/n1/dqlite-node", 7);
      CHECK_TRUE(file.is_ok());
      machine.disk.fail_call(call, Code::kFull);
      auto pages = changed_pages(step.old_image, step.new_image);
      auto cost = (*file)->checkpoint(record_of(step.new_image, kNewIndex), pages, soon());
      if (!cost) {
        LONGS_EQUAL(static_cast<int>(Code::kFull), static_cast<int>(cost.status().code()));
        CHECK_EQUAL(kOldIndex, (*file)->record().index);
        CHECK_TRUE(machine.disk.content(kPath) == file_of(step.old_image, kOldIndex));
        CHECK_FALSE(machine.disk.content_if_any("/n1/dqlite-node/db-7.b").has_value());
        for (uint32_t number = 1; number <= step.old_image.pages.size(); number++) {
          Bytes page(step.old_image.page_size);
          CHECK_TRUE((*file)->read(number, page).is_ok());
          CHECK_TRUE(page == step.old_image.pages[number - 1]);
        }
        machine.disk.forgive();
        CHECK_TRUE((*file)->checkpoint(record_of(step.new_image, kNewIndex), pages, soon()).is_ok());
      }
      const bool through = machine.disk.recent_calls() < call;
      file->reset();
      machine.disk.power_loss();
      CHECK_TRUE(machine.check_whole(step));
      if (through) break;
    }
  }
}

TEST(DatabaseFileCrash, B8_an_adoption_stopped_at_any_call_leaves_the_content_as_it_was) {
  for (uint8_t version : {1, 2}) {
    for (uint64_t seed = 0; seed < 12; seed++) {
      bool stopped = true;
      for (uint64_t call = 1; stopped; call++) {
        if (!is_sampled(seed + call)) continue;
        const Image image = random_image(4, 11);
        FaultDisk disk(seed * 1000 + call);
        Bytes before = file_of(image, 77);
        before[18] = before[19] = version;
        disk.put(kPath, before);
        auto adopt = [&]() -> Status {
          FaultFiles files(disk);
          auto file = DatabaseFile::open_unrecorded(files, "/n1", "/n1/dqlite-node", "app.db", false);
          if (!file) return file.status();
          auto checksum = (*file)->compute_checksum();
          if (!checksum) return checksum.status();
          CHECK_EQUAL(record_of(image, 1).checksum, *checksum);
          return (*file)->establish(record_of(image, kOldIndex));
        };
        disk.crash_at(call);
        const bool answered = adopt().is_ok();
        stopped = disk.is_off();
        disk.power_loss();
        if (seed % 3 == 1) open_like_stock(disk, kPath);
        if (seed % 3 == 2) open_like_stock(disk, kPath, 0);
        FaultFiles files(disk);
        auto ids = RecordStore::list(files, "/n1/dqlite-node");
        CHECK_TRUE(ids.is_ok());
        if (ids->empty()) {
          CHECK_FALSE(answered);
          Status adopted = adopt();
          if (!adopted) FAIL(adopted.message().c_str());
          disk.kill();
        }
        FaultFiles later(disk);
        auto file = DatabaseFile::open(later, "/n1", "/n1/dqlite-node", 7);
        if (!file) FAIL(file.status().message().c_str());
        CHECK_TRUE(disk.content(kPath) == file_of(image, kOldIndex));
        CHECK_FALSE(disk.content_if_any(std::string(kPath) + "-journal").has_value());
      }
    }
  }
}

TEST(DatabaseFileCrash, a_new_empty_database_stopped_at_any_call_is_there_or_can_be_made_again) {
  for (uint64_t seed = 0; seed < 12; seed++) {
    bool stopped = true;
    for (uint64_t call = 1; stopped; call++) {
      const Image nothing = random_image(0, 0);
      FaultDisk disk(seed * 1000 + call);
      auto create = [&]() -> Status {
        FaultFiles files(disk);
        auto file = DatabaseFile::open_unrecorded(files, "/n1", "/n1/dqlite-node", "app.db", true);
        if (!file) return file.status();
        return (*file)->establish(record_of(nothing, kOldIndex));
      };
      disk.crash_at(call);
      const bool answered = create().is_ok();
      stopped = disk.is_off();
      disk.power_loss();
      FaultFiles files(disk);
      auto ids = RecordStore::list(files, "/n1/dqlite-node");
      CHECK_TRUE(ids.is_ok());
      if (ids->empty()) {
        CHECK_FALSE(answered);
        CHECK_TRUE(create().is_ok());
        disk.kill();
      }
      FaultFiles later(disk);
      auto file = DatabaseFile::open(later, "/n1", "/n1/dqlite-node", 7);
      if (!file) FAIL(file.status().message().c_str());
      CHECK_TRUE(disk.content(kPath).empty());
    }
  }
}

TEST(DatabaseFileCrash, A9_a_repair_stopped_at_any_call_leaves_a_file_that_opens) {
  const Image image = random_image(6, 1);
  for (uint64_t seed = 0; seed < 18; seed++) {
    bool stopped = true;
    for (uint64_t call = 1; stopped; call++) {
      if (!is_sampled(seed + call)) continue;
      CrashingMachine machine(seed * 1000 + call);
      machine.set_up(image);
      machine.disk.sync_all();
      bool answered = false;
      {
        FaultFiles files(machine.disk);
        auto file = DatabaseFile::open(files, "/n1", "/n1/dqlite-node", 7);
        CHECK_TRUE(file.is_ok());
        for (uint64_t number : {1, 3, 5}) machine.disk.flip_bit(kPath, (number - 1) * 512 + 200);
        machine.disk.crash_at(call);
        const uint32_t number = seed % 2 == 0 ? 3 : 1;
        answered = (*file)->repair({shared_page(number, image.pages[number - 1])}).is_ok();
        stopped = machine.disk.is_off();
      }
      if (seed % 3 == 0) {
        machine.disk.kill();
      } else {
        machine.disk.power_loss();
      }
      FaultFiles files(machine.disk);
      auto file = DatabaseFile::open(files, "/n1", "/n1/dqlite-node", 7);
      if (!file) FAIL(file.status().message().c_str());
      Bytes page(512);
      CHECK_TRUE((*file)->read(5, page).code() == Code::kCorrupt);
      if (answered) CHECK_TRUE((*file)->read(seed % 2 == 0 ? 3 : 1, page).is_ok());
      for (uint32_t number : {1, 3, 5}) {
        CHECK_TRUE((*file)->repair({shared_page(number, image.pages[number - 1])}).is_ok());
      }
      CHECK_TRUE(machine.disk.content(kPath) == file_of(image, kOldIndex));
      file->reset();
      // A file that was found whole is guarded against changes like any other.
      machine.disk.kill();
      CHECK_TRUE(machine.open().is_ok());
      machine.disk.kill();
      machine.disk.flip_bit(kPath, 2 * 512 + 200);
      machine.disk.touch(kPath);
      CHECK_TRUE(machine.open().code() == Code::kRefused);
    }
  }
}
