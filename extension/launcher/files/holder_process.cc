#include "extension/launcher/files/holder_process.h"

#include <fcntl.h>
#include <poll.h>
#include <unistd.h>

#include <algorithm>
#include <array>

#include "codec/base/large_blocks.h"
#include "codec/fields.h"
#include "extension/launcher/files/barrier_server.h"
#include "extension/launcher/files/mapped_files.h"
#include "extension/launcher/files/recorder.h"
#include "extension/launcher/messages.h"
#include "extension/launcher/supervisor/process_setup.h"

namespace dqlite::launcher::files {
namespace {

using std::chrono::milliseconds;

// Changes that nobody waits for are gathered for this long.
constexpr milliseconds kFlushDelay{50};
// A flush of files that keep changing is interrupted after this time, to accept further requests.
constexpr milliseconds kFlushSlice{500};
// A request fails if a temporary obstacle lasts this long.
constexpr std::chrono::seconds kBarrierTimeout{10};
// A problem that no request meets is reported after this time.
constexpr std::chrono::seconds kProblemDelay{2};
constexpr std::chrono::seconds kCheckInterval{1};
constexpr std::chrono::seconds kMappingsInterval{10};
constexpr size_t kMaxNamedPaths = 3;

bool is_temporary(const Status& failure) {
  return failure.code() == Code::kBusy || failure.code() == Code::kTimeout;
}

class Holder {
 public:
  Holder(const FilesTask& task, int supervisor, Session& session, StoreWriter& writer, ChangeWatch& watch,
         BarrierServer& barrier)
      : supervisor_(supervisor),
        session_(session),
        writer_(writer),
        watch_(watch),
        barrier_(barrier),
        recorder_(session.tree(), session.store(), writer, watch, session.applied()),
        status_(task) {}

  Status prepare(bool has_stored_state) {
    DQLITE_TRY(has_stored_state ? recorder_.begin() : recorder_.begin_with_own_files());
    DQLITE_TRY(flush_with_retries());
    session_.forget_choice();
    return Status::ok();
  }

  // Returns when the program has ended, or must end.
  Status run() {
    for (;;) {
      barrier_.set_state(recorder_.has_changes() ? base::BarrierState::kBusy : base::BarrierState::kIdle);
      std::array<pollfd, 4> watched{pollfd{supervisor_, POLLIN, 0}, pollfd{watch_.descriptor(), POLLIN, 0},
                                    pollfd{barrier_.descriptor(), POLLIN, 0},
                                    pollfd{mounts_.get(), POLLPRI, 0}};
      ::poll(watched.data(), watched.size(), static_cast<int>(wait_time().count()));
      if (watched[0].revents != 0) return finish();

      if (watched[1].revents != 0 || watched[3].revents != 0) barrier_.set_state(base::BarrierState::kBusy);
      if (watched[3].revents != 0) DQLITE_TRY(watch_.check_mounts());
      if (watched[1].revents != 0) recorder_.notice_changes();
      if (watched[2].revents != 0) barrier_.accept_requests();

      Status outcome = step();
      if (outcome.code() == Code::kPoisoned) return outcome;
    }
  }

 private:
  [[nodiscard]] milliseconds wait_time() const {
    Deadline next = std::min(check_at_, flush_at_);
    if (flush_at_ == Deadline::max() && has_background_work_) next = Clock::now();
    return std::max(std::chrono::ceil<milliseconds>(next - Clock::now()), milliseconds(0));
  }

  Status step() {
    const Deadline now = Clock::now();
    if (recorder_.has_changes() && flush_at_ == Deadline::max()) flush_at_ = now + kFlushDelay;
    if (now >= check_at_) DQLITE_TRY(check(now));
    if (now >= flush_at_ || barrier_.has_requests()) return flush();
    if (!has_background_work_) return Status::ok();

    // A failure is not reported here, because the flush meets it too if it matters.
    if (!recorder_.has_changes()) barrier_.set_state(base::BarrierState::kIdle);
    const Result<bool> has_more = recorder_.do_background_work();
    has_background_work_ = has_more.is_ok() && *has_more;
    return has_more.status();
  }

  Status flush() {
    barrier_.set_state(base::BarrierState::kBusy);
    const Deadline began = Clock::now();
    Status outcome = recorder_.flush(began + kFlushSlice);
    const Deadline now = Clock::now();
    has_background_work_ = true;

    const bool may_pass = is_temporary(outcome);
    if (!outcome.is_ok()) failing_since_ = std::min(failing_since_, began);
    if (outcome.is_ok()) failing_since_ = Deadline::max();
    set_problem(outcome.is_ok() || (may_pass && now < failing_since_ + kProblemDelay) ? ""
                                                                                      : outcome.message());

    barrier_.answer(outcome, may_pass ? now - kBarrierTimeout : Deadline::max());
    flush_at_ = recorder_.has_changes() ? now + (outcome.is_ok() || may_pass ? kFlushDelay : kCheckInterval)
                                        : Deadline::max();
    return outcome;
  }

  Status flush_with_retries() {
    for (const Deadline deadline = Clock::now() + kBarrierTimeout;; ::poll(nullptr, 0, kFlushDelay.count())) {
      Status outcome = recorder_.flush(deadline);
      if (!is_temporary(outcome) || Clock::now() >= deadline) return outcome;
    }
  }

  Status finish() {
    barrier_.set_state(base::BarrierState::kBusy);
    recorder_.close_files();
    DQLITE_TRY(flush_with_retries().in("the last changes of the files are not stored"));

    barrier_.set_state(base::BarrierState::kFinished);
    barrier_.accept_requests();
    barrier_.answer(Status::ok());
    return Status::ok();
  }

  void set_problem(const std::string& problem) {
    if (std::exchange(problem_, problem) == problem) return;

    print_problem(problem.empty() ? LOG_INFO : LOG_WARNING,
                  problem.empty() ? "the files are stored again"
                                  : "warning: COMMITs and answers are blocked: " + problem);
    check_at_ = Clock::now();
  }

  // Called about once a second.
  Status check(Deadline now) {
    check_at_ = now + kCheckInterval;
    session_.forget_choice();  // so that it cannot apply to later options
    base::trim_heap();         // because the heap keeps the size of the largest batch
    if (now >= mappings_at_) {
      mappings_at_ = now + kMappingsInterval;
      mapped_ = mapped_files(session_.tree(), ::getppid());
    }
    if (std::exchange(overflows_, watch_.overflows()) != watch_.overflows())
      print_problem(
          LOG_WARNING,
          "warning: the queue of inotify has overflowed, so all files are read again; raise the sysctl fs.inotify.max_queued_events");

    status_.set_head(writer_.head());
    status_.set_behind(failing_since_ != Deadline::max());
    status_.set_problem(problem_);
    status_.set_notice(notice());
    status_.save();

    DQLITE_TRY(session_.tree().check_in_place());
    const Status unchanged = writer_.check_unchanged();
    return unchanged.code() == Code::kPoisoned ? unchanged : Status::ok();
  }

  [[nodiscard]] std::string notice() const {
    std::set<std::string> paths = mapped_;
    for (std::string& path : recorder_.delayed_paths()) paths.insert(std::move(path));
    if (paths.empty()) return "";

    std::string text = "changes of large open, mapped or hard-linked files may not be stored yet:";
    size_t count = 0;
    for (const std::string& path : paths) {
      if (count++ == kMaxNamedPaths)
        return text + " and " + std::to_string(paths.size() - kMaxNamedPaths) + " more";
      text += (count == 1 ? " " : ", ") + path;
    }
    return text;
  }

  const int supervisor_;
  Session& session_;
  StoreWriter& writer_;
  ChangeWatch& watch_;
  BarrierServer& barrier_;
  Recorder recorder_;
  StatusFile status_;
  const Descriptor mounts_{::open("/proc/self/mounts", O_RDONLY | O_CLOEXEC)};

  Deadline flush_at_ = Deadline::max();
  Deadline check_at_{};
  Deadline mappings_at_{};
  Deadline failing_since_ = Deadline::max();
  bool has_background_work_ = true;
  std::string problem_;
  std::set<std::string> mapped_;
  size_t overflows_ = 0;
};

Status hold_files(const FilesTask& task, const codec::Fence& fence, int supervisor) {
  DQLITE_TRY(load_extension_for_files(task, fence));
  DQLITE_TRY_VALUE(const std::unique_ptr<Session> session, Session::open(task));
  DQLITE_TRY_VALUE(const std::optional<Head> head, session->store().head());

  const bool has_stored_state = head && session->check_selection(*head).is_ok();
  if (head && !has_stored_state) DQLITE_TRY(session->check_replacement(*head));
  if (has_stored_state) DQLITE_TRY(session->update_files(Comparison::kAll));
  if (!has_stored_state) print_problem(LOG_INFO, "storing the files of this machine in the cluster");

  DQLITE_TRY_VALUE(StoreWriter writer, StoreWriter::open(session->store(), task.selection.text()));
  DQLITE_TRY_VALUE(ChangeWatch watch, ChangeWatch::open(session->tree()));
  DQLITE_TRY_VALUE(BarrierServer barrier,
                   BarrierServer::open(task.state_path(".socket"), watch.descriptor()));
  Holder holder(task, supervisor, *session, writer, watch, barrier);
  DQLITE_TRY(holder.prepare(has_stored_state));

  send_packet(supervisor, write_fields(FilesReport{true}));
  Status outcome = holder.run();
  if (!outcome.is_ok()) barrier.set_state(base::BarrierState::kBusy);
  return outcome;
}

}  // namespace

void run_holder_process(const FilesTask& task, const codec::Fence& fence, int supervisor) {
  const Status outcome = hold_files(task, fence, supervisor);
  if (!outcome.is_ok()) send_packet(supervisor, write_fields(FilesReport{false, outcome.message()}));
  ::_exit(outcome.is_ok() ? 0 : 1);
}

}  // namespace dqlite::launcher::files
