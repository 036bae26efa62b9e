#include "raft/net/exchange.h"

#include <algorithm>
#include <utility>

#include "raft/net/peer_version.h"

namespace dqlite::raft::net {
namespace {

constexpr uint64_t kConnectMs = 2000;  // enough for a lost first packet, which is sent again after one second

JoinReply reply_for_replica(const std::string& address) {
  JoinReply reply;
  reply.code = JoinCode::kNew;
  reply.message = "no cluster at " + address + " yet; a node with role=standby waits until one exists";
  return reply;
}

JoinReply reply_for_older_version(const Status& reason) {
  JoinReply reply;
  reply.code = JoinCode::kRefused;
  reply.message = reason.message();
  return reply;
}

}  // namespace

void JoinExchange::tick(uint64_t now_ms) {
  const Connection* connection = current_connection();
  if (connection == nullptr || connection->is_resolving()) return;
  const uint64_t timeout_ms = is_reached() ? timeout_ms_ : std::min(timeout_ms_, kConnectMs);
  if (now_ms >= connection->began_ms() + timeout_ms) time_out();
}

void JoinExchange::on_frame(Connection& connection, const Frame& frame) {
  if (frame.type == FrameType::kJoinReply) return finish(decode<JoinReply>(frame.body));
  if (frame.type != FrameType::kHelloAck) return Exchange::on_frame(connection, frame);
  const Result<HelloAck> ack = decode_hello_ack(frame.body);
  if (!ack) return finish(ack.status());
  if (const Status trusted = connection.check_reached(); !trusted) return finish(trusted);

  // An older leader would add this node, which would then refuse the leader and remain a member that never responds.
  const Status version =
      check_peer_version("the node at " + target(), ack->hello.release, ack->hello.feature_level);
  if (!version.is_ok()) return finish(reply_for_older_version(version));

  const bool is_other_new_node = ack->hello.node_id == 0 && ack->hello.instance != request_.instance;
  if (own_hello().replica.is_standby && is_other_new_node) return finish(reply_for_replica(target()));

  connection.set_max_body(kMaxFrameBody);  // for the reservations
  connection.send(encode(request_));
}

class Probes::Probe final : public Exchange<ProbeAnswer> {
 public:
  Probe(Context& context, const base::Address& address, unsigned choice, uint64_t timeout_ms,
        const Hello& hello, std::optional<FoundingRequest> question, Done done)
      : Exchange(context, address, choice, hello, std::move(done)),
        question_(std::move(question)),
        deadline_ms_(uv_now(context.loop) + timeout_ms) {}

  void tick(uint64_t now_ms) {
    if (!is_done() && now_ms >= deadline_ms_) time_out();
  }

 private:
  void on_frame(Connection& connection, const Frame& frame) override {
    if (frame.type == FrameType::kHelloAck) return hello_received(connection, decode_hello_ack(frame.body));
    if (frame.type != FrameType::kFoundingReply) return Exchange::on_frame(connection, frame);
    Result<FoundingReply> reply = decode<FoundingReply>(frame.body);
    if (!reply) return finish(reply.status());
    answer_.reply = std::move(*reply);
    finish(answer_);
  }
  void hello_received(Connection& connection, const Result<HelloAck>& ack) {
    if (!ack) return finish(ack.status());
    if (const Status trusted = connection.check_reached(); !trusted) return finish(trusted);
    answer_.hello = ack->hello;
    if (!question_ || ack->hello.node_id != 0) return finish(answer_);

    // An older node may not know the question, and its own refusal would not name the remedy.
    if (!check_peer_version(target(), ack->hello.release, ack->hello.feature_level).is_ok())
      return finish(answer_);

    connection.set_max_body(kMaxFrameBody);  // for the summary
    connection.send(encode(*question_));
  }

  const std::optional<FoundingRequest> question_;
  const uint64_t deadline_ms_;
  ProbeAnswer answer_;
};

Probes::Probes(Context& context, uint64_t timeout_ms) : context_(context), timeout_ms_(timeout_ms) {}

Probes::~Probes() = default;

void Probes::ask(const base::Address& address, unsigned choice, const Hello& hello,
                 std::optional<FoundingRequest> question, Done done) {
  probes_.push_back(std::make_unique<Probe>(context_, address, choice, timeout_ms_, hello,
                                            std::move(question), std::move(done)));
}

// Must not be called from inside an answer.
void Probes::cancel() {
  probes_.clear();
}

void Probes::cancel_unreached() {
  std::erase_if(probes_, [](const std::unique_ptr<Probe>& probe) { return !probe->is_reached(); });
}

bool Probes::awaits(const base::Address& address) const {
  return std::any_of(probes_.begin(), probes_.end(), [&](const std::unique_ptr<Probe>& probe) {
    return !probe->is_done() && probe->is_reached() && probe->target() == address.text();
  });
}

void Probes::tick() {
  const uint64_t now = uv_now(context_.loop);
  std::erase_if(probes_, [](const std::unique_ptr<Probe>& probe) { return probe->is_done(); });
  // An answer may begin further probes.
  for (size_t i = 0; i < probes_.size(); i++) probes_[i]->tick(now);
}

}  // namespace dqlite::raft::net
