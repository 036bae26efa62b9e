// Answers the questions of members about this node's copies (vfs/replica/verification.h).
//
// The thread has the normal priority, because a member that waits for pages would otherwise starve on a busy machine.
// A request to verify all copies is passed on to the verifier. Any thread.
#pragma once

#include <atomic>
#include <vector>

#include "codec/base/threads/mutex.h"
#include "codec/base/threads/worker.h"
#include "vfs/replica/state_export.h"
#include "vfs/replica/verification.h"

namespace dqlite::vfs {

class DatabaseDirectory;
class LogApplier;
class Verifier;

class Responder {
 public:
  Responder(DatabaseDirectory& databases, LogApplier& applier, Verifier& verifier)
      : databases_(databases), applier_(applier), verifier_(verifier) {}

  // Lets questions in, which are refused before. Whoever asks must outlive the thread, and a node that does
  // not get through its log is destroyed while its databases are still there.
  void begin_answering() { answers_ = true; }
  // Takes a question and never waits. `answer` is called by a thread, or at once for a question that is
  // refused; not at all if that thread stops before, and never after `stop` has returned.
  void ask(ByteView question, Answer answer);
  // Ends the thread after the step that it is in, and waits for that.
  void stop();

  [[nodiscard]] StateExports& exports() { return exports_; }

 private:
  struct Asked {
    Question question;
    Answer answer;
  };

  Deadline step();
  Result<Bytes> find_answer(const Question& question);
  Result<SharedDatabase> find_database(uint64_t id);
  Result<ExportedState> begin_export(const BeginExport& name);

  DatabaseDirectory& databases_;
  LogApplier& applier_;
  Verifier& verifier_;
  std::atomic<bool> answers_{false};
  Mutex mutex_;
  std::vector<Asked> questions_ DQLITE_GUARDED_BY(mutex_);
  StateExports exports_;
  base::Worker worker_{"dqlite-respond", [this] { return step(); }};
};

}  // namespace dqlite::vfs
