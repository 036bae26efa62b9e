#include "tests/sim/sim_process.h"

#include <algorithm>

#include "codec/base/clock.h"

namespace dqlite::raft::sim {

namespace {

// Number of writes to the log of which one, at random, is proved on a copy of the disk.
constexpr uint64_t kProofInterval = 150;

std::string describe(const Message& message) {
  std::string text = "to " + std::to_string(message.to) + " term " + std::to_string(message.term);
  if (const auto* request = std::get_if<VoteRequest>(&message.body)) {
    text += request->pre_vote ? " may I campaign?" : " vote for me";
    text += " last " + std::to_string(request->last.index) + "/" + std::to_string(request->last.term);
  } else if (const auto* response = std::get_if<VoteResponse>(&message.body)) {
    text += response->granted ? " yes" : " no";
  } else if (const auto* append = std::get_if<AppendRequest>(&message.body)) {
    text += " behind " + std::to_string(append->previous.index) + "/" +
            std::to_string(append->previous.term) + " entries " + std::to_string(append->entries.size()) +
            " commit " + std::to_string(append->commit);
  } else if (const auto* answer = std::get_if<AppendResponse>(&message.body)) {
    text += answer->rejected ? " rejected " : " match ";
    text += std::to_string(answer->match) + " last " + std::to_string(answer->last);
  } else if (const auto* chunk = std::get_if<SnapshotChunk>(&message.body)) {
    text += " snapshot " + std::to_string(chunk->last.index) + " from " + std::to_string(chunk->offset) +
            " of " + std::to_string(chunk->total);
  } else if (const auto* ack = std::get_if<SnapshotAck>(&message.body)) {
    text += ack->installed ? " installed"
            : ack->failed  ? " failed"
                           : " stored " + std::to_string(ack->next_offset);
  } else if (const auto* stored = std::get_if<LeaderStored>(&message.body)) {
    text += " leader stored " + std::to_string(stored->index);
  } else if (const auto* report = std::get_if<LeaseReport>(&message.body)) {
    text += " report " + std::to_string(report->sequence) + " applied " + std::to_string(report->applied) +
            (report->holds ? " holds" : "") + (report->needs_reply ? " asks" : "");
  } else if (const auto* reply = std::get_if<LeaseReply>(&message.body)) {
    text += " reply " + std::to_string(reply->sequence) + " verdict " +
            std::to_string(static_cast<int>(reply->verdict)) + " index " + std::to_string(reply->index) +
            " released " + std::to_string(reply->released) + (reply->confirms_writes ? " confirms" : "");
  } else {
    text += " something else";
  }
  return text;
}

}  // namespace

SimProcess::SimProcess(SimHost& host)
    : host_(host),
      generation_(host.world.next_generation++),
      state_machine_(
          host.storage, host.world.checker, host.random, host.plan.snapshot_bytes,
          {[this](const Entry& entry, ProposalId own) { handle_applied(entry, own); },
           [this](uint64_t write, Index index) { handle_own_outcome(write, Result<Index>(index)); },
           [this](uint64_t write, const Status& reason) { handle_own_outcome(write, Result<Index>(reason)); },
           [this] {
             host_.world.counters[Count::kSnapshotsInstalled]++;
             check_directory_level(state_machine_.state().feature_level);
             database_.installed();
           },
           [this] { handle_leadership(); },
           [this] {
             host_.world.counters[Count::kErasureCheckpoints]++;
             schedule(host_.apply_latency(), [this] { make_checkpoint(); });
           }}),
      reader_(executor(reader_executor_, [this] { return host_.latency(host_.plan.read); })),
      writer_(executor(writer_executor_, [this] { return host_.disk_latency(); }),
              {[this] { log_progressed(); },
               [this](const Status& reason) { post([this, reason] { poison(reason); }); },
               [this](const Status& status) {
                 if (!status) host_.world.counters[Count::kFullDisks]++;
               }}),
      applier_(executor(applier_executor_, [this] { return host_.apply_latency(); }), state_machine_, shared_,
               {[this] { request_iteration(); },
                [this](const Status& reason) { post([this, reason] { poison(reason); }); },
                [this](uint64_t ticket, const Result<Index>& outcome) {
                  post([this, ticket, outcome] {
                    if (member_) member_->ticket_decided(ticket, outcome);
                  });
                }}),
      handshake_(*this, reader_) {
  state_machine_.set_full_installs(host.plan.full_installs);
  handshake_.set_identity(host.identity, host.address);
  handshake_.set_placement({host.options.failure_domain, host.options.weight});
  handshake_.set_replica(host.options.replica);
  handshake_.set_hears([this](uint64_t instance, uint64_t nonce) { return hears(instance, nonce); });
  handshake_.set_removed([this](NodeId id) { return member_ && member_->was_removed(id); });
  (void)reader_.start("reader", [](const Status&) {});
  (void)writer_.start();
  (void)applier_.start();
}

SimProcess::~SimProcess() = default;

std::unique_ptr<SimExecutor> SimProcess::executor(SimExecutor*& kept, const SimExecutor::Latency& latency) {
  auto made = std::make_unique<SimExecutor>(
      [this](Micros delay, std::function<void()> event) { schedule(delay, std::move(event)); }, latency);
  kept = made.get();
  return made;
}

// --- EventLoop ---

bool SimProcess::post(Job job) {
  jobs_.push_back(std::move(job));
  request_iteration();
  return true;
}

void SimProcess::request_iteration() {
  if (std::exchange(iteration_is_due_, true)) return;
  schedule(host_.latency(host_.plan.loop), [this] { iterate(); });
}

void SimProcess::call_soon(int delay_ms) {
  if (std::exchange(soon_is_due_, true)) return;
  schedule(static_cast<Micros>(delay_ms) * kMillisecond, [this] {
    soon_is_due_ = false;
    if (poisoned_) return;
    member_->soon();
    request_iteration();
  });
}

Deadline SimProcess::now() const {
  const Micros local = host_.world.timeline.now() * host_.plan.clock_per_thousand / 1000 + clock_ahead_;
  return Deadline(std::chrono::microseconds(local));
}

// Follows the order of Driver::on_iteration_end and on_iteration_sent.
void SimProcess::iterate() {
  iteration_is_due_ = false;
  for (Job& job : std::exchange(jobs_, {})) job();
  if (!member_) return;
  if (!poisoned_) member_->iterate();
  if (!poisoned_) member_->wake_threads();
  settle_questions();
  lease_server_.serve_queue();
  if (!poisoned_) observe();
}

void SimProcess::begin() {
  schedule(host_.random.below(static_cast<uint64_t>(host_.options.tick_ms) * kMillisecond),
           [this] { tick(); });
}

void SimProcess::tick() {
  if (is_shutting_down_ || poisoned_) return;
  const auto usual = static_cast<Micros>(host_.options.tick_ms) * kMillisecond;
  schedule(usual * 1000 / host_.plan.clock_per_thousand, [this] { tick(); });
  if (!member_ || host_.world.timeline.now() < starved_until_) return;
  member_->tick();
  request_iteration();
}

void SimProcess::jump_clock(int ticks) {
  if (!member_ || poisoned_) return;
  host_.world.locks.clock_jumped();
  clock_ahead_ += static_cast<Micros>(ticks) * static_cast<Micros>(host_.options.tick_ms) * kMillisecond;
  for (; ticks > 0 && !poisoned_; ticks--) member_->tick();
  request_iteration();
}

// Does what Driver::end does.
void SimProcess::poison(const Status& reason) {
  if (poisoned_) return;
  host_.world.trace.note(host(), "poisoned");
  host_.world.trace.line(host(), reason.message());
  if (!host_.may_be_poisoned(reason))
    host_.world.checker.fail("h" + std::to_string(host()) + " is poisoned: " + reason.message());
  host_.world.counters[Count::kPoisoned]++;
  poisoned_ = Status(Code::kPoisoned, reason.message());
  applier_.poison(*poisoned_);
  if (member_) member_->fail_all(*poisoned_);
}

// --- the network ---

void SimProcess::keep_peers(const std::vector<NodeId>& peers) {
  std::erase_if(peers_, [&](const auto& item) {
    return std::find(peers.begin(), peers.end(), item.first) == peers.end();
  });
}

std::string SimProcess::address_of(NodeId peer) const {
  const auto found = peers_.find(peer);
  return found == peers_.end() ? "" : found->second;
}

std::vector<NodeId> SimProcess::peers() const {
  std::vector<NodeId> ids;
  for (const auto& [id, address] : peers_) ids.push_back(id);
  return ids;
}

Status SimProcess::link_failure(NodeId peer) const {
  const auto found = link_status_.find(peer);
  return found == link_status_.end() || !peers_.contains(peer) ? Status::ok() : found->second;
}

bool SimProcess::answers(NodeId peer) const {
  const auto found = peers_.find(peer);
  return found != peers_.end() && host_.world.network.is_connected(*this, found->second);
}

bool SimProcess::send_member_request(NodeId to, const net::MemberRequest& request) {
  return send_or_wake(to, net::encode(request));
}

bool SimProcess::send_lock_call(NodeId to, const net::LockCall& call) {
  return send_or_wake(to, net::encode(call));
}

bool SimProcess::send_or_wake(NodeId to, Bytes request) {
  const auto peer = peers_.find(to);
  if (poisoned_ || peer == peers_.end()) return false;
  if (!host_.world.network.is_connected(*this, peer->second)) {
    wake(to);
    return false;
  }
  host_.world.network.send(*this, peer->second, to, std::move(request), true);
  return true;
}

bool SimProcess::send_boot_report(NodeId to, const net::BootReport& report) {
  const auto peer = peers_.find(to);
  if (poisoned_ || peer == peers_.end() || !host_.world.network.is_connected(*this, peer->second))
    return false;
  host_.world.network.send(*this, peer->second, to, net::encode(report), false);
  return true;
}

void SimProcess::refuse_members(const std::function<Status(const net::Hello&)>& judge) {
  host_.world.network.refuse(*this, judge);
}

void SimProcess::reply(net::ConnectionId to, const net::MemberReply& reply) {
  if (reply.status.message().find("read lease") != std::string::npos)
    host_.world.counters[Count::kRemovalsDelayed]++;
  if (!poisoned_) host_.world.network.reply(*this, to, net::encode(reply));
}

void SimProcess::reply(net::ConnectionId to, const net::LockReply& reply) {
  if (!poisoned_) host_.world.network.reply(*this, to, net::encode(reply));
}

bool SimProcess::send(const Message& message) {
  const auto peer = peers_.find(message.to);
  if (poisoned_ || peer == peers_.end()) return false;
  if (std::holds_alternative<LeaseReply>(message.body)) check_lease_reply(message);
  host_.world.checker.sent(host(), message, *log_);
  if (std::holds_alternative<ReturnedEntries>(message.body)) host_.world.counters[Count::kEntriesReturned]++;
  if (host_.world.trace.is_printed()) host_.world.trace.line(host(), describe(message));
  host_.world.network.send(*this, peer->second, message.to, encode_in_own_version(message), false);
  return true;
}

void SimProcess::check_lease_reply(const Message& message) {
  World& world = host_.world;
  const auto& reply = std::get<LeaseReply>(message.body);
  if (reply.verdict == LeaseVerdict::kRefused) world.counters[Count::kLeasesRefused]++;
  if (reply.verdict == LeaseVerdict::kTooSlow) world.counters[Count::kSlowMembersRefused]++;
  if (reply.released <= state_machine_.state().last.index) return;

  world.checker.fail("[G71] h" + std::to_string(host()) +
                     " releases an entry that it has not applied: " + describe(message));
}

void SimProcess::wake(NodeId to) {
  const auto peer = peers_.find(to);
  if (poisoned_ || peer == peers_.end()) return;
  host_.world.network.send(*this, peer->second, to, net::encode_empty(net::FrameType::kPing), false);
}

bool SimProcess::send_forward(NodeId to, const net::ForwardRequest& request) {
  const auto peer = peers_.find(to);
  if (poisoned_ || peer == peers_.end()) return false;
  host_.world.network.send(*this, peer->second, to, net::encode(request), true);
  return true;
}

void SimProcess::reply(net::ConnectionId to, const net::JoinReply& reply) {
  host_.world.network.reply(*this, to, net::encode(reply));
}

void SimProcess::reply(net::ConnectionId to, const net::ForwardReply& reply) {
  if (!poisoned_) host_.world.network.reply(*this, to, net::encode(reply));
}

Status SimProcess::remember_peer(uint64_t instance, uint64_t boot_counter) {
  uint64_t& known = host_.peer_boots[instance];
  known = std::max(known, boot_counter);
  return Status::ok();
}

uint64_t SimProcess::peer_boot_counter(uint64_t instance) const {
  const auto found = host_.peer_boots.find(instance);
  return found == host_.peer_boots.end() ? 0 : found->second;
}

// Takes a message. With delay 0 that works while the host is paused, too, as the kernel would take it.
void SimProcess::arrive(Micros delay, std::function<void()> job) {
  if (delay == 0) {
    post(std::move(job));
  } else {
    schedule(delay, [this, taken = std::move(job)] { post(taken); });
  }
}

net::Hello SimProcess::make_hello(NodeId peer) {
  net::Hello hello = handshake_.make_hello(peer);
  hello.feature_level = host_.plan.supported_level;
  if (host_.runs_previous_release() && !hello.release.empty()) hello.release = kPreviousRelease;
  return hello;
}

// Sets the new address of a member that moved at once, as Driver::judge_hello does.
Status SimProcess::judge_hello(const net::Hello& hello) {
  Status judged = check_level(hello, handshake_.judge_hello(hello));
  if (hello.node_id == 0) joiner_hellos_[hello.instance] = hello;
  if (judged && hello.node_id != 0) peers_[hello.node_id] = hello.address;
  return judged;
}

void SimProcess::handle_frame(net::ConnectionId from, NodeId sender, const net::Frame& frame) {
  if (poisoned_ || is_shutting_down_) return;
  InvariantChecker& checker = host_.world.checker;
  if (frame.type == net::FrameType::kJoinReply) {
    const Result<net::JoinReply> reply = net::decode<net::JoinReply>(frame.body);
    return reply ? handle_join_reply(*reply) : checker.fail("a reply cannot be read");
  }
  if (frame.type == net::FrameType::kJoinRequest) {
    Result<net::JoinRequest> request = net::decode<net::JoinRequest>(frame.body);
    if (!request) return checker.fail("a request to join cannot be read");
    const auto hello = joiner_hellos_.find(request->instance);
    if (hello == joiner_hellos_.end()) return;  // the request was meant for an earlier process
    request->complete_from(hello->second);
    if (member_) return member_->handle_request(from, *request);
    net::JoinReply reply;
    reply.code = net::JoinCode::kNew;
    return SimProcess::reply(from, reply);
  }
  if (!member_) return;
  if (frame.type == net::FrameType::kRaft) {
    const Result<Message> message = net::decode_message(frame.body);
    if (!message) return checker.fail("a message cannot be read: " + message.status().message());
    if (message->from == sender && understands(*message)) member_->step(*message);
  } else if (frame.type == net::FrameType::kBootReport) {
    const Result<net::BootReport> report = net::decode<net::BootReport>(frame.body);
    if (report) member_->handle_boot_report(sender, *report);
  } else if (Result<net::Request> request = net::decode_any<net::Request>(frame)) {
    const auto* change = std::get_if<net::MemberRequest>(&*request);
    if (change != nullptr && change->change.feature_level > host_.plan.supported_level &&
        checker.highest_supported(host_.identity.instance) < change->change.feature_level)
      return checker.fail("an older version was asked to raise the feature level");
    // The simulated network may deliver a request to the next process of its receiver.
    if (change != nullptr && change->change.feature_level > host_.plan.supported_level) return;
    if (frame.type == net::FrameType::kLockCall && host_.plan.supported_level < kFeatureLevelLocks) return;
    member_->handle_request(from, std::move(*request));
  } else if (Result<net::Reply> reply = net::decode_any<net::Reply>(frame)) {
    member_->handle_reply(sender, std::move(*reply));
  }
}

void SimProcess::link_lost(NodeId peer) {
  if (member_ && !poisoned_ && peer != 0) member_->link_lost(peer);
}

// --- older versions ---

Bytes SimProcess::encode_in_own_version(const Message& message) const {
  if (!host_.runs_previous_release() || !std::holds_alternative<LeaseReply>(message.body))
    return net::encode(message);

  Message older = message;
  std::get<LeaseReply>(older.body).confirms_writes = false;
  return net::encode(older);
}

// Called at an election. Rule 10 cannot take back a lease that was granted before this process was started or became a voter. So the
// simulation assumes that a lease time passes between that and the election, and otherwise lets this leader wait.
void SimProcess::maybe_skip_older_leases() {
  if (!host_.runs_previous_release() || !votes_since_) return;
  if (host_.world.timeline.now() >= *votes_since_ + kLeaseTime) applier_.allow_writes(core().term());
}

// Checks the verdict on a hello, and returns it.
Status SimProcess::check_level(const net::Hello& hello, Status judged) {
  if (hello.node_id == 0 || hello.feature_level >= seen_level_) return judged;
  if (judged)
    host_.world.checker.fail("h" + std::to_string(host()) + " accepts a member of an older version");
  host_.world.counters[Count::kOlderRefused]++;
  return judged;
}

// False for a message that an older version cannot read, and of which it stores nothing. A member that was
// downgraded may get one over a connection from before the level rose.
bool SimProcess::understands(const Message& message) const {
  const uint32_t supported = host_.plan.supported_level;
  if (supported == kSupportedFeatureLevel) return true;
  const auto is_known = [supported](const Entry& entry) { return feature_level_of(entry) <= supported; };
  if (const auto* append = std::get_if<AppendRequest>(&message.body))
    return std::ranges::all_of(append->entries, is_known);
  if (const auto* back = std::get_if<ReturnedEntries>(&message.body))
    return std::ranges::all_of(back->entries, is_known);
  const auto* chunk = std::get_if<SnapshotChunk>(&message.body);
  return chunk == nullptr || chunk->feature_level <= supported;
}

Status SimProcess::raise_directory_level(uint32_t level) {
  if (level > host_.plan.supported_level)
    host_.world.checker.fail("an older version stores a newer feature level");
  if (level <= host_.directory_level) return Status::ok();
  host_.world.counters[core().is_installing() ? Count::kLevelsBySnapshot : Count::kLevelsRaised]++;
  host_.directory_level = level;
  return Status::ok();
}

void SimProcess::check_directory_level(uint32_t needed) {
  if (host_.directory_level < needed)
    host_.world.checker.fail("h" + std::to_string(host()) + " stores what an older version would not refuse");
}

// --- becoming a member; what raft::JoinClient and Driver do ---

void SimProcess::become_member(const MemberFiles& files) {
  handshake_.set_identity(files.identity, host_.address);
  log_ = files.log;
  seen_commit_ = files.recovered.commit;
  if (const EntryId held = state_machine_.newest_held(); log_->term_at(held.index) == held.term) {
    replay_to_ = files.recovered.commit;
    if (!host_.storage.newer_files.empty() && held.index > log_->recovered().commit)
      host_.world.counters[Count::kStartsWithNewerFile]++;
  }
  check_replay();
  note_logged();
  const MemberServices services{
      .options = host_.options,
      .state_machine = state_machine_,
      .shared = shared_,
      .loop = *this,
      .reader = reader_,
      .writer = writer_,
      .applier = applier_,
      .network = *this,
      .disk = host_.disk,
      .handshake = handshake_,
      .poison = [this](const Status& reason) { poison(reason); },
      .removed =
          [this] {
            host_.identity.removed = true;
            if (host_.options.replica.is_standby) host_.world.counters[Count::kReplicasRemoved]++;
          },
      .renumber =
          [this](uint64_t start) {
            host_.identity.boot_counter = std::max(host_.identity.boot_counter, start);
            handshake_.set_identity(host_.identity, host_.address);
          },
      .raise_level = [this](uint32_t level) { return raise_directory_level(level); }};
  member_ = std::make_unique<MemberRuntime>(services, files.identity, host_.address, files);
  request_iteration();
}

void SimProcess::begin_joining() {
  if (host_.join_target.empty()) return;
  joins_ = true;
  schedule(kMillisecond + host_.random.below(50 * kMillisecond), [this] { ask_to_join(host_.join_target); });
}

void SimProcess::ask_to_join(const std::string& target) {
  if (!joins_) return;
  const net::JoinRequest request{host_.identity.instance, host_.address, target};
  host_.world.network.send(*this, target, 0, net::encode(request), true);
  asked_ = target;
  // A request without an answer is repeated, from the first target on.
  constexpr Micros kTimeout = 10 * kSecond;
  schedule(kTimeout, [this, attempt = ++join_attempt_] {
    if (attempt == join_attempt_) ask_to_join(host_.join_target);
  });
}

void SimProcess::handle_join_reply(const net::JoinReply& reply) {
  if (!joins_) return;
  if (reply.code == net::JoinCode::kMember) {
    joins_ = false;
    schedule(host_.disk_latency(), [this, reply] { enter(reply); });
    return;
  }
  const bool is_redirect = reply.code == net::JoinCode::kRedirect;
  const std::string target = is_redirect ? reply.redirect : host_.join_target;
  join_attempt_++;
  schedule((is_redirect ? 1 : 100) * kMillisecond, [this, target] { ask_to_join(target); });
}

// Does what raft/recovery/member_files.cc does, but without faults: the tests of that file cut it off at every
// call.
void SimProcess::enter(const net::JoinReply& reply) {
  Identity& identity = host_.identity;
  identity.cluster_id = reply.cluster_id;
  Result<std::vector<std::string>> left_over = host_.disk.list(host_.options.directory);
  if (!left_over) return;
  for (const std::string& name : *left_over) (void)host_.disk.remove(host_.options.directory + "/" + name);
  LogOptions options;
  options.segment_bytes = host_.options.segment_bytes;
  options.spare_segments = 0;
  options.salt_seed = host_.options.salt_seed;
  options.cluster_id_high = identity.cluster_id.high;
  options.cluster_id_low = identity.cluster_id.low;
  if (!Log::open(host_.disk, host_.options.directory, options)) {
    // A real node would be poisoned here, and begin anew at its next start.
    joins_ = true;
    return schedule(kSecond, [this] { ask_to_join(host_.join_target); });
  }
  identity.node_id = reply.node_id;
  host_.world.counters[Count::kJoins]++;
  host_.world.trace.note(host(), "member", reply.node_id);
  Result<MemberFiles> files = open_member_files(host_.disk, host_.options, identity, false, state_machine_);
  if (!files) return poison(files.status());
  become_member(*files);
  peers_[reply.leader] = asked_;
}

// --- orderly end; what NodeServer::stop does ---

void SimProcess::stop_in_order() {
  if (!member_ || poisoned_) return shut_down();
  begin_leave_step(LeaveStep::kServe);
}

void SimProcess::begin_leave_step(LeaveStep step) {
  leave_step_ = step;
  leave_step_ended_ = std::make_shared<Completion<Status>>();
  post([this, step, ended = leave_step_ended_] {
    if (!poisoned_) member_->prepare_stop(step, Deadline::max(), ended);
  });
}

// The application's thread takes some time between the steps.
void SimProcess::continue_stop() {
  if (leave_step_ended_ == nullptr || !leave_step_ended_->wait(Deadline::min())) return;

  leave_step_ended_.reset();
  schedule(host_.latency(5 * kMillisecond), [this] {
    if (leave_step_ == LeaveStep::kHandOver || poisoned_) return shut_down();
    begin_leave_step(LeaveStep::kHandOver);
  });
}

void SimProcess::shut_down() {
  if (std::exchange(is_shutting_down_, true)) return;
  const Status reason(Code::kPoisoned, "it was ended");
  applier_.poison(reason);
  if (member_) member_->fail_all(reason);
  const Index commit = member_ && !poisoned_ ? member_->commit_index() : 0;
  poisoned_ = reason;
  writer_.close(commit);
  wait_for_writer();
}

void SimProcess::wait_for_writer() {
  if (writer_executor_->has_ended()) {
    host_.world.counters[Count::kOrderlyStops]++;
    return host_.end(SimHost::End::kKill, false);
  }
  schedule(10 * kMillisecond, [this] { wait_for_writer(); });
}

bool SimProcess::work_now() {
  for (SimExecutor* executor : {writer_executor_, applier_executor_, reader_executor_}) {
    if (!executor->is_due()) continue;
    executor->work_now();
    return true;
  }
  return false;
}

void SimProcess::log_progressed() {
  note_logged();
  if (!host_.is_damaged() && host_.random.below(kProofInterval) == 0) host_.prove_durable(*log_);
  request_iteration();
}

}  // namespace dqlite::raft::sim
