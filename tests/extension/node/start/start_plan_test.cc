// Checks the rules of start_plan.h for all combinations of facts and parameters.
//
// A fact that the plan asks for is tried with each of its values. The other such facts stay unset, as in a real start.
#include "extension/node/start/start_plan.h"

#include <CppUTest/TestHarness.h>

#include <cstdlib>
#include <functional>
#include <map>
#include <set>

namespace dqlite::extension::start_plan_test {
namespace {

using Kind = StartCaller::Kind;
using Node = StartFacts::Node;
using Location = StartFacts::Location;
using File = StartFacts::File;
using Provisional = StartFacts::Provisional;
using Members = StartFacts::Members;
using History = StartFacts::History;
using Restorable = StartFacts::Restorable;
using Question = StartPlan::Question;
using Action = StartPlan::Action;
using Undo = StartPlan::Undo;
using Duty = archive::Descent::Duty;

class Enumeration {
 public:
  void run() {
    add_directories();
    add_parameters();
    descend(0);
  }

  std::map<std::string, std::string> violations;  // an example for each rule
  std::set<Action> actions;
  std::set<Undo> undos;
  std::set<Question> questions;
  std::set<std::string> messages;

 private:
  using Next = std::function<void()>;
  using Text = std::optional<std::string>;

  // Adds a dimension. Only its first value is tried where `can_differ` says that the others cannot occur.
  template <typename T>
  void vary(T& field, const std::vector<T>& values, const std::function<bool()>& can_differ = {}) {
    dimensions_.emplace_back([&field, values, can_differ](const Next& next) {
      for (const T& value : values) {
        field = value;
        next();
        if (can_differ && !can_differ()) return;
      }
    });
  }

  void add_directories() {
    const auto exists = [this] { return facts_.node != Node::kNone; };
    const auto is_member = [this] { return facts_.node == Node::kMember; };
    vary(facts_.node, {Node::kNone, Node::kNew, Node::kMember, Node::kFounding, Node::kJoining});
    vary(facts_.caller.kind,
         {Kind::kOpenExisting, Kind::kOpenOrCreate, Kind::kTakeOver, Kind::kLauncher, Kind::kFounder});
    vary(facts_.location, {Location::kOriginal, Location::kCopiedHere, Location::kCopiedElsewhere}, exists);
    vary(facts_.caller.has_guests, {false, true}, exists);
    vary(facts_.provisional,
         {Provisional::kNone, Provisional::kUnused, Provisional::kUsed, Provisional::kDiscarding}, is_member);
    vary(has_file_, {false, true});
    vary(facts_.archive, {"", "/store"}, exists);
    vary(facts_.has_adopted, {false, true}, [=] { return exists() && !is_member(); });
    vary(facts_.replaces_archive, {false, true}, is_member);
    vary(facts_.unfinished_restore, {{}, {"latest"}}, [=, this] {
      return exists() &&
             (facts_.provisional == Provisional::kNone || facts_.provisional == Provisional::kDiscarding);
    });
    vary(facts_.provisional_request, {{}, {"latest", "/store"}},
         [this] { return facts_.provisional == Provisional::kUnused; });
    vary(facts_.archived_names, {std::nullopt, Names{"app.db"}, Names{"other.db"}}, [this] {
      return facts_.provisional == Provisional::kUnused ||
             (is_for(Kind::kFounder) && facts_.node == Node::kNew);
    });
  }

  void add_parameters() {
    vary<Text>(given_.archive, {std::nullopt, "", "/store"});
    vary<Text>(given_.restore, {std::nullopt, "none", "latest", "required", "p-50b7b80a-28c"});
    vary<Text>(given_.restore_from, {std::nullopt, "/other"});
    vary<Text>(given_.listen, {std::nullopt, "127.0.0.1:9001"});
    vary<Text>(given_.join, {std::nullopt, "127.0.0.1:9002"});

    // Each of these is read by one rule. Only a long run tries each with all values of the other dimensions.
    const auto is_varied = [this] {
      const bool is_usual =
          facts_.location == Location::kOriginal && !is_in_use() && !given_.archive && !given_.listen;
      return is_long_ || is_usual;
    };
    vary(rarity_,
         {Rarity::kNone, Rarity::kTenant, Rarity::kStandby, Rarity::kMisspelt, Rarity::kMounted,
          Rarity::kDrops, Rarity::kHasListened, Rarity::kWithoutTables, Rarity::kCompared,
          Rarity::kChangedFile, Rarity::kMayBeNew},
         is_varied);
  }

  void descend(size_t depth) {
    if (!violations.empty()) return;
    if (depth < dimensions_.size()) return dimensions_[depth]([this, depth] { descend(depth + 1); });

    facts_.file = File::kEmpty;
    if (has_file_) facts_.file = facts_.node == Node::kMember ? File::kOfMember : File::kUnrecorded;
    if (facts_.file == File::kUnrecorded && rarity_ == Rarity::kWithoutTables)
      facts_.file = File::kWithoutTables;
    facts_.changed_file = rarity_ == Rarity::kChangedFile ? "other.db" : "";
    facts_.caller.was_compared = rarity_ == Rarity::kCompared;
    facts_.caller.may_be_new = rarity_ == Rarity::kMayBeNew;
    facts_.caller.is_main_database = rarity_ != Rarity::kTenant;
    facts_.mount = rarity_ == Rarity::kMounted ? Status(Code::kRefused, "mounted; see") : Status::ok();
    facts_.drops_deleted = rarity_ == Rarity::kDrops;
    facts_.listen = rarity_ == Rarity::kHasListened ? "127.0.0.1:9001" : "";
    given_.values = {};
    if (rarity_ == Rarity::kStandby) given_.values.set(parameter::kRole, "standby");
    given_.is_parameter_error_severe = rarity_ == Rarity::kMisspelt;
    follow_plan();
  }

  template <typename T>
  void answer(std::optional<T>& fact, std::initializer_list<T> values) {
    if (fact) return require(false, "no question is asked twice");
    for (const T& value : values) {
      fact = value;
      follow_plan();
    }
    fact.reset();
  }

  void follow_plan() {
    const Result<StartPlan> plan = plan_start(facts_, given_);
    const Question question = plan.is_ok() ? plan->question : Question::kNone;
    questions.insert(question);
    switch (question) {
      case Question::kNone:
        return check(plan);
      case Question::kMembers:
        return answer(facts_.members, {Members::kAlone, Members::kSeveral, Members::kUnreadable});
      case Question::kHistory:
        return answer(facts_.history, {History::kUnanswered, History::kDenied, History::kEmpty, History::kOwn,
                                       History::kSuperseded, History::kUnrelated});
      case Question::kLostFile:
        return answer(facts_.has_lost_file, {false, true});
      case Question::kRestorable:
        return answer(facts_.restorable, {Restorable::kUnknown, Restorable::kNo, Restorable::kYes});
      case Question::kChecksums:
        return answer(facts_.are_files_restored, {false, true});
      case Question::kArchivedFile:
        return answer(facts_.is_file_archived, {false, true});
      case Question::kArchive:
      case Question::kSource:
        return answer<Result<bool>>(
            question == Question::kArchive ? facts_.archive_has_data : facts_.source_has_data,
            {false, true, Status(Code::kTimeout, "timed out"), Status(Code::kRefused, "denied")});
    }
  }

  void check(const Result<StartPlan>& plan) {
    outcome_ = plan.is_ok() ? plan->description : plan.status().message();
    check_independence_from_store(plan);
    check_released_behavior(plan);
    if (!plan.is_ok()) {
      messages.insert(outcome_);
      return;
    }

    actions.insert(plan->action);
    undos.insert(plan->undo);
    if (!plan->notice.empty()) messages.insert(plan->notice);
    if (!plan->warning.empty()) messages.insert(plan->warning);
    check_no_empty_database(*plan);
    check_deletion(*plan);
    check_join(*plan);
  }

  void check_join(const StartPlan& plan) {
    const bool is_joining = facts_.node == Node::kJoining;
    if (!is_joining && !given_.join) return;

    if (is_joining || !facts_.has_adopted)
      require(!plan.completes_adoption, "the start of a node that is to join founds nothing");
    if (plan.action == Action::kJoin && !is_joining && given_.listen)
      require(plan.begins_join(), "the target is stored before the node runs");
    require(plan.action != Action::kRestore, "a node that is to join plans no restore");
    require(plan.action != Action::kCreate, "--check announces no new cluster for a node that is to join");
  }

  // Rule 1.
  void check_no_empty_database(const StartPlan& plan) {
    const bool founds = plan.action == Action::kCreate || plan.action == Action::kRestore;
    if (founds) require(!facts_.has_adopted, "an adopted file is the first state");
    if (founds && facts_.node <= Node::kNew)
      require(rarity_ != Rarity::kMisspelt, "a misspelt join founds nothing");
    if (plan.action == Action::kCreate) require(!has_file_, "an existing file is adopted");
    if (plan.duty == Duty::kClose) require(given_.restore == "none", "only an order replaces the archive");

    const auto& has_data = facts_.archive_has_data;
    if (plan.action == Action::kAdopt && has_data && has_data->is_ok() && **has_data)
      require(!plan.warning.empty(), "an adoption beside an archive with data warns");

    const bool adopts_nothing =
        plan.action == Action::kAdopt && facts_.file == File::kWithoutTables && !facts_.has_adopted;
    if ((plan.action == Action::kCreate || adopts_nothing) && is_for(Kind::kFounder) &&
        given_.restore != "none") {
      const bool is_empty = has_data && has_data->is_ok() && !**has_data;
      require(!has_archive() || is_empty, "an empty cluster needs an empty archive");
      require(!requires_data(), "a required restore never begins empty");
      require(!has_archive() || !facts_.unfinished_restore.wants_data(),
              "an unfinished restore never begins empty");
      require(!wants_data() || !plan.notice.empty(), "a restore of nothing warns");
    }
    if (plan.action == Action::kRestore && facts_.node != Node::kMember && lacks_main_database())
      require((!requires_data() || facts_.caller.may_be_new) && !plan.notice.empty(),
              "another file name is refused or reported");

    if (plan.action != Action::kResume || !wants_data() || !has_archive() || is_in_use()) return;
    if (facts_.caller.was_compared && !is_for(Kind::kLauncher) && !facts_.history) return;
    require(facts_.members.has_value(), "a member with restore= checks whether it is alone");
    if (facts_.members != Members::kAlone || facts_.replaces_archive) return;
    require(facts_.history && !has_other_history(), "a sole member serves no other data than the archive's");
    if (facts_.history == History::kUnanswered) require(!plan.warning.empty(), "a failed comparison warns");
    if (facts_.history == History::kOwn && !has_file_ && rarity_ == Rarity::kNone && !plan.continues_restore)
      require(facts_.has_lost_file == false, "a lost file is reported");
  }

  // Rule 2.
  void check_deletion(const StartPlan& plan) {
    const bool keeps_file = has_file_ && (plan.undo == Undo::kNone || plan.undo == Undo::kKeepFiles);
    if (keeps_file) require(facts_.is_file_archived != true, "a restore overwrites no file");
    if (plan.undo == Undo::kNone) return;
    require(may_undo(), "only an unused restore is undone");
    if (facts_.unfinished_restore.wants_data())
      require(plan.continues_restore, "an undo keeps an unfinished restore");
    if (facts_.restorable == Restorable::kUnknown)
      require(plan.undo == Undo::kMoveFilesAside, "no restored file prevents the next restore");
    if (plan.undo == Undo::kKeepFiles || plan.undo == Undo::kMoveFilesAside) return;

    require(facts_.restorable == Restorable::kYes, "a deleted file can be had again");
    require(facts_.are_files_restored.has_value(), "a deleted file was verified");
    require(!is_in_use(), "no file is deleted under a guest");
    if (plan.undo != Undo::kReuseFiles) return;
    require(facts_.are_files_restored == true && facts_.history != History::kSuperseded,
            "reused files are current");
    require(given_.restore == facts_.provisional_request.at && !given_.restore_from,
            "reused files are those asked for");
  }

  // Rule 4.
  void check_independence_from_store(const Result<StartPlan>& plan) {
    const bool has_asked =
        facts_.history || facts_.restorable || facts_.archive_has_data || facts_.source_has_data;
    if (is_for(Kind::kTakeOver)) require(!has_asked, "a takeover does not ask the store");
    if (facts_.node != Node::kMember) return;

    // Such a node may also be refused as a new node would be.
    const bool may_become_new = given_.join || facts_.restorable == Restorable::kYes || lacks_main_database();
    if (facts_.provisional == Provisional::kDiscarding || (may_undo() && may_become_new && !is_in_use()))
      return;

    if (facts_.caller.was_compared && !is_for(Kind::kLauncher) && !may_undo())
      require(!has_asked, "a program does not repeat the comparison");
    if (is_in_use() || !wants_data()) require(!has_asked, "only restore= makes a member ask the store");
    if (plan.is_ok()) return require(plan->undo == Undo::kNone, "a member stays a member");
    require(has_other_history() || facts_.has_lost_file == true,
            "only an answer of the store refuses a member");
    require(facts_.members == Members::kAlone, "a member of several always starts");
    require(!facts_.replaces_archive, "a member that an operator has chosen starts");
  }

  // Rule 5.
  void check_released_behavior(const Result<StartPlan>& plan) {
    const auto does = [&plan](Action action) { return plan.is_ok() && plan->action == action; };
    if (is_for(Kind::kLauncher) && !wants_data())
      require(does(Action::kLeaveToProgram), "join and restore may be in the program's URI only");
    if (is_for(Kind::kLauncher) && given_.join)
      require(!does(Action::kRestore), "no restore precedes a join");
    if (does(Action::kResume) && facts_.location == Location::kCopiedHere && !given_.archive)
      require(plan->archive.empty() || facts_.members == Members::kSeveral,
              "a sole member's copy forgets the archive");

    const bool is_valid =
        rarity_ <= Rarity::kTenant && (has_archive() || given_.restore_from || !given_.restore);
    if (!is_valid || is_in_use()) return;
    const bool is_new =
        facts_.node <= Node::kNew && !facts_.has_adopted && !facts_.unfinished_restore.wants_data();
    if (is_new && is_for(Kind::kLauncher) && wants_data() && !given_.join)
      require(does(Action::kRestore), "the restore precedes the program");
    if (!is_for(Kind::kOpenOrCreate)) return;

    if (given_.join && given_.listen && (is_new || (may_undo() && wants_data())))
      require(does(Action::kJoin), "a node joins, whatever the archive has");
    if (is_new && !given_.join && !wants_data())
      require(does(has_file_ ? Action::kAdopt : Action::kCreate), "a new node adopts or creates its file");
  }

  [[nodiscard]] bool is_for(Kind kind) const { return facts_.caller.kind == kind; }
  [[nodiscard]] bool is_in_use() const { return is_for(Kind::kTakeOver) || facts_.caller.has_guests; }
  [[nodiscard]] bool has_archive() const { return !given_.archive.value_or(facts_.archive).empty(); }
  [[nodiscard]] bool wants_data() const {
    return (given_.restore || given_.restore_from) && given_.restore != "none";
  }
  [[nodiscard]] bool requires_data() const { return wants_data() && given_.restore != "latest"; }
  [[nodiscard]] bool has_other_history() const { return facts_.history >= History::kSuperseded; }
  [[nodiscard]] bool may_undo() const {
    return facts_.provisional == Provisional::kUnused || facts_.provisional == Provisional::kDiscarding;
  }
  [[nodiscard]] bool lacks_main_database() const {
    return facts_.archived_names && facts_.archived_names->front() != "app.db" && !has_file_ &&
           rarity_ != Rarity::kTenant;
  }

  void require(bool holds, const char* rule) {
    if (holds || violations.contains(rule)) return;

    const auto number = [](auto value) { return std::to_string(static_cast<int>(value)); };
    violations[rule] = "node " + number(facts_.node) + ", caller " + number(facts_.caller.kind) +
                       ", provisional " + number(facts_.provisional) +
                       ", restore=" + given_.restore.value_or("") + ": " + outcome_;
  }

  using Names = std::vector<std::string>;
  enum class Rarity : uint8_t {
    kNone,
    kTenant,
    kStandby,
    kMisspelt,
    kMounted,
    kDrops,
    kHasListened,
    kWithoutTables,
    kCompared,
    kChangedFile,
    kMayBeNew
  };

  const bool is_long_ = std::getenv("DQLITE_LONG") != nullptr;
  std::vector<std::function<void(const Next&)>> dimensions_;
  StartFacts facts_{.caller = {.database = "app.db"}, .directory = "/data"};
  vfs::OpenParameters given_;
  bool has_file_ = false;
  Rarity rarity_ = Rarity::kNone;
  std::string outcome_;
};

}  // namespace

TEST_GROUP(StartPlan){};

TEST(StartPlan, all_combinations_keep_the_rules) {
  Enumeration all;
  all.run();

  // Rule 3.
  for (const std::string& message : all.messages) {
    for (const char* advice :
         {"delet", "remov", "drop", "rm ", "empty its", "empty the", "empty directory"}) {
      if (message.find(advice) != std::string::npos) all.violations["no advice destroys data"] = message;
    }
  }

  std::string report;
  for (const auto& [rule, example] : all.violations)
    report.append(rule).append(": ").append(example).append("\n");
  STRCMP_EQUAL("", report.c_str());
  LONGS_EQUAL(static_cast<int>(Action::kCreate) + 1, all.actions.size());
  LONGS_EQUAL(static_cast<int>(Undo::kDeleteFiles) + 1, all.undos.size());
  LONGS_EQUAL(static_cast<int>(Question::kSource) + 1, all.questions.size());
}

}  // namespace dqlite::extension::start_plan_test
