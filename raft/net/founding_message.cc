#include "raft/net/founding_message.h"

#include "raft/net/frame.h"

namespace dqlite::raft::net {

namespace {

constexpr size_t kExpectedBody = 256;
constexpr uint8_t kSeeks = 1;
constexpr uint8_t kForced = 2;

Status malformed_founding(const char* what) {
  return {Code::kCorrupt, std::string("a malformed ") + what + " arrived"};
}

}  // namespace

Bytes encode(const FoundingRequest& request) {
  Bytes frame = begin_frame(kExpectedBody);
  codec::Writer writer(frame);
  writer.u8(static_cast<uint8_t>(request.wish));
  writer.u64(request.instance);
  writer.text(request.address);
  writer.text(request.list);
  return seal_frame(FrameType::kFoundingRequest, std::move(frame));
}

Bytes encode(const FoundingReply& reply) {
  Bytes frame = begin_frame(kExpectedBody);
  codec::Writer writer(frame);
  writer.u8(static_cast<uint8_t>(reply.code));
  writer.u8(static_cast<uint8_t>((reply.seeks ? kSeeks : 0) | (reply.is_forced ? kForced : 0)));
  writer.text(reply.address);
  writer.text(reply.list);
  return seal_frame(FrameType::kFoundingReply, std::move(frame));
}

Result<FoundingRequest> decode_founding_request(ByteView body) {
  codec::Reader reader(body);
  FoundingRequest request;
  const uint8_t wish = reader.u8();
  request.wish = static_cast<FoundingWish>(wish);
  request.instance = reader.u64();
  request.address = reader.text();
  request.list = reader.text();
  const bool is_known =
      wish >= static_cast<uint8_t>(FoundingWish::kLook) && wish <= static_cast<uint8_t>(FoundingWish::kForce);
  if (!reader.finished() || !is_known || request.instance == 0)
    return malformed_founding("question about founding a cluster");
  return request;
}

Result<FoundingReply> decode_founding_reply(ByteView body) {
  codec::Reader reader(body);
  FoundingReply reply;
  const uint8_t code = reader.u8();
  const uint8_t flags = reader.u8();
  reply.code = static_cast<FoundingCode>(code);
  reply.seeks = (flags & kSeeks) != 0;
  reply.is_forced = (flags & kForced) != 0;
  reply.address = reader.text();
  reply.list = reader.text();
  const bool is_known = code >= static_cast<uint8_t>(FoundingCode::kNew) &&
                        code <= static_cast<uint8_t>(FoundingCode::kFounding);
  if (!reader.finished() || !is_known || flags > (kSeeks | kForced))
    return malformed_founding("answer about founding a cluster");
  return reply;
}

}  // namespace dqlite::raft::net
