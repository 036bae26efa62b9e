// The bodies of the frames that nodes exchange: their fields, and their bytes.
//
// Integers are little-endian and of fixed width; texts and blobs begin with a 32-bit length (codec/bytes.h).
// `encode` trusts its caller and returns a complete frame. `decode` trusts nobody: it checks every count
// against the bytes that are there before it allocates anything, and what is left over is an error, except in
// a greeting. Pure functions; any thread may call them. tests/released/messages.txt has an example of each
// body in bytes.
//
// A connection begins with a Hello from the side that connects, and a HelloAck or Refusal from the side that
// accepts. Then the connecting side sends requests and Raft messages, and the accepting side sends replies
// only. So two members that talk to each other have two connections.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "codec/base/status.h"
#include "codec/bytes.h"
#include "raft/core/configuration.h"
#include "raft/core/message.h"
#include "raft/core/peer_record.h"
#include "raft/log/identity.h"
#include "raft/net/frame.h"

namespace dqlite::raft::net {

// One start of a member: its boot counter, and the nonce that was drawn for that process (0: forgotten).
struct MemberStart {
  uint64_t counter = 0;
  uint64_t nonce = 0;
  bool operator==(const MemberStart&) const = default;
};

// The greeting of the side that connects. A node without a cluster has `node_id` 0 and no cluster id, and may
// only ask to join. Body: u16 min version, u16 max version, u64 cluster high, low, u64 node id, u64 expected
// id, u64 instance, u64 boot counter, u64 boot nonce, text address, text failure domain, u64 weight. A member
// adds its peer record (raft/core/peer_record.h): u64 term, index and term of the log's end, index and term
// of the newest committed entry, the term in which that was known, term and index of the promise; and then
// u64 counter and nonce of `ended_start`, zeros if there is none; and then u64 features, a bit each:
// 1 `grants_leases`, 2 `takes_entries_back` of the peer record; and then text url and text release, unless both
// are empty. Older versions end before the peer record, the features or the release, and ignore the rest.
struct Hello {
  uint16_t min_version = kMinProtocolVersion;
  uint16_t max_version = kMaxProtocolVersion;
  ClusterId cluster_id;
  NodeId node_id = 0;
  NodeId expected_id = 0;  // the member that the sender expects to reach; 0: any
  uint64_t instance = 0;
  uint64_t boot_counter = 0;
  uint64_t boot_nonce = 0;
  std::string address;
  std::string failure_domain;  // as the user gave it, see NodeOptions
  uint64_t weight = 0;
  std::optional<PeerRecord> peer_record{};
  // The newest start of the greeted member that the sender knows, if nobody hears that process any more.
  std::optional<MemberStart> ended_start{};
  bool grants_leases = false;  // the sender lends the write turn to other members while it leads
  std::string url{};           // as the user gave it, see NodeOptions
  std::string release{};       // version of the sender's library, such as "0.2.0"; empty before that version
};

// The greeting of the side that accepts.
struct HelloAck {
  Hello hello;
};

// How far a member is behind, and whether it can write, as its leader tells it. It travels as the body of a
// ping, which older versions ignore. Body: u64 bytes, u64 commit, u8 is_leader_unfit; version 0.1 sends and reads
// only the first.
struct LagReport {
  uint64_t bytes = 0;  // of the committed log that the member lacks
  Index commit = 0;    // the leader's commit index
  bool is_leader_unfit = false;
};
Bytes encode(const LagReport& report);
// Returns nothing for a plain ping.
std::optional<LagReport> decode_lag_report(ByteView body);

// The reason why a connection is closed. In answer to a greeting, kNotFound tells a member that it was
// removed from the cluster. Body: u8 code, text sentence.
struct Refusal {
  Status reason;
};

// A new node's wish to join. Body: u64 instance, text address, text target (what the user told it to join,
// for messages).
struct JoinRequest {
  uint64_t instance = 0;
  std::string address;
  std::string target;
};

enum class JoinCode : uint8_t {
  kMember = 1,    // the node is a member: `node_id`, `cluster_id` and `commit` are set
  kRedirect = 2,  // ask the leader, at `redirect`
  kLater = 3,     // no leader, or a change is under way: ask again
  kNew = 4,       // the target has no cluster itself: ask again, since somebody has to write there first
  kRefused = 5,   // asking again does not help until something is changed
};

// The answer to a JoinRequest. Body: u8 code, text redirect, u64 node id, u64 cluster high, low, u64 leader
// id, u64 commit, text sentence.
struct JoinReply {
  JoinCode code = JoinCode::kRefused;
  std::string redirect;
  NodeId node_id = 0;
  ClusterId cluster_id;
  NodeId leader = 0;
  Index commit = 0;  // the leader's commit index; the joiner has joined when it has applied this
  std::string message;
};

// A command for the leader to propose. Body: u64 request id, blob payload.
struct ForwardRequest {
  uint64_t request_id = 0;
  Bytes payload;
};

// The outcome of a ForwardRequest. Body: u64 request id, u8 code, u64 index, text sentence.
struct ForwardReply {
  uint64_t request_id = 0;
  Status status;
  Index index = 0;
};

// A membership change for the leader to make. Body: u64 request id, u8 action, u64 member id, text address,
// u8 role.
struct MemberRequest {
  uint64_t request_id = 0;
  MemberChange change;
};

// The outcome of a MemberRequest. kNotLeader: ask the leader that is named, if one is. Body: u64 request id,
// u8 code, u64 index of the configuration entry, u64 leader id, text leader's address, u32 count of members,
// text sentence.
struct MemberReply {
  uint64_t request_id = 0;
  Status status;
  Index index = 0;
  NodeId leader = 0;  // after a transfer: the new leader
  std::string leader_address;
  uint32_t member_count = 0;
};

// The newest start of each member that the sender knows. With it a node can refuse a copy of a directory
// whose original it never met [B7], and find a member that moved [C3]. Body: u32 count, then for each start
// u64 instance, u64 boot counter, u64 boot nonce, u8 is alive (0 or 1), text address.
struct BootReport {
  struct Start {
    uint64_t instance = 0;
    uint64_t counter = 0;
    uint64_t nonce = 0;     // 0: forgotten, since the sender was restarted
    bool is_alive = false;  // the sender has a connection from this very start, and heard it just now
    std::string address{};  // as this start reported it; empty: not known
  };
  std::vector<Start> starts;
};

// A question to the state machine of a member. It is repeated under the same id until it is answered. Body:
// u64 id, blob question.
struct Inquiry {
  uint64_t id = 0;  // never used twice, by any node
  Bytes question;
};

// The answer to an Inquiry. kBusy: there is none yet, ask again. Body: u64 id, u8 code, blob answer, text
// sentence.
struct InquiryReply {
  uint64_t id = 0;
  Status status;
  Bytes answer;
};

Bytes encode(const Hello& hello);
Bytes encode(const HelloAck& ack);
Bytes encode(const Refusal& refusal);
Bytes encode(const JoinRequest& request);
Bytes encode(const JoinReply& reply);
Bytes encode(const ForwardRequest& request);
Bytes encode(const ForwardReply& reply);
Bytes encode(const MemberRequest& request);
Bytes encode(const MemberReply& reply);
Bytes encode(const BootReport& report);
Bytes encode(const Inquiry& inquiry);
Bytes encode(const InquiryReply& reply);
// Body: u64 from, u64 to, u64 term, u8 kind (1 to 12 in the order of raft::Body), then the kind's fields in
// the order of raft/core/message.h; only in a SnapshotChunk `held` goes before `data`. An entry is u64 index,
// u64 term, u8 kind, blob payload.
Bytes encode(const Message& message);
Bytes encode_empty(FrameType type);

Result<Hello> decode_hello(ByteView body);
Result<HelloAck> decode_hello_ack(ByteView body);
Result<Refusal> decode_refusal(ByteView body);
Result<JoinRequest> decode_join_request(ByteView body);
Result<JoinReply> decode_join_reply(ByteView body);
Result<ForwardRequest> decode_forward_request(ByteView body);
Result<ForwardReply> decode_forward_reply(ByteView body);
Result<MemberRequest> decode_member_request(ByteView body);
Result<MemberReply> decode_member_reply(ByteView body);
Result<BootReport> decode_boot_report(ByteView body);
Result<Inquiry> decode_inquiry(ByteView body);
Result<InquiryReply> decode_inquiry_reply(ByteView body);
Result<Message> decode_message(ByteView body);

}  // namespace dqlite::raft::net
