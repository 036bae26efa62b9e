// URIs as people type them, with other spellings, units and mistakes, and with the parameters of drivers.
#include "vfs/options/uri_parameters.h"

#include "tests/vfs/fixture.h"

using namespace dqlite;
using namespace dqlite::vfs;

namespace {

// A file name with parameters, as SQLite passes it to xOpen: names and values in turn.
class FileName {
 public:
  explicit FileName(std::vector<const char*> names_and_values) {
    test::TestProvider::instance();  // fetches the table of SQLite's functions
    const int count = static_cast<int>(names_and_values.size() / 2);
    name_ = sqlite3_create_filename("/n1/app.db", "", "", count, names_and_values.data());
  }
  ~FileName() { sqlite3_free_filename(const_cast<char*>(name_)); }
  FileName(const FileName&) = delete;
  FileName& operator=(const FileName&) = delete;

  [[nodiscard]] UriParameters parameters() const { return UriParameters(name_); }

 private:
  const char* name_;
};

}  // namespace

TEST_GROUP(UriParameters){// Returns the value, or the message with which it is refused.
                          std::string duration(const char* typed){return amount("grace", typed);
}
std::string megabytes(const char* typed) {
  return amount("max_transaction", typed);
}
std::string bytes(const char* typed) {
  return amount("page_size", typed);
}
std::string find_mistake(std::vector<const char*> names_and_values) {
  return FileName(std::move(names_and_values)).parameters().find_mistake().message;
}
bool is_severe(std::vector<const char*> names_and_values) {
  return FileName(std::move(names_and_values)).parameters().find_mistake().is_severe;
}
std::string lost_vfs(std::vector<const char*> names_and_values) {
  return FileName(std::move(names_and_values)).parameters().sign_of_lost_vfs();
}
static std::string amount(const char* name, const char* typed) {
  const UriParameters uri = FileName({name, typed}).parameters();
  const Result<codec::ParameterValues> values = uri.values();
  return values.is_ok() ? std::to_string(values->amount(*parameter::find(name)).value())
                        : values.status().message();
}
}
;

TEST(UriParameters, names_have_no_letter_case_and_no_spaces_around_them) {
  const FileName file({"Listen", " db1 ", " WEIGHT\n", "5"});
  STRCMP_EQUAL("db1", file.parameters().find("listen")->c_str());
  LONGS_EQUAL(5, *file.parameters().values()->amount(parameter::kWeight));
  CHECK_FALSE(file.parameters().find("join").has_value());
  STRCMP_EQUAL("", file.parameters().find_mistake().message.c_str());
}

TEST(UriParameters, a_name_with_an_invisible_space_is_refused) {
  for (const char* name : {"\u200bjoin", "tls\u00a0"})
    STRCMP_CONTAINS("zero-width space",
                    FileName({name, "x"}).parameters().values().status().message().c_str());
}

TEST(UriParameters, an_error_names_the_source_of_the_value) {
  UriParameters uri = FileName({"weight", "x"}).parameters();
  uri.add({{"weight", "1"}});
  STRCMP_CONTAINS("weight=x in the URI: ", uri.values().status().message().c_str());

  uri = FileName({"weight", "1"}).parameters();
  uri.add({{"voters", "y"}});
  STRCMP_CONTAINS("voters=y in the environment (DQLITE_VOTERS): ", uri.values().status().message().c_str());
}

TEST(UriParameters, a_name_as_it_is_written_in_the_manual_comes_first) {
  const FileName file({"Weight", "1", "weight", "2", "weight", "3"});
  STRCMP_EQUAL("2", file.parameters().find("weight")->c_str());
  LONGS_EQUAL(2, *file.parameters().values()->amount(parameter::kWeight));
}

TEST(UriParameters, times_have_units) {
  for (const char* typed : {"5000", "5000ms", "5s", "5 s", "5S", "5sec"})
    STRCMP_EQUAL("5000", duration(typed).c_str());
  STRCMP_EQUAL("120000", duration("2min").c_str());
  STRCMP_EQUAL("120000", duration("2m").c_str());
  STRCMP_EQUAL("86400000", duration("1d").c_str());
  for (const char* typed : {"5x", "s", "5.5s", "-5s", "2d", "99999999999999999999", "0"}) {
    STRCMP_EQUAL(("grace=" + std::string(typed) +
                  " in the URI: expected an integer from 1000 to 86400000 (milliseconds), or with a unit: "
                  "500ms, 5s, 2min; if the name belongs to the application, rename it there")
                     .c_str(),
                 duration(typed).c_str());
  }
}

TEST(UriParameters, sizes_have_units) {
  for (const char* typed : {"2048", "2048MB", "2GB", "2g", "2 GiB"})
    STRCMP_EQUAL("2048", megabytes(typed).c_str());
  for (const char* typed : {"4096", "4096B", "4K", "4kb"}) STRCMP_EQUAL("4096", bytes(typed).c_str());
  STRCMP_CONTAINS("(MB), or with a unit: 500MB, 2GB", megabytes("2TBs").c_str());
  STRCMP_CONTAINS("(bytes), or with a unit: 4KB", bytes("4MB").c_str());
}

TEST(UriParameters, typographic_quotes_are_refused_without_the_value) {
  const FileName file({"failure_domain", "\u201crack\u201d"});
  STRCMP_CONTAINS("failure_domain= in the URI: it has typographic quotes",
                  file.parameters().values().status().message().c_str());
}

TEST(UriParameters, an_empty_value_is_refused) {
  for (const char* value : {"", " "}) {
    const FileName file({"join", value});
    STRCMP_EQUAL("join= in the URI is empty; set a value or omit the parameter",
                 file.parameters().values().status().message().c_str());
    CHECK_FALSE(FileName({"weight", value}).parameters().values().is_ok());
  }
}

TEST(UriParameters, a_name_within_two_letters_of_one_is_a_mistake) {
  const char* const meant[][2] = {{"jion", "join"},
                                  {"joins", "join"},
                                  {"Listne", "listen"},
                                  {"timout", "timeout"},
                                  {"page-size", "page_size"},
                                  {"pagesize", "page_size"},
                                  {"failuredomain", "failure_domain"},
                                  {"amp;join", "join"},
                                  {"client", "clients"}};
  for (const auto& [typed, name] : meant) {
    STRCMP_CONTAINS(("'; did you mean '" + std::string(name) + "'?").c_str(),
                    find_mistake({typed, "1"}).c_str());
  }
}

TEST(UriParameters, the_same_name_with_two_values_is_a_mistake) {
  STRCMP_EQUAL("duplicate parameter 'listen', with the values 'db1' and 'db2'; remove one of them",
               find_mistake({"listen", "db1", "listen", "db2"}).c_str());
  STRCMP_EQUAL("duplicate parameter 'listen', with the values 'db2' and 'db1'; remove one of them",
               find_mistake({"Listen", "db1", "listen", "db2"}).c_str());
  STRCMP_EQUAL("", find_mistake({"listen", "db1", "Listen", "db1 "}).c_str());
  STRCMP_EQUAL("", find_mistake({"_pragma", "busy_timeout(1)", "_pragma", "foreign_keys(1)"}).c_str());
}

TEST(UriParameters, only_a_mistake_in_listen_join_or_tls_is_severe) {
  const char* const severe[][2] = {{"jion", "db1"},
                                   {"lisen", "9001"},
                                   {"lsitn", "db1:9001"},
                                   {"amp;join", "db1"},
                                   {"ssl", "true"},
                                   {"tsl", "a.key"},
                                   {"_fk", "1;join=db1"},
                                   {"uri", "true?listen=db1"},
                                   {"log", "stderr?listen=db1"}};
  for (const auto& [name, value] : severe) CHECK_TEXT(is_severe({"rule", "web", name, value}), name);
  CHECK(is_severe({"join", "db1", "join", "db2"}));
  const char* const harmless[][2] = {
      {"rule", "web"}, {"json", "1"},      {"login", "ann@example.org"}, {"list", "all"},    {"ssl", "false"},
      {"vaters", "5"}, {"json", "a.json"}, {"listener", "app.Main"},     {"url", "x?join=1"}};
  for (const auto& [name, value] : harmless) {
    CHECK_TEXT(!find_mistake({name, value}).empty(), name);
    CHECK_TEXT(!is_severe({name, value}), name);
  }
  CHECK_FALSE(is_severe({"weight", "1", "weight", "2"}));
}

TEST(UriParameters, a_uri_that_has_lost_its_vfs_is_recognized) {
  const char* const lost[][2] = {{"VFS", "dqlite"},      {"amp;vfs", "dqlite"}, {"_fk", "1;vfs=dqlite"},
                                 {"b.db?vfs", "dqlite"}, {"vfs=dqlite", ""},    {"vfs:dqlite", ""},
                                 {"Listen", "db1"},      {"amp;join", "db1"},   {"_fk", "1;listen=db1"}};
  for (const auto& [name, value] : lost) CHECK_TEXT(!lost_vfs({name, value}).empty(), name);
  STRCMP_EQUAL("", lost_vfs({"vfs", "unix", "name", "dqlite", "timeout", "5", "vsf", "other"}).c_str());
}

// The names are those of SQLite, Go (mattn, modernc, ncruces), Python and SQLAlchemy, JDBC, Prisma, .NET, and
// connection pools.
TEST(UriParameters, what_sqlite_and_drivers_read_is_no_mistake) {
  for (const char* name : {"vfs",
                           "mode",
                           "cache",
                           "psow",
                           "nolock",
                           "immutable",
                           "modeof",
                           "8_3_names",
                           "key",
                           "hexkey",
                           "textkey",
                           "_auth",
                           "_auth_user",
                           "_auth_pass",
                           "_auth_crypt",
                           "_auth_salt",
                           "_auto_vacuum",
                           "_vacuum",
                           "_busy_timeout",
                           "_timeout",
                           "_case_sensitive_like",
                           "_cslike",
                           "_defer_foreign_keys",
                           "_defer_fk",
                           "_foreign_keys",
                           "_fk",
                           "_ignore_check_constraints",
                           "_journal_mode",
                           "_journal",
                           "_locking_mode",
                           "_locking",
                           "_query_only",
                           "_recursive_triggers",
                           "_rt",
                           "_secure_delete",
                           "_synchronous",
                           "_sync",
                           "_loc",
                           "_mutex",
                           "_txlock",
                           "_writable_schema",
                           "_cache_size",
                           "_stmt_cache_size",
                           "_pragma",
                           "_time_format",
                           "_time_integer_format",
                           "_inttotime",
                           "_texttotime",
                           "_timefmt",
                           "uri",
                           "isolation_level",
                           "detect_types",
                           "check_same_thread",
                           "cached_statements",
                           "autocommit",
                           "factory",
                           "busy_timeout",
                           "journal_mode",
                           "synchronous",
                           "foreign_keys",
                           "cache_size",
                           "locking_mode",
                           "temp_store",
                           "auto_vacuum",
                           "encoding",
                           "recursive_triggers",
                           "open_mode",
                           "date_class",
                           "date_precision",
                           "date_string_format",
                           "transaction_mode",
                           "shared_cache",
                           "enable_load_extension",
                           "connection_limit",
                           "socket_timeout",
                           "connection_timeout",
                           "connect_timeout",
                           "db_name",
                           "schema",
                           "pooling",
                           "password",
                           "foreign keys",
                           "default timeout",
                           "data source",
                           "pool",
                           "pool_size",
                           "pool_timeout",
                           "max_overflow",
                           "max_connections",
                           "reconnect",
                           "strict",
                           "results_as_hash",
                           "readonly",
                           "nativebinding",
                           "verbose",
                           "app"}) {
    STRCMP_EQUAL_TEXT("", find_mistake({name, "1"}).c_str(), name);
  }
}
