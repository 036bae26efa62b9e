// Every cell of the table that decides about a database file.
#include "vfs/file/file_state.h"

#include <initializer_list>

// CppUTest comes last, since it redefines `new`.
#include <CppUTest/TestHarness.h>

using namespace dqlite::vfs;

namespace {

void check_with_any_on_delete(FileState state, FileAction alone, FileAction with_others) {
  for (const OnDelete on_delete : {OnDelete::kRestore, OnDelete::kDrop}) {
    CHECK_TRUE(decide(state, Members::kAlone, on_delete) == alone);
    CHECK_TRUE(decide(state, Members::kSeveral, on_delete) == with_others);
  }
}

}  // namespace

TEST_GROUP(FileStateTable){};

TEST(FileStateTable, a_sound_file_needs_nothing) {
  for (const FileState state : {FileState::kNoFile, FileState::kUnrecorded, FileState::kInPlace})
    check_with_any_on_delete(state, FileAction::kNone, FileAction::kNone);
}

TEST(FileStateTable, a_file_that_loses_its_name_is_dropped_only_on_request) {
  for (const FileState state : {FileState::kUnlinked, FileState::kReplaced}) {
    for (const Members members : {Members::kAlone, Members::kSeveral}) {
      CHECK_TRUE(decide(state, members, OnDelete::kRestore) == FileAction::kRestore);
      CHECK_TRUE(decide(state, members, OnDelete::kDrop) == FileAction::kDrop);
    }
  }
}

TEST(FileStateTable, a_file_that_is_missing_at_the_start_never_drops_the_copies_of_others) {
  CHECK_TRUE(decide(FileState::kMissing, Members::kAlone, OnDelete::kRestore) == FileAction::kLeave);
  CHECK_TRUE(decide(FileState::kMissing, Members::kAlone, OnDelete::kDrop) == FileAction::kDrop);
  for (const OnDelete on_delete : {OnDelete::kRestore, OnDelete::kDrop})
    CHECK_TRUE(decide(FileState::kMissing, Members::kSeveral, on_delete) == FileAction::kMoveAside);
}

TEST(FileStateTable, a_file_that_left_without_all_commits_is_not_dropped) {
  check_with_any_on_delete(FileState::kMovedStale, FileAction::kRestore, FileAction::kRestore);
  check_with_any_on_delete(FileState::kMissingStale, FileAction::kLeave, FileAction::kMoveAside);
}

TEST(FileStateTable, a_file_that_never_had_its_name_was_not_deleted) {
  check_with_any_on_delete(FileState::kNameless, FileAction::kRestore, FileAction::kRestore);
}

TEST(FileStateTable, lost_pages_come_from_another_member) {
  check_with_any_on_delete(FileState::kOverwritten, FileAction::kLeave, FileAction::kFetch);
  check_with_any_on_delete(FileState::kAwaitingCopy, FileAction::kLeave, FileAction::kFetch);
}

TEST(FileStateTable, only_a_node_that_is_alone_accepts_a_foreign_change) {
  check_with_any_on_delete(FileState::kChanged, FileAction::kTakeOver, FileAction::kMoveAside);
}

TEST(FileStateTable, the_only_copy_is_never_moved) {
  check_with_any_on_delete(FileState::kUnreadable, FileAction::kLeave, FileAction::kMoveAside);
  check_with_any_on_delete(FileState::kRecordLost, FileAction::kLeave, FileAction::kRecreate);
}

TEST(FileStateTable, a_missing_permission_is_never_bypassed) {
  check_with_any_on_delete(FileState::kForbidden, FileAction::kLeave, FileAction::kLeave);
}
