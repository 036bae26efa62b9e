// Answers in the client protocol of Canonical's dqlite. codec/client_request.h has the frame and the
// requests.
//
// The rows of a result come in one message or in several. Each message begins with the names of all columns
// and ends with a marker, which says whether another one follows:
//
//   u64 number of columns | a text for each | rows as in codec/tuple.h | ff x 8: the end, ee x 8: more
//
// No row begins with the first byte of a marker, which would be two values of the types 14 or 15. Pure
// functions; any thread may call them.
#pragma once

#include <string>

#include "codec/client_request.h"

namespace dqlite::codec {

enum class ResponseType : uint8_t {
  kFailure = 0,
  kServer = 1,
  kWelcome = 2,
  kServers = 3,
  kDatabase = 4,
  kStatement = 5,
  kResult = 6,
  kRows = 7,
  kEmpty = 8,
  kFiles = 9,
  kMetadata = 10,
};

// Roles as clients number them.
enum class ClientRole : uint8_t { kVoter = 0, kStandby = 1, kSpare = 2 };

struct ClientMember {
  uint64_t id = 0;
  std::string address;
  ClientRole role = ClientRole::kVoter;
};

struct ClientFailure {
  uint64_t code = 0;
  std::string message;
};

struct ClientResult {
  int64_t last_row_id = 0;
  uint64_t changes = 0;
};

struct ClientRows {
  std::vector<std::string_view> names;
  std::vector<std::vector<Value>> rows;
  bool is_last = true;
};

// --- the node's side: each function returns a whole message ---

Bytes encode_failure(const ClientFailure& failure);
// `is_legacy`: the client began with kLegacyClientProtocol.
Bytes encode_server(uint64_t id, std::string_view address, bool is_legacy);
Bytes encode_welcome(uint64_t heartbeat_timeout_ms);
Bytes encode_servers(const std::vector<ClientMember>& members, bool with_roles);
Bytes encode_database(uint32_t id);
// `tail`: where the next statement begins in the SQL; for schema 1 only.
Bytes encode_statement(uint32_t id, uint64_t parameter_count, std::optional<uint64_t> tail);
Bytes encode_result(const ClientResult& result);
Bytes encode_empty();
Bytes encode_metadata(uint64_t failure_domain, uint64_t weight);
// The answer to DUMP: a database and its WAL, which is empty, because clients expect both files. The head is
// followed by `size` bytes of the database (a multiple of eight below 32 GB), and these by the tail.
Bytes encode_dump_head(std::string_view name, uint64_t size);
Bytes encode_dump_tail(std::string_view name);

// Writes one message of a result, row by row.
class RowsWriter {
 public:
  // `names` and `out` must outlive this object.
  RowsWriter(Bytes& out, const std::vector<std::string>& names);

  void add(std::span<const Value> row);
  // `is_last`: no further message of this result follows.
  void finish(bool is_last);
  [[nodiscard]] size_t row_count() const { return row_count_; }

 private:
  Bytes& out_;
  size_t begin_;
  size_t row_count_ = 0;
};

// --- the client's side: each function takes a body, into which its result may point ---

Result<ClientFailure> decode_failure(ByteView body);
Result<ClientMember> decode_server(ByteView body);
Result<ClientResult> decode_result(ByteView body);
Result<ClientRows> decode_rows(ByteView body);

}  // namespace dqlite::codec
