// Decides after a crash which checkpoint a database file is at. A pure function with a decision table.
//
// It looks at the journal beside the file, at the number of checkpoint records, and at which of them the
// header of the file matches. The steps of a checkpoint (database_file.h) leave only some combinations. Any
// other one shows that another program changed the file; nothing is modified then.
#pragma once

#include <cstdint>

namespace dqlite::vfs {

enum class JournalLeft : uint8_t {
  kNone,
  // Its header was never completed, or was zeroed by a stock connection that keeps its journals.
  kInert,
  kWhole,    // leads back to the older (or only) record
  kDamaged,  // written by this node, and fails its checksums
  kStale,    // complete, but leads back to a checkpoint that no record knows [B12]
  kForeign,  // written by stock SQLite [A9 iii, V-C8]
};

enum class RecordsLeft : uint8_t { kOne, kTwo };

enum class HeaderLeft : uint8_t {
  kOlder,  // matches the older (or only) record
  kNewer,  // matches the newer of two
  // Page 1 was being written: it has parts of both stamps, or it is blank and one record is of an empty file.
  kTorn,
  kOther,
};

enum class Recovery : uint8_t {
  kKeepOlder,
  kKeepNewer,
  kRollBack,      // write the old pages back from the journal, for the older record
  kCompareOlder,  // keep the file only if all its pages give the record's checksum
  kCompareNewer,
  kRefuseJournal,  // another program's journal
  kRefuseChange,   // another program changed the file
  kGiveUp,         // the file cannot be restored here [A5]
};

Recovery decide_recovery(JournalLeft journal, RecordsLeft records, HeaderLeft header);

}  // namespace dqlite::vfs
