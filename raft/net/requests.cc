#include "raft/net/requests.h"

#include <utility>

namespace dqlite::raft::net {
namespace {

template <typename Any, typename One>
Result<Any> any(Result<One> decoded) {
  if (!decoded) return decoded.status();
  return Any(std::move(*decoded));
}

Status unexpected() {
  return {Code::kUnsupported, "an unexpected message arrived"};
}

}  // namespace

Result<Request> decode_request(const Frame& frame) {
  switch (frame.type) {
    case FrameType::kJoinRequest:
      return any<Request>(decode_join_request(frame.body));
    case FrameType::kForwardRequest:
      return any<Request>(decode_forward_request(frame.body));
    case FrameType::kMemberRequest:
      return any<Request>(decode_member_request(frame.body));
    case FrameType::kInquiry:
      return any<Request>(decode_inquiry(frame.body));
    default:
      return unexpected();
  }
}

Result<Reply> decode_reply(const Frame& frame) {
  switch (frame.type) {
    case FrameType::kForwardReply:
      return any<Reply>(decode_forward_reply(frame.body));
    case FrameType::kMemberReply:
      return any<Reply>(decode_member_reply(frame.body));
    case FrameType::kInquiryReply:
      return any<Reply>(decode_inquiry_reply(frame.body));
    default:
      return unexpected();
  }
}

}  // namespace dqlite::raft::net
