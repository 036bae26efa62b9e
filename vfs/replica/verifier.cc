#include "vfs/replica/verifier.h"

#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <new>
#include <system_error>
#include <utility>

#include "codec/base/memory_retry.h"
#include "codec/base/syscall_filter.h"
#include "codec/base/thread.h"
#include "vfs/replica/database_set.h"

namespace dqlite::vfs {
namespace {

constexpr std::chrono::milliseconds kLongestRest{20};

// Lowers the priority of this thread alone. If the system refuses, it works at that of all others.
void lower_priority() {
  constexpr int kOneThread = 1;       // IOPRIO_WHO_PROCESS
  constexpr int kWhenIdle = 3 << 13;  // IOPRIO_CLASS_IDLE
  if (base::has_syscall_filter()) return;
  (void)::setpriority(PRIO_PROCESS, static_cast<id_t>(::syscall(SYS_gettid)), 19);
  (void)::syscall(SYS_ioprio_set, kOneThread, 0, kWhenIdle);
}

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
  if (stopping_) return;
  if (Status woken = wake(); !woken) return answer(woken);
  if (std::holds_alternative<VerifyAll>(*question)) return waiting_.push_back(std::move(answer));
  short_questions_.push_back({std::move(*question), std::move(answer)});
}

void Verifier::suspect() {
  MutexLock lock(mutex_);
  if (stopping_ || !wake()) return;
  is_suspicious_ = is_suspicious_ || !is_reading_ || std::this_thread::get_id() != thread_.get_id();
}

Status Verifier::wake() {
  try {
    if (!thread_.joinable()) thread_ = base::start_thread("dqlite-verify", [this] { run(); });
  } catch (const std::system_error& error) {
    return {Code::kIo, std::string("cannot start a thread: ") + error.what()};
  }
  wake_.notify_all();
  return Status::ok();
}

void Verifier::stop() {
  {
    MutexLock lock(mutex_);
    stopping_ = true;
    wake_.notify_all();
  }
  if (thread_.joinable()) thread_.join();
}

bool Verifier::is_reading_due() const {
  return !waiting_.empty() || (is_suspicious_ && Clock::now() >= rescan_at_);
}

// May return without work.
void Verifier::wait_for_work() {
  if (stopping_ || is_reading_due() || !short_questions_.empty()) return;
  if (!is_suspicious_ && exports_.empty()) return wake_.wait(mutex_);
  const Deadline tidy_at = Clock::now() + StateExports::kIdleTime;
  wake_.wait_until(mutex_, is_suspicious_ ? std::min(rescan_at_, tidy_at) : tidy_at);
}

void Verifier::run() {
  base::wait_for_memory();
  lower_priority();
  while (true) {
    std::vector<Answer> askers;
    bool reads = false;
    {
      MutexLock lock(mutex_);
      wait_for_work();
      if (stopping_) return;
      reads = is_reading_due();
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
  }
}

Result<Bytes> Verifier::read_all() {
  rested_at_ = Clock::now();
  std::vector<CopyFinding> findings;
  for (const SharedDatabase& database : databases_.databases()) {
    if (database->id() == 0) continue;
    bool is_stopping = false;
    const auto read = [&] { return verify_copy(*database, [&] { return is_stopping = !rest(); }); };
    CopyFinding finding = read();
    // Read once more, before the whole copy is given up.
    if (differs_somewhere(finding)) finding = read();
    if (is_stopping) finding.status = {Code::kBusy, "the node is shutting down"};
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
  const auto until = now + std::min<Clock::duration>(now - rested_at_, kLongestRest);
  {
    MutexLock lock(mutex_);
    while (!stopping_ && wake_.wait_until(mutex_, until)) {
    }
    if (stopping_) return false;
  }
  answer_short();
  rested_at_ = Clock::now();
  return true;
}

}  // namespace dqlite::vfs
