#include "extension/server/sharing/remote_call.h"

#include <unistd.h>

#include <bit>

#include "codec/sharing.h"
#include "extension/server/admin/export_commands.h"
#include "extension/server/admin/files_commands.h"
#include "extension/server/admin/health_rows.h"
#include "extension/server/admin/import_commands.h"
#include "extension/server/admin/leader_commands.h"
#include "extension/server/admin/lock_commands.h"
#include "extension/server/admin/node_commands.h"
#include "extension/server/admin/position_commands.h"
#include "extension/server/admin/table_rows.h"
#include "extension/server/gateway/gateway.h"

namespace dqlite::extension {
namespace {

// How long a host that works on a command may take to answer another request.
constexpr std::chrono::seconds kPingTime{2};
// A request must fit into the socket's buffer, or a stopped host would block its sender.
constexpr size_t kMaxCommandRequest = 64 << 10;

constexpr AdminCommand kPingCommand = {"ping",
                                       [](LocalNode&, const CommandCall&) { return Result(SqlRows{}); }};

const AdminCommand* find_command(const std::string& name) {
  for (const AdminCommand* command : {&kPingCommand,          &kJoinCommand,
                                      &kFoundCommand,         &kLeaderCommand,
                                      &kCheckpointCommand,    &kDropCommand,
                                      &kRecoverCommand,       &kTransferCommand,
                                      &kRemoveCommand,        &kRoleCommand,
                                      &kClusterCommand,       &kStatusCommand,
                                      &kVerifyCommand,        &kRouteCommand,
                                      &kFirstWriteCommand,    &kCatchUpCommand,
                                      &kSecurityCommand,      &kPositionCommand,
                                      &kWaitCommand,          &kOutcomeCommand,
                                      &kHealthCommand,        &kDatabasesCommand,
                                      &kBeginExportCommand,   &kReadExportCommand,
                                      &kEndExportCommand,     &kArchiveLocationCommand,
                                      &kArchiveNowCommand,    &kArchiveBaseCommand,
                                      &kArchiveChooseCommand, &kArchiveFlushCommand,
                                      &kImportCommand,        &kImportProgressCommand,
                                      &kUnreplicatedCommand,  &kIsLostCommand,
                                      &kDropLostCommand,      &kStartObstacleCommand,
                                      &kClaimCommand,         &kFenceCommand,
                                      &kLocksCommand,         &kSwitchoverCommand,
                                      &kArchiveProbeCommand,  &kFilesFactsCommand,
                                      &kFilesDetailsCommand,  &kFilesPagesCommand,
                                      &kForgetCommand,        &kFilesPlainCommand}) {
    if (name == command->name) return command;
  }
  return nullptr;
}

struct SentValue {
  enum Type : uint32_t { kNull, kInteger, kReal, kText };
  uint32_t type = kNull;
  uint64_t bits = 0;
  std::string text{};
  static void fields(auto& m, auto& each) { each(m.type, m.bits, m.text); }
};
using SentRow = std::vector<SentValue>;

struct CommandRequest {
  std::string name{};
  uint32_t timeout_ms = 0;
  SentRow arguments{};
  codec::Fence fence{};
  static void fields(auto& m, auto& each) { each(m.name, m.timeout_ms, m.arguments, m.fence); }
};

struct CommandAnswer {
  uint32_t is_leaving = 0;
  uint32_t code = 0;  // the command's own failure, kept apart from those of the link
  std::string message{};
  std::vector<SentRow> rows{};
  static void fields(auto& m, auto& each) { each(m.is_leaving, m.code, m.message, m.rows); }
};

SentRow to_sent(const SqlRow& row) {
  SentRow sent(row.size());
  for (size_t i = 0; i < row.size(); i++) {
    if (const auto* integer = value_at<int64_t>(row, i)) {
      sent[i] = {SentValue::kInteger, static_cast<uint64_t>(*integer)};
    } else if (const auto* real = value_at<double>(row, i)) {
      sent[i] = {SentValue::kReal, std::bit_cast<uint64_t>(*real)};
    } else if (const auto* text = value_at<std::string>(row, i)) {
      sent[i] = {SentValue::kText, 0, *text};
    }
  }
  return sent;
}

SqlRow from_sent(const SentRow& sent) {
  SqlRow row(sent.size());
  for (size_t i = 0; i < sent.size(); i++) {
    if (sent[i].type == SentValue::kInteger) row[i] = static_cast<int64_t>(sent[i].bits);
    if (sent[i].type == SentValue::kReal) row[i] = std::bit_cast<double>(sent[i].bits);
    if (sent[i].type == SentValue::kText) row[i] = sent[i].text;
  }
  return row;
}

Bytes request_for(const AdminCommand& command, const CommandCall& call) {
  return write_fields(kCommandRequest, CommandRequest{command.name, static_cast<uint32_t>(call.timeout_ms),
                                                      to_sent(call.arguments), call.fence});
}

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
    const Result<Bytes> answer = guest_.call(request_for(kPingCommand, {}), Clock::now() + kPingTime,
                                             [this] { return is_cancelled(); });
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

Result<CommandAnswer> ask_one_host(vfs::GuestNode& guest, const AdminCommand& command,
                                   const CommandCall& call) {
  const Bytes request = request_for(command, call);
  if (request.size() > kMaxCommandRequest) {
    return Status(Code::kInvalid, std::string("arguments too large: the limit for ") + command.name + " is " +
                                      std::to_string(kMaxCommandRequest >> 10) + " KB");
  }
  HostWait wait(guest, call);
  const Result<Bytes> answer = guest.call(request, Deadline::max(), [&] { return wait.gives_up(); });
  if (answer) return codec::sharing::decode_fields<CommandAnswer>(*answer);
  if (wait.is_cancelled()) return interrupted();
  const bool has_ended = answer.status().code() == Code::kUnknown;
  if (command.effect == AdminCommand::Effect::kOnce && (has_ended || wait.is_silent())) {
    return Status(Code::kUnknown, answer.status().message() + ". " + command.name +
                                      "() may or may not have taken effect; check dqlite_cluster");
  }
  if (has_ended) return CommandAnswer{.is_leaving = 1};
  return answer.status();
}

}  // namespace

Result<SqlRows> call_host(vfs::GuestNode& guest, const AdminCommand& command, const CommandCall& call) {
  Result<CommandAnswer> answer = ask_one_host(guest, command, call);
  const Deadline end = call.deadline() + kPingTime;
  while (answer && answer->is_leaving != 0) {
    if (call.is_cancelled()) return interrupted();
    if (Clock::now() >= end) {
      return Status(Code::kTimeout, "the process that ran the node of " + guest.directory() +
                                        " is exiting, and no other process has taken over yet; retry");
    }
    guest.lease_client().links().pause(end);
    answer = ask_one_host(guest, command, call);
  }
  DQLITE_TRY(answer);
  if (answer->code != 0) return codec::sharing::status_of(answer->code, answer->message);
  SqlRows rows;
  rows.reserve(answer->rows.size());
  for (const SentRow& row : answer->rows) rows.push_back(from_sent(row));
  return rows;
}

Result<Bytes> answer_call(LocalNode& node, ByteView rest, const Cancel& is_cancelled) {
  DQLITE_TRY_VALUE(const CommandRequest request, codec::sharing::decode_fields<CommandRequest>(rest));
  const AdminCommand* command = find_command(request.name);
  if (command == nullptr) {
    return Status(Code::kRefused, "process " + std::to_string(::getpid()) + " runs the node with dqlite " +
                                      DQLITE_VERSION + ", which does not support " + request.name +
                                      "; stop the programs that use the older version first");
  }
  // A host that was stopped finds requests that their senders have cancelled long ago.
  const auto is_over = [&] { return node.lease_server().is_leaving() || is_cancelled(); };
  if (is_over()) return write_fields(CommandAnswer{.is_leaving = 1});
  const Result<SqlRows> rows = run_locally(*command, node,
                                           {from_sent(request.arguments),
                                            static_cast<int>(request.timeout_ms),
                                            is_over,
                                            {},
                                            Gateway::may_call_sqlite(),
                                            request.fence});
  if (command->effect == AdminCommand::Effect::kIdempotent && is_over())
    return write_fields(CommandAnswer{.is_leaving = 1});
  CommandAnswer answer{.code = static_cast<uint32_t>(rows.status().code()),
                       .message = rows.status().message()};
  if (rows) {
    for (const SqlRow& row : *rows) answer.rows.push_back(to_sent(row));
  }
  return write_fields(answer);
}

}  // namespace dqlite::extension
