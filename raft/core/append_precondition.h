// The precondition of a proposal: its content is appended only after the entries on which it was computed
// (compare-and-append) [A1].
//
// A page difference is valid only on top of the exact version of the page that it was computed from. This
// class remembers the newest entry of each stream that this leader has appended in its present term, and a
// proposal must name that very entry as its base. A stream without such an entry is as it was before the term
// began: its base is an entry from before the no-op, or the entry that created the stream, whose index is the
// stream's name. After an entry that ends a stream, every proposal that names the stream is refused.
// Part of Core; used by one thread at a time.
#pragma once

#include <map>

#include "codec/base/status.h"
#include "raft/core/core.h"
#include "raft/core/log_window.h"

namespace dqlite::raft {

class AppendPrecondition {
 public:
  void begin_term(Index noop);
  // Returns kNotCommitted, with the reason, if a base is not the newest entry of its stream.
  [[nodiscard]] Status check(const std::vector<Base>& bases, const LogWindow& log) const;
  void appended(const std::vector<Base>& bases, EntryId entry, ProposalId proposal);
  void end_stream(uint64_t stream, EntryId entry);

 private:
  struct Newest {
    EntryId entry;
    ProposalId proposal = 0;
    bool is_end = false;
  };

  Index noop_ = 0;
  std::map<uint64_t, Newest> newest_;  // appended in this term
};

}  // namespace dqlite::raft
