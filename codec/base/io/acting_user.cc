#include "codec/base/io/acting_user.h"

#include <linux/capability.h>
#include <sys/fsuid.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <array>
#include <cerrno>

namespace dqlite::base {
namespace {

constexpr auto kUnchangedUser = static_cast<uid_t>(-1);

// Restores what Linux resets at each change of a user.
class ProcessFlags {
 public:
  ProcessFlags() : is_dumpable_(::prctl(PR_GET_DUMPABLE) == 1) {
    ::prctl(PR_GET_PDEATHSIG, &parent_death_signal_);
  }
  ~ProcessFlags() {
    const int error = errno;
    ::prctl(PR_SET_PDEATHSIG, parent_death_signal_);
    if (is_dumpable_) ::prctl(PR_SET_DUMPABLE, 1);
    errno = error;
  }
  ProcessFlags(const ProcessFlags&) = delete;
  ProcessFlags& operator=(const ProcessFlags&) = delete;

 private:
  const bool is_dumpable_;
  int parent_death_signal_ = 0;
};

// The C library's function would change all threads. The real and the saved ID stay, so the user cannot signal or trace this process.
bool set_effective_user(uid_t user) {
#ifdef SYS_setresuid32
  return ::syscall(SYS_setresuid32, kUnchangedUser, user, kUnchangedUser) == 0;
#else
  return ::syscall(SYS_setresuid, kUnchangedUser, user, kUnchangedUser) == 0;
#endif
}

}  // namespace

bool has_capability(int capability) {
  __user_cap_header_struct header{_LINUX_CAPABILITY_VERSION_3, 0};
  std::array<__user_cap_data_struct, _LINUX_CAPABILITY_U32S_3> sets{};
  if (::syscall(SYS_capget, &header, sets.data()) != 0) return true;

  return (sets[static_cast<size_t>(CAP_TO_INDEX(capability))].effective & CAP_TO_MASK(capability)) != 0;
}

bool access_files_as(uid_t user, gid_t group, const std::function<void()>& action) {
  // The seccomp filter of an unprivileged service may kill it for the mere attempt.
  if (!has_capability(CAP_SETUID)) return false;

  const ProcessFlags flags;
  const auto former_group = static_cast<gid_t>(::setfsgid(group));
  const auto former_user = static_cast<uid_t>(::setfsuid(user));

  // These calls report no failure, but always return the ID that was in effect.
  const bool is_changed = static_cast<uid_t>(::setfsuid(kUnchangedUser)) == user;
  if (is_changed) action();

  ::setfsuid(former_user);
  ::setfsgid(former_group);
  return is_changed;
}

bool send_signals_as(uid_t user, const std::function<void()>& action) {
  if (!has_capability(CAP_SETUID)) return false;

  const ProcessFlags flags;
  const uid_t former_user = ::geteuid();
  if (!set_effective_user(user)) return false;

  action();
  (void)set_effective_user(former_user);  // cannot fail, because it is still the real or the saved ID
  return true;
}

}  // namespace dqlite::base
