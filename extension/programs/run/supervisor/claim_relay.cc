#include "extension/programs/run/supervisor/claim_relay.h"

#include <dlfcn.h>

#include <charconv>
#include <utility>

#include "codec/base/io/database_path.h"
#include "codec/base/text/quoting.h"
#include "codec/fields.h"
#include "codec/options/path_values.h"
#include "extension/programs/common/installed_files.h"
#include "extension/programs/run/node_calls.h"

namespace dqlite::launcher {
namespace {

std::string blob_literal(ByteView bytes) {
  constexpr std::string_view kDigits = "0123456789abcdef";
  std::string literal = "x'";
  for (const uint8_t byte : bytes) literal += {kDigits[byte >> 4], kDigits[byte & 15]};
  return literal + "'";
}

Bytes bytes_of_hex(const std::string& hex) {
  Bytes bytes(hex.size() / 2);
  for (size_t i = 0; i < bytes.size(); i++) std::from_chars(&hex[2 * i], &hex[2 * i] + 2, bytes[i], 16);
  return bytes;
}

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
  if (handle_ == nullptr) {
    DQLITE_TRY_VALUE(library_, open_system_sqlite());
    reinterpret_cast<int (*)(const char*, void**)>(::dlsym(library_, "sqlite3_open"))(":memory:", &handle_);
  }

  const bool has_files = claim.files != codec::FilesReadiness::kUnused;
  const std::string files = has_files ? ", " + std::to_string(static_cast<int>(claim.files)) : "";
  const std::optional<std::string> hex =
      run_sql(library_, handle_,
              "SELECT hex(dqlite_run_claim(" + base::sql_literal(directory_) + ", " +
                  base::sql_literal(name_) + ", " + std::to_string(claim.timeout_ms) + ", " +
                  blob_literal(write_fields(claim.request)) + files + "))");
  if (!hex)
    return Status(Code::kFull, "cannot ask the node: its process lacks memory, or has an older dqlite.so");
  return bytes_of_hex(*hex);
}

Bytes ClaimRelay::ask(const ClaimPacket& claim) {
  Result<Bytes> answer = call_node(claim);
  if (!answer.is_ok()) return write_fields(kClaimTag, codec::LockAnswer{answer.status()});

  answer->insert(answer->begin(), kClaimTag);
  return std::move(*answer);
}

}  // namespace dqlite::launcher
