// The rows and bytes of the admin commands, as the previous release sends and expects them.
#include "extension/server/admin/commands.h"

#include <set>

#include "codec/base/text/conversions.h"
#include "extension/server/admin/export_commands.h"
#include "extension/server/sharing/remote_call.h"
#include "tests/extension/fixture.h"

using namespace dqlite;
using namespace dqlite::extension;
using namespace dqlite::extension::test;

TEST_GROUP(AdminCommands) {
  using Row = admin::SqlRow;  // the programs have a SqlRow too

  static std::string record(const auto& value) {
    return std::string(as_text(write_fields(value)));
  }

  static codec::LockRequest claim_request() {
    codec::LockRequest request{codec::LockRequest::Action::kClaim, "default"};
    request.takeover_ms = codec::kMinTakeoverMs;
    request.details.obstacle = "full";
    return request;
  }

  // Returns the names of the commands that have a handler and this effect.
  static std::set<std::string> handled(admin::Effect effect) {
    std::set<std::string> names;
    for (const AdminHandler* each = AdminHandler::first; each != nullptr; each = each->next) {
      if (each->command.effect == effect) names.insert(each->command.name);
    }
    return names;
  }
};

TEST(AdminCommands, each_command_of_the_previous_release_has_a_handler_and_keeps_its_effect) {
  const std::set<std::string> once{"dqlite_drop",       "dqlite_forget",   "dqlite_found",
                                   "dqlite_recover",    "dqlite_remove",   "dqlite_role",
                                   "dqlite_switchover", "dqlite_transfer", "drop_lost"};
  const std::set<std::string> idempotent{
      "archive",
      "archive_flush",
      "archive_probe",
      "catch_up",
      "check_fence",
      "claim",
      "dqlite_archive_base",
      "dqlite_archive_choose",
      "dqlite_archive_now",
      "dqlite_backup_all",
      "dqlite_checkpoint",
      "dqlite_cluster",
      "dqlite_databases",
      "dqlite_health",
      "dqlite_join",
      "dqlite_leader",
      "dqlite_outcome",
      "dqlite_single",
      "dqlite_status",
      "dqlite_verify",
      "dqlite_wait",
      "end_export",
      "files_details",
      "files_facts",
      "files_pages",
      "files_plain",
      "first_write",
      "import",
      "import_progress",
      "is_lost",
      "ping",
      "place",
      "read_export",
      "route",
      "security",
      "start_obstacle",
      "unreplicated",
  };
  CHECK_TRUE(std::ranges::includes(handled(admin::Effect::kOnce), once));
  CHECK_TRUE(std::ranges::includes(handled(admin::Effect::kIdempotent), idempotent));
}

TEST(AdminCommands, no_name_has_two_handlers) {
  for (const AdminHandler* each = AdminHandler::first; each != nullptr; each = each->next)
    POINTERS_EQUAL(each, AdminHandler::find(each->command.name));
  POINTERS_EQUAL(nullptr, AdminHandler::find("dqlite_"));
}

TEST(AdminCommands, a_request_has_the_documented_bytes) {
  const Bytes bytes = request_for(admin::kRole(3, "spare"), {.timeout_ms = 5000, .fence = {7, 9}});
  CHECK_IS(
      "02"
      "0b00000064716c6974655f726f6c65"
      "88130000"
      "02000000"
      "01000000030000000000000000000000"
      "030000000000000000000000050000007370617265"
      "07000000000000000900000000000000",
      base::hex_of_bytes(bytes));
}

TEST(AdminCommands, values_of_all_types_survive_their_bytes) {
  const Row row{nullptr, int64_t{-2}, 1.5, std::string("a\0b", 3)};
  const Bytes bytes = write_fields(row);
  CHECK_IS(
      "04000000"
      "00000000000000000000000000000000"
      "01000000feffffffffffffff00000000"
      "02000000000000000000f83f00000000"
      "03000000000000000000000003000000610062",
      base::hex_of_bytes(bytes));

  Row read;
  CHECK_TRUE(read_fields(bytes, read));
  CHECK_TRUE(read == row);
}

TEST(AdminCommands, arguments_keep_their_positions_and_types) {
  const auto has = [](const admin::EncodedRequest& request, const Row& row) {
    return request.arguments == row;
  };
  CHECK_TRUE(has(admin::kJoin("a:1"), {"a:1"}));
  CHECK_TRUE(has(admin::kTransfer({}), {}));
  CHECK_TRUE(has(admin::kTransfer({2}), {2}));
  CHECK_TRUE(has(admin::kRemove("a:1"), {"a:1"}));
  CHECK_TRUE(has(admin::kRecover(std::nullopt), {}));
  CHECK_TRUE(has(admin::kRecover(admin::kForce), {"force"}));
  CHECK_TRUE(has(admin::kDrop("a.db", std::nullopt), {"a.db"}));
  CHECK_TRUE(has(admin::kDrop("a.db", admin::kWithClientKey), {"a.db", "client"}));
  CHECK_TRUE(has(admin::kCatchUp(std::nullopt), {}));
  CHECK_TRUE(has(admin::kSwitchover(std::nullopt, std::nullopt, admin::kForce), {nullptr, nullptr, "force"}));
  CHECK_TRUE(has(admin::kSwitchover(2, "web", std::nullopt), {2, "web"}));
  CHECK_TRUE(has(admin::kReadExport(5, 0, 1), {5, 0, 1}));
  CHECK_TRUE(has(admin::kFilesFacts("web"), {"web"}));
  CHECK_TRUE(has(admin::kStartObstacle({3, false}), {3, 0}));
  CHECK_TRUE(has(admin::kStartObstacle({0, true, ""}), {0, 1, ""}));

  using admin::ImportScope;
  CHECK_TRUE(has(admin::kImport(ImportScope::kName, "a.db", true), {"name", "a.db", 1}));
  CHECK_TRUE(has(admin::kImport(ImportScope::kDirectory, "", true), {"directory", "", 1}));
  CHECK_TRUE(has(admin::kImport(ImportScope::kSubdirectories, "", true), {"subdirectories", "", 1}));
  CHECK_TRUE(has(admin::kImport(ImportScope::kSelectionOfHost, "", false), {"node", "", 0}));

  const codec::LockRequest request = claim_request();
  CHECK_TRUE(has(admin::kClaim({"a.db", codec::FilesReadiness::kSource, request}),
                 {nullptr, "a.db", nullptr, 3, record(request), record(request.details)}));
}

TEST(AdminCommands, answers_keep_their_rows_in_both_directions) {
  const auto has = []<typename Answer>(const Answer& answer, const SqlRows& rows) {
    const Result<Answer> read = admin::Request<Answer>::read_answer(rows);
    return admin::to_rows(answer) == rows && read.is_ok() && admin::to_rows(*read) == rows;
  };
  using Way = admin::Route::Way;
  CHECK_TRUE(has(true, one_value(1)));
  CHECK_TRUE(has(admin::OptionalText(), {}));
  CHECK_TRUE(has(admin::OptionalText(""), one_value("")));
  CHECK_TRUE(has(admin::Route{Way::kNew}, one_value("new")));
  CHECK_TRUE(has(admin::Route{Way::kHere}, one_value("here")));
  CHECK_TRUE(has(admin::Route{Way::kLeader, {"a:1"}}, {Row{"leader", "a:1"}}));
  CHECK_TRUE(has(admin::Route{Way::kMembers, {"a:1", "b:1"}}, {Row{"members", "a:1", "b:1"}}));
  CHECK_TRUE(has(admin::KeyUse{"/key", false, true}, {Row{"/key", 0, 1}}));
  CHECK_TRUE(has(admin::NodeArchive{"s3://b", std::nullopt, "id"}, {Row{"s3://b", nullptr, "id"}}));
  CHECK_TRUE(has(admin::TransactionOutcome{"committed"}, one_value("committed")));
  CHECK_TRUE(has(admin::TransactionOutcome{"unknown", "why"}, {Row{"unknown", "why"}}));
  CHECK_TRUE(has(admin::Imported{2, {"x", "y"}}, {Row{2}, Row{"x"}, Row{"y"}}));
  CHECK_TRUE(has(admin::PlainMembers{{4}}, one_value(record(std::vector<uint64_t>{4}))));
  CHECK_TRUE(has(admin::Export{"p-1-2", {5, 6}}, {Row{"p-1-2", record(vfs::ExportListing{5, 6})}}));

  const SqlRows table{Row{"a", nullptr}, Row{"b", 0.5}};
  CHECK_TRUE(has(table, table));
}

TEST(AdminCommands, an_answer_may_lack_appended_columns_or_have_unknown_ones) {
  const auto older = admin::kSecurity().read_answer(SqlRows{Row{"/key", 1}});
  CHECK_TRUE(older->value().allows_plaintext);
  CHECK_FALSE(older->value().encrypts_forwarding);

  const std::string ids = record(std::vector<uint64_t>{4});
  const auto newer =
      admin::kFilesPlain("").read_answer(SqlRows{Row{ids + "further fields", "further column"}});
  CHECK_TRUE(newer->ids == std::vector<uint64_t>{4});

  const auto route = admin::kRoute().read_answer(one_value("another way"));
  CHECK_TRUE(route->way > admin::Route::Way::kMembers);
}

TEST(AdminCommands, a_missing_or_incomplete_record_is_a_malformed_answer) {
  CHECK_HAS("malformed answer", message_of(admin::kFilesFacts("").read_answer(SqlRows{})));
  CHECK_HAS("malformed answer", message_of(admin::kFilesFacts("").read_answer(one_value("short"))));
  CHECK_HAS("no leader",
            message_of(admin::kFilesFacts("").read_answer(Status(Code::kNoQuorum, "no leader"))));
}

TEST(AdminCommands, a_handler_gets_a_claim_with_its_details_and_never_an_invalid_one) {
  const auto echo = [](const admin::Claim& claim) {
    return codec::LockAnswer{.own_address = claim.database + " " + claim.request.details.obstacle};
  };
  admin::Claim claim{"a.db", codec::FilesReadiness::kUnused, claim_request()};
  const admin::Request valid = admin::kClaim(claim);
  CHECK_IS("a.db full", valid.read_answer(admin::kClaim.serve(valid.arguments, echo))->own_address);

  claim.request.takeover_ms = 0;
  CHECK_HAS("malformed lock request", message_of(admin::kClaim.serve(admin::kClaim(claim).arguments, echo)));
}

TEST(AdminCommands, a_handler_can_tell_a_value_of_the_wrong_type_from_an_absent_one) {
  const auto check = [](const std::optional<admin::Member>& member, const admin::OptionalText& lock,
                        const admin::OptionalText& force) {
    CHECK_TRUE(member == admin::Member(0));
    CHECK_TRUE(lock == "");
    CHECK_FALSE(force.has_value());
    return std::string();
  };
  CHECK_SUCCEEDS(admin::kSwitchover.serve({1.5, 5, nullptr}, check));

  const auto count = [](const std::vector<admin::Member>& members) { return std::to_string(members.size()); };
  CHECK_TRUE(*admin::kTransfer.serve({}, count) == one_value("0"));
  CHECK_TRUE(*admin::kTransfer.serve(Row(1), count) == one_value("1"));
}
