#include "raft/core/append_precondition.h"

namespace dqlite::raft {

namespace {

Status mismatch(const Base& base, const std::string& why) {
  const std::string depends_on =
      base.after != 0 ? "proposal " + std::to_string(base.after) : "entry " + text(base.newest);
  return {Code::kNotCommitted, formatted("stream {}: the proposal is based on {}, but {}; nothing was "
                                         "appended, so retry on the committed state",
                                         base.stream, depends_on, why)};
}

}  // namespace

void AppendPrecondition::begin_term(Index noop) {
  noop_ = noop;
  newest_.clear();
}

Status AppendPrecondition::check(const std::vector<Base>& bases, const LogWindow& log) const {
  for (const Base& base : bases) {
    const auto found = newest_.find(base.stream);
    if (found != newest_.end()) {
      const auto& [entry, proposal, is_end] = found->second;
      if (is_end) return {Code::kNotCommitted, "the database was dropped, so nothing was written"};
      if (base.after != 0 ? base.after != proposal : base.newest != entry) {
        return mismatch(base, "the stream's newest entry is " + text(entry));
      }
      continue;
    }
    if (base.after != 0) return mismatch(base, "that proposal was not appended in this term");
    const bool creates_stream = base.newest.index == base.stream;
    if (base.newest.index >= noop_ && !creates_stream) {
      return mismatch(base,
                      "the stream has no entry since this term began at index " + std::to_string(noop_));
    }
    // Below the log's start the term of an entry is no longer known. Such an entry is committed and applied,
    // so what was computed on the applied state in this term has the right base.
    if (base.newest.index >= log.start().index && !log.holds(base.newest)) {
      return mismatch(base, "the Raft log has no such entry");
    }
  }
  return Status::ok();
}

void AppendPrecondition::appended(const std::vector<Base>& bases, EntryId entry, ProposalId proposal) {
  for (const Base& base : bases) newest_[base.stream] = {entry, proposal};
}

void AppendPrecondition::end_stream(uint64_t stream, EntryId entry) {
  newest_[stream] = {.entry = entry, .is_end = true};
}

}  // namespace dqlite::raft
