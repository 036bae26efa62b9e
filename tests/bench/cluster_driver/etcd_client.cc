// As much of HTTP/2 (RFC 9113) and gRPC as one Put at a time needs. etcd's JSON gateway would be simpler to
// use, but would add its own cost to etcd's figures.
#include <sys/socket.h>
#include <unistd.h>

#include <array>
#include <string_view>

#include "tests/bench/cluster_driver/client.h"
#include "tests/bench/cluster_driver/posix.h"

namespace dqlite::bench {
namespace {

std::string big_endian(uint64_t value, int size_bytes) {
  std::string bytes;
  for (int i = size_bytes - 1; i >= 0; i--) bytes += static_cast<char>(value >> (8 * i));
  return bytes;
}

// Returns a field of HPACK or of Protocol Buffers: both put one byte of length before a value below 127 bytes.
std::string short_field(std::string_view tag, const std::string& value) {
  return std::string(tag) + big_endian(value.size(), 1) + value;
}

class EtcdClient final : public Client {
 public:
  explicit EtcdClient(int port) : socket_(connect_to_loopback(port)) {
    if (socket_ < 0) fail("connecting to etcd", "nothing listens on its port");
    // The window is large enough for all responses of a run.
    send_bytes("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + encode({kSettings, 0, ""}, 0) +
               encode({kWindowUpdate, 0, big_endian(1 << 30, 4)}, 0));
  }
  ~EtcdClient() override { close(socket_); }
  EtcdClient(const EtcdClient&) = delete;
  EtcdClient& operator=(const EtcdClient&) = delete;

  Failure execute(const std::string& /*sql*/, const Values& values, Rows* /*rows*/) override {
    // A PutRequest has the key in field 1, and the value in field 2. gRPC adds a flag and the length.
    const std::string put =
        short_field("\x0a", big_endian(values[0], 8)) + short_field("\x12", std::string(100, 'x'));
    const std::string message = big_endian(0, 1) + big_endian(put.size(), 4) + put;
    send_bytes(encode({kHeaders, kEndHeaders, headers_}, stream_) +
               encode({kData, kEndStream, message}, stream_));
    stream_ += 2;
    return receive_response() ? Failure{} : Failure{"etcd answered a Put with an error", true};
  }

 private:
  enum Type : uint8_t { kData = 0, kHeaders = 1, kReset = 3, kSettings = 4, kPing = 6, kWindowUpdate = 8 };
  static constexpr uint8_t kEndStream = 1;
  static constexpr uint8_t kAck = 1;
  static constexpr uint8_t kEndHeaders = 4;
  static constexpr size_t kFrameHeaderBytes = 9;

  struct Frame {
    uint8_t type;
    uint8_t flags;
    std::string payload;
  };

  static std::string encode(const Frame& frame, uint32_t stream) {
    return big_endian(frame.payload.size(), 3) + big_endian(frame.type, 1) + big_endian(frame.flags, 1) +
           big_endian(stream, 4) + frame.payload;
  }

  void send_bytes(const std::string& bytes) const {
    checked(send(socket_, bytes.data(), bytes.size(), MSG_NOSIGNAL), "sending to etcd");
  }

  // Returns true if the response has a message. An error has only headers.
  bool receive_response() {
    bool has_message = false;
    while (true) {
      const Frame frame = receive_frame();
      if (frame.type == kData) has_message = true;
      if (frame.type == kSettings && !(frame.flags & kAck)) send_bytes(encode({kSettings, kAck, ""}, 0));
      if (frame.type == kPing && !(frame.flags & kAck)) send_bytes(encode({kPing, kAck, frame.payload}, 0));
      if (frame.type == kReset || (frame.type == kHeaders && (frame.flags & kEndStream))) return has_message;
    }
  }

  Frame receive_frame() {
    receive_at_least(kFrameHeaderBytes);
    const auto byte = [this](size_t offset) { return static_cast<uint8_t>(input_[offset]); };
    const size_t size = byte(0) << 16 | byte(1) << 8 | byte(2);
    receive_at_least(kFrameHeaderBytes + size);
    Frame frame{byte(3), byte(4), input_.substr(kFrameHeaderBytes, size)};
    input_.erase(0, kFrameHeaderBytes + size);
    return frame;
  }

  void receive_at_least(size_t size_bytes) {
    std::array<char, 1024> buffer{};
    while (input_.size() < size_bytes) {
      const int size = checked(recv(socket_, buffer.data(), buffer.size(), 0), "receiving from etcd");
      if (size == 0) fail("receiving from etcd", "the connection was closed");
      input_.append(buffer.data(), size);
    }
  }

  int socket_;
  uint32_t stream_ = 1;
  std::string input_;
  // By HPACK's static table: POST, http, :path, :authority and content-type.
  std::string headers_ = "\x83\x86" + short_field("\x04", "/etcdserverpb.KV/Put") +
                         short_field("\x01", "etcd") + short_field("\x0f\x10", "application/grpc");
};

}  // namespace

std::unique_ptr<Client> connect_to_etcd(int port) {
  return std::make_unique<EtcdClient>(port);
}

}  // namespace dqlite::bench
