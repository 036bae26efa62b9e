// What all system calls on the user's files share: the text of a failure, and the hook through which tests interrupt them. One thread.
#pragma once

#include <functional>
#include <string>

#include "codec/base/status.h"

namespace dqlite::launcher::files {

// Called before each step that a crash or a change of the files may precede. Only tests set it.
inline std::function<void()> before_step;

inline void begin_step() {
  if (before_step) before_step();
}

// Returns "cannot ACTION PATH" with the cause in errno.
Status failed_to(const char* action, const std::string& path);
// True if a call has failed because of the file itself, for example because of its permissions.
inline bool is_unreadable(const Status& failure) {
  return failure.code() == Code::kRefused || failure.code() == Code::kIo;
}

}  // namespace dqlite::launcher::files
