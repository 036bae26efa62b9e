// Keeps a database from being read or created as an empty one while a machine has a plain file of its name (reservations.h).
// The use of such a name on any member makes that machine adopt its file, as an open there would. If several machines have
// a file, a holder first compares them. Different files stay where they are until a user chooses one, or moves the others away.
//
// Members ask the holder with an inquiry: u16 tag, and the name as a text. The answer is a u8 `Progress`, or the error of its
// last adoption. Holders ask each other with another tag, whose answer is a `FileState`. A leader asks
// members with a third tag whether they store the name page by page. They answer with a refusal, or say whether they are adopting it.
// Any thread, unless a function says otherwise.
#pragma once

#include <atomic>
#include <functional>
#include <map>
#include <set>
#include <string>

#include "extension/node/import/file_checksums.h"
#include "extension/node/import/reservation_sync.h"
#include "vfs/replica/database_directory.h"
#include "vfs/replica/stray_files.h"
#include "vfs/sqlite/adopter.h"

namespace dqlite::extension {

class ReservedFiles {
 public:
  // `wake` must lead to a call of `serve_requests`. The references must outlive this object.
  ReservedFiles(vfs::DatabaseDirectory& databases, Reservations& reservations, ReservationSync& sync,
                std::function<void()> wake)
      : databases_(databases), reservations_(reservations), sync_(sync), wake_(std::move(wake)) {}

  // Called once, before `serve_requests` and `choose_own_files`. `may_call_sqlite` is true if a thread of the node may.
  void begin(vfs::Adopter& adopter, vfs::StrayFiles& strays, int timeout_ms, bool may_call_sqlite);

  // Returns kBusy, with the cause, and requests the adoption, if the name is reserved. Never waits.
  Status check(const std::string& name);
  // Like `check`, but returns ok if waiting would not help, because a holder is absent or its last attempt has failed.
  Status check_arriving(const std::string& name, const raft::NodeStatus& status);
  // True if the last request for this name has failed, and is not yet due for a retry.
  [[nodiscard]] bool has_just_failed(const std::string& name);
  // Called on the leader before it creates a database, because a name may have been reserved after the writer's `check`. Fails for a
  // reserved name, unless the transaction is a holder's adoption, and for a name that is stored page by page.
  Status check_creation(raft::Node& node, const std::string& name, Deadline deadline);
  // True if the cluster has pages under this name, or this node has lost them.
  [[nodiscard]] bool is_replicated(const std::string& name);
  // Asks a majority of the voters for their reservations.
  Status learn(raft::Node& node, Deadline deadline);
  // Ends the reservations of a database if this entry drops it. Called before the entry is applied.
  void note_entry(raft::Index index, ByteView payload);
  // Ends this member's reservations whose files are gone.
  void release_missing_files(uint64_t self);

  static bool is_question(ByteView question);
  Result<Bytes> answer(ByteView question);

  // Adopts the requested files, or asks their holders to. One thread; blocks on the disk and on the cluster.
  void serve_requests(raft::Node& node, const Cancel& is_cancelled);
  // Adopts this machine's files of the names whose use has led to a comparison. Returns true if there were any.
  Result<bool> choose_own_files();

 private:
  enum class Progress : uint8_t { kNoFile, kPlain, kCommitting, kReplicated };
  struct FileState {
    Progress progress = Progress::kPlain;
    uint64_t checksum = 0;  // 0 until the file has been read
    uint64_t size_bytes = 0;
    static void fields(auto& m, auto& each) { each(m.progress, m.checksum, m.size_bytes); }
  };
  struct Request {
    bool is_due = false;
    bool is_own_file = false;  // true if another member takes this machine for the holder
    Status failure{};          // of the last attempt
    Deadline retry_at{};
  };

  struct Silence {
    Status failure;
    Deadline until;
  };

  Status check_not_paged(raft::Node& node, const std::string& name, Deadline deadline);
  Status request(const std::string& name, bool is_own_file);
  Result<FileState> ask_for_state(raft::Node& node, const Reservations::Machine& holder,
                                  const std::string& name);
  Status serve(raft::Node& node, const std::string& name, bool is_own_file);
  Result<bool> compare(raft::Node& node, const std::string& name,
                       const std::vector<Reservations::Machine>& others);
  Status adopt(const std::string& name);
  void compute_checksums(const Cancel& is_cancelled);
  std::string own_path(const std::string& name);
  FileState own_state(const std::string& name);
  Progress own_progress(const std::string& name);
  Result<Progress> ask(raft::Node& node, const Reservations::Machine& holder, const std::string& name,
                       Deadline deadline);

  vfs::DatabaseDirectory& databases_;
  Reservations& reservations_;
  ReservationSync& sync_;
  const std::function<void()> wake_;
  vfs::StrayFiles* strays_ = nullptr;  // these three are written before `adopter_`
  int timeout_ms_ = 0;
  bool may_call_sqlite_ = false;
  std::atomic<vfs::Adopter*> adopter_{nullptr};
  FileChecksums checksums_;
  std::map<uint64_t, Silence> silent_holders_;  // by instance; belongs to the thread of `serve_requests`

  Mutex mutex_;
  // The names of the files whose checksum was asked for, and of those among them that are still to be read.
  std::set<std::string> compared_ DQLITE_GUARDED_BY(mutex_);
  std::set<std::string> unread_ DQLITE_GUARDED_BY(mutex_);
  std::map<std::string, Request> requests_ DQLITE_GUARDED_BY(mutex_);
};

}  // namespace dqlite::extension
