// What members ask each other beside Raft's own messages, and what they answer.
//
// A request arrives on a connection that another node made, and its reply goes back there; a reply arrives on a link
// of this node.
#pragma once

#include <variant>

#include "raft/net/frame.h"
#include "raft/net/wire.h"

namespace dqlite::raft::net {

using Request = std::variant<JoinRequest, ForwardRequest, MemberRequest, Inquiry>;
using Reply = std::variant<ForwardReply, MemberReply, InquiryReply>;

// kUnsupported: the frame is of another kind.
Result<Request> decode_request(const Frame& frame);
Result<Reply> decode_reply(const Frame& frame);

}  // namespace dqlite::raft::net
