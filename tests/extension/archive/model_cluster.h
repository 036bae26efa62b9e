// A cluster without threads, disks or a clock, whose members run real archive writers on a store in memory. It remembers
// the databases after every entry, so that each restore can be compared.
#pragma once

#include <functional>
#include <list>
#include <map>
#include <mutex>
#include <random>

#include "codec/command.h"
#include "extension/archive/archive_writer.h"
#include "extension/archive/start.h"
#include "tests/extension/fixture.h"

namespace dqlite::extension::archive::model {

using namespace std::chrono_literals;

class MemoryStore final : public Store {
 public:
  enum class Fault : uint8_t { kNone, kRefused, kAnswerLost };

  Status put(const std::string& name, ByteView bytes, const Cancel&) override;
  Result<Bytes> get(const std::string& name, const Cancel&) override;
  Status remove(const std::string& name, const Cancel&) override;
  Status list(const std::string& prefix, const std::string& after, const Visit& visit,
              const Cancel&) override;
  [[nodiscard]] std::string description() const override { return "the model's store"; }

  [[nodiscard]] std::vector<std::string> names(const std::string& containing = "") const;

  // A test uses these only between steps.
  std::map<std::string, Bytes> objects;
  std::function<Fault(const std::string& verb)> fault;  // "put", "get", "remove" or "list"
  std::function<void(const ListedObject&)> stored;      // called with each object that is put
  int requests = 0;

 private:
  Status serve(const std::string& verb, const std::function<void()>& action);
  std::mutex mutex_;
};

// The store and the clock, which several clusters may share.
struct World {
  explicit World(const Settings& settings = {});

  // Returns the files that the archive has for `at`, by name.
  Result<std::map<std::string, Bytes>> restore(const std::string& at);
  // Returns options whose images are files without names.
  ReplayOptions replay_options();

  TemporaryDirectory directory{TemporaryDirectory::Place::kMemory};
  MemoryStore* store = new MemoryStore;
  ObjectStore objects;  // owns `store`
  UtcTime now = std::chrono::sys_days(std::chrono::year(2026) / 12 / 26);
  std::chrono::milliseconds jumped{0};  // the part of `now` that no monotonic clock has seen
  std::mt19937 random{1};
};

struct ModelDatabase {
  uint64_t id = 0;
  raft::EntryId last;
  Bytes pages;
};
using Databases = std::map<std::string, ModelDatabase>;

// The committed log. It may be copied, as node directories are.
struct ModelLog {
  struct Slot {
    raft::Entry entry;
    Databases after;
    UtcTime time;
  };

  raft::ClusterId cluster;
  std::vector<Slot> slots{Slot{}};  // by index
  raft::Index checkpoint = 0;
  raft::Index newest_change = 0;
  UtcTime last_mark{};
  Descent descent{};
};

class ModelCluster;

class Member final : public LogSource {
 public:
  Member(ModelCluster& cluster, size_t rank);

  // Forgets all that the writer knows.
  void restart();
  // Null: the world's.
  void renew_settings(std::shared_ptr<ObjectStore> objects = nullptr);
  void step();
  ArchiveState state() { return monitor->sample(newest_change(), now()); }
  // Returns the warnings as one text.
  std::string warnings();
  Status archive_now(ArchiveMonitor::Order order = ArchiveMonitor::Order::kCheck);

  [[nodiscard]] UtcTime now() const override;
  [[nodiscard]] Deadline steady_now() const override;
  raft::Index newest_change() override;
  Status wait_applied(raft::Index, Deadline) override { return Status::ok(); }
  LogFacts facts() override;
  Result<std::vector<raft::Entry>> read(raft::Index from, size_t max_bytes) override;
  void hold_moved() override {}
  Result<std::unique_ptr<raft::SnapshotSource>> open_base() override;
  Result<raft::EntryId> append_choice_mark() override;
  Status end_duty() override;

  bool has_archive = true;
  bool holds_log = true;
  raft::Index start = 0;
  std::unique_ptr<ArchiveMonitor> monitor;

 private:
  ModelCluster& cluster_;
  const size_t rank_;
  std::unique_ptr<ArchiveWriter> writer_;
};

class ModelCluster {
 public:
  // Founds a cluster of three, whose first member leads.
  ModelCluster(World& world, uint64_t id);
  // Starts copies of the directories that had this log.
  ModelCluster(World& world, ModelLog log, size_t count = 3);
  // Starts a cluster from the archive, on a machine whose clock is ahead by `skew`.
  static Result<std::unique_ptr<ModelCluster>> start(World& world, uint64_t id,
                                                     const std::string& at = "latest",
                                                     std::chrono::milliseconds skew = 0ms);

  // The term rises by `terms`.
  void elect(size_t rank, raft::Term terms = 1);
  // Commits a random change, in fragments if there are any. Creates the database if need be.
  void write(const std::string& name = "app.db", uint32_t fragments = 0);
  // Leaves fragments without their closing entry.
  void abandon_fragments(const std::string& name);
  void drop(const std::string& name);
  raft::EntryId mark_choice();
  // Every member drops as much of its log as it may.
  void checkpoint();
  // Lets the time pass, and the members take a step after each `interval`.
  void run(std::chrono::milliseconds time, std::chrono::milliseconds interval = 1s);
  // Writes and checkpoints once an hour.
  void work_for(std::chrono::hours time);

  Member& member(size_t rank) { return *std::next(members.begin(), static_cast<ptrdiff_t>(rank)); }
  Member& leader() { return member(leader_rank); }
  [[nodiscard]] raft::Index last() const { return log.slots.size() - 1; }
  [[nodiscard]] std::string position(raft::Index index) const { return position_text(log.cluster, index); }
  // Returns "right" if `at` gives the state after `index`, "wrong" if it gives another one, and otherwise the error.
  std::string restores(const std::string& at, raft::Index index);

  World& world;
  ModelLog log;
  std::list<Member> members;
  size_t leader_rank = 0;
  std::chrono::milliseconds skew{0};

 private:
  Databases& append(raft::EntryKind kind, Bytes payload, raft::Term term = 0);
  Databases& append(const codec::Command& command) {
    return append(raft::EntryKind::kCommand, codec::encode(command));
  }
  void mark();
  void change(const std::string& name, uint32_t fragments, bool closes);
};

}  // namespace dqlite::extension::archive::model
