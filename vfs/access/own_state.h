// How a connection reads in the process that runs the node: straight from the Database.
#pragma once

#include "vfs/access/state_access.h"
#include "vfs/replica/database_set.h"

namespace dqlite::vfs {

class OwnState final : public StateAccess {
 public:
  OwnState(DatabaseSet& databases, Database& database, int timeout_ms)
      : databases_(databases), database_(database), timeout_(timeout_ms) {
    database_.add_reader(reader_);
  }
  ~OwnState() override { database_.remove_reader(reader_); }
  OwnState(const OwnState&) = delete;
  OwnState& operator=(const OwnState&) = delete;

  Status has_state() override { return databases_.has_state(database_); }
  bool wait_timed_out() override { return databases_.wait_timed_out(timeout_); }
  Status availability() override { return database_.availability(); }
  DatabaseView committed() override { return database_.committed(); }
  Result<SharedPage> newest_page(uint32_t page_number) override { return database_.newest_page(page_number); }
  WritePredictor& write_predictor() override { return database_.write_predictor(); }

  DatabaseView begin_read() override { return database_.begin_read(reader_); }
  bool begin_same_read(DatabaseView& shown) override {
    if (shown.mark.sequence != reader_.sequence) return false;
    shown.file = database_.begin_same_read(reader_);
    return shown.file != nullptr;
  }
  std::optional<DatabaseView> begin_read_again(const DatabaseView& shown) override {
    return database_.begin_read_again(reader_, shown);
  }
  DatabaseView begin_write(Deadline deadline) override { return database_.begin_write(reader_, deadline); }
  std::optional<DatabaseView> begin_read_ahead(Deadline deadline) override {
    return database_.begin_read_ahead(reader_, deadline);
  }
  void end_read(DatabaseView& shown, bool) override { database_.end_read(reader_, std::move(shown.file)); }

  bool page_numbers(uint64_t from, uint64_t to, std::vector<uint32_t>& out) override {
    return database_.page_numbers(reader_, from, to, out);
  }
  PageImage frame(uint64_t sequence) override { return database_.frame(reader_, sequence); }
  std::optional<PageImage> newest_frame(uint32_t page_number, uint64_t until) override {
    return database_.newest_frame(reader_, page_number, until);
  }
  Status read_file(const DatabaseView& shown, uint32_t page_number, std::span<uint8_t> out) override {
    return database_.read_file(*shown.file, page_number, out);
  }
  SharedPage cached_page(const DatabaseView& shown, uint32_t page_number) override {
    return database_.versions().cached_page(*shown.file, page_number);
  }
  void suspect_disk() override { databases_.verifier().suspect(); }

  bool is_tip(const CommitMark& mark) override { return database_.is_tip(mark); }
  Result<SharedPage> tip_page(uint32_t page_number) override { return database_.tip_page(page_number); }
  Database::Changes changes_since(const DatabaseView& shown, const PageSet& known) override {
    return database_.changes_since(shown, known);
  }
  std::optional<DatabaseView> move_to_tip(const DatabaseView& tip) override {
    return database_.move_to_tip(reader_, tip);
  }
  uint64_t wait_frame(uint64_t sequence, Deadline deadline, bool& is_lost) override {
    return database_.wait_frame(reader_, sequence, deadline, is_lost);
  }
  uint64_t fall_back() override { return database_.fall_back(reader_); }
  bool wait_committed(Deadline deadline) override { return database_.wait_committed(reader_, deadline); }
  bool wait_drained(Deadline deadline) override { return database_.wait_drained(deadline); }
  void begin_writing() override { reader_.writes = true; }
  std::optional<DatabaseView> committed_by(const CommitMark& mark) override {
    return database_.committed_by(reader_, mark);
  }

 private:
  DatabaseSet& databases_;
  Database& database_;
  const std::chrono::milliseconds timeout_;
  ReadSnapshot reader_;
};

}  // namespace dqlite::vfs
