// What is known about the members of a cluster and its locks. Plain data, for any thread.
//
// Each fact is declared here as a field and a column, and docs/reference.md describes it. The columns are in the order of the encoding
// (report_rows.h), so a later release may only append to them. An empty text and an unset value are NULL there.
#pragma once

#include <algorithm>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "codec/base/formatted.h"
#include "extension/node/advice/advice.h"
#include "extension/node/report/report_words.h"

namespace dqlite::extension {

// Marks a column that has an empty text in place of NULL.
template <typename Text>
struct NotNull {
  Text& text;
};

// Of an Advice, only the fields that report_rows.cc lists reach another process.
struct MemberAdvice : Advice {
  std::string directory{};  // of the member; empty unless `is_local`

  [[nodiscard]] Word<AdviceKind> kind() const {
    return Word<AdviceKind>(command.substr(0, command.find(' ')));
  }
};

// The facts that only the member itself knows. They are unset if it has sent no report.
struct OwnReport {
  std::optional<std::vector<std::string>>
      databases{};  // those that were ever written; unavailable ones come last
  std::optional<std::vector<MemberAdvice>> advice{};
  std::string files{};
  std::optional<Failover> failover{};
  std::optional<uint64_t> feature_level{};
  std::string feature_level_reason{};
  std::optional<FreshReads> reads{};
  std::optional<bool> is_plain{};  // true if the member has brought no database, and has never had a launcher
};

struct MemberReport {
  std::optional<uint64_t> id{};  // unset for a node that is new or joining
  std::string address{};
  Word<ReportedRole> role{};
  Word<ReportedState> state{};
  std::optional<uint64_t> lag{};
  std::string version{};
  bool is_self = false;            // true for the node that has made the ClusterReport
  std::optional<bool> is_ready{};  // unset if the member runs, but has sent no report
  std::optional<uint64_t> silent_ms{};
  std::string problem{};
  std::optional<bool> is_replica{};
  std::optional<bool> is_current{};  // see Health; known only with `is_self`
  std::string copy_progress{};
  std::string copy_obstacle{};
  OwnReport own{};

  static void columns(auto& m, auto&& each) {
    each("id", m.id);
    each("address", NotNull{m.address});
    each("role", m.role);
    each("state", m.state);
    each("lag", m.lag);
    each("version", m.version);
    each("is_self", m.is_self);
    each("is_ready", m.is_ready);
    each("silent_ms", m.silent_ms);
    each("problem", m.problem);
    each("databases", m.own.databases);
    each("is_replica", m.is_replica);
    each("advice", m.own.advice);
    each("is_current", m.is_current);
    each("copy_progress", m.copy_progress);
    each("copy_obstacle", m.copy_obstacle);
    each("files", m.own.files);
    each("failover", m.own.failover);
    each("feature_level", m.own.feature_level);
    each("feature_level_reason", m.own.feature_level_reason);
    each("reads", m.own.reads);
    each("is_plain", m.own.is_plain);
  }

  [[nodiscard]] std::string id_text() const { return id ? std::to_string(*id) : ""; }
  // True if the member responds, and receives a copy of the data.
  [[nodiscard]] bool is_copying() const {
    return state != ReportedState::kUnreachable && !silent_ms && !copy_progress.empty();
  }
  // Returns no advice if the member has sent no report.
  [[nodiscard]] std::span<const MemberAdvice> advice() const {
    return own.advice ? *own.advice : std::span<const MemberAdvice>();
  }
  // Returns null if the member gives no advice of this kind.
  [[nodiscard]] const MemberAdvice* find_advice(AdviceKind kind) const {
    const auto found = std::ranges::find(advice(), kind, &MemberAdvice::kind);
    return found == advice().end() ? nullptr : &*found;
  }

  // Appends a message to `problem`, unless one of the two texts contains the other.
  void add_problem(const std::string& message) {
    if (problem.contains(message)) return;
    problem = message.contains(problem) ? message : problem + "; " + message;
  }
};

// A lock of `dqlite-run --single`.
struct LockReport {
  std::string name{};
  std::optional<uint64_t> holder{};
  std::string address{};  // of the holder
  bool is_self = false;   // true if the program runs on the machine of the node that has made the report
  std::string since{};
  std::optional<uint64_t> epoch{};  // differs for each run
  std::optional<uint64_t> takeover_ms{};
  std::optional<uint64_t> waiting{};  // unset without the leader's view
  std::string waiting_on{};
  Word<ProgramState> state{};
  std::string forward_problem{};
  Word<ServiceState> service{};
  std::string service_problem{};
  std::optional<uint64_t> failed_runs{};  // unset without a health check

  static void columns(auto& m, auto&& each) {
    each("name", m.name);
    each("holder", m.holder);
    each("address", m.address);
    each("is_self", m.is_self);
    each("since", m.since);
    each("epoch", m.epoch);
    each("takeover_ms", m.takeover_ms);
    each("waiting", m.waiting);
    each("waiting_on", m.waiting_on);
    each("state", m.state);
    each("forward_problem", m.forward_problem);
    each("service", m.service);
    each("service_problem", m.service_problem);
    each("failed_runs", m.failed_runs);
  }

  [[nodiscard]] bool is_from_leader() const { return waiting.has_value(); }
  [[nodiscard]] bool has_program() const {
    return state != ProgramState::kUnknown && state != ProgramState::kTool;
  }
  [[nodiscard]] bool serves() const { return is_from_leader() && service == ServiceState::kServing; }
  [[nodiscard]] bool is_unchecked() const { return is_from_leader() && service == ServiceState::kUnchecked; }

  // Returns a sentence with the name, the state of the service and any problem.
  [[nodiscard]] std::string description() const {
    if (!is_from_leader()) return "the state of the lock '" + name + "' is unknown without a leader";
    if (is_unchecked())
      return "nothing reports whether the program of the lock '" + name +
             "' serves; that needs --forward or --health-check";

    const std::string text =
        formatted("the service '{}' is {}{}", name, service.text(), address.empty() ? "" : " on " + address);
    return service_problem.empty() ? text : text + ": " + service_problem;
  }
};

// The two parts come in separate answers, because the locks may wait for the leader.
struct ClusterReport {
  std::vector<MemberReport> members{};
  std::vector<LockReport> locks{};

  [[nodiscard]] bool has_member_in(ReportedState state) const {
    return std::ranges::contains(members, state, &MemberReport::state);
  }
  // Returns the node that has made the report, or null.
  [[nodiscard]] const MemberReport* self() const {
    const auto found = std::ranges::find_if(members, &MemberReport::is_self);
    return found == members.end() ? nullptr : &*found;
  }
};

}  // namespace dqlite::extension
