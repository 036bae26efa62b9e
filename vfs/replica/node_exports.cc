#include "vfs/replica/node_exports.h"

#include <algorithm>
#include <string>
#include <thread>

#include "codec/base/random.h"
#include "vfs/replica/log_applier.h"

namespace dqlite::vfs {
namespace {

constexpr uint32_t kExportReadBytes = 1 << 20;  // at least the largest page size
constexpr std::chrono::milliseconds kExportRetryInterval{100};

Status check_all_available(const std::vector<SharedDatabase>& databases) {
  const auto first = std::ranges::find_if(databases, &Database::is_quarantined);
  if (first == databases.end()) return Status::ok();
  const auto others = std::ranges::count_if(databases, &Database::is_quarantined) - 1;
  return {Code::kRefused, formatted("backup not written: {}{} unavailable on this node: {}", (*first)->name(),
                                    others == 0 ? " is" : " and " + std::to_string(others) + " more are",
                                    (*first)->quarantine_reason())};
}

}  // namespace

Result<std::unique_ptr<NodeExports::Export>> NodeExports::hold_all() {
  // The applier keeps its mutex during such a wait, which has no time limit.
  if (const std::string cause = applier_.apply_waits_for(); !cause.empty())
    return Status(Code::kRefused, "backup not written: this node cannot apply its Raft log: " + cause);
  auto held = std::make_unique<Export>();
  const uint64_t known_applied = replication_.replicator().applied_index();
  const MutexLock applying(databases_.applying());
  DQLITE_TRY(databases_.catalog().check_complete());
  const Catalog::Listing listing = databases_.catalog().list();
  DQLITE_TRY(check_all_available(listing.databases));
  held->index = std::max({known_applied, applier_.applied_point().index, applier_.newest_command()});
  held->needed_index = std::max(listing.last_drop.index, applier_.newest_snapshot());
  for (const SharedDatabase& database : listing.databases) {
    const CheckpointRecord& state = held->states.emplace_back(database).reader.state();
    held->needed_index = std::max(held->needed_index, state.index);
    if (state.page_count == 0) held->states.pop_back();
  }
  return held;
}

Result<ExportListing> NodeExports::begin(Deadline deadline, const Cancel& is_cancelled) {
  DQLITE_TRY_VALUE(const uint64_t id, base::random_number());  // the next host must not take it for its own
  for (; !is_cancelled(); std::this_thread::sleep_for(kExportRetryInterval)) {
    DQLITE_TRY_VALUE(std::unique_ptr<Export> held, hold_all());
    if (held->needed_index <= held->index) {
      ExportListing listing{id, held->index};
      for (const HeldState& state : held->states) listing.databases.push_back(state.reader.state());
      put(id, std::move(held));
      return listing;
    }
    if (Clock::now() >= deadline) {
      return Status(Code::kTimeout, formatted("backup not written: this node is still catching up, and has "
                                              "applied entry {} of {}; retry, or back up another member",
                                              held->index, held->needed_index));
    }
  }
  return interrupted();
}

Result<Bytes> NodeExports::Export::read(size_t database, uint32_t first_page) {
  for (; released_count < database && !states.empty(); released_count++) states.pop_front();
  if (released_count != database || states.empty() || first_page == 0 ||
      first_page > states.front().reader.state().page_count)
    return Status(Code::kInvalid, "invalid read of an export: it has no such page");
  StateReader& reader = states.front().reader;
  const uint32_t size = reader.state().page_size;
  const uint32_t count = std::min(kExportReadBytes / size, reader.state().page_count - first_page + 1);
  Bytes pages(size_t{count} * size);
  for (uint32_t i = 0; i < count; i++)
    DQLITE_TRY(reader.read(first_page + i, std::span(pages).subspan(size_t{i} * size, size)));
  return pages;
}

Result<Bytes> NodeExports::read(uint64_t id, size_t database, uint32_t first_page) {
  std::unique_ptr<Export> held = take(id);
  if (held == nullptr) {
    return Status(Code::kBusy,
                  "backup failed: another process has taken over the node, or the backup was idle for too "
                  "long; retry");
  }
  Result<Bytes> pages = held->read(database, first_page);
  put(id, std::move(held));
  return pages;
}

void NodeExports::end(uint64_t id) {
  take(id);
}

void NodeExports::expire(Deadline now) {
  std::vector<uint64_t> expired;
  {
    const MutexLock lock(mutex_);
    for (const auto& [id, held] : exports_) {
      if (held->used_at + kIdleTime <= now) expired.push_back(id);
    }
  }
  for (const uint64_t id : expired) end(id);
}

std::unique_ptr<NodeExports::Export> NodeExports::take(uint64_t id) {
  const MutexLock lock(mutex_);
  auto found = exports_.extract(id);
  return found.empty() ? nullptr : std::move(found.mapped());
}

void NodeExports::put(uint64_t id, std::unique_ptr<Export> held) {
  held->used_at = Clock::now();
  const MutexLock lock(mutex_);
  exports_[id] = std::move(held);
}

}  // namespace dqlite::vfs
