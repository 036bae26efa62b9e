#include "tests/sim/sim_link.h"

#include <algorithm>
#include <utility>

#include "tests/sim/sim_process.h"

namespace dqlite::raft::sim {

SimLink::Handle SimLink::dial(SimHost& client) {
  if (!client.is_running()) return nullptr;
  std::string address = client.process()->leader_address();
  const auto* server = dynamic_cast<SimProcess*>(client.world.network.process_at(address));
  return server == nullptr ? nullptr : std::make_shared<SimLink>(client, std::move(address), *server);
}

SimLink::SimLink(SimHost& client, std::string address, const SimProcess& server)
    : client_(client),
      address_(std::move(address)),
      client_generation_(client.process()->generation()),
      server_generation_(server.generation()),
      notices_exit_(client.world.random.below(2) == 0),
      up_{client.number(), server.host()},
      down_{server.host(), client.number()} {}

SimProcess* SimLink::server() const {
  auto* process = dynamic_cast<SimProcess*>(client_.world.network.process_at(address_));
  return process != nullptr && process->generation() == server_generation_ ? process : nullptr;
}

bool SimLink::has_client() const {
  return client_.is_up() && client_.process()->generation() == client_generation_;
}

bool SimLink::is_open() const {
  return !is_closed_ && has_client() && client_.process()->leader_address() == address_ &&
         !(notices_exit_ && server() == nullptr);
}

std::optional<Micros> SimLink::delay_in(Direction& direction) {
  World& world = client_.world;
  const std::optional<Micros> delay =
      direction.is_broken ? std::nullopt : world.network.passage(direction.from, direction.to);
  direction.is_broken = !delay;
  if (!delay) return std::nullopt;
  direction.last_arrival = std::max(direction.last_arrival, world.timeline.now() + *delay);
  return direction.last_arrival - world.timeline.now();
}

void SimLink::send(std::function<void(SimLeaseServer&, const Handle&)> message) {
  SimProcess* process = server();
  if (process == nullptr || is_closed_ || !has_client()) return;
  if (const std::optional<Micros> delay = delay_in(up_)) {
    process->arrive(*delay, [process, self = shared_from_this(), sent = std::move(message)] {
      sent(process->lease_server(), self);
    });
  }
}

void SimLink::close() {
  send(&SimLeaseServer::end_link);
  is_closed_ = true;
}

void SimLink::send_to_client(std::function<void(SimLink&)> message) {
  if (const std::optional<Micros> delay = delay_in(down_))
    client_.world.timeline.after(*delay,
                                 [self = shared_from_this(), sent = std::move(message)] { sent(*self); });
}

void SimLink::reply(const Result<sharing::Grant>& reply) {
  send_to_client([reply](SimLink& link) { link.grant = reply; });
}

void SimLink::reply(const Result<Index>& reply) {
  send_to_client([reply](SimLink& link) { link.outcome = reply; });
}

void SimLink::report_waiting() {
  send_to_client([](SimLink& link) { link.has_waiting = true; });
}

void SimLink::shut_down() {
  send_to_client([](SimLink& link) { link.is_closed_ = true; });
  down_.is_broken = true;
}

}  // namespace dqlite::raft::sim
