#include "extension/programs/run/supervisor/claim_relay.h"

#include <utility>

#include "codec/base/io/database_path.h"
#include "codec/fields.h"
#include "codec/options/path_values.h"
#include "extension/programs/common/library_call.h"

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
  if (read_fields(packet, tag, answer, answer.key)) return answer;
  return {admin::malformed_answer()};
}

ClaimRelay::ClaimRelay(std::string directory, const std::string& database)
    : directory_(std::move(directory)), name_(selected_name(database)) {}

Result<codec::LockAnswer> ClaimRelay::call_node(const ClaimPacket& claim) {
  if (!memory_.is_connected()) DQLITE_TRY(memory_.connect(":memory:"));

  const auto request =
      library::kClaim(directory_, name_, claim.timeout_ms, claim.request, claim.files, claim.request.details);
  const Result<admin::SqlRows> rows = run_call(memory_, request);
  if (!rows.is_ok())
    return Status(Code::kFull, "cannot ask the node: its process lacks memory, or has an older dqlite.so");
  return request.read_answer(rows);
}

// Fails only while no key is known, because the launcher would then take the cluster for one without TLS.
Status ClaimRelay::update_key(int32_t timeout_ms) {
  const Result<codec::NodeKey> key = call_library(memory_, library::kNodeKey(directory_, timeout_ms));
  if (key.is_ok()) key_ = *key;
  if (key_) return Status::ok();
  return {Code::kBusy, "cannot ask the node for the path of its key: " + key.status().message()};
}

Bytes ClaimRelay::ask(const ClaimPacket& claim) {
  Result<codec::LockAnswer> called = call_node(claim);
  codec::LockAnswer answer = called.is_ok() ? std::move(*called) : codec::LockAnswer{called.status()};

  // The node may have restarted with other parameters since the last request.
  const bool forwards =
      claim.request.action == codec::LockRequest::Action::kClaim && !claim.request.forward.empty();
  if (answer.status.is_ok() && forwards) answer.status = update_key(claim.timeout_ms);
  return write_fields(kClaimTag, answer, key_.value_or(codec::NodeKey{}));
}

}  // namespace dqlite::launcher
