#include "vfs/replica/verification.h"

#include <map>
#include <optional>
#include <tuple>

#include "codec/sharing.h"
#include "vfs/database/state_scan.h"

namespace dqlite::vfs {
namespace {

constexpr uint16_t kVersion1 = 1;
constexpr uint8_t kVerifyKind = 1;
constexpr uint8_t kPageKind = 2;
constexpr uint8_t kStateKind = 3;
constexpr uint8_t kExportedPagesKind = 4;
constexpr uint8_t kCatalogKind = 5;
// The copy may be replaced while it is read: then the new one is read.
constexpr int kAttempts = 3;

Status unknown_answer() {
  return {Code::kUnsupported,
          "the member's response has a format that this build does not support; upgrade this node"};
}

Bytes encode_question(uint8_t kind, const auto&... fields) {
  Bytes bytes;
  codec::Writer writer(bytes);
  writer.u16(kVersion1);
  writer.u8(kind);
  codec::sharing::FieldWriter{bytes}(fields...);
  return bytes;
}

CopyFinding verify_once(Database& database, const std::function<Status()>& pause) {
  CopyFinding finding;
  finding.name = database.name();
  Status first_fault;
  StateScan scan(database, [&](uint32_t, ByteView, const Status& fault) -> Status {
    if (fault) return Status::ok();
    if (finding.wrong_pages++ == 0) first_fault = fault;
    return Status::ok();
  });
  database.versions().file().forget_cached();
  finding.status = scan.begin();
  if (!finding.status) return finding;
  finding.database = scan.database();
  finding.index = scan.mark().index;
  finding.term = scan.mark().term;
  finding.pages = scan.mark().page_count;
  finding.expected = scan.mark().checksum;
  finding.status = scan.run(pause);
  finding.found = scan.checksum();
  if (!finding.status) return finding;
  if (finding.wrong_pages > 0) {
    const std::string others =
        finding.wrong_pages == 1 ? ""
                                 : " (other pages affected: " + std::to_string(finding.wrong_pages - 1) + ")";
    finding.status = {Code::kCorrupt, first_fault.message() + others};
  } else if (finding.found != finding.expected) {
    finding.status = {Code::kCorrupt,
                      "checksum mismatch: the pages of " + database.name() + " have checksum " +
                          std::to_string(finding.found) + " at index " + std::to_string(finding.index) +
                          ", expected " + std::to_string(finding.expected) +
                          "; the file matches the last checkpoint, so the corruption is in memory"};
  }
  return finding;
}

void mark_difference(CopyFinding& finding) {
  if (!finding.status) return;
  finding.status = {Code::kCorrupt, "this member's checksum of " + finding.name + " at index " +
                                        std::to_string(finding.index) + " is " +
                                        std::to_string(finding.expected) +
                                        ", which differs from that of other members at the same index"};
}

}  // namespace

CopyFinding verify_copy(Database& database, const std::function<Status()>& pause) {
  CopyFinding finding;
  for (int i = 0; i < kAttempts; i++) {
    Status paused;
    finding = verify_once(database, [&] { return paused = pause(); });
    if (finding.status.code() != Code::kBusy || !paused) break;
  }
  return finding;
}

void compare_copies(const std::vector<CopyFinding*>& findings) {
  std::map<std::tuple<uint64_t, uint64_t>, std::vector<CopyFinding*>> groups;
  for (CopyFinding* finding : findings) {
    if (finding->index != 0) groups[{finding->database, finding->index}].push_back(finding);
  }
  for (const auto& [key, group] : groups) {
    std::map<uint64_t, size_t> counts;
    for (const CopyFinding* finding : group) counts[finding->expected]++;
    if (counts.size() == 1) continue;
    for (CopyFinding* finding : group) {
      if (counts[finding->expected] * 2 <= group.size()) mark_difference(*finding);
    }
  }
}

Bytes encode_verify_question() {
  return encode_question(kVerifyKind);
}

Bytes encode_catalog_question() {
  return encode_question(kCatalogKind);
}

Bytes encode_page_question(const PageName& page) {
  return encode_question(kPageKind, page.database, page.page_number, page.hash);
}

Bytes encode_state_question(const StateName& state) {
  return encode_question(kStateKind, state.database, state.at_least);
}

Bytes encode_exported_pages_question(const ExportedPages& pages) {
  return encode_question(kExportedPagesKind, pages.export_id, pages.page_numbers);
}

Result<Question> decode_question(ByteView bytes) {
  codec::Reader reader(bytes);
  const bool is_known_version = reader.u16() == kVersion1;
  std::optional<Question> question;
  switch (reader.u8()) {
    case kVerifyKind:
      question = VerifyAll{};
      break;
    case kCatalogKind:
      question = ListAll{};
      break;
    case kPageKind:
      question = PageName{reader.u64(), reader.u32(), reader.u64()};
      break;
    case kStateKind:
      question = StateName{reader.u64(), reader.u64()};
      break;
    case kExportedPagesKind: {
      ExportedPages pages{reader.u64(), {}};
      for (uint32_t left = reader.u32(); left > 0 && !reader.failed(); left--) {
        pages.page_numbers.push_back(reader.u32());
      }
      question = std::move(pages);
      break;
    }
    default:
      break;
  }
  if (is_known_version && question && reader.finished()) return *question;
  return Status(Code::kUnsupported,
                "received a request of a type that this build does not support; upgrade this node");
}

Bytes encode_findings(const std::vector<CopyFinding>& findings) {
  Bytes bytes;
  codec::Writer writer(bytes);
  writer.u16(kVersion1);
  writer.u32(static_cast<uint32_t>(findings.size()));
  for (const CopyFinding& finding : findings) {
    writer.u64(finding.database);
    writer.text(finding.name);
    writer.u64(finding.index);
    writer.u64(finding.term);
    writer.u32(finding.pages);
    writer.u64(finding.expected);
    writer.u64(finding.found);
    writer.u32(finding.wrong_pages);
    writer.u8(static_cast<uint8_t>(finding.status.code()));
    writer.text(finding.status.message());
  }
  return bytes;
}

Result<std::vector<CopyFinding>> decode_findings(ByteView answer) {
  codec::Reader reader(answer);
  if (reader.u16() != kVersion1) return unknown_answer();
  std::vector<CopyFinding> findings;
  for (uint32_t left = reader.u32(); left > 0 && !reader.failed(); left--) {
    CopyFinding finding;
    finding.database = reader.u64();
    finding.name = reader.text();
    finding.index = reader.u64();
    finding.term = reader.u64();
    finding.pages = reader.u32();
    finding.expected = reader.u64();
    finding.found = reader.u64();
    finding.wrong_pages = reader.u32();
    const uint8_t code = reader.u8();
    std::string message = reader.text();
    if (code > static_cast<uint8_t>(Code::kPoisoned)) return unknown_answer();
    if (code != 0) finding.status = Status(static_cast<Code>(code), std::move(message));
    findings.push_back(std::move(finding));
  }
  if (!reader.finished()) return unknown_answer();
  return findings;
}

bool StateSums::is_whole() const {
  uint64_t total = 0;
  for (const uint64_t hash : hashes) total ^= hash;
  return hashes.size() == state.page_count && total == state.checksum;
}

Bytes encode_sums(uint64_t export_id, const StateSums& sums) {
  Bytes bytes;
  codec::Writer writer(bytes);
  writer.u16(kVersion1);
  writer.u64(export_id);
  writer.u64(sums.state.index);
  writer.u64(sums.state.term);
  writer.u32(sums.state.page_size);
  writer.u64(sums.state.checksum);
  writer.u32(static_cast<uint32_t>(sums.hashes.size()));
  for (const uint64_t hash : sums.hashes) writer.u64(hash);
  return bytes;
}

Result<StateSums> decode_sums(ByteView answer, uint64_t& export_id) {
  codec::Reader reader(answer);
  if (reader.u16() != kVersion1) return unknown_answer();
  export_id = reader.u64();
  StateSums sums;
  sums.state.index = reader.u64();
  sums.state.term = reader.u64();
  sums.state.page_size = reader.u32();
  sums.state.checksum = reader.u64();
  sums.state.page_count = reader.u32();
  for (uint32_t left = sums.state.page_count; left > 0 && !reader.failed(); left--) {
    sums.hashes.push_back(reader.u64());
  }
  if (!reader.finished()) return unknown_answer();
  if (sums.is_whole()) return sums;
  return Status(Code::kCorrupt, "checksum mismatch in the database that a member exported at index " +
                                    std::to_string(sums.state.index));
}

}  // namespace dqlite::vfs
