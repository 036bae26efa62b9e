#include "vfs/pages/page_set.h"

#include <CppUTest/TestHarness.h>

using dqlite::vfs::PageSet;

TEST_GROUP(PageSet) {
  PageSet set;
};

TEST(PageSet, each_page_is_there_once_in_the_order_in_which_it_came) {
  for (int round = 0; round < 3; round++) {
    for (const uint32_t page : {7U, 1U, 7U, 4294967295U, 1U}) set.add(page);
    CHECK_TRUE((std::vector<uint32_t>{7, 1, 4294967295U}) == set.pages());
    CHECK_TRUE(set.has(7));
    CHECK_FALSE(set.has(8));
    set.clear();
    CHECK_TRUE(set.pages().empty());
    CHECK_FALSE(set.has(7));
  }
}

TEST(PageSet, so_many_count_as_all) {
  for (uint32_t page = 1; page < PageSet::kMostPages; page++) {
    set.add(page * 64);
    set.add(page * 64);
  }
  CHECK_FALSE(set.is_all());
  set.add(1);
  CHECK_TRUE(set.is_all());
  set.add(2);
  CHECK_EQUAL(PageSet::kMostPages, set.pages().size());
  set.clear();
  CHECK_FALSE(set.is_all());
  set.add(2);
  CHECK_TRUE(std::vector<uint32_t>{2} == set.pages());
}
