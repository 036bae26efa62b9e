#include "codec/base/text/json.h"

#include <CppUTest/TestHarness.h>

namespace dqlite::base {

TEST_GROUP(Json){};

TEST(Json, a_string_is_read_as_it_was_written) {
  std::string text = "caf\xc3\xa9";
  for (char c = 0; c < 127; c++) text += c;
  CHECK(read_json_string(json_string(text)) == text);
  CHECK(read_json_string(json_string("a\xff")) == "a\xef\xbf\xbd");
  CHECK(read_json_string(R"("\/\b\f\n\r\t\u002B\u00e9")") == "/\b\f\n\r\t+\xef\xbf\xbd");
}

TEST(Json, a_malformed_string_is_refused) {
  for (const char* json :
       {"", "a", "\"", "\"a", R"("a\")", R"("\)", R"("\x")", R"("\u12")", R"("\u12)", R"("a"b")"})
    CHECK_TEXT(!read_json_string(json), json);
}

TEST(Json, an_array_is_split_only_at_its_own_commas) {
  const std::vector<std::string_view> expected = {R"("a,\"]\\")", "[1, 2]", R"({"b": 3, "c": 4})"};
  CHECK(read_json_array(R"( [ "a,\"]\\" , [1, 2],{"b": 3, "c": 4}] )") == expected);
  CHECK(read_json_array("[ ]")->empty());
  for (const char* json : {"", " ", "[", "]", "{}", "[1,]", "[,1]", "[[1]", "[1]]", R"(["a])", "[1] 2"})
    CHECK_TEXT(!read_json_array(json), json);
}

TEST(Json, an_object_has_only_its_own_members) {
  const std::map<std::string, std::string_view> expected = {{"a:b", R"("c:d")"}, {"e", R"({"f": true})"}};
  CHECK(read_json_object(R"({"a:b" : "c:d", "e":{"f": true}})") == expected);
  for (const char* json : {"[]", "{1: 2}", R"({"a"})", R"({"a":})", R"({"a": 1: 2})", R"({"a": 1)"})
    CHECK_TEXT(!read_json_object(json), json);
}

}  // namespace dqlite::base
