// Decides what becomes of a local file, what is an edit, what an order may publish, and which machine provides the first content. Pure.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>

namespace dqlite::launcher::files {

struct LocalVersion {
  enum class Type : uint8_t { kMissing, kFileOrLink, kDirectory, kSpecial };

  Type type = Type::kMissing;
  std::optional<uint64_t> digest{};  // unset if the file cannot be read
  // True if its attributes are not the stored ones, and it has another hard link, which a change of them would affect too.
  bool has_conflicting_link = false;
  // True if the digest is that of a database together with its WAL or its hot journal.
  bool needs_wal = false;
};

enum class Disposal : uint8_t {
  kNone,  // nothing is there, or it is not ours to touch
  kKeep,  // it has the stored content
  kDelete,
  kRemoveIfEmpty,
  kMoveAside,
};

// `stored` and `applied` are the digests of the store's present version, and of the stored version that this machine had last.
Disposal dispose_of(const LocalVersion& local, std::optional<uint64_t> stored,
                    std::optional<uint64_t> applied);

// How the last run has ended on the machine that had it.
struct RunEnd {
  bool is_clean = false;  // true if its last changes were stored and synced
  bool has_rebooted = false;
  bool was_killed = false;  // true if the launcher has killed the program
};

// True if the files are as the program or an administrator has left them, so that their differences from the store may count.
bool are_files_intact(const RunEnd& end);

// What is known of a key that differs from the store on that machine.
struct EditEvidence {
  bool exists = false;
  // True if it has changed since the stop or the last publication, or is in a directory that was moved here since. For a missing key, its nearest parent counts.
  bool has_changed = false;
  bool has_lost_parent = false;  // true if an edit has deleted its parent, or replaced that with a file
  bool is_root_empty = false;
  // True if another stored file of its selected directory differs without having changed, as on a restored disk.
  bool has_stale_files = false;
};

bool is_edit(const EditEvidence& evidence);

// A deletion of at least so many files needs an order if they are over half of a directory.
inline constexpr size_t kManyDeletedFiles = 20;

// Takes the stored files of the selected directory `root`, each with true if it was deleted. Returns the prefix of a directory whose
// deletions need an order, or an empty text. A directory is counted both with and without its subdirectories.
std::string find_emptied_directory(const std::string& root, const std::map<std::string, bool>& files);

// What is known of all differences together.
struct Differences {
  bool follow_clean_stop = false;
  bool are_all_edits = false;
  bool exceed_limits = false;
  bool empty_a_directory = false;
};

// False if no edit counts.
bool do_edits_count(const Differences& differences);

// The digests of a key that an order covers. 0 means that it is missing.
struct ChoiceEvidence {
  uint64_t chosen = 0;
  uint64_t base = 0;  // the stored version that this machine had before its change
  uint64_t stored = 0;
  bool may_be_damaged = false;  // true if a power failure or an interrupted update may have caused the change
};

// False for a file that this machine has not changed, however old it is.
bool is_own_change(const ChoiceEvidence& evidence);
// True if publishing the chosen version would lose a stored one that the administrator has not replaced knowingly.
bool needs_force(const ChoiceEvidence& evidence);

inline constexpr uint64_t kEmptyDigest = 0;

// What a machine says of its files before the store has any.
struct Offer {
  uint64_t filled_roots = 0;  // a bit for each selected directory that has files
  bool has_brought_data = false;
  uint64_t ran_epoch = 0;  // of its own run of the program, if that is the newest that it knows
  // Each launcher that starts begins a new round, which the others answer.
  uint64_t round = 0;
  std::optional<uint64_t> digest{};  // computed only when it is needed

  bool operator==(const Offer&) const = default;
};

// These two are by member. The second has the epoch of the newest run of the program that its node knows.
using Offers = std::map<uint64_t, Offer>;
using LastRuns = std::map<uint64_t, uint64_t>;

uint64_t newest_round(const Offers& offers);

struct Answers {
  Offers offers;
  LastRuns last_runs{};
  uint64_t founder = 0;  // 0 unless it has brought the data
  uint64_t member_count = 0;
  uint64_t machine_count = 0;  // with the machines that are still to join
  bool has_timed_out = false;
  // The members that say that they have no launcher and brought no database, and those of them whose launcher is no longer awaited.
  uint64_t plain_count = 0;
  uint64_t timed_out_plain_count = 0;
};

enum class Source : uint8_t {
  kThisMachine,
  kOtherMachine,
  kAwaitsAnswers,
  kAwaitsDigests,
  // In the other cases, the operator must start more launchers, or choose.
  kHomeSilent,  // the machine that ran the program last, or has brought the data, has made no offer
  kUnconfirmed,
  kSilence,
  kConflict,
};

Source choose_source(const Answers& answers, uint64_t own_member);

}  // namespace dqlite::launcher::files
