#include "extension/programs/run/single/relay_traffic.h"

#include <algorithm>
#include <cctype>
#include <optional>

#include "codec/base/text/conversions.h"

namespace dqlite::launcher {
namespace {

// If this were shorter, the exit of a launcher would cut off more responses that pause.
constexpr std::chrono::seconds kLongestResponsePause{1};
// Fewer bytes in this time are taken for pings. If the amount were larger, an exit would cut off more slow downloads.
constexpr size_t kProgressBytes = 2048;
constexpr std::chrono::seconds kProgressTime{3};
// A shorter message is taken for a ping or an acknowledgment, which may never get a response.
constexpr size_t kSmallestRequestBytes = 128;
// A client needs a round trip to continue a handshake.
constexpr std::chrono::milliseconds kRoundTripTime{250};

constexpr std::string_view kHttpVersion = "HTTP/1.";
constexpr std::string_view kEndOfHead = "\r\n\r\n";

bool begins_http_request(std::string_view bytes) {
  if (std::isupper(static_cast<unsigned char>(bytes.front())) == 0) return false;

  const std::string_view line = bytes.substr(0, bytes.find('\r'));
  return line.ends_with(" HTTP/1.1") || line.ends_with(" HTTP/1.0");
}

// `prefix` must be in lower case.
bool begins_in_any_case(std::string_view text, std::string_view prefix) {
  const auto lower = [](unsigned char each) { return static_cast<char>(std::tolower(each)); };
  return std::ranges::equal(text.substr(0, prefix.size()), prefix, {}, lower);
}

// `name` is in lower case, and ends with the colon. Returns an empty text if the message has no such header.
std::string_view http_header(std::string_view bytes, std::string_view name) {
  std::string_view lines = bytes.substr(0, bytes.find(kEndOfHead));
  for (size_t end = 0; (end = lines.find("\r\n")) != std::string_view::npos;) {
    lines.remove_prefix(end + 2);
    if (!begins_in_any_case(lines, name)) continue;

    const std::string_view value = lines.substr(0, lines.find('\r')).substr(name.size());
    return value.substr(std::min(value.find_first_not_of(' '), value.size()));
  }
  return {};
}

bool announces_stream(std::string_view head) {
  const std::string_view type = http_header(head, "content-type:");
  return begins_in_any_case(type, "text/event-stream") ||
         begins_in_any_case(type, "multipart/x-mixed-replace");
}

}  // namespace

void RelayTraffic::note_bytes(size_t count, Deadline now) {
  active_at_ = now;
  bytes_since_progress_ += count;
  if (bytes_since_progress_ < kProgressBytes) return;

  bytes_since_progress_ = 0;
  progress_at_ = now;
}

void RelayTraffic::note_request(std::string_view bytes, Deadline now) {
  if (now >= active_at_ + kLongestResponsePause) message_bytes_ = 0;
  message_bytes_ += bytes.size();
  note_bytes(bytes.size(), now);
  if (phase_ == Phase::kAwaitingResponse || phase_ == Phase::kSizedResponse) return;

  if (begins_http_request(bytes)) {
    is_head_request_ = bytes.starts_with("HEAD ");
    const bool wants_events = http_header(bytes, "accept:") == "text/event-stream";
    phase_ = wants_events ? Phase::kAwaitingEvents : Phase::kAwaitingResponse;
    return;
  }

  const bool is_request = phase_ != Phase::kOpenResponse || message_bytes_ >= kSmallestRequestBytes;
  if (is_request && !is_stream()) phase_ = Phase::kAwaitingResponse;
}

void RelayTraffic::note_response(std::string_view bytes, Deadline now) {
  message_bytes_ = 0;
  note_bytes(bytes.size(), now);
  if (phase_ == Phase::kStream || phase_ == Phase::kOpenResponse) return;
  if (phase_ != Phase::kSizedResponse) return read_response_head(bytes);

  // Further bytes belong to the response to a pipelined request.
  if (bytes.size() > remaining_bytes_) {
    phase_ = Phase::kOpenResponse;
    return;
  }
  remaining_bytes_ -= bytes.size();
  if (remaining_bytes_ == 0) phase_ = Phase::kComplete;
}

// A head that arrives in several parts is not read, so that its response is judged by its amounts.
void RelayTraffic::read_response_head(std::string_view bytes) {
  constexpr size_t kStatusAt = std::string_view("HTTP/1.1 ").size();
  phase_ = Phase::kOpenResponse;
  if (!bytes.starts_with(kHttpVersion)) return;

  is_http_ = true;
  const size_t head_end = bytes.find(kEndOfHead);
  if (head_end == std::string_view::npos || head_end < kStatusAt) return;

  const std::string_view status = bytes.substr(kStatusAt, 3);
  const size_t body_bytes = bytes.size() - head_end - kEndOfHead.size();
  if (status == "101") {
    // Another protocol, such as HTTP/2, may carry downloads.
    if (begins_in_any_case(http_header(bytes, "upgrade:"), "websocket")) phase_ = Phase::kStream;
    return;
  }
  if (status.starts_with('1')) {
    if (body_bytes == 0) phase_ = Phase::kAwaitingResponse;
    return;
  }

  const bool has_no_body = is_head_request_ || status == "204" || status == "304";
  const std::optional<uint64_t> length =
      has_no_body ? 0 : base::whole_number(http_header(bytes, "content-length:"));
  if (!length && announces_stream(bytes)) phase_ = Phase::kStream;
  if (!length || *length < body_bytes) return;

  remaining_bytes_ = *length - body_bytes;
  phase_ = remaining_bytes_ == 0 ? Phase::kComplete : Phase::kSizedResponse;
}

// A few bytes may be pings to a client that has vanished.
void RelayTraffic::note_undelivered(size_t count, Deadline now) {
  if (count == 0) return;

  active_at_ = now;
  if (count >= kProgressBytes || phase_ == Phase::kComplete) progress_at_ = now;
}

bool RelayTraffic::is_next_request(std::string_view bytes) const {
  return is_http_ && phase_ != Phase::kAwaitingResponse && begins_http_request(bytes);
}

bool RelayTraffic::is_stream() const {
  return phase_ == Phase::kStream || phase_ == Phase::kAwaitingEvents;
}

bool RelayTraffic::is_in_exchange(Deadline now) const {
  if (phase_ == Phase::kOpenResponse) return now < active_at_ + kRoundTripTime;
  return phase_ != Phase::kComplete && phase_ != Phase::kStream;
}

bool RelayTraffic::holds_exit(Deadline began_at, Deadline now) const {
  if (phase_ == Phase::kAwaitingResponse || phase_ == Phase::kSizedResponse) return true;

  const bool is_active = now < active_at_ + kLongestResponsePause;
  if (is_stream()) return is_active && now < began_at + kProgressTime;

  // A short message may be a request after all, so its response is awaited for a moment.
  const bool may_await_response = message_bytes_ != 0;
  return (is_active || may_await_response) && now < std::max(began_at, progress_at_) + kProgressTime;
}

}  // namespace dqlite::launcher
