// The subcommands that wait for a node, change the members of a cluster, and move a program to another member.
//
// A change of the cluster is never interrupted: it is atomic and has a timeout, and an interrupt would only hide its
// outcome.
#include <algorithm>
#include <cctype>
#include <iostream>
#include <thread>

#include "codec/base/clock.h"
#include "codec/base/net/address.h"
#include "codec/base/text/quoting.h"
#include "codec/base/text/utf8.h"
#include "codec/cluster_lock.h"
#include "codec/node/recovery_plan.h"
#include "codec/options/settings.h"
#include "codec/options/similar_names.h"
#include "extension/node/advice/advice.h"
#include "extension/programs/ctl/commands/moved_program.h"
#include "extension/programs/ctl/commands/service_wait.h"
#include "extension/programs/ctl/subcommand.h"
#include "extension/programs/ctl/terminal/terminal.h"
#include "extension/programs/ctl/terminal/wording.h"

namespace dqlite::ctl {
namespace {

constexpr int kDefaultWaitMs = 60000;
constexpr std::chrono::milliseconds kWaitInterval{200};
constexpr const char* kOneDisk =
    "commits are on one disk when they are acknowledged, and can be lost with that machine";

// Returns no members after a failure. The callers only add warnings and hints, and must work without them.
ClusterReport known_health(Target& target) {
  Result<ClusterReport> health = target.health();
  return health.is_ok() ? std::move(*health) : ClusterReport{};
}

Result<admin::Member> id_or_address(const std::string& member) {
  constexpr size_t kMostDigits = 18;
  const bool is_id = member.find_first_not_of("0123456789") == std::string::npos;
  if (!is_id) return admin::Member(member);
  if (member.find_first_not_of('0') != std::string::npos && member.size() <= kMostDigits)
    return admin::Member(std::stoll(member));
  return Status(Code::kRefused, "there is no member '" + member +
                                    "'; give an ID or an address that 'dqlite-ctl status' shows");
}

std::string typed_member(const Invocation& invocation) {
  std::string member = codec::clean_value(invocation.arguments[0]);
  if (const size_t scheme = member.find("://"); scheme != std::string::npos) member.erase(0, scheme + 3);
  return looks_like_address(member) ? member.substr(0, member.find('/')) : member;
}

// `typed` is an id, an address or a host.
bool is_named(const MemberReport& member, const std::string& typed) {
  return member.id_text() == typed || member.address == typed || member.address.starts_with(typed + ":");
}

// Returns "member 3 (10.0.0.2:9001, voter, leader)" if the node knows `member`, an id or an address.
std::string describe_member(const ClusterReport& health, const std::string& member) {
  for (const MemberReport& each : health.members) {
    if (is_named(each, member))
      return formatted("member {} ({}, {}, {})", each.id_text(), each.address, each.role.text(),
                       each.state.text());
  }
  return "member " + member;
}

// Returns what it costs to remove `member`, so that `count` members are left, or an empty text. `health` precedes the removal.
std::string risk_of_removal(const ClusterReport& health, const std::string& member, size_t count) {
  size_t voters = 0;
  for (const MemberReport& each : health.members) {
    const bool is_removed = is_named(each, member);
    if (!is_removed && each.role == ReportedRole::kVoter) voters++;
    if (each.is_replica != true) continue;
    if (is_removed) return "";
    if (count > 1) count--;
  }

  if (count > 2) return "";
  if (count == 2 && (voters == 2 || health.members.empty()))
    return "two voters are left, so writes stop while either one is down";
  return std::string(kOneDisk) + ": one voter is left";
}

bool has_one_voter(const ClusterReport& health) {
  return std::ranges::count(health.members, ReportedRole::kVoter, &MemberReport::role) == 1;
}

// Warns if the program on `address` still depends on another machine, which has the only vote.
void warn_of_only_vote(const Invocation& invocation, const std::string& address) {
  const ClusterReport health = known_health(invocation.target);
  if (!has_one_voter(health)) return;

  extension::Advice advice;
  for (const MemberReport& member : health.members) {
    const bool votes = member.role == ReportedRole::kVoter;
    if (votes && member.address == address) return;
    if (votes)
      advice.text =
          "the only vote stays on " + member.address + ", so the program stops if that machine does";
    if (member.address == address && member.is_replica != true)
      advice.command = "transfer " + base::shell_word(address);
  }
  if (!advice.command.empty()) advice.text += "; to move the vote too, run";

  std::cerr << "warning: " << one_line(extension::advice_text(advice, own_context(invocation))) << "\n";
}

// The warnings of a lock's holder about the paths that a switchover leaves behind.
struct LeftPaths {
  std::string holder;
  std::vector<std::string> warnings{};
};

// Must precede the switchover, because the holder's warnings end with its run. Returns no warnings after an error.
LeftPaths find_left_paths(const Invocation& invocation) {
  Target& target = invocation.target;
  const Progress quietly("", target.interrupter());
  const ClusterReport health = known_health(target);
  // The request for the locks may wait for a leader, so it is made only if it can matter.
  const auto leaves_paths = [](const MemberReport& member) {
    return std::ranges::any_of(member.advice(),
                               [](const MemberAdvice& each) { return !each.left_by_lock.empty(); });
  };
  if (std::ranges::none_of(health.members, leaves_paths)) return {};

  const LockReport held = held_lock(invocation);
  if (!held.holder) return {};

  LeftPaths left{.holder = held.address};
  const auto holder = std::ranges::find(health.members, left.holder, &MemberReport::address);
  if (holder == health.members.end()) return {};

  for (const MemberAdvice& advice : holder->advice()) {
    if (advice.left_by_lock != held.name) continue;
    if (advice.is_stored_at_exit && !invocation.line.flags.contains("force")) continue;

    const extension::CommandContext context = extension::context_on_machine(left.holder, advice.directory);
    left.warnings.push_back(extension::advice_text(advice, context));
  }
  return left;
}

void warn_of_left_paths(const LeftPaths& left) {
  for (const std::string& warning : left.warnings)
    std::cerr << "warning: data may be left behind on " << one_line(left.holder + ": " + warning) << "\n";
}

auto change_cluster(Target& target, const auto& request) {
  const Progress progress("waiting for the cluster");
  return target.call(request);
}

// As `change_cluster`, for a command whose first argument is a member. The leader decides whether that exists.
template <typename Answer, typename... Parameters>
Result<Answer> change_member(Target& target, const admin::Command<Answer(Parameters...)>& command,
                             const std::string& member, const auto&... arguments) {
  DQLITE_TRY_VALUE(const admin::Member named, id_or_address(member));
  Result<Answer> result = change_cluster(target, command({named}, arguments...));
  if (result || std::holds_alternative<int64_t>(named) || stop_signal() != 0) return result;

  const ClusterReport health = known_health(target);
  std::vector<std::string> addresses;
  for (const MemberReport& each : health.members) {
    const std::string& address = addresses.emplace_back(each.address);
    if (address == member || address == member + ":" + std::to_string(base::kDefaultPort)) return result;
  }
  const bool is_removal = &command.declaration == &admin::kRemove.declaration;
  const std::string nearest =
      is_removal ? mistyped_name(member, addresses) : codec::nearest_name(member, addresses);
  if (nearest.empty()) return result;
  return Status(result.status().code(),
                result.status().message() + "; did you mean " + base::shell_word(nearest) + "?");
}

Result<std::string> typed_role(const Invocation& invocation) {
  const std::vector<std::string> roles = {"voter", "standby", "spare"};
  const std::vector<std::string>& words = invocation.arguments;
  std::string role = codec::lower_case(codec::clean_value(words[1]));
  if (std::ranges::contains(roles, role)) return role;
  const bool is_swapped = std::ranges::contains(roles, codec::lower_case(words[0]));
  return Status(Code::kInvalid,
                "unknown role '" + words[1] + "'; " +
                    (is_swapped ? formatted("the member comes first: did you mean 'role {} {}'?",
                                            base::shell_word(words[1]), words[0])
                                : suggestion(role, roles)));
}

// Passes a text to the thread of a Progress.
class SharedText {
 public:
  void set(std::string text) {
    const MutexLock lock(mutex_);
    text_ = std::move(text);
  }
  std::string get() {
    const MutexLock lock(mutex_);
    return text_;
  }

 private:
  Mutex mutex_;
  std::string text_ DQLITE_GUARDED_BY(mutex_);
};

Status poll_until_ready(Target& target, Deadline deadline) {
  constexpr std::chrono::seconds kCopyInterval{1};
  SharedText copy;
  const Progress progress(
      "waiting for the node", target.interrupter(), [&copy] { return copy.get(); }, "",
      Progress::Output::kAlsoLogs);

  Deadline next_copy_check = Clock::now();
  while (stop_signal() == 0) {
    const Result<std::string> asked = target.why_not_ready();
    const std::string reason = asked ? *asked : asked.status().message();
    if (reason.empty()) return Status::ok();
    if (Clock::now() >= deadline)
      return {Code::kTimeout, "timed out waiting for the node to be ready: " + reason};

    if (asked.is_ok() && Clock::now() >= next_copy_check) {
      copy.set(target.copy_progress());
      next_copy_check = Clock::now() + kCopyInterval;
    }
    std::this_thread::sleep_for(kWaitInterval);
  }
  return {Code::kRefused, "interrupted"};
}

}  // namespace

Status wait_until_ready(const Invocation& invocation) {
  Target& target = invocation.target;
  const Deadline deadline =
      Clock::now() + std::chrono::milliseconds(target.timeout_ms().value_or(kDefaultWaitMs));
  const bool names_service = invocation.line.values.contains("service");
  if (names_service && !codec::is_lock_name(invocation.option("service")))
    return {Code::kInvalid,
            std::string("invalid --service: expected the name of a lock; ") + codec::kLockNameRule};

  DQLITE_TRY(poll_until_ready(target, deadline));
  const Cell yes{Cell::Type::kNumber, "true"};
  if (!names_service && !invocation.line.flags.contains("service")) {
    invocation.report({{"ready"}, {{yes}}}, "the node is ready");
    return Status::ok();
  }

  DQLITE_TRY_VALUE(const std::string serving,
                   wait_for_services(target, invocation.option("service"), deadline));
  invocation.report({{"ready", "serving"}, {{yes, yes}}}, serving);
  return Status::ok();
}

Status transfer_leadership(const Invocation& invocation) {
  DQLITE_TRY(invocation.target.reach_node());
  DQLITE_TRY_VALUE(const std::string leader,
                   invocation.arguments.empty()
                       ? change_cluster(invocation.target, admin::kTransfer({}))
                       : change_member(invocation.target, admin::kTransfer, typed_member(invocation)));
  invocation.report(one_cell("leader", leader), "the leader is now " + leader);
  return Status::ok();
}

Status with_advice_on_lock_name(Status failure, const Invocation& invocation) {
  if (invocation.arguments.empty() || invocation.line.values.contains("single")) return failure;

  const std::string& typed = invocation.arguments[0];
  if (!codec::is_lock_name(typed) || std::isalpha(static_cast<unsigned char>(typed[0])) == 0) return failure;

  const ClusterReport health = known_health(invocation.target);
  for (const MemberReport& member : health.members) {
    if (is_named(member, typed)) return failure;
  }
  return {failure.code(), failure.message() + "; to name a lock, write --single " + typed};
}

static Result<std::string> order_switchover(const Invocation& invocation, const admin::OptionalText& lock) {
  constexpr const char* kHint =
      "dqlite-ctl: still waiting; if 'dqlite-ctl status' shows that the program is stopping, you can kill it by repeating this command with --force";
  Target& target = invocation.target;
  const bool is_forced = invocation.line.flags.contains("force");
  const Progress quietly("", target.interrupter(), {}, is_forced ? "" : kHint);

  const auto force = is_forced ? admin::kForce : admin::OptionalText();
  if (invocation.arguments.empty())
    return change_cluster(target, admin::kSwitchover(std::nullopt, lock, force));
  return change_member(target, admin::kSwitchover, typed_member(invocation), lock, force);
}

// Returns the value of --single.
static Result<admin::OptionalText> named_lock(const Invocation& invocation) {
  if (!invocation.line.values.contains("single")) return {std::nullopt};

  const std::string name = invocation.option("single");
  if (codec::is_lock_name(name)) return {name};
  return Status(Code::kInvalid, "invalid --single '" + name + "': " + codec::kLockNameRule);
}

Status forget_service(const Invocation& invocation) {
  DQLITE_TRY_VALUE(const admin::OptionalText lock, named_lock(invocation));
  DQLITE_TRY(invocation.target.reach_node());
  DQLITE_TRY_VALUE(const std::string name, change_cluster(invocation.target, admin::kForget(lock)));
  invocation.report(one_cell("name", name),
                    "the cluster has forgotten the service of the lock '" + name + "'");
  return Status::ok();
}

// The wait lasts as long as the program's shutdown, so it can be interrupted. The switchover then continues.
Status switch_over(const Invocation& invocation) {
  Target& target = invocation.target;
  DQLITE_TRY_VALUE(const admin::OptionalText lock, named_lock(invocation));
  DQLITE_TRY(target.reach_node());
  const LeftPaths left = find_left_paths(invocation);
  DQLITE_TRY(check_not_stopped());

  target.set_default_timeout(kDefaultWaitMs);
  const Deadline deadline = Clock::now() + std::chrono::milliseconds(target.wait_ms());
  const Result<std::string> result = order_switchover(invocation, lock);
  if (!result && stop_signal() != 0)
    return {Code::kRefused,
            "interrupted; a switchover that has begun continues, as 'dqlite-ctl status' shows"};

  if (!result) return with_advice_on_lock_name(result.status(), invocation);

  const std::string& address = *result;
  DQLITE_TRY(await_service(invocation, address, deadline));
  invocation.report(one_cell("address", address),
                    "the program runs on " + (address.empty() ? "this machine" : address));
  if (address != left.holder) warn_of_left_paths(left);
  if (!address.empty()) warn_of_only_vote(invocation, address);
  return Status::ok();
}

Status remove_member(const Invocation& invocation) {
  const std::string member = typed_member(invocation);
  DQLITE_TRY(invocation.target.reach_node());
  const ClusterReport health = known_health(invocation.target);
  if (!invocation.line.flags.contains("yes")) {
    const size_t count = health.members.size();
    const std::string risk = count == 0 ? "" : risk_of_removal(health, member, count - 1);
    if (!risk.empty()) std::cerr << "warning: after this removal, " << risk << "; add a new machine first\n";
    DQLITE_TRY(invocation.confirm("Remove " + describe_member(health, member) +
                                  "? It can rejoin only with an empty directory."));
  }
  DQLITE_TRY_VALUE(const int64_t left, change_member(invocation.target, admin::kRemove, member));
  invocation.report(one_cell("members", left),
                    "removed member " + member + "; members left: " + std::to_string(left));
  if (const std::string risk = risk_of_removal(health, member, left); !risk.empty())
    std::cerr << "warning: " << risk << "; add machines until three vote\n";
  return Status::ok();
}

Status set_role(const Invocation& invocation) {
  const std::string member = typed_member(invocation);
  DQLITE_TRY_VALUE(const std::string role, typed_role(invocation));
  DQLITE_TRY(invocation.target.reach_node());
  DQLITE_TRY(change_member(invocation.target, admin::kRole, member, role));
  invocation.report(one_cell("role", role), "member " + member + " is now a " + role);
  if (role != "voter" && has_one_voter(known_health(invocation.target)))
    std::cerr << "warning: " << kOneDisk << ": only the leader votes; make other members voters\n";
  return Status::ok();
}

Status found_cluster(const Invocation& invocation) {
  DQLITE_TRY(invocation.target.reach_node());
  DQLITE_TRY(invocation.confirm(
      "Prefer this machine's files, and continue without any missing machines? If one of them has data, "
      "it continues as a second cluster."));
  DQLITE_TRY_VALUE(const std::string leader, change_cluster(invocation.target, admin::kFound()));
  invocation.report(one_cell("leader", leader), "the cluster is running; the leader is " + leader);
  return Status::ok();
}

Status recover_cluster(const Invocation& invocation) {
  DQLITE_TRY(invocation.target.reach_node());
  if (!invocation.line.flags.contains("yes")) {
    const Progress quietly("",
                           invocation.target.interrupter());  // the plan reads all databases
    DQLITE_TRY_VALUE(const std::string plan,
                     change_cluster(invocation.target, admin::kRecover(std::nullopt)));
    if (codec::is_refused_recovery(plan)) return {Code::kRefused, plan};
    std::cerr << one_line(in_command_words(plan, "")) << "\n";
  }
  DQLITE_TRY(invocation.confirm("Make this node a new cluster, and give up the other members?"));
  DQLITE_TRY_VALUE(const std::string result,
                   change_cluster(invocation.target, admin::kRecover(admin::kForce)));
  invocation.report(one_cell("result", result),
                    in_command_words(result, invocation.target.location().options()));
  return Status::ok();
}

}  // namespace dqlite::ctl
