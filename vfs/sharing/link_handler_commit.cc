// How a stand-in commits the pages of another process.
#include <algorithm>

#include "codec/page.h"
#include "vfs/sharing/link_handler.h"

namespace dqlite::vfs {

bool LinkHandler::serve(const sharing::Pages& request) {
  const size_t size = request.content.size() / std::max<size_t>(1, request.numbers.size());
  if (!codec::is_page_size(size) || size * request.numbers.size() != request.content.size()) return false;
  FrameList& frames = frames_.try_emplace(request.lease, lease_server_.node().frame_list()).first->second;
  if (!frames.empty() && frames[0].size() != size) return false;
  const uint8_t* content = request.content.data();
  for (const uint32_t page_number : request.numbers) {
    if (page_number == 0) return false;
    Bytes page(content, content + size);
    if (page_number == 1) codec::make_canonical_page1(page);
    if (frames_kept_) frames_kept_ = frames.append(page_number, std::move(page));
    content += size;
  }
  return serve(sharing::Heartbeat{1});
}

bool LinkHandler::serve(const sharing::Commit& request) {
  if (request.parts.empty() || (request.name & Outcomes::kNameBit) == 0) return false;
  Locks locks;  // they keep a host that leaves waiting until the answer is sent
  for (const sharing::Commit::Part& part : request.parts) locks.push_back(lease_server_.take_out(part.lease));
  const Result<sharing::Outcome> outcome = commit(request, locks);
  const bool is_followers = outcome && origin_ == Origin::kMember && !frames_.empty();
  if (is_followers) databases_.replicator().tell_commit();
  const bool is_answered = answer(outcome);
  locks.clear();
  end_lease();
  if (is_followers) lease_server_.committed_for(member_);
  return is_answered;
}

Result<sharing::Outcome> LinkHandler::commit(const sharing::Commit& request, const Locks& locks) {
  // What keeps this request from being committed says nothing about an earlier one.
  if (!frames_kept_)
    return Status(request.sent_term == 0 ? frames_kept_.code() : Code::kBusy, frames_kept_.message());
  std::vector<CommitPart> parts(locks.size());
  size_t borrowed = 0;
  for (size_t i = 0; i < parts.size(); i++) {
    if (locks[i] == nullptr) return Status(Code::kBusy, "");
    const sharing::Commit::Part& sent = request.parts[i];
    parts[i] = {&locks[i]->writer, std::move(locks[i]->grant)};
    borrowed += parts[i].grant.lease != nullptr ? 1 : 0;
    DatabaseCommit& change = parts[i].change;
    change.database = &locks[i]->writer.database();
    change.holder = locks[i].get();
    change.base.mark.checksum = sent.base_checksum;
    change.base.mark.page_count = sent.base_page_count;
    change.page_count = sent.page_count;
    change.is_remote = origin_ != Origin::kOwnProcess;
    if (const auto frames = frames_.find(sent.lease); frames != frames_.end())
      change.frames = frames->second.take();
    if (!change.frames.empty() && change.page_count == 0)
      return Status(Code::kInvalid, "a commit without a size");
  }
  const CommitTerms terms{static_cast<int>(request.timeout_ms),
                          request.name,
                          request.sent_term,
                          request.sent_after,
                          [this] { return link_.wait_ended(Clock::now()); },
                          request.named_after};
  const Status status =
      borrowed != 0 ? lease_server_.node().commit(parts, terms) : commit_as_leader(request, parts, terms);
  if (!status) return status;
  sharing::Outcome outcome;
  for (const CommitPart& part : parts) {
    const CommitMark& mark = part.after;
    outcome.marks.push_back(
        {mark.sequence, mark.index, mark.term, mark.page_count, mark.checksum, mark.proposal});
  }
  return outcome;
}

Status LinkHandler::commit_as_leader(const sharing::Commit& request, std::span<CommitPart> parts,
                                     const CommitTerms& terms) {
  const Deadline deadline = Clock::now() + std::chrono::milliseconds(terms.timeout_ms);
  std::vector<LeasedDatabase> leased;
  bool has_changes = false;
  for (CommitPart& part : parts) {
    Database& database = *part.change.database;
    if (request.sent_term != 0 && !database.wait_drained(deadline))
      return {Code::kBusy, "no majority confirmed it in time"};
    DatabaseView tip = database.tip();
    leased.push_back({database.name(), part.grant.term, database.committed().mark.index,
                      is_same_content(tip.mark, part.change.base.mark)});
    part.change.base = std::move(tip);
    has_changes |= !part.change.frames.empty();
  }
  FailoverGrace& grace = databases_.failover_grace();
  const uint64_t term = databases_.write_term();
  const Result<uint64_t> earlier = admit_commit(request, leased, databases_.outcomes(), term, grace.lasts());
  if (!earlier) return earlier.status();
  if (*earlier != 0) {
    for (CommitPart& part : parts) part.after = {.index = *earlier};
    return Status::ok();
  }
  grace.prolong();
  const Status outcome = lease_server_.node().commit(parts, terms);
  return reply_to_commit(outcome, has_changes, term != databases_.write_term());
}

}  // namespace dqlite::vfs
