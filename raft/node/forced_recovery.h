// Makes a running member a cluster of one after its majority was lost: dqlite_recover(). The steps, and why a
// crash between them is safe, are in raft/recovery/force_new_cluster.h.
//
// The driver has one for its member. Loop thread; the reader saves the identity.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "raft/node/member_runtime.h"

namespace dqlite::raft {

struct NewClusterAnswer {
  bool leads = false;  // true if this node will soon lead a cluster of one
  std::string text;
};
using NewClusterCompletion = std::shared_ptr<Completion<Result<NewClusterAnswer>>>;

class ForcedRecovery {
 public:
  struct Events {
    // The identity file has the id of the new cluster.
    std::function<void(const Identity&)> decided;
    // The recovery is committed, and `Identity::forces_new_cluster` is being cleared.
    std::function<void()> finished;
    // The callee must end `SharedNodeState` before it returns.
    std::function<void(const Status&)> poison;
  };

  ForcedRecovery(MemberRuntime& member, IdentityFile& file, const SharedNodeState& shared, EventLoop& loop,
                 JobQueue& reader, Events events)
      : member_(member),
        file_(file),
        shared_(shared),
        loop_(loop),
        reader_(reader),
        events_(std::move(events)) {}

  // See Node::recover.
  void begin(bool force, const std::string& damage, const NewClusterCompletion& completion);
  // Takes the last step if the new configuration is committed. Called after each iteration of the member.
  void maybe_finish();

  // True while the decision is being saved. The member must get no messages and no requests meanwhile.
  [[nodiscard]] bool is_leaving() const { return is_leaving_; }
  // Returns the error for requests while `is_leaving`.
  static Status refusal();

 private:
  void members_probed(bool force, const std::string& damage, const Status& probed,
                      const std::vector<Survivor>& survivors, const NewClusterCompletion& completion);
  void decided(const NewClusterPlan& plan, const Result<Identity>& identity,
               const NewClusterCompletion& completion);

  MemberRuntime& member_;
  IdentityFile& file_;
  const SharedNodeState& shared_;
  EventLoop& loop_;
  JobQueue& reader_;
  const Events events_;
  bool is_leaving_ = false;
  Index alone_at_ = 0;  // index of the new configuration until it is committed; otherwise 0
};

}  // namespace dqlite::raft
