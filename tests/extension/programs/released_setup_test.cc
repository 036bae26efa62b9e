// The files that `dqlite-ctl setup` of a release has written (tests/released/setup_write.py) are still understood.
#include <CppUTest/TestHarness.h>

#include "codec/base/io/small_file.h"
#include "extension/programs/ctl/setup/drop_in.h"
#include "extension/programs/ctl/setup/record/token.h"
#include "tests/extension/programs/model_machine.h"

namespace dqlite::ctl {
namespace {

struct ReleasedCase {
  const char* folder;
  const char* units;
  const char* options;  // of the record, between --database and --join
  const char* last_options;
};

constexpr ReleasedCase kReleasedCases[] = {
    {"setup-aa9492e6/plain", "app.service worker.service", " --http=:8008", ""},
    {"setup-aa9492e6/single", "app.service", "", " --single"},
    {"setup-aa9492e6/files", "app.service", " --files=/var/lib/app", " --single"},
    {"setup-aa9492e6/static", "app.service", " --files=/var/lib/app --forward=8080:8000 --health-check=8000",
     " --paged --single"},
    {"setup-cbb191dc/plain", "app.service worker.service", " --http=:8008", ""},
    {"setup-cbb191dc/single", "app.service", " --files=off", " --single"},
    {"setup-cbb191dc/files", "app.service", " --files=/var/lib/app --forward=off", " --single"},
    {"setup-cbb191dc/static", "app.service", " --files=/var/lib/app --forward=8080:8000 --health-check=8000",
     " --node-directory=/var/lib/dqlite/app --paged --single"}};

std::string released_file(const ReleasedCase& of, const std::string& name) {
  const std::string path = std::string(DQLITE_RELEASED "/") + of.folder + "/" + name;
  const std::optional<std::string> text = base::read_text_file(path);
  CHECK_TEXT(text.has_value(), path.c_str());
  return *text;
}

Setup released_setup(const ReleasedCase& of, const std::string& node_unit = "dqlite-app.service") {
  const std::optional<Setup> setup = setup_in(released_file(of, node_unit));
  CHECK_TEXT(setup.has_value(), of.folder);
  return *setup;
}

Service released_service(const ReleasedCase& of, const std::string& unit,
                         const std::string& more_lines = "") {
  Service service{.name = unit,
                  .settings = settings_of_section(released_file(of, unit) + more_lines, "Service")};
  read_commands(service);
  return service;
}

TEST_GROUP(ReleasedSetup){};

TEST(ReleasedSetup, the_record_in_the_nodes_unit_is_read) {
  for (const ReleasedCase& each : kReleasedCases) {
    const std::string options = std::string("--database=/var/lib/app/app.db") + each.options +
                                " --join=10.0.0.1,10.0.0.2 --listen=:9001" + each.last_options;
    for (const bool has_joined : {false, true}) {
      const Setup setup =
          released_setup(each, has_joined ? "joined/dqlite-app.service" : "dqlite-app.service");
      STRCMP_EQUAL(each.units, joined_unit_words(setup.units()).c_str());
      STRCMP_EQUAL(options.c_str(), joined_unit_words(setup.options.words()).c_str());
      STRCMP_EQUAL("10.0.0.1:9001", setup.first_machine.c_str());
      STRCMP_EQUAL(has_joined ? ".orig" : "", setup.kept_suffix.c_str());
      CHECK_FALSE(setup.layout.empty());
    }
  }
}

TEST(ReleasedSetup, the_token_has_the_units_the_shared_options_and_the_key) {
  for (const ReleasedCase& each : kReleasedCases) {
    const Setup setup = released_setup(each);
    const Result<Token> token = decode_token(released_file(each, "token"));
    CHECK_TEXT(token.is_ok(), each.folder);
    STRCMP_EQUAL(each.units, token->units.c_str());
    STRCMP_EQUAL(joined_unit_words(setup.options.shared().words()).c_str(),
                 joined_unit_words(token->options).c_str());
    STRCMP_EQUAL(released_file(each, "app.key").c_str(), token->key.c_str());
    CHECK(token->first_machine == setup.first_machine && token->layout == setup.layout);
  }
}

TEST(ReleasedSetup, a_repeated_setup_keeps_the_key_and_an_undo_removes_all_files) {
  for (const ReleasedCase& each : kReleasedCases) {
    ModelMachine machine;
    machine.has_node = machine.has_cluster_data = true;
    const std::string key = released_file(each, "app.key");
    machine.files[kKeyPath] = {kKeyPath, key, 33};
    machine.files[kNodeUnitPath] = {kNodeUnitPath, released_file(each, "dqlite-app.service")};
    for (const std::string& unit : released_setup(each).units()) {
      machine.units[unit] = released_service(each, unit);
      machine.files[drop_in_path(unit)] = {drop_in_path(unit),
                                           released_file(each, unit + ".d/zz-dqlite.conf")};
    }

    // The older release did not require these choices.
    machine.given.can_ask = true;
    machine.given.choices = {{"files", request_of("--files=off").options},
                             {"forward", request_of("--forward=off").options}};
    ModelMachine repeated = machine;
    const SetupPlan plan = repeated.set_up("app.service");
    CHECK(plan.origin == SetupPlan::Origin::kEarlierSetup && plan.key == key);
    CHECK(plan.setup.options.value("node_directory") == released_setup(each).options.value("node_directory"));

    machine.undo();
    CHECK(machine.files.empty());
  }
}

TEST(ReleasedSetup, a_drop_in_matches_its_unit_until_that_changes) {
  for (const ReleasedCase& each : kReleasedCases) {
    for (const std::string& unit : released_setup(each).units()) {
      const std::string drop_in = released_file(each, unit + ".d/" + kDropInName);
      STRCMP_EQUAL("", changed_setting(drop_in, released_service(each, unit)).c_str());
      STRCMP_EQUAL("User", changed_setting(drop_in, released_service(each, unit, "User=other\n")).c_str());
      STRCMP_EQUAL("ExecStop",
                   changed_setting(drop_in, released_service(each, unit, "ExecStop=/stop\n")).c_str());
    }
  }
}

}  // namespace
}  // namespace dqlite::ctl
