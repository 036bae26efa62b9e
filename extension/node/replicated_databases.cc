#include "extension/node/replicated_databases.h"

#include <algorithm>

#include "codec/base/log/log_queue.h"
#include "codec/command.h"
#include "extension/node/import/reserved_files.h"
#include "vfs/replica/checkpointer.h"
#include "vfs/replica/responder.h"
#include "vfs/replica/snapshot.h"
#include "vfs/replica/snapshot_fetcher.h"

namespace dqlite::extension {
namespace {

class DatabasesSource : public raft::SnapshotSource {
 public:
  explicit DatabasesSource(std::unique_ptr<vfs::SnapshotReader> reader) : reader_(std::move(reader)) {}

  [[nodiscard]] raft::EntryId last() const override { return {reader_->last().index, reader_->last().term}; }
  [[nodiscard]] uint64_t size_bytes() const override { return reader_->size_bytes(); }
  Result<Bytes> read(uint64_t offset, size_t size) override { return reader_->read(offset, size); }

 private:
  std::unique_ptr<vfs::SnapshotReader> reader_;
};

class DatabasesSink : public raft::SnapshotSink {
 public:
  explicit DatabasesSink(std::unique_ptr<vfs::SnapshotWriter> writer) : writer_(std::move(writer)) {}

  Status write(uint64_t offset, ByteView bytes) override { return writer_->write(offset, bytes); }
  Status begin_fetch(raft::NodeId sender) override { return writer_->begin_fetch(sender); }
  [[nodiscard]] raft::SnapshotFetchState fetch_state() const override {
    const vfs::SnapshotFetch& fetch = writer_->fetch();
    const std::optional<Status> outcome = fetch.has_ended ? std::optional(fetch.outcome) : std::nullopt;
    return {fetch.held_bytes, fetch.total_bytes, outcome};
  }
  Status install() override { return writer_->install(); }

 private:
  std::unique_ptr<vfs::SnapshotWriter> writer_;
};

Result<std::unique_ptr<raft::SnapshotSource>> open_source(vfs::NodeStorage& storage, raft::EntryId log_start,
                                                          vfs::SnapshotReader::Pages pages) {
  DQLITE_TRY_VALUE(std::unique_ptr<vfs::SnapshotReader> reader,
                   vfs::SnapshotReader::open(storage, {log_start.index, log_start.term}, pages));
  return std::unique_ptr<raft::SnapshotSource>(std::make_unique<DatabasesSource>(std::move(reader)));
}

}  // namespace

Status ReplicatedDatabases::apply(const raft::Entry& entry, std::optional<raft::ProposalId> own) {
  if (entry.kind == raft::EntryKind::kCommand) {
    ByteView payload = entry.payload ? ByteView(*entry.payload) : ByteView();
    if (codec::changes_databases(payload)) newest_change_.store(entry.index, std::memory_order_relaxed);
    if (reserved_files_ != nullptr) reserved_files_->note_entry(entry.index, payload);
    DQLITE_TRY(storage_.applier().apply(entry.index, entry.term, payload, own));
  }
  storage_.applier().applied(entry.index, entry.term);
  if (entry.kind == raft::EntryKind::kConfiguration) {
    newest_configuration_ = entry.index;
    formation_.tick();
  }
  return Status::ok();
}

void ReplicatedDatabases::proposal_dropped(raft::ProposalId id, const Status& reason) {
  storage_.proposal_dropped(id, reason);
}

void ReplicatedDatabases::poisoned(const Status& reason) {
  base::queue_log("the node of " + storage_.databases().paths().directory + " stopped: " + reason.message(),
                  expects_stop_ ? base::Level::kInfo : base::Level::kError);
  formation_.leadership_lost();
  storage_.failed(reason);
}

raft::EntryId ReplicatedDatabases::durable_point() {
  vfs::LogPoint point = storage_.applier().durable_point();
  return {point.index, point.term};
}

// The checkpointer takes a requested entry for applied.
void ReplicatedDatabases::request_checkpoint(raft::Index index) {
  storage_.checkpointer().request(std::min(index, storage_.applier().applied_point().index));
}

raft::EntryId ReplicatedDatabases::newest_held() {
  vfs::LogPoint point = storage_.databases().newest_checkpoint();
  return {point.index, point.term};
}

Result<std::unique_ptr<raft::SnapshotSource>> ReplicatedDatabases::open_plain_snapshot(
    raft::EntryId log_start) {
  return open_source(storage_, log_start, vfs::SnapshotReader::Pages::kInStream);
}

Result<std::unique_ptr<raft::SnapshotSource>> ReplicatedDatabases::open_snapshot(raft::EntryId log_start) {
  return open_source(storage_, log_start, vfs::SnapshotReader::Pages::kExported);
}

Result<std::unique_ptr<raft::SnapshotSink>> ReplicatedDatabases::begin_install(raft::EntryId, uint64_t) {
  DQLITE_TRY_VALUE(std::unique_ptr<vfs::SnapshotWriter> writer, vfs::SnapshotWriter::open(storage_));
  return std::unique_ptr<raft::SnapshotSink>(std::make_unique<DatabasesSink>(std::move(writer)));
}

void ReplicatedDatabases::inquire(Bytes question, std::function<void(Result<Bytes>)> answer) {
  if (vfs::CopyModes::is_question(question))
    return answer(storage_.database_set().copy_modes().answer(question));
  if (vfs::DroppedCopies::is_question(question))
    return answer(storage_.database_set().dropped_copies().answer());
  if (reserved_files_ != nullptr && ReservedFiles::is_question(question))
    return answer(reserved_files_->answer(question));
  storage_.responder().ask(question, std::move(answer));
}

// If the file cannot be removed, the next snapshot replaces it.
void ReplicatedDatabases::discard_kept_install() {
  (void)vfs::discard_kept_stream(storage_);
}

}  // namespace dqlite::extension
