// How a stand-in commits the pages of another process.
#include <algorithm>

#include "codec/page.h"
#include "vfs/sharing/link_handler.h"

namespace dqlite::vfs {
namespace {

Status others_were_first(const std::string& name) {
  return {
      Code::kNotCommitted,
      "the transaction lost its turn to write, and " + name +
          " has changed since: nothing of it was committed, do it again. That happens if leadership is "
          "lost or handed over (dqlite_transfer), if the process that runs the node ends, if this process "
          "does not answer for 2 s, or if a transaction on a follower touches no new page for the time of "
          "idle= in the URI"};
}

}  // namespace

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
      borrowed != 0 ? lease_server_.node().commit(parts, terms) : commit_as_leader(parts, terms);
  if (!status) return status;
  sharing::Outcome outcome;
  for (const CommitPart& part : parts) {
    const CommitMark& mark = part.after;
    outcome.marks.push_back(
        {mark.sequence, mark.index, mark.term, mark.page_count, mark.checksum, mark.proposal});
  }
  return outcome;
}

Status LinkHandler::commit_as_leader(std::span<CommitPart> parts, const CommitTerms& terms) {
  const uint64_t term = parts.front().grant.term;
  const Result<uint64_t> earlier = find_earlier(parts, terms);
  if (earlier) {
    for (CommitPart& part : parts) part.after = {.index = *earlier};
    return Status::ok();
  }
  Status status = earlier.status().code() == Code::kNotFound ? Status::ok() : earlier.status();
  bool has_frames = false;
  for (CommitPart& part : parts) {
    DatabaseView tip = part.change.database->tip();
    if (status && !is_same_content(tip.mark, part.change.base.mark))
      status = others_were_first(part.access->name());
    part.change.base = std::move(tip);
    has_frames |= !part.change.frames.empty();
    // Looked at last: a leader that is deposed withdraws proposals which the next one may commit.
    if (part.grant.term != databases_.write_term() || term < terms.sent_term) return leader_changed();
  }
  // The transaction that this one stands on may still come.
  if (status.code() == Code::kNotCommitted && databases_.failover_grace().lasts())
    return {Code::kBusy, status.message()};
  if (!status) return status;
  databases_.failover_grace().prolong();
  status = lease_server_.node().commit(parts, terms);
  // A refused transaction may still fit the tip of the next leader.
  const bool is_refused = status.code() == Code::kNotCommitted || (!status && !has_frames);
  return is_refused && term != databases_.write_term() ? Status(Code::kBusy, status.message()) : status;
}

// Returns the log index at which an earlier request of this name was committed; kNotFound if certainly none
// was. Its loan has ended, since this one has the turn. So when no proposal is open, it is decided.
Result<uint64_t> LinkHandler::find_earlier(std::span<CommitPart> parts, const CommitTerms& terms) {
  if (terms.sent_term == 0) return Status(Code::kNotFound, "");
  const Deadline deadline = Clock::now() + std::chrono::milliseconds(terms.timeout_ms);
  bool has_changed = false;
  for (const CommitPart& part : parts) {
    if (!part.change.database->wait_drained(deadline))
      return Status(Code::kBusy, "no majority confirmed it in time");
    has_changed |= part.change.database->committed().mark.index > terms.sent_after;
  }
  return has_changed ? databases_.outcomes().find(terms.name, terms.sent_after) : Status(Code::kNotFound, "");
}

}  // namespace dqlite::vfs
