#include "tests/sim/sim_network.h"

#include <algorithm>
#include <memory>

#include "codec/checksum.h"

namespace dqlite::raft::sim {

namespace {

// Longest time until a node sees that a connection is gone.
constexpr Micros kLinkLossAfter = 2 * kSecond;
// Time for which a process counts as heard, as in net::Transport::hears.
constexpr Micros kHeardFor = 2500 * kMillisecond;

}  // namespace

// --- processes ---

void SimNetwork::attach(const std::string& address, NetworkHost& process) {
  addresses_[address] = &process;
  generations_[process.generation()] = &process;
}

void SimNetwork::detach(NetworkHost& process, bool is_noticed) {
  std::erase_if(addresses_, [&](const auto& item) { return item.second == &process; });
  generations_.erase(process.generation());
  const uint64_t generation = process.generation();
  // The connections of this process are gone, and the other ends see it in time.
  const NodeId gone = process.make_hello(0).node_id;
  for (const auto& [id, other] : generations_) {
    NetworkHost* told = other;
    told->arrive(is_noticed ? plan_.delay : random_.below(kLinkLossAfter), [this, told, gone, generation] {
      heard_[told->generation()].erase(generation);
      told->link_lost(gone);
    });
  }
  heard_.erase(generation);
  std::erase_if(hello_received_,
                [&](const auto& pair) { return pair.first == generation || pair.second == generation; });
  std::erase_if(askers_, [&](const auto& item) { return item.second.generation == generation; });
}

NetworkHost* SimNetwork::find(uint64_t generation) const {
  const auto found = generations_.find(generation);
  return found == generations_.end() ? nullptr : found->second;
}

NetworkHost* SimNetwork::process_at(const std::string& address) const {
  const auto found = addresses_.find(address);
  return found == addresses_.end() ? nullptr : found->second;
}

std::optional<Micros> SimNetwork::passage(int from, int to) {
  if (is_cut(from, to) || chance(plan_.loss)) return std::nullopt;
  const Micros held_up = chance(plan_.reorder / 4) ? random_.below(kSecond) : 0;
  return earliest_arrival(from, to) + held_up - timeline_.now();
}

// --- faults ---

void SimNetwork::cut(int a, int b) {
  cut_one_way(a, b);
  cut_one_way(b, a);
}

void SimNetwork::clog(int from, int to, Micros duration) {
  clogged_until_[{from, to}] = timeline_.now() + duration;
}

Micros SimNetwork::earliest_arrival(int from, int to) {
  Micros arrival = timeline_.now() + plan_.delay + random_.below(plan_.jitter + 1);
  arrival += host_delays_[from] + host_delays_[to];
  if (const auto clog = clogged_until_.find({from, to}); clog != clogged_until_.end())
    arrival = std::max(arrival, clog->second);
  return arrival;
}

// Time until a message arrives. Messages stay in order, as on one connection, unless the plan reorders them.
Micros SimNetwork::transit(int from, int to) {
  Micros arrival = earliest_arrival(from, to);
  Micros& last = last_arrival_[{from, to}];
  if (chance(plan_.reorder)) {
    if (arrival + random_.below(20 * kMillisecond) < last) counters_[Count::kMessagesReordered]++;
    arrival += random_.below(20 * kMillisecond);
  } else {
    arrival = std::max(arrival, last);
  }
  last = std::max(last, arrival);
  return arrival - timeline_.now();
}

void SimNetwork::lose(uint64_t from_generation, NodeId to, bool is_request) {
  counters_[Count::kMessagesLost]++;
  if (!is_request && !chance(100)) return;
  NetworkHost* asker = find(from_generation);
  if (asker == nullptr) return;
  asker->arrive(random_.below(kLinkLossAfter), [asker, to] { asker->link_lost(to); });
}

void SimNetwork::send(NetworkHost& from, const std::string& address, NodeId expected, Bytes frame,
                      bool is_request) {
  const auto parcel = std::make_shared<Parcel>(
      Parcel{from.generation(), from.host(), address, expected, std::move(frame), 0});
  const auto to = addresses_.find(address);
  if (to == addresses_.end() || is_cut(from.host(), to->second->host()) || chance(plan_.loss)) {
    trace_.note(from.host(), "lost", expected);
    return lose(from.generation(), expected, is_request);
  }
  if (is_request) {
    parcel->connection = next_connection_++;
    askers_[parcel->connection] = {from.generation(), expected};
  } else if (chance(plan_.repeat)) {
    counters_[Count::kMessagesRepeated]++;
    timeline_.after(transit(from.host(), to->second->host()), [this, parcel] { deliver(parcel); });
  }
  timeline_.after(transit(from.host(), to->second->host()), [this, parcel] { deliver(parcel); });
}

void SimNetwork::deliver(const std::shared_ptr<Parcel>& parcel) {
  const auto to = addresses_.find(parcel->address);
  if (to == addresses_.end() || is_cut(parcel->from_host, to->second->host()))
    return lose(parcel->from_generation, parcel->expected, parcel->connection != 0);
  NetworkHost* receiver = to->second;
  receiver->arrive(0, [this, receiver, parcel] { hand_over(*receiver, *parcel); });
}

// Hands a message to its receiver. Damage on the way costs the connection, and with it the message; never
// more.
void SimNetwork::hand_over(NetworkHost& to, const Parcel& parcel) {
  NetworkHost* from = find(parcel.from_generation);
  if (from == nullptr) return;  // a dead process's connections are gone, with all that was sent
  if (!send_hello(*from, to, parcel.expected))
    return lose(parcel.from_generation, parcel.expected, parcel.connection != 0);
  Bytes frame = parcel.frame;
  const bool is_damaged = chance(plan_.corrupt);
  if (is_damaged) {
    counters_[Count::kFramesCorrupted]++;
    frame[random_.below(frame.size())] ^= static_cast<uint8_t>(1U << random_.below(8));
  }
  net::FrameReader reader(net::kMaxFrameBody);
  reader.append(frame);
  Result<std::optional<net::Frame>> cut_out = reader.next();
  if (!cut_out || !*cut_out) return lose(parcel.from_generation, parcel.expected, parcel.connection != 0);
  const NodeId sender = from->make_hello(0).node_id;
  trace_.note(to.host(), "frame", codec::checksum(frame), sender);
  const net::Hello hello = from->make_hello(0);
  if (sender != 0)
    heard_[to.generation()][parcel.from_generation] = {hello.instance, hello.boot_nonce, timeline_.now()};
  to.handle_frame(parcel.connection, sender, **cut_out);
}

bool SimNetwork::hears(const NetworkHost& host, uint64_t instance, uint64_t boot_nonce) const {
  const auto heard = heard_.find(host.generation());
  if (heard == heard_.end()) return false;
  return std::any_of(heard->second.begin(), heard->second.end(), [&](const auto& item) {
    const Heard& each = item.second;
    return each.instance == instance && each.boot_nonce == boot_nonce &&
           timeline_.now() < each.at + kHeardFor;
  });
}

bool SimNetwork::send_hello(NetworkHost& from, NetworkHost& to, NodeId expected) {
  const bool is_misdirected = expected != 0 && expected != to.make_hello(0).node_id;
  if (!is_misdirected && hello_received_.contains({from.generation(), to.generation()})) return true;
  const Status judged = exchange_hellos(from, to, expected);
  const bool is_member = from.make_hello(0).node_id != 0;
  if (is_member) from.link_judged(expected, judged);
  if (!judged) {
    counters_[Count::kHellosRefused]++;
  } else if (is_member) {  // a node without an id sends a hello on every connection
    hello_received_.insert({from.generation(), to.generation()});
  }
  return judged.is_ok();
}

Status SimNetwork::exchange_hellos(NetworkHost& from, NetworkHost& to, NodeId expected) {
  net::Hello hello = from.make_hello(expected);
  hello.expected_id = expected;
  const Bytes sent = net::encode(hello);
  net::FrameReader reader(net::kMaxUnauthenticatedBody);
  reader.append(sent);
  const Result<std::optional<net::Frame>> frame = reader.next();
  const Result<net::Hello> heard = net::decode_hello((*frame)->body);
  Status judged = heard ? to.judge_hello(*heard) : heard.status();
  if (!judged || hello.node_id == 0) return judged;
  return from.judge_answer(expected, to.make_hello(hello.node_id));
}

bool SimNetwork::is_connected(const NetworkHost& from, const std::string& address) const {
  const auto to = addresses_.find(address);
  return to != addresses_.end() && hello_received_.contains({from.generation(), to->second->generation()});
}

void SimNetwork::refuse(NetworkHost& host, const std::function<Status(const net::Hello&)>& judge) {
  for (auto each = hello_received_.begin(); each != hello_received_.end();) {
    NetworkHost* from = each->second == host.generation() ? find(each->first) : nullptr;
    const Status judged = from == nullptr ? Status::ok() : judge(from->make_hello(0));
    if (!judged) {
      const NodeId refusing = host.make_hello(0).node_id;
      from->arrive(transit(host.host(), from->host()), [from, refusing, judged] {
        from->link_judged(refusing, judged);
        from->link_lost(refusing);
      });
    }
    each = judged ? std::next(each) : hello_received_.erase(each);
  }
}

void SimNetwork::reply(NetworkHost& from, net::ConnectionId to, Bytes frame) {
  const auto found = askers_.find(to);
  if (found == askers_.end()) return;
  const Asker asker = found->second;
  askers_.erase(found);
  NetworkHost* receiver = find(asker.generation);
  if (receiver == nullptr) return;
  if (is_cut(from.host(), receiver->host()) || chance(plan_.loss))
    return lose(asker.generation, asker.asked, true);
  const NodeId sender = asker.asked;
  auto bytes = std::make_shared<const Bytes>(std::move(frame));
  receiver->arrive(transit(from.host(), receiver->host()), [this, receiver, sender, bytes] {
    net::FrameReader reader(net::kMaxFrameBody);
    reader.append(*bytes);
    Result<std::optional<net::Frame>> cut_out = reader.next();
    trace_.note(receiver->host(), "reply", codec::checksum(*bytes), sender);
    if (cut_out && *cut_out) receiver->handle_frame(0, sender, **cut_out);
  });
}

}  // namespace dqlite::raft::sim
