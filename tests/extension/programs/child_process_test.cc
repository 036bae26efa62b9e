// Child processes of the programs, and what /proc and the user database say about them.
#include "extension/programs/common/child_process.h"

#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <csignal>

#include "extension/programs/common/process_status.h"
#include "extension/programs/common/users.h"

// CppUTest comes last, since it redefines `new`.
#include <CppUTest/TestHarness.h>

using namespace dqlite;

TEST_GROUP(ChildProcess){};

TEST(ChildProcess, the_outcome_tells_an_exit_from_a_signal) {
  const int exited = launcher::run_in_child([] { return 3; }).value();
  CHECK(WIFEXITED(exited) && WEXITSTATUS(exited) == 3);

  const int killed = launcher::run_in_child([] { return ::kill(::getpid(), SIGKILL); }).value();
  CHECK(WIFSIGNALED(killed) && WTERMSIG(killed) == SIGKILL);
}

TEST(ChildProcess, a_killed_child_leaves_no_zombie) {
  const pid_t child = ::fork();
  CHECK(child >= 0);
  if (child == 0) {
    for (;;) ::pause();
  }

  launcher::kill_child(child);
  CHECK_FALSE(launcher::read_process_status(std::to_string(child)).has_value());
  CHECK_EQUAL(launcher::kUnknownOutcome, launcher::await_child(child));
}

TEST(ChildProcess, the_status_describes_a_zombie) {
  const pid_t child = ::fork();
  CHECK(child >= 0);
  if (child == 0) {
    ::prctl(PR_SET_NAME, "a b");
    std::signal(SIGUSR2, SIG_IGN);
    ::_exit(0);
  }

  siginfo_t ignored{};
  CHECK_EQUAL(0, ::waitid(P_PID, child, &ignored, WEXITED | WNOWAIT));
  const launcher::ProcessStatus status = launcher::read_process_status(std::to_string(child)).value();
  const std::vector<std::string> pids = launcher::visible_pids();
  CHECK_EQUAL(0, launcher::await_child(child));

  STRCMP_EQUAL("a b", status.name.c_str());
  CHECK_EQUAL(child, status.pids.back());
  CHECK_EQUAL(::getpid(), status.parent);
  CHECK(status.has_exited);
  CHECK(((status.ignored_signals >> (SIGUSR2 - 1)) & 1) != 0);
  CHECK_EQUAL(::geteuid(), status.credentials.user);
  CHECK_EQUAL(1, std::ranges::count(pids, std::to_string(child)));
  CHECK_FALSE(launcher::read_process_status("self")->has_exited);
}

TEST(ChildProcess, credentials_come_from_names_or_numbers) {
  CHECK(launcher::credentials_of("root", "") == launcher::credentials_of("0", "root"));
  CHECK(launcher::credentials_of("54321", "") == (launcher::Credentials{54321, 54321}));
  CHECK_EQUAL(7654, launcher::credentials_of("root", "7654")->group);
  CHECK_EQUAL(0, launcher::credentials_of("root", "no such group")->group);
  CHECK_FALSE(launcher::credentials_of("no such user", "").has_value());
}
