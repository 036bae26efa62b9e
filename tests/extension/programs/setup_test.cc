// The pure parts of `dqlite-ctl setup`. tests/integration/setup runs the command under a real systemd.
#include <CppUTest/TestHarness.h>

#include <fstream>
#include <functional>
#include <random>

#include "codec/base/io/small_file.h"
#include "extension/programs/ctl/setup/cluster_service.h"
#include "extension/programs/ctl/setup/drop_in.h"
#include "extension/programs/ctl/setup/inotify_limits.h"
#include "extension/programs/ctl/setup/record/token.h"
#include "extension/programs/ctl/setup/record/unit_syntax.h"
#include "tests/lib/temporary_directory.h"

namespace dqlite::ctl {
namespace {

// Returns the commands of ExecStart=, each behind `run --`.
std::string wrapped_commands(const std::string& lines) {
  std::string text;
  for (const UnitCommand& command :
       commands_of(settings_of_section("[Service]\n" + lines, "Service"), "ExecStart"))
    text += command.wrapped_in({"/run", "--in=$5%", "--"}) + "\n";
  return text;
}

TEST_GROUP(UnitSyntax){};

TEST(UnitSyntax, arguments_stay_as_they_are_written) {
  STRCMP_EQUAL("/run --in=$$5%% -- /bin/app $A \"${B}\" 'c d' %i 100%% \\;\n",
               wrapped_commands("ExecStart = /bin/app  $A \"${B}\" 'c d' %i 100%% \\; \r\n").c_str());
}

TEST(UnitSyntax, prefixes_move_to_the_wrapper) {
  STRCMP_EQUAL("-+/run --in=$$5%% -- \"/my $$app/%i\"\n",
               wrapped_commands("ExecStart=\"-+/my $app/%i\"").c_str());
  STRCMP_EQUAL(":/run --in=$5%% -- /$app $A\n", wrapped_commands("ExecStart=:/$app $A").c_str());
}

TEST(UnitSyntax, an_empty_assignment_resets_and_a_semicolon_separates) {
  STRCMP_EQUAL(
      "/run --in=$$5%% -- b 1 \";\"\n/run --in=$$5%% -- c\n",
      wrapped_commands("ExecStart=a\nExecStart=\nExecStart=b \\\n# x\n 1 \";\" ; c\n[Other]\nExecStart=d")
          .c_str());
}

TEST(UnitSyntax, an_escaped_backslash_continues_no_line) {
  LONGS_EQUAL(2, settings_of_section("\xEF\xBB\xBF[Service]\nA=x\\\\\nB=y", "Service").size());
}

TEST(UnitSyntax, quoted_words_are_read_back) {
  constexpr std::string_view kCharacters = "ax \t\"'\\;$%#=";
  std::mt19937 random(1);
  for (int round = 0; round < 2000; round++) {
    std::vector<std::string> words(1 + random() % 3);
    std::string value;
    for (std::string& word : words) {
      for (size_t size = random() % 6; size > 0; size--) word += kCharacters[random() % kCharacters.size()];
      value += quote_unit_word(word) + " ";
    }
    CHECK_TEXT(words == split_unit_words(value), value.c_str());
  }
}

TEST(UnitSyntax, time_spans) {
  CHECK(parse_time_span("1min 30s") == std::chrono::seconds(90));
  CHECK(parse_time_span("2h 1.500000s") == std::chrono::seconds(7201));
  CHECK(parse_time_span("90") == parse_time_span("1m30 sec"));
  CHECK(parse_time_span("500ms") == std::chrono::seconds(0));
  CHECK_FALSE(parse_time_span("infinity").has_value());
}

TEST_GROUP(SetupToken) {
  const Token token{"wiki.service", "a:9001", {"--database=/a b/\xC3\xA9.db", "--single"}, "key\nlines\n"};
};

TEST(SetupToken, the_first_format_is_read) {
  const Result<Token> read = decode_token(
      "dqlite1.MjQyNDg5Nzk1OAp3aWtpLnNlcnZpY2UKYTo5MDAxCi0tZGF0YWJhc2U9L2EgYi/DqS5kYgotLXNpbmdsZQoKa2V5CmxpbmVzCg");
  CHECK(read.is_ok() && *read == token);
}

TEST(SetupToken, the_layout_follows_the_key) {
  Token longer = token;
  longer.layout = {"account a b", "file .htaccess"};
  const Result<Token> read = decode_token(encode_token(longer));
  CHECK(read.is_ok() && *read == longer);
}

TEST(SetupToken, quotes_and_line_breaks_are_ignored) {
  std::string text = encode_token(token);
  CHECK(contains_token("--token=" + text));
  CHECK_FALSE(contains_token("--join=dqlite1.example.org,dqlite2.example.org,dqlite3.example.org"));

  text.insert(30, "\r\n  ");
  const Result<Token> read = decode_token(" '" + text + "'\n");
  CHECK(read.is_ok() && *read == token);
}

TEST(SetupToken, an_incomplete_or_altered_token_is_refused) {
  const std::string text = encode_token(token);
  for (size_t size = 0; size + 1 < text.size(); size++) {
    CHECK_FALSE(decode_token(text.substr(0, size)).is_ok());

    std::string altered = text;
    altered[size] = text[size] == 'A' ? 'B' : 'A';
    CHECK_FALSE(decode_token(altered).is_ok());
  }
}

TEST_GROUP(SetupLimits) {
  Setup app{"app.service"};

  // Returns the drop-in's value of LimitNOFILE=, for a unit with these lines.
  std::string descriptor_limit(const std::string& lines, const std::string& default_hard_limit = "524288") {
    Service service{
        .name = app.service,
        .properties = {{"DefaultLimitNOFILESoft", "1024"}, {"DefaultLimitNOFILE", default_hard_limit}},
        .settings = settings_of_section("[Service]\nExecStart=/bin/app\n" + lines, "Service")};
    read_commands(service);
    const std::string text = drop_in_text(app, service, {"/bin/dqlite-run", "/var/lib/app", {}});
    const std::string limit =
        Service{.name = app.service, .settings = settings_of_section(text, "Service")}.setting("LimitNOFILE");

    // The drop-in hides a later change of the unit's own limit only if it has one itself.
    service.settings.push_back({"LimitNOFILE", "99"});
    STRCMP_EQUAL(limit.empty() ? "" : "LimitNOFILE", changed_setting(text, service).c_str());
    return limit;
  }
};

TEST(SetupLimits, a_forwarder_gets_a_high_hard_limit_and_the_soft_limit_stays) {
  app.options.add("single");
  STRCMP_EQUAL("", descriptor_limit("LimitNOFILE=1024").c_str());

  app.options.add("forward", "8080:8000");
  STRCMP_EQUAL("1024:524288", descriptor_limit("LimitNOFILE=1024").c_str());
  STRCMP_EQUAL("256:524288", descriptor_limit("LimitNOFILE=256:4096").c_str());
  STRCMP_EQUAL("1024:524288", descriptor_limit("", "4096").c_str());
  for (const char* lines : {"", "LimitNOFILE=infinity", "LimitNOFILE=1024:infinity", "LimitNOFILE=1048576"})
    STRCMP_EQUAL_TEXT("", descriptor_limit(lines).c_str(), lines);
}

TEST(SetupLimits, the_limits_of_inotify_are_raised_and_never_lowered) {
  const TemporaryDirectory scratch;
  const std::string directory = scratch.path();
  std::ofstream(directory + "/max_user_watches") << "8192\n";
  std::ofstream(directory + "/max_user_instances") << "4096\n";

  const std::string text = inotify_limits_text(app, directory);
  STRCMP_CONTAINS("\nfs.inotify.max_user_watches=1048576\nfs.inotify.max_user_instances=4096\n",
                  text.c_str());
  STRCMP_EQUAL("", raise_inotify_limits(directory).c_str());
  CHECK(base::read_text_file(directory + "/max_user_watches") == "1048576\n");
  CHECK(base::read_text_file(directory + "/max_user_instances") == "4096\n");
  CHECK(text == inotify_limits_text(app, directory));

  STRCMP_CONTAINS("sysctl fs.inotify.max_user_watches=1048576",
                  raise_inotify_limits(directory + "/missing").c_str());
}

TEST_GROUP(SetupService){static LockReport run(const char* state, int epoch = 1){
    return {.name = "default",
            .address = "a:1",
            .epoch = epoch,
            .waiting = 0,
            .state = ProgramState::kRunning,
            .service = extension::Word<ServiceState>(state)};
}  // namespace

// Asks once a second, and returns the second and the text of the outcome.
static std::string outcome(const std::function<LockReport(int)>& answer_at,
                           ServiceObserver::Expectation expectation = {}) {
  const Deadline start = Clock::now();
  ServiceObserver observer(Setup{"app.service"}, expectation, start);
  int second = -1;
  while (!observer.has_outcome() && ++second < 1000)
    observer.note(std::vector{answer_at(second)}, start + std::chrono::seconds(second));

  ServiceReport report;
  observer.add_outcome(report);
  const std::string time = std::to_string(second);
  if (report.has_failure()) return time + " failed: " + report.problems.front().text;
  return time + (report.confirmed.empty() ? " not checked: " + report.unchecked.at(0)
                                          : " checked: " + report.confirmed.front());
}
};  // namespace dqlite::ctl

TEST(SetupService, one_run_must_serve_for_ten_seconds) {
  STRCMP_EQUAL("10 checked: the service 'default' is serving on a:1",
               outcome([](int) { return run("serving"); }).c_str());
  STRCMP_CONTAINS("69 checked", outcome([](int at) { return run(at < 59 ? "failing" : "serving"); }).c_str());
  STRCMP_CONTAINS("0 checked",
                  outcome([](int) { return run("serving"); }, {.is_new_run = false}).substr(0, 9).c_str());
}

TEST(SetupService, a_program_that_crashes_after_each_start_fails) {
  STRCMP_CONTAINS("63 failed: no run of the program has lasted",
                  outcome([](int at) { return run("serving", at / 9); }).c_str());

  const std::string text = outcome([](int at) {
    LockReport service = run(at < 5 ? "serving" : "failing", at / 5);
    service.service_problem = "it has crashed";
    return service;
  });
  STRCMP_CONTAINS("60 failed: the service 'default' is failing on a:1: it has crashed", text.c_str());
  STRCMP_CONTAINS("journalctl -u app.service", text.c_str());
}

TEST(SetupService, only_an_unfinished_change_excuses_a_program_that_has_not_started) {
  const auto waiting = [](int) {
    return LockReport{.name = "default", .waiting = 0, .service = ServiceState::kStarting};
  };
  STRCMP_CONTAINS("60 failed", outcome(waiting).c_str());
  STRCMP_CONTAINS("10 not checked", outcome(waiting, {.may_need_more_steps = true}).c_str());
  STRCMP_CONTAINS("60 failed",
                  outcome([](int) { return run("starting"); }, {.may_need_more_steps = true}).c_str());
  STRCMP_CONTAINS("60 failed: no launcher", outcome([](int) { return LockReport{.name = "other"}; }).c_str());
}

TEST(SetupService, a_launcher_that_reports_no_service_is_not_checked) {
  STRCMP_CONTAINS("10 not checked", outcome([](int) { return run(""); }).c_str());
}

}  // namespace
}  // namespace dqlite::ctl
