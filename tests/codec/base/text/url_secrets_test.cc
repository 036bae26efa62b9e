#include "codec/base/text/url_secrets.h"

#include <utility>

// CppUTest comes last, since it redefines `new`.
#include <CppUTest/TestHarness.h>

namespace dqlite::base {

TEST_GROUP(UrlSecrets){};

TEST(UrlSecrets, neither_credentials_nor_a_query_remain) {
  const std::pair<const char*, const char*> cases[] = {
      {"http://db1:8000/up", "http://db1:8000/up"},
      {"http://db1/@admin", "http://db1/@admin"},
      {"http://admin:a@b@db1/up", "http://db1/up"},
      {"http://admin:hush@db1/up?key=hush", "http://db1/up?QUERY"},
      {"http://db1/up?mail=a@b&key=hush", "http://db1/up?QUERY"},
      {"http://db1?mail=a@b&key=hush", "http://"},
      {"http://admin:hu?sh@db1", "http://"},
      {"8000/login?next=http://a@b/&key=hush", "8000/login?QUERY"},
      {"", ""},
  };
  for (const auto& [url, shown] : cases) STRCMP_EQUAL_TEXT(shown, without_secrets(url).c_str(), url);
}

}  // namespace dqlite::base
