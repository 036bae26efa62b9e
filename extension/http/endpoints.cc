#include "extension/http/endpoints.h"

#include <utility>

#include "extension/http/checks.h"
#include "extension/http/reports.h"

namespace dqlite::extension::http {
namespace {

constexpr std::chrono::milliseconds kRecent{20};
constexpr std::chrono::milliseconds kConfirmationTime{500};  // the shortest election time-out

}  // namespace

Response Endpoints::answer(const Request& request) {
  const std::string& path = request.path;
  if (node_.is_stopped()) return unavailable("the node is shutting down in this process");
  refresh();
  if (path == "/leader" || path == "/primary" || path == "/read-write") return leader();
  if (path == "/replica") return check_replica(status_, health_, request.parameter("lag"));
  if (path == "/health" || path == "/liveness") return check_health(status_, health_);
  if (path == "/ready" || path == "/readiness" || path == "/read-only")
    return check_readiness(status_, health_, request.parameter("lag"));
  if (path == "/status") return status_json(node_, status_, health_);
  if (path == "/metrics")
    return metrics(node_, status_, health_,
                   request.accept.find("application/openmetrics-text") != std::string::npos);
  if (path == "/") return page(node_, status_, health_);
  return {
      404,
      "unknown path; the valid paths are /, /leader, /primary, /replica, /health, /ready, /status and /metrics\n"};
}

// A leader that is cut off still believes that it leads, for an election time-out. So it asks the others.
Response Endpoints::leader() {
  const raft::Term term = node_.databases().leadership().write_term();
  if (!health_.is_ready || term == 0 || node_.consensus().node_state() != raft::NodeState::kLeader)
    return unavailable(health_.summary);
  if (term != confirmed_term_ || Clock::now() >= confirmed_until_) {
    is_confirmed_ = node_.consensus().confirm_leadership(term, Clock::now() + kConfirmationTime).is_ok();
    confirmed_term_ = term;
    confirmed_until_ = Clock::now() + kRecent;
  }
  return is_confirmed_ ? Response{200, "leader\n"}
                       : unavailable("cannot confirm leadership: a majority of the voters did not respond");
}

void Endpoints::refresh() {
  if (Clock::now() < status_until_ && status_.node_state == node_.consensus().node_state()) return;
  HealthFacts facts = node_.health_facts();
  health_ = assess_health(facts);
  status_ = std::move(facts.status);
  status_until_ = Clock::now() + kRecent;
}

}  // namespace dqlite::extension::http
