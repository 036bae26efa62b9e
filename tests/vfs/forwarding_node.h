// A node that passes every call on to another node. Tests derive from this class to change some of the calls.
#pragma once

#include <memory>
#include <span>
#include <string>

#include "vfs/access/node_access.h"

namespace dqlite::vfs::test {

class ForwardingNode : public NodeAccess {
 public:
  explicit ForwardingNode(NodeAccess& below) : below_(below) {}

  Result<DatabaseAccess> access_id(const std::string& name, uint64_t id, int timeout_ms) override {
    return below_.access_id(name, id, timeout_ms);
  }
  std::shared_ptr<WriteAccess> find_writer(const WriteAccess* address) override {
    return below_.find_writer(address);
  }
  [[nodiscard]] const std::string& directory() const override { return below_.directory(); }
  bool knows(const std::string& name) override { return below_.knows(name); }
  FrameList frame_list() override { return below_.frame_list(); }
  [[nodiscard]] const LockTimings& timings() const override { return below_.timings(); }
  Checks& checks() override { return below_.checks(); }
  AppThreads& app_threads() override { return below_.app_threads(); }
  NodeAccess* successor() override { return below_.successor(); }
  bool is_retired() override { return below_.is_retired(); }

  bool leads_here() override { return below_.leads_here(); }
  bool is_writable(bool may_lease) override { return below_.is_writable(may_lease); }
  Status become_writable(bool may_lease, int timeout_ms, const BusyHandler& busy_handler,
                         const Cancel& is_cancelled = {}) override {
    return below_.become_writable(may_lease, timeout_ms, busy_handler, is_cancelled);
  }
  void await_leader(Deadline deadline) override { below_.await_leader(deadline); }
  Status commit(std::span<CommitPart> parts, const CommitTerms& terms) override {
    return below_.commit(parts, terms);
  }
  void await_readers(uint64_t index) override { below_.await_readers(index); }
  Status read_barrier(Deadline deadline, const Cancel& is_cancelled = {}) override {
    return below_.read_barrier(deadline, is_cancelled);
  }
  Status checkpoint(Deadline deadline, const BusyHandler& busy_handler) override {
    return below_.checkpoint(deadline, busy_handler);
  }
  void update_file(const std::string& name, FileUpdate cause, int timeout_ms) override {
    below_.update_file(name, cause, timeout_ms);
  }

 private:
  NodeAccess& below_;
};

}  // namespace dqlite::vfs::test
