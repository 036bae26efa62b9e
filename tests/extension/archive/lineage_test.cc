// Clusters that start from the archive: which one is `latest`, what they warn of, and what expires.
#include "extension/archive/expiry.h"
#include "tests/extension/archive/model_cluster.h"

namespace dqlite::extension::archive::model {

using Order = ArchiveMonitor::Order;

TEST_GROUP(ArchiveLineage) {
  std::unique_ptr<World> owned = std::make_unique<World>(Settings{.keep = 48h});
  std::unique_ptr<ModelCluster> first;
  uint64_t next_id = 2;

  World& world() {
    return *owned;
  }
  void setup() override {
    first = std::make_unique<ModelCluster>(world(), ModelLog{{uint64_t{1} << 32, 1}}, 1);
    first->elect(0);
    commit(*first, "b.db");
    commit(*first);
  }
  void prefer_successor() {
    first.reset();
    owned = std::make_unique<World>(Settings{.prefers_successor = true});
    setup();
  }
  // Returns the index of the transaction, which is archived.
  raft::Index commit(ModelCluster & cluster, const std::string& name = "app.db") {
    world().now += 1s;
    cluster.write(name);
    CHECK_SUCCEEDS(cluster.leader().archive_now(Order::kFlush));
    world().now += 1s;
    return cluster.last();
  }
  std::unique_ptr<ModelCluster> start(const std::string& at = "latest",
                                      std::chrono::milliseconds skew = 0ms) {
    Result<std::unique_ptr<ModelCluster>> cluster = ModelCluster::start(world(), next_id++, at, skew);
    CHECK_SUCCEEDS(cluster);
    (*cluster)->run(1s);
    return std::move(*cluster);
  }
  std::string refusal(const std::string& at = "latest") {
    return ModelCluster::start(world(), next_id++, at).status().message();
  }
  static std::string latest(ModelCluster & cluster) {
    return cluster.restores("latest", cluster.last());
  }
  size_t count(const std::string& part) {
    return world().store->names(part).size();
  }
};

TEST(ArchiveLineage, a_start_writes_nothing_until_its_first_transaction_and_then_no_base) {
  const std::vector<std::string> before = world().store->names();
  const auto second = start();
  second->checkpoint();
  second->run(2h, 1min);
  CHECK_SUCCEEDS(second->leader().archive_now());
  CHECK(second->leader().state().inherited == Position({first->log.cluster, {first->last(), 1}}));
  CHECK(before == world().store->names());
  commit(*second, "b.db");
  CHECK_IS("right", latest(*second));
  CHECK_EQUAL(1, count("/base/"));
  CHECK_EQUAL(1, list_spans(world().objects, {})->size());
  CHECK_IS("", second->leader().warnings());
}

TEST(ArchiveLineage, planning_reads_no_object_of_an_ancestor_and_ignores_wrong_clocks) {
  std::unique_ptr<ModelCluster> job;
  for (int i = 0; i < 30; i++) commit(*(job = start("latest", i % 2 == 0 ? 1h : -1h)));
  world().store->requests = 0;
  CHECK_SUCCEEDS(plan_restore(world().objects, "latest", {}));
  CHECK_EQUAL(3, world().store->requests);  // the listing, and the two pieces of the last job
  CHECK_IS("right", latest(*job));
}

TEST(ArchiveLineage, a_start_writes_a_base_when_the_pieces_are_many_or_a_day_old) {
  for (int i = 0; i < 52; i++) commit(*start());
  CHECK_EQUAL(2, count("/base/"));
  world().now += 24h;
  const auto reader = start();
  CHECK_EQUAL(3, count("/base/"));
  CHECK_EQUAL(0, count(reader->log.cluster.text()));
  world().now += 24h;
  start();
  CHECK_EQUAL(3, count("/base/"));
}

TEST(ArchiveLineage, times_and_the_history_follow_the_ancestors) {
  const raft::Index last = first->last();
  const UtcTime between = world().now + 1h;
  world().now += 2h;
  const auto second = start();
  const raft::Index written = commit(*second);
  const UtcTime then = world().now;
  commit(*start());
  CHECK_IS("right", first->restores(time_text(between), last));
  CHECK_IS("right", second->restores(time_text(then), written));
  const Result<RestorePlan> history = plan_history(world().objects, "1d", "latest", {}, {world().now});
  CHECK_SUCCEEDS(history);
  CHECK(history->line.branches().size() == 3 && history->from.branch == 0);
}

TEST(ArchiveLineage, a_time_is_not_answered_by_a_child_that_lacks_a_transaction_of_its_parent) {
  const auto early = start();
  commit(*first);
  const UtcTime then = world().now;
  world().now += 1min;
  const auto late = start();
  commit(*early);
  commit(*late);
  CHECK_HAS("several histories", first->restores(time_text(then), first->last()));
}

TEST(ArchiveLineage, an_idle_parent_is_no_fork_until_it_has_lived_on_for_an_hour) {
  const auto second = start();
  commit(*second);
  first->checkpoint();
  CHECK_SUCCEEDS(first->leader().archive_now());
  CHECK_HAS("cluster 00000002 has also written", first->leader().warnings());
  world().now += 5h;
  world().jumped += 5h;
  first->run(55min, 1min);
  CHECK_IS("right", latest(*second));
  first->run(10min, 1min);
  CHECK_HAS("restore=" + first->position(first->last()), refusal());
  CHECK_SUCCEEDS(first->leader().archive_now(Order::kChoose));
  CHECK_IS("right", latest(*first));
  CHECK_IS("", first->leader().warnings());
  commit(*second);
  CHECK_HAS("several histories", refusal());
}

TEST(ArchiveLineage, a_new_cluster_warns_within_ten_minutes_that_its_parent_has_written) {
  const auto second = start();
  second->run(2min);
  commit(*first);
  second->run(8min);
  CHECK_HAS("cluster 00000001 has also written", second->leader().warnings());
  second->run(9 * 24h, 1h);
  CHECK_IS("right", latest(*first));
}

TEST(ArchiveLineage, follower_that_inspects_before_the_origin_is_written_warns_only_of_a_real_fork) {
  const auto founder = start();
  ModelCluster joined(world(), founder->log);
  joined.log.descent = {};
  Member& follower = joined.member(1);
  follower.start = founder->leader().start;
  follower.step();
  CHECK_IS("", follower.warnings());
  CHECK_FALSE(follower.state().has_fork);

  commit(*founder);
  commit(*first);
  joined.log.slots = founder->log.slots;
  world().now += 1min;
  follower.step();
  CHECK_HAS("cluster 00000001 has also written", follower.warnings());
}

TEST(ArchiveLineage, with_overlap_successor_the_child_wins_and_counts_what_it_discards) {
  prefer_successor();
  const auto second = start();
  const auto sibling = start();
  commit(*second);
  commit(*first);
  const raft::Index lost = commit(*first);
  second->run(2min);
  CHECK_IS("right", latest(*second));
  CHECK_HAS("discarded 2 transactions", second->leader().warnings());
  CHECK_HAS(first->position(lost), second->leader().warnings());
  CHECK_IS("right", first->restores(first->position(lost), lost));
  commit(*sibling);
  CHECK_HAS("several histories", refusal());
}

TEST(ArchiveLineage, parent_that_outlives_its_successor_is_a_fork) {
  prefer_successor();
  commit(*start());
  world().now += 2min;
  const std::string position = first->position(commit(*first));
  CHECK_HAS("restore=" + position, refusal());

  const auto chosen = start(position);
  commit(*chosen);
  CHECK_IS("right", latest(*chosen));
}

TEST(ArchiveLineage, long_overlap_is_no_fork_if_the_successor_keeps_writing) {
  prefer_successor();
  const auto second = start();
  commit(*second);
  world().now += 10min;
  commit(*first);
  commit(*second);
  CHECK_IS("right", latest(*second));
}

TEST(ArchiveLineage, later_descendants_warn_of_discarded_transactions) {
  prefer_successor();
  commit(*start());
  commit(*first);
  CHECK_HAS("discarded 1 transactions", start()->leader().warnings());
}

TEST(ArchiveLineage, a_chosen_position_is_not_applied_again_over_later_transactions) {
  const std::string position = first->position(first->last());
  const std::string time = time_text(world().now);
  const raft::Index undone = commit(*first);
  const UtcTime undone_at = world().now - 500ms;
  start(position);
  const auto second = start(position);
  commit(*second);
  CHECK_IS("right", latest(*second));
  CHECK_IS("right", first->restores(time_text(undone_at), undone));
  const std::string again = "restore=" + second->position(2);
  CHECK_HAS(again, refusal(position));
  CHECK_HAS(again, refusal(time));
  CHECK_HAS("give the time instead", refusal("1s"));
  const auto third = start(second->position(2));
  CHECK_IS("right", latest(*third));
}

TEST(ArchiveLineage, a_link_does_not_extend_a_branch_over_a_gap_or_a_lost_piece) {
  const std::string before_gap = first->position(first->last());
  first->write();
  const std::string in_gap = time_text(world().now += 1h);
  first->leader().holds_log = false;
  first->checkpoint();
  first->run(1h, 1h);
  first->leader().holds_log = true;
  const raft::Index last = commit(*first);
  const std::string after_gap = time_text(world().now += 1h);
  world().now += 1h;
  const auto second = start(before_gap);
  CHECK_HAS("does not have the state of", first->restores(in_gap, 0));
  CHECK_IS("right", first->restores(after_gap, last));

  commit(*second);
  const std::string lost = world().store->names(second->log.cluster.text() + "/log/").back();
  const std::string after_lost = time_text(world().now += 1h);
  world().now += 1h;
  commit(*start());
  world().store->objects.erase(lost);
  CHECK_HAS("does not have the state of", second->restores(after_lost, 0));
}

TEST(ArchiveLineage, members_that_only_read_make_no_fork_with_a_base) {
  const auto readers = start();
  readers->members.emplace_back(*readers, 1).start = readers->leader().start;
  readers->run(1s);
  CHECK_EQUAL(1, count(readers->log.cluster.text() + "/origin/"));
  commit(*first);
  readers->run(9 * 24h, 1h);
  CHECK_IS("right", latest(*first));
}

TEST(ArchiveLineage, a_choice_can_be_undone_for_keep_however_old_the_abandoned_end_is) {
  const auto other = start();
  const raft::Index abandoned = commit(*other);
  commit(*first);
  first->work_for(4 * 24h);
  CHECK_SUCCEEDS(first->leader().archive_now(Order::kChoose));
  first->work_for(47h);
  CHECK_IS("right", other->restores(other->position(abandoned), abandoned));
  first->work_for(3 * 24h);
  CHECK_EQUAL(0, count(other->log.cluster.text() + "/log/"));
  CHECK_IS("right", latest(*first));
}

TEST(ArchiveLineage, a_directory_that_was_set_back_is_a_fork_only_if_it_writes) {
  const ModelLog copy = first->log;
  const raft::Index last = commit(*first);
  ModelCluster set_back(world(), copy, 1);
  set_back.elect(0, 7);
  set_back.run(2min);
  CHECK_IS("right", first->restores("latest", last));
  CHECK_HAS("another copy of this cluster", set_back.leader().warnings());
  commit(set_back);
  CHECK_HAS("several histories", refusal());
  CHECK_SUCCEEDS(set_back.leader().archive_now(Order::kChoose));
  CHECK_IS("right", latest(set_back));
}

TEST(ArchiveLineage, a_check_warns_of_the_fork_that_its_own_piece_has_made) {
  ModelCluster set_back(world(), first->log, 1);
  commit(*first);
  set_back.elect(0, 7);
  set_back.write();
  CHECK_SUCCEEDS(set_back.leader().archive_now());
  CHECK_HAS("another copy of this cluster", set_back.leader().warnings());
}

TEST(ArchiveLineage, a_directory_that_was_set_back_warns_in_the_step_after_its_first_piece) {
  ModelCluster set_back(world(), first->log, 1);
  commit(*first);
  set_back.elect(0, 7);
  set_back.run(2s);
  CHECK_HAS("another copy of this cluster", set_back.leader().warnings());
}

TEST(ArchiveLineage, the_deletion_after_a_start_does_not_count_as_a_drill_that_passed) {
  const auto second = start();
  const raft::EntryId last = second->log.slots[commit(*second)].entry.id();
  const std::string problem = "the archive's drill has failed";
  const Object report{.kind = ObjectKind::kDrill, .last = last, .time = world().now};
  CHECK_SUCCEEDS(
      world().objects.write(name_of(second->log.cluster, report), Bytes(problem.begin(), problem.end()), {}));
  second->log.descent.has_expired_objects = true;
  second->leader().restart();
  second->run(3s);
  CHECK_HAS(problem, second->leader().warnings());
}

TEST(ArchiveLineage, a_cluster_that_replaces_another_closes_it_until_an_operator_names_it) {
  ModelCluster fresh(
      world(),
      {.cluster = {uint64_t{99} << 32, 99}, .descent = {.duty = Descent::Duty::kClose, .time = world().now}},
      1);
  fresh.elect(0);
  commit(fresh);
  std::unique_ptr<ModelCluster> job;
  for (int day = 0; day < 8; day++) {
    world().now += 25h;
    commit(*(job = start()));
  }
  CHECK_IS("right", first->restores(first->position(first->last()), first->last()));
  CHECK_EQUAL(0, count(fresh.log.cluster.text() + "/log/"));
  const Result<Lineage> lineage = Lineage::read(world().objects, {}, {});
  const Position own = lineage->ends().at(0)->position();
  CHECK_HAS("belongs to the newest history",
            objects_of_closed(*lineage, own, job->log.cluster.text()).status().message());
  CHECK_HAS("no cluster", objects_of_closed(*lineage, own, "0000").status().message());
  CHECK_SUCCEEDS(
      remove_closed(*world().store, *lineage, own, *objects_of_closed(*lineage, own, "00000001"), {}));
  CHECK_EQUAL(0, count(first->log.cluster.text() + "/"));
  CHECK_IS("right", latest(*job));
}

TEST(ArchiveLineage, a_deletion_that_includes_a_young_or_needed_object_deletes_nothing) {
  const Position own{first->log.cluster, {first->last(), 1}};
  const Object old_report{.kind = ObjectKind::kDrill, .last = own.entry, .time = world().now - 100h};
  const Object young_report{.kind = ObjectKind::kDrill, .last = own.entry, .time = world().now + 1h};
  for (const Object& report : {old_report, young_report})
    CHECK_SUCCEEDS(world().objects.write(name_of(own.cluster, report), Bytes(), {}));

  const Result<Lineage> lineage = Lineage::read(world().objects, {}, {});
  const Listing& listing = lineage->find(own.cluster)->listing;
  const Retention retention{own, world().now};
  const std::vector<std::string> before = world().store->names();
  for (const Object& wrong :
       {young_report, listing.heads.at(0), listing.parts.at(0), listing.pieces.back()}) {
    const std::vector<ListedObject> objects{{own.cluster, old_report}, {own.cluster, wrong}};
    CHECK_HAS("internal check failed",
              remove_expired(*world().store, *lineage, retention, objects, {}).message());
    CHECK_HAS("internal check failed", remove_closed(*world().store, *lineage, own, objects, {}).message());
    CHECK(before == world().store->names());
  }

  const std::vector<ListedObject> expired{{own.cluster, old_report}};
  CHECK_SUCCEEDS(remove_expired(*world().store, *lineage, retention, expired, {}));
  CHECK_EQUAL(before.size() - 1, world().store->names().size());
}

TEST(ArchiveLineage, a_deletion_during_a_fork_deletes_nothing) {
  const auto second = start();
  commit(*second);
  commit(*first);
  const Position own{first->log.cluster, {first->last(), 1}};
  const Result<Lineage> lineage = Lineage::read(world().objects, {}, {});
  CHECK_EQUAL(2, lineage->ends().size());

  const std::vector<ListedObject> rival{
      {second->log.cluster, lineage->find(second->log.cluster)->listing.pieces.back()}};
  const std::vector<std::string> before = world().store->names();
  CHECK_HAS("internal check failed",
            remove_expired(*world().store, *lineage, {own, UtcTime::max()}, rival, {}).message());
  CHECK(before == world().store->names());
}

TEST(ArchiveLineage, a_cluster_that_never_completed_a_base_is_no_end_but_one_without_its_origin_is) {
  ModelCluster unborn(world(), 99);
  unborn.write();
  unborn.run(1s);
  world().store->objects.erase(world().store->names(unborn.log.cluster.text() + "/base/").at(0));
  const auto second = start();
  commit(*second);
  CHECK_IS("right", latest(*second));
  world().store->objects.erase(world().store->names(second->log.cluster.text() + "/origin/").at(0));
  CHECK_HAS("its origin", refusal());
}

TEST(ArchiveLineage, a_start_from_format_1_continues_the_newest_cluster_and_leaves_the_older_one) {
  world().now += 1h;
  ModelCluster newer(world(), 99);
  commit(newer);
  for (const std::string& name : world().store->names("/origin/")) world().store->objects.erase(name);
  std::unique_ptr<ModelCluster> job;
  for (int day = 0; day < 8; day++) {
    world().now += 25h;
    commit(*(job = start()));
  }
  CHECK_IS("right", latest(*job));
  CHECK_EQUAL(0, count(newer.log.cluster.text() + "/"));
  CHECK_IS("right", first->restores(first->position(first->last()), first->last()));
}

}  // namespace dqlite::extension::archive::model
