#include "extension/programs/run/refused_start.h"

#include <sys/wait.h>
#include <unistd.h>

#include <csignal>
#include <cstdlib>

#include "codec/base/io/node_names.h"
#include "codec/base/random.h"
#include "extension/programs/run/node_calls.h"
#include "extension/programs/run/supervisor/claim_relay.h"
#include "extension/sql/program_functions.h"

namespace dqlite::launcher {
namespace {

// An open waits without a limit if the node has died, and that would delay the launcher's exit.
constexpr unsigned kRefusalReportSeconds = 3;
constexpr int32_t kRefusalRequestMs = 1000;

// Sends what a launcher sends if it fails while it waits for the lock.
Status claim_and_fail(const SingleOptions& options, const std::string& directory,
                      const std::string& extension) {
  ::setenv(extension::kClaimVariable, "1", 1);
  ::setenv("DQLITE_MAY_HOST", "0", 1);
  DQLITE_TRY(load_with_only(extension, {"may_host"}));
  DQLITE_TRY(start_directory(directory, ""));

  DQLITE_TRY_VALUE(const uint64_t claim, base::random_number());
  ClaimPacket packet{.timeout_ms = kRefusalRequestMs,
                     .request = {.action = codec::LockRequest::Action::kClaim,
                                 .name = options.name,
                                 .fence = {0, claim},
                                 .takeover_ms = options.takeover_ms}};
  packet.request.report.service = codec::RunReport::Service::kStarting;
  if (!options.files.empty()) packet.files = codec::FilesReadiness::kNotReady;

  ClaimRelay relay(directory, directory + "/");
  (void)relay.ask(packet);

  packet.request.action = codec::LockRequest::Action::kRelease;
  packet.request.details.ending = codec::LauncherDetails::Ending::kFailed;
  return decode_claim_answer(relay.ask(packet)).status;
}

}  // namespace

void report_refused_start(const SingleOptions& options, const std::string& directory,
                          const std::string& extension) {
  const bool is_service = options.health_check || !options.forward.empty() || options.is_unit;
  if (!is_service || !has_node_file(directory, base::kGuestSocketFile)) return;

  const pid_t child = ::fork();
  if (child > 0) ::waitpid(child, nullptr, 0);
  if (child != 0) return;

  sigset_t none;
  sigemptyset(&none);
  ::sigprocmask(SIG_SETMASK, &none, nullptr);
  ::signal(SIGALRM, SIG_DFL);
  ::alarm(kRefusalReportSeconds);
  ::_exit(claim_and_fail(options, directory, extension).is_ok() ? 0 : 1);
}

}  // namespace dqlite::launcher
