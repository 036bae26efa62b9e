// A program makes random changes, also between any two steps of the recorder, and holders and waiters crash at any step.
// DQLITE_FILES_SEEDS sets the number of seeds, and DQLITE_FILES_FIRST_SEED the first.
#include <CppUTest/TestHarness.h>
#include <fcntl.h>
#include <sys/xattr.h>
#include <unistd.h>

#include <algorithm>
#include <fstream>
#include <random>

#include "tests/extension/programs/files/growing_files.h"
#include "tests/extension/programs/files/machines.h"

namespace dqlite::launcher::files::test {
namespace {

class RandomProgram {
 public:
  // `outside` has further hard links of the files.
  RandomProgram(fs::path directory, fs::path outside, std::mt19937& random, GrowingFiles* growing)
      : directory_(std::move(directory)), outside_(std::move(outside)), random_(random), growing_(growing) {
    history_.push_back(snapshot_of(directory_));
  }

  // All states that the directory has had.
  [[nodiscard]] const std::vector<Snapshot>& history() const { return history_; }

  // Takes the index of the state at which a barrier has begun that is now passed.
  void note_barrier(size_t state) {
    std::erase_if(new_links_, [state](const auto& each) { return each.second <= state; });
  }

  // Most changes fail, because their paths are random.
  void change() {
    if (growing_ != nullptr && random_() % 3 != 0) {
      growing_->change();
      return history_.push_back(snapshot_of(directory_));
    }

    for (;;) {
      const fs::path other = random_path();
      const fs::path path = random_path();
      const bool existed = has_entry(path);
      attempt(path, other);
      if (!existed && !has_entry(path)) continue;  // nothing has changed, and a snapshot is expensive

      Snapshot now = snapshot_of(directory_);
      if (now != history_.back()) return history_.push_back(std::move(now));
    }
  }

 private:
  static bool has_entry(const fs::path& path) {
    std::error_code ignored;
    return fs::exists(fs::symlink_status(path, ignored));
  }

  // A path never leads through a link, because their targets do not exist.
  fs::path random_path() {
    fs::path path = directory_;
    for (size_t depth = 1 + random_() % 3; depth > 0; depth--)
      path /= std::string(1, static_cast<char>('a' + random_() % 3));
    return path;
  }

  // Some contents repeat, and some have several chunks.
  std::string random_content() {
    const std::string word = std::to_string(random_() % 4 == 0 ? 7 : random_());
    return std::string(random_() % 6 == 0 ? 2 * kChunkBytes : 0, word[0]) + word;
  }

  void change_attribute(const fs::path& path) {
    const std::array names{"user.a", "user.b", "system.posix_acl_access", "system.posix_acl_default"};
    const size_t index = random_() % names.size();
    const auto bits = static_cast<unsigned>(random_());
    const std::string value(bits % 400, 'v');
    if (random_() % 4 == 0) {
      ::removexattr(path.c_str(), names[index]);
    } else if (index < 2) {
      ::setxattr(path.c_str(), names[index], value.data(), value.size(), 0);
    } else {
      set_acl(path, index == 3, bits & 7, bits >> 3 & 7, bits >> 6 & 7);
    }
  }

  static ino_t inode_of(const fs::path& path) { return birth_of(AT_FDCWD, path).inode; }

  void create_hard_link(const fs::path& file, const fs::path& name) {
    if (::link(file.c_str(), name.c_str()) == 0) new_links_[inode_of(name)] = history_.size();
  }

  void link_outside_file(const fs::path& name) {
    const fs::path file = outside_ / std::to_string(random_());
    write_file(file, random_content());
    create_hard_link(file, name);
  }

  fs::path any_name_of(const fs::path& file) {
    for (const fs::directory_entry& each : fs::directory_iterator(outside_)) {
      if (inode_of(each.path()) == inode_of(file) && random_() % 2 == 0) return each.path();
    }
    return file;
  }

  void attempt(const fs::path& path, const fs::path& other) {
    std::error_code ignored;
    const fs::file_status status = fs::symlink_status(path, ignored);
    // Until the holder has seen a new hard link, a change through it is outside the promise.
    const bool is_watched = fs::is_regular_file(status) && !new_links_.contains(inode_of(path));
    const bool may_write = is_watched || !fs::exists(status);
    const fs::path name = is_watched ? any_name_of(path) : path;

    switch (random_() % 14) {
      case 0:
      case 1:
        if (may_write) write_file(name, random_content());
        break;
      case 2:
        if (may_write) std::ofstream(name, std::ios::app) << random_content();
        break;
      case 3:
        if (is_watched) std::fstream(name, std::ios::in | std::ios::out) << random_() % 10;
        break;
      case 4:
        fs::create_directory(path, ignored);
        break;
      case 5:
      case 6:
        fs::rename(path, other, ignored);
        break;
      case 7:
        if (fs::is_regular_file(status)) create_hard_link(path, other);
        if (!fs::exists(status)) link_outside_file(path);
        break;
      case 8:
        fs::create_symlink("/nonexistent/" + std::to_string(random_()), path, ignored);
        break;
      case 9:
        if (is_watched || fs::is_directory(status)) ::chmod(name.c_str(), 0700 | (random_() & 077));
        break;
      case 10:
        if (is_watched) fs::last_write_time(name, fs::last_write_time(path) - std::chrono::hours(1));
        break;
      case 11:
      case 12:
        if (is_watched || fs::is_directory(status)) change_attribute(name);
        break;
      default:
        if (random_() % 2 == 0) fs::remove(path, ignored);
    }
  }

  const fs::path directory_;
  const fs::path outside_;
  std::mt19937& random_;
  GrowingFiles* const growing_;
  std::vector<Snapshot> history_;
  std::map<ino_t, size_t> new_links_;  // by inode: the index of the first state with the link
};

class FailoverRun {
 public:
  explicit FailoverRun(unsigned seed)
      : random_(seed), name_("seed " + std::to_string(seed)), has_growing_files_(seed % 2 == 0) {
    if (!has_growing_files_) return;

    for (Machine& machine : machines_)
      machine.pages = {.large_bytes = GrowingFiles::kLargeBytes,
                       .read_timeout = std::chrono::hours(1),
                       .whole_read_spacing = seed % 6 == 0 ? 0 : kLongReadSpacing};
  }

  void run() {
    write_file(machines_[0].files / "a", "first");
    Process(machines_[0]).hold();
    possible_ = {machines_[0].snapshot()};

    for (int tenure = 0; tenure < 6; tenure++) {
      Machine& machine = machines_[random_() % machines_.size()];
      note_stored();
      while (!catch_up(machine, Comparison::kAll)) {
      }
      hold(machine);
    }
  }

 private:
  void note_stored() {
    before_step = {};
    for (const auto& [path, content] : machines_[0].stored_files()) ever_stored_.insert(content);
  }

  // Returns false after a crash. Content that was never stored must survive in either case.
  bool catch_up(Machine& machine, Comparison comparison) {
    const Contents before = contents_of(files_in(machine.files));
    bool has_finished = false;
    try {
      Process process(machine);
      if (random_() % 2 == 0) crash_after(random_() % 60);
      must_work(process.update(comparison));
      has_finished = true;
    } catch (const Crash&) {
    }
    before_step = {};

    check_survival(machine, before);
    is_clean_[&machine] = has_finished;
    return has_finished;
  }

  void check_survival(const Machine& machine, const Contents& before) {
    Contents after = contents_of(files_in(machine.files));
    for (const std::string& content : machine.contents_aside()) after.insert(content);
    for (const std::string& content : before)
      CHECK_TEXT(ever_stored_.contains(content) || after.contains(content), name_.c_str());
  }

  // After a power cut, a file may have its size and its time, but not its content.
  void lose_unsynced_content(const Machine& machine, const Snapshot& synced) {
    for (const auto& [name, state] : machine.snapshot()) {
      const fs::path path = machine.files / name;
      const bool was_written = !synced.contains(name) || synced.at(name) != state;
      if (!was_written || !fs::is_regular_file(fs::symlink_status(path)) || random_() % 2 == 0) continue;

      const fs::file_time_type time = fs::last_write_time(path);
      write_file(path, std::string(fs::file_size(path), '\0'));
      fs::last_write_time(path, time);
    }
  }

  void let_waiter_follow(const Machine& holder, const std::vector<Snapshot>& history, size_t oldest) {
    Machine& waiter = machines_[random_() % machines_.size()];
    if (&waiter == &holder || !catch_up(waiter, is_clean_[&waiter] ? Comparison::kChanges : Comparison::kAll))
      return;
    CHECK_TEXT(std::find(history.begin() + oldest, history.end(), waiter.snapshot()) != history.end(),
               name_.c_str());
  }

  void hold(Machine& machine) {
    // The last holder decides only at its takeover whether its changes count.
    const Contents before = contents_of(files_in(machine.files));
    Process process(machine);
    process.hold();
    check_survival(machine, before);
    CHECK_TEXT(std::ranges::count(possible_, machine.snapshot()) != 0, name_.c_str());
    note_stored();

    std::optional<GrowingFiles> growing;
    if (has_growing_files_) growing.emplace(machine.files, random_, machine.pages->whole_read_spacing == 0);
    const fs::path outside = machine.files.string() + "-outside";
    fs::create_directory(outside);
    RandomProgram program(machine.files, outside, random_, growing ? &*growing : nullptr);
    size_t oldest = 0;  // the state at the last barrier
    try {
      for (unsigned steps_left = random_() % (growing ? 1000 : 400);;) {
        for (unsigned count = random_() % 4; count > 0; count--) program.change();

        const size_t at_barrier = program.history().size() - 1;
        if (growing) growing->note_barrier();
        before_step = [&, changes_left = random_() % 8]() mutable {
          if (steps_left-- == 0) throw Crash();
          if (changes_left == 0 || random_() % 3 != 0) return;

          changes_left--;
          program.change();
        };
        must_work(process.flush());
        oldest = at_barrier;
        program.note_barrier(at_barrier);
        if (random_() % 2 == 0) must_work(process.recorder->do_background_work().status());

        note_stored();
        let_waiter_follow(machine, program.history(), oldest);
      }
    } catch (const Crash&) {
    }
    before_step = {};

    is_clean_[&machine] = false;
    possible_.assign(program.history().begin() + oldest, program.history().end());
    if (random_() % 3 != 0) return;

    machine.boot++;
    lose_unsynced_content(machine, program.history().front());
  }

  std::mt19937 random_;
  const std::string name_;
  const bool has_growing_files_;
  Scratch scratch_;
  std::vector<Machine> machines_{{scratch_.path(), "n1"}, {scratch_.path(), "n2"}, {scratch_.path(), "n3"}};
  // True if the machine's last update has finished, and no program has run since.
  std::map<const Machine*, bool> is_clean_;
  std::vector<Snapshot> possible_;  // what the next holder may find
  std::set<std::string> ever_stored_;
};

}  // namespace

TEST_GROUP(FilesFailover){};

TEST(FilesFailover, each_successor_finds_a_real_state_no_older_than_the_last_barrier) {
  for (const unsigned seed : seeds()) FailoverRun(seed).run();
}

}  // namespace dqlite::launcher::files::test
