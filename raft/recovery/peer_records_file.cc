#include "raft/recovery/peer_records_file.h"

#include "raft/log/checked_file.h"

namespace dqlite::raft {

namespace {

constexpr uint32_t kHeardMagic = 0x48514C44;  // "DLQH"
constexpr char kHeardName[] = "heard";

}  // namespace

Status write_peer_records(Disk& disk, const std::string& directory, const ClusterId& cluster,
                          const HeardCommit& heard) {
  const Bytes body = write_fields(cluster, heard.entry, heard.in);
  return base::replace_file(disk, directory, kHeardName, encode_checked(kHeardMagic, 1, body));
}

HeardCommit read_peer_records(Disk& disk, const std::string& directory, const ClusterId& cluster) {
  const Result<std::optional<CheckedContent>> content =
      read_checked_if_exists(disk, kHeardMagic, directory + "/" + kHeardName);
  if (!content || !*content) return {};
  ClusterId of;
  HeardCommit heard;
  return read_fields((*content)->body, of, heard.entry, heard.in) && of == cluster ? heard : HeardCommit();
}

}  // namespace dqlite::raft
