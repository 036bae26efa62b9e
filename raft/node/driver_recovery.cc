// Part of the driver that makes a running member a cluster of one after its majority was lost
// (raft/recovery/force_new_cluster.h).
#include "raft/node/driver.h"

namespace dqlite::raft {

void Driver::recover(bool force, const NewClusterCompletion& completion) {
  switch (phase_) {
    case Phase::kEnded:
      return completion->complete(end_reason_);
    case Phase::kNew:
    case Phase::kFounding:
      return completion->complete(
          Status(Code::kRefused,
                 "this node belongs to no cluster yet: there is nothing to recover. A write founds "
                 "one, and dqlite_join makes it a member of another"));
    case Phase::kJoining:
    case Phase::kEntering:
      return completion->complete(Status(
          Code::kRefused, refusal().message() +
                              ": it holds nothing that could be recovered. If that cluster is lost, name a "
                              "member of another with dqlite_join, or empty this node's directory"));
    case Phase::kLeaving:
      return completion->complete(Status(Code::kBusy, refusal().message() + " already"));
    case Phase::kMember:
      break;
  }
  // A removed member is older than what the cluster agreed on without it, and its users are told to let it
  // join again.
  if (member_->is_removed()) {
    return completion->complete(Status(
        Code::kRefused,
        refusal_of_removed().message() +
            ". It is not recovered by force, since the cluster went on without it: recover a member. If that whole "
            "cluster is lost, move dqlite-node away: the database file is then the first state of a new one"));
  }
  member_->probe_quorum(
      [this, force, completion](const Status& probed) { quorum_probed(force, probed, completion); });
}

void Driver::quorum_probed(bool force, const Status& probed, const NewClusterCompletion& completion) {
  if (phase_ != Phase::kMember) return completion->complete(probed ? refusal() : probed);
  const NewClusterPlan plan = member_->new_cluster_plan();
  Status allowed = probed;
  if (allowed && plan.kept < plan.self.id) {
    allowed = {Code::kRefused,
               "this node has not got the state of its cluster yet, so it holds nothing that could be "
               "recovered: recover another member"};
  }
  if (!force) {
    const std::string text =
        allowed ? text_of_proposal(plan)
                : "Nothing was changed, and dqlite_recover('force') would be refused: " + allowed.message();
    return completion->complete(NewClusterAnswer{false, text});
  }
  if (!allowed) return completion->complete(allowed);
  phase_ = Phase::kLeaving;  // messages are no longer taken in
  parts_.reader.post([this, plan, completion] {
    Result<Identity> identity = decide_new_cluster(parts_.file);
    loop_.post([this, plan, identity, completion] { decided(plan, identity, completion); });
  });
}

void Driver::decided(const NewClusterPlan& plan, const Result<Identity>& identity,
                     const NewClusterCompletion& completion) {
  if (phase_ != Phase::kLeaving) return completion->complete(end_reason_);
  if (!identity) {
    const Status reason = identity.status().in("making this node a cluster of one");
    completion->complete(reason);
    phase_ = Phase::kMember;
    // The decision may be on the disk all the same: then this is no member of the old cluster any more.
    if (failure_class(reason.code()) == FailureClass::kFatal) poison(reason);
    return;
  }
  set_identity(*identity);
  const std::string report = text_of_report(plan, identity->cluster_id);
  if (!member_->can_force_new_cluster()) {
    completion->complete(NewClusterAnswer{false, report + " " + kAtNextStart});
    return poison({Code::kPoisoned, "this node was made a cluster of one by dqlite_recover('force'). " +
                                        std::string(kAtNextStart)});
  }
  phase_ = Phase::kMember;
  Result<Index> at = member_->force_new_cluster(*identity);
  if (!at) {
    completion->complete(at.status());
    return poison(at.status());
  }
  alone_at_ = *at;
  completion->complete(NewClusterAnswer{true, report});
}

// Does the last step when the entry is committed. A failure costs nothing: the next start repeats it.
void Driver::maybe_end_new_cluster() {
  if (alone_at_ == 0 || member_->commit_index() < alone_at_) return;
  alone_at_ = 0;
  identity_.forces_new_cluster = false;
  parts_.reader.post([this] { (void)end_new_cluster(parts_.file); });
}

}  // namespace dqlite::raft
