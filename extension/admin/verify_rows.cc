#include <cinttypes>
#include <cstdio>

#include "extension/admin/table_rows.h"
#include "vfs/replica/verification.h"

namespace dqlite::extension {
namespace {

// How soon an interrupt is noticed.
constexpr std::chrono::milliseconds kInterruptCheckInterval{50};

struct Asked {
  raft::Member member;
  std::unique_ptr<raft::PendingAnswer> pending{};
  Status failure{};
  std::vector<vfs::CopyFinding> findings{};
};

// Asks all members at the same time, so that verification takes as long as the slowest one.
std::vector<Asked> ask_all(raft::Node& consensus, int timeout_ms) {
  const auto question = std::make_shared<const Bytes>(vfs::encode_question(vfs::VerifyAll{}));
  const std::chrono::milliseconds silence(timeout_ms);
  std::vector<Asked> all;
  for (const raft::MemberStatus& status : consensus.status().members) {
    all.push_back({status.member, consensus.inquire(status.member.id, question, silence)});
  }
  return all;
}

void take_answer(Asked& asked, const Result<Bytes>& answer) {
  asked.failure = answer.status();
  if (!answer) return;
  Result<std::vector<vfs::CopyFinding>> findings = vfs::decode_findings(*answer);
  asked.failure = findings.status();
  if (findings) asked.findings = std::move(*findings);
}

Status wait_for_answers(const CommandCall& call, std::vector<Asked>& all) {
  for (Asked& asked : all) {
    std::optional<Result<Bytes>> answer;
    while (!(answer = asked.pending->wait(Clock::now() + kInterruptCheckInterval))) {
      if (call.is_cancelled()) return interrupted();
    }
    take_answer(asked, *answer);
  }
  return Status::ok();
}

SqlValue checksum_text(uint64_t checksum) {
  char text[17];
  std::snprintf(text, sizeof(text), "%016" PRIx64, checksum);
  return std::string(text);
}

SqlRow row_of_finding(const raft::Member& member, const vfs::CopyFinding& finding) {
  const char* result = "no answer";
  if (finding.status) result = "ok";
  if (finding.status.code() == Code::kCorrupt) result = "differs";
  return {static_cast<int64_t>(member.id),
          member.address,
          finding.name,
          static_cast<int64_t>(finding.index),
          static_cast<int64_t>(finding.pages),
          checksum_text(finding.expected),
          std::string(result),
          finding.status ? SqlValue() : finding.status.message()};
}

Result<SqlRows> verify_copies(LocalNode& node, const CommandCall& call) {
  std::vector<Asked> all = ask_all(node.consensus(), call.timeout_ms);
  DQLITE_TRY(wait_for_answers(call, all));
  std::vector<vfs::CopyFinding*> found;
  for (Asked& asked : all) {
    for (vfs::CopyFinding& finding : asked.findings) found.push_back(&finding);
  }
  vfs::compare_copies(found);
  SqlRows rows;
  for (const Asked& asked : all) {
    for (const vfs::CopyFinding& finding : asked.findings)
      rows.push_back(row_of_finding(asked.member, finding));
    if (asked.failure) continue;
    rows.push_back({static_cast<int64_t>(asked.member.id), asked.member.address, nullptr, nullptr, nullptr,
                    nullptr, std::string("no answer"), asked.failure.message()});
  }
  return rows;
}

}  // namespace

const AdminCommand kVerifyCommand = {"dqlite_verify", verify_copies};

}  // namespace dqlite::extension
