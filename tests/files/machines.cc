#include "tests/files/machines.h"

#include <CppUTest/TestHarness.h>

#include <cstdlib>
#include <fstream>
#include <sstream>

namespace dqlite::launcher::files::test {

void must_work(const Status& status) {
  CHECK_TEXT(status.is_ok(), status.message().c_str());
}

std::string content_at(const fs::path& path) {
  std::ostringstream content;
  content << std::ifstream(path).rdbuf();
  return content.str();
}

void write_file(const fs::path& path, const std::string& content) {
  std::ofstream(path) << content;
}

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
  }
  return snapshot;
}

// Syncs cost nothing in memory.
Scratch::Scratch() {
  std::string name =
      (fs::is_directory("/dev/shm") ? "/dev/shm" : fs::temp_directory_path()) / "dqlite-files-XXXXXX";
  CHECK(::mkdtemp(name.data()) != nullptr);
  path_ = fs::canonical(name);
}

Scratch::~Scratch() {
  before_step = {};
  std::error_code ignored;
  fs::remove_all(path_, ignored);
}

Machine::Machine(const fs::path& cluster, const std::string& name)
    : store(cluster / "store"),
      files(cluster / name),
      aside(cluster / (name + "-aside")),
      state(cluster / (name + "-state")) {
  fs::create_directory(files);
}

std::multiset<std::string> Machine::contents_aside() const {
  std::multiset<std::string> contents;
  if (!fs::exists(aside)) return contents;

  for (const fs::directory_entry& each : fs::recursive_directory_iterator(aside)) {
    if (fs::is_regular_file(each.symlink_status())) contents.insert(content_at(each.path()));
  }
  return contents;
}

Process::Process(Machine& of)
    : machine(of),
      database(value_of(SqlDatabase::open(of.store, "vfs=unix"))),
      applied(value_of(AppliedState::open(of.state))),
      tree(value_of(Tree::open(value_of(Selection::of({of.files}, of.patterns, of.files)), of.files,
                               [&of] { return of.databases; }))) {}

Status Process::update(Comparison comparison) {
  Mirror mirror(tree, store, applied, machine.aside);
  Status outcome = mirror.update(comparison);
  report = mirror.report();
  return outcome;
}

void Process::hold(const Limits& limits) {
  const std::optional<Head> head = value_of(store.head());
  const bool has_stored_state = head && head->selection == tree.selection().text();
  if (has_stored_state) must_work(update());

  writer = std::make_unique<StoreWriter>(value_of(StoreWriter::open(store, tree.selection().text(), limits)));
  watch = std::make_unique<ChangeWatch>(value_of(ChangeWatch::open(tree)));
  recorder = std::make_unique<Recorder>(tree, store, *writer, *watch, applied);
  must_work(has_stored_state ? recorder->begin() : recorder->begin_with_own_files());
  must_work(flush());
}

}  // namespace dqlite::launcher::files::test
