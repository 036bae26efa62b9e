#include "extension/server/process/host_watcher.h"

#include <sys/resource.h>
#include <unistd.h>

#include <algorithm>
#include <exception>
#include <thread>

#include "codec/base/io/node_files.h"
#include "codec/base/io/node_names.h"
#include "codec/base/log/log_queue.h"
#include "codec/base/threads/memory_retry.h"
#include "codec/base/threads/thread.h"
#include "extension/node/health/node_condition.h"
#include "extension/node/start/backoff.h"
#include "extension/server/process/process_handlers.h"
#include "extension/server/sharing/guest_socket.h"
#include "vfs/options/environment.h"
#include "vfs/os/descriptor_cache.h"
#include "vfs/os/launcher.h"
#include "vfs/sqlite/adopter.h"
#include "vfs/sqlite/open_mark.h"

namespace dqlite::extension {
namespace {

// How often a guest renews its rank, and checks the lock, because a child of a dead host may keep a socket open.
constexpr std::chrono::seconds kWatchStep{1};
constexpr std::chrono::milliseconds kCatchUpStep{10};
// How often a new host checks whether the reads that it began as a guest have ended.
constexpr std::chrono::milliseconds kOpenReadStep{100};
constexpr std::chrono::seconds kYouth{2};
// The host answers an open by itself when the time is over. This is for a busy machine.
constexpr std::chrono::seconds kOpenMargin{1};
// The pause after a failed start doubles up to 2.5 s. The first ones are short, since the kernel may still be
// closing the last host's port [G31, G32].
constexpr std::chrono::milliseconds kFirstRetry{10};
constexpr int kMostDoublings = 8;
// How long a takeover with new parameters waits for a port, before it tries the stored parameters.
constexpr std::chrono::seconds kNewPortTimeout{1};

// True if `known` has all values that `asked` gives for the node.
bool has_values_of(const vfs::OpenParameters& known, const vfs::OpenParameters& asked) {
  const NodeValues given = given_values(asked);
  return given.empty() || std::ranges::includes(given_values(known), given);
}

}  // namespace

Status may_not_host(const std::string& directory) {
  return {Code::kBusy,
          "no process is running the node of " + directory +
              ", and this process does not start it (may_host=0); start the application or dqlite-run "
              "without that parameter"};
}

HostWatcher::HostWatcher(const std::string& directory, std::optional<vfs::HeldDescriptor> socket,
                         int timeout_ms, StartNode start_node)
    : paths_{directory, base::node_directory_in(directory)},
      start_node_(std::move(start_node)),
      dialer_(paths_, std::move(socket)),
      guest_(vfs::posix_files(), paths_, dialer_),
      timeout_ms_(timeout_ms),
      volunteer_presence_(paths_.node_directory),
      presence_(paths_.node_directory) {}

// --- opening ---

// A process that is refused does not become a guest: it must never run the node.
Status HostWatcher::attach(const vfs::OpenRequest& request, bool create) {
  bool has_host = true;
  may_host_ = request.parameters.values.boolean(parameter::kMayHost).value_or(true);
  Status opened = ask_host(request, create, open_deadline(request.parameters), [&] {
    has_host = dialer_.has_host();
    return !has_host;
  });
  if (!opened) return has_host ? opened : Status(Code::kUnknown, opened.message());
  first_generation_ = dialer_.peer();
  announce();
  base::start_thread("dqlite-watch", [this] { run(); }).detach();
  return Status::ok();
}

void HostWatcher::attach_former_host(LocalNode& node, HostWatcher* earlier) {
  const MutexLock lock(mutex_);
  host_ = settings_of(node.settings());
  first_generation_ = dialer_.peer();
  guest_.inherit_names(node.access());
  if (earlier != nullptr) {
    const MutexLock earlier_lock(earlier->mutex_);
    own_parameters_.join = earlier->own_parameters_.join;
    pending_ = earlier->pending_;
    backoff_ = earlier->backoff_;
    first_generation_ = earlier->first_generation_;
    serving_ = earlier->serving_.load();
  }
  accepted_.emplace_back();
  base::start_thread("dqlite-watch", [this] { run(); }).detach();
}

Result<vfs::OpenedNode> HostWatcher::open(const vfs::OpenRequest& request, bool create) {
  if (request.parameters.values.boolean(parameter::kMayHost) == false && may_host_.exchange(false))
    announce();
  const Deadline deadline = open_deadline(request.parameters);
  // The host checks each open of a database that is not mapped, because it may have been dropped.
  const bool is_known = request.path.name == vfs::kNodeOnly || guest_.has_mapped(request.path.name);
  // Only the host can restore or drop a file that was deleted or replaced.
  const bool needs_host =
      vfs::OpenMark::is_enabled(directory()) || base::inode_at(directory() + "/" + request.path.name) == 0;
  Status opened;
  if (!is_known || needs_host || !was_accepted(request) || needs_adoption(request.path.name)) {
    Backoff backoff;
    do {
      opened = ask_host(request, create, deadline, {});
    } while (opened.code() == Code::kUnknown && backoff.pause(deadline));
  }
  if (!opened) return opened;

  vfs::OpenedNode node{&guest_, request.parameters.timeout_ms.value_or(timeout_ms_)};
  const MutexLock lock(mutex_);
  if (host_.idle_ms != 0) node.idle_ms = static_cast<int>(host_.idle_ms);
  return node;
}

// The host's wait for a join may take a whole timeout.
Deadline HostWatcher::open_deadline(const vfs::OpenParameters& parameters) const {
  const std::chrono::milliseconds own(parameters.timeout_ms.value_or(timeout_ms_));
  const std::chrono::milliseconds join(parameters.join ? own.count() : 0);
  return Clock::now() + own + join + kOpenMargin;
}

// True if a file was put in the place of a database that this process knows to be empty.
bool HostWatcher::needs_adoption(const std::string& name) {
  if (vfs::bytes_to_adopt(vfs::posix_files(), paths_.directory + "/" + name) == 0) return false;
  const Result<vfs::DatabaseAccess> access = guest_.access(name, timeout_ms_);
  return !access || access->state->committed().mark.page_count == 0;
}

// An adoption may take longer than `deadline`, by a time for each byte, as long as the host answers other requests.
Status HostWatcher::ask_host(const vfs::OpenRequest& request, bool create, Deadline deadline,
                             const Cancel& is_cancelled) {
  const std::string path = directory() + "/" + request.path.name;
  const bool is_new = !was_accepted(request);
  if (is_new && request.parameters.archive) {
    if (const Result<NodeValues> stored = read_stored_values(directory()))
      DQLITE_TRY(check_other_archive(request.parameters, *stored));
  }

  const uint64_t generation = dialer_.peer();
  // A first open with join= may see the file arrive from the cluster.
  const bool may_arrive = request.parameters.join && (is_new || !guest_.knows(request.path.name));
  const bool is_deleted = !may_arrive && base::inode_at(path) == 0;
  const uint64_t bytes = vfs::bytes_to_adopt(vfs::posix_files(), path);
  const Deadline limit = deadline + static_cast<int64_t>(bytes) * guest_.timings().reply_per_byte;
  const Result<HostSettings> host = open_at_host(guest_, request, create, limit, [&] {
    if (is_cancelled()) return true;
    if (Clock::now() < deadline) return false;
    deadline = Clock::now() + kOpenMargin;
    return guest_.wait({codec::sharing::Wait::kCaughtUp}, Clock::now()).status().code() == Code::kTimeout;
  });
  DQLITE_TRY(host);
  if (!host->warning.empty()) vfs::report_warning_to_launcher(host->warning);
  if (is_deleted && host->was_never_recreated == 0 && !vfs::OpenMark::is_enabled(directory())) {
    const Result<vfs::FileInfo> file = vfs::posix_files().path_info(path);
    if (file && file->size_bytes != 0)
      vfs::report_warning_to_launcher(vfs::restored_warning(path, request.path.name));
  }

  {
    const MutexLock lock(mutex_);
    host_ = *host;
    if (!is_new) return Status::ok();
    note_accepted(request.parameters);
  }

  // After a failure, the watching thread repeats the report.
  informed_generation_ = report_differences(Clock::now() + kOpenMargin).is_ok() ? generation : 0;
  return Status::ok();
}

void HostWatcher::note_accepted(const vfs::OpenParameters& parameters) {
  if (accepted_.empty()) {
    pending_.note_first_open(parameters);
    own_parameters_.timeout_ms = parameters.timeout_ms;
    if (const std::optional<int> idle_ms = parameters.values.amount(parameter::kIdle))
      own_parameters_.values.set(parameter::kIdle, *idle_ms);
  } else {
    pending_.note_later_open(parameters);
  }
  accepted_.push_back(parameters);

  if (parameters.join) own_parameters_.join = parameters.join;
  // The directory remembers this choice only if the host was started with it.
  if (parameters.tls == "") own_parameters_.tls = parameters.tls;
}

// Returns the values of the node. They come from its directory, so the version of the host does not matter.
Result<NodeValues> HostWatcher::compare_with_node() {
  DQLITE_TRY_VALUE(NodeValues stored, read_stored_values(directory()));

  const MutexLock lock(mutex_);
  NodeValues running =
      running_values(std::move(stored), static_cast<int>(host_.clients), host_.plaintext != 0);
  pending_.forget_equal(running);
  return running;
}

Status HostWatcher::report_differences(Deadline deadline) {
  // The values of a launcher's helper are not the user's, or else the program reports them.
  if (vfs::environment_variables().contains(codec::kLauncherHelperSetting)) return Status::ok();

  // A process that cannot read the directory cannot take over either.
  const Result<NodeValues> running = compare_with_node();
  if (!running) return running.status().code() == Code::kFull ? running.status() : Status::ok();

  std::string warnings;
  {
    const MutexLock lock(mutex_);
    warnings = pending_.warnings(*running, may_host_);
  }
  if (warnings.empty()) return Status::ok();
  return report_to_host(guest_, warnings, deadline, [this] { return has_lost_host(); }).status();
}

bool HostWatcher::was_accepted(const vfs::OpenRequest& request) {
  const vfs::OpenParameters& asked = request.parameters;
  const MutexLock lock(mutex_);
  return std::ranges::any_of(accepted_, [&](const vfs::OpenParameters& known) {
    return (!asked.listen || asked.listen == known.listen) && (!asked.join || asked.join == known.join) &&
           (!asked.tls || asked.tls == known.tls) &&
           (asked.parameter_error.empty() || asked.parameter_error == known.parameter_error) &&
           has_values_of(known, asked);
  });
}

// --- taking over ---

uint64_t HostWatcher::host_changes() {
  return std::max(dialer_.peer(), first_generation_) - first_generation_;
}

Status HostWatcher::may_host() const {
  if (!may_host_) return may_not_host(directory());
  return dialer_.check_confinement();
}

bool HostWatcher::exit_stops_node() const {
  if (is_stopped_) return false;
  if (is_starting_ || own_node_ != nullptr) return true;
  // The exit of process 1 kills its container, whose other processes may host, too.
  if (::getpid() == 1) return may_host().is_ok() || dialer_.may_share_pids_with_host();
  if (!may_host()) return false;

  // Without a host, this process may be the only one that can start the node again.
  return serving_ > 0 || is_volunteer_ || !dialer_.has_host();
}

bool HostWatcher::has_host_in_group() const {
  const pid_t host = host_pid();
  return !is_stopped_ && may_host_ && host > 0 && ::getpgid(host) == ::getpgrp();
}

void HostWatcher::set_serving(bool is_serving) {
  serving_ += is_serving ? 1 : -1;
  announce();
}

Rank HostWatcher::announce() {
  const MutexLock lock(mutex_);
  Rank rank = Clock::now() < attached_at_ + kYouth ? Rank::kYoung : Rank::kOrdinary;
  if (::getpriority(PRIO_PROCESS, static_cast<id_t>(::getpid())) > 0) rank = Rank::kNice;
  if (serving_ > 0) rank = Rank::kServing;
  if (backoff_.is_pausing(Clock::now())) rank = Rank::kNice;
  if (is_volunteer_) rank = Rank::kServing;
  if (!may_host() || !fault().empty()) rank = Rank::kUnable;
  if (is_leaving_ || own_node_ != nullptr) rank = Rank::kAbsent;
  presence_.announce(rank);
  return rank;
}

void HostWatcher::run() {
  base::have_thread_data();
  while (!is_stopped_) {
    try {
      if (guest_.successor() == nullptr) {
        LocalNode* node = own_node_;
        node == nullptr ? watch() : move_in(*node);
        continue;
      }
      if (own_node_.load()->shutdown().has_begun() || guest_.free_old_generations()) break;
      std::this_thread::sleep_for(kOpenReadStep);
    } catch (const std::exception&) {
      // Memory has run out, and may be there again later.
      is_starting_ = false;
      std::this_thread::sleep_for(kWatchStep);
    }
  }
  has_thread_ended_ = true;
}

void HostWatcher::watch() {
  uint64_t generation = dialer_.peer();
  for (Backoff backoff; !is_stopped_;) {
    if (generation != dialer_.peer()) {
      generation = dialer_.peer();
      backoff = {};
      free_since_.reset();
      next_attempt_ = {};
      failures_ = 0;
      dialer_.set_fault("");
    }
    consider_volunteering();
    vfs::DescriptorCache::of_process().close_idle(Clock::now());
    if (is_next(announce())) take_over();
    if (own_node_ != nullptr) return;
    greet_new_host();
    if (guest_.watch_host(Clock::now() + kWatchStep)) continue;

    informed_generation_ = 0;  // the warnings of this process end with its links, even if the host stays
    backoff.pause(Deadline::max());
  }
}

// The warnings of the previous host have ended with it, and the new one may have other parameters.
void HostWatcher::greet_new_host() {
  const uint64_t generation = dialer_.peer();
  if (generation == informed_generation_ || is_leaving_ || !guest_.watch_host(Clock::now())) return;

  const Deadline deadline = Clock::now() + kWatchStep;
  const Result<HostSettings> host = report_to_host(guest_, "", deadline, [this] { return has_lost_host(); });
  if (!host) return;
  {
    const MutexLock lock(mutex_);
    host_ = *host;
  }
  if (report_differences(deadline).is_ok()) informed_generation_ = generation;
}

// A volunteer keeps its rank until another process has the lock, so the announcement is read before the lock.
void HostWatcher::consider_volunteering() {
  const ResignationCause cause = announced_resignation(paths_.node_directory);
  if (cause == ResignationCause::kNone && !is_volunteer_) return;
  if (!dialer_.has_host()) return;
  bool is_willing = false;
  std::string listen;
  {
    const MutexLock lock(mutex_);
    is_willing = may_host().is_ok() && !is_leaving_ && backoff_.allows(cause, Clock::now());
    listen = host_.listen;
  }
  is_volunteer_ =
      is_willing && (is_volunteer_ ? cause != ResignationCause::kNone : might_do_better(cause, listen));
  announce();
  volunteer_presence_.announce_volunteer(is_volunteer_);
}

bool HostWatcher::is_next(Rank rank) {
  const Deadline now = Clock::now();
  if (now < next_attempt_ || dialer_.has_host()) return false;
  if (rank == Rank::kAbsent) return is_left_to_this_process();
  if (!free_since_) free_since_ = now;
  if (const Status allowed = may_host(); !allowed) {
    // A fault lasts until the next host starts, but a missing permission may be given sooner. The dialer reports that itself.
    if (allowed.code() != Code::kRefused && now >= *free_since_ + kHoldBack)
      dialer_.set_fault(allowed.message());
    return false;
  }
  return now >= *free_since_ + kHoldBack || !has_guests(paths_.node_directory, rank);
}

void HostWatcher::take_over() {
  is_starting_ = true;
  const Result<NodeServer*> server = is_stopped_ ? nullptr : try_start();
  if (server) own_node_ = *server == nullptr ? nullptr : &(*server)->node();
  if (own_node_ != nullptr) {
    dialer_.set_fault("");
    base::queue_log("this process has taken over the node of " + directory(), base::Level::kInfo);
  } else if (!server) {
    next_attempt_ = Clock::now() + kFirstRetry * (1 << failures_);
    failures_ = std::min(failures_ + 1, kMostDoublings);
    std::string reason = "no process is running the node of " + directory() +
                         ", and this process cannot start it: " + server.status().message();
    if (reason != fault()) base::queue_log(reason);
    dialer_.set_fault(std::move(reason));
  }
  is_volunteer_ = false;
  volunteer_presence_.announce_volunteer(false);
  announce();
  const bool is_too_late = !is_starting_.exchange(false);
  if (is_too_late && server && *server != nullptr) (*server)->stop(Clock::now() + kExitTime);
}

Result<NodeServer*> HostWatcher::try_start() {
  DQLITE_TRY(dialer_.check_directory());
  try {
    return start_with_changes();
  } catch (const std::exception& error) {
    return Status(Code::kFull, std::string("cannot allocate memory or start a thread: ") + error.what());
  }
}

// The directory does not store these values. A shell must not begin to serve clients where the application said clients=0.
vfs::OpenParameters HostWatcher::unchanged_parameters() {
  vfs::OpenParameters parameters = own_parameters_;
  codec::ParameterValues& values = parameters.values;
  values.set(parameter::kClients, static_cast<int>(host_.clients));
  values.set(parameter::kPlaintext, host_.plaintext != 0 ? "1" : "0");
  if (!parameters.timeout_ms) parameters.timeout_ms = static_cast<int>(host_.timeout_ms);
  if (!values.amount(parameter::kIdle)) values.set(parameter::kIdle, static_cast<int>(host_.idle_ms));
  return parameters;
}

// A wrong new value must not leave the node without a host.
Result<NodeServer*> HostWatcher::start_with_changes() {
  const Result<NodeValues> running = compare_with_node();
  if (running.status().code() == Code::kFull) return running.status();

  vfs::OpenParameters unchanged;
  PendingParameters pending;
  {
    const MutexLock lock(mutex_);
    unchanged = unchanged_parameters();
    pending = pending_;
  }
  // The start reports or repairs files that cannot be read.
  if (!running) return start_node_(unchanged);

  const vfs::OpenParameters changed = pending.with_changes(unchanged, *running);
  Result<NodeServer*> server = start_node_(changed);
  if (server || pending.changes(*running).empty()) return server;

  // The kernel may still be closing the last host's port, which is no fault of the new values.
  const Deadline deadline = Clock::now() + kNewPortTimeout;
  for (Backoff backoff; server.status().code() == Code::kBusy && !is_stopped_ && backoff.pause(deadline);)
    server = start_node_(changed);
  if (server) return server;

  return start_node_(pending.without_changes(unchanged, *running, server.status()));
}

// One step on the way from the shared memory to the own node.
void HostWatcher::move_in(LocalNode& node) {
  if (!node.consensus().is_caught_up()) {
    const Deadline step = Clock::now() + kCatchUpStep;
    if (!guest_.watch_host(step)) std::this_thread::sleep_until(step);
    return;
  }
  guest_.renew_mappings(timeout_ms_);
  const MutexLock lock(mutex_);
  host_ = settings_of(node.settings());
  pending_.forget_equal(node.settings().values);
  if (own_node_ == &node) guest_.supersede(node.access());
}

// --- resigning ---

bool HostWatcher::cancel_take_over() {
  const MutexLock lock(mutex_);
  if (guest_.successor() != nullptr) return false;
  own_node_ = nullptr;
  return true;
}

void HostWatcher::note_resignation(ResignationCause cause) {
  {
    const MutexLock lock(mutex_);
    backoff_.note_resignation(cause, Clock::now());
  }
  announce();
}

ResignationBackoff HostWatcher::backoff() {
  const MutexLock lock(mutex_);
  return backoff_;
}

// --- leaving ---

// A guest removes itself from the list and then connects; a host closes its listener and its links, and then reads
// the list. So one of them knows that it is the last.
bool HostWatcher::is_left_to_this_process() {
  const std::string& where = paths_.node_directory;
  return may_host().is_ok() && !guest_.is_in_touch() && dialer_.check_directory() &&
         !has_guests(where, Rank::kUnable) && GuestListener::exists(where) &&
         GuestListener::connect_to_host(where).status().code() == Code::kBusy;
}

void HostWatcher::leave(Deadline deadline) {
  if (is_leaving_.exchange(true)) return;
  announce();
  Backoff backoff;
  while (own_node_ == nullptr && fault().empty() && is_left_to_this_process() && backoff.pause(deadline)) {
  }
  // A node without others catches up as fast as its disk allows. Only then has it all rows for the file.
  if (LocalNode* node = own_node_; node != nullptr && is_only_member(node->consensus().status()))
    (void)node->consensus().wait_caught_up(deadline);
  is_stopped_ = true;
  while (is_starting_ && backoff.pause(deadline)) {
  }
  is_starting_ = false;  // a node that starts after this is stopped by the watching thread
  guest_.stop();
}

}  // namespace dqlite::extension
