// Carries the lock requests of `--single` from the supervisor to the node. The supervisor keeps the lock's clock, because it can
// end the program whatever happens to the node process.
//
// A request is a packet with kClaimTag and a ClaimPacket. Its answer is a packet with kClaimTag, a codec::LockAnswer and its key.
#pragma once

#include <optional>
#include <string>

#include "codec/bytes.h"
#include "codec/cluster_lock.h"
#include "codec/file_store.h"
#include "extension/programs/common/sqlite_client.h"

namespace dqlite::launcher {

// Differs from all other bytes that the supervisor and the node process exchange.
inline constexpr uint8_t kClaimTag = 0x80;

struct ClaimPacket {
  int32_t program = 0;  // the process ID; 0 while no program runs
  int32_t timeout_ms = 0;
  codec::LockRequest request{};
  codec::FilesReadiness files = codec::FilesReadiness::kUnused;
  static void fields(auto& m, auto& each) {
    each(m.program, m.timeout_ms, m.request, m.request.details, m.files);
  }
};

Bytes encode_claim_packet(const ClaimPacket& claim);
// Returns nothing for any other packet.
std::optional<ClaimPacket> decode_claim_packet(ByteView packet);
codec::LockAnswer decode_claim_answer(ByteView packet);

// The node process's side. The node must have been opened before `ask` is called.
class ClaimRelay {
 public:
  ClaimRelay(std::string directory, const std::string& database);

  // Returns the packet of the answer. Blocks for about the timeout of the request at most.
  Bytes ask(const ClaimPacket& claim);

 private:
  Result<codec::LockAnswer> call_node(const ClaimPacket& claim);
  Status update_key(int32_t timeout_ms);

  const std::string directory_;
  const std::string name_;  // of the database; empty if a directory is selected
  SqliteClient memory_;
  std::optional<codec::NodeKey> key_;
};

}  // namespace dqlite::launcher
