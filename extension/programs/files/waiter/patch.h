// Brings a large local file to a stored version in place, and reads and writes only what differs. One thread; calls block on the disk.
//
// ▶ A file is patched only under a temporary name, which its caller has made durable. So no program, offer or publication ever meets a
// half-patched file, and older launchers delete it.
#pragma once

#include <map>
#include <set>
#include <string>
#include <vector>

#include "extension/programs/files/store/store.h"
#include "extension/programs/files/tree/directory.h"

namespace dqlite::launcher::files {

// True if no other process has the file open.
bool is_sole_user(const Descriptor& file);

bool is_worth_patching(const Entry& stored);
// The temporary name depends only on the real one, so that a patch can continue after a crash.
std::string patch_name_of(const std::string& name);
Result<Place> patch_place_of(const Place& place);

// Returns no descriptor if the file must be replaced instead: it has several links, another process has it open or runs it, or this user
// may not change it. Sets `info`.
Descriptor open_for_patch(const Place& place, FileInfo& info);
// The new content may be for fewer users, so this makes the file private unless it has the stored permissions. Returns false if the file
// must be replaced instead.
bool restrict_for_patch(const Descriptor& file, const FileInfo& info, const Entry& stored);

// The chunks that the stored files had at a waiter's last update.
struct ChunkLists {
  // Takes nothing for a key that is not stored.
  void remember(const std::string& key, const std::optional<Entry>& stored);

  size_t min_chunks = 16;  // a smaller file is compared whole, so that many files take little memory
  std::map<std::string, std::vector<ChunkRef>> by_key{};
};

// What the file has before its patch. If this is wrong, all of the file is compared.
struct KnownVersion {
  uint64_t digest = 0;
  const std::set<uint32_t>* changed_pages = nullptr;  // since that version
  std::vector<ChunkRef> chunks{};
};

// Syncs the file. `path` is for messages.
Status patch_file(const Descriptor& file, const std::string& path, const Entry& stored,
                  const KnownVersion& known, Store& store);

}  // namespace dqlite::launcher::files
