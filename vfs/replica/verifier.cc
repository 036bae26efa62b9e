#include "vfs/replica/verifier.h"

#include <algorithm>
#include <new>
#include <utility>

#include "vfs/replica/database_set.h"

namespace dqlite::vfs {
namespace {

constexpr std::chrono::milliseconds kLongestRest{20};

// False for a copy that was not read since it is quarantined: it may have been replaced by now.
bool differs_somewhere(const CopyFinding& finding) {
  return finding.status.code() == Code::kCorrupt && finding.wrong_pages == 0 && finding.index != 0;
}

// Gives an answer. If there is no memory for it, the asker is told so; if there is none for that either, it
// gets nothing.
template <typename Find>
void give(const Verifier::Answer& answer, const Find& find) noexcept {
  try {
    answer(find());
  } catch (const std::bad_alloc&) {
    try {
      answer(Status(Code::kFull, "out of memory"));
    } catch (const std::bad_alloc&) {
    }
  }
}

}  // namespace

void Verifier::ask(ByteView bytes, Answer answer) {
  if (!answers_)
    return answer(Status(Code::kNoQuorum, "the member is still reading its Raft log; try again shortly"));
  Result<Question> question = decode_question(bytes);
  if (!question) return answer(question.status());
  MutexLock lock(mutex_);
  if (worker_.is_stopping()) return;
  if (Status started = worker_.try_start(); !started) return answer(started);
  worker_.wake();
  if (std::holds_alternative<VerifyAll>(*question)) return waiting_.push_back(std::move(answer));
  short_questions_.push_back({std::move(*question), std::move(answer)});
}

void Verifier::suspect() {
  MutexLock lock(mutex_);
  if (!worker_.try_start()) return;
  is_suspicious_ = is_suspicious_ || !is_reading_ || !worker_.is_this_thread();
  worker_.wake();
}

void Verifier::stop() {
  worker_.join();
  MutexLock lock(mutex_);  // waits for an answer that `ask` is giving
}

Deadline Verifier::step() {
  if (!std::exchange(has_low_priority_, true)) base::lower_thread_priority();
  std::vector<Answer> askers;
  bool reads = false;
  {
    MutexLock lock(mutex_);
    reads = !waiting_.empty() || (is_suspicious_ && Clock::now() >= rescan_at_);
    is_reading_ = reads;
    if (reads) is_suspicious_ = false;
    askers.swap(waiting_);
  }
  answer_short();
  exports_.tidy();
  const auto begin = Clock::now();
  if (reads) {
    Result<Bytes> answer = Status(Code::kFull, "out of memory");
    give([&](Result<Bytes> read) { answer = std::move(read); }, [this] { return read_all(); });
    for (const Answer& asker : askers) give(asker, [&] { return answer; });
  }
  MutexLock lock(mutex_);
  is_reading_ = false;
  const auto end = Clock::now();
  if (reads)
    rescan_at_ = end + std::min<Clock::duration>(kRescanDelayFactor * (end - begin), kMaxRescanDelay);
  const Deadline tidy_at = exports_.empty() ? base::Worker::kWhenWoken : end + StateExports::kIdleTime;
  return is_suspicious_ ? std::min(rescan_at_, tidy_at) : tidy_at;
}

Result<Bytes> Verifier::read_all() {
  rested_at_ = Clock::now();
  std::vector<CopyFinding> findings;
  for (const SharedDatabase& database : databases_.databases()) {
    if (database->id() == 0) continue;
    const auto read = [&] { return verify_copy(*database, [this] { return !rest(); }); };
    CopyFinding finding = read();
    // Read once more, before the whole copy is given up.
    if (differs_somewhere(finding)) finding = read();
    if (finding.status.code() == Code::kBusy && worker_.is_stopping())
      finding.status = {Code::kBusy, "the node is shutting down"};
    if (differs_somewhere(finding)) databases_.quarantine(*database, finding.status);
    if (!database->is_dropped()) findings.push_back(std::move(finding));
  }
  if (Status complete = databases_.catalog().check_complete(); !complete)
    findings.push_back({.name = "", .status = std::move(complete)});
  return encode_findings(findings);
}

void Verifier::answer_short() {
  std::vector<ShortQuestion> questions;
  {
    MutexLock lock(mutex_);
    questions.swap(short_questions_);
  }
  for (const ShortQuestion& each : questions) {
    give(each.answer, [&] { return find_answer(each.question); });
  }
}

Result<Bytes> Verifier::find_answer(const Question& question) {
  if (std::holds_alternative<ListAll>(question)) return encode_own_catalog(databases_);
  if (const auto* pages = std::get_if<ExportedPages>(&question)) return exports_.read(*pages);
  const auto* page = std::get_if<PageName>(&question);
  const auto* state = std::get_if<StateName>(&question);
  const uint64_t id = page != nullptr ? page->database : state->database;
  const SharedDatabase database = databases_.find_id(id);
  if (database == nullptr)
    return Status(Code::kNotFound, "this member has no database with ID " + std::to_string(id));
  return page != nullptr ? database->find_page(page->page_number, page->hash)
                         : exports_.begin_export(*database, state->at_least);
}

bool Verifier::rest() {
  const auto now = Clock::now();
  if (!worker_.sleep_until(now + std::min<Clock::duration>(now - rested_at_, kLongestRest))) return false;
  answer_short();
  rested_at_ = Clock::now();
  return true;
}

}  // namespace dqlite::vfs
