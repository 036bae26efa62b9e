// The pure parts of `dqlite-ctl setup`. tests/integration/setup runs the command under a real systemd.
#include <CppUTest/TestHarness.h>

#include <random>

#include "extension/programs/ctl/setup/record/token.h"
#include "extension/programs/ctl/setup/record/unit_syntax.h"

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

}  // namespace
}  // namespace dqlite::ctl
