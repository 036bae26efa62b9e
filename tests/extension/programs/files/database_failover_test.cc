// A program changes SQLite databases and ordinary files, also between any two steps of the recorder. Its writers pause and are killed
// at any step, and so are holders and waiters. It restores backups, and with some seeds its databases outgrow the limit and shrink again.
// DQLITE_FILES_SEEDS sets the number of seeds, and DQLITE_FILES_FIRST_SEED the first.
#include <CppUTest/TestHarness.h>
#include <fcntl.h>
#include <poll.h>

#include <algorithm>
#include <cstdlib>
#include <fstream>
#include <unordered_set>

#include "tests/extension/programs/files/database_program.h"
#include "tests/extension/programs/files/sample_database.h"

namespace dqlite::launcher::files::test {
namespace {

constexpr uint64_t kLoweredLargeBytes = 96 << 10;
constexpr size_t kSmallestPageBytes = 512;

struct MarkTotals {
  unsigned lifted = 0;
  unsigned refused_starts = 0;
  unsigned marked_starts = 0;
};

class DatabaseFailoverRun {
 public:
  DatabaseFailoverRun(unsigned seed, MarkTotals& totals) : seed_(seed), random_(seed), totals_(totals) {
    for (Machine& machine : machines_) {
      machine.follow_databases(kDatabaseNames[0], has_ballast() ? kLargeFileBytes : kLoweredLargeBytes);
      if (seed % 3 == 1 && !has_ballast()) machine.limits.transaction_bytes = 32 << 10;
      if (!has_low_limit()) continue;

      machine.pages->large_bytes = 40 << 10;
      machine.limits.file_bytes = 48 << 10;
      machine.limits.database_bytes = 64 << 10;
    }
  }

  void run() {
    create_first_content();
    for (int tenure = 0; tenure < (has_ballast() ? 3 : 6); tenure++) {
      Machine& machine = choose_successor();
      while (!catch_up(machine, Comparison::kAll)) {
      }
      hold(machine);
    }
  }

 private:
  // True if the second database is really large, which is slow.
  [[nodiscard]] bool has_ballast() const { return seed_ % 10 == 0; }
  [[nodiscard]] bool has_low_limit() const { return seed_ % 4 == 1; }
  bool one_in(unsigned count) { return random_() % count == 0; }

  void expect(bool is_true, const std::string& failure) const {
    if (is_true) return;

    const std::string history = program_ ? program_->describe(barrier_) : "";
    FAIL(("seed " + std::to_string(seed_) + ": " + failure + history).c_str());
  }

  // Some databases exist already, and some of those were not closed.
  void create_first_content() {
    const fs::path& directory = machines_[0].files;
    fs::create_directory(directory / "more");
    for (const std::string& name : kDatabaseNames) {
      const bool is_large = has_ballast() && name == kDatabaseNames[1];
      if (!is_large && one_in(4)) continue;

      SqliteProcess process(directory / name, random_());
      if (!one_in(5)) process.run("PRAGMA journal_mode = WAL");
      process.run(transaction(++numbers_, is_large ? kAddBallast : ""));
      if (one_in(2)) process.run(SqliteProcess::kClose);
      // Such a file has a watch of its own, which repeats each event.
      if (seed_ % 3 == 2) fs::create_hard_link(directory / name, scratch_.path() / fs::path(name).filename());
    }

    program_.emplace(directory, state_of(files_in(directory), "the first content"), random_, numbers_,
                     has_low_limit());
    Process(machines_[0]).hold();
    check_store();
  }

  // --- checks ---

  // Most databases are the same as at the last check.
  Result<int> examine(const Files& files, const std::string& name) {
    size_t hash = 0;
    for (const std::string& member : database_files_of(name))
      hash = 31 * hash + (files.contains(member) ? std::hash<std::string>()(files.at(member)) : 0);
    if (!examined_.contains(hash)) examined_.emplace(hash, last_transaction(files, name));
    return examined_.at(hash);
  }

  DirectoryState state_of(const Files& files, const std::string& owner) {
    DirectoryState state{.ordinary = ordinary_files(files)};
    for (size_t index = 0; index < kDatabaseNames.size(); index++) {
      const Result<int> number = examine(files, kDatabaseNames[index]);
      expect(number.is_ok(),
             owner + " has a corrupt " + kDatabaseNames[index] + ": " + number.status().message());
      state.transactions[index] = *number;
    }
    return state;
  }

  // A database may be stale only if it is marked, or if an order has accepted that.
  DirectoryState check_state(const Files& files, const std::string& owner,
                             std::set<std::string> ignored = {}) {
    ignored.insert(accepted_.begin(), accepted_.end());
    ignored.insert(marked_.begin(), marked_.end());
    DirectoryState state = state_of(files, owner);
    expect(program_->has_had(state, barrier_, ignored),
           owner + " has " + state.text() + ", which is no moment since the barrier");
    return state;
  }

  // The last holder keeps what it could not store, which is then later than its other files.
  DirectoryState check_successor(const Process& process) {
    std::set<std::string> held;
    for (const std::string& key : process.plan.kept) held.insert(relative_path_of(key));
    for (const std::string& key : process.plan.edited) {
      for (const std::string& member : database_files_of(key)) held.erase(relative_path_of(member));
    }

    DirectoryState state = check_state(files_in(process.machine.files), "the successor", held);
    for (size_t index = 0; index < kDatabaseNames.size(); index++) {
      const std::string& name = kDatabaseNames[index];
      expect(accepted_.contains(name) || program_->has_had(index, state.transactions[index], barrier_),
             "the successor has lost answered changes of " + name);
    }
    return state;
  }

  // Only the marked machine starts without an order, and only if it still has the files that it had at its last flush.
  Machine& choose_successor() {
    Machine& machine = machines_[random_() % machines_.size()];
    if (marked_.empty()) return machine;

    Machine& candidate = one_in(2) ? machine : *last_;
    Process process(candidate);
    const Result<Plan> plan = Planner(process.tree, process.store, process.applied,
                                      {.lineage = candidate.lineage,
                                       .limits = candidate.limits,
                                       .boot = candidate.boot,
                                       .program_end = candidate.program_end})
                                  .make(Comparison::kTakeover);
    if (plan.is_ok()) {
      expect(&candidate == last_, "a stale copy starts without an order");
      totals_.marked_starts++;
      return candidate;
    }

    expect(&candidate != last_ || births_ != births_in(candidate),
           "the marked machine does not start: " + plan.status().message());
    totals_.refused_starts++;
    for (const std::string& name : std::exchange(marked_, {}))
      candidate.accept_loss_of(*accepted_.insert(name).first);
    return candidate;
  }

  static std::vector<Birth> births_in(const Machine& machine) {
    std::vector<Birth> births;
    for (const std::string& name : kDatabaseNames) births.push_back(birth_of(AT_FDCWD, machine.files / name));
    return births;
  }

  // Returns a hash for each part of a file that is not zero, which also depends on its offset.
  static std::vector<size_t> parts_of(std::string_view content) {
    std::vector<size_t> parts;
    for (size_t at = 0; at < content.size(); at += kSmallestPageBytes) {
      const std::string_view part = content.substr(at, kSmallestPageBytes);
      if (part.find_first_not_of('\0') != std::string::npos)
        parts.push_back(std::hash<std::string_view>()(part) + at);
    }
    return parts;
  }

  void check_store() {
    before_step = {};
    SqlDatabase database = value_of(SqlDatabase::open(machines_[0].store, "vfs=unix"));
    const Position position = value_of(Store(database).head()).value().position;
    if (std::exchange(stored_position_, position) != position) {
      for (const auto& [path, content] : stored_ = machines_[0].stored_files()) {
        if (!stored_contents_.insert(std::hash<std::string>()(content)).second) continue;
        for (const size_t part : parts_of(content)) stored_parts_.insert(part);
      }
    }
    const size_t mark_count = std::exchange(marked_, {}).size();
    for (const auto& [name, cause] : machines_[0].marks()) marked_.insert(name);
    totals_.lifted += marked_.size() < mark_count ? 1 : 0;
    expect(marked_.empty() || has_low_limit(), "a path is marked");

    for (const int number : check_state(stored_, "the store").transactions)
      stored_transactions_.insert(number);
  }

  // Returns the files that have something that was never stored. A database counts with the transaction that it would recover.
  Files unstored_files(const Machine& machine) {
    Files files = files_in(machine.files);
    for (const std::string& name : kDatabaseNames) {
      const Result<int> number = examine(files, name);
      if (!number.is_ok() || !stored_transactions_.contains(*number)) continue;
      for (const std::string& member : database_files_of(name)) files.erase(member);
    }
    std::erase_if(files, [this](const auto& file) {
      return file.first.ends_with("-shm") || stored_contents_.contains(std::hash<std::string>()(file.second));
    });
    return files;
  }

  void check_survival(const Machine& machine, const Files& unstored) {
    if (unstored.empty()) return;

    std::unordered_set<size_t> kept;
    for (const fs::path& directory : {machine.files, machine.aside}) {
      if (!fs::exists(directory)) continue;
      for (const fs::directory_entry& each : fs::recursive_directory_iterator(directory)) {
        if (!each.is_regular_file()) continue;
        for (const size_t part : parts_of(content_at(each.path()))) kept.insert(part);
      }
    }
    for (const auto& [path, content] : unstored) {
      const auto survives = [&](size_t part) { return kept.contains(part) || stored_parts_.contains(part); };
      expect(std::ranges::all_of(parts_of(content), survives), "unstored content of " + path + " is lost");
    }
  }

  // --- waiters ---

  // Returns false after a crash.
  bool catch_up(Machine& machine, Comparison comparison) {
    // After a crash, a half-moved database would look like new content.
    if (!unstored_.contains(&machine)) unstored_[&machine] = unstored_files(machine);
    is_clean_[&machine] = false;
    try {
      Process process(machine);
      if (one_in(2)) crash_after(random_() % (one_in(2) ? 30 : 150));
      const Status updated = process.update(comparison);
      expect(updated.is_ok(), updated.message());
      is_clean_[&machine] = true;
      move_local_databases_aside(process);
    } catch (const Crash&) {
    }
    before_step = {};

    check_survival(machine, unstored_[&machine]);
    if (!is_clean_[&machine]) return false;

    unstored_[&machine].clear();
    fs::remove_all(machine.aside);
    return true;
  }

  // A database that was never stored stays in the node's directory, which may import it. A warning names it to the administrator.
  static void move_local_databases_aside(const Process& process) {
    const Machine& machine = process.machine;
    for (const auto& [path, cause] : process.unprotected()) {
      if (cause != Cause::kLocalDatabase) continue;

      fs::create_directories((machine.aside / path).parent_path());
      for (const std::string& member : database_files_of(path)) {
        if (fs::exists(machine.files / member)) fs::rename(machine.files / member, machine.aside / member);
      }
    }
  }

  void let_waiter_follow(const Machine& holder) {
    Machine& waiter = machines_[random_() % machines_.size()];
    if (&waiter == &holder || !catch_up(waiter, is_clean_[&waiter] ? Comparison::kChanges : Comparison::kAll))
      return;

    // A tool's side files may stay if they change nothing.
    const Files files = files_in(waiter.files);
    check_state(files, "a waiter");
    expect(std::ranges::includes(files, stored_), "a waiter differs from the store");
    if (one_in(8)) open_copy(waiter);
  }

  // An administrator uses a tool on the wrong machine.
  void open_copy(Machine& waiter) {
    SqliteProcess tool(waiter.files / kDatabaseNames[random_() % 2], random_());
    tool.run(one_in(2) ? transaction(++numbers_) : "SELECT count(*) FROM sqlite_schema");
    if (one_in(2)) tool.run(SqliteProcess::kClose);
    is_clean_[&waiter] = false;
    unstored_.erase(&waiter);
  }

  // --- the holder ---

  void pass_barrier(size_t moment) {
    barrier_ = moment;
    check_store();
  }

  // The barrier lets a response pass at once if the holder was idle when it last looked, and no event is queued.
  void step_and_check_fast_path(Process& process) {
    if (one_in(2)) {
      process.recorder->notice_changes();
      is_idle_ = !process.recorder->has_changes();
    }
    program_->step();

    pollfd events{process.watch->descriptor(), POLLIN, 0};
    if (is_idle_ && ::poll(&events, 1, 0) == 0) pass_barrier(program_->now());
  }

  // Lets the program run between the steps of `work`.
  Status interleave(const std::function<Status()>& work) {
    before_step = [this, changes_left = random_() % 6, rarity = 1U << random_() % 5]() mutable {
      if (steps_left_-- == 0) throw Crash();
      if (changes_left == 0 || !one_in(rarity)) return;

      changes_left--;
      one_in(12) ? program_->rush() : program_->step();
    };
    Status outcome = work();
    before_step = {};
    return outcome;
  }

  // A flush may time out while a writer is paused, or has left a hot journal. The store may fail too.
  void flush(Process& process) {
    std::optional<FailingCommit> failure;
    if (const unsigned kind = random_() % 32; kind < 4) failure.emplace(kind / 3, kind % 2 == 0);

    const size_t moment = program_->now();
    const std::vector<Birth> births = births_in(process.machine);
    const Status flushed = interleave([&] { return process.recorder->flush(Clock::now()); });
    expect(flushed.is_ok() || flushed.code() == Code::kTimeout || flushed.code() == Code::kBusy,
           flushed.message());
    is_idle_ = !process.recorder->has_changes();
    if (flushed.is_ok()) births_ = births;
    pass_barrier(flushed.is_ok() ? moment : barrier_);
  }

  // Without a transaction, nothing may keep the barrier busy.
  void settle(Process& process) {
    program_->settle();
    const Status flushed = process.recorder->flush(Clock::now());
    expect(flushed.is_ok(), flushed.message());
    pass_barrier(program_->now());
    is_idle_ = !process.recorder->has_changes();
    expect(is_idle_, "the holder stays busy");
    expect(process.unprotected().empty() || has_low_limit(), "a path is unprotected");
    births_ = births_in(process.machine);
  }

  void stop(Process& process) {
    one_in(2) ? program_->close() : program_->settle();
    program_->kill();
    process.stop();
    pass_barrier(program_->now());
  }

  // The last holder decides only at its takeover whether its changes count.
  void take_over(Process& process) {
    const Files unstored = unstored_files(process.machine);
    must_work(process.try_to_hold([&] {
      move_local_databases_aside(process);
      check_survival(process.machine, unstored);
      const DirectoryState found = check_successor(process);
      program_.emplace(process.machine.files, found, random_, numbers_, has_low_limit());
    }));
  }

  void hold(Machine& machine) {
    std::optional<Process> holder(machine);
    take_over(*holder);
    barrier_ = 0;
    is_idle_ = false;
    steps_left_ = random_() % (has_ballast() ? 1500 : 3000);
    is_clean_[&machine] = false;
    unstored_.erase(&machine);
    try {
      Process& process = *holder;
      last_ = &machine;
      births_ = births_in(machine);
      while (!one_in(100)) {
        for (unsigned count = random_() % 4; count > 0; count--) step_and_check_fast_path(process);
        if (one_in(12)) program_->rush();
        one_in(8) ? settle(process) : flush(process);

        if (one_in(2)) must_work(interleave([&] { return process.recorder->do_background_work().status(); }));
        if (one_in(3)) let_waiter_follow(machine);
      }
      return stop(process);
    } catch (const Crash&) {
    }

    holder.reset();
    check_store();
    for (unsigned count = random_() % 4; count > 0; count--) program_->step();
    program_->kill();
    machine.program_end = ProgramEnd::kUnseen;
    if (!one_in(4)) return;

    machine.boot++;
    if (!has_low_limit()) lose_a_write(machine.files / kDatabaseNames[random_() % 2]);
  }

  // After a power cut, a file may have its size and its time, but not all of its content.
  void lose_a_write(const fs::path& path) {
    if (!fs::exists(path) || fs::file_size(path) == 0) return;

    const fs::file_time_type time = fs::last_write_time(path);
    const size_t offset = random_() % fs::file_size(path) / kSmallestPageBytes * kSmallestPageBytes;
    std::fstream(path, std::ios::in | std::ios::out).seekp(offset) << std::string(kSmallestPageBytes, '\0');
    fs::last_write_time(path, time);
  }

  const unsigned seed_;
  std::mt19937 random_;
  MarkTotals& totals_;
  Scratch scratch_;
  std::vector<Machine> machines_{{scratch_.path(), "n1"}, {scratch_.path(), "n2"}, {scratch_.path(), "n3"}};
  // True if the machine's last update has finished, and nothing has used its files since.
  std::map<const Machine*, bool> is_clean_;
  std::map<const Machine*, Files> unstored_;

  Machine* last_ = machines_.data();  // runs the program, or ran it last
  std::vector<Birth> births_;         // of its databases, at its last flush
  std::set<std::string> marked_;
  std::set<std::string> accepted_;

  int numbers_ = 0;
  std::optional<DatabaseProgram> program_;  // the last that has run
  size_t barrier_ = 0;                      // the moment of the last barrier
  bool is_idle_ = false;
  unsigned steps_left_ = 0;  // until the holder crashes

  Position stored_position_;
  Files stored_;
  // These three have all that the store has ever had.
  std::set<int> stored_transactions_{0};
  std::unordered_set<size_t> stored_contents_;
  std::unordered_set<size_t> stored_parts_;
  std::map<size_t, Result<int>> examined_;  // by the hash of the files
};

}  // namespace

TEST_GROUP(FilesDatabaseFailover){};

TEST(FilesDatabaseFailover, each_successor_finds_intact_databases_of_one_moment_since_the_last_barrier) {
  MarkTotals totals;
  for (const unsigned seed : seeds()) DatabaseFailoverRun(seed, totals).run();
  if (seeds().at(0) == 1)
    CHECK(totals.lifted != 0 && totals.refused_starts != 0 && totals.marked_starts != 0);
}

}  // namespace dqlite::launcher::files::test
