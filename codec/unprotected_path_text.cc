#include "codec/unprotected_path_text.h"

namespace dqlite::codec {
namespace {

using Cause = UnprotectedPath::Cause;

struct Explanation {
  std::string cause;
  const char* remedy;
};

Explanation explain(const UnprotectedPath& path) {
  switch (path.cause) {
    case Cause::kUnreadable:
      return {"it is unreadable for the user of dqlite-run", "change its owner or permissions"};
    case Cause::kTooLarge:
      return {
          "it is too large, because the limit is 4 GiB for one file, and 32 GiB for a database with all other files",
          "make it smaller"};
    case Cause::kOutsideLink:
      return {"it is a link to " + path.detail + ", which is not replicated",
              "add --files for a directory that includes that path"};
    case Cause::kNetworkMount:
      return {"it is a network mount (" + path.detail + "), on which changes by other machines are not seen",
              "use a local disk"};
    case Cause::kSharedStorage:
      return {
          "it is storage that this machine shares with another one, so this machine leaves it alone while it waits",
          "use a local disk"};
    case Cause::kMountedFile:
      return {
          "it is a file that is mounted by itself, so it is neither stored nor updated",
          "mount its directory instead if the program writes it, and otherwise mount it read-only on all machines"};
    case Cause::kMapped:
      return {
          "it is a file above 64 KiB that is mapped for writing, and such changes are stored only when the mapping ends",
          "turn off mmap in the program"};
    case Cause::kLargeOpenFile:  // only a launcher of 0.37.0 reports this
      return {"it is an open file above 8 MiB, whose changes are stored only when it is closed",
              "let the program close or rotate it"};
    case Cause::kLargeOpenDatabase:
      return {
          "it is an open database above 8 MiB, whose changes are stored only when it is closed",
          "import it if --database names its directory; otherwise exclude neither its -wal nor its -journal file"};
    case Cause::kUnstable:
      return {"it is an open file above 8 MiB that has changed during every read for two seconds",
              "use PRAGMA journal_mode = WAL if it is a SQLite database"};
    case Cause::kLocalDatabase:
      return {
          "it is a database that the other machines lack",
          "delete it if it is unused; to store it, copy it to the active machine or run 'touch' on it there"};
    case Cause::kCopyOfKey:
      return {"it is a copy of the cluster key, which is never stored", "move it elsewhere"};
    case Cause::kSideFile:
      return {"its side file " + path.detail + " cannot be stored", "follow the advice for that file"};
    case Cause::kUnreachedDatabase:
      return {"a program that the library cannot reach has written it as a plain file",
              "add --paged to dqlite-run"};
    case Cause::kMissingDatabase:
      break;
  }
  return {"the log of dqlite-run has the cause", "follow the advice there"};
}

}  // namespace

std::string unprotected_cause_text(const UnprotectedPath& path) {
  return explain(path).cause;
}

std::string unprotected_path_text(const UnprotectedPath& path) {
  if (path.cause == Cause::kMissingDatabase)
    return path.path +
           " does not exist, so the program may keep its data elsewhere, where it is not protected; give dqlite-run and the program the same path";

  const Explanation explanation = explain(path);
  const bool can_be_excluded = path.cause != Cause::kUnreachedDatabase;
  return formatted("{} is not protected: {}; {}{}", path.path, explanation.cause, explanation.remedy,
                   can_be_excluded ? ", or leave it out with --files-exclude" : "");
}

}  // namespace dqlite::codec
