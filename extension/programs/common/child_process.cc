#include "extension/programs/common/child_process.h"

#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>
#include <csignal>

namespace dqlite::launcher {

std::vector<char*> pointers_to(const std::vector<std::string>& words) {
  std::vector<char*> pointers;
  pointers.reserve(words.size() + 1);
  for (const std::string& word : words) pointers.push_back(const_cast<char*>(word.c_str()));
  pointers.push_back(nullptr);
  return pointers;
}

int await_child(pid_t child) {
  int outcome = kUnknownOutcome;
  while (::waitpid(child, &outcome, 0) < 0 && errno == EINTR) continue;
  return outcome;
}

void kill_child(pid_t child) {
  ::kill(child, SIGKILL);
  await_child(child);
}

std::optional<int> run_in_child(const std::function<int()>& body) {
  const pid_t child = ::fork();
  if (child < 0) return std::nullopt;
  if (child == 0) ::_exit(body());
  return await_child(child);
}

}  // namespace dqlite::launcher
