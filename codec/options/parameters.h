// The declaration of each parameter of a replicated database, which is `listen=` in a URI, DQLITE_LISTEN in the environment and
// `--listen` on a command line. CONTRIBUTING.md says how to add one. Constants only; any thread.
//
// packaging/python/build_wheel.py reads the names from the text of this file.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string_view>

#include "codec/options/amounts.h"
#include "codec/page.h"

namespace dqlite::parameter {

using codec::Measure;

enum class Type : uint8_t {
  kNumber,
  kPageSize,  // a number that is a power of two
  kBoolean,
  kChoice,   // one of the words in `forms`
  kLine,     // a text of at most `highest` bytes
  kText,     // only the node checks it
  kAddress,  // the node checks its form
  kKeyPath,
  kArchiveLocation,
  kLogDestination,
};

// `dqlite-ctl setup` gives parameters of a connection to the services too, and leaves those of a member out of the token.
enum class Scope : uint8_t {
  kConnection,
  kProcess,
  kMember,   // the node; the value may differ between the machines
  kCluster,  // the node; all machines should have the same value
};

// How the node remembers a value for later starts.
enum class Storage : uint8_t {
  kNone,
  kAutomatic,  // RememberedParameters::remember() stores it
  kCustom,     // the code that uses the value stores it
};

constexpr int kNoDefault = -1;

struct Declaration {
  std::string_view name;
  Type type;
  // For --help, unless the type or the range says it all; `|` separates alternatives.
  std::string_view forms{};
  Measure measure = Measure::kCount;
  int lowest = 0;
  int highest = 0;
  int default_amount = kNoDefault;
  std::string_view default_word{};
  Scope scope;
  Storage storage = Storage::kNone;
  bool may_be_off = false;    // true if a number or an address may be `off`, which counts as 0
  bool may_be_empty = false;  // true if an empty value is valid, and removes the remembered one
  std::string_view advice{};  // ends the refusal of a value
  // The number of typos up to which an unknown name in a URI is reported as a misspelling of this one. It must be lower if words of
  // drivers and applications are that near, as `vfs` is to `tls`, and `active` to `archive`.
  size_t most_typos = 2;

  [[nodiscard]] constexpr bool is_number() const { return type == Type::kNumber || type == Type::kPageSize; }
  [[nodiscard]] constexpr bool is_remembered() const { return storage != Storage::kNone; }
};

// A smaller number without a unit is probably meant as seconds.
constexpr int kLowestWithoutUnitMs = 1000;
constexpr int kHourMs = 3'600'000;
constexpr int kDayMs = 24 * kHourMs;

// The formatter would give each field a line of its own.
// clang-format off
inline constexpr Declaration kListen{
    .name = "listen", .type = Type::kAddress, .forms = "HOST[:PORT]|:PORT", .scope = Scope::kMember, .storage = Storage::kCustom,
    .advice = ", such as 127.0.0.1:9001; if it is omitted, a new node uses no network, and an existing node keeps its address"};
inline constexpr Declaration kAdvertise{
    .name = "advertise", .type = Type::kAddress, .forms = "HOST[:PORT]", .scope = Scope::kMember, .storage = Storage::kCustom,
    .may_be_empty = true, .advice = ", such as 10.0.0.1:9001; give one, or omit it"};
inline constexpr Declaration kJoin{
    .name = "join", .type = Type::kAddress, .forms = "HOST[:PORT],...", .scope = Scope::kCluster, .storage = Storage::kCustom,
    .advice = kAdvertise.advice};
inline constexpr Declaration kTls{
    .name = "tls", .type = Type::kKeyPath, .forms = "PATH|off", .scope = Scope::kCluster, .storage = Storage::kCustom, .most_typos = 0};
inline constexpr Declaration kPlaintext{
    .name = "plaintext", .type = Type::kBoolean, .default_word = "0", .scope = Scope::kCluster};
inline constexpr Declaration kHttp{
    .name = "http", .type = Type::kAddress, .forms = "on|off|[HOST]:PORT", .default_word = "on",
    .scope = Scope::kMember, .storage = Storage::kCustom, .may_be_off = true, .most_typos = 0};
inline constexpr Declaration kUrl{
    .name = "url", .type = Type::kLine, .highest = 1000, .scope = Scope::kMember, .storage = Storage::kCustom,
    .may_be_empty = true, .most_typos = 0};
inline constexpr Declaration kLog{
    .name = "log", .type = Type::kLogDestination, .forms = "stderr|stdout|syslog|FILE|off", .default_word = "off",
    .scope = Scope::kProcess, .may_be_empty = true, .most_typos = 0};
inline constexpr Declaration kTimeout{
    .name = "timeout", .type = Type::kNumber, .measure = Measure::kMilliseconds, .lowest = 1, .highest = kHourMs,
    .default_amount = 5000, .scope = Scope::kConnection};
inline constexpr Declaration kCommitTimeout{
    .name = "commit_timeout", .type = Type::kNumber, .measure = Measure::kMilliseconds, .lowest = 1, .highest = kTimeout.highest,
    .default_amount = kTimeout.default_amount, .scope = Scope::kConnection};
inline constexpr Declaration kRead{
    .name = "read", .type = Type::kChoice, .forms = "fresh|local|linearizable", .default_word = "fresh", .scope = Scope::kConnection};
inline constexpr Declaration kVoters{
    .name = "voters", .type = Type::kNumber, .lowest = 1, .highest = 99, .default_amount = 3,
    .scope = Scope::kCluster, .storage = Storage::kCustom};
inline constexpr Declaration kStandbys{
    .name = "standbys", .type = Type::kNumber, .lowest = 0, .highest = 99, .scope = Scope::kCluster, .storage = Storage::kCustom};
inline constexpr Declaration kGrace{
    .name = "grace", .type = Type::kNumber, .measure = Measure::kMilliseconds, .lowest = 1000, .highest = kDayMs,
    .default_amount = 10'000, .scope = Scope::kCluster, .storage = Storage::kCustom};
inline constexpr Declaration kFailureDomain{
    .name = "failure_domain", .type = Type::kText, .forms = "WORD", .scope = Scope::kMember, .storage = Storage::kCustom,
    .may_be_empty = true};
inline constexpr Declaration kWeight{
    .name = "weight", .type = Type::kNumber, .lowest = 0, .highest = 1'000'000, .default_amount = 0,
    .scope = Scope::kMember, .storage = Storage::kCustom};
inline constexpr Declaration kRole{
    .name = "role", .type = Type::kChoice, .forms = "standby", .scope = Scope::kMember, .storage = Storage::kAutomatic,
    .advice = "; omit it for a member that may vote", .most_typos = 0};
inline constexpr Declaration kRemoveAfter{
    .name = "remove_after", .type = Type::kNumber, .measure = Measure::kMilliseconds, .lowest = 1000, .highest = 21 * kDayMs,
    .default_amount = 0, .scope = Scope::kMember, .storage = Storage::kAutomatic, .may_be_off = true, .most_typos = 1};
inline constexpr Declaration kClients{
    .name = "clients", .type = Type::kNumber, .lowest = 0, .highest = 10'000, .default_amount = 500, .scope = Scope::kCluster};
inline constexpr Declaration kIdle{
    .name = "idle", .type = Type::kNumber, .measure = Measure::kMilliseconds, .lowest = 1, .highest = kDayMs,
    .default_amount = 10'000, .scope = Scope::kConnection};
inline constexpr Declaration kMayHost{
    .name = "may_host", .type = Type::kBoolean, .default_word = "1", .scope = Scope::kProcess};
inline constexpr Declaration kOnDelete{
    .name = "on_delete", .type = Type::kChoice, .forms = "restore|drop", .default_word = "restore",
    .scope = Scope::kCluster, .storage = Storage::kAutomatic};
inline constexpr Declaration kFileDelay{
    .name = "file_delay", .type = Type::kNumber, .measure = Measure::kMilliseconds, .lowest = 1000, .highest = 30'000,
    .default_amount = 1000, .scope = Scope::kCluster, .storage = Storage::kAutomatic, .most_typos = 1};
inline constexpr Declaration kSubdirectories{
    .name = "subdirectories", .type = Type::kBoolean, .default_word = "0", .scope = Scope::kCluster, .storage = Storage::kCustom};
inline constexpr Declaration kArchive{
    .name = "archive", .type = Type::kArchiveLocation, .forms = "LOCATION|off", .default_word = "off",
    .scope = Scope::kCluster, .storage = Storage::kCustom, .most_typos = 1};
inline constexpr Declaration kRestore{
    .name = "restore", .type = Type::kText, .forms = "none|latest|required|POSITION|TIME", .scope = Scope::kCluster, .most_typos = 1};
inline constexpr Declaration kRestoreFrom{
    .name = "restore_from", .type = Type::kArchiveLocation, .forms = "LOCATION", .scope = Scope::kCluster, .most_typos = 1};
inline constexpr Declaration kPageSize{
    .name = "page_size", .type = Type::kPageSize, .measure = Measure::kBytes, .lowest = codec::kMinPageSize,
    .highest = codec::kMaxPageSize, .default_amount = 4096, .scope = Scope::kConnection};
inline constexpr Declaration kMaxTransaction{
    .name = "max_transaction", .type = Type::kNumber, .measure = Measure::kMegabytes, .lowest = 1, .highest = 1 << 20,
    .default_amount = 4096, .scope = Scope::kConnection};
inline constexpr Declaration kUncheckedCommit{
    .name = "unchecked_commit", .type = Type::kChoice, .forms = "exit|report", .default_word = "exit", .scope = Scope::kConnection};

// In the order of --help.
inline constexpr const Declaration* kAll[] = {
    &kListen, &kAdvertise, &kJoin, &kTls, &kPlaintext, &kHttp, &kUrl, &kLog, &kTimeout, &kCommitTimeout, &kRead,
    &kVoters, &kStandbys, &kGrace, &kFailureDomain, &kWeight, &kRole, &kRemoveAfter, &kClients, &kIdle, &kMayHost, &kOnDelete,
    &kFileDelay, &kSubdirectories, &kArchive, &kRestore, &kRestoreFrom, &kPageSize, &kMaxTransaction, &kUncheckedCommit};
// clang-format on

// Returns null if `name` is no parameter.
constexpr const Declaration* find(std::string_view name) {
  for (const Declaration* declared : kAll) {
    if (declared->name == name) return declared;
  }
  return nullptr;
}

}  // namespace dqlite::parameter
