#include "vfs/replica/state_export.h"

#include <algorithm>
#include <atomic>
#include <random>

#include "codec/base/fork.h"

namespace dqlite::vfs {
namespace {

// Attempts to read all hashes between two checkpoints: if one ends meanwhile, they are of two states.
constexpr int kExportAttempts = 5;
// An export may keep old pages, in the end on the disk. So there are few at once, and a new one replaces the
// one that was not used for longest.
constexpr size_t kMaxExports = 2;

// Returns a random id: other members have exports of their own, and get the same questions.
uint64_t new_number() {
  struct Counter {
    std::atomic<uint64_t> next{std::random_device()()};
  };
  static constinit base::ProcessLocal<Counter> counter;
  std::atomic<uint64_t>& next = counter.get().next;
  return (uint64_t{std::random_device()()} << 32) | (next.fetch_add(1) & UINT32_MAX);
}

}  // namespace

Result<std::unique_ptr<StateExport>> StateExport::open(Database& database, uint64_t at_least) {
  Status status;
  for (int i = 0; i < kExportAttempts; i++) {
    database.wait_for_checkpoint();  // the hashes of the file change while one runs
    std::unique_ptr<StateExport> state(new StateExport(database));
    status = state->begin(at_least);
    if (status) return state;
    if (status.code() != Code::kBusy) break;
  }
  return status;
}

Status StateExport::begin(uint64_t at_least) {
  if (Status served = database_->availability(); !served) return {Code::kNotFound, served.message()};
  sums_.state = reader_.state();
  if (sums_.state.index < at_least) {
    return {Code::kNotFound, "Raft log entry " + std::to_string(at_least) + " of " + database_->name() +
                                 " has not been applied on this member yet"};
  }
  sums_.hashes.resize(sums_.state.page_count);
  for (uint32_t i = 0; i < sums_.state.page_count; i++) sums_.hashes[i] = reader_.expected_hash(i + 1);
  return sums_.is_whole()
             ? Status::ok()
             : Status(Code::kBusy, "a checkpoint of " + database_->name() + " is just finishing");
}

Result<Bytes> StateExport::read(const std::vector<uint32_t>& page_numbers) {
  const size_t size = sums_.state.page_size;
  Bytes pages(page_numbers.size() * size);
  for (size_t i = 0; i < page_numbers.size(); i++)
    DQLITE_TRY(reader_.read(page_numbers[i], std::span(pages).subspan(i * size, size)));
  return pages;
}

Result<Bytes> StateExports::begin_export(Database& database, uint64_t at_least) {
  DQLITE_TRY_VALUE(std::unique_ptr<StateExport> state, StateExport::open(database, at_least));
  if (states_.size() == kMaxExports) {
    const auto is_older = [](const auto& a, const auto& b) { return a.second.used_at < b.second.used_at; };
    states_.erase(std::min_element(states_.begin(), states_.end(), is_older));
  }
  const uint64_t number = new_number();
  Bytes answer = encode_sums(number, state->sums());
  states_[number] = {std::move(state), Clock::now()};
  return answer;
}

Result<Bytes> StateExports::read(const ExportedPages& pages) {
  const auto found = states_.find(pages.export_id);
  if (found == states_.end())
    return Status(Code::kNotFound, "the requested database export is unknown to this member or has expired");
  found->second.used_at = Clock::now();
  return found->second.state->read(pages.page_numbers);
}

void StateExports::tidy() {
  const auto limit = Clock::now() - kIdleTime;
  std::erase_if(states_, [limit](const auto& exported) { return exported.second.used_at < limit; });
}

}  // namespace dqlite::vfs
