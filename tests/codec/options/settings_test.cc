// Variables and values as env files, YAML and Windows editors leave them.
#include "codec/options/settings.h"

#include <CppUTest/TestHarness.h>

#include <fstream>
#include <vector>

#include "codec/options/path_values.h"
#include "tests/lib/temporary_directory.h"

using namespace dqlite;

namespace {

codec::Settings settings_of_variables(std::vector<const char*> variables) {
  variables.push_back(nullptr);
  return codec::settings_in(variables.data());
}

std::string refusal_of_variable(const char* variable) {
  const char* const environment[] = {"PATH=/bin", variable, nullptr};
  return codec::check_environment(environment).message();
}

}  // namespace

TEST_GROUP(Settings){};

TEST(Settings, white_space_and_quotes_around_a_value_are_dropped) {
  for (const char* typed : {"a b", " a b\r\n", "\"a b\"\r", "' a b '", "\ufeffa b"})
    STRCMP_EQUAL("a b", codec::clean_value(typed).c_str());
  for (const char* typed : {"", "\"", "'a", "a'", "'a','b'", "it's"})
    STRCMP_EQUAL(typed, codec::clean_value(typed).c_str());
}

TEST(Settings, a_variable_counts_as_an_env_file_has_it) {
  for (const char* variable :
       {"DQLITE_JOIN=db1\r", "\ufeffDQLITE_JOIN=db1", "DQLITE_JOIN = db1", "DQLITE_JOIN='db1'",
        "dqlite_join=db1", "DQLITE_JOIN=\"db1\"  # the first machine"}) {
    CHECK_TEXT((codec::Settings{{"join", "db1"}}) == settings_of_variables({"PATH=/bin", variable}),
               variable);
    STRCMP_EQUAL("", refusal_of_variable(variable).c_str());
  }
}

TEST(Settings, a_variable_that_would_be_overlooked_or_misread_is_refused_with_the_cause) {
  const char* const causes[][2] = {
      {"export DQLITE_DATABASE=hush", "DQLITE_DATABASE: it begins with 'export'"},
      {"\u00a0DQLITE_DATABASE=hush", "DQLITE_DATABASE: it begins or ends with a no-break"},
      {"DQLITE_DATABASE\u200b=hush", "zero-width space"},
      {"DQLITE_DATABASE=hush\u00a0\r", "DQLITE_DATABASE: it begins or ends with a no-break"},
      {"DQLITE_ARCHIVE_SECRET=\u201chush\u201d", "typographic quotes"},
      {"DQLITE_URL=hush\rDQLITE_DATABASE=hush", "with LF or CRLF"},
      {"dqlite_url=\u2018hush\u2019", "typographic quotes"},
      {"DQLITE_URL=\"'hush'\"", "two pairs of quotes"}};
  for (const auto& [variable, cause] : causes) {
    STRCMP_CONTAINS(cause, refusal_of_variable(variable).c_str());
    CHECK(refusal_of_variable(variable).find("hush") == std::string::npos);
  }

  for (const char* variable :
       {"export OTHER=1", "OTHER=\u201cx\u201d", "MY_DQLITE_URL=\u00a0", "DQLITE_URL=it\u2019s"})
    STRCMP_EQUAL("", refusal_of_variable(variable).c_str());
}

TEST(Settings, an_empty_variable_counts_as_none) {
  CHECK(settings_of_variables(
            {"DQLITE_JOIN=", "DQLITE_TLS=\r", "DQLITE_LISTEN=\"\"", "DQLITE_LOG= # none", "DQLITE_URL"})
            .empty());
}

TEST(Settings, a_log_value_that_is_not_meant_as_a_path_names_no_file) {
  for (const char* typed : {"debug", "INFO", "3", "json", "${LOG}", "udp://db1:514"})
    STRCMP_CONTAINS("use stderr", codec::mistake_in_log(typed).c_str());
  STRCMP_CONTAINS("./none", codec::mistake_in_log("none").c_str());
  for (const char* typed : {"", "1", "0", "true", "stderr", "syslog", "./debug", "events", "/var/log/$a.log"})
    STRCMP_EQUAL("", codec::mistake_in_log(typed).c_str());
  STRCMP_CONTAINS("/debug", codec::log_destination_of("./debug").c_str());
}

TEST(Settings, the_exact_name_comes_first) {
  CHECK((codec::Settings{{"join", "db2"}}) ==
        settings_of_variables({"DQLITE_JOIN =db1", "DQLITE_JOIN=db2", "dqlite_url=a", "DQLITE_URL="}));
}

TEST(Settings, a_database_that_is_no_path_is_refused_with_the_cause) {
  const char* const causes[][2] = {{"sqlite:////data/app.db", "URL"},
                                   {"sqlite:app.db", "URL"},
                                   {"jdbc:sqlite:app.db", "URL"},
                                   {"Data Source=app.db", "connection string"},
                                   {"/app.db?mode=rwc", "URL"},
                                   {"file:app.db", "URI"},
                                   {"/app.db # data", "comment"},
                                   {"${DATABASE}", "unexpanded variable"},
                                   {"$HOME/app.db", "unexpanded variable"},
                                   {"~ann/app.db", "home directory"},
                                   {"data\\app.db", "backslashes"},
                                   {"/*.db", "pattern"},
                                   {"a.db,b.db", "list"},
                                   {"/a.db:/b.db", "list"},
                                   {"\"/app.db", "quote"},
                                   {"/app.db\nDQLITE_URL=a", "control character"}};
  for (const auto& [typed, cause] : causes)
    STRCMP_CONTAINS(cause, codec::absolute_database_path(typed).status().message().c_str());
}

TEST(Settings, a_path_that_exists_is_taken_as_it_is) {
  const TemporaryDirectory directory;
  const std::string odd = directory.path() + "/a # ${b}";
  std::filesystem::create_directory(odd);
  std::ofstream(odd + "/c #1.db").put('x');
  for (const std::string& typed : {odd, odd + "/new.db", odd + "/c #1.db"})
    STRCMP_EQUAL(typed.c_str(), codec::absolute_database_path(typed)->c_str());
}
