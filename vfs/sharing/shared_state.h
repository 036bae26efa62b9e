// How a connection of a guest reads: in the host's shared memory, under a slot of its own. A snapshot stays in
// the host generation in which it began.
#pragma once

#include <memory>

#include "vfs/access/state_access.h"
#include "vfs/sharing/guest_database.h"

namespace dqlite::vfs {

class SharedState final : public StateAccess {
 public:
  struct Leave {
    void operator()(GuestNode* node) const { node->connection_left(); }
  };
  using Presence = std::unique_ptr<GuestNode, Leave>;

  SharedState(Presence node, std::shared_ptr<GuestDatabase> database, int timeout_ms);

  void follow_host() override;
  void set_timeout(int timeout_ms) override { timeout_ms_ = timeout_ms; }
  ReadLeaseView read_lease() override;
  Status has_state() override;
  bool wait_timed_out(const Cancel& is_cancelled) override;
  Status availability() override;
  DatabaseView committed() override;
  Result<SharedPage> newest_page(uint32_t page_number) override;
  WritePredictor& write_predictor() override { return mapping().published().writable.write_predictor; }
  WriterLimit& writer_limit() override { return mapping().published().writable.writer_limit; }

  DatabaseView begin_read() override;
  bool begin_same_read(DatabaseView& shown) override;
  std::optional<DatabaseView> begin_read_again(const DatabaseView& shown) override;
  DatabaseView begin_write(Deadline deadline) override;
  std::optional<DatabaseView> begin_read_ahead(Deadline deadline) override;
  void end_read(DatabaseView& shown, bool comes_again) override;

  bool page_numbers(uint64_t from, uint64_t to, std::vector<uint32_t>& out) override;
  PageImage frame(uint64_t sequence) override;
  std::optional<PageImage> newest_frame(uint32_t page_number, uint64_t until) override;
  Status read_file(const DatabaseView& shown, uint32_t page_number, std::span<uint8_t> out) override;
  SharedPage cached_page(const DatabaseView&, uint32_t page_number) override {
    return mapping().cached_page(*slot_, page_number);
  }
  void suspect_disk() override {}  // the host reads its own spill files

  bool is_tip(const CommitMark& mark) override;
  Result<SharedPage> tip_page(uint32_t page_number) override;
  Database::Changes changes_since(const DatabaseView& shown, const PageSet& known) override;
  std::optional<DatabaseView> move_to_tip(const DatabaseView& tip) override;
  uint64_t wait_frame(uint64_t sequence, Deadline deadline, bool& is_lost) override;
  uint64_t fall_back() override;
  bool wait_committed(Deadline deadline) override;
  bool wait_drained(Deadline deadline) override;
  void begin_writing() override { slot_->writes = true; }
  std::optional<DatabaseView> committed_by(const CommitMark& mark) override;

 private:
  [[nodiscard]] Mapping& mapping() const { return *slot_.get_deleter().mapping; }
  [[nodiscard]] uint64_t valid() const {
    return mapping().published().valid_until(slot_->discards, slot_->committed);
  }
  [[nodiscard]] bool is_unchanged() const;
  Status ask_for_state();
  PublishedState newest_state();
  [[nodiscard]] DatabaseView view(const PublishedState& state, const CommitMark& mark) const;
  template <typename WantsTip>
  DatabaseView begin(WantsTip wants_tip);
  Result<SharedPage> page_at(CommitMark PublishedState::*mark, uint32_t page_number);

  const Presence node_;
  const std::shared_ptr<GuestDatabase> database_;
  int timeout_ms_;
  Mapping::Slot slot_;
  ReadAhead ahead_;
  FrameRun run_;
  uint32_t page_size_ = 0;
  // The state whose newest commit the last snapshot was; 0: it was none, or it was not served.
  uint64_t state_number_ = 0;
  bool has_state_ = false;
  std::optional<Status> said_of_state_;  // the last answer of a host, until `has_state_`
  Status unreadable_;                    // why the last snapshot could not be shown
};

}  // namespace dqlite::vfs
