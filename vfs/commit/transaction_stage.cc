#include "vfs/commit/transaction_stage.h"

#include <thread>

#include "codec/base/log/log_queue.h"

namespace dqlite::vfs {

template <typename Condition>
void TransactionStage::end_if(Condition condition) {
  if (std::erase_if(sets_, [&](const auto& named) { return condition(named.first, named.second); }) > 0) {
    note_open();
  }
}

void TransactionStage::enter_term(uint64_t term) {
  end_if([term](uint64_t, const Set& set) { return set.term < term; });
}

void TransactionStage::end(uint64_t set) {
  end_if([set](uint64_t name, const Set&) { return name == set; });
}

void TransactionStage::end_sets_of(uint64_t database, uint64_t but) {
  end_if([database, but](uint64_t name, const Set& set) {
    return name != but && set.changes.contains(database);
  });
}

void TransactionStage::clear() {
  end_if([](uint64_t, const Set&) { return true; });
}

void TransactionStage::note_open() {
  std::optional<LogPoint> retention_point;
  uint64_t size_bytes = 0;
  for (const auto& [name, set] : sets_) {
    if (!retention_point || set.before.index < retention_point->index) retention_point = set.before;
    size_bytes += set.bytes;
  }
  MutexLock lock(mutex_);
  retention_point_ = retention_point;
  size_bytes_ = size_bytes;
}

uint64_t TransactionStage::size_bytes() const {
  MutexLock lock(mutex_);
  return size_bytes_;
}

void TransactionStage::set_waiting_for(const std::string& reason) {
  MutexLock lock(mutex_);
  waiting_for_ = reason;
}

std::string TransactionStage::waiting_for() const {
  MutexLock lock(mutex_);
  return waiting_for_;
}

std::optional<LogPoint> TransactionStage::retention_point() const {
  MutexLock lock(mutex_);
  return retention_point_;
}

Status TransactionStage::add(const codec::TransactionFragment& part, uint64_t index, uint64_t term,
                             LogPoint before, Database* database) {
  end_sets_of(part.change.database, part.set);
  auto found = sets_.find(part.set);
  if (found == sets_.end()) {
    found = sets_.try_emplace(part.set).first;
    found->second.term = term;
    found->second.before = before;
    note_open();
  }
  Set& set = found->second;
  if (part.number != set.count + 1) {
    end(part.set);
    return Status::ok();
  }
  set.count++;
  auto [change, is_new] = set.changes.try_emplace(part.change.database, Change{new_list()});
  if (database == nullptr) return Status::ok();
  const DatabaseView base = database->committed();
  if (is_new) change->second.checksum = base.mark.checksum;
  set.bytes += part.change.pages.size() * base.page_size;
  note_open();
  return stage(change->second, part, index, *database);
}

Status TransactionStage::stage(Change& change, const codec::TransactionFragment& part, uint64_t index,
                               Database& database) {
  const uint32_t first_page = part.change.pages.front().page_number;
  if (first_page <= change.last_page) {
    return {Code::kCorrupt, formatted("pages out of order: Raft log entry {} contains page {} of {} after "
                                      "page {} of the same transaction",
                                      index, first_page, database.name(), change.last_page)};
  }
  change.last_page = part.change.pages.back().page_number;
  Status status = decode_pages(database, part.change, index, change.checksum, appender(change.frames));
  return status ? check_checksum_after(database, part.change, index, change.checksum) : status;
}

AddPage TransactionStage::appender(FrameList& frames) {
  return [this, &frames](uint32_t page_number, Bytes page) {
    // NOLINTNEXTLINE(bugprone-use-after-move): an append that failed has left it as it was
    return wait_for_space([&] { return frames.append(page_number, std::move(page)); });
  };
}

Status TransactionStage::wait_for_space(const std::function<Status()>& attempt) {
  Status status = attempt();
  if (status.code() != Code::kFull) return status;
  set_waiting_for(status.message());
  base::queue_log("cannot apply committed transactions on this node until space is available: " +
                  status.message());
  while (status.code() == Code::kFull && !is_cancelled_()) {
    std::this_thread::sleep_for(limits_.space_interval);
    status = attempt();
  }
  set_waiting_for("");
  return status;
}

Result<DecodedChange> TransactionStage::decode(Database& database, const codec::DatabaseChange& change,
                                               uint64_t index, uint64_t term) {
  FrameList frames = new_list();
  DQLITE_TRY_VALUE(CommitMark mark, decode_change(database, change, index, term, appender(frames)));
  return DecodedChange{frames.take(), mark};
}

Result<DecodedChange> TransactionStage::close(Database& database, const codec::Transaction& transaction,
                                              const codec::DatabaseChange& change, uint64_t index,
                                              uint64_t term) {
  const auto found = sets_.find(transaction.set);
  const uint32_t count = found == sets_.end() ? 0 : found->second.count;
  if (count != transaction.fragment_count) {
    return Status(
        Code::kCorrupt,
        formatted("Raft log entry {} completes a transaction of {} parts, but this node has {} of them",
                  index, transaction.fragment_count, count));
  }
  if (!DQLITE_CHECK(database.checks(), found->second.term >= term)) return database.checks().failure();
  // The closing entry depends on what is published, as its fragments do.
  uint64_t checksum = database.committed().mark.checksum;
  DQLITE_TRY(check_base(database, change, index, checksum));
  DecodedChange decoded;
  auto staged = found->second.changes.find(change.database);
  if (staged != found->second.changes.end()) {
    checksum = staged->second.checksum;
    decoded.frames = staged->second.frames.take();
  }
  DQLITE_TRY_VALUE(CommitMark mark, check_change(database, change, index, term, checksum));
  decoded.mark = mark;
  return decoded;
}

}  // namespace dqlite::vfs
