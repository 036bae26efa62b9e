#include "raft/net/transport.h"

#include <algorithm>
#include <ranges>
#include <utility>

#include "codec/base/log/log_queue.h"

namespace dqlite::raft::net {
namespace {

constexpr size_t kMaxInbound = 1024;
constexpr uint64_t kReceivingIntervalMs = 50;
constexpr uint64_t kHeardMs = 2500;  // more than twice the interval at which members ping each other
constexpr uint64_t kRenewalIntervalMs = 1000;
// Unauthenticated peers must not fill the application's log: a refusal is noted this long after another one,
// and after itself.
constexpr uint64_t kNextRefusalMs = 1000;
constexpr uint64_t kSameRefusalMs = 60000;

bool is_over_loopback(const PeerLink& link) {
  const std::optional<base::SocketAddress> address = base::numeric_socket_address(link.endpoint());
  return address && address->is_loopback();
}

}  // namespace

Transport::Transport(Context& context, TransportDelegate& delegate)
    : context_(context), delegate_(delegate) {}

Transport::~Transport() {
  close();
}

Status Transport::listen(const base::Address& address, const base::SocketAddress& socket_address,
                         base::Address& bound) {
  return listener_.open(address, socket_address, bound);
}

void Transport::close() {
  listener_.close();
  ipv6_listener_.close();
  close_except_http();
}

void Transport::close_except_http() {
  closed_ = true;
  for (auto& [id, inbound] : inbound_) inbound->close();
  for (auto& [peer, link] : links_) link->close();
  context_.mtu_probes.clear();
}

void Transport::accept_one(int descriptor) {
  const ConnectionId id = next_id_++;
  InboundOwner& self = *this;
  auto inbound = std::make_unique<Inbound>(context_, self, delegate_, limits_, id);
  Connection* connection = Connection::accept(context_, *inbound, descriptor);
  if (connection == nullptr) return;
  if (inbound_.size() >= kMaxInbound) return connection->close();
  const UnauthenticatedLimits::Pool pool = pool_of(connection->peer_text());
  inbound->attach(connection, pool);
  inbound_.emplace(id, std::move(inbound));
  if (const std::optional<ConnectionId> oldest = limits_.add(id, pool)) forget(*oldest);
}

UnauthenticatedLimits::Pool Transport::pool_of(const std::string& host) const {
  const auto is_there = [&host](const auto& link) { return link.second->is_at(host); };
  // Without TLS nobody can prove anything, and everybody has the wider limits.
  const bool is_known = !is_encrypted() || std::any_of(links_.begin(), links_.end(), is_there);
  return is_known ? UnauthenticatedLimits::Pool::kAcquainted : limits_.pool_of(host);
}

void Transport::log_refusal(const Status& refusal) {
  const uint64_t now = uv_now(context_.loop);
  const uint64_t pause_ms = refusal.message() == logged_refusal_ ? kSameRefusalMs : kNextRefusalMs;
  if (!logged_refusal_.empty() && now < logged_refusal_ms_ + pause_ms) return;
  logged_refusal_ = refusal.message();
  logged_refusal_ms_ = now;
  base::queue_log(logged_refusal_);
}

void Transport::note_key(NodeId peer, const tls::Peer* proof) {
  if (is_encrypted()) keys_[peer] = proof == nullptr ? "" : proof->key;
}

std::string Transport::key_of(NodeId peer) const {
  const auto key = keys_.find(peer);
  return key == keys_.end() ? "" : key->second;
}

// Shows the members this node's newest key, one after the other: a leader keeps its majority meanwhile.
void Transport::renew_one_link(uint64_t now_ms) {
  if (!is_encrypted() || now_ms < renewed_ms_ + kRenewalIntervalMs) return;
  const auto is_due = [](const auto& link) { return link.second->has_shown_older_key(); };
  auto next = std::find_if(links_.upper_bound(renewed_peer_), links_.end(), is_due);
  if (next == links_.end()) next = std::find_if(links_.begin(), links_.end(), is_due);
  if (next == links_.end()) return;
  renewed_ms_ = now_ms;
  renewed_peer_ = next->first;
  next->second->renew();
}

void Transport::forget(ConnectionId id) {
  const auto found = inbound_.find(id);
  if (found == inbound_.end()) return;
  found->second->close();
  limits_.remove(id);
  forgotten_.push_back(std::move(found->second));
  inbound_.erase(found);
}

Inbound* Transport::find(ConnectionId id) {
  const auto found = inbound_.find(id);
  return found == inbound_.end() ? nullptr : found->second.get();
}

// A member has one connection to this node, so a new one replaces the older ones. It also shows that the
// member is there, so this node's link to it need not wait.
void Transport::hello_received(Inbound& inbound, const std::string& host) {
  reachability_.note_hello();
  const NodeId node = inbound.node_id();
  if (node == 0) return;
  std::vector<ConnectionId> older;
  for (const auto& [id, other] : inbound_) {
    if (other->node_id() == node && id != inbound.id()) older.push_back(id);
  }
  for (ConnectionId id : older) forget(id);
  if (const auto link = links_.find(node); link != links_.end()) link->second->hello_came_from(host);
}

// A part of a long message has arrived from a member. This node cannot answer it yet, so it tells the sender
// that it is receiving.
void Transport::note_partial(NodeId from) {
  delegate_.handle_heard(from);
  const uint64_t now = uv_now(context_.loop);
  uint64_t& noted = partial_noted_ms_[from];
  if (noted != 0 && now < noted + kReceivingIntervalMs) return;
  noted = now;
  const auto link = links_.find(from);
  if (link != links_.end() && link->second->is_ready())
    link->second->send(encode_empty(FrameType::kReceiving));
}

void Transport::set_peer(NodeId peer, const base::Address& address) {
  if (closed_) return;
  std::unique_ptr<PeerLink>& link = links_[peer];
  if (link) {
    link->set_address(address);
  } else {
    PeerLinkDelegate& self = *this;
    link = std::make_unique<PeerLink>(context_, self, peer, address);
  }
}

void Transport::keep_peers(const std::vector<NodeId>& peers) {
  std::erase_if(links_, [&](const auto& item) {
    return std::find(peers.begin(), peers.end(), item.first) == peers.end();
  });
}

std::vector<NodeId> Transport::peers() const {
  return links_ | std::views::keys | std::ranges::to<std::vector>();
}

std::string Transport::address_of(NodeId peer) const {
  const auto link = links_.find(peer);
  return link == links_.end() ? "" : link->second->address().text();
}

std::string Transport::endpoint_of(NodeId peer) const {
  const auto link = links_.find(peer);
  return link == links_.end() ? "" : link->second->endpoint().text();
}

Status Transport::lookup_failure(NodeId peer) const {
  const auto link = links_.find(peer);
  return link == links_.end() ? Status::ok() : link->second->lookup_failure();
}

bool Transport::has_leader(NodeId peer) const {
  const auto link = links_.find(peer);
  return link != links_.end() && link->second->has_leader();
}

bool Transport::drops_large_packets(NodeId peer) const {
  const auto link = links_.find(peer);
  return link != links_.end() && link->second->drops_large_packets();
}

bool Transport::send(const Message& message) {
  const auto link = links_.find(message.to);
  if (closed_ || link == links_.end() || !link->second->accepts()) return false;
  if (!link->second->send(encode(message))) return false;
  messages_sent_++;
  return true;
}

bool Transport::send_forward(NodeId peer, const ForwardRequest& request) {
  const auto link = links_.find(peer);
  return !closed_ && link != links_.end() && link->second->send(encode(request));
}

// Sends if there is a connection, and begins one if not.
template <typename T>
bool Transport::send_or_wake(NodeId peer, const T& request) {
  const auto link = links_.find(peer);
  if (closed_ || link == links_.end()) return false;
  if (link->second->is_ready()) return link->second->send(encode(request));
  link->second->wake();
  return false;
}

bool Transport::send_member_request(NodeId peer, const MemberRequest& request) {
  return send_or_wake(peer, request);
}

bool Transport::send_inquiry(NodeId peer, const Inquiry& inquiry) {
  return send_or_wake(peer, inquiry);
}

bool Transport::send_lock_call(NodeId peer, const LockCall& call) {
  return send_or_wake(peer, call);
}

void Transport::wake(NodeId peer) {
  const auto link = links_.find(peer);
  if (!closed_ && link != links_.end()) link->second->wake();
}

bool Transport::send_boot_report(NodeId peer, const BootReport& report) {
  const auto link = links_.find(peer);
  if (closed_ || link == links_.end() || !link->second->is_ready() || !link->second->send(encode(report)))
    return false;

  report_endpoints(*link->second);
  return true;
}

void Transport::report_endpoints(PeerLink& receiver) {
  EndpointReport report;
  for (const auto& [peer, link] : links_) {
    if (link.get() == &receiver || !link->has_name() || !answers(peer)) continue;
    if (!is_over_loopback(*link) || is_over_loopback(receiver))
      report.endpoints.push_back({peer, link->endpoint().host});
  }
  if (!report.endpoints.empty()) receiver.send(encode(report));
}

void Transport::learn_endpoints(const EndpointReport& report) {
  for (const EndpointReport::Endpoint& each : report.endpoints) {
    if (const auto link = links_.find(each.id); link != links_.end())
      link->second->set_reported_host(each.host);
  }
}

void Transport::send_lag_report(NodeId peer, const LagReport& report) {
  const auto link = links_.find(peer);
  if (!closed_ && link != links_.end() && link->second->is_ready()) link->second->send(encode(report));
}

void Transport::broadcast(const CopyReport& report) {
  for (const auto& [peer, link] : links_) {
    if (link->is_ready()) link->send(encode(report));
  }
}

bool Transport::answers(NodeId peer) const {
  const auto link = links_.find(peer);
  return link != links_.end() && link->second->is_ready() &&
         uv_now(context_.loop) < link->second->progress_ms() + kHeardMs;
}

bool Transport::hears(uint64_t instance, uint64_t boot_nonce) const {
  const uint64_t now = uv_now(context_.loop);
  return std::any_of(inbound_.begin(), inbound_.end(), [&](const auto& item) {
    const Inbound& inbound = *item.second;
    return inbound.hello().instance == instance && inbound.hello().boot_nonce == boot_nonce &&
           inbound.is_open() && now < inbound.arrived_ms() + kHeardMs;
  });
}

bool Transport::is_outbound_only() const {
  const uint64_t now = uv_now(context_.loop);
  const auto is_live_member = [now](const auto& item) {
    const Inbound& inbound = *item.second;
    return inbound.node_id() != 0 && inbound.is_open() && now < inbound.arrived_ms() + kHeardMs;
  };
  return std::none_of(inbound_.begin(), inbound_.end(), is_live_member) &&
         std::any_of(links_.begin(), links_.end(), [this](const auto& link) { return answers(link.first); });
}

void Transport::refuse_members(const std::function<Status(const Hello&)>& judge) {
  std::vector<std::pair<Inbound*, Status>> unwanted;
  for (const auto& [id, inbound] : inbound_) {
    if (inbound->node_id() == 0) continue;
    Status judged = judge(inbound->hello());
    if (!judged) unwanted.emplace_back(inbound.get(), std::move(judged));
  }
  for (const auto& [inbound, reason] : unwanted) inbound->refuse(reason);
}

void Transport::reply(ConnectionId to, const JoinReply& reply) {
  Inbound* inbound = find(to);
  if (inbound == nullptr) return;

  JoinReply complete = reply;
  if (reply.code == JoinCode::kMember) complete.reservations = delegate_.reservations();
  inbound->send(encode(complete));
}

void Transport::reply(ConnectionId to, const FoundingReply& reply) {
  if (Inbound* inbound = find(to)) inbound->send(encode(reply));
}

void Transport::reply(ConnectionId to, const ForwardReply& reply) {
  if (Inbound* inbound = find(to)) inbound->send(encode(reply));
}

void Transport::reply(ConnectionId to, const MemberReply& reply) {
  if (Inbound* inbound = find(to)) inbound->send(encode(reply));
}

void Transport::reply(ConnectionId to, const InquiryReply& reply) {
  if (Inbound* inbound = find(to)) inbound->send(encode(reply));
}

void Transport::reply(ConnectionId to, const LockReply& reply) {
  if (Inbound* inbound = find(to)) inbound->send(encode(reply));
}

void Transport::tick() {
  forgotten_.clear();
  listener_.tick();
  ipv6_listener_.tick();
  limits_.begin_tick();
  const uint64_t now = uv_now(context_.loop);
  std::vector<Inbound*> inbound;
  inbound.reserve(inbound_.size());
  for (const auto& [id, each] : inbound_) inbound.push_back(each.get());
  for (Inbound* each : inbound) each->tick(now);
  for (const auto& [peer, link] : links_) link->tick(now);
  renew_one_link(now);
  context_.mtu_probes.tick(now);
  reachability_.observe(is_outbound_only(), now);
}

std::vector<std::pair<NodeId, base::Address>> Transport::lost_peers() const {
  std::vector<std::pair<NodeId, base::Address>> lost;
  for (const auto& [peer, link] : links_) {
    for (const base::Address& address : link->lost_at()) lost.emplace_back(peer, address);
  }
  return lost;
}

Status Transport::link_failure(NodeId peer) const {
  const auto link = links_.find(peer);
  return link == links_.end() ? Status::ok() : link->second->last_failure();
}

Status Transport::link_refusal(NodeId peer) const {
  Status failure = link_failure(peer);
  return is_refusal(failure) ? failure : Status::ok();
}

Hello Transport::hello_for(NodeId peer) {
  Hello hello = delegate_.make_hello(peer);
  hello.expected_id = peer;
  return hello;
}

Status Transport::check_ack(NodeId peer, const Hello& answer) {
  return delegate_.judge_answer(peer, answer);
}

// A reply that cannot be read is one that was lost: whoever waits for it asks again, or gives up in time.
void Transport::link_frame(NodeId peer, const Frame& frame) {
  if (frame.type == FrameType::kPong) {
    if (const std::optional<LagReply> reply = decode_lag_reply(frame.body))
      delegate_.handle_lag_reply(peer, *reply);
  } else if (frame.type == FrameType::kCopyReport) {
    const Result<CopyReport> reply = decode<CopyReport>(frame.body);
    if (reply.is_ok()) delegate_.handle_copy_reply(reply->progress);
  } else if (Result<Reply> reply = decode_any<Reply>(frame)) {
    delegate_.handle_reply(peer, std::move(*reply));
  }
}

void Transport::link_lost(NodeId peer) {
  delegate_.handle_link_lost(peer);
}

}  // namespace dqlite::raft::net
