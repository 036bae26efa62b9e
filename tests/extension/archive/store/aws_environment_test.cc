// The order in which settings are found. These tests send no request.
#include "extension/archive/store/aws_environment.h"

#include <CppUTest/TestHarness.h>

#include <filesystem>
#include <fstream>
#include <map>

#include "tests/lib/temporary_directory.h"

using namespace dqlite;
using namespace dqlite::extension;

TEST_GROUP(AwsEnvironment) {
  using Kind = archive::CredentialSource::Kind;
  const TemporaryDirectory home{TemporaryDirectory::Place::kMemory};
  std::map<std::string, std::string> variables{{"HOME", home.path()}};

  void write(const std::string& name, const std::string& text) const {
    std::filesystem::create_directory(home.path() + "/.aws");
    std::ofstream(home.path() + "/.aws/" + name) << text;
  }
  Result<archive::Settings> complete(const std::string& lines) const {
    DQLITE_TRY_VALUE(archive::Settings settings, archive::parse_settings("store=s3://b\n" + lines, "/"));
    DQLITE_TRY(archive::complete_settings(settings, [&](const char* name) {
      return variables.contains(name) ? variables.at(name).c_str() : nullptr;
    }));
    return settings;
  }
  archive::Settings found(const std::string& lines = "") const {
    const Result<archive::Settings> settings = complete(lines);
    STRCMP_EQUAL("", settings.status().message().c_str());
    return *settings;
  }
  std::string error(const std::string& lines = "") const {
    return complete(lines).status().message();
  }
  std::string server(const std::string& lines = "") const {
    const archive::Url url = found(lines).credential_source.url;
    return url.server.text() + url.path;
  }
};

TEST(AwsEnvironment, variables_fill_in_but_their_token_goes_only_with_their_id) {
  variables.insert({{"AWS_ACCESS_KEY_ID", "env-id"},
                    {"AWS_SECRET_ACCESS_KEY", "env-secret\r"},
                    {"AWS_SESSION_TOKEN", "env-token"},
                    {"AWS_DEFAULT_REGION", "env-region"},
                    {"AWS_ENDPOINT_URL", "http://127.0.0.1:1"}});
  archive::Settings all = found();
  STRCMP_EQUAL("env-id env-secret env-token env-region http://127.0.0.1:1",
               (all.id + " " + all.secret + " " + all.token + " " + all.region + " " + all.endpoint).c_str());
  all = found("id=i\nsecret=s\nregion=r");
  STRCMP_EQUAL("i s  r", (all.id + " " + all.secret + " " + all.token + " " + all.region).c_str());
}

TEST(AwsEnvironment, each_source_of_the_endpoint_overrides_the_previous_one) {
  write("config", "[default]\nendpoint_url = 1\n");
  STRCMP_EQUAL("1", found().endpoint.c_str());
  write(
      "config",
      "[default]\nendpoint_url = 1\nservices = own\n[services own]\ns3 =\n  endpoint_url = 2\nsts =\n  endpoint_url = no");
  STRCMP_EQUAL("2", found().endpoint.c_str());
  for (const char* name : {"AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3"}) {
    variables[name] = name;
    STRCMP_EQUAL(name, found().endpoint.c_str());
  }
  variables["AWS_IGNORE_CONFIGURED_ENDPOINT_URLS"] = "True";
  STRCMP_EQUAL("", found().endpoint.c_str());
  STRCMP_EQUAL("file", found("endpoint=file").endpoint.c_str());
}

TEST(AwsEnvironment, each_source_of_credentials_overrides_the_previous_one) {
  const auto kind = [&](const char* lines = "instance_role=on") {
    return found(lines).credential_source.kind;
  };
  CHECK(kind("") == Kind::kAccessKey && kind() == Kind::kInstanceRole);
  variables["AWS_CONTAINER_CREDENTIALS_FULL_URI"] = "http://127.0.0.1:1/a?b";
  STRCMP_EQUAL("127.0.0.1:1/a?b", server().c_str());
  variables["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"] = "/v2/a";
  STRCMP_EQUAL("169.254.170.2:80/v2/a", server("instance_role=on").c_str());
  write("credentials", "[default]\naws_access_key_id = i\naws_secret_access_key = s\n");
  CHECK(kind() == Kind::kProfile);
  variables.insert({{"AWS_WEB_IDENTITY_TOKEN_FILE", "/token"}, {"AWS_ROLE_ARN", "role"}});
  STRCMP_EQUAL("sts.eu-west-1.amazonaws.com:443", server("region=eu-west-1").c_str());
  variables["AWS_ACCESS_KEY_ID"] = "i";  // without its secret, which `bucket_of` refuses
  CHECK(kind() == Kind::kAccessKey && kind("profile=default") == Kind::kProfile);
}

TEST(AwsEnvironment, a_profile_is_merged_from_both_files_however_they_were_saved) {
  write(
      "other",
      "\xEF\xBB\xBF[ profile  'a' ] ; c\r\n  Region: r # c\r\n  s3 =\r\n\t\t\taddressing_style = virtual\r\n"
      "  ca_bundle=/ca\r\n#region = no\r\naws_session_token = no\r\n[a]\r\nregion = no\r\n");
  write("credentials",
        "[default]\naws_session_token = no\n[a]\raws_access_key_id = i\raws_secret_access_key = s#=");
  variables.insert({{"AWS_PROFILE", "a"}, {"AWS_CONFIG_FILE", "~/.aws/other"}});
  const archive::Settings all = found();
  STRCMP_EQUAL("r virtual /ca", (all.region + " " + all.addressing_style + " " + all.added_ca).c_str());
  archive::AwsSection profile = *archive::read_aws_profile(all.credential_source.profile);
  STRCMP_EQUAL("s#= ", (profile["aws_secret_access_key"] + " " + profile["aws_session_token"]).c_str());
}

TEST(AwsEnvironment, an_unusable_profile_is_an_error_and_not_another_identity) {
  variables["AWS_CONTAINER_CREDENTIALS_FULL_URI"] = "http://127.0.0.1:1";
  for (const std::string name :
       {"role_arn", "sso_session", "sso_start_url", "credential_process", "login_session"}) {
    write("config", "[default]\n" + name + " = hush\n");
    STRCMP_CONTAINS(("uses " + name + ", which is not supported").c_str(), error().c_str());
  }
  write("config", std::string("[\0d\0", 4));
  STRCMP_CONTAINS("UTF-16", error().c_str());
  variables.insert({{"AWS_PROFILE", "hush"}, {"AWS_CONFIG_FILE", "/dev/null"}});
  CHECK(error().find("is in neither") != std::string::npos && error().find("hush") == std::string::npos);
  STRCMP_CONTAINS("is in neither", error("id=i\nsecret=s\nprofile=hush").c_str());
}

TEST(AwsEnvironment, a_file_with_a_key_does_not_depend_on_the_profiles_of_other_programs) {
  write("config", "[default]\nregion = r\nendpoint_url = e\nsso_session = s\n");
  const archive::Settings all = found("id=i\nsecret=s");
  STRCMP_EQUAL("", (all.region + all.endpoint).c_str());
  variables["AWS_PROFILE"] = "missing";
  STRCMP_EQUAL("", error("id=i\nsecret=s").c_str());
}

TEST(AwsEnvironment, credentials_come_without_tls_only_from_this_machine_or_a_known_agent) {
  for (const char* url : {"https://agent.invalid/a", "http://localhost:1", "http://127.0.0.2",
                          "http://[::1]:1", "http://169.254.170.23/v1", "http://[fd00:ec2::23]/v1"}) {
    variables["AWS_CONTAINER_CREDENTIALS_FULL_URI"] = url;
    STRCMP_EQUAL("", error().c_str());
  }
  for (const char* url : {"http://hush.invalid", "http://192.0.2.1/hush", "http://127.0.0.1.invalid",
                          "http://127.0.0.1@hush.invalid", "http://127.0.0.1/hush\r\na: b"}) {
    variables["AWS_CONTAINER_CREDENTIALS_FULL_URI"] = url;
    CHECK(error().find("FULL_URI") != std::string::npos && error().find("hush") == std::string::npos);
  }
}

TEST(AwsEnvironment, the_variables_move_or_forbid_the_metadata_service) {
  variables["AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE"] = "IPv6";
  STRCMP_EQUAL("[fd00:ec2::254]:80", server("instance_role=on").c_str());
  variables["AWS_EC2_METADATA_DISABLED"] = "true";
  STRCMP_CONTAINS("AWS_EC2_METADATA_DISABLED", error("instance_role=on").c_str());
}
