#include "vfs/replica/responder.h"

#include <utility>

#include "codec/fields.h"
#include "vfs/replica/catalog_check.h"
#include "vfs/replica/log_applier.h"
#include "vfs/replica/verifier.h"

namespace dqlite::vfs {

void Responder::ask(ByteView bytes, Answer answer) {
  if (!answers_)
    return answer(Status(Code::kNoQuorum, "the member is still reading its Raft log; try again shortly"));
  Result<Question> question = decode_question(bytes);
  if (!question.is_ok()) return answer(question.status());
  if (std::holds_alternative<VerifyAll>(*question)) return verifier_.verify_all(std::move(answer));

  const MutexLock lock(mutex_);
  if (worker_.is_stopping()) return;
  if (Status started = worker_.try_start(); !started.is_ok()) return answer(started);
  questions_.push_back({std::move(*question), std::move(answer)});
  worker_.wake();
}

void Responder::stop() {
  worker_.join();
  const MutexLock lock(mutex_);  // waits for an answer that `ask` is giving
}

Deadline Responder::step() {
  std::vector<Asked> questions;
  {
    const MutexLock lock(mutex_);
    questions.swap(questions_);
  }

  for (const Asked& each : questions) {
    give_answer(each.answer, [&]() -> Result<Bytes> {
      Result<Bytes> found = find_answer(each.question);
      // The member would take kBusy to mean that the answer is not ready yet.
      if (found.status().code() == Code::kBusy) return Status(Code::kNotFound, found.status().message());
      return found;
    });
  }
  return exports_.expire(Clock::now());
}

Result<Bytes> Responder::find_answer(const Question& question) {
  if (const auto* pages = std::get_if<ExportedPages>(&question)) return exports_.answer(*pages);
  if (const auto* pages = std::get_if<PageHashes>(&question)) return exports_.answer(*pages);
  if (const auto* ranges = std::get_if<RangeHashes>(&question)) return exports_.answer(*ranges);
  if (const auto* shared = std::get_if<SharedEntry>(&question)) return exports_.answer(*shared);

  if (const auto* page = std::get_if<PageName>(&question)) {
    DQLITE_TRY_VALUE(const SharedDatabase database, find_database(page->database));
    return database->find_page(page->page_number, page->hash);
  }
  if (const auto* name = std::get_if<BeginExport>(&question)) {
    DQLITE_TRY_VALUE(const ExportedState exported, begin_export(*name));
    return write_fields(exported);
  }
  return encode_own_catalog(databases_, applier_.known_applied_index());
}

Result<SharedDatabase> Responder::find_database(uint64_t id) {
  if (SharedDatabase database = databases_.find_id(id)) return database;
  return Status(Code::kNotFound, "the sending member has no database with ID " + std::to_string(id));
}

Result<ExportedState> Responder::begin_export(const BeginExport& name) {
  DQLITE_TRY_VALUE(const SharedDatabase database, find_database(name.database));
  return exports_.begin_repair(*database, name.at_least);
}

}  // namespace dqlite::vfs
