// The COMMIT of a transaction that has borrowed its write turns.
#include <algorithm>
#include <exception>

#include "codec/base/random.h"
#include "vfs/access/lease_client.h"
#include "vfs/commit/outcomes.h"

namespace dqlite::vfs {
namespace {

constexpr size_t kPagesBytes = 256 << 10;  // in one message

// Queues the frames, and sends all but the last ones. kBusy: the link is broken.
Status send_frames(Link& link, uint64_t lease, std::span<const PageImage> frames, Clock::duration patience) {
  while (!frames.empty()) {
    const size_t size = frames.front().size();
    const size_t count = std::min(frames.size(), kPagesBytes / size);
    sharing::Pages pages{lease, std::vector<uint32_t>(count), Bytes(count * size)};
    for (size_t i = 0; i < count; i++) {
      pages.numbers[i] = frames[i].number;
      if (Status read = frames[i].read(std::span(pages.content).subspan(i * size, size)); !read) return read;
    }
    link.queue(pages);
    frames = frames.subspan(count);
    if (!frames.empty() && !link.flush(Clock::now() + patience)) return {Code::kBusy, ""};
  }
  return Status::ok();
}

Status given_up(const CommitTerms& terms, const std::string& reason) {
  if (terms.sent_term == 0)
    return {Code::kNotCommitted, "nothing of the transaction was committed: " + reason};
  return {Code::kUnknown, "the transaction was sent, and may still be committed (" + reason +
                              "). Look within BEGIN IMMEDIATE before you repeat it"};
}

}  // namespace

Result<uint64_t> LeaseClient::next_name() {
  std::lock_guard lock(mutex_);
  if (name_ == 0) {
    Result<uint64_t> first = base::random_number();
    if (!first) return first;
    name_ = *first;
  }
  return ++name_ | Outcomes::kNameBit;
}

Status LeaseClient::commit(std::span<CommitPart> parts, CommitTerms terms) {
  // The next writer of this process may stand in line over there already.
  for (CommitPart& part : parts) part.access->write_lock().release(part.change.holder);
  if (terms.name == 0) {
    const Result<uint64_t> name = next_name();
    if (!name) return given_up(terms, name.status().message());
    terms.name = *name;
  }
  try {
    return attempt_until_decided(parts, terms);
  } catch (const std::exception&) {
    if (terms.sent_term == 0) throw;
    return {Code::kUnknown, "no memory"};  // must not look like a refusal
  }
}

Status LeaseClient::attempt_until_decided(std::span<CommitPart> parts, CommitTerms& terms) {
  Deadline deadline = Clock::now() + std::chrono::milliseconds(terms.timeout_ms);
  for (;;) {
    const bool is_repeat = terms.sent_term != 0;
    Status status = attempt(parts, terms, deadline);
    for (CommitPart& part : parts) part.grant = {};
    if (status.code() != Code::kBusy && status.code() != Code::kUnknown) return status;
    const bool is_answer = !status.message().empty();
    if (is_answer) links_.pause(deadline);
    const bool has_time = Clock::now() < deadline;
    if (is_answer && status.code() == Code::kUnknown && (is_repeat || !has_time)) return status;
    if (has_time) status = lease_again(parts, terms.timeout_ms, deadline);
    if (terms.is_gone && terms.is_gone()) return {Code::kUnknown, ""};
    if (!status)
      return given_up(terms, status.message().empty() ? links_.dialer().silence() : status.message());
  }
}

// Borrows in the order of the names, so that two such transactions cannot block each other [G21].
Status LeaseClient::lease_again(std::span<CommitPart> parts, int timeout_ms, Deadline deadline) {
  std::vector<CommitPart*> ordered;
  for (CommitPart& part : parts) ordered.push_back(&part);
  std::sort(ordered.begin(), ordered.end(),
            [](const CommitPart* a, const CommitPart* b) { return a->access->name() < b->access->name(); });
  for (CommitPart* part : ordered) {
    {
      std::lock_guard lock(mutex_);
      part->grant.lease = make_lease(
          {.database = part->access->name(), .timeout_ms = static_cast<uint32_t>(timeout_ms), .is_again = 1},
          nullptr);
    }
    const Result<sharing::Grant> granted = part->grant.lease->await(deadline);
    if (!granted) return granted.status();
  }
  return Status::ok();
}

// Sends the transaction once. kBusy: this attempt had no effect. kUnknown: it may have, and `terms` says so
// from then on. Both have no sentence if the lender gave none. The time of sending is added to `deadline`.
Status LeaseClient::attempt(std::span<CommitPart> parts, CommitTerms& terms, Deadline& deadline) {
  sharing::Commit request{{}, 0, terms.name, terms.sent_term, terms.sent_after, terms.named_after};
  sharing::Grant granted;
  size_t bytes = 0;
  for (const CommitPart& part : parts) {
    granted = part.grant.lease == nullptr ? sharing::Grant{} : part.grant.lease->grant();
    if (granted.lease == 0) return {Code::kBusy, ""};
    const DatabaseCommit& change = part.change;
    request.parts.push_back(
        {granted.lease, change.base.mark.checksum, change.base.mark.page_count, change.page_count});
    if (!change.frames.empty()) bytes += change.frames.size() * change.frames.front().size();
  }
  std::unique_ptr<Link> link = parts.front().grant.lease->take_link();
  if (link == nullptr) return {Code::kBusy, ""};
  const auto left = std::max(std::chrono::ceil<std::chrono::milliseconds>(deadline - Clock::now()),
                             std::chrono::milliseconds(0));
  request.timeout_ms = static_cast<uint32_t>(left.count());
  for (size_t i = 0; i < parts.size(); i++) {
    Status sent =
        send_frames(*link, request.parts[i].lease, parts[i].change.frames, left + timings_.reply_margin);
    if (!sent) return terms.sent_term == 0 ? sent : Status(Code::kBusy, sent.message());
  }
  if (!link->send(request, Clock::now() + left + timings_.reply_margin)) return {Code::kBusy, ""};
  if (terms.sent_term == 0 && bytes > kPagesBytes) deadline = Clock::now() + left;
  const CommitTerms before = terms;
  if (bytes != 0) {
    if (terms.sent_term == 0) terms.sent_after = granted.applied;
    terms.sent_term = std::max(terms.sent_term, granted.term);
  }
  Status status = receive_outcome(
      link, parts, deadline + timings_.reply_margin + static_cast<int64_t>(bytes) * timings_.reply_per_byte);
  if (status.code() == Code::kBusy) terms = before;
  if (link != nullptr) links_.put_back(std::move(link));
  return status;
}

// `link` is null afterwards unless the answer has come.
Status LeaseClient::receive_outcome(std::unique_ptr<Link>& link, std::span<CommitPart> parts,
                                    Deadline deadline) {
  Result<sharing::Frame> frame = link->receive(Clock::now() + timings_.leader_check);
  while (!frame && !link->is_broken() && links_.is_current(*link) && Clock::now() < deadline)
    frame = link->receive(Clock::now() + timings_.leader_check);
  std::unique_ptr<Link> unanswered = std::move(link);
  if (!frame) return {Code::kUnknown, ""};
  const Result<sharing::Outcome> outcome = sharing::decode<sharing::Outcome>(*frame);
  if (outcome ? outcome->marks.size() != parts.size() : frame->kind != sharing::Kind::kFailure)
    return {Code::kUnknown, ""};
  link = std::move(unanswered);
  for (size_t i = 0; outcome && i < parts.size(); i++) {
    const sharing::Outcome::Mark& mark = outcome->marks[i];
    parts[i].after = {mark.sequence, mark.index, mark.term, mark.page_count, mark.checksum, mark.proposal};
  }
  return outcome.status();
}

}  // namespace dqlite::vfs
