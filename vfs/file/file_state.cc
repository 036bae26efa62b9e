#include "vfs/file/file_state.h"

#include <array>

namespace dqlite::vfs {

FileAction decide(FileState state, Members members, OnDelete on_delete) {
  using enum FileState;
  using enum FileAction;
  const int column = (members == Members::kAlone ? 0 : 2) + (on_delete == OnDelete::kRestore ? 0 : 1);
  const auto cell = [column](auto... row) { return std::array{row...}[column]; };
  // NOLINTBEGIN(bugprone-branch-clone): each state has its own row
  // clang-format off
  switch (state) {
    //                     members: alone                   several
    //                   on_delete: restore     drop        restore     drop
    case kNoFile:       return cell(kNone,      kNone,      kNone,      kNone);
    case kUnrecorded:   return cell(kNone,      kNone,      kNone,      kNone);
    case kInPlace:      return cell(kNone,      kNone,      kNone,      kNone);
    case kUnlinked:     return cell(kRestore,   kDrop,      kRestore,   kDrop);
    case kReplaced:     return cell(kRestore,   kDrop,      kRestore,   kDrop);
    case kMovedStale:   return cell(kRestore,   kRestore,   kRestore,   kRestore);
    case kNameless:     return cell(kRestore,   kRestore,   kRestore,   kRestore);
    case kOverwritten:  return cell(kLeave,     kLeave,     kFetch,     kFetch);
    case kAwaitingCopy: return cell(kLeave,     kLeave,     kFetch,     kFetch);
    // A node that is alone destroys no copy by this drop, and can adopt the file if it comes back.
    case kMissing:      return cell(kLeave,     kDrop,      kMoveAside, kMoveAside);
    case kMissingStale: return cell(kLeave,     kLeave,     kMoveAside, kMoveAside);
    case kChanged:      return cell(kTakeOver,  kTakeOver,  kMoveAside, kMoveAside);
    case kUnreadable:   return cell(kLeave,     kLeave,     kMoveAside, kMoveAside);
    // The permissions of the file are the database's access control, which a new file would bypass.
    case kForbidden:    return cell(kLeave,     kLeave,     kLeave,     kLeave);
    case kRecordLost:   return cell(kLeave,     kLeave,     kRecreate,  kRecreate);
  }
  // clang-format on
  // NOLINTEND(bugprone-branch-clone)
  return kLeave;
}

}  // namespace dqlite::vfs
