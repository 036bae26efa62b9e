// Requests in the client protocol of Canonical's dqlite, and the frame around every message.
//
// A client begins a connection with a word of eight bytes, the version of the protocol. Then each side sends
// messages, with little-endian integers:
//
//   offset  size  field
//        0     4  length of the body in words of eight bytes
//        4     1  type
//        5     1  schema: which of several layouts the body has
//        6     2  zero
//        8        body
//
// Example: PREPARE of 'SELECT 1' in database 0 is
//   03 00 00 00 04 00 00 00 | 0 x 8 | 53 45 4c 45 43 54 20 31 | 0 x 8
//
// Texts and values are encoded as in codec/tuple.h. A body may be longer than the known fields: newer clients
// say more. Pure functions; any thread may call them.
#pragma once

#include <optional>

#include "codec/tuple.h"

namespace dqlite::codec {

constexpr uint64_t kClientProtocol = 1;
// The version of clients from before the protocol had a number: their answer to LEADER is a text alone.
constexpr uint64_t kLegacyClientProtocol = 0x86104dd760433fe5;
constexpr size_t kMessageHeaderSize = 8;

struct MessageHeader {
  uint64_t body_size = 0;
  uint8_t type = 0;
  uint8_t schema = 0;
};

// `bytes` must have kMessageHeaderSize.
MessageHeader read_message_header(ByteView bytes);
// Begins a message at the end of `out`, and returns where it begins. `end_message` completes it.
size_t begin_message(Bytes& out, uint8_t type, uint8_t schema = 0);
void end_message(Bytes& out, size_t begin);

enum class RequestType : uint8_t {
  kLeader = 0,
  kClient = 1,
  kOpen = 3,
  kPrepare = 4,
  kExec = 5,
  kQuery = 6,
  kFinalize = 7,
  kExecSql = 8,
  kQuerySql = 9,
  kInterrupt = 10,
  kAdd = 12,
  kAssign = 13,
  kRemove = 14,
  kDump = 15,
  kCluster = 16,
  kTransfer = 17,
  kDescribe = 18,
  kWeight = 19,
  kHealth = 200,  // not in Canonical's dqlite: see extension/server/admin/health_rows.h
};

struct ClientRequest {
  RequestType type = RequestType::kLeader;
  uint8_t schema = 0;
  // The first number of the body: the id of a database or member, the format of an answer, or a weight.
  uint64_t number = 0;
  uint32_t statement = 0;          // kExec, kQuery, kFinalize
  std::string_view text{};         // SQL, an address or a database's name; not owned
  std::optional<uint64_t> role{};  // kAssign; unset: a voter
  std::vector<Value> parameters{};
  bool allows_stale = false;  // kDump; an optional word after the name, which Canonical's clients never send
};

Bytes encode(const ClientRequest& request);
// Returns kUnsupported for a type that this build does not know, or that only nodes of Canonical's dqlite
// send, and kCorrupt if the body does not fit its type. The request points into `body`.
Result<ClientRequest> decode_request(const MessageHeader& header, ByteView body);

}  // namespace dqlite::codec
