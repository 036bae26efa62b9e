// ACLs and `user.` attributes. failover_test.cc changes them at random.
#include <CppUTest/TestHarness.h>
#include <linux/posix_acl.h>
#include <sys/xattr.h>

#include "codec/fields.h"
#include "tests/extension/programs/files/machines.h"

namespace dqlite::launcher::files::test {

TEST_GROUP(FilesAttributes) {
  void setup() override {
    fs::create_directory(first.files / "album");
    write_file(first.files / "album/photo", "content");
    if (!set_acl(first.files / "album/photo", false, 6)) TEST_EXIT;  // the file system has no ACLs
    CHECK(set_acl(first.files / "album", true, 7));
  }

  // Runs SQL on the store.
  void forge(const char* sql) {
    must_work(Process(first).database.run_script(sql));
  }

  Scratch scratch;
  Machine first{scratch.path(), "first"};
  Machine second{scratch.path(), "second"};
};

TEST(FilesAttributes, the_mode_without_an_acl_gives_nobody_more) {
  const auto safe_mode = [](uint16_t tag, uint16_t named, uint16_t group, uint16_t mask, uint16_t others) {
    const Acl acl{
        {ACL_USER_OBJ, 6}, {tag, named, "x"}, {ACL_GROUP_OBJ, group}, {ACL_MASK, mask}, {ACL_OTHER, others}};
    return ExtendedAttributes{acl}.mode_without_acl(S_IFREG) & 0777;
  };
  LONGS_EQUAL(0600, safe_mode(ACL_USER, 6, 0, 6, 0));
  LONGS_EQUAL(0644, safe_mode(ACL_USER, 6, 6, 4, 4));
  LONGS_EQUAL(0600, safe_mode(ACL_USER, 0, 4, 4, 4));
  LONGS_EQUAL(0640, safe_mode(ACL_GROUP, 0, 4, 4, 4));
}

TEST(FilesAttributes, a_waiter_undoes_its_own_changes_of_acls_that_leave_the_mode) {
  Process(first).hold();
  must_work(Process(second).update());

  CHECK(set_acl(second.files / "album/photo", false, 6, 4));
  CHECK(set_acl(second.files / "album", true, 5));
  must_work(Process(second).update());
  CHECK(second.snapshot() == first.snapshot());
}

TEST(FilesAttributes, a_change_of_a_directory_just_after_its_comparison_is_undone_by_the_next) {
  Process(first).hold();
  must_work(Process(second).update());

  Process waiter(second);
  Mirror mirror(waiter.tree, waiter.store, waiter.applied,
                {second.aside, second.deleted, {.lineage = second.lineage}});
  must_work(mirror
                .update(Comparison::kAll,
                        [this](const Plan&) {
                          CHECK(set_acl(second.files / "album", true, 5));
                          wait_for_file_clock();
                        })
                .status());

  must_work(waiter.update());
  CHECK(second.snapshot() == first.snapshot());
}

TEST(FilesAttributes, an_edit_of_an_acl_after_a_stop_is_published) {
  {
    Process holder(first);
    holder.hold();
    holder.stop();
  }
  CHECK(set_acl(first.files / "album/photo", false, 6, 4));
  CHECK(set_acl(first.files / "album", true, 5));
  const Snapshot edited = first.snapshot();

  Process(first).hold();
  must_work(Process(second).update());
  CHECK(second.snapshot() == edited);
}

TEST(FilesAttributes, an_order_publishes_a_changed_acl) {
  Process(first).hold();
  must_work(Process(second).update());
  CHECK(set_acl(second.files / "album/photo", false, 6, 4));
  CHECK(set_acl(second.files / "album", true, 5));
  const Snapshot edited = second.snapshot();

  LONGS_EQUAL(2, second.choose({.aside_directory = second.aside, .keys = {"./album"}}).files.size());
  Process(second).hold();
  must_work(Process(first).update());
  CHECK(first.snapshot() == edited);
}

TEST(FilesAttributes, attributes_that_an_older_store_lacks_stay_and_are_stored_by_the_next_run) {
  const Snapshot original = first.snapshot();
  Process(first).hold();
  forge(
      "DROP TABLE attribute; UPDATE entry SET mode = iif(size = 0, mode & 0xffff, 33264)");  // a file with mode 760

  Process holder(first);
  holder.hold();
  while (value_of(holder.recorder->do_background_work())) continue;
  must_work(holder.flush());
  must_work(Process(second).update());
  CHECK(first.snapshot() == original);
  CHECK(second.snapshot() == original);
}

TEST(FilesAttributes, a_forged_attribute_of_another_namespace_is_never_set) {
  Process(first).hold();
  const Bytes forged = write_fields(ExtendedAttributes{.user = {{"trusted.forged", "1"}}});
  must_work(Process(first).database.run("UPDATE attribute SET content = ? WHERE key = ?",
                                        {ByteView(forged), std::string("./album/photo")}));

  Process waiter(second);
  must_work(waiter.update());
  STRCMP_EQUAL("./album/photo", waiter.plan.invalid_key.c_str());
  CHECK_FALSE(fs::exists(second.files / "album/photo"));
}

}  // namespace dqlite::launcher::files::test
