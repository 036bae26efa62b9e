#include "raft/recovery/peer_records_file.h"

#include "raft/log/checked_file.h"

namespace dqlite::raft {

namespace {

constexpr uint32_t kHeardMagic = 0x48514C44;  // "DLQH"
constexpr char kHeardName[] = "heard";

}  // namespace

Status write_peer_records(Disk& disk, const std::string& directory, const ClusterId& cluster,
                          const HeardCommit& heard) {
  Bytes body;
  codec::Writer writer(body);
  for (const uint64_t value : {cluster.high, cluster.low, heard.entry.index, heard.entry.term, heard.in})
    writer.u64(value);
  return replace_file(disk, directory, kHeardName, encode_checked(kHeardMagic, 1, body));
}

HeardCommit read_peer_records(Disk& disk, const std::string& directory, const ClusterId& cluster) {
  const Result<std::optional<CheckedContent>> content =
      read_checked_if_exists(disk, kHeardMagic, directory + "/" + kHeardName);
  if (!content || !*content) return {};
  codec::Reader reader((*content)->body);
  const uint64_t high = reader.u64();
  const ClusterId of{high, reader.u64()};
  HeardCommit heard;
  heard.entry.index = reader.u64();
  heard.entry.term = reader.u64();
  heard.in = reader.u64();
  return reader.finished() && of == cluster ? heard : HeardCommit();
}

}  // namespace dqlite::raft
