#include "codec/sharing.h"

#include "codec/checksum.h"

namespace dqlite::codec::sharing {

// Failure carries these numbers between versions.
static_assert(static_cast<int>(Code::kBusy) == 6 && static_cast<int>(Code::kPoisoned) == 14);

void seal_frame(Bytes& out, size_t begin, Kind kind) {
  const ByteView body = ByteView(out).subspan(begin + kFrameHeadBytes);
  Writer writer(out);
  writer.patch_u32(begin, static_cast<uint32_t>(body.size()));
  writer.patch_u32(begin + 4, checksum32(body, static_cast<uint8_t>(kind)));
  out[begin + 8] = static_cast<uint8_t>(kind);
}

Result<size_t> frame_size(ByteView input) {
  if (input.size() < kFrameHeadBytes) return kFrameHeadBytes;
  const size_t length = Reader(input).u32();
  if (length <= kMostBodyBytes) return kFrameHeadBytes + length;
  return Status(Code::kCorrupt, "malformed message from another process: invalid length of " +
                                    std::to_string(length) + " bytes");
}

Result<Frame> open_frame(ByteView input) {
  Reader reader(input);
  reader.u32();
  const uint32_t expected = reader.u32();
  const uint8_t kind = reader.u8();
  if (checksum32(reader.rest(), kind) == expected) return Frame{static_cast<Kind>(kind), reader.rest()};
  return Status(Code::kCorrupt, "corrupt message from another process: checksum mismatch");
}

Status unexpected(const Frame& frame) {
  if (frame.kind != Kind::kFailure) {
    return {Code::kUnsupported, "unexpected message of kind " + std::to_string(static_cast<int>(frame.kind)) +
                                    " from another process"};
  }
  Reader reader(frame.body);
  const uint32_t code = reader.u32();
  return status_of(code, reader.text());
}

Status status_of(uint32_t code, std::string message) {
  const bool is_known = code != 0 && code <= static_cast<uint32_t>(Code::kPoisoned);
  return Status::received(is_known ? static_cast<Code>(code) : Code::kUnsupported, std::move(message));
}

}  // namespace dqlite::codec::sharing
