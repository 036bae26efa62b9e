// The bytes of what members send each other and store, as the headers document them. Released versions read these.

#include <CppUTest/TestHarness.h>

#include <initializer_list>

#include "codec/checksum.h"
#include "vfs/file/checkpoint_record.h"
#include "vfs/replica/snapshot_header.h"
#include "vfs/replica/verification.h"

using namespace dqlite;
using namespace dqlite::vfs;

namespace {

struct SizedNumber {
  int size_bytes;
  uint64_t value;
};

Bytes little_endian(std::initializer_list<SizedNumber> numbers, Bytes bytes = {}) {
  for (const SizedNumber& number : numbers) {
    for (int i = 0; i < number.size_bytes; i++)
      bytes.push_back(static_cast<uint8_t>(number.value >> (8 * i)));
  }
  return bytes;
}

Bytes with_documented_record(Bytes bytes) {
  return little_endian({{8, 7}, {4, 1}, {1, 'a'}, {4, 4096}, {4, 3}, {8, 9}, {8, 2}, {8, 5}},
                       std::move(bytes));
}

CheckpointRecord documented_record() {
  return {7, "a", 4096, 3, 9, 2, 5};
}

void check_snapshot_header(const SnapshotHeader& header, Bytes expected) {
  expected.resize(4096 - 8);
  expected = little_endian({{8, codec::checksum(expected)}}, expected);
  CHECK(encode(header) == expected);
  CHECK(encode(*decode_snapshot_header(expected)) == expected);
}

void check_question(const Question& question, Bytes expected) {
  CHECK(encode_question(question) == expected);
  CHECK(encode_question(*decode_question(expected)) == expected);
  expected.push_back(0);
  CHECK(decode_question(expected).status().code() == Code::kUnsupported);
}

}  // namespace

TEST_GROUP(ReplicaFormats){};

TEST(ReplicaFormats, a_snapshot_header_has_the_lowest_version_that_holds_it) {
  const auto begin = [](uint64_t version) {
    return little_endian({{2, version}, {4, 4096}, {8, 9}, {8, 2}}, {0x44, 0x51, 0x53, 0x4e});
  };
  SnapshotHeader header{{9, 2}, {documented_record()}};
  check_snapshot_header(header, with_documented_record(little_endian({{4, 1}}, begin(1))));
  header = {{9, 2}, {}, {8, 1}, {}, {6}};
  check_snapshot_header(header, little_endian({{8, 8}, {8, 1}, {4, 0}, {4, 1}, {8, 6}}, begin(2)));
  header = {{9, 2}, {}, {}, {documented_record()}};
  check_snapshot_header(header,
                        with_documented_record(little_endian({{8, 0}, {8, 0}, {4, 0}, {4, 1}}, begin(3))));
  header = {.last = {9, 2}, .databases = {}, .first_export = 7};
  check_snapshot_header(header, little_endian({{8, 0}, {8, 0}, {4, 0}, {4, 0}, {8, 7}}, begin(4)));
}

TEST(ReplicaFormats, a_question_is_its_version_its_kind_and_its_fields) {
  check_question(VerifyAll{}, {1, 0, 1});
  check_question(PageName{7, 3, 5}, little_endian({{8, 7}, {4, 3}, {8, 5}}, {1, 0, 2}));
  check_question(ExportedPages{7, {3}}, little_endian({{8, 7}, {4, 1}, {4, 3}}, {1, 0, 4}));
  check_question(ListAll{}, {1, 0, 5});
  check_question(BeginExport{7, 9}, little_endian({{8, 7}, {8, 9}}, {1, 0, 6}));
  check_question(RangeHashes{7, 3, 2}, little_endian({{8, 7}, {4, 3}, {4, 2}}, {1, 0, 7}));
  check_question(PageHashes{7, {3}}, little_endian({{8, 7}, {4, 1}, {4, 3}}, {1, 0, 8}));
  check_question(SharedEntry{7}, little_endian({{8, 7}}, {1, 0, 9}));
  for (const Bytes& unknown : {Bytes{}, Bytes{2, 0, 1}, Bytes{1, 0, 10}, Bytes{1, 0, 2}})
    CHECK(decode_question(unknown).status().code() == Code::kUnsupported);
}

TEST(ReplicaFormats, the_answers_have_their_documented_form) {
  const Bytes finding = little_endian(
      {{4, 1}, {8, 7}, {4, 1}, {1, 'a'}, {8, 9}, {8, 2}, {4, 3}, {8, 5}, {8, 6}, {4, 4}}, {1, 0});
  CHECK(encode_findings({{7, "a", 9, 2, 3, 5, 6, 4, {Code::kCorrupt, "b"}}}) ==
        little_endian({{1, 11}, {4, 1}, {1, 'b'}}, finding));
}

TEST(ReplicaFormats, the_blocks_of_a_checkpoint_record_have_their_documented_form) {
  const auto magic = [](uint8_t letter) { return Bytes{'d', 'q', 'l', 'i', 't', 'e', letter, '1'}; };
  const auto summed = [](const Bytes& bytes, uint64_t seed) {
    return little_endian({{8, codec::checksum(bytes, seed)}}, bytes);
  };
  const CheckpointRecord record = documented_record();
  CHECK(encode_record(record) ==
        summed(with_documented_record(little_endian({{4, 49}, {4, 1}}, magic('R'))), 0));
  CHECK(encode_end(record, {1, 2, 3, 4}) ==
        summed(little_endian({{8, 1}, {8, 2}, {8, 3}, {8, 4}}, magic('E')), 5));
  CHECK(encode_repair_mark(record) == summed(magic('M'), 5));
}
