#include "extension/node/start/start_plan.h"

#include <algorithm>
#include <utility>

#include "codec/base/io/node_names.h"
#include "codec/base/net/address.h"
#include "codec/base/text/lists.h"
#include "codec/base/text/quoting.h"
#include "extension/node/start/remembered_parameters.h"

namespace dqlite::extension {
namespace {

constexpr size_t kMaxNamesInPlan = 5;

std::string some_names(const std::vector<std::string>& names) {
  if (names.empty()) return "no database";
  return base::name_list(names, kMaxNamesInPlan);
}

RestoreRequest restore_request_of(const vfs::OpenParameters& parameters) {
  const std::string from = parameters.restore_from.value_or("");
  return {parameters.restore.value_or(from.empty() ? "" : "required"), from};
}

// Each step returns a refusal, or completes `plan_`, or leaves a question in it.
class StartPlanner {
 public:
  StartPlanner(const StartFacts& facts, const vfs::OpenParameters& parameters)
      : facts_(facts),
        parameters_(parameters),
        plan_{.archive = parameters.archive.value_or(facts.archive),
              .restore = restore_request_of(parameters)} {}

  Result<StartPlan> run() {
    // The program's URI may have `join` or `restore`.
    if (is_for(Kind::kLauncher) && !plan_.restore.wants_data())
      return StartPlan{.action = Action::kLeaveToProgram};

    DQLITE_TRY(plan_directory());

    const bool restores = plan_.action == Action::kRestore || plan_.continues_restore;
    if (is_for(Kind::kLauncher) && (!restores || parameters_.join)) plan_.action = Action::kLeaveToProgram;
    return std::move(plan_);
  }

 private:
  using Kind = StartCaller::Kind;
  using Node = StartFacts::Node;
  using Location = StartFacts::Location;
  using Provisional = StartFacts::Provisional;
  using Members = StartFacts::Members;
  using History = StartFacts::History;
  using Restorable = StartFacts::Restorable;
  using Question = StartPlan::Question;
  using Action = StartPlan::Action;
  using Undo = StartPlan::Undo;
  using Duty = archive::Descent::Duty;

  [[nodiscard]] bool is_for(Kind kind) const { return facts_.caller.kind == kind; }
  [[nodiscard]] bool is_in_use() const { return is_for(Kind::kTakeOver) || facts_.caller.has_guests; }
  [[nodiscard]] bool has_question() const { return plan_.question != Question::kNone; }
  [[nodiscard]] std::string node_directory() const { return base::node_directory_in(facts_.directory); }
  [[nodiscard]] const std::string& source() const {
    return plan_.restore.from.empty() ? plan_.archive : plan_.restore.from;
  }

  Status ask(Question question) {
    plan_.question = question;
    return Status::ok();
  }

  Status decide(Action action, const std::string& description) {
    plan_.action = action;
    plan_.description += description;
    return Status::ok();
  }

  [[nodiscard]] Status refuse_restore(const std::string& cause) const {
    return {Code::kRefused, "cannot apply " + plan_.restore.text() + ": " + cause};
  }

  Status plan_directory() {
    if (facts_.node == Node::kNone && (is_for(Kind::kOpenExisting) || is_for(Kind::kTakeOver))) {
      return {Code::kNotFound, "no node exists in " + facts_.directory +
                                   " yet, and this open mode cannot create one; "
                                   "open the database once in read-write-create mode"};
    }

    if (facts_.provisional == Provisional::kDiscarding) return plan_unfinished_undo();
    if (facts_.node != Node::kMember) return plan_new_node();
    if (facts_.provisional == Provisional::kUnused && plan_.restore.wants_data() && !is_in_use())
      return plan_provisional();
    return plan_member();
  }

  // --- a provisional restore ---

  // A node with an address must be new again, because another cluster may be waiting for it there.
  Status plan_provisional() {
    bool is_outdated = false;
    if (!parameters_.join && !plan_.archive.empty()) {
      if (!facts_.history) return ask(Question::kHistory);
      is_outdated = facts_.history == History::kSuperseded;
    }
    if (!parameters_.join && !is_outdated) DQLITE_TRY(check_archived_names());

    const bool may_join = parameters_.join || parameters_.listen;
    if (!may_join && !is_outdated) return plan_member();

    if (!facts_.restorable) return ask(Question::kRestorable);
    if (facts_.restorable != Restorable::kYes)
      return parameters_.join ? undo_without_deleting() : plan_member();

    if (!facts_.are_files_restored) return ask(Question::kChecksums);
    if (may_join && !parameters_.join && !facts_.changed_file.empty()) return refuse_changed_file();
    if (!*facts_.are_files_restored) return may_join ? undo(Undo::kDeleteFiles) : plan_member();

    const bool is_same_request = facts_.provisional_request == RestoreRequest{plan_.restore.at, source()};
    const bool is_reusable = is_same_request && !is_outdated && !parameters_.join;
    return undo(is_reusable ? Undo::kReuseFiles : Undo::kDeleteFiles);
  }

  Status plan_unfinished_undo() {
    if (is_in_use() || !plan_.restore.wants_data()) return undo(Undo::kKeepFiles);

    if (!facts_.restorable) return ask(Question::kRestorable);
    if (facts_.restorable != Restorable::kYes) return undo_without_deleting();

    if (!facts_.are_files_restored) return ask(Question::kChecksums);
    return undo(Undo::kDeleteFiles);
  }

  // If the archive turns out to have the databases, files that kept their names would prevent the next restore.
  Status undo_without_deleting() {
    if (facts_.restorable == Restorable::kNo) return undo(Undo::kKeepFiles);

    if (!facts_.are_files_restored) return ask(Question::kChecksums);
    return undo(Undo::kMoveFilesAside);
  }

  [[nodiscard]] Status refuse_changed_file() const {
    return refuse_restore(
        formatted("{}/{} has changed since it was restored; move the file away, or move {} away and use "
                  "restore=none to import the existing files instead",
                  facts_.directory, facts_.changed_file, node_directory()));
  }

  // The rest is the plan for the directory that the undo leaves.
  Status undo(Undo how) {
    StartFacts after{.caller = facts_.caller,
                     .directory = facts_.directory,
                     .node = Node::kNew,
                     .archive = facts_.archive,
                     .unfinished_restore = facts_.unfinished_restore,
                     .archive_has_data = facts_.archive_has_data,
                     .source_has_data = facts_.source_has_data,
                     .is_file_archived = facts_.is_file_archived};
    if (how == Undo::kKeepFiles && facts_.file != StartFacts::File::kEmpty)
      after.file = StartFacts::File::kUnrecorded;
    if (how == Undo::kMoveFilesAside || (how != Undo::kKeepFiles && !parameters_.join))
      after.unfinished_restore = plan_.restore;

    const std::string notice = plan_.notice;
    DQLITE_TRY_VALUE(plan_, plan_start(after, parameters_));
    if (plan_.notice.empty()) plan_.notice = notice;
    plan_.undo = how;
    plan_.description = "undo an unused restore, " + plan_.description;
    return Status::ok();
  }

  // --- a member ---

  Status plan_member() {
    plan_.continues_restore = facts_.unfinished_restore.wants_data();
    const bool compares = plan_.restore.wants_data() && !plan_.archive.empty() && !is_in_use();
    // A program that has started keeps its databases, even if it replaces the process that runs the node.
    const bool is_settled = facts_.caller.was_compared && !is_for(Kind::kLauncher) && !facts_.history;
    if (compares && !is_settled) DQLITE_TRY(compare_with_archive());
    if (has_question()) return Status::ok();

    if (facts_.location == Location::kCopiedHere) DQLITE_TRY(plan_copy_of_member());

    std::string description = "start the existing node of " + facts_.directory;
    const bool is_sole_copy = facts_.location == Location::kCopiedHere && facts_.members == Members::kAlone;
    description +=
        is_sole_copy ? ", which was copied or moved, as a new cluster" : ", which stays in its cluster";
    if (facts_.history == History::kUnanswered) description += "; the archive did not answer";
    if (facts_.history == History::kDenied) description += "; the archive denied access";
    return decide(Action::kResume, description);
  }

  // `restore=` says that the archive has the data to serve. A node with other members serves its cluster's data instead.
  Status compare_with_archive() {
    if (!facts_.members) return ask(Question::kMembers);
    if (facts_.members != Members::kAlone || facts_.replaces_archive) return Status::ok();

    if (!facts_.history) return ask(Question::kHistory);
    if (facts_.history == History::kSuperseded)
      return refuse_own_data(
          formatted("another node has continued the archive {}, so the databases in {} are out of date",
                    plan_.archive, facts_.directory));
    if (facts_.history == History::kUnrelated)
      return refuse_own_data(
          formatted("the archive {} has the databases of another cluster, and {} has its own, perhaps from "
                    "an image or an earlier run",
                    plan_.archive, node_directory()));

    if (facts_.history == History::kOwn) return check_own_file();

    // The archiver reports a store that has begun to deny access, and such a store accepts no fork.
    if (facts_.history == History::kDenied && !facts_.archive.empty()) return Status::ok();

    if (facts_.history != History::kEmpty) {
      plan_.warning = formatted(
          "cannot compare the databases in {} with the archive {}: the archive cannot be read; the node "
          "serves its own databases, so stop it if another node has replaced it",
          facts_.directory, plan_.archive);
    } else if (facts_.archive.empty() && plan_.restore.at != "latest") {
      plan_.warning = formatted(
          "{} restores nothing: the archive {} is empty, and the existing node in {} serves its own "
          "databases; if they came from an image, check archive=",
          plan_.restore.text(), plan_.archive, facts_.directory);
    }
    return Status::ok();
  }

  [[nodiscard]] Status refuse_own_data(const std::string& cause) const {
    return refuse_restore(
        cause +
        "; to continue with the archive's data, move dqlite-node and the databases out of that "
        "directory, and start again; to keep this node's data instead, start it with "
        "restore=none, and run dqlite-ctl archive choose --database " +
        base::shell_word(facts_.directory));
  }

  Status check_own_file() {
    const std::optional<std::string> on_delete = parameters_.values.text(parameter::kOnDelete);
    const bool drops_deleted = on_delete ? on_delete == "drop" : facts_.drops_deleted;
    if (!facts_.caller.is_main_database || facts_.file != StartFacts::File::kEmpty) return Status::ok();
    if (drops_deleted || plan_.continues_restore) return Status::ok();

    if (!facts_.has_lost_file) return ask(Question::kLostFile);
    if (*facts_.has_lost_file) return lost_file(facts_.directory, facts_.caller.database, plan_.archive);
    return Status::ok();
  }

  // The copy of a sole member becomes a cluster of its own, and other copies are judged by their cluster or their operator
  // (raft/recovery/member_files.h).
  Status plan_copy_of_member() {
    if (plan_.archive.empty() && is_in_use()) return Status::ok();
    if (!facts_.members) return ask(Question::kMembers);
    if (facts_.members == Members::kSeveral) return Status::ok();

    if (facts_.members == Members::kAlone && (parameters_.join || !plan_.restore.from.empty())) {
      plan_.warning =
          node_directory() +
          " was copied or moved, and is a cluster of its own that can neither join another nor be "
          "restored; if it came from an image, move dqlite-node away on every machine, and build the "
          "image without it";
    }
    if (plan_.archive.empty()) return Status::ok();

    plan_.duty = Duty::kCloseFormer;
    if (parameters_.archive) return Status::ok();

    // The directory may be an old copy that an operator only wants to read.
    plan_.notice = formatted(
        "this node no longer writes to the archive {}, because {} was copied or moved; if it replaces the "
        "original, start it with archive=",
        plan_.archive, node_directory());
    plan_.archive.clear();
    return Status::ok();
  }

  // --- a node that is no member ---

  Status plan_new_node() {
    const bool belongs_to_nothing = facts_.node <= Node::kNew;
    // A misspelt `join=` would make the node found a cluster of its own, whose writes no other node ever sees.
    if (belongs_to_nothing && parameters_.is_parameter_error_severe)
      return {Code::kInvalid, "cannot create a node: " + parameters_.parameter_error};

    plan_.renews_instance = facts_.location != Location::kOriginal;
    if (plan_.renews_instance && !belongs_to_nothing) return refuse_copy();
    if (!facts_.has_adopted && !is_in_use()) DQLITE_TRY(facts_.mount);

    DQLITE_TRY(choose_restore());
    const std::string listen = listen_address(parameters_, facts_.listen);
    plan_.may_be_provisional = belongs_to_nothing && !facts_.has_adopted && listen.empty();
    plan_.creates_node = facts_.node == Node::kNone;
    plan_.description =
        (plan_.creates_node ? "create a node in " : "start the new node in ") + facts_.directory;

    if (facts_.has_adopted && facts_.node != Node::kJoining) {
      plan_.completes_adoption = true;
      return decide(Action::kAdopt, ", and found a cluster with the databases that it has imported");
    }
    if (parameters_.join) return plan_join(*parameters_.join, listen);
    if (facts_.node == Node::kJoining) return continue_join();

    // An open without an address, such as that of a scheduled job, relies on the parameters of the start that has failed.
    plan_.must_join = (facts_.must_join || !facts_.join_target.empty()) && !parameters_.listen;
    if (plan_.must_join) return decide(Action::kAwaitJoin, ", and wait until its failed join is repeated");
    if (!facts_.join_target.empty()) plan_.join_target = "";

    if (parameters_.values.text(parameter::kRole) == "standby")
      return decide(Action::kAwaitJoin,
                    ", and wait for a join, because a read replica never founds a cluster");
    return plan_founding();
  }

  [[nodiscard]] Status refuse_copy() const {
    return {
        Code::kRefused,
        formatted("cannot start the node: {} was copied, restored or moved from another location, and two "
                  "nodes with the same identity could split the cluster. If the original node still exists, "
                  "keep using it, and join it from a new directory. Otherwise, move {} away (never the "
                  "database files next to it); the database files, as of the last checkpoint or clean "
                  "shutdown, then become the initial state of a new cluster, which lacks all later commits",
                  node_directory(), node_directory())};
  }

  Status choose_restore() {
    if (!plan_.restore.at.empty() && source().empty()) {
      return {Code::kInvalid,
              plan_.restore.text() +
                  " requires an archive: this node was started without an archive; start it with "
                  "archive=, or without restore="};
    }

    plan_.continues_restore = facts_.unfinished_restore.wants_data();
    if (plan_.restore.at.empty()) plan_.restore = facts_.unfinished_restore;
    if (plan_.restore.at == "none" && !plan_.archive.empty()) plan_.duty = Duty::kClose;
    return Status::ok();
  }

  Status continue_join() {
    if (parameters_.listen && !is_in_use()) {
      plan_.warning = formatted(
          "this node continues to join {}, although this start has no join=; if that join was a mistake, "
          "stop the node, and move {} away",
          facts_.join_target, node_directory());
    }
    return decide(Action::kJoin, ", and continue to join its cluster");
  }

  Status plan_join(const std::string& typed, const std::string& listen) {
    DQLITE_TRY_VALUE(const base::Addresses targets, base::parse_address_list(typed));
    const std::string list = base::list_text(targets);
    const Status possible = check_join(list, listen, list == listen);
    if (!is_for(Kind::kLauncher) && !is_in_use()) DQLITE_TRY(possible);
    if (possible.is_ok() && facts_.node != Node::kJoining) plan_.join_target = list;
    plan_.must_join = true;

    std::string description = ", and join the cluster of " + list;
    if (targets.size() > 1) description += ", or found it with these machines if none of them is a member";
    return decide(Action::kJoin, description);
  }

  // --- the first state of a new cluster ---
  //
  //   restore=             the archive is empty          it has data
  //   (not given)          an empty cluster              refused, unless a file with tables is adopted
  //   none                 an empty cluster, and the store is not asked
  //   latest               an empty cluster; a warning   restored
  //   required             refused                       restored as for `latest`
  //   a position or time   refused                       restored
  //
  // With `restore_from=` the state comes from that archive, and the node's own must be empty. Only the founder asks the store,
  // because a node that runs can report its progress, and can still join a cluster.

  Status plan_founding() {
    const RestoreRequest& restore = plan_.restore;
    if (source().empty() || restore.at == "none") return found_without_archive();
    if (restore.at.empty() && facts_.file == StartFacts::File::kUnrecorded) return adopt_beside_archive();
    if (!is_for(Kind::kFounder)) return restore.at.empty() ? found_without_archive() : found_from_archive();

    if (plan_.archive.empty()) return plan_other_source();

    if (!facts_.archive_has_data) return ask(Question::kArchive);
    const Result<bool>& has_data = *facts_.archive_has_data;
    if (!has_data.is_ok()) return refuse_unanswered(has_data.status());
    return *has_data ? plan_beside_data() : plan_beside_empty_archive();
  }

  // The file may be the only copy of newer data, so it is adopted even if the store does not answer.
  Status adopt_beside_archive() {
    const std::optional<Result<bool>>& has_data = facts_.archive_has_data;
    if (!has_data && !is_for(Kind::kFounder) && !is_in_use()) return ask(Question::kArchive);

    if (has_data && has_data->is_ok() && **has_data) {
      plan_.warning = formatted(
          "nothing is restored: the existing {} begins a new cluster, although the archive {} has the "
          "databases of another one; run dqlite-ctl archive to choose between them",
          facts_.caller.database, plan_.archive);
    }
    return found_without_archive();
  }

  // A write does not wait for kNotLeader in its busy handler.
  [[nodiscard]] Status refuse_unanswered(const Status& failure) const {
    Status refusal = archive_unanswered(plan_.archive, failure.message());
    if (failure.code() == Code::kRefused) return {Code::kNotLeader, refusal.message()};
    return refusal;
  }

  Status plan_beside_data() {
    if (plan_.restore.at.empty()) {
      return {
          Code::kNotLeader,
          "cannot create an empty cluster: the archive " + plan_.archive +
              " has the databases of another cluster; join that cluster if it is running; otherwise, start the "
              "new nodes with restore=latest (--restore latest) to restore it, or with restore=none to begin "
              "without data"};
    }
    if (plan_.restore.from.empty()) return found_from_archive();

    return refuse_restore(
        "the node's own archive " + plan_.archive +
        " already has databases; replace restore_from= by restore=latest to continue with them, "
        "or give the node a new archive or none");
  }

  Status plan_beside_empty_archive() {
    if (!plan_.restore.from.empty()) return plan_other_source();
    if (plan_.restore.at.empty()) return found_without_archive();
    // An earlier download shows that the archive had data.
    if (plan_.restore.at != "latest" || plan_.continues_restore) return refuse_empty_source();

    plan_.notice =
        "restore=latest restores nothing: the archive " + plan_.archive +
        " was empty; if this is not the first start, check archive=. restore=required refuses such a start";
    return found_without_archive();
  }

  Status plan_other_source() {
    if (!facts_.source_has_data) return ask(Question::kSource);

    const Result<bool>& has_data = *facts_.source_has_data;
    if (!has_data.is_ok()) return refuse_restore(has_data.status().message());
    return *has_data ? found_from_archive() : refuse_empty_source();
  }

  [[nodiscard]] Status refuse_empty_source() const {
    return refuse_restore("cannot restore the archive " + source() +
                          ": it is empty; correct its location, or use restore=none to begin without data");
  }

  Status found_without_archive() {
    if (facts_.file == StartFacts::File::kEmpty)
      return decide(Action::kCreate, ", and found a new cluster with the first write or import");
    return decide(Action::kAdopt, ", and import the existing " + facts_.caller.database +
                                      " as the first state of a new cluster");
  }

  Status found_from_archive() {
    const bool has_file = facts_.file != StartFacts::File::kEmpty;
    if (is_for(Kind::kFounder) && (has_file || facts_.caller.is_main_database) && !facts_.archived_names) {
      if (!facts_.is_file_archived) return ask(Question::kArchivedFile);
      if (has_file && *facts_.is_file_archived)
        return refuse_restore(
            file_prevents_restore(facts_.directory + "/" + facts_.caller.database, facts_.file));
    }
    DQLITE_TRY(check_archived_names());

    const std::string& at = plan_.restore.at;
    std::string description = ", and found a cluster with the databases of the archive " + source();
    if (at != "latest" && at != "required") description += ", provided that it has the state of " + at;
    return decide(Action::kRestore, description);
  }

  Status check_archived_names() {
    if (!facts_.archived_names) return Status::ok();

    const std::vector<std::string>& names = *facts_.archived_names;
    const std::string& wanted = facts_.caller.database;
    if (!facts_.caller.is_main_database || facts_.file != StartFacts::File::kEmpty) return Status::ok();
    if (std::ranges::contains(names, wanted)) return Status::ok();

    const std::string cause =
        formatted("the archive {} has {}, but not {}", source(), some_names(names), wanted);
    if (plan_.restore.at != "latest" && !facts_.caller.may_be_new) {
      const char* remedy = plan_.restore.at == "required" ? "use restore=latest" : "select its directory";
      return refuse_restore(cause + "; correct the file name, or " + remedy +
                            " to begin that database without data");
    }

    plan_.notice =
        wanted + " begins without data: " + cause + "; if it is not a new database, correct the file name";
    return Status::ok();
  }

  const StartFacts& facts_;
  const vfs::OpenParameters& parameters_;
  StartPlan plan_;
};

}  // namespace

Result<StartPlan> plan_start(const StartFacts& facts, const vfs::OpenParameters& parameters) {
  return StartPlanner(facts, parameters).run();
}

Status check_join(const std::string& join, const std::string& listen, bool is_own_address) {
  if (listen.empty()) {
    return {Code::kRefused,
            "cannot join a cluster: this node has no network address; restart this process and open the "
            "database with listen=host:port in its URI, or give dqlite-run --listen"};
  }
  if (is_own_address) {
    return {Code::kRefused, "cannot join " + join +
                                ": it is this node's own address; specify a member of the cluster to join"};
  }
  return Status::ok();
}

Status archive_unanswered(const std::string& archive, const std::string& cause) {
  return {Code::kNoQuorum,
          formatted("cannot create a cluster before the archive {} is known to be empty: {}; make the "
                    "archive available, or use restore=none to begin without data",
                    archive, cause)};
}

std::string file_prevents_restore(const std::string& path, StartFacts::File file) {
  if (file == StartFacts::File::kWithoutTables) {
    return path +
           " exists without tables, and the archive has a database of that name; move the file away, and do not "
           "open it with plain SQLite before the restore";
  }
  return path +
         " exists, and the archive has a database of that name; move the file away, or use restore=none to "
         "import it instead";
}

std::string restore_advice(const std::string& directory, const std::string& archive) {
  const std::string node_directory = base::node_directory_in(directory);
  return formatted(
      "to restore all databases from the archive {}, stop the node, move its remaining databases away, run "
      "mv -T {} {}, and start it with restore=required",
      archive, base::shell_word(node_directory), base::shell_word(node_directory + ".old"));
}

Status lost_file(const std::string& directory, const std::string& name, const std::string& archive) {
  return {Code::kRefused, formatted("cannot open {}/{}: the file is missing or empty, and only a new node "
                                    "restores databases; put the file back or, {}",
                                    directory, name, restore_advice(directory, archive))};
}

}  // namespace dqlite::extension
