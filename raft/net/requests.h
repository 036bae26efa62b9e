// What members ask each other beside Raft's own messages, and what they answer.
//
// A request arrives on a connection that another node made, and its reply goes back there; a reply arrives on a link
// of this node.
#pragma once

#include <variant>

#include "raft/net/wire.h"

namespace dqlite::raft::net {

using Request = std::variant<JoinRequest, ForwardRequest, MemberRequest, Inquiry>;
using Reply = std::variant<ForwardReply, MemberReply, InquiryReply>;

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
