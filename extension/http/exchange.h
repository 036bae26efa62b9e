// One connection of HTTP: reads a request, writes the response, and waits for the other side to close.
//
// Closing first, with input unread, would reset the connection and could destroy the response. No call waits for
// the socket. For the server's thread.
#pragma once

#include <poll.h>

#include <functional>
#include <string>

#include "codec/base/clock.h"
#include "extension/http/message.h"
#include "vfs/link/held_descriptor.h"

namespace dqlite::extension::http {

using Handler = std::function<Response(const Request&)>;

class Exchange {
 public:
  static constexpr size_t kLongestHead = 16 << 10;
  static constexpr std::chrono::seconds kTime{5};  // for the request, and again for the response

  // `input`: what has been read from `socket` already.
  Exchange(vfs::HeldDescriptor socket, std::string input)
      : socket_(std::move(socket)), input_(std::move(input)) {}

  // Does what can be done at once. False: the exchange is over.
  bool advance(const Handler& handler);
  [[nodiscard]] pollfd interest() const;
  [[nodiscard]] Deadline deadline() const { return deadline_; }

 private:
  enum class Phase : uint8_t { kReading, kWriting, kDraining };

  bool read_request(const Handler& handler);
  bool write_response();
  bool receive();
  void respond(const Response& response, bool with_body);

  vfs::HeldDescriptor socket_;
  Phase phase_ = Phase::kReading;
  Deadline deadline_ = Clock::now() + kTime;
  std::string input_;
  std::string output_;
};

}  // namespace dqlite::extension::http
