// The names and the content of an archive's objects, and the texts of times.
#include "extension/archive/format.h"

#include "tests/extension/fixture.h"

namespace dqlite::extension::archive {

TEST_GROUP(ArchiveFormat) {
  const raft::ClusterId cluster{0x50b7b80a00000001, 2};
  const std::string example =
      "50b7b80a000000010000000000000002/log/"
      "0000000000000009-0000000000000002-0000000000000007-0000000000000001-000001a2b2a8b82a";
  const Object piece{ObjectKind::kPiece, {9, 2}, {7, 1}, UtcTime(std::chrono::milliseconds(0x1a2b2a8b82a))};

  static std::string read_time(const char* text) {
    const std::optional<UtcTime> time = parse_time(text);
    return time ? time_text(*time) : "invalid";
  }
};

TEST(ArchiveFormat, the_example_has_the_documented_name) {
  CHECK_IS(example, name_of(cluster, piece));
  CHECK_IS("2026-12-26 14:02:11.37", time_text(piece.time));
}

TEST(ArchiveFormat, each_kind_of_name_is_read_back) {
  for (const ObjectKind kind :
       {ObjectKind::kPiece, ObjectKind::kHead, ObjectKind::kPart, ObjectKind::kDrill}) {
    Object object = piece;
    object.kind = kind;
    object.part = kind == ObjectKind::kPart ? 17 : 0;
    const ListedObject parsed = parse_name(name_of(cluster, object)).value_or(ListedObject{});
    CHECK(parsed.cluster == cluster && parsed.object.kind == kind && parsed.object.part == object.part);
    CHECK(is_same_base(parsed.object, object));
  }
}

TEST(ArchiveFormat, a_link_names_the_other_cluster_and_may_point_to_a_higher_index) {
  Object link{.kind = ObjectKind::kOrigin,
              .last = {1, 1},
              .previous = {9, 2},
              .time = piece.time,
              .other = {0xa, 0xb}};
  CHECK_IS(
      "50b7b80a000000010000000000000002/origin/"
      "0000000000000001-0000000000000001-0000000000000009-0000000000000002-000001a2b2a8b82a-000000000000000a000000000000000b",
      name_of(cluster, link));
  for (const ObjectKind kind :
       {ObjectKind::kOrigin, ObjectKind::kChosenOrigin, ObjectKind::kAbandon, ObjectKind::kClose}) {
    link.kind = kind;
    const std::string name = name_of(cluster, link);
    const Object parsed = parse_name(name).value_or(ListedObject{}).object;
    CHECK(parsed.kind == kind && parsed.last == link.last && parsed.target() == link.target());
    for (size_t size = 0; size < name.size(); size++) CHECK(!parse_name(name.substr(0, size)));
  }
}

TEST(ArchiveFormat, ages_are_read_as_people_write_them) {
  const auto seconds = [](const char* text) {
    return parse_age(text).value_or(std::chrono::seconds(-1)).count();
  };
  for (const char* text : {"90m", "1h30m", "1h 30min", "1 hour 30 minutes ago", "5400 s"})
    CHECK_EQUAL(5400, seconds(text));
  CHECK_EQUAL(9 * 86400, seconds("1w2d"));
  for (const char* text :
       {"", " ago", "10", "h", "1h30", "-1h", "1.5h", "2 months", "99999999999s", "3000w3000w"})
    CHECK_EQUAL(-1, seconds(text));
}

TEST(ArchiveFormat, foreign_names_are_ignored) {
  for (size_t size = 0; size < example.size(); size++) CHECK(!parse_name(example.substr(0, size)));
  for (const char* end : {".tmp", "0", "-0000000000000001", "/"}) CHECK(!parse_name(example + end));
  CHECK(!parse_name(name_of(cluster, {ObjectKind::kPiece, {7, 1}, {7, 1}})));
  CHECK(!parse_name(name_of(cluster, {ObjectKind::kPiece, {UINT64_MAX, 1}, {7, 1}})));
}

TEST(ArchiveFormat, a_piece_has_exactly_the_entries_of_its_name) {
  const std::vector<raft::Entry> entries{
      {8, 2, raft::EntryKind::kNoop, nullptr},
      {9, 2, raft::EntryKind::kCommand, std::make_shared<const Bytes>(Bytes{1, 3})}};
  Bytes content = encode_piece(entries);
  CHECK((content == Bytes{1, 0, 0, 0, 0, 3, 2, 0, 0, 0, 1, 3}));
  CHECK_EQUAL(2, decode_piece(piece, content)->at(1).payload.size());
  for (size_t size = 0; size < content.size(); size++)
    CHECK(!decode_piece(piece, ByteView(content).first(size)));
  CHECK(!decode_piece({ObjectKind::kPiece, {8, 2}, {7, 1}}, content));
  content[0] = 4;
  CHECK(!decode_piece(piece, content));
}

TEST(ArchiveFormat, times_are_read_as_people_write_them) {
  for (const char* text :
       {"2026-12-26 14:02:11.37", "2026-12-26T14:02:11.370000Z", "2026-12-26 15:02:11,37+01:00",
        "2026-12-26 08:32:11.379 -0530", "2026-12-27 00:02:11.37+10", "2026-12-26 14:02:11.37 UTC"})
    CHECK_IS("2026-12-26 14:02:11.37", read_time(text));
  CHECK_IS("2026-12-26 14:02:00.00", read_time("2026-12-26 14:02"));
  CHECK_IS("2028-02-29 00:00:00.00", read_time("2028-02-29"));
  for (const char* text : {"", "yesterday", "2026-02-29", "2026-12-26 24:00", "2026-12-26 14", "26.12.2026",
                           "14:02", "2026-12-26 14:02:11.", "2026-12-26 14:02 CET", "2026-12-26 14:02+1"})
    CHECK_IS("invalid", read_time(text));
}

}  // namespace dqlite::extension::archive
