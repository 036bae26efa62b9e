// Does what stock SQLite does with a hot journal when it opens a database, for disks in memory.
//
// Written after SQLite's pager.c (hasHotJournal, readJournalHdr, pager_playback), and independent of
// vfs/file/rollback_journal.cc.
#pragma once

#include <string>

#include "tests/lib/fault_file_system.h"

namespace dqlite::vfs {

// With `records` >= 0 the process is killed after this many pages, and the journal stays; -1 lets it finish.
void open_like_stock(FaultDisk& disk, const std::string& path, int records = -1);

}  // namespace dqlite::vfs
