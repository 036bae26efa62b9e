#include "vfs/access/page_restore.h"

#include <thread>
#include <utility>

#include "codec/big_endian.h"
#include "codec/page.h"
#include "vfs/access/held_snapshot.h"
#include "vfs/access/held_write_lock.h"
#include "vfs/access/lease.h"
#include "vfs/file/file_header.h"
#include "vfs/file/file_lock.h"

namespace dqlite::vfs {
namespace {

constexpr uint32_t kPagesPerRestoreStep = 1024;
constexpr std::chrono::milliseconds kRestoreLockPause{50};

// An election or a change of the host makes the request fail for a moment.
Result<WriteGrant> lock_for_restore(const DatabaseAccess& database, HeldWriteLock& lock, int timeout_ms) {
  const Deadline deadline = Clock::now() + std::chrono::milliseconds(timeout_ms);
  const auto gives_up = [] { return false; };  // any busy handler enables the wait for a leader
  for (;; std::this_thread::sleep_for(kRestoreLockPause)) {
    DQLITE_TRY(database.node->become_writable(true, milliseconds_until(deadline), gives_up));
    Result<WriteGrant> grant = lock.acquire(deadline, timeout_ms);
    if (grant.is_ok()) {
      (void)HeldSnapshot(*database.state);  // a guest moves to a new host only when it begins a snapshot
      if (database.state->wait_drained(deadline)) return grant;
      grant = awaits_majority();
    }

    const bool is_temporary = failure_class(grant.status().code()) == FailureClass::kTemporary;
    if (!is_temporary || Clock::now() + kRestoreLockPause >= deadline) return grant;
  }
}

// An open connection cannot read a database whose encoding has changed. A database without a schema has the encoding 0.
Status check_text_encoding(ByteView page1, ByteView present) {
  constexpr size_t kTextEncodingOffset = 56;
  const uint32_t wanted = codec::get_big_endian(&page1[kTextEncodingOffset]);
  const uint32_t used = codec::get_big_endian(&present[kTextEncodingOffset]);
  if (wanted == used || wanted == 0 || used == 0) return Status::ok();

  return {
      Code::kRefused,
      "its text encoding (PRAGMA encoding) differs from the database's; convert it with sqlite3's .dump, or import it under a new name"};
}

// Connections read the schema again only if its cookie has changed, and the file may have the present one by chance.
void prepare_restored_page1(Bytes& page, ByteView present, uint32_t page_count) {
  codec::make_canonical_page1(page);
  codec::put_big_endian(&page[kPageCountOffset], page_count);
  codec::put_big_endian(&page[kSchemaCookieOffset], codec::get_big_endian(&present[kSchemaCookieOffset]) + 1);
}

// Fills in the base, the frames and the size of `part`.
Status compare_with_source(const DatabaseAccess& database, const RestoreSource& source,
                           const RestoreProgress& progress, CommitPart& part) {
  DQLITE_TRY(database.state->availability());
  HeldSnapshot snapshot(*database.state);
  const DatabaseView& view = snapshot.view();
  if (view.page_size != 0 && view.page_size != source.page_size) {
    return {Code::kRefused, "its page size is " + std::to_string(source.page_size) +
                                ", and the database's is " + std::to_string(view.page_size)};
  }

  FrameList frames = database.node->frame_list();
  Bytes page(source.page_size);
  Bytes present(source.page_size);
  uint64_t changed_bytes = 0;
  for (uint32_t done = 0; done < source.page_count; done++) {
    if (done % kPagesPerRestoreStep == 0) {
      if (!progress(done)) return interrupted();
      if (part.grant.lease != nullptr) part.grant.lease->touch();
    }
    const uint32_t number = done + 1;
    if (number == lock_byte_page(source.page_size)) continue;

    const bool is_new = number > view.mark.page_count;
    DQLITE_TRY(source.read(number, page));
    if (!is_new) DQLITE_TRY(snapshot.read(number, present));
    if (number == 1) {
      DQLITE_TRY(check_text_encoding(page, present));
      prepare_restored_page1(page, present, source.page_count);
    }
    if (!is_new && page == present) continue;

    changed_bytes += source.page_size;
    if (changed_bytes > source.max_transaction_mb << 20) {
      return {Code::kFull,
              formatted("transaction too large: it changes more than {} MB of pages, the limit set by "
                        "max_transaction; raise it in the URI",
                        source.max_transaction_mb)};
    }
    DQLITE_TRY(frames.append(number, Bytes(page)));
  }

  part.change.base = view;
  part.change.base.file.reset();
  part.change.frames = frames.take();
  part.change.page_count = source.page_count;
  return Status::ok();
}

}  // namespace

Result<uint64_t> restore_pages(const DatabaseAccess& database, const RestoreSource& source,
                               const CommitTerms& terms, const RestoreProgress& progress) {
  HeldWriteLock lock(*database.write, "a restore");
  DQLITE_TRY_VALUE(WriteGrant grant, lock_for_restore(database, lock, terms.timeout_ms));

  CommitPart part{database.write, std::move(grant)};
  part.change.holder = &lock;
  DQLITE_TRY(compare_with_source(database, source, progress, part));
  if (!progress(source.page_count)) return interrupted();

  // The leader refuses the pages unless its tip is the state with which they were compared.
  DQLITE_TRY(database.node->commit({&part, 1}, terms));
  return part.after.index;
}

}  // namespace dqlite::vfs
