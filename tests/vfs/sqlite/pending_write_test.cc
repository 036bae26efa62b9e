#include "vfs/sqlite/pending_write.h"

#include <algorithm>

#include "codec/page.h"
#include "tests/vfs/sqlite/parts_fixture.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

TEST_GROUP_BASE(PendingWrite, ConnectionFixture) {
  using Phase = PendingWrite::Phase;
  const Bytes ones = Bytes(Parts::kPageSize, 1);
  const Bytes twos = Bytes(Parts::kPageSize, 2);
};

TEST(PendingWrite, frames_are_appended_overwritten_and_cut_as_sqlite_writes_them) {
  Parts own(*node);
  own.begin_write();
  const uint32_t first = own.view.last_frame() + 1;
  CHECK_EQUAL(SQLITE_OK, own.write_frame(1, 2, ones));
  CHECK_EQUAL(SQLITE_OK, own.write_frame(2, 3, ones));
  CHECK_EQUAL(SQLITE_OK, own.write.write(Parts::at(first), twos, own.is_complete));
  Bytes page(Parts::kPageSize);
  CHECK_EQUAL(SQLITE_OK, own.write.read(Parts::at(first), page));
  CHECK(page == twos);
  CHECK_EQUAL(2U, own.write.frames().size());
  CHECK_FALSE(own.is_complete);
  CHECK_EQUAL(SQLITE_OK, own.write_frame(1, 3, ones, 3));  // as after ROLLBACK TO
  CHECK_TRUE(own.is_complete);
  CHECK_EQUAL(1U, own.write.frames().size());
  CHECK_EQUAL(3U, own.write.frames()[0].number);
}

TEST(PendingWrite, a_frame_outside_a_transaction_after_a_gap_or_without_a_header_is_refused) {
  Parts own(*node);
  CHECK_EQUAL(SQLITE_IOERR_WRITE, own.write_frame(1, 2, ones));
  own.begin_write();
  CHECK_EQUAL(SQLITE_IOERR_WRITE,
              own.write.write(Parts::at(own.view.last_frame() + 1), ones, own.is_complete));
  CHECK_EQUAL(SQLITE_IOERR_WRITE, own.write_frame(2, 2, ones));
  CHECK_TRUE(own.write.frames().empty());
}

TEST(PendingWrite, a_rollback_releases_the_lock_and_a_sealed_transaction_keeps_it) {
  Parts own(*node);
  for (const bool is_sealed : {false, true}) {
    own.begin_write();
    own.update(2, "new");
    if (is_sealed) own.seal();
    own.write.unlock_write();
    CHECK(own.write.phase() == (is_sealed ? Phase::kSealed : Phase::kNone));
    CHECK(own.lock_state() == (is_sealed ? LockState::kHolding : LockState::kIdle));
    own.end_read();  // without COMMIT_PHASETWO
    CHECK_TRUE(own.write.is_idle());
    CHECK(own.lock_state() == LockState::kIdle);
  }
  own.begin_read();
  STRCMP_EQUAL("old", own.value(2).c_str());
  CHECK_FALSE(node->access().checks().has_failed());
}

TEST(PendingWrite, a_sealed_transaction_that_sqlite_rolled_back_can_be_followed_by_another) {
  Parts own(*node);
  own.begin_write();
  own.update(2, "new");
  own.seal();
  own.write.unlock_write();
  CHECK_EQUAL(SQLITE_OK, own.write.begin(own.acquire(), std::nullopt));
  CHECK_TRUE(own.write.frames().empty());
}

TEST(PendingWrite, V_A6_a_failure_under_write_restores_the_header) {
  Parts own(*node);
  own.begin_write();
  own.update(2, "new");
  own.seal();
  own.write.finish(kNotCommitted, {});
  CHECK(own.write.phase() == Phase::kCommitted);
  CHECK_EQUAL(0U, own.view.sealed_frames());
  CHECK_FALSE(own.view.is_valid());
  own.write.unlock_write();
  CHECK_TRUE(own.write.is_idle());
  CHECK_EQUAL(kNotCommitted, own.write.end_phase_two());
}

TEST(PendingWrite, an_invalid_change_of_phase_fails_the_node_and_not_the_process) {
  Sql application(*node, "second.db");
  application.run("BEGIN; CREATE TABLE t(x)");
  const size_t proposals = node->cluster().proposals();
  Parts own(*node);
  own.begin_write();
  CHECK_EQUAL(kNodeFailed, own.write.begin(own.acquire(), std::nullopt));
  const char* text = "internal check failed: is_valid_phase_change at pending_write.cc:";
  STRCMP_CONTAINS(text, node->cluster().difference().c_str());  // the argument of Replicator::fail
  CHECK_EQUAL(kNodeFailed, application.attempt("COMMIT"));
  STRCMP_CONTAINS(text, application.message().c_str());
  CHECK_EQUAL(proposals, node->cluster().proposals());
  STRCMP_EQUAL("old", other->value("SELECT x FROM t").c_str());
}

TEST(PendingWrite, an_encrypted_page_1_is_refused_also_if_it_begins_with_plain_text) {
  for (const int plain_bytes : {0, 16, 24, 32, 80}) {
    Bytes page(Parts::kPageSize);
    codec::make_empty_page1(page, 1);
    page[20] = 80;  // reserved bytes, as with SQLCipher
    CHECK_TRUE(codec::has_plain_header(page) && !codec::has_cipher_trailer(page));
    std::fill(page.begin() + plain_bytes, page.end(), uint8_t{0xa7});
    CHECK_TRUE(codec::has_cipher_trailer(page));
    Parts own(*node);
    own.begin_write();
    CHECK_EQUAL(SQLITE_IOERR_WRITE, own.write_frame(1, 1, page, 2));
    CHECK_TRUE(own.write.frames().empty());
  }
}
