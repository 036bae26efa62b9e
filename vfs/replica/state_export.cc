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
    std::unique_ptr<StateExport> state(new StateExport(database));
    status = state->begin(at_least);
    if (status) return state;
    if (status.code() != Code::kBusy) break;
  }
  return status;
}

StateExport::~StateExport() {
  database_.remove_reader(reader_);
}

Status StateExport::begin(uint64_t at_least) {
  // Registers the reader first: from here on every checkpoint keeps what it overwrites.
  uint64_t index = 0;
  uint64_t term = 0;
  (void)database_.begin_file_read(reader_, index, term);
  if (Status served = database_.availability(); !served) return {Code::kNotFound, served.message()};
  view_ = database_.committed_changes(changes_);
  if (view_.mark.index < at_least) {
    return {Code::kNotFound, "Raft log entry " + std::to_string(at_least) + " of " + database_.name() +
                                 " has not been applied on this member yet"};
  }
  sums_.state = view_.file->record();
  sums_.state.page_count = view_.mark.page_count;
  sums_.state.index = view_.mark.index;
  sums_.state.term = view_.mark.term;
  sums_.state.checksum = view_.mark.checksum;
  std::vector<uint64_t>& hashes = sums_.hashes;
  hashes.resize(view_.mark.page_count);
  const uint32_t in_file = std::min(view_.mark.page_count, view_.file->record().page_count);
  const DatabaseFile& file = database_.versions().file();
  for (uint32_t number = 1; number <= in_file; number++) hashes[number - 1] = file.expected_hash(number);
  for (const PageImage& image : changes_) hashes[image.number - 1] = image.hash();
  return sums_.is_whole() ? Status::ok()
                          : Status(Code::kBusy, "a checkpoint of " + database_.name() + " is just finishing");
}

Result<Bytes> StateExport::read(const std::vector<uint32_t>& page_numbers) {
  const size_t size = view_.page_size;
  Bytes pages(page_numbers.size() * size);
  std::span<uint8_t> rest(pages);
  for (const uint32_t number : page_numbers) {
    const auto change =
        std::lower_bound(changes_.begin(), changes_.end(), number,
                         [](const PageImage& image, uint32_t wanted) { return image.number < wanted; });
    const bool is_change = change != changes_.end() && change->number == number;
    Status read = is_change ? change->read(rest.first(size))
                            : database_.versions().read(*view_.file, number, rest.first(size));
    if (!read) return read;
    rest = rest.subspan(size);
  }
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
