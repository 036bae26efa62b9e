#include "extension/launcher/descriptors.h"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <numeric>
#include <string>
#include <system_error>
#include <vector>

namespace dqlite::launcher {

void give_up_descriptors(std::initializer_list<int> kept) {
  const int nothing = ::open("/dev/null", O_RDWR);
  ::dup2(nothing, STDIN_FILENO);
  ::dup2(STDERR_FILENO, STDOUT_FILENO);
  std::vector<int> inherited;
  std::error_code ignored;
  for (const auto& entry : std::filesystem::directory_iterator("/proc/self/fd", ignored))
    inherited.push_back(std::stoi(entry.path().filename()));
  if (inherited.empty()) {  // there is no /proc
    inherited.resize(static_cast<size_t>(std::clamp(::sysconf(_SC_OPEN_MAX), 0L, 65536L)));
    std::iota(inherited.begin(), inherited.end(), 0);
  }
  for (const int descriptor : inherited) {
    if (descriptor > STDERR_FILENO && std::ranges::count(kept, descriptor) == 0) ::close(descriptor);
  }
}

void fill_standard_streams() {
  for (const int stream : {STDIN_FILENO, STDOUT_FILENO, STDERR_FILENO}) {
    if (::fcntl(stream, F_GETFD) < 0) ::open("/dev/null", O_RDWR | O_CLOEXEC);
  }
}

}  // namespace dqlite::launcher
