#include "vfs/replica/verification.h"

#include <map>
#include <tuple>

#include "codec/checksum.h"
#include "codec/fields.h"
#include "vfs/database/state_reader.h"

namespace dqlite::vfs {
namespace {

constexpr uint16_t kVersion1 = 1;
// The copy may be replaced while it is read: then the new one is read.
constexpr int kAttempts = 3;

Status unknown_answer() {
  return {Code::kUnsupported,
          "the member's response has a format that this build does not support; upgrade this node"};
}

// Adds consecutive pages to `finding`, as many as `pages` has room for. A failure ends the verification.
Status verify_run(StateReader& reader, uint32_t first_page, std::span<uint8_t> pages, CopyFinding& finding,
                  Status& first_fault) {
  const size_t size = reader.state().page_size;
  const bool has_all = reader.try_read_run(first_page, pages);
  for (uint32_t number = first_page; !pages.empty(); number++, pages = pages.subspan(size)) {
    Status read = has_all ? Status::ok() : reader.read(number, pages.first(size));
    finding.found ^= codec::page_hash(number, pages.first(size));
    if (read.is_ok()) continue;

    // Another member can repair a page of the file, but not a frame.
    if (failure_class(read.code()) == FailureClass::kTemporary || !reader.is_in_file(number)) return read;
    if (finding.wrong_pages++ == 0) first_fault = read;
  }
  return Status::ok();
}

CopyFinding verify_once(Database& database, const Cancel& is_cancelled) {
  CopyFinding finding;
  finding.name = database.name();
  database.versions().file().forget_cached();
  finding.status = database.availability();
  if (!finding.status) return finding;
  StateReader reader(database);
  const CheckpointRecord& state = reader.state();
  finding.database = state.database;
  finding.index = state.index;
  finding.term = state.term;
  finding.pages = state.page_count;
  finding.expected = state.checksum;
  Status first_fault;
  const size_t size = state.page_size;
  Bytes buffer(std::min(kVerifiedRunBytes, pages_bytes(state)));
  for (uint64_t first = 1; first <= state.page_count; first += buffer.size() / size) {
    const uint64_t count = std::min<uint64_t>(buffer.size() / size, state.page_count - first + 1);
    finding.status = is_cancelled() ? interrupted()
                                    : verify_run(reader, static_cast<uint32_t>(first),
                                                 std::span(buffer).first(count * size), finding, first_fault);
    if (!finding.status.is_ok()) return finding;
  }
  if (finding.wrong_pages > 0) {
    const std::string others =
        finding.wrong_pages == 1 ? ""
                                 : " (other pages affected: " + std::to_string(finding.wrong_pages - 1) + ")";
    finding.status = {Code::kCorrupt, first_fault.message() + others};
  } else if (finding.found != finding.expected) {
    finding.status = {Code::kCorrupt,
                      formatted("checksum mismatch: the pages of {} have checksum {} at index {}, expected "
                                "{}; the file matches the last checkpoint, so the corruption is in memory",
                                database.name(), finding.found, finding.index, finding.expected)};
  }
  return finding;
}

void mark_difference(CopyFinding& finding) {
  if (!finding.status) return;
  finding.status = {Code::kCorrupt, formatted("this member's checksum of {} at index {} is {}, which differs "
                                              "from that of other members at the same index",
                                              finding.name, finding.index, finding.expected)};
}

}  // namespace

CopyFinding verify_copy(Database& database, const Cancel& is_cancelled) {
  CopyFinding finding;
  for (int i = 0; i < kAttempts; i++) {
    bool was_cancelled = false;
    finding = verify_once(database, [&] { return was_cancelled = is_cancelled(); });
    if (finding.status.code() != Code::kBusy || was_cancelled) break;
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

Bytes encode_question(const Question& question) {
  return std::visit([](const auto& body) { return write_fields(kVersion1, body.kKind, body); }, question);
}

Result<Question> decode_question(ByteView bytes) {
  for (Question question :
       std::initializer_list<Question>{VerifyAll{}, PageName{}, ExportedPages{}, ListAll{}, BeginExport{},
                                       RangeHashes{}, PageHashes{}, SharedEntry{}}) {
    const auto read = [&](auto& body) {
      FieldReader reader(bytes);
      if (reader.u16() != kVersion1 || reader.u8() != body.kKind) return false;
      reader(body);
      return reader.is_well_formed();
    };
    if (std::visit(read, question)) return question;
  }
  return Status(Code::kUnsupported,
                "received a request of a type that this build does not support; upgrade this node");
}

Bytes encode_findings(const std::vector<CopyFinding>& findings) {
  return write_fields(kVersion1, findings);
}

Result<std::vector<CopyFinding>> decode_findings(ByteView answer) {
  FieldReader reader(answer);
  if (reader.u16() != kVersion1) return unknown_answer();
  std::vector<CopyFinding> findings;
  reader(findings);
  if (!reader.is_well_formed()) return unknown_answer();
  return findings;
}

}  // namespace dqlite::vfs
