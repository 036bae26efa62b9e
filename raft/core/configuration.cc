#include "raft/core/configuration.h"

#include <algorithm>

#include "codec/fields.h"

namespace dqlite::raft {
namespace {

constexpr uint8_t kPromote = 1;
constexpr uint8_t kPinned = 2;
constexpr size_t kSmallestMember = 8 + 8 + 1 + 1 + 4;

Status corrupt(const std::string& what, size_t offset) {
  return {Code::kCorrupt, "corrupt configuration entry: " + what + " at byte " + std::to_string(offset)};
}

}  // namespace

const HeldLock* Configuration::find_lock(const std::string& name) const {
  const auto found = std::ranges::find(locks, name, &HeldLock::name);
  return found == locks.end() ? nullptr : &*found;
}

bool Configuration::has_service_locks() const {
  return std::ranges::any_of(locks, &HeldLock::is_of_service);
}

bool Configuration::is_current(const codec::Fence& fence) const {
  return std::ranges::contains(locks, fence, &HeldLock::fence);
}

const Member* Configuration::find(NodeId id) const {
  for (const Member& member : members) {
    if (member.id == id) return &member;
  }
  return nullptr;
}

const Member* Configuration::find_instance(uint64_t instance) const {
  for (const Member& member : members) {
    if (member.instance == instance) return &member;
  }
  return nullptr;
}

bool Configuration::is_voter(NodeId id) const {
  const Member* member = find(id);
  return member != nullptr && member->role == MemberRole::kVoter;
}

size_t Configuration::voter_count() const {
  return static_cast<size_t>(std::count_if(members.begin(), members.end(), [](const Member& member) {
    return member.role == MemberRole::kVoter;
  }));
}

const char* role_name(MemberRole role) {
  switch (role) {
    case MemberRole::kVoter:
      return "voter";
    case MemberRole::kStandby:
      return "standby";
    case MemberRole::kSpare:
      break;
  }
  return "spare";
}

namespace {

std::string id_and_address(const Member& member) {
  const std::string id = std::to_string(member.id);
  return member.address.empty() ? id : id + " (" + member.address + ")";
}

}  // namespace

std::string text(const Member& member) {
  return "member " + id_and_address(member);
}

std::string text(const Configuration& configuration) {
  std::string all;
  for (const Member& member : configuration.members) {
    if (!all.empty()) all += ", ";
    all += id_and_address(member);
  }
  return all;
}

Bytes encode(const Configuration& configuration) {
  Bytes bytes;
  FieldWriter writer(bytes);
  writer.u8(static_cast<uint8_t>(configuration.feature_level));
  writer.u32(static_cast<uint32_t>(configuration.members.size()));
  for (const Member& member : configuration.members) {
    writer.u64(member.id);
    writer.u64(member.instance);
    writer.u8(static_cast<uint8_t>(member.role));
    writer.u8(static_cast<uint8_t>((member.promote ? kPromote : 0) | (member.pinned ? kPinned : 0)));
    writer.text(member.address);
  }
  if (configuration.feature_level >= kFeatureLevelLocks) writer(configuration.locks);
  return bytes;
}

Result<Configuration> decode_configuration(ByteView bytes) {
  FieldReader reader(bytes);
  const uint8_t version = reader.u8();
  if (reader.failed()) return corrupt("no data", 0);
  if (version < kFirstFeatureLevel || version > kSupportedFeatureLevel) {
    return Status(Code::kUnsupported, formatted("unsupported configuration entry: version {}, but this build "
                                                "supports versions up to {}; upgrade this node",
                                                version, kSupportedFeatureLevel));
  }
  const uint32_t count = reader.u32();
  if (reader.failed() || count > reader.remaining() / kSmallestMember) {
    return corrupt(
        std::to_string(count) + " members do not fit into " + std::to_string(bytes.size()) + " bytes", 1);
  }
  Configuration configuration;
  configuration.feature_level = version;
  NodeId previous = 0;
  for (uint32_t i = 0; i < count; i++) {
    const size_t offset = reader.position();
    Member member;
    member.id = reader.u64();
    member.instance = reader.u64();
    const uint8_t role = reader.u8();
    const uint8_t flags = reader.u8();
    member.address = reader.text();
    if (reader.failed()) return corrupt("truncated member", offset);
    if (member.id <= previous) return corrupt("ids are not in ascending order", offset);
    if (role < 1 || role > 3) return corrupt("unknown role " + std::to_string(role), offset);
    if (flags > (kPromote | kPinned)) return corrupt("unknown flags " + std::to_string(flags), offset);
    member.role = static_cast<MemberRole>(role);
    member.promote = (flags & kPromote) != 0;
    member.pinned = (flags & kPinned) != 0;
    previous = member.id;
    configuration.members.push_back(std::move(member));
  }
  if (version >= kFeatureLevelLocks) reader(configuration.locks);
  if (reader.failed()) return corrupt("truncated lock", reader.position());
  if (!reader.finished()) return corrupt("trailing bytes", reader.position());
  return configuration;
}

std::string feature_level_reason(uint32_t level) {
  struct Feature {
    const char* use;
    const char* first_version;
  };
  constexpr Feature kFeatures[] = {{"dropping a database", "0.6.0"},
                                   {"a database in a subdirectory", "0.11.0"},
                                   {"cluster-wide locks", "0.15.0"},
                                   {"--files", "0.24.0"},
                                   {"storing a database page by page", "0.27.0"}};
  static_assert(std::size(kFeatures) == kSupportedFeatureLevel - kFirstFeatureLevel);
  if (level <= kFirstFeatureLevel || level > kSupportedFeatureLevel) return "";

  const Feature& feature = kFeatures[level - kFirstFeatureLevel - 1];
  return std::string("needed for ") + feature.use + "; prevents a downgrade below version " +
         feature.first_version;
}

uint32_t feature_level_of(const Entry& entry) {
  const bool has_level = entry.kind == EntryKind::kConfiguration && entry.size_bytes() > 0;
  return has_level ? entry.payload->front() : kFirstFeatureLevel;
}

ConfigurationHistory::ConfigurationHistory(const LogStart& start,
                                           const std::vector<std::pair<Index, Configuration>>& in_log) {
  reset(start);
  for (const auto& [index, configuration] : in_log) {
    if (index > start.last.index) history_.emplace_back(index, configuration);
  }
}

const std::pair<Index, Configuration>& ConfigurationHistory::at(Index index) const {
  size_t i = history_.size() - 1;
  while (i > 0 && history_[i].first > index) i--;
  return history_[i];
}

void ConfigurationHistory::append(Index index, Configuration configuration) {
  history_.emplace_back(index, std::move(configuration));
}

bool ConfigurationHistory::truncate_from(Index from) {
  const size_t before = history_.size();
  while (history_.size() > 1 && history_.back().first >= from) history_.pop_back();
  return history_.size() != before;
}

void ConfigurationHistory::compact_to(Index start) {
  size_t keep = 0;
  while (keep + 1 < history_.size() && history_[keep + 1].first <= start) keep++;
  history_.erase(history_.begin(), history_.begin() + static_cast<std::ptrdiff_t>(keep));
}

void ConfigurationHistory::reset(const LogStart& start) {
  history_.clear();
  history_.emplace_back(start.configuration_index, start.configuration);
}

}  // namespace dqlite::raft
