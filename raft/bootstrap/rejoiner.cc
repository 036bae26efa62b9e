#include "raft/bootstrap/rejoiner.h"

#include "codec/base/log/event_log.h"

namespace dqlite::raft {
namespace {

// If longer, a member that hangs delays the request to the next one. A repeated request does no harm.
constexpr uint64_t kRejoinTimeoutMs = 3000;
constexpr uint64_t kRejoinRetryMs = 100;
// A node that an operator has removed asks at this interval for as long as it runs.
constexpr uint64_t kRefusedRejoinRetryMs = 5000;

}  // namespace

void Rejoiner::tick() {
  const uint64_t now_ms = uv_now(parts_.context.loop);
  if (exchange_ && !exchange_->is_done()) return exchange_->tick(now_ms);
  if (!is_storing_ && now_ms >= next_at_ms_) ask();
}

void Rejoiner::ask() {
  const base::Addresses targets = parts_.targets();
  if (targets.empty()) return;

  if (!leader_) attempts_++;
  const base::Address target =
      std::exchange(leader_, std::nullopt).value_or(targets[attempts_ % targets.size()]);
  const auto round = static_cast<unsigned>(attempts_ / targets.size());

  // The hello keeps the cluster's id, so that another cluster refuses it.
  net::Hello hello = parts_.handshake.make_hello();
  net::JoinRequest request{hello.instance, hello.address, target.text()};
  request.former_id = std::exchange(hello.node_id, 0);
  exchange_ = std::make_unique<net::JoinExchange>(
      parts_.context, target, round, hello, request, kRejoinTimeoutMs,
      [this](const Result<net::JoinReply>& reply) { handle_reply(reply); });
}

void Rejoiner::handle_reply(const Result<net::JoinReply>& reply) {
  next_at_ms_ = uv_now(parts_.context.loop) + kRejoinRetryMs;
  if (!reply.is_ok()) return;
  if (reply->code == net::JoinCode::kRefused) return report_refusal(reply->message);

  if (reply->code == net::JoinCode::kRedirect) {
    const Result<base::Address> leader = base::parse_address(reply->redirect);
    if (leader.is_ok()) leader_ = *leader;
    return;
  }

  const Identity& own = parts_.handshake.identity();
  const bool has_new_id = reply->cluster_id == own.cluster_id && reply->node_id > own.node_id;
  if (reply->code == net::JoinCode::kMember && has_new_id) store(reply->node_id);
}

void Rejoiner::report_refusal(const std::string& reason) {
  next_at_ms_ = uv_now(parts_.context.loop) + kRefusedRejoinRetryMs;
  if (std::exchange(refusal_, reason) != reason)
    base::log_event(base::Level::kWarning, "a member cannot participate",
                    {{"member", parts_.handshake.address()}, {"why", reason}});
  parts_.refused();
}

// After a failure the disk may have either id. Both are safe, and the next request retries the write.
void Rejoiner::store(NodeId id) {
  is_storing_ = true;
  parts_.reader.post([this, id] {
    Identity identity = parts_.file.identity();
    identity.node_id = id;
    identity.removed = false;
    const Status saved = parts_.file.save(identity);

    parts_.loop.post([this, id, saved] {
      is_storing_ = false;
      if (!saved.is_ok()) return report_refusal("cannot rejoin: " + saved.message());
      parts_.readmitted(id);
    });
  });
}

}  // namespace dqlite::raft
