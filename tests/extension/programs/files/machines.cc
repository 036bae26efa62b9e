#include "tests/extension/programs/files/machines.h"

#include <CppUTest/TestHarness.h>
#include <linux/posix_acl.h>
#include <poll.h>
#include <sqlite3.h>
#include <sys/syscall.h>
#include <sys/xattr.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cstdlib>
#include <fstream>
#include <numeric>

#include "codec/base/text/lists.h"
#include "codec/fields.h"

namespace {
unsigned syncfs_calls = 0;
}  // namespace

// These two replace functions of the C library, so that a simulated power failure knows what is durable.
extern "C" int syncfs(int descriptor) noexcept {
  syncfs_calls++;
  return static_cast<int>(::syscall(SYS_syncfs, descriptor));
}

extern "C" int fsync(int descriptor) {
  using dqlite::launcher::files::test::before_sync;
  if (before_sync) before_sync(std::filesystem::read_symlink("/proc/self/fd/" + std::to_string(descriptor)));
  return static_cast<int>(::syscall(SYS_fsync, descriptor));
}

namespace dqlite::launcher::files::test {

unsigned file_system_syncs() {
  return syncfs_calls;
}

std::vector<unsigned> seeds() {
  const auto number_in = [](const char* variable, unsigned otherwise) {
    const char* given = std::getenv(variable);
    return given != nullptr ? static_cast<unsigned>(std::atoi(given)) : otherwise;
  };

  std::vector<unsigned> all(number_in("DQLITE_FILES_SEEDS", 20));
  std::iota(all.begin(), all.end(), number_in("DQLITE_FILES_FIRST_SEED", 1));
  return all;
}

void wait_for_file_clock() {
  const std::chrono::nanoseconds now = std::chrono::system_clock::now().time_since_epoch();
  while (file_clock_ns() <= now.count()) ::poll(nullptr, 0, 1);
}

void crash_after(unsigned steps) {
  before_step = [steps]() mutable {
    if (steps-- == 0) throw Crash();
  };
}

// A commit ends with the deletion of its journal. The next reader rolls back a journal that stays.
FailingCommit::FailingCommit(unsigned commits_before, bool takes_effect) {
  static std::pair<unsigned, bool> plan;
  plan = {commits_before, takes_effect};
  const auto fail_to_unlink = +[](const char* path) {
    if (!std::string_view(path).ends_with("/store-journal") || plan.first-- != 0) return ::unlink(path);

    if (plan.second) ::unlink(path);
    errno = EIO;
    return -1;
  };
  sqlite3_vfs* const vfs = sqlite3_vfs_find("unix");
  vfs->xSetSystemCall(vfs, "unlink", reinterpret_cast<sqlite3_syscall_ptr>(fail_to_unlink));
}

FailingCommit::~FailingCommit() {
  sqlite3_vfs* const vfs = sqlite3_vfs_find("unix");
  vfs->xSetSystemCall(vfs, "unlink", nullptr);
}

bool AsUser::is_possible() {
  static const bool kIsRoot = ::geteuid() == kRoot;
  return kIsRoot;
}

AsUser::AsUser(uid_t user) : former_(::geteuid()) {
  if (is_possible()) CHECK(::setresuid(user, user, kRoot) == 0);
}

AsUser::~AsUser() {
  if (is_possible() && ::setresuid(former_, former_, kRoot) != 0) std::abort();
}

void must_work(const Status& status) {
  CHECK_TEXT(status.is_ok(), status.message().c_str());
}

std::string content_at(const fs::path& path) {
  std::ifstream file(path);
  std::string content;
  char piece[64 << 10];
  while (file.read(piece, sizeof piece).gcount() > 0)
    content.append(piece, static_cast<size_t>(file.gcount()));
  return content;
}

void write_file(const fs::path& path, const std::string& content) {
  std::ofstream(path) << content;
}

Files files_in(const fs::path& directory) {
  const AsUser root(AsUser::kRoot);
  Files files;
  if (!fs::exists(directory)) return files;

  for (const fs::directory_entry& each : fs::recursive_directory_iterator(directory)) {
    const bool is_temporary = each.path().filename().string().starts_with(kTemporaryPrefix);
    if (fs::is_regular_file(each.symlink_status()) && !is_temporary)
      files[each.path().lexically_relative(directory)] = content_at(each.path());
  }
  return files;
}

Contents contents_of(const Files& files) {
  Contents contents;
  for (const auto& [path, content] : files) contents.insert(content);
  return contents;
}

bool set_acl(const fs::path& path, bool is_default, unsigned of_user, unsigned of_group, unsigned of_others) {
  Bytes value = write_fields(uint32_t{2});
  const auto add = [&value](uint16_t tag, unsigned permissions, uint32_t id = UINT32_MAX) {
    const Bytes entry = write_fields(tag, static_cast<uint16_t>(permissions), id);
    value.insert(value.end(), entry.begin(), entry.end());
  };
  add(ACL_USER_OBJ, 7);
  add(ACL_USER, of_user, 61001);
  add(ACL_GROUP_OBJ, of_group);
  add(ACL_MASK, of_user | of_group);
  add(ACL_OTHER, of_others);
  const char* name = is_default ? "system.posix_acl_default" : "system.posix_acl_access";
  return ::lsetxattr(path.c_str(), name, value.data(), value.size(), 0) == 0;
}

namespace {

std::string extended_attributes_text(const fs::path& path) {
  std::array<char, 4096> buffer;
  const auto text_of = [&buffer](ssize_t size) {
    return std::string(buffer.data(), static_cast<size_t>(std::max<ssize_t>(size, 0)));
  };
  std::vector<std::string> names =
      base::parts_of(text_of(::llistxattr(path.c_str(), buffer.data(), buffer.size())), std::string(1, '\0'));
  std::ranges::sort(names);

  std::string text;
  for (const std::string& name : names) {
    const std::string value = text_of(::lgetxattr(path.c_str(), name.c_str(), buffer.data(), buffer.size()));
    if (!name.starts_with("security."))
      text.append(" ").append(name).append(std::to_string(std::hash<std::string>()(value)));
  }
  return text;
}

}  // namespace

Snapshot snapshot_of(const fs::path& directory) {
  Snapshot snapshot;
  for (const fs::directory_entry& each : fs::recursive_directory_iterator(directory)) {
    FileInfo info{};
    ::lstat(each.path().c_str(), &info);
    std::string& text = snapshot[each.path().lexically_relative(directory)];
    text = std::to_string(info.st_mode) + " " +
           std::to_string(S_ISDIR(info.st_mode) ? 0 : mtime_ns_of(info)) + " ";
    if (S_ISREG(info.st_mode)) text += std::to_string(std::hash<std::string>()(content_at(each.path())));
    if (S_ISLNK(info.st_mode)) text += fs::read_symlink(each.path());
    text += extended_attributes_text(each.path());
  }
  return snapshot;
}

// Syncs cost nothing in memory.
Scratch::Scratch() {
  std::string name =
      (fs::is_directory("/dev/shm") ? "/dev/shm" : fs::temp_directory_path()) / "dqlite-files-XXXXXX";
  CHECK(::mkdtemp(name.data()) != nullptr);
  path_ = fs::canonical(name);

  // The names of temporary files are seeded, and killed processes leave some behind, so runs must not share a directory.
  if (sqlite3_temp_directory != nullptr && fs::exists(sqlite3_temp_directory)) return;  // of an outer Scratch
  sqlite3_free(sqlite3_temp_directory);
  sqlite3_temp_directory = sqlite3_mprintf("%s", path_.c_str());
}

Scratch::~Scratch() {
  before_step = {};
  before_sync = {};
  const AsUser root(AsUser::kRoot);
  std::error_code ignored;
  fs::remove_all(path_, ignored);
}

Machine::Machine(const fs::path& cluster, const std::string& name)
    : store(cluster / "store"),
      files(cluster / name),
      aside(cluster / (name + "-aside")),
      deleted(cluster / (name + "-deleted")),
      state(cluster / (name + "-state")) {
  fs::create_directory(files);
}

void Machine::follow_databases(const std::string& program_database, uint64_t large_bytes) {
  pages = {.program_database = "./" + program_database,
           .enable = Status::ok,
           .large_bytes = large_bytes,
           .read_timeout = std::chrono::hours(1),
           .old_wal_age_per_byte = std::chrono::seconds(1)};
}

Choice Machine::choose(ChoiceSettings settings) {
  settings.aside_directory = aside;
  settings.boot = boot;
  settings.program_end = program_end;
  settings.limits = limits;

  Process process(*this);
  const AsUser root(AsUser::kRoot);
  Choice choice = value_of(find_choice(process.tree, &process.store, process.applied, settings));
  if (choice.changes.empty() || (!choice.conflicts.empty() && !settings.is_forced)) return choice;

  order.clear();
  for (const auto& [key, file] : choice.files) order.push_back(file);
  return choice;
}

Process::Process(Machine& of)
    : machine(of),
      database(value_of(SqlDatabase::open(of.store, "vfs=unix"))),
      applied(value_of(AppliedState::open(of.state))),
      tree(value_of(Tree::open(value_of(Selection::of({of.files}, of.patterns, of.files)), of.files,
                               [&of] { return of.databases; }))) {}

Status Process::update(Comparison comparison) {
  PlanSettings settings{
      .lineage = machine.lineage, .limits = machine.limits, .shared_prefixes = machine.shared_prefixes};
  settings.boot = machine.boot;
  settings.program_end = machine.program_end;
  const Result<ChosenFiles> confirmed =
      confirm_choice(tree, store, machine.order,
                     {.aside_directory = machine.aside, .boot = machine.boot, .limits = machine.limits});
  if (!confirmed.is_ok()) machine.order.clear();
  settings.chosen = chosen = confirmed.is_ok() ? *confirmed : ChosenFiles();
  if (watch) settings.watch_directory = std::bind_front(&ChangeWatch::add_watch, watch.get());
  Mirror mirror(tree, store, applied, {machine.aside, machine.deleted, settings, machine.chunk_lists});
  DQLITE_TRY_VALUE(const Plan done,
                   mirror.update(comparison, [this](const Plan& announced) { plan = announced; }));
  plan.kept = done.kept;
  return Status::ok();
}

Status Process::try_to_hold(const std::function<void()>& after_update) {
  static uint64_t epoch = 0;
  const std::optional<Head> head = value_of(store.head());
  const bool has_stored_state = head && head->selection == tree.selection().text();
  recorder.reset();
  watch = std::make_unique<ChangeWatch>(value_of(ChangeWatch::open(tree)));
  const Status updated = has_stored_state ? update(Comparison::kTakeover) : RunRecord(applied).clear();
  machine.order.clear();
  DQLITE_TRY(updated);
  if (after_update) after_update();

  const RunId run = value_of(RunRecord(applied).begin_run(++epoch));
  writer = std::make_unique<StoreWriter>(value_of(StoreWriter::open(
      store, {tree.selection().text(), run, machine.state.string() + ".spool", "", machine.limits})));
  recorder = std::make_unique<Recorder>(tree, store, *writer, *watch, applied);
  recorder->set_boot(machine.boot, {});
  if (machine.pages) recorder->use_pages(*machine.pages);
  DQLITE_TRY(has_stored_state ? recorder->begin(plan.kept, plan.unverified)
                              : recorder->begin_with_own_files());
  DQLITE_TRY(flush());

  machine.program_end = ProgramEnd::kExited;
  return recorder->mark_start(machine.lineage);
}

void Process::stop(const std::function<void()>& meanwhile) {
  recorder->close_files();
  must_work(flush());
  if (meanwhile) meanwhile();

  wait_for_file_clock();
  const StoreHistory history = value_of(StoreHistory::of(store, writer->head(), machine.lineage));
  must_work(
      RunRecord(applied).set_marker(value_of(RunMarker::of_clean_stop(tree, history, file_clock_ns()))));
}

Files Machine::stored_files() const {
  SqlDatabase database = value_of(SqlDatabase::open(store, "vfs=unix"));
  Store reader(database);
  Files stored;
  must_work(reader.list("", [&](const std::string& key, const std::optional<Entry>& entry) {
    if (!entry->is_file()) return;

    std::string& content = stored[relative_path_of(key)];
    for (const ChunkRef& chunk : entry->chunks) {
      const Bytes data = value_of(reader.read_chunk(chunk));
      content.append(reinterpret_cast<const char*>(data.data()), data.size());
    }
    if (!entry->is_paged()) return;

    uint64_t sum = 0;
    const auto append_page = [&](uint32_t number, const ChunkRef& chunk) {
      DQLITE_TRY_VALUE(const Bytes page, reader.read_page(*entry->pages, number, chunk));
      content.append(reinterpret_cast<const char*>(page.data()), page.size());
      sum += chunk.checksum;
      return Status::ok();
    };
    must_work(reader.list_pages(entry->pages->file, 1, entry->page_count(), append_page));
    CHECK_TEXT(sum == entry->pages->sum, "the stored pages do not match their entry");
  }));
  return stored;
}

std::map<std::string, Cause> Machine::marks() const {
  SqlDatabase database = value_of(SqlDatabase::open(store, "vfs=unix"));
  Store reader(database);
  std::map<std::string, Cause> causes;
  for (const auto& [key, mark] : value_of(read_marks(reader)).marks)
    causes[relative_path_of(key)] = mark.cause;
  return causes;
}

void Machine::accept_loss_of(const std::string& path) const {
  SqlDatabase database = value_of(SqlDatabase::open(store, "vfs=unix"));
  Store writer(database);
  must_work(accept_loss(writer, "./" + path, limits));
}

int64_t Machine::store_format() const {
  return value_of(value_of(SqlDatabase::open(store, "vfs=unix")).number("PRAGMA user_version"));
}

std::map<std::string, Cause> Process::unprotected() const {
  const UnprotectedList list = recorder ? recorder->unprotected() : plan.unprotected;
  std::map<std::string, Cause> causes;
  for (const auto& [key, each] : list.by_key()) causes[relative_path_of(key)] = each.cause;
  return causes;
}

}  // namespace dqlite::launcher::files::test
