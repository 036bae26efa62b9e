#include "extension/programs/files/tree/owners.h"

#include <grp.h>
#include <pwd.h>

#include <algorithm>
#include <map>
#include <optional>
#include <vector>

#include "codec/base/clock.h"
#include "codec/base/io/small_file.h"
#include "codec/base/text/conversions.h"
#include "codec/base/text/lists.h"
#include "codec/fields.h"

namespace dqlite::launcher::files {
namespace {

// A name that is added later in a run is taken for an administrator's, who adds it to the other hosts too, with other IDs.
constexpr std::chrono::minutes kEntryPointTime{2};

struct ChangedOwner {
  OwnerKind kind = OwnerKind::kUser;
  std::string name;
  uint32_t id = 0;
  bool is_added = false;  // true if both the name and the ID are new

  static void fields(auto& m, auto& each) { each(m.kind, m.name, m.id, m.is_added); }
};

using IdsByName = std::map<std::string, uint32_t>;

// Only the local files are read, because entry points edit those, and a directory service may have any number of users.
struct OwnerFile {
  const char* path;
  std::string text{};
  IdsByName ids{};
};

struct KnownOwners {
  std::map<std::pair<OwnerKind, uint32_t>, std::string> texts;
  std::map<std::pair<OwnerKind, std::string>, uint32_t> ids;

  std::optional<Deadline> watched_since;
  std::map<OwnerKind, OwnerFile> files{{OwnerKind::kUser, {"/etc/passwd"}},
                                       {OwnerKind::kGroup, {"/etc/group"}}};
  std::map<OwnerKind, IdsByName> at_start;
  std::vector<ChangedOwner> changed;
};

KnownOwners& known_owners() {
  static KnownOwners known;
  return known;
}

uint32_t id_in(const std::string& text) {
  return static_cast<uint32_t>(
      std::min<uint64_t>(base::whole_number(text).value_or(kUnknownOwner), kUnknownOwner));
}

std::optional<std::string> name_of_id(OwnerKind kind, uint32_t id) {
  if (kind == OwnerKind::kUser) {
    const passwd* user = ::getpwuid(id);
    return user != nullptr ? std::optional(user->pw_name) : std::nullopt;
  }
  const group* found = ::getgrgid(id);
  return found != nullptr ? std::optional(found->gr_name) : std::nullopt;
}

uint32_t id_of_name(OwnerKind kind, const std::string& name) {
  if (kind == OwnerKind::kUser) {
    const passwd* user = ::getpwnam(name.c_str());
    return user != nullptr ? user->pw_uid : kUnknownOwner;
  }
  const group* found = ::getgrnam(name.c_str());
  return found != nullptr ? found->gr_gid : kUnknownOwner;
}

// Returns false if the file is as before. Its lines begin like "app:x:1000:".
bool reload(OwnerFile& file) {
  std::string text = base::read_text_file(file.path).value_or("");
  if (text == file.text) return false;

  file.ids.clear();
  for (const std::string& line : base::parts_of(text, "\n")) {
    const size_t name_end = line.find(':');
    const size_t password_end = line.find(':', name_end + 1);
    if (password_end == std::string::npos) continue;

    const size_t begin = password_end + 1;
    file.ids.emplace(line.substr(0, name_end), id_in(line.substr(begin, line.find(':', begin) - begin)));
  }
  file.text = std::move(text);
  return true;
}

void note_owner(KnownOwners& known, OwnerKind kind, const std::string& name, uint32_t id) {
  const IdsByName& before = known.at_start[kind];
  const auto former = before.find(name);
  const bool is_new_name = former == before.end();
  if (is_new_name ? Clock::now() > *known.watched_since + kEntryPointTime : former->second == id) return;

  const bool is_new_id = !std::ranges::contains(before, id, &IdsByName::value_type::second);
  std::erase_if(known.changed,
                [&](const ChangedOwner& each) { return each.kind == kind && each.name == name; });
  known.changed.push_back({kind, name, id, is_new_name && is_new_id});
}

void notice_changed_owners(KnownOwners& known) {
  if (!known.watched_since) return;

  for (auto& [kind, file] : known.files) {
    if (!reload(file)) continue;

    forget_owners();
    for (const auto& [name, id] : file.ids) note_owner(known, kind, name, id);
  }
}

std::string find_owner_text(KnownOwners& known, OwnerKind kind, uint32_t id) {
  // The name is read first, so that a change that has given it to this ID is noticed.
  const std::optional<std::string> name = name_of_id(kind, id);
  notice_changed_owners(known);
  if (!name) return std::to_string(id);

  for (const ChangedOwner& each : known.changed) {
    if (each.kind == kind && each.name == name && each.id == id)
      return (each.is_added ? *name + ":" : "") + std::to_string(id);
  }
  return *name;
}

uint32_t find_owner_id(OwnerKind kind, const std::string& text) {
  const size_t colon = text.find(':');
  if (const uint32_t id = id_of_name(kind, text.substr(0, colon)); id != kUnknownOwner) return id;
  if (colon == std::string::npos) return id_in(text);

  const uint32_t added = id_in(text.substr(colon + 1));
  return name_of_id(kind, added) ? kUnknownOwner : added;
}

}  // namespace

std::string owner_text(OwnerKind kind, uint32_t id) {
  KnownOwners& known = known_owners();
  if (const auto found = known.texts.find({kind, id}); found != known.texts.end()) return found->second;

  std::string text = find_owner_text(known, kind, id);
  return known.texts.emplace(std::pair(kind, id), std::move(text)).first->second;
}

uint32_t owner_id(OwnerKind kind, const std::string& text) {
  const auto [found, is_new] = known_owners().ids.try_emplace({kind, text});
  if (is_new) found->second = find_owner_id(kind, text);
  return found->second;
}

void forget_owners() {
  known_owners().texts.clear();
  known_owners().ids.clear();
}

void watch_owners(ByteView record) {
  KnownOwners& known = known_owners() = {};
  known.watched_since = Clock::now();
  for (auto& [kind, file] : known.files) {
    reload(file);
    known.at_start[kind] = file.ids;
  }

  if (!read_fields(record, known.changed)) known.changed.clear();
  std::erase_if(known.changed,
                [](const ChangedOwner& each) { return id_of_name(each.kind, each.name) != each.id; });
}

Bytes record_changed_owners() {
  KnownOwners& known = known_owners();
  notice_changed_owners(known);
  return known.changed.empty() ? Bytes() : write_fields(known.changed);
}

}  // namespace dqlite::launcher::files
