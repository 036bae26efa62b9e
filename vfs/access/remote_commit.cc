#include "vfs/access/remote_commit.h"

#include <algorithm>
#include <exception>
#include <utility>
#include <vector>

#include "codec/checksum.h"
#include "codec/page_diff.h"
#include "vfs/access/lease_protocol.h"
#include "vfs/commit/change_codec.h"

namespace dqlite::vfs {
namespace {

class RemoteCommit {
 public:
  RemoteCommit(LeaseClient& client, std::span<CommitPart> parts, const CommitTerms& terms, CommitRetry& retry)
      : client_(client), parts_(parts), terms_(terms), retry_(retry) {}

  Status run(uint64_t name);

 private:
  using Delivery = CommitAttempt::Delivery;

  Status lease_again();
  Status outcome_after_drop(uint64_t name, const Status& dropped);
  CommitAttempt attempt(uint64_t name);
  CommitAttempt receive_outcome(std::shared_ptr<Link> link, Deadline deadline);

  LeaseClient& client_;
  const std::span<CommitPart> parts_;
  const CommitTerms& terms_;
  CommitRetry& retry_;
  WriteAccess* last_leased_ = nullptr;  // the database at which `lease_again` has stopped
  Deadline deadline_ = Clock::now() + std::chrono::milliseconds(terms_.timeout_ms);
  // True until pages have been sent. A retry sends pages that decode on any tip, because the leader may have moved on.
  bool is_first_delivery_ = !retry_.may_be_committed();
};

// Queues the frames, and sends all but the last message. Stops early if the link breaks.
Status send_frames(Link& link, uint64_t lease, std::span<const PageImage> frames, Clock::duration timeout) {
  while (!frames.empty()) {
    const size_t size = frames.front().size();
    const size_t count = std::min(frames.size(), sharing::kMostPagesBytes / size);
    sharing::Pages pages{lease, std::vector<uint32_t>(count), Bytes(count * size)};
    for (size_t i = 0; i < count; i++) {
      pages.numbers[i] = frames[i].number;
      DQLITE_TRY(frames[i].read(std::span(pages.content).subspan(i * size, size)));
    }
    link.queue(pages);
    frames = frames.subspan(count);
    if (!frames.empty() && !link.flush(Clock::now() + timeout)) break;
  }
  return Status::ok();
}

// `base`: null, or the database on whose tip the page may depend. That tip can change meanwhile if the lease is lost.
// The leader notices this by the hash.
Result<sharing::Pages::Encoded> encode_frame(const PageImage& frame, Database* base) {
  DQLITE_TRY_VALUE(const SharedPage page, frame.load());
  const Result<SharedPage> previous = base != nullptr ? base->tip_page(frame.number) : SharedPage();
  // A page of zeros is no base, because the leader may have no version of it.
  const bool has_previous = previous && *previous != nullptr && (*previous)->size() == page->size() &&
                            codec::page_hash(frame.number, **previous) != 0;
  sharing::Pages::Encoded encoded{.number = frame.number, .hash = codec::page_hash(frame.number, *page)};
  encoded.form = static_cast<uint32_t>(
      codec::encode_page(*page, has_previous ? ByteView(**previous) : ByteView(), encoded.bytes));
  return encoded;
}

// Does what `send_frames` does, with the frames at the positions `order` in their smallest form.
Status send_encoded(Link& link, uint64_t lease, const CommitPart& part, const std::vector<uint32_t>& order,
                    bool may_use_base, Clock::duration timeout) {
  const DatabaseCommit& change = part.change;
  const bool has_base = may_use_base && change.database != nullptr &&
                        is_same_content(change.database->tip().mark, change.base.mark);
  for (size_t next = 0; next < order.size();) {
    const auto size = static_cast<uint32_t>(change.frames.front().size());
    sharing::Pages pages{.lease = lease, .database = part.access->name(), .page_size = size};
    for (; next < order.size() && pages.encoded.size() < sharing::kMostPagesBytes / size; next++) {
      DQLITE_TRY_VALUE(sharing::Pages::Encoded encoded,
                       encode_frame(change.frames[order[next]], has_base ? change.database.get() : nullptr));
      pages.encoded.push_back(std::move(encoded));
    }
    link.queue(pages);
    if (next < order.size() && !link.flush(Clock::now() + timeout)) break;
  }
  return Status::ok();
}

Status RemoteCommit::run(uint64_t name) {
  for (;;) {
    const CommitAttempt result = attempt(name);
    for (CommitPart& part : parts_) part.grant = {};
    if (std::optional<Status> outcome = retry_.finish(result, Clock::now() < deadline_)) return *outcome;
    if (result.needs_pause()) client_.links().pause(deadline_);
    const bool has_time = Clock::now() < deadline_;
    const Status leased = has_time ? lease_again() : result.status;
    if (terms_.is_cancelled()) return {Code::kUnknown, "the guest process closed its connection"};
    if (has_time && leased.reason() == Reason::kDropped && retry_.may_be_committed())
      return outcome_after_drop(name, leased);
    if (has_time && leased.is_ok()) continue;

    // An attempt without a reply has no status of its own.
    if (leased.is_ok() || leased.reason() == Reason::kUnexplained)
      return retry_.give_up(client_.links().dialer().silence());
    return retry_.give_up(leased.message());
  }
}

// Acquires the leases in the order of the names, so that two such transactions cannot deadlock [G21].
Status RemoteCommit::lease_again() {
  std::vector<CommitPart*> ordered;
  for (CommitPart& part : parts_) ordered.push_back(&part);
  std::sort(ordered.begin(), ordered.end(),
            [](const CommitPart* a, const CommitPart* b) { return a->access->name() < b->access->name(); });
  for (CommitPart* part : ordered) {
    part->grant.lease = client_.lease_for_retry(*part->access, terms_.timeout_ms);
    last_leased_ = part->access;
    DQLITE_TRY(part->grant.lease->await(deadline_));
  }
  return Status::ok();
}

// No transaction that changes a database follows its drop in the log, so the log up to there decides. That does not hold
// for a database which the transaction has only locked.
Status RemoteCommit::outcome_after_drop(uint64_t name, const Status& dropped) {
  for (CommitPart& part : parts_) part.grant = {};
  sharing::Commit sent;
  retry_.describe(sent);
  const Result<uint64_t> index = last_leased_->outcome_after_drop(name, sent.sent_after, deadline_);
  if (index) {
    for (CommitPart& part : parts_) part.after = {.index = *index};
    return Status::ok();
  }
  const bool is_changed =
      !std::ranges::find(parts_, last_leased_, &CommitPart::access)->change.frames.empty();
  const bool is_certain = is_changed && index.status().code() == Code::kNotCommitted;
  return (is_certain ? CommitRetry() : retry_).give_up(dropped.message());
}

CommitAttempt RemoteCommit::attempt(uint64_t name) {
  const LockTimings& timings = client_.timings();
  sharing::Commit request{.name = name, .named_after = terms_.named_after, .fences = terms_.fences};
  retry_.describe(request);
  sharing::Grant granted;
  size_t bytes = 0;
  bool takes_encoded = true;
  for (const CommitPart& part : parts_) {
    granted = part.grant.lease == nullptr ? sharing::Grant{} : part.grant.lease->grant();
    if (granted.lease == 0) return {Delivery::kNoLink};
    takes_encoded &= granted.takes_encoded != 0;
    const DatabaseCommit& change = part.change;
    request.parts.push_back(
        {granted.lease, change.base.mark.checksum, change.base.mark.page_count, change.page_count});
    if (!change.frames.empty()) bytes += change.frames.size() * change.frames.front().size();
  }
  // Taking the link ends the heartbeats, and sorting millions of frames would outlast the lease.
  const Deadline began = Clock::now();
  std::vector<std::vector<uint32_t>> orders;
  for (size_t i = 0; takes_encoded && i < parts_.size(); i++)
    orders.push_back(last_frames(parts_[i].change.frames, parts_[i].change.page_count));
  deadline_ += Clock::now() - began;
  std::shared_ptr<Link> link = parts_.front().grant.lease->take_link();
  if (link == nullptr) return {Delivery::kNoLink};
  const auto left = std::max(std::chrono::ceil<std::chrono::milliseconds>(deadline_ - Clock::now()),
                             std::chrono::milliseconds(0));
  request.timeout_ms = static_cast<uint32_t>(left.count());
  const Clock::duration timeout = left + timings.reply_margin;
  const bool may_use_base = std::exchange(is_first_delivery_, false);
  for (size_t i = 0; i < parts_.size() && !link->is_broken(); i++) {
    const uint64_t lease = request.parts[i].lease;
    Status read = takes_encoded ? send_encoded(*link, lease, parts_[i], orders[i], may_use_base, timeout)
                                : send_frames(*link, lease, parts_[i].change.frames, timeout);
    if (!read) return {Delivery::kUnreadable, std::move(read)};
  }
  if (!link->send(request, Clock::now() + timeout)) return {Delivery::kNoLink};
  // The time that a large transaction takes to send does not count, once.
  if (!retry_.may_be_committed() && bytes > sharing::kMostPagesBytes) deadline_ = Clock::now() + left;
  if (bytes != 0) retry_.sent(granted);

  // A host must time out before its guest does, or the guest would report the host as the cause.
  const Clock::duration margin =
      parts_.front().change.is_remote ? timings.reply_margin / 2 : timings.reply_margin;
  return receive_outcome(std::move(link),
                         deadline_ + margin + static_cast<int64_t>(bytes) * timings.reply_per_byte);
}

CommitAttempt RemoteCommit::receive_outcome(std::shared_ptr<Link> link, Deadline deadline) {
  const Result<sharing::Frame> frame = client_.links().receive(*link, deadline);
  if (!frame) {
    client_.links().clear();
    return {Delivery::kNoReply};
  }

  const Result<sharing::Outcome> outcome = sharing::decode<sharing::Outcome>(*frame);
  if (outcome ? outcome->marks.size() != parts_.size() : frame->kind != sharing::Kind::kFailure)
    return {Delivery::kNoReply};
  client_.links().put_back(std::move(link));
  for (size_t i = 0; outcome && i < parts_.size(); i++) {
    const sharing::Outcome::Mark& mark = outcome->marks[i];
    parts_[i].after = {mark.sequence, mark.index, mark.term, mark.page_count, mark.checksum, mark.proposal};
  }
  return {Delivery::kReplied, outcome.status()};
}

}  // namespace

Status commit_remotely(LeaseClient& client, std::span<CommitPart> parts, const CommitTerms& terms) {
  // The next writer of this process can enter the server's queue meanwhile.
  for (CommitPart& part : parts) part.access->write_lock().release(part.change.holder);
  CommitRetry retry(terms.sent_term, terms.sent_after);
  try {
    const Result<uint64_t> name = terms.name != 0 ? terms.name : client.next_name();
    return name ? RemoteCommit(client, parts, terms, retry).run(*name)
                : retry.give_up(name.status().message());
  } catch (const std::exception&) {
    if (!retry.may_be_committed()) throw;
    return {Code::kUnknown, "out of memory"};  // must not look like a refusal
  }
}

}  // namespace dqlite::vfs
