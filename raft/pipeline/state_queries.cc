#include "raft/pipeline/state_queries.h"

#include <algorithm>

namespace dqlite::raft {

namespace {

constexpr int kRepeatTicks = 2;
// Ticks after which a question is forgotten: while it is worked on, and when it is answered. An asker that
// still wants to know repeats it far sooner.
constexpr int kForgetTicks = 200;
constexpr int kForgetDoneTicks = 20;
// Most questions that are worked on at the same time; further ones are told to wait.
constexpr size_t kMaxWorks = 64;

}  // namespace

void StateQueries::ask(NodeId member, SharedBytes question, Clock::duration silence,
                       AnswerCompletion completion) {
  const uint64_t id = next_id_++;
  Ask& begun = asks_[id];
  begun = {member, std::move(question), silence, std::move(completion), loop_.now() + silence};
  send(id, begun);
}

void StateQueries::send(uint64_t id, const Ask& ask) {
  net::Inquiry inquiry{id, *ask.question};
  if (ask.member != self_) {
    network_.send_inquiry(ask.member, inquiry);
  } else {
    handle_inquiry(0, std::move(inquiry));  // `ask` may be gone
  }
}

void StateQueries::handle_reply(NodeId from, net::InquiryReply reply) {
  const auto found = asks_.find(reply.id);
  if (found == asks_.end() || found->second.member != from) return;
  // The replies to the other questions may be queued behind this one.
  for (auto& [id, each] : asks_) {
    if (each.member == from) each.silent_at = loop_.now() + each.silence;
  }
  Ask& ask = found->second;
  if (reply.status.code() == Code::kBusy) return;
  ask.completion->complete(reply.status ? Result<Bytes>(std::move(reply.answer))
                                        : Result<Bytes>(reply.status));
  asks_.erase(found);
}

void StateQueries::handle_inquiry(net::ConnectionId from, net::Inquiry inquiry) {
  const uint64_t id = inquiry.id;
  const bool is_new = works_.find(id) == works_.end();
  // Answers are kept only in case a reply is lost. They must not limit the rate of questions.
  if (is_new && works_.size() >= kMaxWorks) forget_oldest_answer();
  if (is_new && works_.size() >= kMaxWorks) return reply_busy(from, id);
  Work& work = works_[id];
  work.asker = from;
  work.idle_ticks = 0;
  if (is_new) {
    work.number = works_begun_++;
    begin_work(std::move(inquiry));
  }
  reply(id);
}

// The newer answers may still be travelling, and a repeated question would have them sent again.
void StateQueries::forget_oldest_answer() {
  const auto oldest = std::ranges::min_element(
      works_, {}, [](const auto& item) { return std::pair(!item.second.is_done, item.second.number); });
  if (oldest->second.is_done) works_.erase(oldest);
}

void StateQueries::reply(uint64_t id) {
  Work& work = works_.at(id);
  if (!work.is_done || (work.asker != 0 && work.asker == work.answered)) return reply_busy(work.asker, id);

  work.answered = work.asker;
  send_reply(work.asker, {.id = id, .status = work.status, .answer = work.answer});
}

void StateQueries::reply_busy(net::ConnectionId to, uint64_t id) {
  send_reply(to, {.id = id, .status = Status(Code::kBusy, "the answer is not ready yet"), .answer = {}});
}

void StateQueries::send_reply(net::ConnectionId to, net::InquiryReply reply) {
  if (to == 0) {
    handle_reply(self_, std::move(reply));
  } else {
    network_.reply(to, reply);
  }
}

void StateQueries::begin_work(net::Inquiry inquiry) {
  state_machine_.inquire(std::move(inquiry.question), [this, id = inquiry.id](Result<Bytes> answer) {
    loop_.post([this, id, answer = std::move(answer)]() mutable {
      const auto done = works_.find(id);
      if (done == works_.end()) return;
      done->second.is_done = true;
      done->second.status = answer.status();
      if (answer) done->second.answer = std::move(*answer);
      reply(id);
    });
  });
}

void StateQueries::tick() {
  for (auto& [id, work] : works_) work.idle_ticks++;
  std::erase_if(works_, [](const auto& item) {
    return item.second.idle_ticks > (item.second.is_done ? kForgetDoneTicks : kForgetTicks);
  });
  std::vector<uint64_t> due;
  for (auto each = asks_.begin(); each != asks_.end();) {
    Ask& ask = each->second;
    const bool is_late = loop_.now() >= ask.silent_at;
    const bool is_given_up = ask.completion.use_count() == 1;
    if (is_late) {
      ask.completion->complete(
          Status(Code::kTimeout, "member " + std::to_string(ask.member) + " is not responding"));
    } else if (!is_given_up && ++ask.ticks % kRepeatTicks == 0) {
      due.push_back(each->first);
    }
    each = is_late || is_given_up ? asks_.erase(each) : std::next(each);
  }
  for (const uint64_t id : due) send(id, asks_.at(id));
}

void StateQueries::fail_all(const Status& reason) {
  for (auto& [id, ask] : asks_) ask.completion->complete(reason);
  asks_.clear();
}

}  // namespace dqlite::raft
