// Compares the references that codec/btree_page.h finds in pages with SQLite's pointer map, which has the
// parent of each page in a database with auto-vacuum.

#include "codec/btree_page.h"

#include <algorithm>
#include <map>

#include "codec/big_endian.h"
#include "tests/vfs/fixture.h"

using namespace dqlite;
using namespace dqlite::vfs::test;

TEST_GROUP(BtreePage) {
  TemporaryDirectory directory;

  static ByteView page_of(const std::string& file, uint32_t page_size, uint32_t number) {
    return {reinterpret_cast<const uint8_t*>(file.data()) + size_t{page_size} * (number - 1), page_size};
  }

  // Returns the largest child of each page, from the pointer map (fileformat2.html, section 1.8).
  static std::map<uint32_t, uint32_t> largest_children(const std::string& file, uint32_t page_size) {
    constexpr uint8_t kFirstOverflow = 3;
    constexpr uint8_t kBtree = 5;
    std::map<uint32_t, uint32_t> largest;
    const auto pages = static_cast<uint32_t>(file.size() / page_size);
    const uint32_t entries = page_size / 5;
    for (uint32_t map = 2; map <= pages; map += entries + 1) {
      for (uint32_t i = 0; i < entries && map + 1 + i <= pages; i++) {
        const uint8_t* entry = page_of(file, page_size, map).data() + size_t{5} * i;
        if (entry[0] < kFirstOverflow || entry[0] > kBtree) continue;  // a root, or free
        uint32_t& child = largest[codec::get_big_endian(entry + 1)];
        child = std::max(child, map + 1 + i);
      }
    }
    return largest;
  }
};

TEST(BtreePage, it_names_the_pages_whose_parent_it_is) {
  for (const uint32_t page_size : {512U, 4096U}) {
    const std::string path = directory.path() + "/" + std::to_string(page_size);
    {
      Sql sql("file:" + path);
      sql.run("PRAGMA page_size = " + std::to_string(page_size) + "; PRAGMA auto_vacuum = FULL");
      sql.run("CREATE TABLE t(id INTEGER PRIMARY KEY, x, y); CREATE INDEX by_x ON t(x)");
      sql.run("CREATE TABLE w(a TEXT PRIMARY KEY, b) WITHOUT ROWID");
      sql.run(
          "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 3000) "
          "INSERT INTO t SELECT i * i, hex(zeroblob(i * 37 % 300)), zeroblob(i * 7919 % 9000) FROM n");
      sql.run("INSERT INTO w SELECT id || x, zeroblob(id * 31 % 6000) FROM t WHERE id % 3 = 0");
    }
    const std::string file = file_content(path);
    size_t with_children = 0;
    for (const auto& [parent, child] : largest_children(file, page_size)) {
      if (parent == 1) continue;
      CHECK_EQUAL(child, codec::largest_page_named(page_of(file, page_size, parent), 0));
      with_children++;
    }
    CHECK(with_children > 1000);
  }
}

TEST(BtreePage, a_table_that_grows_at_its_end_tells_what_was_its_last_child) {
  const std::string path = directory.path() + "/grows";
  Sql sql("file:" + path);
  sql.run("PRAGMA page_size = 4096; CREATE TABLE t(id INTEGER PRIMARY KEY, x)");
  const auto add = [&](int rows) {
    sql.run("WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < " +
            std::to_string(rows) + ") INSERT INTO t(x) SELECT zeroblob(900) FROM n");
    const std::string file = file_content(path);
    const ByteView root = page_of(file, 4096, 2);
    return Bytes(root.begin(), root.end());
  };
  const Bytes before = add(40);
  const uint32_t last = codec::get_big_endian(before.data() + 8);
  CHECK_TRUE(codec::displaced_children(before, before)->empty());
  Bytes now;
  for (int i = 0; i < 3; i++) {
    now = add(10);
    CHECK_TRUE(codec::displaced_children(before, now) == std::vector{last});
    // Seen the other way round the table has shrunk: its new children are gone, and `last` has more keys.
    const std::vector<uint32_t> gone = *codec::displaced_children(now, before);
    CHECK_EQUAL(static_cast<size_t>(now[4] - before[4] + 1), gone.size());
    CHECK_EQUAL(last, gone.front());
  }
  sql.run("DELETE FROM t WHERE id BETWEEN 10 AND 30; INSERT INTO t(id) VALUES(0)");
  const std::vector<uint32_t> middle = *codec::displaced_children(now, add(0));
  CHECK_TRUE(middle.size() >= 5 && middle.size() < static_cast<size_t>(now[4]));
  CHECK_EQUAL(0, std::count(middle.begin(), middle.end(), codec::get_big_endian(now.data() + 8)));
  Bytes leaf = before;
  leaf[0] = 13;
  CHECK_FALSE(codec::displaced_children(before, leaf) || codec::displaced_children(leaf, before));
}

TEST(BtreePage, what_is_no_page_names_none_that_exists) {
  Bytes page(4096, 0xff);
  CHECK_EQUAL(UINT32_MAX, codec::largest_page_named(page, 0));
  CHECK_EQUAL(UINT32_MAX, codec::largest_page_named(ByteView(page).first(100), 0));
  for (const uint8_t kind : {2, 5, 10, 13}) {  // b-tree pages whose cell offsets are beyond the page
    page.assign(page.size(), 0xff);
    page[0] = kind;
    CHECK_EQUAL(UINT32_MAX, codec::largest_page_named(page, 0));
    page[3] = 0;
    page[4] = 1;
    CHECK_EQUAL(UINT32_MAX, codec::largest_page_named(page, 0));
  }
  page.assign(page.size(), 0);  // the last overflow page of a value
  CHECK_EQUAL(0U, codec::largest_page_named(page, 0));
}
