#include "tests/sim/sim_host.h"

#include "raft/log/segment.h"
#include "tests/sim/sim_process.h"

namespace dqlite::raft::sim {

namespace {

constexpr char kDirectory[] = "n";
constexpr Micros kOpening = 10 * kMillisecond;  // until a process that takes over has opened the node

// Returns the time of a host's boot clock at the start of the simulation. No two are equal.
Deadline first_boot_time(int host) {
  return Deadline(std::chrono::hours(host));
}

LogOptions log_options(const NodeOptions& options, const ClusterId& cluster) {
  LogOptions result;
  result.segment_bytes = options.segment_bytes;
  result.spare_segments = options.spare_segments;
  result.salt_seed = options.salt_seed;
  result.cluster_id_high = cluster.high;
  result.cluster_id_low = cluster.low;
  return result;
}

}  // namespace

SimHost::SimHost(World& the_world, int number, uint64_t seed, const NodeOptions& the_options)
    : world(the_world), random(seed), options(the_options), number_(number) {
  options.directory = kDirectory;
  options.spare_segments = 0;
  options.salt_seed = random.next() | 1;
  identity.instance = random.next() | 1;
  address = "h" + std::to_string(number) + ":1";
  (void)disk.make_directory(kDirectory);
  (void)disk.sync_directory(".");
}

SimHost::~SimHost() = default;

// --- becoming a member ---

// Does what raft/recovery/member_files.cc does for a founder, but without faults: the tests of that file cut it
// off at every call.
void SimHost::found(const ClusterId& cluster, bool adopted) {
  identity.cluster_id = cluster;
  Result<std::unique_ptr<Log>> log = Log::open(disk, kDirectory, log_options(options, cluster));
  Recovered recovered = (*log)->recovered();
  if (adopted) {
    storage.checkpoint.last = {1, 1};
    recovered.start = LogStart{{1, 1}, {}, 0};
    recovered.last_index = recovered.commit = 1;
    (void)(*log)->reset(recovered.start);
  }
  CoreOptions core_options;
  core_options.self = 1;
  Core core(core_options, recovered);
  (void)core.bootstrap(identity.instance, address);
  (void)(*log)->append(core.take().persist);
  identity.node_id = 1;
}

void SimHost::join(const std::string& target) {
  join_target = target;
}

// --- processes ---

bool SimHost::start() {
  ended_.clear();
  if (is_up() || is_lost_) return false;
  is_paused_ = is_stopping_ = disk_failed_ = false;
  deferred_.clear();
  if (!next_address_.empty()) address = std::exchange(next_address_, "");
  identity.boot_counter++;
  identity.boot_nonce = random.next();
  options.salt_seed = random.next() | 1;
  if (crash_start_at_ != 0) disk.crash_at(std::exchange(crash_start_at_, 0));
  world.trace.note(number_, "start", identity.boot_counter, identity.node_id);
  world.checker.started(identity.instance, plan.supported_level);
  if (options.roles.voters == 1) world.checker.allow_one_voter();
  const Status opened = judge_start(open_process());
  if (!opened) {
    ended_.push_back(std::move(process_));
    return false;
  }
  world.counters[Count::kRestarts]++;
  world.network.attach(address, *process_);
  process_->begin();
  return true;
}

Status SimHost::open_process() {
  process_ = std::make_unique<SimProcess>(*this);
  if (!is_member()) {
    process_->begin_joining();
    return Status::ok();
  }
  // The end of a repair may not have reached the disk. Then the marker is found again, and the repair ends at
  // once.
  const Result<bool> was_repairing = disk.exists(options.directory + "/repairing");
  if (was_repairing && *was_repairing) is_damaged_ = true;
  Result<MemberFiles> files =
      open_member_files(disk, options, identity, !peer_boots.empty(), process_->state_machine());
  if (!files) return files.status();
  if (Status judged = judge_damage(*files); !judged) return judged;
  if (end_before_loss_) judge_lost_file(*files);
  if (!files->log->recovery_note().empty()) world.counters[Count::kTailsCut]++;
  const HardState stored = files->log->hard_state();
  if (!is_restored_ && stored.term < world.checker.promised_term(identity.node_id))
    world.checker.fail("h" + std::to_string(number_) + " forgot the term it promised");
  process_->become_member(*files);
  return Status::ok();
}

Status SimHost::judge_damage(const MemberFiles& files) {
  if (files.damage.empty() && files.failed) return Status::ok();
  const std::string& message = files.damage.empty() ? files.failed.message() : files.damage;
  if (!is_damaged())
    world.checker.fail("h" + std::to_string(number_) + " takes a sound log for damaged: " + message);
  world.trace.note(number_, "damage");
  process_->state_machine().expect_replay();
  if (!std::exchange(is_found_, true)) world.counters[Count::kDamageFound]++;
  if (files.failed) return Status::ok();
  is_lost_ = !is_full_;  // with a full disk, it repairs itself when there is space
  return files.failed;
}

// A lost file never costs a term. Unless `lose_file` has allowed for it, it costs entries only with a suspended vote.
void SimHost::judge_lost_file(const MemberFiles& files) {
  const EntryId end = *std::exchange(end_before_loss_, std::nullopt);
  const std::string who = "h" + std::to_string(number_);
  if (files.log->hard_state().term < world.checker.promised_term(identity.node_id))
    world.checker.fail(who + " lost its term with a single file");
  if (!files.damage.empty()) return;
  is_damaged_ = false;
  if (files.log->last_index() >= end.index) {
    is_restored_ = false;
    world.counters[Count::kFilesLostWithoutHarm]++;
  } else if (!is_restored_) {
    world.checker.fail(who + " lost entry " + text(end) + " with a single file, and does not notice");
  }
}

void SimHost::note_vote_suspended() {
  if (!is_damaged_ && confirmed_to_ == 0)
    world.checker.fail("h" + std::to_string(number_) + " was never restored, and its vote is suspended");
  if (is_restored_ && !std::exchange(is_told_, true)) world.counters[Count::kRestoresDetected]++;
}

void SimHost::note_sound(Index committed) {
  if (committed >= confirmed_to_) is_restored_ = false;
  if (!std::exchange(is_found_, false)) return;
  is_damaged_ = false;
  world.counters[Count::kRepairs]++;
  world.trace.note(number_, "repaired");
}

Status SimHost::judge_start(const Status& status) {
  if (disk.is_off()) {
    world.counters[Count::kCrashesInRecovery]++;
    disk.power_loss(FaultDisk::Survival::kRandom, random.next());
    return {Code::kIo, "the power failed"};
  }
  disk.crash_at(0);
  if (status) return status;
  world.trace.line(number_, status.message());
  // The next process tries again: it waits for space.
  if (is_full_ && status.code() == Code::kFull) return status;
  if (is_damaged_ && (is_full_ || !end_before_loss_)) {
    is_lost_ = is_lost_ || !is_full_;
  } else {
    world.checker.fail("h" + std::to_string(number_) + " does not start: " + status.message());
  }
  return status;
}

void SimHost::end(End how, bool in_the_middle) {
  if (!is_up()) return;
  if (in_the_middle) {
    disk.crash_at(1 + random.below(12));
    world.counters[Count::kCrashesInTheMiddle]++;
    while (!disk.is_off() && process_->work_now()) {
    }
  }
  world.trace.note(number_, "end", static_cast<uint64_t>(how), in_the_middle ? 1 : 0);
  if (how == End::kKill && !disk.is_off()) {
    world.counters[Count::kKills]++;
    disk.kill();
  } else {
    world.counters[Count::kPowerLosses]++;
    const auto survival = static_cast<FaultDisk::Survival>(random.below(3));
    disk.power_loss(survival, random.next());
  }
  world.freshness.note_lease(number_, 0, 0);
  world.unchanged.note_lease(number_, 0, 0);
  world.network.detach(*process_, is_stopping_ && how == End::kKill);
  if (std::exchange(has_successor_, false)) world.timeline.after(kOpening, [this] { start(); });
  ended_.push_back(std::move(process_));
  is_paused_ = is_stopping_ = false;
}

void SimHost::stop_in_order() {
  if (!is_running() || is_stopping_) return;
  is_stopping_ = true;
  process_->stop_in_order();
}

void SimHost::replace_process(bool in_order) {
  if (!is_running() || is_stopping_) return;
  world.counters[Count::kProcessesReplaced]++;
  has_successor_ = is_stopping_ = true;
  if (!in_order) return end(End::kKill, false);
  process_->shut_down();
}

void SimHost::change_version(uint32_t supported_level) {
  if (supported_level == plan.supported_level || supported_level < directory_level) return;
  end(End::kKill, false);
  world.counters[supported_level > plan.supported_level ? Count::kUpgrades : Count::kDowngrades]++;
  plan.supported_level = supported_level;
}

void SimHost::resume() {
  if (!std::exchange(is_paused_, false)) return;
  for (auto& [generation, event] : std::exchange(deferred_, {})) schedule(0, generation, std::move(event));
}

void SimHost::schedule(Micros delay, uint64_t generation, std::function<void()> event) {
  world.timeline.after(delay, [this, generation, happens = std::move(event)] { run(generation, happens); });
}

void SimHost::run(uint64_t generation, const std::function<void()>& event) {
  if (!is_up() || process_->generation() != generation) return;
  if (is_paused_) {
    deferred_.emplace_back(generation, event);
    return;
  }
  event();
  if (is_up() && disk.is_off()) end(End::kPowerLoss, false);
  if (is_up()) process_->reads().advance();
}

// True if this host gave the node a reason to fail. On a full disk a log may find no segment to begin behind
// a snapshot, and the state is replaced by then, so there is no way back.
bool SimHost::may_be_poisoned(const Status& reason) const {
  if (reason.message().contains("internal check failed")) return false;

  const bool has_no_way_back =
      is_full_ && reason.message().find("installing a snapshot") != std::string::npos;
  return has_no_way_back || disk_failed_ || is_damaged_ || is_stopping_ || disk.is_off();
}

// --- speed ---

Micros SimHost::latency(Micros usual) {
  const Micros drawn = random.below(2 * usual + 1);
  return random.below(100) == 0 ? 10 * drawn : drawn;
}

Micros SimHost::disk_latency() {
  const Micros now = world.timeline.now();
  return latency(plan.disk) + slowness_.disk + (disk_hangs_until_ > now ? disk_hangs_until_ - now : 0);
}

Deadline SimHost::boot_time() const {
  const Micros passed = world.timeline.now() + world.suspended;
  return first_boot_time(number_) + std::chrono::microseconds(passed * plan.boot_clock_per_thousand / 1000);
}

Micros SimHost::true_time_of(Deadline boot_time) const {
  if (boot_time == Deadline::max()) return UINT64_MAX;
  if (boot_time < first_boot_time(number_)) return 0;

  const Micros passed = micros_of(boot_time - first_boot_time(number_)) * 1000 / plan.boot_clock_per_thousand;
  return passed - std::min(passed, world.suspended);
}

void SimHost::hang_disk(Micros duration) {
  disk_hangs_until_ = world.timeline.now() + duration;
}

void SimHost::slow_down(const Slowness& slowness) {
  slowness_ = slowness;
  world.network.delay_host(number_, slowness.link);
  repeat_pause(++slowdowns_);
}

void SimHost::repeat_pause(uint64_t slowdown) {
  if (slowdown != slowdowns_ || slowness_.pause == 0) return;

  pause();
  world.timeline.after(slowness_.pause, [this] { resume(); });
  world.timeline.after(slowness_.pause_period, [this, slowdown] { repeat_pause(slowdown); });
}

// --- faults ---

// Flips a bit in a segment with two younger ones behind it. Their batches can only have been written after it
// was synced, so recovery must not take the damage for a torn tail.
bool SimHost::flip_bit() {
  std::vector<std::pair<uint64_t, std::string>> segments;
  for (const std::string& path : disk.files()) {
    const auto name = parse_segment_name(path.substr(path.rfind('/') + 1));
    if (name) segments.emplace_back(name->sequence, path);
  }
  if (segments.size() < 3) return false;
  std::sort(segments.begin(), segments.end());
  const std::string& path = segments[random.below(segments.size() - 2)].second;
  const uint64_t size = disk.content(path).size();
  if (size == 0) return false;
  const uint64_t offset = random.below(size);
  world.trace.note(number_, "flip", offset);
  disk.flip_bit(path, offset, static_cast<int>(random.below(8)));
  is_damaged_ = true;
  return true;
}

bool SimHost::may_lose_file() const {
  return is_running() && process_->member() != nullptr && !process_->is_poisoned() && !is_stopping_ &&
         !disk_failed_;
}

void SimHost::lose_file(const std::string& path, FileLoss loss) {
  const uint64_t size = disk.content(path).size();
  if (size == 0 || (loss == FileLoss::kReverted && !*snapshot_->disk->exists(path))) return;
  const Log& log = process_->log();
  end_before_loss_ = {log.last_index(), log.term_at(log.last_index())};
  is_damaged_ = true;
  if (loss == FileLoss::kReverted || loss == FileLoss::kFlipped) {
    confirmed_to_ = std::max<Index>(log.last_index(), 1);
    is_restored_ = true;
  }
  end(End::kKill, false);
  disk.power_loss(FaultDisk::Survival::kEverything);  // so that no pending write undoes the loss
  world.trace.note(number_, "lost file", static_cast<uint64_t>(loss));
  world.trace.line(number_, path);
  world.counters[Count::kFilesLost]++;
  if (loss == FileLoss::kDeleted) return disk.drop_file(path);
  if (loss == FileLoss::kFlipped) return disk.flip_bit(path, random.below(size));
  if (loss == FileLoss::kUnreadable) return disk.fail_reads(path, 0, size);
  disk.resize(path, 0);
  if (loss == FileLoss::kReverted) disk.put(path, 0, snapshot_->disk->content(path));
}

void SimHost::take_snapshot() {
  snapshot_ = Snapshot{disk.clone(), identity, address, peer_boots, storage, directory_level};
}

bool SimHost::may_be_restored() const {
  return snapshot_ && snapshot_->identity.node_id != 0 && snapshot_->address == address && is_running() &&
         !is_stopping_;
}

// Any part of what was not synced when the copy was made may be missing in it.
void SimHost::restore() {
  confirmed_to_ = process_->core().durable_index();
  end(End::kKill, false);
  world.trace.note(number_, "restored");
  world.counters[Count::kRestores]++;
  disk.go_back_to(*snapshot_->disk);
  const uint64_t loss_seed = random.next();
  disk.power_loss(static_cast<FaultDisk::Survival>(random.below(3)), loss_seed);
  identity = snapshot_->identity;
  peer_boots = snapshot_->peer_boots;
  storage = snapshot_->storage;
  directory_level = snapshot_->directory_level;
  plan.supported_level = std::max(plan.supported_level, directory_level);
  is_restored_ = true;
  is_told_ = false;
}

void SimHost::fail_disk_at(uint64_t call) {
  disk_failed_ = true;
  disk.fail_call(call, Code::kIo);
}

void SimHost::fill_disk() {
  is_full_ = true;
  disk.set_space(disk.used() + random.below(options.segment_bytes));
}

void SimHost::empty_disk() {
  is_full_ = false;
  disk.set_space(UINT64_MAX);
}

void SimHost::prove_durable(const Log& log) {
  const std::unique_ptr<FaultDisk> copy = disk.clone();
  copy->power_loss(FaultDisk::Survival::kNothing);
  copy->set_space(UINT64_MAX);
  const Result<std::unique_ptr<Log>> opened =
      Log::open(*copy, kDirectory, log_options(options, identity.cluster_id));
  const std::string who = "h" + std::to_string(number_);
  world.counters[Count::kDurabilityProofs]++;
  if (!opened) return world.checker.fail(who + " would not start now: " + opened.status().message());
  if ((*opened)->last_index() != log.last_index() || (*opened)->hard_state() != log.hard_state() ||
      (*opened)->term_at(log.last_index()) != log.term_at(log.last_index())) {
    world.checker.fail(who + " believes more durable than is: entry " + std::to_string(log.last_index()) +
                       ", on disk " + std::to_string((*opened)->last_index()));
  }
}

}  // namespace dqlite::raft::sim
