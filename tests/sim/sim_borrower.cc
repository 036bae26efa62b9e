#include "tests/sim/sim_borrower.h"

#include <algorithm>
#include <utility>

#include "tests/sim/sim_process.h"

namespace dqlite::raft::sim {

namespace {

constexpr Micros kAnswerTime = 300 * kMillisecond;  // the link counts as broken after it
constexpr Micros kBorrowPause = 20 * kMillisecond;
constexpr Micros kCatchUpTime = 150 * kMillisecond;

}  // namespace

SimBorrower::SimBorrower(SimHost& host, Micros timeout)
    : host_(host), world_(host.world), deadline_(host.world.timeline.now() + timeout) {}

std::shared_ptr<SimBorrower> SimBorrower::begin(SimHost& host, Micros timeout) {
  auto lease_client = std::make_shared<SimBorrower>(host, timeout);
  lease_client->borrow();
  return lease_client;
}

void SimBorrower::send(std::function<void(SimProcess&)> job) {
  auto* lease_server = dynamic_cast<SimProcess*>(world_.network.process_at(lease_server_));
  if (lease_server == nullptr) return;
  if (const std::optional<Micros> delay = world_.network.passage(host_.number(), lease_server->host()))
    lease_server->arrive(*delay, [lease_server, sent = std::move(job)] { sent(*lease_server); });
}

template <typename T>
void SimBorrower::ask(std::function<void(SimLender&, SimLender::Answer<T>)> request,
                      SimLender::Answer<T> then) {
  const auto once = [self = shared_from_this(), open = std::make_shared<SimLender::Answer<T>>(
                                                    std::move(then))](const Result<T>& answer) {
    if (*open) std::exchange(*open, nullptr)(answer);
  };
  world_.timeline.after(kAnswerTime, [once] { once(Status(Code::kUnknown, "no answer")); });
  send([this, once, asked = std::move(request)](SimProcess& process) {
    asked(process.lease_server(), [this, once, from = process.host()](const Result<T>& answer) {
      if (const std::optional<Micros> delay = world_.network.passage(from, host_.number()))
        world_.timeline.after(*delay, [once, answer] { once(answer); });
    });
  });
}

void SimBorrower::borrow_soon() {
  world_.timeline.after(kBorrowPause, [self = shared_from_this()] { self->borrow(); });
}

void SimBorrower::borrow() {
  if (world_.timeline.now() >= deadline_)
    return finish(Status(request_.sent_term == 0 ? Code::kNotCommitted : Code::kUnknown, "the time is over"));
  lease_server_ = host_.is_running() ? host_.process()->leader_address() : "";
  if (lease_server_.empty()) return borrow_soon();
  ask<Grant>(
      [](SimLender& lease_server, SimLender::Answer<Grant> answer) { lease_server.take(std::move(answer)); },
      [this](const Result<Grant>& turn) {
        if (!turn) return borrow_soon();
        if (request_.name != 0) return commit(*turn);
        catch_up(*turn, world_.timeline.now() + kCatchUpTime);
      });
}

void SimBorrower::catch_up(const Grant& turn, Micros until) {
  if (host_.is_running() && host_.process()->state_machine().newest(kLentStream).index >= turn.newest) {
    request_.name = world_.checker.new_write();
    request_.base_content = content_after(host_.process()->state_machine().newest(kLentStream));
    if (before_commit) before_commit();
    commit(turn);
  } else if (world_.timeline.now() < until) {
    world_.timeline.after(2 * kMillisecond,
                          [self = shared_from_this(), turn, until] { self->catch_up(turn, until); });
  } else {
    send([lease = turn.lease](SimProcess& process) { process.lease_server().pass(lease); });
    borrow_soon();
  }
}

void SimBorrower::commit(const Grant& turn) {
  request_.lease = turn.lease;
  world_.trace.note(host_.number(), "named commit", request_.name, turn.term);
  ask<Index>(
      [request = request_](SimLender& lease_server, SimLender::Answer<Index> answer) {
        lease_server.commit(request, std::move(answer));
      },
      [this, turn](const Result<Index>& outcome) {
        const Code code = outcome.status().code();
        if (code != Code::kBusy && code != Code::kUnknown) return finish(outcome);
        if (code == Code::kUnknown) {
          if (request_.sent_term == 0) request_.sent_after = turn.applied;
          request_.sent_term = std::max(request_.sent_term, turn.term);
        }
        borrow_soon();
      });
}

void SimBorrower::finish(const Result<Index>& outcome) {
  const Code code = outcome.status().code();
  world_.trace.note(host_.number(), "outcome", request_.name, static_cast<uint64_t>(code));
  outcome_ = outcome || code == Code::kUnknown ? code : Code::kNotCommitted;
  if (outcome) {
    world_.counters[Count::kBorrowedAcked]++;
    world_.checker.acked(request_.name, *outcome);
  } else if (code != Code::kUnknown && request_.name != 0) {
    world_.counters[Count::kBorrowedRefused]++;
    world_.checker.dropped(request_.name);
  }
}

}  // namespace dqlite::raft::sim
