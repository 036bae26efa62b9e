// The bodies of the frames that nodes exchange: their fields, and their bytes.
//
// `fields` gives the order of the bytes, and what a reader checks (codec/fields.h, and `encode` and
// `decode` in frame.h). Bytes that are left over are an error, except in a hello. Pure functions; any thread may call
// them. tests/released/messages.txt has an example of each body in bytes.
//
// A connection begins with a Hello from the side that connects, and a HelloAck or Refusal from the side that
// accepts. Then the connecting side sends requests and Raft messages, and the accepting side sends replies
// only. So two members that talk to each other have two connections.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <variant>

#include "codec/cluster_lock.h"
#include "raft/core/configuration.h"
#include "raft/core/message.h"
#include "raft/core/peer_record.h"
#include "raft/log/identity.h"
#include "raft/net/copy_progress.h"
#include "raft/net/frame.h"

namespace dqlite::raft::net {

// One start of a member: its boot counter, and the nonce that was drawn for that process (0: forgotten).
struct MemberStart {
  uint64_t counter = 0;
  uint64_t nonce = 0;
  bool operator==(const MemberStart&) const = default;
  static void fields(auto& m, auto& each) { each(m.counter, m.nonce); }
};

// The first message of the side that connects. A node without a cluster has `node_id` 0 and no cluster id, and may
// only ask to join. After `fields` a member adds its peer record (raft/core/peer_record.h); `ended_start`, zeros
// if there is none; u64 feature bits (wire.cc); `url`; and `release`. Every node ends with u32 `feature_level`, and a node with
// role=standby or remove_after= adds `replica`.
// Without a peer record, at most 15 bytes may follow `fields`, because released versions rely on that.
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
  // The newest start of the receiver that the sender knows, if nobody hears that process any more.
  std::optional<MemberStart> ended_start{};
  bool has_archive = false;  // see NodeOptions for these two
  std::string url{};
  std::string release{};                        // version of the sender's library, such as "1.2.3"
  uint32_t feature_level = kFirstFeatureLevel;  // the highest that the sender supports
  ReplicaSettings replica{};
  static void fields(auto& m, auto& each) {
    each(m.min_version, m.max_version, m.cluster_id, m.node_id, m.expected_id, m.instance, m.boot_counter,
         m.boot_nonce, m.address, m.failure_domain, m.weight);
  }
};

// The hello of the side that accepts.
struct HelloAck {
  Hello hello;
};

// How far a member is behind, and whether it can write, as its leader tells it. It travels as the body of a
// ping.
struct LagReport {
  static constexpr FrameType kType = FrameType::kPing;
  uint64_t bytes = 0;  // of the committed log that the member lacks
  Index commit = 0;    // the leader's commit index
  bool is_leader_unfit = false;
  uint64_t sent_us = 0;  // by the leader's clock
  // The followers with LagReply::has_trouble; left out if it is empty.
  std::vector<NodeId> troubled{};
  static void fields(auto& m, auto& each) {
    each(m.bytes, m.commit, m.is_leader_unfit, m.sent_us);
    if (!m.troubled.empty()) each(m.troubled);
  }
};

// A follower's answer to a LagReport, from which the leader learns whether that follower should lead. It travels as the
// body of a pong.
struct LagReply {
  static constexpr FrameType kType = FrameType::kPong;
  uint64_t sent_us = 0;  // copied from the report
  uint64_t weight = 0;   // may have changed since the hello
  bool is_ready_to_lead = false;
  bool has_trouble = false;  // true if a commit could not rely on this follower
  static void fields(auto& m, auto& each) {
    each(m.sent_us, m.weight, m.is_ready_to_lead);
    each.appended(m.has_trouble, false);
  }
};

// The answer to a plain ping. Its length tells it from a LagReply.
struct Pong {
  static constexpr FrameType kType = FrameType::kPong;
  static constexpr const char* kName = "pong";
  bool has_leader = false;  // true if the sender leads, or has just heard its leader
  static void fields(auto& m, auto& each) { each(m.has_leader); }
};

// The reason why a connection is closed. In answer to a hello, kNotFound tells a member that it was removed from the
// cluster.
struct Refusal {
  static constexpr FrameType kType = FrameType::kRefusal;
  static constexpr const char* kName = "refusal";
  Status reason;
  static void fields(auto& m, auto& each) {
    each(StatusCode(m.reason), StatusText(m.reason));
    each.require(!m.reason.is_ok());
  }
};

// A new node's request to join.
struct JoinRequest {
  static constexpr FrameType kType = FrameType::kJoinRequest;
  static constexpr const char* kName = "join request";
  uint64_t instance = 0;
  std::string address;
  std::string target;  // what the user told it to join, for error messages
  // These three are not sent. The receiver copies them from the connection's hello.
  uint32_t feature_level = kFirstFeatureLevel;
  uint64_t boot_counter = 0;
  ReplicaSettings replica{};
  // See LocalData::introduction.
  Bytes introduction{};
  // The id of a removed member that asks to rejoin, without an introduction.
  NodeId former_id = 0;
  void complete_from(const Hello& hello) {
    feature_level = hello.feature_level;
    boot_counter = hello.boot_counter;
    replica = hello.replica;
  }
  static void fields(auto& m, auto& each) {
    each(m.instance, m.address, m.target);
    constexpr uint16_t kIntroduction = 1;
    constexpr uint16_t kFormerId = 2;
    uint16_t parts = m.introduction.empty() ? 0 : kIntroduction;
    if (m.former_id != 0) parts = kFormerId;
    each.appended(parts, 0);
    if (parts == kFormerId) return each(m.former_id);
    if (parts != 0) each(m.introduction);
  }
};

enum class JoinCode : uint8_t {
  kMember = 1,       // the node is a member: `node_id`, `cluster_id` and `commit` are set
  kRedirect = 2,     // ask the leader, at `redirect`
  kLater = 3,        // no leader, or a change is under way: ask again
  kNew = 4,          // the target has no cluster itself: ask again, since somebody has to write there first
  kRefused = 5,      // asking again does not help until something is changed
  kNotAdmitted = 6,  // as kRefused, because of the introduction, so every member would answer alike
};

// The answer to a JoinRequest.
struct JoinReply {
  static constexpr FrameType kType = FrameType::kJoinReply;
  static constexpr const char* kName = "join response";
  JoinCode code = JoinCode::kRefused;
  std::string redirect;
  NodeId node_id = 0;
  ClusterId cluster_id;
  NodeId leader = 0;
  Index commit = 0;  // the leader's commit index; the joiner has joined when it has applied this
  std::string message;
  // See LocalData::reservations.
  SharedBytes reservations{};
  static void fields(auto& m, auto& each) {
    each(m.code, m.redirect, m.node_id, m.cluster_id, m.leader, m.commit, m.message);
    uint16_t has_reservations = m.reservations == nullptr ? 0 : 1;
    each.appended(has_reservations, 0);
    if (has_reservations != 0) each(m.reservations);
    each.require(m.code >= JoinCode::kMember && m.code <= JoinCode::kNotAdmitted);
    each.require(m.code != JoinCode::kMember || (m.node_id != 0 && m.cluster_id.is_set()));
  }
};

// A command for the leader to propose.
struct ForwardRequest {
  static constexpr FrameType kType = FrameType::kForwardRequest;
  static constexpr const char* kName = "forwarded command";
  uint64_t request_id = 0;
  Bytes payload;
  uint64_t ended_stream = 0;  // see Proposal for these two
  codec::Fence fence{};
  static void fields(auto& m, auto& each) {
    each(m.request_id, m.payload);
    if (m.fence.is_set()) return each(m.ended_stream, m.fence);
    each.appended(m.ended_stream, 0);
    each.appended(m.fence, {});
  }
};

// The outcome of a ForwardRequest.
struct ForwardReply {
  static constexpr FrameType kType = FrameType::kForwardReply;
  static constexpr const char* kName = "response to a forwarded command";
  uint64_t request_id = 0;
  Status status;
  Index index = 0;
  static void fields(auto& m, auto& each) {
    each(m.request_id, StatusCode(m.status), m.index, StatusText(m.status));
  }
};

// A membership change for the leader to make. kRaiseFeatureLevel goes only to members that support the level.
struct MemberRequest {
  static constexpr FrameType kType = FrameType::kMemberRequest;
  static constexpr const char* kName = "membership change request";
  uint64_t request_id = 0;
  MemberChange change;
  static void fields(auto& m, auto& each) {
    each(m.request_id, m.change.action, m.change.id, m.change.address, m.change.role);
    each.appended(m.change.feature_level, 0);
    each.require(m.change.action >= MemberAction::kTransfer && m.change.action <= MemberAction::kYieldVote);
    each.require(m.change.role >= MemberRole::kVoter && m.change.role <= MemberRole::kSpare);
  }
};

// The outcome of a MemberRequest. kNotLeader: ask the leader that is named, if one is.
struct MemberReply {
  static constexpr FrameType kType = FrameType::kMemberReply;
  static constexpr const char* kName = "membership change response";
  uint64_t request_id = 0;
  Status status;
  Index index = 0;    // of the configuration entry
  NodeId leader = 0;  // after a transfer: the new leader
  std::string leader_address;
  uint32_t member_count = 0;
  static void fields(auto& m, auto& each) {
    each(m.request_id, StatusCode(m.status), m.index, m.leader, m.leader_address, m.member_count,
         StatusText(m.status));
  }
};

// The newest start of each member that the sender knows. With it a node can refuse a copy of a directory whose
// original it never met [B7], and find a member that moved [C3].
struct BootReport {
  static constexpr FrameType kType = FrameType::kBootReport;
  static constexpr const char* kName = "boot counter report";
  struct Start {
    uint64_t instance = 0;
    uint64_t counter = 0;
    uint64_t nonce = 0;     // 0: forgotten, since the sender was restarted
    bool is_alive = false;  // the sender has a connection from this very start, and heard it just now
    std::string address{};  // as this start reported it; empty: not known
    static void fields(auto& m, auto& each) {
      each(m.instance, m.counter, m.nonce, m.is_alive, m.address);
      each.require(m.instance != 0);
    }
  };
  std::vector<Start> starts;
  std::vector<ReplicaRecord> replicas{};
  static void fields(auto& m, auto& each) {
    each(m.starts);
    each.appended(m.replicas, {});
  }
};

// The numeric hosts at which the sender is connected to members that advertise a name. It follows a BootReport. Without it,
// two members whose names are both stale could not find each other.
struct EndpointReport {
  static constexpr FrameType kType = FrameType::kEndpointReport;
  static constexpr const char* kName = "endpoint report";
  struct Endpoint {
    NodeId id = 0;
    std::string host;
    static void fields(auto& m, auto& each) { each(m.id, m.host); }
  };
  std::vector<Endpoint> endpoints;
  static void fields(auto& m, auto& each) { each(m.endpoints); }
};

// What a copying member tells the others, for their status alone. The leader answers with its own measure of a copy from the
// Raft log, because only it knows the total, and its LagReport waits behind the entries.
struct CopyReport {
  static constexpr FrameType kType = FrameType::kCopyReport;
  static constexpr const char* kName = "copy report";
  CopyProgress progress;
  static void fields(auto& m, auto& each) { each(m.progress); }
};

// A question to the state machine of a member. It is repeated under the same id until it is answered.
struct Inquiry {
  static constexpr FrameType kType = FrameType::kInquiry;
  static constexpr const char* kName = "inquiry";
  uint64_t id = 0;  // never used twice, by any node
  Bytes question;
  static void fields(auto& m, auto& each) { each(m.id, m.question); }
};

// The answer to an Inquiry. kBusy: there is none yet, ask again.
struct InquiryReply {
  static constexpr FrameType kType = FrameType::kInquiryReply;
  static constexpr const char* kName = "inquiry response";
  uint64_t id = 0;
  Status status;
  Bytes answer;
  static void fields(auto& m, auto& each) {
    each(m.id, StatusCode(m.status), m.answer, StatusText(m.status));
  }
};

// A request to the leader about a lock (raft/locks/README.md).
struct LockCall {
  static constexpr FrameType kType = FrameType::kLockCall;
  static constexpr const char* kName = "lock request";
  uint64_t id = 0;
  codec::LockRequest request;
  // What an earlier leader has told the sender, until this leader has answered it once.
  std::vector<codec::LockView> last_views{};
  static void fields(auto& m, auto& each) {
    each(m.id, m.request, m.request.details, m.last_views);
    for (auto& lock : m.last_views) {
      each(lock.report);
      codec::LockView::evidence(lock, each);
    }
  }
};

// The answer to a LockCall, with all locks. After a temporary failure or kNotLeader, the call is repeated.
struct LockReply {
  static constexpr FrameType kType = FrameType::kLockReply;
  static constexpr const char* kName = "lock response";
  uint64_t id = 0;
  Status status;
  std::vector<codec::LockView> locks{};
  static void fields(auto& m, auto& each) {
    each(m.id, StatusCode(m.status), m.locks, StatusText(m.status));
    for (auto& lock : m.locks) codec::LockView::details(lock, each);
    for (auto& lock : m.locks) codec::LockView::report_fields(lock, each);
    for (auto& lock : m.locks) codec::LockView::evidence(lock, each);
  }
};

Bytes encode(const Hello& hello);
Bytes encode(const HelloAck& ack);
// Body: u64 from, u64 to, u64 term, u8 kind (1 to 15 in the order of raft::Body), then the fields of that kind
// (wire_message.cc).
Bytes encode(const Message& message);
Bytes encode_empty(FrameType type);

Result<Hello> decode_hello(ByteView body);
Result<HelloAck> decode_hello_ack(ByteView body);
// Returns nothing for a plain ping.
std::optional<LagReport> decode_lag_report(ByteView body);
// Returns nothing for a plain pong.
std::optional<LagReply> decode_lag_reply(ByteView body);
Result<Message> decode_message(ByteView body);

// Messages between new nodes that were given the same list of machines and found a cluster together
// (raft/bootstrap/founding.h). Pure functions; any thread may call them.
enum class FoundingWish : uint8_t {
  kIdentify = 1,  // asks who the node is; changes nothing
  kPromise = 2,   // asks it to promise that it founds no cluster and follows the sender
  kForce = 3,     // as kPromise, after a user's decision to continue without the machines that do not answer
};

// A question to another new node.
struct FoundingRequest {
  static constexpr FrameType kType = FrameType::kFoundingRequest;
  static constexpr const char* kName = "bootstrap request";
  FoundingWish wish = FoundingWish::kIdentify;
  uint64_t instance = 0;
  std::string address;  // the sender's
  std::string list;     // the sender's machines, as base::list_text writes them
  // Digest of the receiver's summary as the sender knows it (raft/bootstrap/data_summary.h).
  uint64_t known_digest = 0;
  static void fields(auto& m, auto& each) {
    each(m.wish, m.instance, m.address, m.list, m.known_digest);
    each.require(m.wish >= FoundingWish::kIdentify && m.wish <= FoundingWish::kForce && m.instance != 0);
  }
};

enum class FoundingCode : uint8_t {
  kNew = 1,        // in no cluster, and bound by no promise
  kPromised = 2,   // has promised to follow the sender
  kBound = 3,      // has promised to follow the node at `address`
  kRival = 4,      // asks for promises itself and comes first, or has data that the sender does not know
  kOtherList = 5,  // was given another `list`, or none
  kFounding = 6,   // is becoming a member at this moment
};

// The answer to a FoundingRequest.
struct FoundingReply {
  static constexpr FrameType kType = FrameType::kFoundingReply;
  static constexpr const char* kName = "bootstrap response";
  FoundingCode code = FoundingCode::kNew;
  bool seeks = false;      // asks for promises
  bool is_forced = false;  // was told to found a cluster
  std::string address;
  std::string list;
  uint64_t digest = 0;    // of its summary; 0 from a node without a list
  SharedBytes summary{};  // null if the request had this digest
  static void fields(auto& m, auto& each) {
    each(m.code);
    each.flags(m.seeks, m.is_forced);
    each(m.address, m.list);
    each.appended(m.digest, 0);
    if (m.digest != 0) each(m.summary);
    each.require(m.code >= FoundingCode::kNew && m.code <= FoundingCode::kFounding);
  }
};

// What members ask each other beside Raft's own messages, and what they answer.
//
// A request arrives on a connection that another node made, and its reply goes back there; a reply arrives on a link
// of this node.

using Request = std::variant<JoinRequest, ForwardRequest, MemberRequest, Inquiry, LockCall>;
using Reply = std::variant<ForwardReply, MemberReply, InquiryReply, LockReply>;

// Decodes the alternative of `Any`, a Request or a Reply, that has the frame's type. Returns kUnsupported if there is none.
template <typename Any, size_t kIndex = 0>
Result<Any> decode_any(const Frame& frame) {
  if constexpr (kIndex == std::variant_size_v<Any>) {
    return Status(Code::kUnsupported, "received an unexpected message");
  } else {
    using M = std::variant_alternative_t<kIndex, Any>;
    if (frame.type != M::kType) return decode_any<Any, kIndex + 1>(frame);
    DQLITE_TRY_VALUE(M message, decode<M>(frame.body));
    return Any(std::move(message));
  }
}

}  // namespace dqlite::raft::net
