// Thread on which a node reads its copies again when a member asks, and answers the other questions of
// members (vfs/replica/verification.h).
//
// It runs at the lowest priority, rests as long as it works, and keeps nobody waiting: neither the applier
// nor checkpoints, nor a member that asks for a page meanwhile. A member that asks for a reading during one
// gets the answer of the next.
//
// Corrupt pages go to the repairer one by one, as with every reader. A copy that is wrong, and nobody can tell
// where, is quarantined and fetched again, like one that differs when an entry is applied. The thread also
// exports states to members that have to replace their copy (vfs/replica/state_export.h).
//
// `ask` and `suspect` are called on any thread.
#pragma once

#include <atomic>
#include <functional>
#include <vector>

#include "codec/base/clock.h"
#include "codec/base/mutex.h"
#include "codec/base/worker.h"
#include "vfs/replica/state_export.h"
#include "vfs/replica/verification.h"

namespace dqlite::vfs {

class DatabaseSet;

class Verifier {
 public:
  // A reading that nobody asked for waits kRescanDelayFactor times as long as the last one took, and kMaxRescanDelay at most:
  // each takes time of the disk and room in the kernel's cache.
  static constexpr int kRescanDelayFactor = 20;
  static constexpr std::chrono::minutes kMaxRescanDelay{10};

  using Answer = std::function<void(Result<Bytes>)>;

  explicit Verifier(DatabaseSet& databases) : databases_(databases) {}

  // Lets questions in, which are refused before. Whoever asks must outlive the thread, and a node that does
  // not get through its log is destroyed while its databases are still there.
  void begin_answering() { answers_ = true; }
  // Takes a question and never waits. `answer` is called by the thread, or at once for a question that is
  // refused; not at all if the verifier stops before, and never after `stop` has returned.
  void ask(ByteView question, Answer answer);
  // Called when somebody met a corrupt page: where there is one there may be more. Causes a reading that
  // nobody asked for, unless it was a reading that met the page.
  void suspect();
  // Ends the thread after the step that it is in, and waits for that.
  void stop();

 private:
  // A question that is answered at once, also between two pages of a reading.
  struct ShortQuestion {
    Question question;
    Answer answer;
  };

  Deadline step();
  Result<Bytes> read_all();
  void answer_short();
  Result<Bytes> find_answer(const Question& question);
  // Pauses a reading. Returns false if the verifier is stopping.
  bool rest();

  DatabaseSet& databases_;
  std::atomic<bool> answers_{false};
  Mutex mutex_;
  std::vector<Answer> waiting_ DQLITE_GUARDED_BY(mutex_);
  std::vector<ShortQuestion> short_questions_ DQLITE_GUARDED_BY(mutex_);
  bool is_suspicious_ DQLITE_GUARDED_BY(mutex_) = false;
  bool is_reading_ DQLITE_GUARDED_BY(mutex_) = false;
  Deadline rescan_at_ DQLITE_GUARDED_BY(mutex_);  // no reading that nobody asked for before this time
  // These three belong to the thread.
  bool has_low_priority_ = false;
  Deadline rested_at_;
  StateExports exports_;
  base::Worker worker_{"dqlite-verify", [this] { return step(); }};
};

}  // namespace dqlite::vfs
