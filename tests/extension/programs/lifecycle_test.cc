// The phases of a launcher under --single: every event in every phase, and the invariants of all sequences of events.
#include "extension/programs/run/single/lifecycle.h"

#include <CppUTest/TestHarness.h>

#include <algorithm>
#include <map>
#include <set>
#include <string>
#include <vector>

namespace dqlite::launcher {

TEST_GROUP(Lifecycle) {
  using Phase = Lifecycle::Phase;
  using Event = Lifecycle::Event;
  using Action = Lifecycle::Action;

  // What exists outside of the table. It follows only from the events and the actions, so it can contradict the phase.
  enum class Lock : uint8_t { kClaimed, kHeld, kReleasing, kReleased };
  enum class Files : uint8_t { kUnused, kComparing, kCompared, kChanged, kFlushing, kSettled };
  enum class List : uint8_t { kNone, kDue, kSent };  // of the returned connections
  struct Facts {
    Lock lock = Lock::kClaimed;
    Files files = Files::kUnused;
    List list = List::kNone;
    bool has_program = false;
    bool has_sent = false;
    bool is_stopped = false;
    auto operator<=>(const Facts&) const = default;
  };
  struct Step {
    Lifecycle from;
    Event event;
    Action action;
    Lifecycle to;
    Facts facts;  // after the event, and before the action
  };

  static Facts after_event(Facts facts, Event event) {
    if (event == Event::kRequestSent) facts.has_sent = true;
    if (event == Event::kStop) facts.is_stopped = true;
    if (event == Event::kFlushDue || event == Event::kProgramEnded) facts.has_program = false;

    const bool may_be_granted = facts.lock == Lock::kClaimed && facts.has_sent;
    if (event == Event::kGranted && may_be_granted) facts.lock = Lock::kHeld;
    if (event == Event::kReleased && facts.lock == Lock::kReleasing) facts.lock = Lock::kReleased;

    const bool may_return = facts.is_stopped && facts.lock == Lock::kReleasing && facts.list == List::kNone;
    if (event == Event::kConnectionsReturned && may_return) facts.list = List::kDue;
    if (event == Event::kRequestSent && facts.list == List::kDue) facts.list = List::kSent;

    const bool ends_flush =
        event == Event::kFilesFlushed || event == Event::kFilesStopped || event == Event::kKill;
    if (event == Event::kFilesCompared && facts.files == Files::kComparing) facts.files = Files::kCompared;
    if (event == Event::kProgramEnded && facts.files == Files::kChanged) facts.files = Files::kSettled;
    if (ends_flush && facts.files == Files::kFlushing) facts.files = Files::kSettled;
    return facts;
  }

  static bool releases(Action action) {
    return action == Action::kEndRun || action == Action::kWithdraw || action == Action::kReleaseAgain;
  }

  static Facts after_action(Facts facts, Action action) {
    if (action == Action::kPrepare) facts.files = Files::kComparing;
    if (action == Action::kStartProgram) facts.files = Files::kChanged;
    if (action == Action::kStartProgram) facts.has_program = true;
    if (action == Action::kFlush) facts.files = Files::kFlushing;
    if (action == Action::kEndRun) facts.files = Files::kUnused;
    if (action == Action::kClaimAgain) facts.lock = Lock::kClaimed;
    if (action == Action::kReleaseAgain) facts.list = List::kSent;
    if (releases(action)) facts.lock = Lock::kReleasing;
    return facts;
  }

  // Returns each step that any sequence of events can take.
  static std::vector<Step> all_steps() {
    std::vector<Step> steps;
    std::set<std::pair<Phase, Facts>> seen;
    std::vector<std::pair<Lifecycle, Facts>> open(1);
    while (!open.empty()) {
      const auto [from, facts] = open.back();
      open.pop_back();
      if (!seen.emplace(from.phase(), facts).second) continue;

      for (int number = 0; number <= static_cast<int>(Event::kReleased); number++) {
        const auto event = static_cast<Event>(number);
        Lifecycle to = from;
        const Action action = to.handle(event);
        steps.push_back({from, event, action, to, after_event(facts, event)});
        open.emplace_back(to, after_action(steps.back().facts, action));
      }
    }
    return steps;
  }

  static void expect(const Step& step, bool condition) {
    const std::string cell = "phase " + std::to_string(static_cast<int>(step.from.phase())) + ", event " +
                             std::to_string(static_cast<int>(step.event));
    CHECK_TEXT(condition, cell.c_str());
  }

  const std::vector<Step> steps = all_steps();
};

TEST(Lifecycle, each_phase_and_action_is_reachable_and_each_event_has_an_effect) {
  std::set<Phase> phases;
  std::set<Event> events;
  std::set<Action> actions;
  for (const Step& step : steps) {
    phases.insert(step.from.phase());
    actions.insert(step.action);
    if (step.action != Action::kNone || step.to.phase() != step.from.phase()) events.insert(step.event);
  }

  LONGS_EQUAL(static_cast<int>(Phase::kDraining) + 1, phases.size());
  LONGS_EQUAL(static_cast<int>(Event::kReleased) + 1, events.size());
  LONGS_EQUAL(static_cast<int>(Action::kReleaseAgain) + 1, actions.size());
}

TEST(Lifecycle, program_starts_only_under_the_lock_after_the_files_were_compared) {
  for (const Step& step : steps) {
    const bool may_start = step.facts.lock == Lock::kHeld && step.facts.files == Files::kCompared;
    expect(step, (step.action == Action::kStartProgram) == may_start);
    if (may_start) expect(step, !step.facts.has_program && !step.facts.is_stopped);
  }
}

TEST(Lifecycle, program_is_signaled_exactly_while_it_exists) {
  const std::map<Event, Action> signals = {{Event::kTerminate, Action::kTerminateProgram},
                                           {Event::kKill, Action::kKillProgram},
                                           {Event::kFilesStopped, Action::kAbandonRun}};
  for (const Step& step : steps) {
    for (const auto& [event, action] : signals)
      expect(step, (step.action == action) == (step.event == event && step.facts.has_program));
  }
}

TEST(Lifecycle, files_are_flushed_under_the_lock_when_the_program_has_ended) {
  for (const Step& step : steps) {
    const bool is_due = step.facts.files == Files::kChanged && !step.facts.has_program;
    expect(step, (step.action == Action::kFlush) == is_due);
    if (is_due) expect(step, step.facts.lock == Lock::kHeld);
  }
}

TEST(Lifecycle, lock_is_released_only_after_the_program_has_ended_and_its_files_were_flushed_or_given_up) {
  for (const Step& step : steps) {
    if (!releases(step.action)) continue;

    expect(step, !step.facts.has_program);
    expect(step, step.facts.files != Files::kChanged && step.facts.files != Files::kFlushing);
    expect(step, (step.action == Action::kEndRun) == (step.facts.lock == Lock::kHeld));
  }
}

TEST(Lifecycle, lock_is_not_kept_for_a_run_that_is_over) {
  const std::set<Event> obstacles = {Event::kTerminate, Event::kKill, Event::kFilesStopped, Event::kStop};
  for (const Step& step : steps) {
    const bool cannot_start = step.facts.files == Files::kComparing && obstacles.contains(step.event);
    if (cannot_start || step.facts.files == Files::kSettled) expect(step, step.action == Action::kEndRun);
  }
}

TEST(Lifecycle, launcher_waits_again_after_each_release_until_it_is_stopped) {
  for (const Step& step : steps) {
    const bool must_claim = step.facts.lock == Lock::kReleased && !step.facts.is_stopped;
    expect(step, (step.action == Action::kClaimAgain) == must_claim);
    expect(step, step.to.must_exit() == step.facts.is_stopped);
  }
}

// The phases of an exit only advance, so no sequence of events can lead around in a circle.
TEST(Lifecycle, a_stop_ends_every_phase) {
  for (const Step& step : steps) {
    if (step.from.must_exit()) expect(step, step.to.phase() >= step.from.phase());

    // Apart from the end of the program, these events also occur if the cluster and the process of the files hang.
    Lifecycle lifecycle = step.to;
    for (const Event event :
         {Event::kStop, Event::kProgramEnded, Event::kKill, Event::kReleased, Event::kReleased})
      (void)lifecycle.handle(event);
    expect(step, lifecycle.phase() == Phase::kDraining);
  }
}

TEST(Lifecycle, exit_waits_for_the_release_and_for_the_list_of_returned_connections) {
  for (const Step& step : steps) {
    if (step.from.phase() == Phase::kDraining) continue;

    const bool is_released = step.facts.lock == Lock::kReleased;
    const bool owes_list = step.facts.list == List::kDue;
    expect(step, (step.action == Action::kReleaseAgain) == (is_released && owes_list));

    const bool has_nothing_left = !step.facts.has_sent || (is_released && !owes_list);
    expect(step, (step.to.phase() == Phase::kDraining) == (step.facts.is_stopped && has_nothing_left));
  }
}

TEST(Lifecycle, only_the_first_request_notifies_the_service_manager) {
  for (const Step& step : steps) {
    const bool is_starting = step.from.phase() == Phase::kStarting;
    expect(step, (step.action == Action::kNotifyReady) == (is_starting && step.event == Event::kRequestSent));
    if (step.facts.has_sent) expect(step, step.to.phase() != Phase::kStarting);
  }
}

}  // namespace dqlite::launcher
