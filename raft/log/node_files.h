// The table of the checked files (raft/log/checked_file.h) in a node's directory, with their reader and writer.
//
// A row says how a file is stored and what happens if it is damaged. The file's user defines its body. A new row needs
// a reason why no existing file can hold the fact. Calls block, and may come from any thread. Reading changes nothing.
// `discarding` is `provisional` under another name. Files without this envelope are listed in extension/node/README.md.
#pragma once

#include <array>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "codec/base/io/node_names.h"
#include "raft/core/configuration.h"
#include "raft/log/checked_file.h"

namespace dqlite::raft {

struct NodeFile {
  enum class Copies : uint8_t {
    kOne,
    // `<name>` and `<name>.copy`, for a file whose loss could not be noticed otherwise. The two may differ after a
    // crash, and older versions maintain only the first.
    kMirrored,
    kSlots,  // `<name>-0` and `<name>-1` (raft/log/state_file.h)
  };
  // The response if a copy exists and none is valid. A newer format, or a lack of permissions or descriptors, is not
  // damage, because the content is still there.
  enum class OnDamage : uint8_t {
    kRefuse,      // the read fails
    kWarn,        // the file counts as missing, and a warning is logged
    kWarnAlways,  // like kWarn, also for errors that are not damage; safety never depends on such a file
  };

  const char* name;
  uint32_t magic;
  Copies copies;
  OnDamage on_damage;
  const char* loss;                 // the beginning of the message about damage
  const char* remedy;               // its end
  bool allows_more_fields = false;  // true if newer versions may append fields to the body
  uint32_t newest_version = 1;

  [[nodiscard]] int copy_count() const { return copies == Copies::kOne ? 1 : 2; }
  [[nodiscard]] std::string name_of_copy(int copy) const;
  // Returns "<loss>: <cause>; <remedy>", with the code of `cause`.
  [[nodiscard]] Status damage(const Status& cause) const;
};

namespace node_files {

using Copies = NodeFile::Copies;
using OnDamage = NodeFile::OnDamage;

constexpr uint32_t magic(const char (&text)[5]) {
  return static_cast<uint32_t>(text[0] | text[1] << 8 | text[2] << 16 | text[3] << 24);
}

inline constexpr const char* kLearnedAgain =
    "no action is needed, because the node learns this from the other members";

// clang-format off
inline constexpr NodeFile kIdentity{base::kIdentityFile, magic("DLQI"), Copies::kOne, OnDamage::kRefuse,
    "the node's identity is unknown",
    "restore that file from a recent copy of this node's directory, or remove the member with dqlite_remove() on "
    "another node, move this node's directory away, and let it join again. If there is no other member, move only "
    "dqlite-node away; the database files, as of their last checkpoint, then become a new cluster",
    /*allows_more_fields=*/false, kSupportedFeatureLevel};
inline constexpr NodeFile kState{"state", magic("DLQS"), Copies::kSlots, OnDamage::kRefuse,
    "cannot read the term and vote, so this node must not vote again under the same identity", kJoinAnew};
inline constexpr NodeFile kRepairing{"repairing", magic("DQRp"), Copies::kMirrored, OnDamage::kRefuse,
    "cannot read the Raft log repair marker, so this node may lack entries", kJoinAnew};
// Older versions would refuse `repairing` if it had this field.
inline constexpr NodeFile kFormerEnd{"former-end", magic("DQFe"), Copies::kOne, OnDamage::kWarnAlways,
    "cannot read where the corrupt Raft log ended", "no action is needed if the other members can elect a leader"};
inline constexpr NodeFile kPromised{"promised", magic("DQPm"), Copies::kMirrored, OnDamage::kRefuse,
    "cannot read the bootstrap promise",
    "this node is not a member yet, so move only dqlite-node away, keep the database files, and restart it"};
// The user of this file falls back to the unchecked text in `parameters` before it refuses.
inline constexpr NodeFile kSettings{"settings", magic("DQSt"), Copies::kMirrored, OnDamage::kRefuse,
    "cannot read the remembered parameters",
    "move the files parameters and settings* out of dqlite-node, then open the database with its full URI, "
    "including tls= and archive="};
inline constexpr NodeFile kPeers{"peers", magic("DLQP"), Copies::kOne, OnDamage::kWarn,
    "cannot read the boot counters of peers", kLearnedAgain};
inline constexpr NodeFile kInstalling{"installing", magic("DQIn"), Copies::kOne, OnDamage::kWarn,
    "cannot read the snapshot installation marker",
    "no action is needed, because the leader sends the missing entries again"};
inline constexpr NodeFile kHeard{"heard", magic("DLQH"), Copies::kOne, OnDamage::kWarn,
    "cannot read the newest entry that is known to be committed", kLearnedAgain};
inline constexpr NodeFile kDeparted{"departed", magic("DQDp"), Copies::kMirrored, OnDamage::kWarn,
    "cannot read which members have left by a forced recovery",
    "this node may accept writes until it reaches such a member again, so stop it if the recovered cluster is in use"};
inline constexpr NodeFile kLevels{"levels", magic("DLQF"), Copies::kOne, OnDamage::kWarnAlways,
    "cannot read the feature levels of the members", kLearnedAgain};
inline constexpr NodeFile kReplicas{"replicas", magic("DQRl"), Copies::kOne, OnDamage::kWarnAlways,
    "cannot read the list of replicas", kLearnedAgain};
inline constexpr NodeFile kProvisional{"provisional", magic("DQPv"), Copies::kOne, OnDamage::kWarn,
    "cannot read the marker of a provisional restore",
    "the restored databases are kept; to restore again or to join another cluster, start in a new directory",
    /*allows_more_fields=*/true};
inline constexpr NodeFile kDescent{"descent", magic("DQDs"), Copies::kOne, OnDamage::kWarn,
    "cannot read from which archived state this cluster has started",
    "run 'dqlite-ctl archive' to check that the archive has no fork", /*allows_more_fields=*/true};
// The catalog cannot hold these names, because a listed database without a checkpoint record counts as lost.
inline constexpr NodeFile kFirstFiles{"first-files", magic("DQFf"), Copies::kOne, OnDamage::kWarn,
    "cannot read which files an interrupted import has left", "run 'dqlite-ctl import' to import them"};
// This file can have megabytes, and shrinks as files are adopted, so it is not a part of `settings`.
inline constexpr NodeFile kReserved{"reserved", magic("DQRv"), Copies::kMirrored, OnDamage::kRefuse,
    "cannot read which databases are still plain files on other machines",
    "a program here could create empty ones, so run 'dqlite-ctl import' on those machines, then move the files "
    "reserved* out of dqlite-node, and restart this node"};
// clang-format on

inline constexpr std::array kAll{
    &kIdentity, &kState,  &kRepairing, &kPromised,    &kSettings, &kPeers,      &kInstalling, &kHeard,
    &kDeparted, &kLevels, &kReplicas,  &kProvisional, &kDescent,  &kFirstFiles, &kReserved,   &kFormerEnd};

}  // namespace node_files

// Returns true if a body is well-formed. An empty function accepts every body.
using BodyCheck = std::function<bool(ByteView)>;

// Reads one copy, and leaves the response to damage to the caller. Returns kNotFound if that copy does not exist.
Result<CheckedContent> read_node_file_copy(Disk& disk, const std::string& directory, const NodeFile& file,
                                           int copy, const BodyCheck& is_well_formed = {});
// Returns the valid copies in the order of their names. If there is none, responds as the table says.
Result<std::vector<CheckedContent>> read_node_file_copies(Disk& disk, const std::string& directory,
                                                          const NodeFile& file,
                                                          const BodyCheck& is_well_formed = {});

// Returns nothing if `body` does not have the fields of a Record (codec/fields.h).
template <typename Record>
std::optional<Record> decode_node_file_body(const NodeFile& file, ByteView body) {
  Record record{};
  FieldReader reader(body);
  reader(record);
  if (!reader.is_valid() || (!reader.finished() && !file.allows_more_fields)) return std::nullopt;
  return record;
}

template <typename Record>
BodyCheck has_fields_of(const NodeFile& file) {
  return [&file](ByteView body) { return decode_node_file_body<Record>(file, body).has_value(); };
}

// Returns the record in the first valid copy, or nothing if the file is missing or counts as missing.
template <typename Record>
Result<std::optional<Record>> read_node_file(Disk& disk, const std::string& directory, const NodeFile& file) {
  DQLITE_TRY_VALUE(const std::vector<CheckedContent> copies,
                   read_node_file_copies(disk, directory, file, has_fields_of<Record>(file)));
  if (copies.empty()) return std::optional<Record>();
  return decode_node_file_body<Record>(file, copies.front().body);
}

// Replaces each copy atomically and durably. IdentityFile and StateFile overwrite their files in place instead, because
// they must work on a full disk.
Status write_node_file(Disk& disk, const std::string& directory, const NodeFile& file, ByteView body,
                       uint64_t sequence = 1);
// Removes the copies that exist, durably.
Status remove_node_file(Disk& disk, const std::string& directory, const NodeFile& file);

}  // namespace dqlite::raft
