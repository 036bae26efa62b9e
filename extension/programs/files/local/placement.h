// All that creates, moves or deletes a user's file, or changes its attributes. Nothing here follows a link or deletes recursively. No
// name is replaced, except that a database replaces an empty file or a placeholder. One thread; calls block on the disk.
#pragma once

#include <string>
#include <string_view>

#include "extension/programs/files/store/store.h"
#include "extension/programs/files/tree/directory.h"

namespace dqlite::launcher::files {

// The content of a placeholder (placeholder.h). SQLite would delete the WAL beside an empty file.
inline constexpr std::string_view kPlaceholderText = "dqlite-run is updating this database.\n";
// A placeholder stays after a crash.
bool is_placeholder(const Place& place, const FileInfo& info);

// With kLater, the caller syncs the file system, or accepts that a power failure damages the file.
enum class Sync : uint8_t { kNow, kLater };

// Returns a place with a new name of kTemporaryPrefix, in the same directory.
Result<Place> temporary_beside(const Place& place);

// These two write the content from `store`, sync it, and only then give it its name. The caller syncs the directory.
Status create_entry(const Place& place, const Entry& entry, Store& store, Sync sync = Sync::kNow);
// Takes a file that has the content already.
Status adopt_file(const Place& source, const Place& place, const Entry& entry);
// Writes the chunks of a file under a temporary name beside `place`, and returns that name. The caller syncs the file system, and then
// calls `adopt_file`.
Result<std::string> write_unsynced_file(const Place& place, const Entry& entry, Store& store);

// Returns the error for a database whose stored pages are not those of its entry.
Status pages_do_not_match(const std::string& path);

// Accepts the mode both with and without the entry's ACL, between which only `has_extended_attributes` decides.
bool has_mode(const FileInfo& file, const Entry& entry);
bool has_owners(const FileInfo& file, const Entry& entry);
// Opens the file, so `has_attributes` does not include this. True also if they are unknown, in the entry or in the file.
bool has_extended_attributes(const Place& place, const FileInfo& file, const Entry& entry);
// True if the entry belongs to this user, who is not root, and the file does not.
bool has_foreign_owner(const FileInfo& file, const Entry& entry);
// True if the entry's owner, group and mode let this user write.
bool grants_write(const Entry& entry);
// Only root compares all owners, and sets them. No call is made that would change nothing.
bool has_attributes(const FileInfo& file, const Entry& entry);
Status set_attributes(const Place& place, const Entry& entry);

// Creates a file that only its owner may use.
Result<Descriptor> create_private_file(const Place& place);
Status exchange_places(const Place& first, const Place& second);
Status rename_place(const Place& from, const Place& to);
// Like `rename_place`, but also to another file system, and durably.
Status move_place(const Place& from, const Place& to, Sync sync = Sync::kNow);
Status delete_file(const Place& place);
// A directory that is not empty stays, which is no error.
Status remove_if_empty(const Place& place);

}  // namespace dqlite::launcher::files
