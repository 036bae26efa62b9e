#include "extension/server/sharing/lease_service.h"

#include <algorithm>

#include "codec/command.h"
#include "codec/options/ctl_timeout.h"
#include "codec/sharing.h"
#include "extension/server/gateway/gateway.h"
#include "extension/server/sharing/remote_call.h"
#include "raft/net/peer_version.h"

namespace dqlite::extension {
namespace {

// The first byte of the request (vfs::GuestNode::call).
constexpr uint8_t kOpenCall = 1;

// The guest itself compares the other parameters with the directory. A list has one item, or none if that is unset.
struct OpenCall {
  std::string name;
  uint32_t create = 0;
  std::string parameter_error;
  std::vector<std::string> listen{};
  std::vector<std::string> join{};
  std::vector<uint32_t> timeout_ms{};
  std::vector<std::string> tls{};
  uint32_t is_read_only = 0;
  uint32_t is_standby = 0;
  std::vector<int32_t> remove_after_ms{};  // only guests of 0.37.0 send it
  codec::Fence fence{};
  uint32_t only_attaches =
      0;  // 1 if the guest must not wait for the start of the node, because it reports on it
  uint32_t reads_locally = 0;  // 1 for read=local
  static void fields(auto& m, auto& each) {
    each(m.name, m.create, m.parameter_error, m.listen, m.join, m.timeout_ms, m.tls, m.is_read_only,
         m.is_standby, m.remove_after_ms, m.fence, m.only_attaches, m.reads_locally);
  }
};

Result<HostSettings> send_open(vfs::GuestNode& guest, const OpenCall& call, Deadline deadline,
                               const Cancel& is_cancelled) {
  DQLITE_TRY_VALUE(const Bytes answer, guest.call(write_fields(kOpenCall, call), deadline, is_cancelled));
  return codec::sharing::decode_fields<HostSettings>(answer);
}

// `rest` is what follows the first byte.
Result<Bytes> answer_open(LocalNode& node, ByteView rest, const vfs::GuestPresence& guest) {
  const Result<OpenCall> decoded = codec::sharing::decode_fields<OpenCall>(rest);
  if (!decoded || (decoded->name != vfs::kNodeOnly && !codec::is_database_name(decoded->name)))
    return Status(Code::kInvalid, "the request to open a database is malformed");
  const OpenCall& call = *decoded;
  vfs::OpenRequest request;
  request.path = {node.directory(), call.name};
  request.parameters.parameter_error = call.parameter_error;
  if (!call.listen.empty()) request.parameters.listen = call.listen.front();
  if (!call.join.empty()) request.parameters.join = call.join.front();
  if (!call.timeout_ms.empty()) request.parameters.timeout_ms = static_cast<int>(call.timeout_ms.front());
  if (!call.tls.empty()) request.parameters.tls = call.tls.front();
  request.fence = call.fence;
  request.is_read_only = call.is_read_only != 0;
  if (call.reads_locally != 0) request.read_mode = vfs::ReadMode::kLocal;
  if (call.is_standby != 0) request.parameters.values.set(parameter::kRole, "standby");
  if (!call.remove_after_ms.empty())
    request.parameters.values.set(parameter::kRemoveAfter, call.remove_after_ms.front());
  request.may_call_sqlite = Gateway::may_call_sqlite();
  Status status = node.opener().check_parameters(request.parameters, guest);
  if (status && call.only_attaches == 0) status = node.opener().open(request, call.create != 0);
  if (!status) return status;

  HostSettings answer = settings_of(node.settings());
  const vfs::SharedDatabase database = node.databases().find_name(call.name);
  answer.was_never_recreated = database == nullptr || database->file_watcher().notice().empty() ? 1 : 0;
  answer.warning = node.opener().warning_about(call.name);
  return write_fields(answer);
}

}  // namespace

Status NodeLeaseService::admit_member(const codec::sharing::Hello& hello) {
  const raft::NodeStatus status = node_.consensus().status();
  const auto is_it = [&](const raft::MemberStatus& member) { return member.member.id == hello.member; };
  const bool is_member = hello.cluster == status.identity.cluster_id.text() &&
                         std::any_of(status.members.begin(), status.members.end(), is_it);
  if (is_member) return Status::ok();
  return {Code::kBusy,
          node_.consensus().status().address + " does not recognize this node as a member of its cluster"};
}

Status NodeLeaseService::admit_guest(const codec::sharing::Hello& hello) {
  return check_guest_version(hello, node_.directory());
}

Status check_guest_version(const codec::sharing::Hello& hello, const std::string& directory) {
  if (!raft::net::is_before_previous_release(hello.release)) return Status::ok();

  return {
      Code::kRefused,
      formatted("dqlite version too old: this program has loaded a dqlite library before {}, and the node "
                "of {} runs version {}; upgrade that library, and restart the program",
                raft::net::kOldestPeerRelease, directory, DQLITE_VERSION)};
}

Result<Bytes> NodeLeaseService::call(ByteView request, const vfs::GuestPresence& caller,
                                     const Cancel& is_cancelled) {
  const uint8_t kind = request.empty() ? 0 : request.front();
  if (kind == kOpenCall) return answer_open(node_, request.subspan(1), caller);
  if (kind == kCommandRequest) return answer_call(node_, request.subspan(1), is_cancelled);
  return Status(Code::kUnsupported, "unknown request: the process that runs the node does not support it");
}

Result<HostSettings> open_at_host(vfs::GuestNode& guest, const vfs::OpenRequest& request, bool create,
                                  Deadline deadline, const Cancel& is_cancelled) {
  const vfs::OpenParameters& parameters = request.parameters;
  OpenCall call{request.path.name, create ? 1U : 0U, parameters.parameter_error};
  if (parameters.listen) call.listen.push_back(*parameters.listen);
  if (parameters.join) call.join.push_back(*parameters.join);
  if (parameters.timeout_ms) call.timeout_ms.push_back(static_cast<uint32_t>(*parameters.timeout_ms));
  if (parameters.tls) call.tls.push_back(*parameters.tls);
  call.fence = request.fence;
  call.only_attaches = codec::kCtlTimeout && call.name == vfs::kNodeOnly ? 1 : 0;
  call.is_read_only = request.is_read_only ? 1 : 0;
  call.reads_locally = request.read_mode == vfs::ReadMode::kLocal ? 1 : 0;
  call.is_standby = parameters.values.text(parameter::kRole) == "standby" ? 1 : 0;
  return send_open(guest, call, deadline, is_cancelled);
}

Result<HostSettings> report_to_host(vfs::GuestNode& guest, const std::string& warnings, Deadline deadline,
                                    const Cancel& is_cancelled) {
  const OpenCall call{.name = std::string(vfs::kNodeOnly), .parameter_error = warnings, .only_attaches = 1};
  return send_open(guest, call, deadline, is_cancelled);
}

HostSettings settings_of(const NodeSettings& settings) {
  const ClientLimits& limits = settings.client_limits;
  return {static_cast<uint32_t>(settings.timeout_ms), static_cast<uint32_t>(limits.clients),
          static_cast<uint32_t>(limits.idle_ms), settings.security.settings().allows_plaintext ? 1U : 0U,
          settings.addresses.listen};
}

}  // namespace dqlite::extension
