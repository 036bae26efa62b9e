// The snapshot of one connection in the process that runs the node: it holds a state of the Database, and reads
// that state's pages. One thread at a time.
#pragma once

#include "vfs/access/state_access.h"
#include "vfs/access/write_access.h"
#include "vfs/replica/replication.h"
#include "vfs/replica/withheld_databases.h"

namespace dqlite::vfs {

class Verifier;

class LocalSnapshot final : public StateAccess {
 public:
  // `writer` is kept alive for the connection.
  LocalSnapshot(Replication& replication, WithheldDatabases& withheld, Verifier& verifier, Database& database,
                int timeout_ms, std::shared_ptr<WriteAccess> writer = nullptr);
  ~LocalSnapshot() override { database_.remove_reader(reader_); }
  LocalSnapshot(const LocalSnapshot&) = delete;
  LocalSnapshot& operator=(const LocalSnapshot&) = delete;

  void set_timeout(int timeout_ms) override { timeout_ = std::chrono::milliseconds(timeout_ms); }
  ReadLeaseView read_lease() override { return {read_lease_}; }
  Status has_state() override;
  bool wait_timed_out(const Cancel& is_cancelled) override {
    return replication_.leadership().wait_timed_out(timeout_, is_cancelled);
  }
  Status availability() override { return withheld_.wait_readable(database_, timeout_); }
  DatabaseView committed() override { return database_.committed(); }
  Result<SharedPage> newest_page(uint32_t page_number) override { return database_.newest_page(page_number); }
  WritePredictor& write_predictor() override { return write_predictor_; }
  WriterLimit& writer_limit() override { return database_.writer_limit(); }

  DatabaseView begin_read() override;
  bool begin_same_read(DatabaseView& shown) override;
  std::optional<DatabaseView> begin_read_again(const DatabaseView& shown) override;
  DatabaseView begin_write(Deadline deadline) override;
  std::optional<DatabaseView> begin_read_ahead(Deadline deadline) override;
  void end_read(DatabaseView& shown, bool comes_again) override;

  bool page_numbers(uint64_t from, uint64_t to, std::vector<uint32_t>& out) override;
  PageImage frame(uint64_t sequence) override;
  std::optional<PageImage> newest_frame(uint32_t page_number, uint64_t until) override;
  Status read_file(const DatabaseView& shown, uint32_t page_number, std::span<uint8_t> out) override {
    if (ahead_.note_read(page_number) &&
        database_.versions().read_ahead(ahead_, *shown.file, page_number, out))
      return Status::ok();
    return database_.versions().read(*shown.file, page_number, out);
  }
  SharedPage cached_page(const DatabaseView& shown, uint32_t page_number) override {
    return database_.versions().cached_page(*shown.file, page_number);
  }
  void suspect_disk() override;

  bool is_tip(const CommitMark& mark) override;
  Result<SharedPage> tip_page(uint32_t page_number) override { return database_.tip_page(page_number); }
  Database::Changes changes_since(const DatabaseView& shown, const PageSet& known) override {
    return database_.changes_since(shown, known);
  }
  std::optional<DatabaseView> move_to_tip(const DatabaseView& tip) override;
  uint64_t wait_frame(uint64_t sequence, Deadline deadline, bool& is_lost) override;
  uint64_t fall_back() override;
  bool wait_committed(Deadline deadline) override;
  bool wait_drained(Deadline deadline) override { return database_.wait_drained(deadline); }
  void begin_writing() override { reader_.writes = true; }
  std::optional<DatabaseView> committed_by(const CommitMark& mark) override;

 private:
  DatabaseView hold(const CommitMark& mark) DQLITE_REQUIRES(database_.mutex());

  Replication& replication_;
  WithheldDatabases& withheld_;
  Verifier& verifier_;
  Database& database_;
  const SharedDatabase owned_ = database_.shared_from_this();
  const std::shared_ptr<WriteAccess> writer_;
  WritePredictor& write_predictor_ = database_.write_predictor();
  std::chrono::milliseconds timeout_;
  codec::ReadLease* const read_lease_ = replication_.replicator().read_lease();
  const ReadState* read_state_ = nullptr;
  ReadSnapshot reader_;
  ReadAhead ahead_;
  bool has_state_ = false;
};

}  // namespace dqlite::vfs
