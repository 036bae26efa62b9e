#include "extension/archive/store/http_response.h"

#include <algorithm>

#include "extension/archive/store/texts.h"
#include "vfs/options/settings.h"

namespace dqlite::extension::archive {
namespace {

// Lines may take this much, and a quarter of the body for the sizes of chunks.
constexpr size_t kMostHeaderBytes = 64 << 10;

}  // namespace

Status ResponseParser::feed(ByteView bytes) {
  Bytes& body = response_.body;
  while (!bytes.empty() && !is_complete()) {
    if (state_ == State::kBody) {
      const size_t count = std::min<uint64_t>(bytes.size(), remaining_.value_or(bytes.size()));
      if (remaining_.value_or(count) > most_body_bytes_ - body.size())
        return {Code::kInvalid, "the server's response is too large"};
      if (body.empty()) body.reserve(remaining_.value_or(0));
      codec::Writer(body).raw(bytes.first(count));
      bytes = bytes.subspan(count);
      if (remaining_) *remaining_ -= count;
      if (remaining_ == 0U) state_ = is_chunked_ ? State::kChunkEnd : State::kComplete;
      continue;
    }
    const char c = static_cast<char>(bytes.front());
    bytes = bytes.subspan(1);
    if (++line_bytes_ > kMostHeaderBytes + body.size() / 4)
      return {Code::kInvalid, "the headers of the server's response are too large"};
    if (c != '\n') {
      line_.push_back(c);
      continue;
    }
    if (!read_line(vfs::trimmed(line_))) return {Code::kInvalid, "the server's response is not valid HTTP"};
    line_.clear();
  }
  if (!bytes.empty()) keeps_connection_ = false;
  return Status::ok();
}

void ResponseParser::end_of_input() {
  keeps_connection_ = false;
  if (state_ == State::kBody && !remaining_) state_ = State::kComplete;
}

bool ResponseParser::read_line(std::string_view line) {
  switch (state_) {
    case State::kStatusLine:  // "HTTP/1.1 200 OK"
      if (line.size() < 12 || !line.starts_with("HTTP/1.") || line[8] != ' ') return false;
      keeps_connection_ = line[7] == '1';
      response_.status = static_cast<int>(whole_number(line.substr(9, 3)).value_or(0));
      remaining_.reset();
      is_chunked_ = false;
      state_ = State::kHeaders;
      return response_.status >= 100;
    case State::kHeaders:
      if (!line.empty()) return read_header(line);
      begin_body();
      return true;
    case State::kChunkSize:
      remaining_ = whole_number(vfs::trimmed(line.substr(0, line.find(';'))), 16);
      state_ = remaining_ == 0U ? State::kTrailers : State::kBody;
      return remaining_.has_value();
    case State::kChunkEnd:
      state_ = State::kChunkSize;
      return line.empty();
    default:  // kTrailers
      if (line.empty()) state_ = State::kComplete;
      return true;
  }
}

bool ResponseParser::read_header(std::string_view line) {
  const size_t colon = line.find(':');
  if (colon == std::string_view::npos) return false;
  const std::string name = vfs::lower_case(std::string(line.substr(0, colon)));
  const std::string value = vfs::lower_case(std::string(vfs::trimmed(line.substr(colon + 1))));
  if (name == "connection" && value.find("close") != std::string::npos) keeps_connection_ = false;
  if (name == "transfer-encoding") {
    is_chunked_ = true;
    return value == "chunked";
  }
  if (name != "content-length") return true;
  const std::optional<uint64_t> earlier = remaining_;
  remaining_ = whole_number(value);
  return remaining_ && (!earlier || earlier == remaining_);
}

void ResponseParser::begin_body() {
  if (response_.status < 200) {
    state_ = State::kStatusLine;  // the final response follows
  } else if (response_.status == 204 || response_.status == 304) {
    state_ = State::kComplete;
  } else if (is_chunked_) {
    state_ = State::kChunkSize;
  } else {
    state_ = remaining_ == 0U ? State::kComplete : State::kBody;
  }
}

}  // namespace dqlite::extension::archive
