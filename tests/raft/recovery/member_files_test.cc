// A node becomes a member, or installs a snapshot, and the power fails at every call to the disk.
#include "raft/recovery/member_files.h"

#include "raft/log/state_file.h"
#include "raft/recovery/marker_files.h"
#include "tests/lib/fault_file_system.h"
#include "tests/raft/node/test_node.h"

using namespace dqlite;
using namespace dqlite::raft;

TEST_GROUP(MemberFiles) {
  TemporaryDirectory directory;  // the lock is a file on the real disk
  std::unique_ptr<FaultDisk> disk_memory;
  NodeOptions options;
  std::unique_ptr<IdentityFile> identity;
  Checkpoint file;
  std::unique_ptr<FakeStateMachine> state_machine;
  uint64_t cut_at = 0;

  void setup() override {
    options.directory = directory.path();
    options.segment_bytes = 64 << 10;
    new_disk();
  }
  // Creates an empty disk on which the path of the real directory is durable.
  void new_disk() {
    identity.reset();
    file = {};
    disk_memory = std::make_unique<FaultDisk>();
    for (size_t slash = directory.path().find('/', 1);; slash = directory.path().find('/', slash + 1)) {
      WORKS(disk().make_directory(directory.path().substr(0, slash)));
      if (slash == std::string::npos) break;
    }
    WORKS(disk().sync_directory("/"));
    for (size_t slash = directory.path().find('/', 1); slash != std::string::npos;
         slash = directory.path().find('/', slash + 1)) {
      WORKS(disk().sync_directory(directory.path().substr(0, slash)));
    }
  }
  FaultDisk& disk() {
    return *disk_memory;
  }

  Status start_process() {
    identity.reset();
    state_machine = std::make_unique<FakeStateMachine>(file);
    Result<std::unique_ptr<IdentityFile>> opened = IdentityFile::open(disk(), directory.path());
    if (opened) identity = std::move(*opened);
    return opened.status();
  }
  // Runs `step` and cuts the power at its first call, at its second, and so on, until a run completes.
  // `check` runs after each restart. Each run begins with an empty disk.
  template <typename Step, typename Check>
  void cut_everywhere(Step step, Check check) {
    for (uint64_t seed = 0; seed < 3; seed++) {
      bool through = false;
      for (cut_at = 1; !through; cut_at++) {
        CHECK(cut_at < 500);
        new_disk();
        WORKS(start_process());
        disk().crash_at(cut_at);
        through = step().is_ok();
        disk().crash_at(0);
        identity.reset();
        disk().power_loss(FaultDisk::Survival::kRandom, seed * 1000 + cut_at);
        WORKS(start_process());
        check(through);
      }
    }
  }

  // Leaves a log with entries of `term` up to 10, and the marker of an unfinished installation at {5, 4}.
  void leave_note_beside_log(Term term) {
    WORKS(start_process());
    {
      Result<MemberFiles> files = found_cluster(disk(), options, *identity, "here:1", false, *state_machine);
      WORKS(files.status());
      Persist persist;
      persist.token = 1;
      persist.hard_state = HardState{4, 0};
      for (Index index = 2; index <= 10; index++)
        persist.entries.push_back({index, term, EntryKind::kNoop, nullptr});
      WORKS(files->log->append({persist}));
    }
    WORKS(write_install_marker(disk(), directory.path(), {{5, 4}, {}, 1}));
  }
};

TEST(MemberFiles, B7_a_founding_cut_off_anywhere_leaves_a_new_node_or_a_founder) {
  const auto found = [this] {
    return found_cluster(disk(), options, *identity, "here:1", false, *state_machine).status();
  };
  cut_everywhere(found, [this](bool through) {
    const bool is_member = identity->identity().node_id != 0;
    CHECK(is_member || !through);
    Result<MemberFiles> files =
        is_member ? open_member_files(disk(), options, *identity, *state_machine)
                  : found_cluster(disk(), options, *identity, "here:1", false, *state_machine);
    WORKS(files.status());
    LONGS_EQUAL(1, files->recovered.last_index);
    LONGS_EQUAL(1, files->recovered.hard_state.term);
    LONGS_EQUAL(1, files->recovered.configurations.size());
    LONGS_EQUAL(1, files->recovered.configurations[0].second.members.at(0).id);
  });
}

TEST(MemberFiles, a_founding_that_failed_leaves_no_founder_unless_it_says_that_it_may) {
  size_t corrupt = 0;
  bool through = false;
  for (uint64_t call = 1; !through; call++) {
    CHECK(call < 500);
    new_disk();
    WORKS(start_process());
    disk().fail_call(call, Code::kIo);
    const Status founded =
        found_cluster(disk(), options, *identity, "here:1", false, *state_machine).status();
    disk().fail_call(0, Code::kIo);
    through = founded.is_ok();
    const bool knows_it = identity->identity().node_id != 0;
    identity.reset();
    disk().power_loss(FaultDisk::Survival::kEverything);
    WORKS(start_process());
    const bool is_founder = identity->identity().node_id != 0;
    if (!is_founder || knows_it) continue;
    CHECK(founded.code() == Code::kPoisoned);
    corrupt++;
  }
  CHECK(corrupt > 0);
}

TEST(MemberFiles, B8_an_adoption_cut_off_anywhere_leaves_a_new_node_or_a_founder) {
  const auto adopt = [this] {
    file.last = {1, 1};
    return found_cluster(disk(), options, *identity, "here:1", true, *state_machine).status();
  };
  cut_everywhere(adopt, [this](bool) {
    const bool is_member = identity->identity().node_id != 0;
    Result<MemberFiles> files =
        is_member ? open_member_files(disk(), options, *identity, *state_machine)
                  : found_cluster(disk(), options, *identity, "here:1", true, *state_machine);
    WORKS(files.status());
    LONGS_EQUAL(1, files->recovered.start.last.index);
    LONGS_EQUAL(2, files->recovered.last_index);
  });
}

TEST(MemberFiles, B7_an_entry_cut_off_anywhere_leaves_a_joining_node_or_a_member) {
  const ClusterId cluster{7, 7};
  const auto enter = [&] {
    Identity joining = identity->identity();
    joining.join_target = "there:1";
    Status saved = identity->save(joining);
    return saved ? enter_cluster(disk(), options, *identity, cluster, 5, *state_machine).status() : saved;
  };
  cut_everywhere(enter, [&](bool through) {
    const bool is_member = identity->identity().node_id != 0;
    CHECK(is_member || !through);
    CHECK(is_member == identity->identity().join_target.empty() || !identity->identity().cluster_id.is_set());
    Result<MemberFiles> files = is_member
                                    ? open_member_files(disk(), options, *identity, *state_machine)
                                    : enter_cluster(disk(), options, *identity, cluster, 5, *state_machine);
    WORKS(files.status());
    LONGS_EQUAL(0, files->recovered.last_index);
    LONGS_EQUAL(5, files->identity.node_id);
  });
}

TEST(MemberFiles, B7_a_join_cut_off_does_not_bind_the_node_to_that_cluster) {
  WORKS(start_process());
  Identity half_way = identity->identity();
  half_way.cluster_id = {7, 7};
  WORKS(identity->save(half_way));
  LogOptions log_options;
  log_options.cluster_id_high = log_options.cluster_id_low = 7;
  WORKS(Log::open(disk(), directory.path(), log_options).status());
  Result<MemberFiles> files = enter_cluster(disk(), options, *identity, {8, 8}, 5, *state_machine);
  WORKS(files.status());
}

TEST(MemberFiles, a_log_that_is_not_of_this_nodes_making_is_never_removed) {
  LogOptions log_options;
  log_options.cluster_id_high = log_options.cluster_id_low = 7;
  {
    // This log belongs to a member that has lost its identity file. Without the log the node would be new.
    WORKS(start_process());
    Result<std::unique_ptr<Log>> log = Log::open(disk(), directory.path(), log_options);
    WORKS(log.status());
    Persist persist;
    persist.token = 1;
    persist.hard_state = HardState{3, 2};
    persist.entries.push_back({1, 3, EntryKind::kNoop, nullptr});
    WORKS((*log)->append({persist}));
  }
  Result<MemberFiles> files = found_cluster(disk(), options, *identity, "here:1", false, *state_machine);
  CHECK(!files.status());
}

TEST(MemberFiles, S5_an_install_cut_off_anywhere_leaves_state_and_log_in_agreement) {
  const LogStart start{{100, 4}, {}, 50};
  const auto install = [&]() -> Status {
    Result<MemberFiles> files = found_cluster(disk(), options, *identity, "here:1", false, *state_machine);
    if (!files) return files.status();
    Status done = write_install_marker(disk(), directory.path(), start);
    if (!done) return done;
    state_machine->write_incoming(0, encode({start.last, {"x"}}));
    state_machine->install();
    return finish_install(disk(), directory.path(), *files->log, start);
  };
  cut_everywhere(install, [&](bool through) {
    if (identity->identity().node_id == 0) return;
    Result<MemberFiles> files = open_member_files(disk(), options, *identity, *state_machine);
    WORKS(files.status());
    const bool installed = state_machine->durable_point().index == 100;
    CHECK(installed || !through);
    LONGS_EQUAL(installed ? 100 : 0, files->recovered.start.last.index);
    LONGS_EQUAL(installed ? 100 : 1, files->recovered.last_index);
    Result<std::optional<LogStart>> marker = read_install_marker(disk(), directory.path());
    CHECK(marker.is_ok() && !*marker);
  });
}

TEST(MemberFiles, an_install_keeps_a_log_that_continues_or_begins_after_the_snapshot) {
  leave_note_beside_log(4);
  Result<MemberFiles> files = open_member_files(disk(), options, *identity, *state_machine);
  WORKS(files.status());
  Log& log = *files->log;
  WORKS(log.compact({{3, 4}, {}, 1}));

  for (const EntryId snapshot : {EntryId{5, 4}, EntryId{2, 4}}) {
    const Status finished = finish_install(disk(), directory.path(), log, {snapshot, {}, 1});
    STRCMP_CONTAINS("internal check failed", finished.message().c_str());
    LONGS_EQUAL(3, log.start().last.index);
    LONGS_EQUAL(10, log.last_index());
  }
}

TEST(MemberFiles, a_log_that_reached_a_snapshot_by_itself_outlives_the_note_of_its_install) {
  leave_note_beside_log(4);
  file.last = {7, 4};
  WORKS(start_process());
  Result<MemberFiles> files = open_member_files(disk(), options, *identity, *state_machine);
  WORKS(files.status());
  LONGS_EQUAL(0, files->recovered.start.last.index);
  LONGS_EQUAL(10, files->recovered.last_index);
  Result<std::optional<LogStart>> marker = read_install_marker(disk(), directory.path());
  CHECK(marker.is_ok() && !*marker);
}

TEST(MemberFiles, a_log_with_another_entry_where_an_installed_snapshot_stands_gives_way_to_it) {
  leave_note_beside_log(3);
  file.last = {5, 4};
  WORKS(start_process());
  Result<MemberFiles> files = open_member_files(disk(), options, *identity, *state_machine);
  WORKS(files.status());
  LONGS_EQUAL(5, files->recovered.start.last.index);
  LONGS_EQUAL(5, files->recovered.last_index);
}

TEST(MemberFiles,
     D3_a_repair_cut_off_anywhere_leaves_the_damage_as_it_was_or_a_member_with_a_suspended_vote) {
  const auto open = [this] { return open_member_files(disk(), options, *identity, *state_machine); };
  const auto damage_and_open = [&]() -> Status {
    const uint64_t cut = cut_at;
    disk().crash_at(0);
    {
      Result<MemberFiles> files = enter_cluster(disk(), options, *identity, {7, 7}, 5, *state_machine);
      WORKS(files.status());
      for (Index index = 1; index <= 3; index++) {
        Persist persist;
        persist.token = index;
        persist.hard_state = HardState{4, 2};
        persist.entries.push_back({index, 4, EntryKind::kNoop, nullptr});
        WORKS(files->log->append({persist}));
      }
    }
    for (const std::string& path : disk().files()) {
      if (path.find("/log-") != std::string::npos) disk().flip_bit(path, 4096 + 80 + 30);
    }
    disk().crash_at(cut);
    return open().status();
  };
  cut_everywhere(damage_and_open, [&](bool) {
    Result<MemberFiles> files = open();
    WORKS(files.status());
    CHECK(files->recovered.vote_suspended_below > 4);  // above every term in which it may have voted
    LONGS_EQUAL(files->recovered.vote_suspended_below, files->recovered.hard_state.term);
    LONGS_EQUAL(0, files->recovered.hard_state.vote);
    CHECK(files->recovered.last_index < 3);
    CHECK(!files->damage.empty());
  });
}

TEST(MemberFiles, D13_a_sector_that_can_be_read_again_has_cost_nothing) {
  WORKS(start_process());
  WORKS(enter_cluster(disk(), options, *identity, {7, 7}, 5, *state_machine).status());
  WORKS(write_repair_marker(disk(), directory.path(), {9, "unreadable for a while"}));
  Result<MemberFiles> files = open_member_files(disk(), options, *identity, *state_machine);
  WORKS(files.status());
  LONGS_EQUAL(0, files->recovered.vote_suspended_below);
  Result<std::optional<RepairMarker>> marker = read_repair_marker(disk(), directory.path());
  CHECK(marker.is_ok() && !*marker);
}

TEST(MemberFiles, a_vote_stays_suspended_whichever_file_is_lost_during_the_repair) {
  options.spare_segments = 0;
  WORKS(start_process());
  WORKS(enter_cluster(disk(), options, *identity, {7, 7}, 5, *state_machine).status());
  WORKS(write_repair_marker(disk(), directory.path(), {9, "restored", true}));
  WORKS(open_member_files(disk(), options, *identity, *state_machine).status());
  for (const std::string& path : disk().files()) {
    for (const bool is_deleted : {true, false}) {
      const std::unique_ptr<FaultDisk> copy = disk().clone();
      is_deleted ? copy->drop_file(path) : copy->resize(path, 0);
      const Result<MemberFiles> files =
          open_member_files(*copy, options, identity->identity(), true, *state_machine);
      WORKS(files.status());
      WORKS(files->failed);
      CHECK_TEXT(files->recovered.vote_suspended_below >= 9, path.c_str());
    }
  }
}

TEST(MemberFiles, a_joiner_with_a_damaged_install_marker_is_repaired_by_the_others) {
  WORKS(start_process());
  WORKS(enter_cluster(disk(), options, *identity, {7, 7}, 5, *state_machine).status());
  WORKS(write_install_marker(disk(), directory.path(), {{100, 4}, {}, 50}));
  disk().resize(directory.path() + "/installing", 0);
  file.last = {100, 4};
  WORKS(start_process());
  const Result<MemberFiles> files = open_member_files(disk(), options, *identity, *state_machine);
  WORKS(files.status());
  CHECK(files->recovered.vote_suspended_below > 4);
}

TEST(MemberFiles, a_founder_whose_log_dates_from_before_the_others_joined_does_not_elect_itself) {
  WORKS(start_process());
  WORKS(found_cluster(disk(), options, *identity, "here:1", false, *state_machine).status());
  WORKS(identity->remember_peer(22, 1));
  file.last = {100, 4};
  WORKS(start_process());
  const Result<MemberFiles> files = open_member_files(disk(), options, *identity, *state_machine);
  WORKS(files.status());
  CHECK(files->recovered.vote_suspended_below > 4);
  CHECK_FALSE(files->recovered.was_restored);
}

// Older versions keep the newest term in only one slot.
TEST(MemberFiles, a_term_that_is_older_than_the_log_is_repaired_although_no_database_has_a_checkpoint) {
  WORKS(start_process());
  {
    Result<MemberFiles> files = enter_cluster(disk(), options, *identity, {7, 7}, 5, *state_machine);
    WORKS(files->log->reset({{10, 2}, {}, 0}));
    Persist persist;
    persist.hard_state = HardState{4, 0};
    persist.entries.push_back({11, 4, EntryKind::kNoop, nullptr});
    WORKS(files->log->append({persist}));
  }
  StateFile slots(disk(), directory.path());
  WORKS(slots.load().status());
  DurableState older = slots.current();
  older.hard_state.term = 3;
  WORKS(slots.save(older));
  const Result<MemberFiles> files = open_member_files(disk(), options, *identity, *state_machine);
  WORKS(files.status());
  CHECK(files->recovered.vote_suspended_below > 4);
}
