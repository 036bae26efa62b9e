// Who writes what and when; the drill; deletion.
#include "tests/extension/archive/model_cluster.h"

namespace dqlite::extension::archive::model {

using Fault = MemoryStore::Fault;

TEST_GROUP(ArchiveWriter) {
  World world{{.keep = 48h}};
  ModelCluster cluster{world, 1};
  MemoryStore& store = *world.store;

  void setup() override {
    cluster.write();
    cluster.run(3min);
  }
  void refuse(const std::string& refused) {
    store.fault = [refused](const std::string& verb) {
      return refused == "all" || refused == verb ? Fault::kRefused : Fault::kNone;
    };
  }
  void write_for(std::chrono::seconds time) {
    for (; time > 0s; time -= 2s) {
      cluster.write();
      cluster.run(2s);
    }
  }
  // Writes a piece every ten seconds.
  void write_pieces(int pieces) {
    for (int i = 0; i < pieces; i++) {
      cluster.checkpoint();
      cluster.run(10s, 10s);
    }
  }
  // Gives the newest base 4 MB that cannot be compressed.
  void write_large_base() {
    cluster.write("large.db");
    Bytes& pages = cluster.log.slots.back().after.at("large.db").pages;
    while (pages.size() < 4 << 20) pages.push_back(static_cast<uint8_t>(world.random()));
    cluster.checkpoint();
    CHECK_SUCCEEDS(cluster.leader().archive_now(ArchiveMonitor::Order::kBase));
    cluster.run(1min);
  }
  void check_all_warn(const std::string& part) {
    for (Member& member : cluster.members) CHECK_HAS(part, member.warnings());
  }
  void check_none_warns() {
    for (Member& member : cluster.members) CHECK_IS("", member.warnings() + member.state().problem);
  }
  size_t spans() {
    return list_spans(world.objects, {})->size();
  }
  size_t count(const std::string& folder) {
    return store.names("/" + folder + "/").size();
  }
};

TEST(ArchiveWriter, a_follower_stops_holding_entries_that_change_no_database) {
  for (const bool leader_archives : {true, false}) {
    cluster.leader().has_archive = leader_archives;
    cluster.checkpoint();
    cluster.run(1min);
    CHECK(cluster.member(1).monitor->hold_after() < cluster.last());

    cluster.run(2h, 1min);
    CHECK_EQUAL(cluster.last(), cluster.member(1).monitor->hold_after());
    CHECK_EQUAL(cluster.last(), cluster.member(2).monitor->hold_after());
  }
}

TEST(ArchiveWriter, a_new_cluster_writes_one_base_drills_it_and_then_sends_nothing_while_it_is_idle) {
  CHECK_EQUAL(1, count("base"));
  CHECK_EQUAL(1, count("drill"));
  for (Member& member : cluster.members) {
    CHECK_EQUAL(cluster.last(), member.state().index);
    CHECK_EQUAL(0, member.state().lag.count());
  }
  cluster.run(10min, 1min);
  store.requests = 0;
  cluster.run(23h, 1min);
  CHECK_EQUAL(0, store.requests);
  check_none_warns();
}

TEST(ArchiveWriter, three_busy_members_send_at_most_nine_requests_a_minute) {
  store.requests = 0;
  write_for(20min);
  CHECK(store.requests <= 9 * 20);
  CHECK(count("log") >= 6 * 20);
  CHECK(cluster.leader().state().lag <= 10s);
  check_none_warns();
}

TEST(ArchiveWriter, a_base_is_due_after_a_day_with_writes_and_after_a_week_without) {
  cluster.checkpoint();
  cluster.write();
  cluster.checkpoint();
  cluster.run(25h, 10min);
  CHECK_EQUAL(2, count("base"));
  CHECK_EQUAL(2, count("drill"));
  cluster.run(6 * 24h, 10min);
  CHECK_EQUAL(2, count("base"));
  const UtcTime idle_since = world.now;
  cluster.run(30 * 24h, 1h);
  CHECK(cluster.leader().state().base_time > world.now - 7 * 24h);
  CHECK(count("base") <= 3);
  CHECK_IS("right", cluster.restores("latest", cluster.last()));
  CHECK_IS("right", cluster.restores(time_text(idle_since + 28 * 24h), cluster.last()));
  check_none_warns();
}

TEST(ArchiveWriter, a_large_base_with_few_changes_is_replaced_only_after_keep) {
  write_large_base();
  const auto base_time = cluster.leader().state().base_time;
  cluster.write();
  cluster.checkpoint();
  cluster.run(47h, 1h);
  CHECK(cluster.leader().state().base_time == base_time);

  cluster.run(2h, 10min);
  CHECK(cluster.leader().state().base_time > base_time);
  CHECK_IS("right", cluster.restores("latest", cluster.last()));
  check_none_warns();
}

TEST(ArchiveWriter, the_interval_after_a_change_is_between_a_day_and_a_week) {
  constexpr uint64_t kBaseBytes = 800 << 20;
  const LaterPieces few{7, 99 << 20};
  CHECK(interval_after_change(kBaseBytes, few, 12h) == 24h);
  CHECK(interval_after_change(kBaseBytes, few, 30 * 24h) == 7 * 24h);
  CHECK(interval_after_change(kBaseBytes, few, std::nullopt) == 7 * 24h);
  CHECK(interval_after_change(kBaseBytes, {7, 100 << 20}, std::nullopt) == 24h);
}

TEST(ArchiveWriter, a_small_base_is_due_after_five_hundred_pieces) {
  write_pieces(490);
  CHECK_EQUAL(1, count("base"));
  write_pieces(30);
  CHECK_EQUAL(2, count("base"));
}

TEST(ArchiveWriter, the_bases_of_a_busy_period_expire_within_two_weeks_after_keep) {
  for (int i = 0; i < 12; i++) {
    cluster.work_for(1h);
    CHECK_SUCCEEDS(cluster.leader().archive_now(ArchiveMonitor::Order::kBase));
  }
  cluster.write();
  cluster.checkpoint();
  cluster.run(48h + 14 * 24h, 1h);
  CHECK_EQUAL(3, count("base"));
  CHECK_IS("right", cluster.restores("latest", cluster.last()));
}

TEST(ArchiveWriter, a_follower_stands_in_for_a_leader_without_an_archive) {
  cluster.leader().has_archive = false;
  store.objects.clear();
  for (Member& member : cluster.members) member.restart();
  write_for(6min);
  CHECK_EQUAL(1, count("base"));
  cluster.work_for(27h);
  CHECK_EQUAL(2, count("base"));
  cluster.run(3min);
  CHECK_EQUAL(1, spans());
  CHECK_IS("right", cluster.restores("latest", cluster.last()));
  CHECK_IS("", cluster.member(1).warnings() + cluster.member(2).warnings());
}

TEST(ArchiveWriter, all_members_warn_with_the_error_of_the_store_and_hold_the_log_for_the_next_leader) {
  for (const char* verb : {"all", "put"}) {
    refuse(verb);
    write_for(4min);
    cluster.checkpoint();
    CHECK_HAS("the store does not", cluster.leader().state().problem);
    for (Member& member : cluster.members) CHECK_IS("", member.warnings());
    cluster.elect((cluster.leader_rank + 1) % 3);
    write_for(2min);
    check_all_warn("are not archived: the store does not");
    CHECK_HAS("the store does not", cluster.member(2).archive_now().message());
    store.fault = nullptr;
    cluster.run(3min);
    check_none_warns();
    CHECK_EQUAL(1, spans());
    CHECK_IS("right", cluster.restores("latest", cluster.last()));
  }
}

TEST(ArchiveWriter, all_members_warn_when_a_base_is_a_day_overdue) {
  refuse("put");
  cluster.run(9 * 24h, 10min);
  check_all_warn("a base of the archive is more than a day overdue: the store does not put");
}

TEST(ArchiveWriter, the_warning_of_an_overdue_base_outlasts_new_settings_and_restarts) {
  refuse("put");
  for (int hour = 0; hour < 9 * 24; hour++) {
    cluster.leader().renew_settings();
    cluster.member(1).restart();
    cluster.run(1h, 1h);
  }
  check_all_warn("more than a day overdue");
}

TEST(ArchiveWriter, a_base_continues_after_a_failed_request_and_an_interrupted_drill_is_repeated) {
  cluster.write();
  cluster.checkpoint();
  cluster.run(23h, 1h);
  const size_t parts = count("pages");
  std::map<std::string, int> requests;
  store.fault = [&](const std::string& verb) {
    return verb != "list" && ++requests[verb] == 3 ? Fault::kRefused : Fault::kNone;
  };
  cluster.run(1h, 1h);
  cluster.run(10s);
  CHECK_COMPARE(requests["get"], >, 3);
  CHECK_COMPARE(requests["put"], >, 3);
  CHECK_EQUAL(2, count("base"));
  CHECK_EQUAL(parts + 1, count("pages"));
  CHECK_IS("", cluster.leader().warnings() + cluster.leader().state().problem);
}

TEST(ArchiveWriter, a_base_is_begun_anew_when_the_key_changes) {
  cluster.checkpoint();
  store.objects.clear();
  int puts = 0;
  store.fault = [&](const std::string& verb) {
    return verb == "put" && ++puts == 3 ? Fault::kRefused : Fault::kNone;
  };
  CHECK_HAS("does not put",
            cluster.leader().archive_now().message());  // the head, after the origin and the only part
  auto same = std::make_unique<MemoryStore>();
  same->objects = store.objects;
  const auto encrypted = std::make_shared<ObjectStore>(Settings{.keys = {Bytes(32, 7)}}, std::move(same));
  cluster.leader().renew_settings(encrypted);
  world.now += 1s;
  CHECK_SUCCEEDS(cluster.leader().archive_now());
  CHECK_IS("", list_spans(*encrypted, {})->at(0).drill_problem);
}

TEST(ArchiveWriter, a_member_that_may_not_read_reports_that_and_writes_no_base) {
  refuse("get");
  for (int i = 0; i < 3; i++) CHECK_HAS("the store does not get", cluster.leader().archive_now().message());
  CHECK_EQUAL(1, count("base"));
}

TEST(ArchiveWriter, the_gap_of_a_leader_that_began_with_a_snapshot_is_closed_by_a_member_with_the_log) {
  refuse("all");
  write_for(10s);
  const raft::Index in_gap = cluster.last();
  cluster.member(1).holds_log = false;
  cluster.checkpoint();
  cluster.member(1).restart();
  cluster.elect(1);
  store.fault = nullptr;
  cluster.leader().step();
  CHECK_EQUAL(2, spans());
  cluster.run(3min);
  CHECK_EQUAL(1, spans());
  CHECK_IS("right", cluster.restores(cluster.position(in_gap), in_gap));
}

TEST(ArchiveWriter, the_base_after_a_failed_drill_needs_no_damaged_piece) {
  write_for(30s);
  const std::vector<std::string> pieces = store.names("/log/");
  store.objects[pieces[pieces.size() - 2]].pop_back();
  cluster.run(24h, 1h);
  CHECK_HAS("drill has failed", cluster.leader().warnings());
  CHECK_IS("right", cluster.restores("latest", cluster.last()));
}

TEST(ArchiveWriter, after_the_hold_has_ended_there_is_a_base_and_times_in_the_gap_are_refused) {
  write_for(20s);
  cluster.run(2min);
  const raft::Index before = cluster.last();
  refuse("all");
  write_for(10s);
  const UtcTime in_gap = world.now;
  write_for(10s);
  for (Member& member : cluster.members) member.holds_log = false;
  cluster.checkpoint();
  for (Member& member : cluster.members) member.holds_log = true;
  store.fault = nullptr;
  write_for(4min);
  cluster.run(10s);
  check_all_warn("the archive has a gap");
  CHECK_EQUAL(2, count("base"));
  CHECK_EQUAL(2, spans());
  CHECK_HAS("does not have the state of", cluster.restores(time_text(in_gap), 0));
  CHECK_IS("right", cluster.restores(cluster.position(before), before));
  CHECK_IS("right", cluster.restores("latest", cluster.last()));
  cluster.work_for(26h);
  check_none_warns();
}

TEST(ArchiveWriter, a_store_that_was_emptied_gets_a_base_within_the_hour) {
  cluster.checkpoint();
  store.objects.clear();
  cluster.work_for(2h);
  CHECK_HAS("the archive has a gap", cluster.leader().warnings());
  CHECK_IS("right", cluster.restores("latest", cluster.last()));
}

TEST(ArchiveWriter, a_follower_reports_a_gap_if_only_a_later_base_of_the_same_entry_is_left) {
  store.objects.clear();
  CHECK_SUCCEEDS(cluster.leader().archive_now());
  CHECK_SUCCEEDS(cluster.member(1).archive_now());
  CHECK_HAS("the archive has a gap", cluster.member(1).warnings());
}

TEST(ArchiveWriter, the_loss_of_the_newest_base_is_no_gap_while_an_older_one_leads_to_the_tip) {
  cluster.work_for(26h);
  CHECK_SUCCEEDS(cluster.member(1).archive_now());
  CHECK_EQUAL(2, count("base"));
  store.objects.erase(store.names("/base/").back());
  CHECK_SUCCEEDS(cluster.member(1).archive_now());
  CHECK_IS("", cluster.member(1).warnings());
}

TEST(ArchiveWriter, a_damaged_newest_piece_is_written_again) {
  write_for(10s);
  cluster.run(10s);
  store.objects[store.names("/log/").back()].pop_back();
  CHECK_SUCCEEDS(cluster.leader().archive_now());
  CHECK_IS("right", cluster.restores("latest", cluster.last()));
}

TEST(ArchiveWriter, deletion_keeps_every_state_within_keep_and_little_more) {
  for (int day = 0; day < 6; day++) {
    cluster.work_for(24h);
    for (raft::Index index = 5; index <= cluster.last(); index += 7) {
      if (cluster.log.slots[index].time >= world.now - 48h)
        CHECK_IS("right", cluster.restores(cluster.position(index), index));
    }
  }
  CHECK(count("base") <= 4 && count("pages") <= 4 && count("drill") <= 4);
  CHECK(count("log") <= 4 * 24);
  check_none_warns();
}

TEST(ArchiveWriter, a_failed_drill_deletes_nothing_causes_a_base_and_makes_all_members_warn) {
  cluster.work_for(4 * 24h + 2h);
  for (const char* folder : {"/base/", "/pages/", "/log/"}) {
    store.objects[store.names(folder).back()][70] ^= 1;
    if (folder == std::string("/log/")) cluster.write();  // so that no inspection replaces it
    const std::vector<std::string> before = store.names();
    cluster.run(10s);
    cluster.work_for(24h);
    check_all_warn("the archive's drill has failed");
    CHECK_HAS("has failed", list_spans(world.objects, {})->back().drill_problem);
    for (const std::string& name : before) CHECK(store.objects.contains(name));
    CHECK_IS("right", cluster.restores("latest", cluster.last()));
    cluster.work_for(24h);
    check_none_warns();
  }
}

TEST(ArchiveWriter, an_idle_leader_notices_within_a_day_that_the_store_was_emptied) {
  store.objects.clear();
  cluster.run(25h, 10min);
  CHECK_HAS("the archive has a gap", cluster.leader().warnings());
  CHECK_IS("right", cluster.restores("latest", cluster.last()));
}

TEST(ArchiveWriter, an_ordered_base_repairs_the_archive_and_reports_a_failure) {
  store.objects[store.names("/pages/").back()].pop_back();
  refuse("put");
  CHECK_HAS("does not put", cluster.leader().archive_now(ArchiveMonitor::Order::kBase).message());
  store.fault = nullptr;
  CHECK_SUCCEEDS(cluster.member(1).archive_now(ArchiveMonitor::Order::kBase));
  CHECK_IS("right", cluster.restores("latest", cluster.last()));
}

TEST(ArchiveWriter, a_deletion_that_ends_at_any_step_leaves_only_bases_that_can_be_restored) {
  int allowed = 0;
  store.fault = [&](const std::string& verb) {
    return verb == "remove" && allowed-- <= 0 ? Fault::kRefused : Fault::kNone;
  };
  cluster.work_for(4 * 24h + 2h);
  check_all_warn("cannot delete expired objects from the archive: the store does not remove");
  for (int steps = 1; steps < 8; steps++) {
    allowed = steps;
    cluster.work_for(24h);
    CHECK_EQUAL(1, spans());
    for (const std::string& head : store.names("/base/")) {
      const raft::Index index = parse_name(head).value_or(ListedObject{}).object.last.index;
      CHECK_IS("right", cluster.restores(cluster.position(index), index));
    }
  }
}

TEST(ArchiveWriter, a_clock_that_jumps_by_years_deletes_two_bases_and_stops_nothing) {
  refuse("remove");
  cluster.work_for(6 * 24h + 2h);
  store.fault = nullptr;
  const size_t bases = count("base");
  for (const auto jump : {5 * 365 * 24h, -5 * 365 * 24h}) {
    world.now += jump;
    write_for(20s);
    cluster.run(10s);
    if (jump > 0h) CHECK_EQUAL(bases - 2 + 1, count("base"));
    CHECK_IS("right", cluster.restores("latest", cluster.last()));
  }
  const size_t after = count("base");
  cluster.run(1h, 1min);
  CHECK_EQUAL(after, count("base"));
}

TEST(ArchiveWriter, the_folders_of_unrelated_clusters_are_never_deleted) {
  const std::vector<std::string> foreign = store.names();
  ModelCluster next(world, 2);
  next.work_for(5 * 24h);
  for (const std::string& name : foreign) CHECK(store.objects.contains(name));
}

TEST_GROUP(ArchiveModel){};

// Restarts and elections meet a store that refuses requests and loses answers. The log is always held, so nothing within
// `keep` may be missing.
TEST(ArchiveModel, no_state_is_lost_in_random_histories) {
  const unsigned seeds = std::getenv("DQLITE_LONG") != nullptr ? 500 : 12;
  for (unsigned seed = 1; seed <= seeds; seed++) {
    World world({.keep = 48h});
    world.random.seed(seed);
    ModelCluster cluster(world, 1);
    cluster.run(1s);
    std::mt19937 faults(seed);
    world.store->fault = [&](const std::string&) {
      return faults() % 6 != 0 ? Fault::kNone : Fault(1 + faults() % 2);
    };
    for (int round = 0; round < 200; round++) {
      const std::string name = world.random() % 2 == 0 ? "a" : "b";
      const auto event = world.random() % 20;
      if (event < 2) cluster.member(world.random() % 3).restart();
      if (event == 2) cluster.elect(world.random() % 3);
      if (event == 3) cluster.drop(name);
      if (event == 4 || event == 5) cluster.checkpoint();
      if (event == 6) cluster.run(12h, 4h);
      if (event > 6) cluster.write(name, event == 7 ? 2 : 0);
      cluster.run(std::chrono::seconds(world.random() % 40), 10s);
    }
    world.store->fault = nullptr;
    CHECK_SUCCEEDS(cluster.leader().archive_now());
    const std::string label = "seed " + std::to_string(seed) + ": ";
    CHECK_IS(label + "right", label + cluster.restores("latest", cluster.last()));
    for (raft::Index index = 1 + seed % 5; index <= cluster.last(); index += 5) {
      if (cluster.log.slots[index].time >= world.now - 48h)
        CHECK_IS(label + "right", label + cluster.restores(cluster.position(index), index));
    }
    for (Member& member : cluster.members)
      CHECK_TEXT(member.warnings().find("gap") == std::string::npos, label.c_str());
  }
}

}  // namespace dqlite::extension::archive::model
