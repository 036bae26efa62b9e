#include "extension/server/sharing/remote_call.h"

#include <unistd.h>

#include "codec/sharing.h"
#include "extension/server/gateway/gateway.h"

namespace dqlite::extension {
namespace {

// How long a host that works on a command may take to answer another request.
constexpr std::chrono::seconds kPingTime{2};
// A request must fit into the socket's buffer, or a stopped host would block its sender.
constexpr size_t kMaxCommandRequest = 64 << 10;

constexpr admin::Command<void()> kPing{"ping"};
constexpr auto kAnswerPing = [](LocalNode&, const CommandCall&) { return Status::ok(); };
const auto kPingHandler = AdminHandler::of<kPing, kAnswerPing>();

struct CommandRequest {
  std::string name{};
  uint32_t timeout_ms = 0;
  SqlRow arguments{};
  codec::Fence fence{};
  static void fields(auto& m, auto& each) { each(m.name, m.timeout_ms, m.arguments, m.fence); }
};

struct CommandAnswer {
  uint32_t is_leaving = 0;
  uint32_t code = 0;  // the command's own failure, kept apart from those of the link
  std::string message{};
  SqlRows rows{};
  static void fields(auto& m, auto& each) { each(m.is_leaving, m.code, m.message, m.rows); }
};

// Decides how long a guest waits. Commands have time limits of their own, or none, so after each time-out of
// the connection it only makes sure that the host still answers.
class HostWait {
 public:
  HostWait(vfs::GuestNode& guest, const CommandCall& call)
      : guest_(guest),
        call_(call),
        calls_busy_handler_(static_cast<bool>(call.busy_handler)),
        ping_at_(call.deadline()) {}

  bool gives_up() {
    if (is_cancelled()) return true;
    calls_busy_handler_ = calls_busy_handler_ && call_.busy_handler();
    if (Clock::now() < ping_at_) return false;
    const Result<Bytes> answer =
        guest_.call(request_for(kPing(), {}), Clock::now() + kPingTime, [this] { return is_cancelled(); });
    is_silent_ = answer.status().code() == Code::kTimeout;
    ping_at_ = call_.deadline();
    return is_silent_;
  }
  bool is_cancelled() {
    was_cancelled_ = was_cancelled_ || call_.is_cancelled();
    return was_cancelled_;
  }
  [[nodiscard]] bool is_silent() const { return is_silent_; }

 private:
  vfs::GuestNode& guest_;
  const CommandCall& call_;
  bool calls_busy_handler_;
  Deadline ping_at_;
  bool was_cancelled_ = false;
  bool is_silent_ = false;
};

Result<CommandAnswer> ask_one_host(vfs::GuestNode& guest, const admin::EncodedRequest& request,
                                   const CommandCall& call) {
  const admin::Declaration& command = request.command;
  const Bytes bytes = request_for(request, call);
  if (bytes.size() > kMaxCommandRequest) {
    return Status(Code::kInvalid, formatted("arguments too large: the limit for {} is {} KB", command.name,
                                            kMaxCommandRequest >> 10));
  }
  HostWait wait(guest, call);
  const Result<Bytes> answer = guest.call(bytes, Deadline::max(), [&] { return wait.gives_up(); });
  if (answer) return codec::sharing::decode_fields<CommandAnswer>(*answer);
  if (wait.is_cancelled()) return interrupted();
  const bool has_ended = answer.status().code() == Code::kUnknown;
  if (command.effect == admin::Effect::kOnce && (has_ended || wait.is_silent())) {
    return Status(Code::kUnknown, answer.status().message() + ". " + command.name +
                                      "() may or may not have taken effect; check dqlite_cluster");
  }
  if (has_ended) return CommandAnswer{.is_leaving = 1};
  return answer.status();
}

}  // namespace

Bytes request_for(const admin::EncodedRequest& request, const CommandCall& call) {
  return write_fields(kCommandRequest,
                      CommandRequest{request.command.name, static_cast<uint32_t>(call.timeout_ms),
                                     request.arguments, call.fence});
}

Result<SqlRows> call_host(vfs::GuestNode& guest, const admin::EncodedRequest& request,
                          const CommandCall& call) {
  Result<CommandAnswer> answer = ask_one_host(guest, request, call);
  const Deadline end = call.deadline() + kPingTime;
  while (answer && answer->is_leaving != 0) {
    if (call.is_cancelled()) return interrupted();
    if (Clock::now() >= end) {
      return Status(Code::kTimeout, "the process that ran the node of " + guest.directory() +
                                        " is exiting, and no other process has taken over yet; retry");
    }
    guest.lease_client().links().pause(end);
    answer = ask_one_host(guest, request, call);
  }
  DQLITE_TRY(answer);
  if (answer->code != 0) return codec::sharing::status_of(answer->code, answer->message);
  return std::move(answer->rows);
}

Result<Bytes> answer_call(LocalNode& node, ByteView rest, const Cancel& is_cancelled) {
  DQLITE_TRY_VALUE(const CommandRequest request, codec::sharing::decode_fields<CommandRequest>(rest));
  const AdminHandler* handler = AdminHandler::find(request.name);
  if (handler == nullptr) {
    return Status(Code::kRefused, formatted("process {} runs the node with dqlite {}, which does not support "
                                            "{}; stop the programs that use the older version first",
                                            ::getpid(), DQLITE_VERSION, request.name));
  }
  // A host that was stopped finds requests that their senders have cancelled long ago.
  const auto is_over = [&] { return node.lease_server().is_leaving() || is_cancelled(); };
  if (is_over()) return write_fields(CommandAnswer{.is_leaving = 1});

  const CommandCall call{.timeout_ms = static_cast<int>(request.timeout_ms),
                         .is_cancelled = is_over,
                         .may_call_sqlite = Gateway::may_call_sqlite(),
                         .fence = request.fence};
  Result<SqlRows> rows = run_locally({handler->command, request.arguments}, node, call);
  if (handler->command.effect == admin::Effect::kIdempotent && is_over())
    return write_fields(CommandAnswer{.is_leaving = 1});
  CommandAnswer answer{.code = static_cast<uint32_t>(rows.status().code()),
                       .message = rows.status().message()};
  if (rows) answer.rows = std::move(*rows);
  return write_fields(answer);
}

}  // namespace dqlite::extension
