// Messages between processes: the bytes as a whole frame, and as a kind with a body, which needs no checksum.
#include <cstdlib>

#include "codec/sharing.h"

using namespace dqlite;
using namespace dqlite::codec::sharing;

namespace {

// What was read is written and read again, and must be the same.
template <typename Message>
void read_as(const Frame& frame) {
  const Result<Message> message = decode<Message>(frame);
  if (message.is_ok() != message.status().is_ok()) std::abort();
  if (!message) return;
  Bytes written;
  append_frame(written, *message);
  Bytes again;
  append_frame(again, *decode<Message>(*open_frame(written)));
  if (*frame_size(written) != written.size() || again != written) std::abort();
}

template <typename... Messages>
void read_as_each(const Frame& frame) {
  (read_as<Messages>(frame), ...);
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  if (size == 0) return 0;
  const ByteView bytes(data, size);
  if (const Result<size_t> whole = frame_size(bytes); whole && *whole <= size)
    (void)open_frame(bytes.first(*whole));
  read_as_each<Hello, Failure, Done, Acquire, Waiting, Grant, Heartbeat, Release, Pages, Commit, Outcome, Map,
               Read, Wait, Call>({static_cast<Kind>(bytes[0]), bytes.subspan(1)});
  return 0;
}
