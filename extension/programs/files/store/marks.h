// The *marks* in the store. Each names a path whose stored copy is known to be stale, because the holder could not store its changes. While
// there are any, only the machine that has those changes may run the program. An order accepts the loss for a path and all below it, which
// then never has a mark again. One thread.
#pragma once

#include <map>
#include <string>

#include "extension/programs/files/store/store.h"
#include "extension/programs/files/store/store_limits.h"

namespace dqlite::launcher::files {

// By key. The paths are those of the marked machine.
using Marks = std::map<std::string, codec::UnprotectedPath>;

struct StoredMarks {
  Marks marks{};
  std::string machine{};  // its address, for messages; may be empty

  [[nodiscard]] bool empty() const { return marks.empty(); }
  bool operator==(const StoredMarks&) const = default;
};

Result<StoredMarks> read_marks(Store& store);
// Returns those of `marks` whose loss has not been accepted.
Result<Marks> without_accepted(Store& store, Marks marks);
// Replaces all marks. Must be called within a write transaction, and be followed by Store::update_format.
Status write_marks(Store& store, const StoredMarks& marks);
// Records the order, and removes the marks at and below the key. Must be called outside a transaction.
Status accept_loss(Store& store, const std::string& key, const Limits& limits = {});

// `dqlite-ctl files choose --force` writes this text to the launcher's file with this ending. So the order ends when the marked machine
// publishes anything, or starts again.
inline constexpr const char* kForcedEnding = ".forced";
std::string forced_choice_text(const Head& head);
// The launcher's file with this ending begins with kMarkedByte on the marked machine. HeldBack::unreadable_change_ns follows, in decimal.
inline constexpr const char* kMarkedEnding = ".marked";
inline constexpr char kMarkedByte = '1';

// True if `key` is `top` or below it.
bool is_at_or_below(const std::string& key, const std::string& top);

// Returns a text such as "only 10.0.0.1:9001 has the latest changes of /srv/a and 2 more paths". There must be marks.
std::string marked_machine_text(const StoredMarks& marks);
// Returns the command that accepts the loss for all marks. `options` are those that select the lock and the node.
std::string accept_loss_command(const Marks& marks, const std::string& options);
// Returns why a machine other than the marked one must not run the program, and the remedies.
std::string stale_copy_text(const StoredMarks& marks, const std::string& options);

}  // namespace dqlite::launcher::files
