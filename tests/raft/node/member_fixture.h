// Member 1 of three, on the test's own thread. Its log writer, applier and reader run only when the test says so.
#pragma once

#include "raft/node/member_runtime.h"
#include "tests/lib/fault_file_system.h"
#include "tests/raft/core/cluster.h"
#include "tests/raft/node/manual_event_loop.h"
#include "tests/raft/node/manual_executor.h"
#include "tests/raft/node/test_node.h"

namespace dqlite::raft {

class NoMemory final : public BootMemory {
 public:
  [[nodiscard]] uint64_t peer_boot_counter(uint64_t) const override { return 0; }
  Status remember_peer(uint64_t, uint64_t) override { return Status::ok(); }
};

inline Identity first_of_three() {
  Identity identity;
  identity.node_id = 1;
  identity.instance = 1001;
  return identity;
}

// Opens a new identity in `path`, which must also exist on the real disk, because the lock is a file there.
inline std::unique_ptr<IdentityFile> open_identity(FaultDisk& disk, const std::string& path) {
  for (size_t slash = path.find('/', 1); slash != std::string::npos; slash = path.find('/', slash + 1))
    WORKS(disk.make_directory(path.substr(0, slash)));
  Result<std::unique_ptr<IdentityFile>> opened = IdentityFile::open(disk, path);
  WORKS(opened.status());
  return std::move(*opened);
}

class MemberFixture : public Utest {
 public:
  NodeOptions options;
  FaultDisk disk;
  Checkpoint file;
  FakeStateMachine state_machine{file};
  SharedNodeState shared;
  ManualEventLoop loop;
  KeepingNetwork network;
  ManualExecutor* writer_executor = new ManualExecutor;
  ManualExecutor* applier_executor = new ManualExecutor;
  ManualExecutor* reader_executor = new ManualExecutor;
  JobQueue reader{std::unique_ptr<SerialExecutor>(reader_executor)};
  LogWriter writer{std::unique_ptr<SerialExecutor>(writer_executor),
                   {[] {}, [](const Status&) {}, [](const Status&) {}}};
  Applier applier{std::unique_ptr<SerialExecutor>(applier_executor),
                  state_machine,
                  shared,
                  {[] {}, [](const Status&) {}, [](uint64_t, const Result<Index>&) {}}};
  NoMemory no_memory;
  HandshakePolicy handshake{no_memory, reader};
  Status failure;
  RaiseDirectoryLevel raise_level;
  std::shared_ptr<Log> log;
  std::unique_ptr<MemberRuntime> member;

  void setup() override {
    options.directory = "node";
    WORKS(disk.make_directory("node"));
    WORKS(reader.start("reader", [](const Status&) {}));
    WORKS(writer.start());
    WORKS(applier.start());
    start_member();
  }
  // Starts the member, or starts it again.
  void start_member(NodeId id = 1) {
    LogOptions small;
    small.segment_bytes = 1 << 16;
    small.spare_segments = 0;
    member.reset();
    log.reset();
    Result<std::unique_ptr<Log>> opened = Log::open(disk, "node/log", small);
    WORKS(opened.status());
    log = std::move(*opened);
    MemberFiles files;
    files.identity = first_of_three();
    files.identity.node_id = id;
    files.log = log;
    files.recovered = log->recovered();
    files.recovered.start.configuration = Cluster(3).first_configuration;
    member =
        std::make_unique<MemberRuntime>(MemberServices{options,
                                                       state_machine,
                                                       shared,
                                                       loop,
                                                       reader,
                                                       writer,
                                                       applier,
                                                       network,
                                                       disk,
                                                       handshake,
                                                       [this](const Status& reason) { failure = reason; },
                                                       [] {},
                                                       {},
                                                       {},
                                                       [this](uint32_t level) { return raise_level(level); }},
                                        files.identity, "here:1", files);
    send_hello(2);
    send_hello(3);
  }
  // Lets the member hear another one, before which it does not vote.
  void send_hello(NodeId id, const std::string& release = "") {
    handshake.set_identity(first_of_three(), "here:1");
    net::Hello hello;
    hello.node_id = id;
    hello.instance = 1000 + id;
    hello.peer_record = member->core().peer_record_for(id);
    hello.release = release;
    hello.feature_level = kSupportedFeatureLevel;
    WORKS(handshake.judge_hello(hello));
  }
  void teardown() override { WORKS(failure); }
  // Handles what has arrived, but writes nothing to the disk.
  void iterate() {
    member->iterate();
    member->wake_threads();
  }
  // Handles what has arrived, and all that follows, on the disk as well.
  void settle() {
    do iterate();
    while (writer_executor->run());
    applier_executor->run();
  }
};

}  // namespace dqlite::raft
