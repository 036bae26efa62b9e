#include "vfs/file/checkpoint_recovery.h"

namespace dqlite::vfs {
namespace {

struct Row {
  JournalLeft journal;
  RecordsLeft records;
  Recovery older, newer, torn, other;  // by header
};

using J = JournalLeft;
using R = RecordsLeft;
using enum Recovery;

// The column "newer" repeats "other" where there is only one record.
// clang-format off
constexpr Row kTable[] = {
    // journal   records  header is older  newer          torn           other
    // No checkpoint was running, or the last one had ended.
    {J::kNone, R::kOne, kKeepOlder, kRefuseChange, kRefuseChange, kRefuseChange},
    // Stock SQLite rolled back, or all pages were copied and only the old record was left to remove.
    {J::kNone, R::kTwo, kKeepOlder, kKeepNewer, kRefuseChange, kRefuseChange},
    // The journal was being written.
    {J::kInert, R::kOne, kKeepOlder, kRefuseChange, kRefuseChange, kRefuseChange},
    // As before, beside a left-over record. Or stock SQLite rolled back, and keeps its journals.
    {J::kInert, R::kTwo, kKeepOlder, kKeepNewer, kRefuseChange, kRefuseChange},
    // The next record was not there yet, so no page was copied. Rolling back writes what is there already.
    {J::kWhole, R::kOne, kRollBack, kRefuseChange, kRefuseChange, kRefuseChange},
    // Pages were being copied.
    {J::kWhole, R::kTwo, kRollBack, kRollBack, kRollBack, kRefuseChange},
    // Without a next record no page was copied. With one the checksum decides; a mixture stays one.
    {J::kDamaged, R::kOne, kKeepOlder, kRefuseChange, kRefuseChange, kRefuseChange},
    {J::kDamaged, R::kTwo, kCompareOlder, kCompareNewer, kGiveUp, kGiveUp},
    // Somebody restored an old journal.
    {J::kStale, R::kOne, kCompareOlder, kRefuseChange, kRefuseChange, kRefuseChange},
    {J::kStale, R::kTwo, kCompareOlder, kCompareNewer, kRefuseChange, kRefuseChange},
    {J::kForeign, R::kOne, kRefuseJournal, kRefuseJournal, kRefuseJournal, kRefuseJournal},
    {J::kForeign, R::kTwo, kRefuseJournal, kRefuseJournal, kRefuseJournal, kRefuseJournal},
};
// clang-format on

}  // namespace

Recovery decide_recovery(JournalLeft journal, RecordsLeft records, HeaderLeft header) {
  for (const Row& row : kTable) {
    if (row.journal != journal || row.records != records) continue;
    switch (header) {
      case HeaderLeft::kOlder:
        return row.older;
      case HeaderLeft::kNewer:
        return row.newer;
      case HeaderLeft::kTorn:
        return row.torn;
      case HeaderLeft::kOther:
        return row.other;
    }
  }
  return kGiveUp;
}

}  // namespace dqlite::vfs
