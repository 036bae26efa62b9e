#include "extension/programs/files/store/marks.h"

#include <algorithm>

#include "codec/base/text/quoting.h"
#include "extension/programs/files/tree/selection.h"

namespace dqlite::launcher::files {
namespace {

// A command must fit into a launcher's status.
constexpr size_t kMaxCommandBytes = 700;
constexpr size_t kMaxOptionBytes = 400;

void erase_below(Marks& marks, const std::string& top) {
  std::erase_if(marks, [&top](const auto& each) { return is_at_or_below(each.first, top); });
}

std::string accept_loss_options(const Marks& marks) {
  std::string options;
  for (const auto& [key, mark] : marks) options += " --accept-loss " + base::shell_word(mark.path);
  return options.size() > kMaxOptionBytes ? " --accept-loss PATH for each path" : options;
}

}  // namespace

std::string forced_choice_text(const Head& head) {
  return std::to_string(head.position.nonce) + " " + std::to_string(head.run.epoch);
}

bool is_at_or_below(const std::string& key, const std::string& top) {
  return key == top || key.starts_with(top + "/");
}

Result<StoredMarks> read_marks(Store& store) {
  StoredMarks stored;
  DQLITE_TRY_VALUE(const bool has_table, store.has_table("mark"));
  if (!has_table) return stored;

  DQLITE_TRY(store.database().run("SELECT * FROM mark", {}, [&stored](const SqlRow& row) {
    stored.marks[row.text(0)] = {row.text(1), static_cast<codec::UnprotectedPath::Cause>(row.number(2)),
                                 row.text(3)};
    stored.machine = row.text(4);
  }));
  return stored;
}

Result<Marks> without_accepted(Store& store, Marks marks) {
  if (marks.empty()) return marks;

  DQLITE_TRY(store.database().run("SELECT key FROM accepted_loss", {},
                                  [&marks](const SqlRow& row) { erase_below(marks, row.text(0)); }));
  return marks;
}

Status write_marks(Store& store, const StoredMarks& marks) {
  DQLITE_TRY(store.database().run("DELETE FROM mark"));
  for (const auto& [key, mark] : marks.marks) {
    DQLITE_TRY(
        store.database().run("INSERT INTO mark VALUES(?, ?, ?, ?, ?)",
                             {key, mark.path, static_cast<int64_t>(mark.cause), mark.detail, marks.machine}));
  }
  return Status::ok();
}

Status accept_loss(Store& store, const std::string& key, const Limits& limits) {
  return store.database().write([&] {
    DQLITE_TRY(store.database().run("INSERT OR IGNORE INTO accepted_loss VALUES(?)", {key}));
    DQLITE_TRY_VALUE(StoredMarks stored, read_marks(store));
    erase_below(stored.marks, key);
    DQLITE_TRY(write_marks(store, stored));
    return store.update_format(limits.file_bytes);
  });
}

std::string marked_machine_text(const StoredMarks& marks) {
  const size_t others = marks.marks.size() - 1;
  return formatted(
      "only {} has the latest changes of {}{}",
      marks.machine.empty() ? "the machine that ran the program last" : marks.machine,
      marks.marks.begin()->second.path,
      others == 0 ? "" : " and " + std::to_string(others) + (others == 1 ? " more path" : " more paths"));
}

std::string accept_loss_command(const Marks& marks, const std::string& options) {
  std::string paths;
  std::string above = parent_prefix(marks.begin()->second.path);
  for (const auto& [key, mark] : marks) {
    paths += " " + base::shell_word(mark.path);
    above = parent_prefix({above.begin(), std::ranges::mismatch(above, mark.path).in1});
  }
  return "dqlite-ctl files accept-loss" +
         (paths.size() > kMaxCommandBytes ? " " + base::shell_word(above) : paths) + options;
}

std::string stale_copy_text(const StoredMarks& marks, const std::string& options) {
  return formatted(
      "the program cannot start on this machine: {}; start it there with its disk or, to lose those changes, "
      "start dqlite-run with{} or run: {}",
      marked_machine_text(marks), accept_loss_options(marks.marks),
      accept_loss_command(marks.marks, options));
}

}  // namespace dqlite::launcher::files
