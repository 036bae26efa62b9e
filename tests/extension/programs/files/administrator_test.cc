// An administrator edits, deletes and copies files on any machine, as root and as the program's user, between and during runs. Machines
// stop and crash in any order, containers are recreated, disks are restored, and the power fails. The administrator also chooses paths, with
// and without --force. DQLITE_FILES_SEEDS sets the number of seeds, and DQLITE_FILES_FIRST_SEED the first.
#include <CppUTest/TestHarness.h>
#include <unistd.h>

#include <algorithm>
#include <random>

#include "tests/extension/programs/files/machines.h"

namespace dqlite::launcher::files::test {
namespace {

constexpr size_t kMaxFileBytes = 40;

// What the test knows of a machine.
struct Host : Machine {
  Host(const fs::path& cluster, const std::string& name) : Machine(cluster, name) {
    limits.file_bytes = kMaxFileBytes;
  }

  // Stored files that the administrator has deleted here, and that have not been reported yet.
  Files deleted_here{};
  std::set<Files::value_type> had{};  // each file that has ever been in its directory while it was stored
  bool is_order_forced = false;
  struct Backup {
    Files files;
    std::string state;
    unsigned run = 0;
  };
  std::optional<Backup> backup{};
};

void replace_files(const fs::path& directory, const Files& files) {
  for (const fs::directory_entry& each : fs::directory_iterator(directory)) {
    const AsUser root(AsUser::kRoot);
    fs::remove_all(each.path());
  }
  for (const auto& [path, content] : files) {
    fs::create_directories((directory / path).parent_path());
    write_file(directory / path, content);
  }
}

// The remedy that the messages name.
void give_to_program(const fs::path& directory) {
  if (!AsUser::is_possible()) return;

  const AsUser root(AsUser::kRoot);
  for (const fs::directory_entry& each : fs::recursive_directory_iterator(directory))
    CHECK(::chown(each.path().c_str(), AsUser::kProgram, static_cast<gid_t>(-1)) == 0);
}

// Returns the files that are not, and are not in or beside, one of `paths`.
Files without(Files files, const std::set<std::string>& paths) {
  std::erase_if(files, [&](const auto& file) {
    return std::ranges::any_of(paths, [&](const std::string& path) {
      return main_file_of(file.first) == main_file_of(path) || file.first.starts_with(path + "/");
    });
  });
  return files;
}

std::string text_of(const Files& files) {
  std::string text;
  for (const auto& [path, content] : files) text += " " + path + "=" + content;
  return text;
}

bool has_damage(const Files& files) {
  return std::ranges::any_of(files, [](const auto& file) { return file.second.starts_with('\0'); });
}

struct Totals {
  unsigned counted_after_crash = 0;
  unsigned refused_orders = 0;
  unsigned published_orders = 0;
  unsigned forced_losses = 0;
  unsigned put_back_files = 0;
  unsigned counted_edits = 0;
  unsigned undone_deletions = 0;
  unsigned kept_held_files = 0;
  unsigned refused_starts = 0;
  unsigned marked_starts = 0;
};

class AdministeredCluster {
 public:
  AdministeredCluster(unsigned seed, Totals& totals) : random_(seed), seed_(seed), totals_(totals) {}

  void run() {
    replace_files(last_->files, image_);
    holder_.emplace(*last_).hold();
    flush();

    for (step_ = 0; step_ < 150; step_++) {
      Host& host = one_in(2) ? *last_ : hosts_[random_() % hosts_.size()];
      if (one_in(2)) {
        administer(host);
      } else if (is_running(host)) {
        act_on_holder();
      } else if (one_in(4)) {
        choose(host);
      } else {
        act_on_waiter(host);
      }
    }
  }

 private:
  bool one_in(unsigned count) { return random_() % count == 0; }
  [[nodiscard]] bool is_running(const Host& host) const { return holder_ && last_ == &host; }
  void expect(bool condition, const std::string& what) const {
    CHECK_TEXT(condition,
               ("seed " + std::to_string(seed_) + ", step " + std::to_string(step_) + ": " + what).c_str());
  }

  // --- the administrator ---

  void administer(Host& host) {
    const std::string directory = std::array{"", "", "d/", "d/e/"}[random_() % 4];
    const std::string path = directory + std::array{"a", "b", "db", "db-wal"}[random_() % 4];
    const std::string content = std::to_string(step_) + std::string(one_in(12) ? kMaxFileBytes : 1, '.');
    const bool is_root = one_in(3);
    const bool is_deletion = one_in(4);
    const bool is_everywhere = one_in(5);

    const AsUser user(is_root ? AsUser::kRoot : AsUser::kProgram);
    const mode_t mask = ::umask(one_in(3) ? 077 : 022);
    for (Host& each : hosts_) {
      if (&each == &host || is_everywhere)
        change(each, path, is_deletion ? std::nullopt : std::optional(content));
    }
    ::umask(mask);
  }

  // The program's user may lack the permission.
  void change(Host& host, const std::string& path, const std::optional<std::string>& content) {
    std::error_code ignored;
    const fs::path file = host.files / path;
    const std::string former = content_at(file);
    if (!content || one_in(2)) {
      if (fs::remove(file, ignored) && !is_running(host) && in_step_[&host].contains(former))
        host.deleted_here[path] = former;
      if (&host == last_) is_held_intact_ = false;
    }
    if (!content) return;

    fs::create_directories(file.parent_path(), ignored);
    write_file(file, *content);
    host.deleted_here.erase(path);
  }

  void replace_disk(Host& host, const Files& files) {
    replace_files(host.files, files);
    host.deleted_here.clear();
    in_step_.erase(&host);
    if (&host != last_) return;

    do_edits_count_ = may_edits_count_ = false;
    is_held_intact_ = false;
  }

  // The order often waits while the program runs elsewhere.
  void choose(Host& host) {
    ChoiceSettings settings{.aside_directory = host.aside, .takes_deletions = !one_in(3)};
    settings.is_forced = one_in(3) && !has_damage(files_in(host.files)) && !has_damage(files_in(host.aside));
    if (fs::exists(host.aside) && one_in(2)) {
      settings.aside_paths = {""};
    } else {
      settings.keys = {std::array{".", ".", "./a", "./db", "./d"}[random_() % 5]};
    }

    const Files before = files_in(host.files);
    const Choice choice = host.choose(settings);
    expect(files_in(host.files) == before, "an order has changed files by itself");
    if (choice.changes.empty()) return;
    if (!choice.conflicts.empty() && !settings.is_forced) {
      totals_.refused_orders++;
      return;
    }

    host.is_order_forced = settings.is_forced;
    if (one_in(3)) return;
    if (holder_) stop();
    holder_.reset();
    take_over(host, false);
  }

  void note_what_it_has(Host& host) {
    for (const auto& [path, content] : files_in(host.files)) {
      if (stored_.contains(path) && stored_.at(path) == content) host.had.emplace(path, content);
    }
  }

  // --- the holder ---

  void act_on_holder() {
    if (one_in(2)) return flush();
    one_in(3) ? crash() : stop();
    holder_.reset();
  }

  void crash() {
    if (one_in(2)) return;

    may_edits_count_ = false;
    if (one_in(2)) {
      last_->program_end = ProgramEnd::kKilled;
    } else {
      fail_power();
    }
  }

  // The files that the program has written keep their sizes, but not their content.
  void fail_power() {
    last_->boot++;
    may_edits_count_ = false;
    const Files files = files_in(last_->files);
    for (const auto& [path, content] : without(stored_, held_)) {
      const std::optional<AppliedVersion> version = value_of(holder_->applied.find("./" + path));
      if (version && version->signature == 0 && files.contains(path) && files.at(path) == content)
        write_file(last_->files / path, std::string(content.size(), '\0'));
    }
  }

  // For each file, either the promise holds, or the list names it.
  void flush() {
    must_work(holder_->flush());
    held_.clear();
    for (const auto& [path, cause] : holder_->unprotected()) held_.insert(path);
    is_held_intact_ = true;

    const Files before = std::exchange(stored_, last_->stored_files());
    expect(without(files_in(last_->files), held_) == without(stored_, held_),
           "a file is neither stored nor named");
    for (const auto& [path, content] : before) {
      if (without({{path, content}}, held_).empty())
        expect(stored_[path] == content, path + " has lost its stored version");
    }
    const std::map<std::string, Cause> marks = last_->marks();
    for (const auto& [path, cause] : holder_->unprotected()) {
      const auto covers = [&path = path](const std::string& each) {
        return main_file_of(each) == main_file_of(path);
      };
      if (cause == Cause::kTooLarge && before.contains(path))
        expect(std::ranges::any_of(accepted_, covers) ||
                   std::ranges::any_of(marks, covers, [](const auto& mark) { return mark.first; }),
               path + " is stale, and not marked");
    }
    for (const auto& [path, content] : stored_) {
      expect(!content.starts_with('\0'), "the result of a power failure is published");
      ever_stored_.insert(content);
    }
    note_what_it_has(*last_);
  }

  void stop() {
    flush();
    if (last_->backup && held_.empty() && one_in(5)) {
      holder_->stop([this] { replace_disk(*last_, last_->backup->files); });
      holder_.reset();
      return take_over(*last_, false);
    }

    const unsigned syncs = file_system_syncs();
    survives_crash([this] { holder_->stop(); }, 12);
    do_edits_count_ = has_clean_stop(holder_.emplace(*last_));
    if (file_system_syncs() == syncs && one_in(2)) fail_power();
  }

  static bool has_clean_stop(Process& process) {
    const std::optional<RunMarker> marker = value_of(RunRecord(process.applied).marker());
    return marker && marker->is_clean();
  }

  // --- the other machines ---

  void act_on_waiter(Host& host) {
    const unsigned choice = random_() % 12;
    if (choice == 0) {
      replace_files(host.files, {});
      fs::remove(host.files);
      fs::create_directory(host.files);
      replace_disk(host, image_);
    } else if (choice == 1 && !has_damage(files_in(host.files))) {
      host.backup = {files_in(host.files), content_at(host.state), runs_};
    } else if (choice == 2 && host.backup && host.backup->run != runs_) {
      replace_disk(host, host.backup->files);
      write_file(host.state, host.backup->state);
    } else if (choice < 6 && !holder_) {
      take_over(host, false);
    } else {
      follow(host, one_in(2) ? Comparison::kAll : Comparison::kChanges);
    }
  }

  bool survives_crash(const std::function<void()>& work, unsigned max_steps) {
    if (one_in(4)) crash_after(random_() % max_steps);
    bool has_finished = false;
    try {
      work();
      has_finished = true;
    } catch (const Crash&) {
    }
    before_step = {};
    return has_finished;
  }

  void follow(Host& host, Comparison comparison) {
    const Files before = files_in(host.files);
    Status outcome;
    std::optional<Process> waiter(host);
    const bool has_finished = survives_crash([&] { outcome = waiter->update(comparison); }, 60);
    const Plan plan = waiter->plan;
    waiter.reset();

    check_nothing_lost(host, before, plan);
    note_what_it_has(host);
    if (&host == last_ && do_edits_count_)
      expect(files_in(host.files) == before, "the last holder has undone an edit");
    if (!has_finished || !outcome.is_ok() || comparison != Comparison::kAll) return;
    if ((&host == last_ && plan.has_stale_copy()) || !host.order.empty()) return;

    // After a crash, only the takeover compares the files.
    if (&host == last_ && may_edits_count_ && !do_edits_count_) return;

    in_step_[&host] = contents_of(stored_);
    if (!holder_ && one_in(2)) take_over(host, true);
  }

  void take_over(Host& host, bool is_current) {
    const Files before = files_in(host.files);
    wait_for_file_clock();  // otherwise chance would decide which files count as changed during the run
    const std::map<std::string, Cause> marks = host.marks();
    const Status outcome = holder_.emplace(host).try_to_hold();
    for (const auto& [key, file] : holder_->chosen) host.deleted_here.erase(relative_path_of(key));
    check_nothing_lost(host, before, holder_->plan);
    if (outcome.message().find("accept-loss") != std::string::npos) return meet_refusal(host, before);
    expect(marks.empty() || &host == last_, "a stale copy is used without an order");
    totals_.marked_starts += marks.empty() ? 0 : 1;
    if (!outcome.is_ok()) {
      expect(!is_current, "a current machine cannot take over: " + outcome.message());
      expect(outcome.message().find(host.files.string() + "/") != std::string::npos,
             "no path is named: " + outcome.message());
      give_to_program(host.files);
      if (&host == last_) do_edits_count_ &= has_clean_stop(*holder_);
      return take_over(host, true);
    }

    holder_->chosen.empty() ? check_takeover(host, before) : check_order(host, before);
    last_ = &host;
    runs_++;
    do_edits_count_ = false;
    may_edits_count_ = true;
    host.deleted_here.clear();
    in_step_.erase(&host);
    flush();
  }

  // The administrator often gives the order that the message names.
  void meet_refusal(Host& host, const Files& before) {
    holder_.reset();
    totals_.refused_starts++;
    expect(&host != last_ || !is_held_intact_, "the marked machine does not start");
    expect(files_in(host.files) == before, "a refused start has changed files");
    if (one_in(2)) return;

    for (const auto& [path, cause] : host.marks()) host.accept_loss_of(*accepted_.insert(path).first);
    take_over(host, false);
  }

  void check_takeover(const Host& host, const Files& before) {
    const Files after = files_in(host.files);
    const Files published = host.stored_files();
    if (&host != last_)
      return expect(published == stored_, "another machine than the last holder has published its files");

    for (const std::string& path : held_) {
      if (!is_held_intact_ || !before.contains(path) || !stored_.contains(path)) continue;
      expect(after.contains(path) && after.at(path) == before.at(path), path + " is rolled back");
      totals_.kept_held_files++;
    }

    std::set<std::string> unprotected = held_;
    for (const auto& [path, cause] : holder_->unprotected()) unprotected.insert(path);
    if (do_edits_count_) {
      if (before.empty()) expect(published == stored_, "an empty directory has deleted files");
      if (!without(before, unprotected).empty())
        expect(after == before, "an edit is undone:" + text_of(before) + " became" + text_of(after));
      totals_.counted_edits += published != stored_ ? 1 : 0;
      return;
    }

    // After a crash, all differences count, or none.
    if (may_edits_count_ && !holder_->plan.edited.empty()) {
      expect(after == before, "only some changes count:" + text_of(before) + " became" + text_of(after));
      totals_.counted_after_crash++;
      return;
    }

    expect(without(published, held_) == without(stored_, held_), "a change that is no edit is published");
  }

  // Without --force, an order replaces only versions that its machine has had. It keeps all that it replaces.
  void check_order(const Host& host, const Files& before) {
    const Files published = host.stored_files();
    Contents kept = host.contents_deleted();
    kept.merge(host.contents_aside());  // a database goes there whole if its WAL is unknown
    for (const auto& [path, content] : stored_) {
      if (published.contains(path) && published.at(path) == content) continue;

      const bool is_chosen = holder_->chosen.contains("./" + path);
      expect(is_chosen || &host == last_, path + " has changed, but was not chosen");
      if (!is_chosen) continue;

      expect(kept.contains(content), path + " is replaced and not kept");
      const bool is_lost = !host.had.contains({path, content});
      expect(!is_lost || host.is_order_forced, path + "=" + content + " is lost without --force");
      totals_.forced_losses += is_lost ? 1 : 0;
    }

    const Files after = files_in(host.files);
    for (const auto& [key, file] : holder_->chosen) {
      const std::string path = relative_path_of(key);
      if (file.is_in_place && before.contains(path))
        expect(after.contains(path) && after.at(path) == before.at(path), path + " is chosen, and undone");
      if (!file.is_in_place && !file.source.empty()) {
        expect(after.contains(path) && !fs::exists(host.aside / file.source), path + " is not put back");
        totals_.put_back_files++;
      }
    }
    totals_.published_orders++;
  }

  // A file in the directory for files that were moved aside is a warning.
  void check_nothing_lost(Host& host, const Files& before, const Plan& plan) {
    const Files after = files_in(host.files);
    Contents kept = contents_of(after);
    kept.merge(host.contents_aside());
    for (const auto& [path, content] : before) {
      if (kept.contains(content)) continue;
      expect(ever_stored_.contains(content), path + " is lost without a report");
      expect(stored_.contains(path) || host.contents_deleted().contains(content),
             path + " is deleted and not kept");
    }

    for (const std::string& key : plan.undone)
      totals_.undone_deletions += host.deleted_here.erase(relative_path_of(key));

    // A deletion that the cluster has made too is not undone. If an order publishes that content again, it is a new file.
    std::erase_if(host.deleted_here, [this](const auto& file) { return !stored_.contains(file.first); });
    for (const auto& [path, content] : host.deleted_here)
      expect(!after.contains(path) || after.at(path) != content, path + " is back without a report");
  }

  std::mt19937 random_;
  const unsigned seed_;
  Totals& totals_;
  unsigned step_ = 0;
  const Files image_{{"a", "of the image"}};
  AsUser user_{AsUser::kProgram};
  Scratch scratch_;
  std::vector<Host> hosts_{{scratch_.path(), "n1"}, {scratch_.path(), "n2"}, {scratch_.path(), "n3"}};
  std::map<const Host*, Contents> in_step_;  // what was stored at each machine's last complete comparison

  Host* last_ = hosts_.data();  // runs the program, or ran it last
  std::optional<Process> holder_;
  unsigned runs_ = 0;
  bool do_edits_count_ = false;  // true after a clean stop
  bool may_edits_count_ =
      true;  // true if the last run has had no kill, reboot or replaced disk since its start
  std::set<std::string> held_;  // the unprotected paths at the last flush
  bool is_held_intact_ = true;  // true if no file was deleted or replaced since then
  std::set<std::string> accepted_;
  Files stored_;
  std::set<std::string> ever_stored_;
};

}  // namespace

TEST_GROUP(FilesAdministrator){};

TEST(FilesAdministrator, nothing_is_lost_without_a_report_and_a_current_machine_can_take_over) {
  Totals totals;
  for (const unsigned seed : seeds()) AdministeredCluster(seed, totals).run();
  if (seeds().at(0) != 1) return;  // a repeated seed need not reach every case

  CHECK(totals.published_orders != 0 && totals.refused_orders != 0 && totals.forced_losses != 0);
  CHECK(totals.put_back_files != 0 && totals.counted_after_crash != 0);
  CHECK(totals.counted_edits != 0 && totals.undone_deletions != 0);
  CHECK(totals.kept_held_files != 0);
  CHECK(totals.refused_starts != 0 && totals.marked_starts != 0);
}

}  // namespace dqlite::launcher::files::test
