#include "extension/programs/common/health_check.h"

#include <algorithm>
#include <array>
#include <cerrno>
#include <charconv>
#include <cstring>

#include "codec/options/settings.h"
#include "extension/programs/common/kernel_sockets.h"

namespace dqlite::launcher {
namespace {

using Cause = HealthResult::Cause;

constexpr size_t kMaxStatusBytes = 4096;
constexpr int kReadsPerAdvance = 16;
// Most servers close an empty connection sooner, which saves the search of the backlog.
constexpr std::chrono::milliseconds kBacklogDelay{100};

// Returns the status of the final response, 0 if it has not arrived yet, or -1 if the answer is not HTTP.
int http_status_of(std::string_view answer) {
  constexpr std::string_view kVersion = "HTTP/1.";
  constexpr size_t kStatusOffset = 9;
  constexpr size_t kStatusEnd = 12;
  for (;;) {
    if (!kVersion.starts_with(answer.substr(0, kVersion.size()))) return -1;
    if (answer.size() < kStatusEnd) return 0;

    int status = 0;
    std::from_chars(answer.data() + kStatusOffset, answer.data() + kStatusEnd, status);
    if (status < 100) return -1;
    if (status >= 200) return status;

    const size_t end = answer.find("\r\n\r\n");
    if (end == std::string_view::npos) return 0;
    answer.remove_prefix(end + 4);
  }
}

// Of the client errors, only "request timeout" and "too many requests" depend on the program's load.
Cause cause_of_status(int status) {
  const bool is_about_program = status >= 500 || status == 408 || status == 429;
  return is_about_program ? Cause::kUnhealthy : Cause::kRejected;
}

std::string http_request_of(const HealthCheck& check) {
  const base::Address host{check.address.is_wildcard() ? "localhost" : check.address.host,
                           check.address.port};
  const std::string text = host.text();
  return formatted(
      "GET {} HTTP/1.1\r\nHost: {}\r\nUser-Agent: dqlite-run\r\nAccept: */*\r\nConnection: close\r\n\r\n",
      check.path, host.port == 80 ? text.substr(0, text.rfind(':')) : text);
}

}  // namespace

Result<HealthCheck> HealthCheck::parse(std::string_view text) {
  text = codec::trimmed(text);
  std::string scheme;
  if (const size_t end = text.find("://"); end != std::string_view::npos && end < text.find('/') + 1) {
    scheme = codec::lower_case(std::string(text.substr(0, end)));
    text.remove_prefix(end + 3);
  }
  if (scheme == "https")
    return Status(Code::kInvalid, "HTTPS is not supported; give an http:// URL, or only the port");

  text = text.substr(0, text.find('#'));
  const std::string authority(text.substr(0, text.find_first_of("/?")));
  std::string path(text.substr(authority.size()));
  if (scheme != "http" && codec::lower_case(path) == "/tcp")
    path.clear();  // as Docker and firewalls write a port
  if (scheme != "http" && codec::lower_case(path) == "/udp")
    return Status(Code::kInvalid, "UDP is not supported; give a TCP port or an http:// URL");
  if (scheme == "http" ? !path.starts_with('/') : path.starts_with('?')) path.insert(0, "/");

  std::optional<base::Address> address = base::parse_host_and_port(authority);
  const bool has_host = authority.find_first_not_of("0123456789") != std::string::npos;
  if (!address && scheme == "http" && has_host) address = base::parse_host_and_port(authority + ":80");

  const bool has_scheme = scheme.empty() || scheme == "http" || (scheme == "tcp" && path.empty());
  const bool is_printable = std::ranges::all_of(path, [](char each) { return each > ' ' && each <= '~'; });
  if (address && has_scheme && is_printable) return HealthCheck{*address, path};
  return Status(
      Code::kInvalid,
      "expected the program's port or an HTTP URL, as in --health-check 8000 or --health-check http://localhost:8000/health");
}

// Names are not looked up, because that could block. Members on one machine each have a loopback address of their own.
base::SocketAddresses addresses_of_local_program(
    const base::Address& address, const std::string& own_host,
    const std::function<bool(const base::Address&)>& is_excluded) {
  base::SocketAddresses found;
  const auto add = [&](const std::string& host) {
    if (base::Address{host}.is_wildcard()) return;

    const Result<base::SocketAddresses> resolved =
        base::ask_resolver({host, address.port}, base::HostForm::kNumeric);
    if (!resolved) return;

    const base::SocketAddress candidate = resolved->front().without_ipv4_mapping();
    if (!base::is_this_machine(candidate) || (is_excluded && is_excluded(candidate.numeric()))) return;
    if (!std::ranges::contains(found, candidate)) found.push_back(candidate);
  };

  add(address.host);
  if (!found.empty()) return found;

  if (base::Address{own_host}.is_loopback()) add(own_host);
  for (const std::string& host : {std::string("127.0.0.1"), std::string("::1"), own_host}) add(host);
  return found;
}

HealthResult HealthAttempt::advance(Deadline now) {
  HealthResult result;
  if (stage_ == Stage::kConnecting) result = connect(now);
  // The answer is also read after the result, because the program might otherwise log a broken pipe.
  if (stage_ != Stage::kConnecting) read_answer();
  if (stage_ == Stage::kConnected) result = judge_answer(now);

  if (result.kind != HealthResult::Kind::kNotChecked) stage_ = Stage::kFinished;
  return result;
}

// Returns a failure if no address is left.
HealthResult HealthAttempt::connect(Deadline now) {
  int error = ECONNREFUSED;
  for (; !untried_.empty(); untried_.erase(untried_.begin())) {
    if (!socket_) socket_.emplace(untried_.front(), now);

    const int outcome = socket_->connect_result(now);
    if (outcome == EINPROGRESS) return {};
    if (outcome == 0) break;
    if (outcome == ETIMEDOUT) error = outcome;
    socket_.reset();
  }
  if (!socket_)
    return HealthResult::failed(Cause::kNoConnection,
                                "port " + std::to_string(check_.address.port) + ": " + std::strerror(error));

  stage_ = Stage::kConnected;
  const int socket = socket_->descriptor();
  set_reset_on_close(socket, false);  // many servers log a reset as an error
  if (check_.path.empty()) {
    ::shutdown(socket, SHUT_WR);
  } else {
    const std::string request = http_request_of(check_);
    ::send(socket, request.data(), request.size(), MSG_NOSIGNAL);
  }
  return {};
}

// The kernel completes connections also for a program that is stopped.
bool HealthAttempt::is_accepted(Deadline now) {
  if (!socket_ || now < began_at_ + kBacklogDelay || std::exchange(has_searched_backlog_, true)) return false;
  return !is_in_backlog(socket_->source().numeric(), check_.address.port);
}

void HealthAttempt::read_answer() {
  std::array<char, 1 << 16> block;
  for (int reads = 0; socket_ && reads < kReadsPerAdvance; reads++) {
    const ssize_t size = ::recv(socket_->descriptor(), block.data(), block.size(), 0);
    if (size < 0 && errno == EAGAIN) break;

    if (size <= 0) socket_.reset();
    if (size > 0)
      answer_.append(block.data(), std::min(static_cast<size_t>(size), kMaxStatusBytes - answer_.size()));
  }
}

HealthResult HealthAttempt::judge_answer(Deadline now) {
  if (check_.path.empty()) {
    if (socket_ && answer_.empty() && !is_accepted(now)) return {};
    socket_.reset();
    return {HealthResult::Kind::kPassed};
  }

  const int status = http_status_of(answer_);
  if (status == 0 && socket_) return {};

  // The failure is shown without a login, and the query may contain a key.
  const std::string request = "GET " + check_.path.substr(0, check_.path.find('?')) + ": ";
  if (status < 0) return HealthResult::failed(Cause::kRejected, request + "the answer is not HTTP");
  if (status == 0) return HealthResult::failed(Cause::kRejected, request + "closed without an answer");
  if (status >= 400)
    return HealthResult::failed(cause_of_status(status), request + "status " + std::to_string(status));
  return {HealthResult::Kind::kPassed};
}

}  // namespace dqlite::launcher
