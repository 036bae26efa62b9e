#include "tests/sim/sim_launcher.h"

#include "tests/sim/sim_database.h"
#include "tests/sim/sim_process.h"

namespace dqlite::raft::sim {

namespace {

constexpr Micros kLocalDelay = 200;  // between a launcher and its node or its program
constexpr Micros kAnswerGrace = 500 * kMillisecond;
constexpr Micros kFencedWriteTimeout = 3 * kSecond;

}  // namespace

SimLauncher::SimLauncher(SimHost& host, LauncherPlan the_plan, uint64_t seed)
    : plan(std::move(the_plan)), host_(host), world_(host.world), random_(seed) {}

// --- what happens to the launcher ---

void SimLauncher::start() {
  is_stopping_ = false;
  if (!claimant_) begin_claim({plan.health, false, 0, plan.is_unit});
}

void SimLauncher::begin_claim(const launcher::ServiceRecord& service) {
  if (lifecycle_.must_exit()) lifecycle_ = {};  // the service manager starts a new process

  const codec::Fence fence{0, random_.next() | 1};
  claimant_.emplace(codec::LockRequest{.name = plan.name, .fence = fence, .takeover_ms = plan.takeover_ms},
                    now(), std::nullopt, service);
  schedule(0, [] {});
}

void SimLauncher::stop() {
  is_stopping_ = true;
  schedule(0, [this] {
    handle(Lifecycle::Event::kStop);
    claimant_->program_stopping(now());
    end_program(plan.shutdown_time);
  });
}

void SimLauncher::kill(Micros orphan_time) {
  if (program_) world_.locks.set_unsupervised(program_->fence, UINT64_MAX);
  end_program(orphan_time);
  end_claim();
  lifecycle_ = {};
  is_paused_ = false;
}

void SimLauncher::pause() {
  is_paused_ = true;
  if (program_) world_.locks.set_unsupervised(program_->fence, UINT64_MAX);
}

void SimLauncher::resume() {
  if (!std::exchange(is_paused_, false)) return;

  if (program_) world_.locks.set_unsupervised(program_->fence, world_.timeline.now() + 2 * kLocalDelay);
  for (std::function<void()>& event : std::exchange(deferred_, {})) schedule(0, std::move(event));
}

void SimLauncher::exit_program() {
  end_program(0);
}

void SimLauncher::crash_program() {
  if (program_) program_->fails = true;
  end_program(0);
}

void SimLauncher::hang_program() {
  if (program_) program_->is_hung = true;
}

// --- the launcher's loop ---

Deadline SimLauncher::now() const {
  return Deadline(std::chrono::microseconds(world_.timeline.now() * plan.clock_per_thousand / 1000));
}

void SimLauncher::schedule(Micros delay, std::function<void()> event) {
  world_.timeline.after(delay,
                        [this, number = claim_number_, happens = std::move(event)] { run(number, happens); });
}

void SimLauncher::run(uint64_t claim_number, const std::function<void()>& event) {
  if (claim_number != claim_number_ || !claimant_) return;
  if (is_paused_) return deferred_.push_back(event);

  perform(claimant_->advance(now()));
  if (program_) claimant_->note_check(serves() ? "" : "no answer", now());
  event();
  step();
}

void SimLauncher::step() {
  if (claimant_->state() == Claimant::State::kDone) {
    handle(Lifecycle::Event::kReleased);
    const Lifecycle::Phase expected =
        lifecycle_.must_exit() ? Lifecycle::Phase::kDraining : Lifecycle::Phase::kWaiting;
    if (lifecycle_.phase() != expected) world_.checker.fail("a launcher has released its lock during a run");

    const launcher::ServiceRecord service = claimant_->service().for_next_claim();
    end_claim();
    if (!is_stopping_) begin_claim(service);
    return;
  }
  if (std::optional<codec::LockRequest> request = claimant_->take_request(now())) {
    request->details.obstacle = obstacle;
    send(*request);
  }

  const Deadline next = claimant_->next_deadline();
  const uint64_t timer = ++timer_number_;
  if (next == Deadline::max()) return;
  if (next <= now())
    return world_.checker.fail("a launcher would spin, because its next deadline has passed");

  world_.timeline.after(micros_of(next - now()) * 1000 / plan.clock_per_thousand + 1, [this, timer] {
    if (timer == timer_number_) run(claim_number_, [] {});
  });
}

void SimLauncher::end_claim() {
  claimant_.reset();
  program_.reset();
  deferred_.clear();
  open_request_ = 0;
  claim_number_++;
}

void SimLauncher::send(const codec::LockRequest& request) {
  handle(Lifecycle::Event::kRequestSent);

  const uint64_t number = open_request_ = ++request_number_;
  const Micros timeout = micros_of(claimant_->request_timeout());
  const auto answer_after = [this, number](Micros delay, const codec::LockAnswer& answer) {
    schedule(delay, [this, number, answer] { handle_answer(number, answer); });
  };

  if (!host_.is_up()) return answer_after(kLocalDelay, {Status(Code::kIo, "the node does not run")});
  answer_after(timeout + kAnswerGrace, {Status(Code::kTimeout, "the node does not answer")});
  host_.process()->ask_about_lock(request, timeout, [answer_after](const codec::LockAnswer& answer) {
    answer_after(kLocalDelay, answer);
  });
}

void SimLauncher::handle_answer(uint64_t request, const codec::LockAnswer& answer) {
  if (request != open_request_) return;
  open_request_ = 0;
  applied_index_ = answer.applied_index;
  perform(claimant_->handle_answer(answer, now()));
}

void SimLauncher::perform(Claimant::Action action) {
  if (action == Claimant::Action::kNone) return;
  world_.trace.note(host_.number(), "launcher", static_cast<uint64_t>(action), claimant_->fence().epoch);
  if (action == Claimant::Action::kStartProgram) return handle(Lifecycle::Event::kGranted);

  if (action == Claimant::Action::kKillProgram) {
    world_.counters[Count::kProgramsKilled]++;
    return handle(Lifecycle::Event::kKill);
  }
  if (claimant_->service().must_replace()) {
    if (serves()) world_.checker.fail("a program that passes its health check is replaced");
    world_.counters[Count::kProgramsUnhealthy]++;
  }
  const bool is_switchover = claimant_->state() == Claimant::State::kSwitching;
  world_.counters[is_switchover ? Count::kSwitchovers : Count::kProgramsExpired]++;
  handle(Lifecycle::Event::kTerminate);
}

void SimLauncher::handle(Lifecycle::Event event) {
  using enum Lifecycle::Action;
  switch (lifecycle_.handle(event)) {
    case kPrepare:
      return handle(Lifecycle::Event::kFilesCompared);
    case kStartProgram:
      return start_program();
    case kTerminateProgram:
      return end_program(plan.shutdown_time);
    case kKillProgram:
      return end_program(kLocalDelay);
    case kEndRun:
      return claimant_->program_ended(now());
    case kWithdraw:
      return claimant_->withdraw(now());
    default:  // step() begins the next claim, and the other actions concern systemd, the files or the forwarder
      return;
  }
}

// --- the program ---

void SimLauncher::start_program() {
  newest_fence_ = claimant_->fence();
  world_.locks.started(plan.name, newest_fence_, applied_index_);
  program_ = std::make_shared<Program>(Program{newest_fence_, true, is_program_broken});
  claimant_->program_started(now());
  keep_writing(program_);
  if (!exits_after) return;

  program_->fails = !exits_with_0;
  end_program(*exits_after);
}

void SimLauncher::end_program(Micros delay) {
  if (!program_) return;

  world_.timeline.after(delay, [this, program = program_] {
    if (!std::exchange(program->is_alive, false)) return;
    world_.trace.note(host_.number(), "program ends", program->fence.epoch);
    world_.locks.ended(program->fence);
    if (program != program_) return;

    schedule(kLocalDelay, [this] {
      if (!claimant_->has_ended_program()) handle(Lifecycle::Event::kStop);
      claimant_->program_exited(!program_->fails, now());
      handle(Lifecycle::Event::kProgramEnded);
    });
  });
}

void SimLauncher::keep_writing(const std::shared_ptr<Program>& program) {
  if (plan.write_interval == 0) return;

  world_.timeline.after(1 + random_.below(2 * plan.write_interval), [this, program] {
    if (!program->is_alive) return;
    const bool is_resent = plan.resends && random_.below(8) == 0;
    const Micros delay = is_resent ? random_.below(plan.takeover_ms * kMillisecond) : 0;
    world_.timeline.after(delay, [this, program] { write(program->fence); });
    keep_writing(program);
  });
}

void SimLauncher::write(const codec::Fence& fence) {
  if (!host_.is_running() || plan.write_interval == 0) return;

  SimProcess& process = *host_.process();
  const uint64_t database = 1 + random_.below(3);
  const uint64_t choice = random_.below(40);
  if (choice == 0) return process.drop(database, false, kFencedWriteTimeout, fence);
  if (choice < 30 && process.leads()) return process.write(database, 0, fence);
  process.write_anywhere(0, kFencedWriteTimeout, fence);
}

}  // namespace dqlite::raft::sim
