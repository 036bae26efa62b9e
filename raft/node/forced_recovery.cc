#include "raft/node/forced_recovery.h"

#include "codec/node/recovery_plan.h"

namespace dqlite::raft {

Status ForcedRecovery::refusal() {
  return {Code::kNoQuorum, "dqlite_recover('force') is making this node a new single-node cluster"};
}

void ForcedRecovery::begin(bool force, const std::string& damage, const NewClusterCompletion& completion) {
  if (is_leaving_)
    return completion->complete(Status(Code::kBusy, refusal().message() + "; wait for it to finish"));
  // A removed member is older than what the cluster agreed on without it, and its users are told to let it
  // join again.
  if (member_.is_removed() || member_.wants_to_rejoin()) {
    return completion->complete(
        Status(Code::kRefused,
               refusal_of_removed().message() +
                   ". Forced recovery is refused because the cluster continued without this node; "
                   "recover a current member instead. If the whole cluster is lost, move the "
                   "dqlite-node directory away; the database file then becomes the initial state of a "
                   "new cluster"));
  }
  member_.probe_quorum([this, force, damage, completion](const Status& probed) {
    const std::vector<Member> others = probed ? member_.reachable_members() : std::vector<Member>();
    if (others.empty()) return members_probed(force, damage, probed, {}, completion);
    const auto survivors = std::make_shared<std::vector<Survivor>>();
    for (const Member& other : others) {
      member_.ask_survivor(other, [this, force, damage, completion, survivors,
                                   count = others.size()](const Survivor& survivor) {
        survivors->push_back(survivor);
        if (survivors->size() == count) members_probed(force, damage, Status::ok(), *survivors, completion);
      });
    }
  });
}

void ForcedRecovery::members_probed(bool force, const std::string& damage, const Status& probed,
                                    const std::vector<Survivor>& survivors,
                                    const NewClusterCompletion& completion) {
  if (is_leaving_ || !shared_.ended().is_ok()) return completion->complete(probed ? refusal() : probed);
  NewClusterPlan plan = member_.new_cluster_plan();
  plan.survivors = survivors;
  plan.damage = damage;
  Status allowed = probed ? check_best_survivor(plan) : probed;
  if (allowed && member_.core().role() == Role::kLeader)
    allowed = {Code::kRefused, "nothing to recover: this node has just been elected leader"};
  if (allowed && plan.kept < plan.self.id) {
    allowed = {Code::kRefused,
               "nothing to recover: this node has not received its cluster's data yet; recover "
               "another member"};
  }
  if (!force) {
    const std::string text = allowed ? text_of_proposal(plan) : codec::kRefusedRecovery + allowed.message();
    return completion->complete(NewClusterAnswer{false, text});
  }
  if (!allowed) return completion->complete(allowed);
  is_leaving_ = true;
  reader_.post([this, plan, completion] {
    Result<Identity> identity = decide_new_cluster(file_, !plan.forgotten.empty());
    loop_.post([this, plan, identity, completion] { decided(plan, identity, completion); });
  });
}

void ForcedRecovery::decided(const NewClusterPlan& plan, const Result<Identity>& identity,
                             const NewClusterCompletion& completion) {
  if (const Status ended = shared_.ended(); !ended.is_ok()) return completion->complete(ended);
  if (!identity) {
    const Status reason = identity.status().in("making this node a single-node cluster");
    completion->complete(reason);
    is_leaving_ = false;
    // The decision may be on the disk despite the error. Then this node has left the old cluster.
    if (failure_class(reason.code()) == FailureClass::kFatal) events_.poison(reason);
    return;
  }
  events_.decided(*identity);
  const std::string report = text_of_report(plan, identity->cluster_id);
  if (!member_.can_force_new_cluster()) {
    completion->complete(NewClusterAnswer{false, report + " " + kAtNextStart});
    return events_.poison({Code::kPoisoned, "dqlite_recover('force') made this node a single-node cluster. " +
                                                std::string(kAtNextStart)});
  }
  is_leaving_ = false;
  Result<Index> at = member_.force_new_cluster(*identity, file_.feature_level());
  if (!at) {
    completion->complete(at.status());
    return events_.poison(at.status());
  }
  alone_at_ = *at;
  completion->complete(NewClusterAnswer{true, report});
}

// A failure is harmless, because the next start repeats this step.
void ForcedRecovery::maybe_finish() {
  if (alone_at_ == 0 || member_.commit_index() < alone_at_) return;
  alone_at_ = 0;
  events_.finished();
  reader_.post([this] { (void)end_new_cluster(file_); });
}

}  // namespace dqlite::raft
