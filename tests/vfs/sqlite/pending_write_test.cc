#include "vfs/sqlite/pending_write.h"

#include <algorithm>
#include <functional>

#include "codec/page.h"
#include "tests/vfs/sqlite/parts_fixture.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

TEST_GROUP_BASE(PendingWrite, ConnectionFixture) {
  using Phase = PendingWrite::Phase;
  const Bytes ones = Bytes(Parts::kPageSize, 1);
  const Bytes twos = Bytes(Parts::kPageSize, 2);

  void in_both_orders(const std::function<void(Parts&)>& test) {
    for (const bool is_page_first : {false, true}) {
      Parts own(*node);
      own.is_page_first = is_page_first;
      own.begin_write();
      test(own);
    }
  }
  static Bytes stored(const Parts& own, size_t slot) {
    Bytes page(Parts::kPageSize);
    CHECK_TRUE(own.write.frames().at(slot).read(page).is_ok());
    return page;
  }
  static void check_refused(Parts & own, int rc) {
    CHECK_EQUAL(SQLITE_IOERR_WRITE, rc);
    STRCMP_CONTAINS(sqlite3_libversion(), own.sql.message().c_str());
  }
};

TEST(PendingWrite, frames_are_appended_overwritten_and_cut_as_sqlite_writes_them) {
  in_both_orders([&](Parts& own) {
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
  });
}

TEST(PendingWrite, a_frame_that_was_just_overwritten_can_be_reused_as_the_commit_frame) {
  in_both_orders([&](Parts& own) {
    CHECK_EQUAL(SQLITE_OK, own.write_frame(1, 2, ones));
    CHECK_EQUAL(SQLITE_OK, own.write_page(1, ones));
    CHECK_EQUAL(SQLITE_OK, own.is_page_first ? own.write_page(1, twos) : own.write_header(1, 3, 3));
    CHECK_FALSE(own.is_complete);
    CHECK_EQUAL(SQLITE_OK, own.is_page_first ? own.write_header(1, 3, 3) : own.write_page(1, twos));
    CHECK_TRUE(own.is_complete);
    CHECK_EQUAL(3U, own.write.frames()[0].number);
    CHECK(stored(own, 0) == twos);
  });
}

TEST(PendingWrite, the_frame_of_page_1_can_be_reused_for_another_page) {
  in_both_orders([&](Parts& own) {
    CHECK_EQUAL(SQLITE_OK, own.write_frame(1, 1, own.page(1)));
    CHECK_EQUAL(SQLITE_OK, own.write_frame(1, 2, twos));
    CHECK(stored(own, 0) == twos);
  });
}

TEST(PendingWrite, checksum_rewrites_change_no_frame_and_do_not_commit_again) {
  in_both_orders([&](Parts& own) {
    CHECK_EQUAL(SQLITE_OK, own.write_frame(1, 2, ones));
    CHECK_EQUAL(SQLITE_OK, own.write_page(1, twos));
    CHECK_EQUAL(SQLITE_OK, own.write_frame(2, 3, ones, 3));
    own.is_complete = false;
    CHECK_EQUAL(SQLITE_OK, own.write_header(1, 2));
    CHECK_EQUAL(SQLITE_OK, own.write_header(2, 3, 3));
    CHECK_FALSE(own.is_complete);
    own.seal(2);
    CHECK_TRUE(own.write.verify_frames().is_ok());
    CHECK(stored(own, 0) == twos && stored(own, 1) == ones);
  });
}

TEST(PendingWrite, unknown_write_patterns_fail_with_the_sqlite_version) {
  in_both_orders([&](Parts& own) {
    const Bytes whole_frame(kFrameHeaderBytes + Parts::kPageSize);
    check_refused(own,
                  own.write.write(Parts::at(own.view.last_frame() + 1, 0), whole_frame, own.is_complete));
  });
  in_both_orders([&](Parts& own) { check_refused(own, own.write_page(1, Bytes(Parts::kPageSize / 2))); });
  for (const uint32_t count : {1, 2}) {  // the order changes at a reused frame, or at a new frame
    in_both_orders([&](Parts& own) {
      CHECK_EQUAL(SQLITE_OK, own.write_frame(1, 2, ones));
      own.is_page_first = !own.is_page_first;
      const int rc = own.write_frame(count, 3, twos);
      check_refused(own, rc != SQLITE_OK ? rc : own.write_frame(count + 1, 4, twos, 4));
    });
  }
}

TEST(PendingWrite, a_commit_that_would_lose_the_last_write_is_refused) {
  Parts own(*node);
  own.is_page_first = true;
  own.begin_write();
  own.update(2, "new");
  CHECK_EQUAL(SQLITE_OK, own.write_page(1, twos));
  own.seal();
  STRCMP_CONTAINS(sqlite3_libversion(), own.write.verify_frames().message().c_str());
}

TEST(PendingWrite, a_frame_outside_a_transaction_after_a_gap_or_without_a_header_is_refused) {
  Parts own(*node);
  CHECK_EQUAL(SQLITE_IOERR_WRITE, own.write_frame(1, 2, ones));
  own.begin_write();
  check_refused(own, own.write_frame(2, 2, ones));
  CHECK_EQUAL(SQLITE_OK, own.write_page(1, ones));  // its header may still follow
  check_refused(own, own.write_page(1, ones));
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
  own.write.finish(codec::kNotCommitted, {});
  CHECK(own.write.phase() == Phase::kCommitted);
  CHECK_EQUAL(0U, own.view.sealed_frames());
  CHECK_FALSE(own.view.is_valid());
  own.write.unlock_write();
  CHECK_TRUE(own.write.is_idle());
  CHECK_EQUAL(codec::kNotCommitted, own.write.end_phase_two());
}

TEST(PendingWrite, an_invalid_change_of_phase_fails_the_node_and_not_the_process) {
  Sql application(*node, "second.db");
  application.run("BEGIN; CREATE TABLE t(x)");
  const size_t proposals = node->cluster().proposals();
  Parts own(*node);
  own.begin_write();
  CHECK_EQUAL(codec::kNodeFailed, own.write.begin(own.acquire(), std::nullopt));
  const char* text = "internal check failed: is_valid_phase_change at pending_write.cc:";
  STRCMP_CONTAINS(text, node->cluster().difference().c_str());  // the argument of Replicator::fail
  CHECK(Checks::take_process_failure() != nullptr);
  CHECK_EQUAL(codec::kNodeFailed, application.attempt("COMMIT"));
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
    in_both_orders([&](Parts& own) {
      CHECK_EQUAL(SQLITE_IOERR_WRITE, own.write_frame(1, 1, page, 2));
      CHECK_TRUE(own.write.frames().empty());
    });
  }
}
