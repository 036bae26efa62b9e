#include "extension/programs/run/files/page_readers.h"

#include "extension/programs/files/store/store.h"

namespace dqlite::launcher::files {

Result<bool> PageReaders::has_pages() {
  return Store(store_).has_table("page");
}

Result<bool> PageReaders::contains(uint64_t member) {
  DQLITE_TRY_VALUE(const bool is_settled, has_pages());
  if (is_settled) return true;

  DQLITE_TRY_VALUE(const int64_t is_known,
                   store_.number("SELECT 1 FROM page_reader WHERE member = ?", {member}));
  return is_known != 0;
}

// A launcher that has registered for an earlier run may have been downgraded since.
Status PageReaders::reset() {
  DQLITE_TRY_VALUE(const bool is_settled, has_pages());
  if (is_settled) return Status::ok();

  return store_.write([this] {
    return store_.run_script(
        "CREATE TABLE IF NOT EXISTS page_reader(member INTEGER PRIMARY KEY); DELETE FROM page_reader");
  });
}

Status PageReaders::add(uint64_t member) {
  DQLITE_TRY_VALUE(const int64_t has_table,
                   store_.number("SELECT 1 FROM sqlite_schema WHERE name = 'page_reader'"));
  if (has_table == 0) return Status::ok();

  DQLITE_TRY_VALUE(const bool is_known, contains(member));
  return is_known ? Status::ok() : store_.run("REPLACE INTO page_reader VALUES(?)", {member});
}

Status PageReaders::check(const std::vector<codec::LockView::Waiter>& waiters) {
  for (const codec::LockView::Waiter& waiter : waiters) {
    DQLITE_TRY_VALUE(const bool is_known, contains(waiter.member));
    if (is_known) continue;
    return {
        Code::kRefused,
        "the launcher on " + waiter.address +
            " has not confirmed that it runs version 0.27 or later; upgrade and restart it, or see its log"};
  }
  return Status::ok();
}

}  // namespace dqlite::launcher::files
