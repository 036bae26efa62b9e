#include "tests/sim/sim_lease_client.h"

#include <utility>

#include "tests/sim/sim_process.h"

namespace dqlite::raft::sim {

namespace {

constexpr Micros kReplyTimeout = 300 * kMillisecond;  // the link counts as broken afterwards
constexpr Micros kAcquirePause = 20 * kMillisecond;
constexpr Micros kCatchUpTime = 150 * kMillisecond;

}  // namespace

SimLeaseClient::SimLeaseClient(SimHost& host, Micros timeout)
    : host_(host), world_(host.world), deadline_(host.world.timeline.now() + timeout) {}

std::shared_ptr<SimLeaseClient> SimLeaseClient::begin(SimHost& host, Micros timeout) {
  auto client = std::make_shared<SimLeaseClient>(host, timeout);
  client->acquire();
  return client;
}

void SimLeaseClient::send(std::function<void(SimProcess&)> job) {
  auto* server = dynamic_cast<SimProcess*>(world_.network.process_at(server_address_));
  if (server == nullptr) return;
  if (const std::optional<Micros> delay = world_.network.passage(host_.number(), server->host()))
    server->arrive(*delay, [server, sent = std::move(job)] { sent(*server); });
}

template <typename T>
void SimLeaseClient::ask(std::function<void(SimLeaseServer&, SimLeaseServer::Reply<T>)> request,
                         std::function<void(const std::optional<Result<T>>&)> then) {
  const auto once = [self = shared_from_this(), open = std::make_shared<decltype(then)>(std::move(then))](
                        const std::optional<Result<T>>& reply) {
    if (*open) std::exchange(*open, nullptr)(reply);
  };
  world_.timeline.after(kReplyTimeout, [once] { once(std::nullopt); });
  send([this, once, asked = std::move(request)](SimProcess& process) {
    asked(process.lease_server(), [this, once, from = process.host()](const Result<T>& reply) {
      if (const std::optional<Micros> delay = world_.network.passage(from, host_.number()))
        world_.timeline.after(*delay, [once, reply] { once(reply); });
    });
  });
}

void SimLeaseClient::acquire_soon() {
  world_.timeline.after(kAcquirePause, [self = shared_from_this()] { self->acquire(); });
}

void SimLeaseClient::acquire() {
  if (world_.timeline.now() >= deadline_) return finish(retry_.give_up("timed out"));
  server_address_ = host_.is_running() ? host_.process()->leader_address() : "";
  if (server_address_.empty()) return acquire_soon();
  ask<sharing::Grant>(
      [request = sharing::Acquire{.is_again = write_ != 0 ? 1U : 0U}](
          SimLeaseServer& server, SimLeaseServer::Reply<sharing::Grant> reply) {
        server.acquire(request, std::move(reply));
      },
      [this](const std::optional<Result<sharing::Grant>>& reply) {
        if (!reply || !*reply) return acquire_soon();
        if (write_ != 0) return commit(**reply);
        catch_up(**reply, world_.timeline.now() + kCatchUpTime);
      });
}

void SimLeaseClient::catch_up(const sharing::Grant& grant, Micros until) {
  if (host_.is_running() && host_.process()->state_machine().newest(kLeasedStream).index >= grant.newest) {
    write_ = world_.checker.new_write();
    base_content_ = content_after(host_.process()->state_machine().newest(kLeasedStream));
    if (before_commit) before_commit();
    commit(grant);
  } else if (world_.timeline.now() < until) {
    world_.timeline.after(2 * kMillisecond,
                          [self = shared_from_this(), grant, until] { self->catch_up(grant, until); });
  } else {
    send([lease = grant.lease](SimProcess& process) { process.lease_server().release(lease); });
    acquire_soon();
  }
}

void SimLeaseClient::commit(const sharing::Grant& grant) {
  using Delivery = vfs::CommitAttempt::Delivery;
  sharing::Commit request{.parts = {{grant.lease, base_content_}}, .name = vfs::Outcomes::name_of(write_)};
  retry_.describe(request);
  retry_.sent(grant);
  world_.trace.note(host_.number(), "named commit", write_, grant.term);
  ask<Index>([request](SimLeaseServer& server,
                       SimLeaseServer::Reply<Index> reply) { server.commit(request, std::move(reply)); },
             [this](const std::optional<Result<Index>>& reply) {
               const vfs::CommitAttempt attempt{reply ? Delivery::kReplied : Delivery::kNoReply,
                                                reply ? reply->status() : Status()};
               const std::optional<Status> outcome =
                   retry_.finish(attempt, world_.timeline.now() < deadline_);
               if (!outcome) return acquire_soon();
               finish(outcome->is_ok() && reply ? *reply : Result<Index>(*outcome));
             });
}

void SimLeaseClient::finish(const Result<Index>& outcome) {
  outcome_ = outcome.status().code();
  world_.trace.note(host_.number(), "outcome", write_, static_cast<uint64_t>(outcome.status().code()));
  if (outcome) {
    world_.counters[Count::kLeasedAcked]++;
    world_.checker.acked(write_, *outcome);
  } else if (outcome_ != Code::kUnknown && write_ != 0) {
    world_.counters[Count::kLeasedRefused]++;
    world_.checker.dropped(write_);
  }
}

}  // namespace dqlite::raft::sim
