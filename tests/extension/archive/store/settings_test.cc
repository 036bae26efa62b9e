#include "extension/archive/settings/settings.h"

#include <CppUTest/TestHarness.h>

#include "extension/archive/settings/variable_names.h"

using namespace dqlite;
using namespace dqlite::extension;
using namespace std::chrono_literals;

TEST_GROUP(ArchiveSettings){static archive::Settings parsed(const std::string& text){
    const Result<archive::Settings> settings = archive::parse_settings(text, "/etc/app");
STRCMP_EQUAL("", settings.status().message().c_str());
return *settings;
}
}
;

TEST(ArchiveSettings, only_the_store_is_needed_and_paths_begin_at_the_file) {
  const archive::Settings settings = parsed("store=objects\nca=ca.pem");
  STRCMP_EQUAL("/etc/app/objects", settings.store.c_str());
  STRCMP_EQUAL("/etc/app/ca.pem", settings.ca.c_str());
  CHECK(settings.every == 10s && settings.keep == 168h && settings.keys == std::vector<Bytes>{{}});
  STRCMP_EQUAL("/mnt/a b", parsed("store=/mnt/a b").store.c_str());
}

TEST(ArchiveSettings, a_file_means_the_same_however_it_was_saved) {
  for (const char* text :
       {"store=s3://b\nsecret=a+b/c#=\n", "\xEF\xBB\xBFstore=s3://b\r\nsecret=a+b/c#=\r\n",
        "store=s3://b\rsecret=a+b/c#=", "# comment\n\n; another\n  Store = s3://b \n\tSECRET\t=\ta+b/c#= \n",
        "store=\"s3://b\" # here\nsecret='a+b/c#='\t# it's new\ntoken= # none\n",
        "store=s3://b\nAWS_SECRET_ACCESS_KEY=a+b/c#= # old\n"}) {
    const archive::Settings settings = parsed(text);
    STRCMP_EQUAL("s3://b a+b/c#= ", (settings.store + " " + settings.secret + " " + settings.token).c_str());
  }
  STRCMP_EQUAL("a #b", parsed("store=x\nsecret=\"a #b\" # c").secret.c_str());
}

TEST(ArchiveSettings, times_and_keys_are_read) {
  archive::Settings settings =
      parsed("store=x\nevery=10ms\nkeep=1s\nkey=" + std::string(62, '0') + "aF\nkey=None");
  CHECK(settings.every == 10ms && settings.keep == 1s);
  CHECK(settings.keys.size() == 2 && settings.keys[0].size() == 32 && settings.keys[0][31] == 0xaf &&
        settings.keys[1].empty());
  settings = parsed("store=x\nevery=1 min\nkeep=3650 days");
  CHECK(settings.every == 1min && settings.keep == 3650 * 24h);
  CHECK(!parsed("store=x\nkeep=forever").keep);
}

TEST(ArchiveSettings, a_mistake_is_named_by_its_line_and_is_never_repeated) {
  const std::pair<std::string, const char*> mistakes[] = {
      {"hush", "line 2: expected name=value"},
      {"secret: hush", "line 2: expected name=value"},
      {"=hush", "line 2: expected name=value"},
      {"hush==", "line 2: unknown name"},
      {"secret='hush", "line 2: a quote is not closed"},
      {"secret=hush\r\naws_secret_access_key=hush", "line 3: secret= is given twice"},
      {"export secret=hush", "line 2: the file is no shell script; remove the word 'export'"},
      {"secret=\u201chush\u201d", "line 2: invalid value: it has typographic quotes"},
      {"secret=hush\u00a0", "line 2: invalid value: it begins or ends with a no-break"},
      {"secret\u00a0=hush", "line 2: invalid name: it begins or ends with a no-break"},
      {"key=hush", "64 hexadecimal digits"},
      {"key=", "key= is empty"},
      {"key=hush" + std::string(60, '0'), "64 hexadecimal digits"},
      {"every=hush", "every= must be"},
      {"every=9ms", "every= must be"},
      {"every=60", "every= must be"},
      {"keep=3600", "keep= must be"},
      {"keep=6 m", "keep= must be"},
      {"keep=6M", "keep= must be"},
      {"keep=0d", "keep= must be"},
      {"keep=1.5d", "keep= must be"},
      {"keep=99999999999d", "keep= must be"},
      {"keep=", "keep= must be"},
      {"addressing_style=hush", "addressing_style= must be"},
      {"instance_role=hush", "instance_role= must be"},
      {std::string("i\0d\0=\0", 6), "UTF-16"}};
  for (const auto& [line, words] : mistakes) {
    const Status status = archive::parse_settings("store=x\n" + line, "/").status();
    STRCMP_CONTAINS(words, status.message().c_str());
    CHECK(status.code() == Code::kInvalid && status.message().find("hush") == std::string::npos);
  }
  STRCMP_CONTAINS("store= is missing", archive::parse_settings("", "/").status().message().c_str());
}

TEST(ArchiveSettings, the_endpoint_of_s3_precedes_the_general_endpoint_in_any_order) {
  for (const std::string lines :
       {"endpoint=a", "AWS_ENDPOINT_URL=a", "AWS_ENDPOINT_URL_S3=a\nAWS_ENDPOINT_URL=b",
        "AWS_ENDPOINT_URL=b\nendpoint=a"})
    STRCMP_EQUAL("a", parsed("store=s3://b\n" + lines).endpoint.c_str());
}

TEST(ArchiveSettings, variables_supply_what_the_file_lacks) {
  archive::Settings settings = parsed("store=x\nevery=1s");
  const std::string key(64, 'a');
  CHECK(archive::add_variables({{"archive_every", "2s"},
                                {"archive_keep", "forever"},
                                {"archive_key", key + ", none"},
                                {"archive_of_app", "x"}},
                               settings)
            .is_ok());
  CHECK(settings.every == 1s && !settings.keep);
  CHECK(settings.keys == std::vector<Bytes>({Bytes(32, 0xaa), {}}));
}

TEST(ArchiveSettings, every_setting_has_a_variable) {
  std::string names = "use store";
  for (const std::string_view name : archive::kSettingNames)
    names += (name == "overlap" ? " or " : ", ") + std::string(name);
  CHECK(archive::parse_settings("wrong=1", "/").status().message().ends_with(names));
}

TEST(ArchiveSettings, invalid_variable_is_named_without_its_value) {
  const char* const mistakes[][2] = {{"hush", "DQLITE_ARCHIVE_KEY: key= must be"},
                                     {",", "DQLITE_ARCHIVE_KEY: key= is empty"}};
  for (const auto& [value, words] : mistakes) {
    archive::Settings settings;
    const std::string message = archive::add_variables({{"archive_key", value}}, settings).message();
    STRCMP_CONTAINS(words, message.c_str());
    CHECK(message.find("hush") == std::string::npos);
  }
}
