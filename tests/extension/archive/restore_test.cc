// What a restore gives, and what it refuses.
#include "tests/extension/archive/model_cluster.h"

namespace dqlite::extension::archive::model {

TEST_GROUP(ArchiveRestore) {
  World world;
  ModelCluster cluster{world, 1};

  void setup() override {
    cluster.run(1s);
  }
  // Leaves an archive of format 1.
  void remove_links() {
    for (const std::string& name : world.store->names("/origin/")) world.store->objects.erase(name);
  }
  // Returns the index of the last one.
  raft::Index write_pieces(ModelCluster & writing, int count) {
    for (int i = 0; i < count; i++) {
      writing.write();
      writing.run(10s);
    }
    return writing.last();
  }
};

TEST(ArchiveRestore, every_position_of_a_random_history_is_restored_byte_for_byte) {
  for (int round = 0; round < 120; round++) {
    const std::string name = std::string(1, static_cast<char>('a' + world.random() % 3));
    const auto event = world.random() % 16;
    if (event == 0) cluster.drop(name);
    if (event == 1) cluster.abandon_fragments(name);
    if (event == 2) cluster.elect(world.random() % 3);
    if (event == 3) cluster.checkpoint();
    if (event == 4) cluster.run(25h, 25h);
    if (event > 4) cluster.write(name, event < 8 ? 3 : 0);
    cluster.run(3s);
  }
  CHECK_SUCCEEDS(cluster.leader().archive_now());
  CHECK(world.store->names("/base/").size() > 3);
  const Result<std::vector<Planner::Span>> spans = list_spans(world.objects, {});
  CHECK_EQUAL(1, spans->size());
  CHECK_IS(cluster.position(cluster.last()), spans->front().position);
  const raft::Index first =
      parse_name(world.store->names("/base/").front()).value_or(ListedObject{}).object.last.index;
  CHECK(first < cluster.last() / 2);
  for (raft::Index index = first; index <= cluster.last(); index++)
    CHECK_IS("right", cluster.restores(cluster.position(index), index));
}

TEST(ArchiveRestore, a_time_stops_before_the_first_transaction_that_may_be_later) {
  std::vector<std::pair<UtcTime, raft::Index>> before;
  for (int i = 0; i < 12; i++) {
    before.emplace_back(world.now, cluster.last());
    cluster.write();
    CHECK_SUCCEEDS(cluster.leader().archive_now());  // so that the mark is in the previous piece
    cluster.write();
    cluster.run(4s);
  }
  cluster.run(10s);
  for (size_t i = 1; i < before.size(); i++) {
    CHECK_IS("right", cluster.restores(time_text(before[i].first), before[i].second));
    CHECK_IS("right", cluster.restores(time_text(before[i - 1].first + 10ms), before[i].second));
  }
  CHECK_IS("right", cluster.restores(time_text(world.now), cluster.last()));
  CHECK_IS("right", cluster.restores("18 seconds ago", before[10].second));
  CHECK_HAS("in the future: it is now " + time_text(world.now),
            cluster.restores(time_text(world.now + 1h), 0));
  CHECK_HAS(
      "in the future",
      plan_history(world.objects, time_text(world.now + 1h), "latest", {}, {world.now}).status().message());
  CHECK_SUCCEEDS(plan_history(world.objects, "1h", "2999-01-01", {}, {world.now}));
  CHECK_HAS("what can be restored is 2026-12-26 00:00:01.00 to", cluster.restores("2026-12-25", 0));
}

TEST(ArchiveRestore, a_drop_does_not_take_the_time_of_the_transaction_before_it) {
  const raft::Index written = write_pieces(cluster, 1);
  const UtcTime between = world.now;
  world.now += 1h;
  cluster.drop("app.db");
  cluster.run(10s);
  CHECK_IS("right", cluster.restores(time_text(between), written));
  CHECK_IS("right", cluster.restores("latest", cluster.last()));
}

TEST(ArchiveRestore, transactions_of_a_leader_without_marks_have_the_time_of_their_piece) {
  const raft::Index marked = write_pieces(cluster, 1);
  cluster.member(1).has_archive = false;
  cluster.elect(1);
  const UtcTime written_at = world.now;
  cluster.write();
  cluster.run(2min);
  CHECK_IS("right", cluster.restores(time_text(written_at + 30s), marked));
  CHECK_IS("right", cluster.restores(time_text(world.now), cluster.last()));
}

TEST(ArchiveRestore, a_malformed_moment_or_an_unknown_position_is_refused) {
  write_pieces(cluster, 1);
  for (const char* at : {"", "now", "p-1", "p-00000001-3/", "p-00000001-03", "p-00000001-3/x"})
    CHECK_HAS("invalid moment", cluster.restores(at, 0));
  for (const char* at : {"p-00000002-3", "p-00000001-ff", "p-00000001-3/9"})
    CHECK_HAS("does not have the position", cluster.restores(at, 0));
  CHECK_IS("right", cluster.restores(" P-00000001-4/1\n", 4));
  world.store->objects.clear();
  CHECK_HAS("there is no archive in", cluster.restores("latest", 0));
}

TEST(ArchiveRestore, with_any_object_missing_or_damaged_the_result_is_right_or_refused) {
  std::vector<std::pair<std::string, raft::Index>> moments;
  for (int i = 0; i < 6; i++) {
    if (i == 2) cluster.checkpoint();
    if (i == 4) cluster.run(25h, 25h);
    cluster.write();
    moments.emplace_back(cluster.position(cluster.last()), cluster.last());
    moments.emplace_back(time_text(world.now + 10ms), cluster.last());
    cluster.run(10s);
  }
  moments.emplace_back("latest", cluster.last());
  const std::map<std::string, Bytes> intact = world.store->objects;
  const std::string newest_piece = world.store->names("/log/").back();
  for (const auto& [name, bytes] : intact) {
    for (int damage = 0; damage < 4; damage++) {
      if (damage == 0 && name == newest_piece) continue;  // nothing tells that it has existed
      world.store->objects = intact;
      if (damage == 0) world.store->objects.erase(name);
      if (damage == 1) world.store->objects[name].resize(bytes.size() / 2);
      if (damage == 2) world.store->objects[name][bytes.size() / 2] ^= 1;
      if (damage == 3)
        world.store->objects[name] = intact.at(name == newest_piece ? intact.begin()->first : newest_piece);
      for (const auto& [at, index] : moments) {
        const std::string outcome = cluster.restores(at, index);
        CHECK_TEXT(outcome != "wrong", name.c_str());
        // The base before serves for the newest one.
        if (at == "latest" && name.find("/log/") == name.npos) CHECK_IS("right", outcome);
      }
    }
  }
}

TEST(ArchiveRestore, the_error_for_a_missing_or_damaged_piece_names_it_and_the_last_position) {
  const raft::Index last_good = write_pieces(cluster, 2);
  write_pieces(cluster, 1);
  const std::string lost = world.store->names("/log/").back();
  write_pieces(cluster, 1);
  world.store->objects[lost].pop_back();
  CHECK_HAS(lost, cluster.restores("latest", 0));
  CHECK_HAS("the last position that can be restored is " + cluster.position(last_good),
            cluster.restores("latest", 0));
  world.store->objects.erase(lost);
  CHECK_HAS(lost.substr(0, lost.rfind('/') + 35) + "*, is missing", cluster.restores("latest", 0));
  CHECK_HAS(" to " + cluster.position(last_good) + ")", cluster.restores("latest", 0));
}

TEST(ArchiveRestore, in_format_1_directories_that_were_set_back_make_the_newer_branch) {
  const raft::Index shared = write_pieces(cluster, 2);
  const UtcTime shared_time = world.now - 5s;
  const ModelLog copy = cluster.log;
  cluster.elect(0, 900);
  const raft::Index old_tip = write_pieces(cluster, 2);
  world.now += 1h;
  const UtcTime idle_time = world.now;
  world.now += 1h;
  ModelCluster set_back(world, copy);
  set_back.elect(0, 800);
  write_pieces(set_back, 3);
  remove_links();
  CHECK_IS("right", set_back.restores("latest", set_back.last()));
  CHECK_IS("right", set_back.restores(time_text(shared_time), shared));
  CHECK_HAS(cluster.position(old_tip) + "/901", set_back.restores(time_text(idle_time), 0));
  CHECK_HAS("several histories", set_back.restores(cluster.position(old_tip), 0));
  CHECK_IS("right", cluster.restores(cluster.position(old_tip) + "/901", old_tip));
  CHECK_IS("right", set_back.restores(cluster.position(old_tip) + "/801", old_tip));
  write_pieces(cluster, 1);
  remove_links();
  CHECK_HAS("several histories", cluster.restores("latest", 0));
}

TEST(ArchiveRestore, in_format_1_latest_is_the_newer_cluster_unless_the_older_one_is_still_written) {
  const raft::Index old_tip = write_pieces(cluster, 2);
  const UtcTime old_time = world.now - 9s;
  ModelCluster next(world, 2);
  write_pieces(next, 2);
  remove_links();
  CHECK_IS("right", next.restores("latest", next.last()));
  CHECK_IS("right", cluster.restores(time_text(old_time), old_tip));
  write_pieces(cluster, 1);
  remove_links();
  CHECK_HAS(next.position(next.last()) + "/1", cluster.restores("latest", 0));
}

TEST(ArchiveRestore, a_running_cluster_that_is_idle_is_not_given_the_state_of_its_copy) {
  write_pieces(cluster, 1);
  ModelCluster copy(world, 2);
  write_pieces(copy, 2);
  remove_links();
  for (const std::string& at : {std::string("latest"), time_text(world.now - 5s)}) {
    const Result<RestorePlan> plan = plan_restore(world.objects, at, {}, {world.now, cluster.log.cluster});
    CHECK_HAS("choose the position " + cluster.position(cluster.last()), plan.status().message());
    CHECK_SUCCEEDS(plan_restore(world.objects, at, {}, {world.now, copy.log.cluster}));
  }
}

TEST(ArchiveRestore, a_clone_in_the_same_term_is_noticed_by_the_restore_and_by_the_writer) {
  const raft::Index shared = write_pieces(cluster, 1);
  ModelCluster clone(world, cluster.log);
  clone.run(1s);
  write_pieces(cluster, 1);
  write_pieces(clone, 2);
  CHECK_HAS("two histories with the same positions", cluster.restores("latest", 0));
  CHECK_IS("right", cluster.restores(cluster.position(shared), shared));
  for (int i = 0; i < 3; i++) cluster.write();
  CHECK_SUCCEEDS(cluster.leader().archive_now());
  CHECK_HAS("a copy of this cluster writes to the same store", cluster.leader().warnings());
}

TEST(ArchiveRestore, a_history_begins_with_the_archive_and_does_not_pass_over_a_gap) {
  const auto from = [this](const std::string& text) {
    const Result<RestorePlan> plan = plan_history(world.objects, text, "latest", {}, {world.now});
    return plan ? std::to_string(plan->from.index) : plan.status().message();
  };
  const raft::Index first = write_pieces(cluster, 1);
  const UtcTime between = world.now - 1s;
  write_pieces(cluster, 1);
  CHECK_IS("0", from("2000-01-01"));
  CHECK_IS(std::to_string(first), from(time_text(between)));
  CHECK_IS(std::to_string(first), from(cluster.position(first)));
  cluster.leader().holds_log = false;
  cluster.write();
  cluster.checkpoint();
  write_pieces(cluster, 2);
  CHECK_HAS("or a gap", from("2000-01-01"));
}

}  // namespace dqlite::extension::archive::model
