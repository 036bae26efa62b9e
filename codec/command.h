// Commands: what a replicated log entry tells the databases of a node.
//
// A command is the payload of a Raft entry of kind `kCommand`: one byte of format version, one byte of kind,
// then the fields of that kind (command.cc has the layout, with an example). A kind or version that this
// build does not know is `kUnsupported`: the node stops and says so, and never skips an entry [B16]. Pure
// functions; any thread may call them.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "codec/base/status.h"
#include "codec/bytes.h"
#include "codec/page_diff.h"

namespace dqlite::codec {

// The id of a database: the log index of its CREATE entry. A name can come again, an id cannot.
using DatabaseId = uint64_t;

struct CreateDatabase {
  std::string name;  // the file's path within the node's directory; see is_database_name
  uint32_t page_size = 0;
};

struct PageChange {
  uint32_t page_number = 0;  // from 1
  PageForm form = PageForm::kWhole;
  uint64_t previous_hash = 0;  // page_hash of the previous version, for the forms that need one; else 0
  ByteView bytes;              // points into the command's payload
};

// The changes of a transaction in one database.
struct DatabaseChange {
  DatabaseId database = 0;
  uint32_t page_count = 0;  // size of the database after it, in pages
  // Rolling checksums of the whole database. The change depends on the state with `checksum_before`. That is
  // the state after the database's previous entry, which may have had no index yet when this change was made.
  uint64_t checksum_before = 0;
  uint64_t checksum_after = 0;
  std::vector<PageChange> pages;  // ascending by number, each number once, none above page_count
};

// The changes of one COMMIT in all its databases: all of them take effect, or none does.
struct Transaction {
  std::vector<DatabaseChange> changes;  // ascending by database, each once, at least one
  // A transaction that is too large for one entry has sent its pages ahead in fragments, and takes effect
  // with this entry: `set` (from 1) names the fragments, and `fragment_count` is their number. 0: there are none.
  // With fragments, `changes` has no pages.
  uint64_t set = 0;
  uint32_t fragment_count = 0;
};

// A fragment: pages of a transaction that takes effect later, or never. All fragments of a transaction have
// the same `set`, a number of the leader that began it. The set ends with its Transaction, a
// TransactionAbort, or the first entry of a higher term, since only its own leader can finish it [A3].
struct TransactionFragment {
  uint64_t set = 0;
  uint32_t number = 0;  // from 1, without a gap, over all databases of the set
  // At least one page, all above those of the same database in the fragment before. The checksums are those
  // of the whole database with the pages of the fragments so far in place; the base and the page count are
  // the transaction's.
  DatabaseChange change;
};

// Tells that the set never takes effect.
struct TransactionAbort {
  uint64_t set = 0;
};

// Asks every node to carry out a checkpoint as soon as it can. Changes no state.
struct Checkpoint {};

// Removes a database, if it still exists. No transaction on it follows in the log, although fragments may. Needs
// feature level 2.
struct DropDatabase {
  DatabaseId database = 0;
};

// The six commands below change no database. Each is stored as an abort of a set that cannot exist, so versions that do
// not know it pass over the entry, and it needs no feature level.

// Every name of a transaction has this bit. vfs/commit/outcomes.h tells how names are used.
constexpr uint64_t kNameBit = uint64_t{1} << 63;
// Returns a name that a NameFence and an AbortRecord can carry, which has the low 61 of these bits.
uint64_t transaction_name_of(uint64_t bits);

// The next entry is the transaction of this name, if it has the same term.
struct Preface {
  uint64_t name = 0;
};

// Somebody has asked what became of the transaction of this name.
struct NameFence {
  uint64_t name = 0;
};

// The leader had applied a NameFence, and had no transaction of this name under way. None comes later.
struct AbortRecord {
  uint64_t name = 0;
};

// The transactions after it, up to the next mark or the end of the term, were proposed in the hundredth of a second that
// begins at `time_ms` since 1970.
struct TimeMark {
  static constexpr uint64_t kStepMs = 10;
  static TimeMark at(uint64_t now_ms) { return {now_ms - now_ms % kStepMs}; }

  uint64_t time_ms = 0;
};

// Says whether a later drop of the database is inferred from a deleted file, and not ordered. The last mark counts.
struct DropMark {
  DatabaseId database = 0;
  bool is_inferred = false;
};

// Counts as a transaction when an archive's histories are compared (extension/archive/lineage.h).
struct ChoiceMark {};

using Command = std::variant<CreateDatabase, Transaction, Checkpoint, TransactionFragment, TransactionAbort,
                             DropDatabase, Preface, NameFence, AbortRecord, TimeMark, DropMark, ChoiceMark>;

// True for a CREATE, a DROP, and an entry with which a transaction takes effect. Reads only the first bytes.
bool changes_databases(ByteView payload);

// True for a name that `decode` accepts: a relative path that stays within the node's directory. A name must be checked
// before it is proposed.
bool is_database_name(std::string_view name);
constexpr const char* kDatabaseNameRule =
    "expected a path of at most 255 bytes and 8 subdirectories, relative to the node's directory, in which no part is empty, '.', '..' or 'dqlite-node'";
// True for a name that needs feature level 3 (raft/core/configuration.h).
inline bool is_in_subdirectory(std::string_view name) {
  return name.contains('/');
}

// `encode` trusts its caller; `decode` trusts nobody, and its views point into `payload`.
Bytes encode(const Command& command);
Result<Command> decode(ByteView payload);

// Returns the command if it is a `Short`, which is DropDatabase or a type that is stored as an abort. Checks the size
// first, so that a search of the Raft log decodes no transaction.
template <typename Short>
std::optional<Short> decode_short(ByteView payload) {
  constexpr size_t kShortBytes = 10;
  if (payload.size() != kShortBytes) return std::nullopt;

  const Result<Command> command = decode(payload);
  if (!command.is_ok() || !std::holds_alternative<Short>(*command)) return std::nullopt;
  return std::get<Short>(*command);
}

}  // namespace dqlite::codec
