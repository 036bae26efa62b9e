#include "vfs/replica/state_export.h"

#include <algorithm>

#include "codec/base/random.h"
#include "codec/fields.h"
#include "vfs/pages/page_runs.h"

namespace dqlite::vfs {
namespace {

// An export keeps old pages in memory or on disk. Beyond this limit, the least recently used export is ended.
constexpr size_t kMaxRepairExports = 4;
// Limits the memory that one question can claim. It must not be below the size that a page transfer asks for.
constexpr uint64_t kMaxExportAnswerBytes = 4 << 20;

Status invalid_export_request(const CheckpointRecord& state) {
  return {Code::kInvalid,
          "invalid request for an export of " + state.name + ": it has too many or unknown pages"};
}

}  // namespace

Result<ExportedState> StateExports::begin_repair(Database& database, uint64_t at_least) {
  if (Status served = database.availability(); !served.is_ok())
    return Status(Code::kNotFound, served.message());
  if (database.committed().mark.index < at_least) {
    return Status(Code::kNotFound,
                  formatted("Raft log entry {} of {} has not been applied on the sending member yet",
                            at_least, database.name()));
  }

  // The ID is random, so that a question from before a restart of this node finds no other export.
  DQLITE_TRY_VALUE(const uint64_t export_id, base::random_number());
  std::optional<uint64_t> replaced;
  {
    const MutexLock lock(mutex_);
    if (repairs_used_at_.size() >= kMaxRepairExports)
      replaced =
          std::ranges::min_element(repairs_used_at_, {}, [](const auto& each) { return each.second; })->first;
    repairs_used_at_[export_id] = Clock::now();
  }
  if (replaced) end(*replaced);
  return ExportedState{export_id, begin_snapshot(export_id, database)};
}

CheckpointRecord StateExports::begin_snapshot(uint64_t export_id, Database& database) {
  const auto begun = std::make_shared<Export>(database);
  const MutexLock lock(mutex_);
  exports_.emplace(export_id, begun);
  return begun->reader.state();
}

void StateExports::end(uint64_t export_id) {
  std::map<uint64_t, std::shared_ptr<Export>>::node_type ended;  // is destroyed after the lock
  const MutexLock lock(mutex_);
  ended = exports_.extract(export_id);
  repairs_used_at_.erase(export_id);
}

Result<std::shared_ptr<StateExports::Export>> StateExports::find(uint64_t export_id) {
  const MutexLock lock(mutex_);
  const auto found = exports_.find(export_id);
  if (found == exports_.end())
    return Status(Code::kNotFound, "the sending member no longer holds the requested state of the database");

  if (repairs_used_at_.contains(export_id)) repairs_used_at_[export_id] = Clock::now();
  return found->second;
}

Result<Bytes> StateExports::answer(const SharedEntry& question) {
  DQLITE_TRY_VALUE(const std::shared_ptr<Export> found, find(question.export_id));
  return write_fields(last_shared_entry(found->reader.state()));
}

Result<Bytes> StateExports::answer(const RangeHashes& question) {
  DQLITE_TRY_VALUE(const std::shared_ptr<Export> found, find(question.export_id));
  const CheckpointRecord& state = found->reader.state();
  if (uint64_t{question.first_range} + question.count > range_count(state.page_count) ||
      question.count * sizeof(uint64_t) > kMaxExportAnswerBytes)
    return invalid_export_request(state);

  std::vector<uint64_t> totals(question.count);
  std::vector<uint64_t> hashes;
  for (uint32_t i = 0; i < question.count; i++) {
    const PageRange range = range_at(question.first_range + i, state.page_count);
    hashes.resize(range.page_count);
    DQLITE_TRY(found->reader.read_hashes(range.first_page, hashes));
    for (const uint64_t hash : hashes) totals[i] ^= hash;
  }
  return write_fields(totals);
}

Result<Bytes> StateExports::answer(const PageHashes& question) {
  DQLITE_TRY_VALUE(const std::shared_ptr<Export> found, find(question.export_id));
  const CheckpointRecord& state = found->reader.state();
  if (question.ranges.size() * kRangePages * sizeof(uint64_t) > kMaxExportAnswerBytes)
    return invalid_export_request(state);

  std::vector<uint64_t> hashes;
  for (const uint32_t number : question.ranges) {
    if (number >= range_count(state.page_count)) return invalid_export_request(state);

    const PageRange range = range_at(number, state.page_count);
    hashes.resize(hashes.size() + range.page_count);
    DQLITE_TRY(found->reader.read_hashes(range.first_page, std::span(hashes).last(range.page_count)));
  }
  return write_fields(hashes);
}

Result<Bytes> StateExports::answer(const ExportedPages& question) {
  DQLITE_TRY_VALUE(const std::shared_ptr<Export> found, find(question.export_id));
  const CheckpointRecord& state = found->reader.state();
  const std::vector<uint32_t>& numbers = question.page_numbers;
  const size_t size = state.page_size;
  const auto is_unknown = [&state](uint32_t number) { return number == 0 || number > state.page_count; };
  if (numbers.size() * size > kMaxExportAnswerBytes || std::ranges::any_of(numbers, is_unknown))
    return invalid_export_request(state);

  Bytes pages(numbers.size() * size);
  DQLITE_TRY(
      for_each_run(numbers, std::span(pages), size, [&found](uint32_t first_page, std::span<uint8_t> run) {
        return found->reader.read_run(first_page, run);
      }));
  return pages;
}

Deadline StateExports::expire(Deadline now) {
  std::vector<uint64_t> expired;
  Deadline next = Deadline::max();
  {
    const MutexLock lock(mutex_);
    for (const auto& [export_id, used_at] : repairs_used_at_) {
      if (used_at + kIdleTime <= now) {
        expired.push_back(export_id);
      } else {
        next = std::min(next, used_at + kIdleTime);
      }
    }
  }

  for (const uint64_t export_id : expired) end(export_id);
  return next;
}

}  // namespace dqlite::vfs
