#include "extension/programs/run/supervisor/claim_relay.h"

#include <utility>

#include "codec/base/io/database_path.h"
#include "codec/fields.h"
#include "codec/options/path_values.h"

namespace dqlite::launcher {
namespace {

std::string selected_name(const std::string& database) {
  const std::filesystem::path path = codec::without_links(database);
  return path.has_filename() ? base::locate_database(path).name : "";
}

}  // namespace

Bytes encode_claim_packet(const ClaimPacket& claim) {
  return write_fields(kClaimTag, claim);
}

std::optional<ClaimPacket> decode_claim_packet(ByteView packet) {
  uint8_t tag = 0;
  ClaimPacket claim;
  if (!read_fields(packet, tag, claim) || tag != kClaimTag) return std::nullopt;
  return claim;
}

codec::LockAnswer decode_claim_answer(ByteView packet) {
  uint8_t tag = 0;
  codec::LockAnswer answer;
  if (read_fields(packet, tag, answer)) return answer;
  return {{Code::kRefused,
           "malformed answer from the node: use the same version of dqlite in all its processes"}};
}

ClaimRelay::ClaimRelay(std::string directory, const std::string& database)
    : directory_(std::move(directory)), name_(selected_name(database)) {}

Result<Bytes> ClaimRelay::call_node(const ClaimPacket& claim) {
  if (!memory_.is_connected()) DQLITE_TRY(memory_.connect(":memory:"));

  Bytes answer;
  const Bytes request = write_fields(claim.request);
  const Bytes details = write_fields(claim.request.details);
  const Status asked = memory_.run("SELECT dqlite_run_claim(?, ?, ?, ?, ?, ?)",
                                   {directory_, name_, int64_t{claim.timeout_ms}, ByteView(request),
                                    static_cast<int64_t>(claim.files), ByteView(details)},
                                   [&answer](const SqlRow& row) {
                                     const ByteView bytes = row.bytes(0);
                                     answer.assign(bytes.begin(), bytes.end());
                                   });
  if (!asked.is_ok())
    return Status(Code::kFull, "cannot ask the node: its process lacks memory, or has an older dqlite.so");
  return answer;
}

Bytes ClaimRelay::ask(const ClaimPacket& claim) {
  Result<Bytes> answer = call_node(claim);
  if (!answer.is_ok()) return write_fields(kClaimTag, codec::LockAnswer{answer.status()});

  answer->insert(answer->begin(), kClaimTag);
  return std::move(*answer);
}

}  // namespace dqlite::launcher
