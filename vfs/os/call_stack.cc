#include "vfs/os/call_stack.h"

#include <unwind.h>

#include <cstdint>

#include "vfs/os/sqlite_api.h"

namespace dqlite::vfs {
namespace {

// With fewer frames, a reset in which FTS5 writes its index would not be found in a build without optimization.
constexpr int kMaxStackFrames = 64;

struct StackSearch {
  bool ends_at_step = false;
  int frames = 0;
  bool has_step = false;
  bool has_reset = false;
  bool has_backup = false;
};

_Unwind_Reason_Code examine_stack_frame(_Unwind_Context* frame, void* argument) {
  StackSearch& search = *static_cast<StackSearch*>(argument);
  const uintptr_t start = _Unwind_GetRegionStart(frame);
  // A function that this SQLite omits is null, and so is the start of a frame without unwind tables.
  const auto belongs_to = [start](auto* function) {
    return function != nullptr && start == reinterpret_cast<uintptr_t>(function);
  };

  search.has_step |= belongs_to(sqlite3_step);
  search.has_backup |= belongs_to(sqlite3_backup_step);
  search.has_reset =
      belongs_to(sqlite3_reset) || belongs_to(sqlite3_finalize) || belongs_to(sqlite3_blob_close);
  if (search.has_reset || (search.has_step && search.ends_at_step)) return _URC_END_OF_STACK;
  if (++search.frames == kMaxStackFrames) return _URC_END_OF_STACK;
  return _URC_NO_REASON;
}

}  // namespace

bool is_inside_step() {
  StackSearch search{.ends_at_step = true};
  _Unwind_Backtrace(examine_stack_frame, &search);
  return search.has_step;
}

bool is_inside_reset() {
  StackSearch search;
  _Unwind_Backtrace(examine_stack_frame, &search);
  return search.has_reset;
}

bool is_inside_backup() {
  StackSearch search;
  _Unwind_Backtrace(examine_stack_frame, &search);
  return search.has_backup;
}

}  // namespace dqlite::vfs
