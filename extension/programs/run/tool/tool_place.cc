#include "extension/programs/run/tool/tool_place.h"

#include <sys/wait.h>
#include <unistd.h>

#include <csignal>
#include <cstdlib>
#include <functional>
#include <thread>
#include <utility>

#include "codec/base/clock.h"
#include "codec/base/io/node_names.h"
#include "codec/options/settings.h"
#include "extension/programs/common/child_process.h"
#include "extension/programs/common/launcher_record.h"
#include "extension/programs/run/messages.h"
#include "extension/programs/run/node_calls.h"
#include "extension/programs/run/supervisor/claim_relay.h"
#include "extension/programs/run/supervisor/process_setup.h"
#include "extension/sql/program_functions.h"

namespace dqlite::launcher {
namespace {

constexpr const char* kToolNotStarted = "the tool was not started: ";
constexpr int32_t kHolderRequestMs = 1000;
// An open waits without a limit if the node has died.
constexpr unsigned kNodeOpenSeconds = 5;

enum class Verdict : uint8_t { kYes, kNo, kNoNode };
using AskHolder = std::function<codec::LockAnswer()>;

int ask_as_guest(const ToolLock& lock, const std::function<Status(const AskHolder&)>& decide) {
  const sigset_t alarm = signal_set({SIGALRM});
  ::sigprocmask(SIG_UNBLOCK, &alarm, nullptr);
  ::signal(SIGALRM, [](int) { ::_exit(static_cast<int>(Verdict::kNoNode)); });
  ::alarm(kNodeOpenSeconds);

  ::setenv(extension::kClaimVariable, "1", 1);
  ::setenv("DQLITE_MAY_HOST", "0", 1);
  ::setenv("DQLITE_DATABASE", "", 1);
  if (!load_with_only(lock.extension, {"may_host"}).is_ok() || !start_directory(lock.directory, "").is_ok())
    return static_cast<int>(Verdict::kNoNode);
  ::alarm(0);

  ClaimRelay relay(lock.directory, lock.directory + "/");
  const ClaimPacket list{.timeout_ms = kHolderRequestMs, .request = {.name = lock.name}};
  const Status decided = decide([&] { return decode_claim_answer(relay.ask(list)); });
  if (decided.is_ok()) return static_cast<int>(Verdict::kYes);

  print_problem(LOG_ERR, decided.message());
  return static_cast<int>(Verdict::kNo);
}

Verdict ask_in_child(const ToolLock& lock, const std::function<Status(const AskHolder&)>& decide) {
  if (!has_node_file(lock.directory, base::kGuestSocketFile)) return Verdict::kNoNode;

  // Linux keeps no outcome while SIGCHLD is ignored, but the tool must inherit that setting.
  const auto inherited = ::signal(SIGCHLD, SIG_DFL);
  const pid_t parent = ::getpid();
  const std::optional<int> outcome = run_in_child([&] {
    die_with_parent(parent);
    return ask_as_guest(lock, decide);
  });
  if (!outcome) print_problem(LOG_ERR, cannot_supervise().message());
  ::signal(SIGCHLD, inherited);

  return outcome && WIFEXITED(*outcome) ? static_cast<Verdict>(WEXITSTATUS(*outcome)) : Verdict::kNo;
}

Status await_run_or_free_lock(const ToolLock& lock, const AskHolder& ask) {
  for (const Deadline deadline = Clock::now() + kToolWaitTime;;) {
    if (ActiveRun::find(lock.directory, lock.name)) return Status::ok();

    const codec::LockAnswer answer = ask();
    DQLITE_TRY(check_not_held_elsewhere(answer));

    // A waiting launcher keeps this machine's files to itself, and may get the lock at any moment.
    const bool has_launcher = has_running_launcher(lock.directory, lock.name);
    if (answer.status.is_ok() && !answer.lock.fence.is_set() && !has_launcher) return Status::ok();
    if (Clock::now() >= deadline) {
      return tool_wait_failure(
          answer,
          "the service's launcher on this machine waits for its cluster or for the lock; dqlite-ctl status shows why; "
          "repeat the command when the program runs, or stop the service first");
    }
    std::this_thread::sleep_for(codec::kClaimInterval);
  }
}

Status await_confirmation(const ActiveRun& run, const AskHolder& ask) {
  for (;;) {
    const codec::LockAnswer answer = ask();
    if (!run.is_active()) return run_ended_before_tool();
    if (answer.status.is_ok())
      return answer.lock.fence == run.details().fence ? Status::ok() : run_ended_before_tool();

    // The run ends by itself if the majority stays away.
    std::this_thread::sleep_for(codec::kClaimInterval);
  }
}

}  // namespace

bool await_place_for_tool(const ToolLock& lock) {
  if (ActiveRun::find(lock.directory, lock.name)) return true;

  const Verdict verdict = ask_in_child(lock, std::bind_front(await_run_or_free_lock, lock));
  if (verdict != Verdict::kNoNode) return verdict == Verdict::kYes;
  if (!codec::means_off(codec::lower_case(codec::settings_in(environ)["may_host"]))) return true;

  print_problem(LOG_ERR,
                kToolNotStarted + ("the node of " + lock.directory) + " does not run; start it first");
  return false;
}

bool confirm_run(const ToolLock& lock, const ActiveRun& run) {
  const Verdict verdict =
      ask_in_child(lock, [&run](const AskHolder& ask) { return await_confirmation(run, ask); });
  if (verdict == Verdict::kNoNode) print_problem(LOG_ERR, run_ended_before_tool().message());
  return verdict == Verdict::kYes;
}

Status check_not_held_elsewhere(const codec::LockAnswer& answer) {
  const codec::LockView& lock = answer.lock;
  if (!answer.status.is_ok() || !lock.fence.is_set() || lock.address == answer.own_address)
    return Status::ok();
  return {Code::kRefused,
          std::string(kToolNotStarted) +
              "its changes of the stored files would be undone here, because the active machine is " +
              lock.address + "; run the command there"};
}

Status tool_wait_failure(const codec::LockAnswer& answer, const std::string& obstacle) {
  std::string cause = obstacle;
  if (answer.lock.fence.is_set()) {
    cause =
        "this machine holds the lock, but the program is still starting or stopping, or another tool runs; repeat the command later";
  }
  if (!answer.status.is_ok())
    cause =
        answer.status.message() + "; a tool for stored files needs a majority, so start the missing machines";
  if (cause.empty()) cause = "this node is not ready; see dqlite-ctl status";
  return {Code::kTimeout, kToolNotStarted + cause};
}

Status run_ended_before_tool() {
  return {
      Code::kRefused,
      "the tool's changes may not be replicated: the program has moved or stopped, or the lock was lost, before they were "
      "stored; check the result on the active machine, and repeat the command there"};
}

void warn_of_tool_leftovers() {
  static bool has_warned = false;
  if (std::exchange(has_warned, true)) return;
  print_warning(
      "ending the processes that the tool has left running, because their later changes might not be replicated; make the "
      "tool wait for them, or run it in the foreground");
}

}  // namespace dqlite::launcher
