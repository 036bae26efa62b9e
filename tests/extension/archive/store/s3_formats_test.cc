// The pure parts of the S3 client: URLs, signatures, HTTP responses and XML.
#include <CppUTest/TestHarness.h>

#include "extension/archive/store/http_client.h"
#include "extension/archive/store/s3_request.h"
#include "extension/archive/store/store.h"

using namespace dqlite;
using namespace dqlite::extension;

TEST_GROUP(S3Request){
    static std::string place_of(const char* store, const char* region = "", const char* endpoint = ""){
        const Result<archive::Bucket> bucket = archive::bucket_of(
            {.store = store, .endpoint = endpoint, .region = region, .id = "i", .secret = "s"});
if (!bucket) return bucket.status().message();
return (bucket->uses_tls ? "tls " : "plain ") + bucket->server.text() + " " + bucket->path + " " +
       bucket->prefix;
}
}
;

TEST(S3Request, a_url_names_server_bucket_and_prefix) {
  STRCMP_EQUAL("tls s3.example.com:443 /b app/x/",
               place_of("https://s3.example.com/b//app/x/", "", "http://ignored").c_str());
  STRCMP_EQUAL("plain [::1]:9000 /b ", place_of("HTTP://[::1]:9000/b").c_str());
  STRCMP_EQUAL("plain h:80 /v1/s3/b app/", place_of("s3://b/app", "", "http://h/v1/s3/").c_str());
  STRCMP_EQUAL("tls b.s3.us-east-1.amazonaws.com:443  app/", place_of("s3://b/app").c_str());
  STRCMP_EQUAL("tls s3.eu-central-1.amazonaws.com:443 /a.b ", place_of("s3://a.b", "eu-central-1").c_str());
  STRCMP_EQUAL("tls b.s3.cn-north-1.amazonaws.com.cn:443  ", place_of("s3://b/", "cn-north-1").c_str());
}

TEST(S3Request, a_malformed_setting_is_refused_and_not_repeated) {
  for (const char* store : {"https://id:hush@h/b", "https://h/b?hush", "https://hush", "s3://",
                            "ftp://hush/b", "https://h:hush/b", "s3://b/../hush", "s3://hush hush"}) {
    STRCMP_CONTAINS("the store must be", place_of(store).c_str());
    CHECK(place_of(store).find("hush") == std::string::npos);
  }
  STRCMP_CONTAINS("region=", place_of("s3://b", "example.com/").c_str());
  STRCMP_CONTAINS("AWS_ENDPOINT_URL", place_of("s3://b", "", "h:9000").c_str());
  STRCMP_CONTAINS("credentials are missing",
                  archive::bucket_of({.store = "s3://b", .id = "i"}).status().message().c_str());
  CHECK(!archive::bucket_of({.store = "s3://b", .id = "i", .secret = "s", .token = "a\r\nb: c"}));
}

// The example "GET Bucket (List Objects)" of AWS's manual of Signature Version 4.
TEST(S3Request, the_signature_is_that_of_the_published_example) {
  archive::Settings settings{.id = "AKIAIOSFODNN7EXAMPLE",
                             .secret = "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY"};
  const archive::Bucket bucket{.authority = "examplebucket.s3.amazonaws.com", .region = "us-east-1"};
  std::string head =
      archive::signed_head(settings, bucket, {"GET", "", {{"prefix", "J"}, {"max-keys", "2"}}}, 1369353600);
  CHECK(head.starts_with("GET /?max-keys=2&prefix=J HTTP/1.1\r\n"));
  CHECK(head.ends_with("Signature=34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7\r\n\r\n"));
  settings.token = "t";
  head = archive::signed_head(settings, bucket, {"PUT", "a b/$\xC3\xA4"}, 0);
  for (const char* part : {"PUT /a%20b/%24%C3%A4 ", "content-md5: 1B2M2Y8AsgTpgAmY7PhCfg==\r\n",
                           "content-length: 0\r\n", "x-amz-security-token: t\r\n", ";x-amz-security-token,"})
    STRCMP_CONTAINS(part, head.c_str());
}

TEST_GROUP(S3Response) {
  // The outcome must not depend on how the bytes arrive.
  static std::string outcome_of(const std::string& text, bool ends = false) {
    std::string outcomes[2];
    for (const bool is_bytewise : {false, true}) {
      archive::ResponseParser parser(10);
      const size_t step = is_bytewise ? 1 : text.size();
      Status status;
      for (size_t i = 0; status && i < text.size(); i += step)
        status = parser.feed(archive::as_bytes(text).subspan(i, step));
      if (ends) parser.end_of_input();
      outcomes[is_bytewise] = !status ? status.message()
                              : !parser.is_complete()
                                  ? "incomplete"
                                  : std::to_string(parser.response().status) +
                                        (parser.keeps_connection() ? " kept " : " closed ") +
                                        std::string(archive::as_text(parser.response().body));
    }
    STRCMP_EQUAL(outcomes[0].c_str(), outcomes[1].c_str());
    return outcomes[0];
  }
  const std::string ok = "HTTP/1.1 200 OK\r\n";
  const std::string chunked = ok + "Transfer-Encoding: Chunked\r\n\r\n";
};

TEST(S3Response, a_body_has_a_length_or_chunks_or_ends_with_the_connection) {
  STRCMP_EQUAL("200 kept abc",
               outcome_of("HTTP/1.1 100 Continue\r\n\r\n" + ok + "content-LENGTH:3\r\n\r\nabc").c_str());
  STRCMP_EQUAL("200 kept 0123456789",
               outcome_of(chunked + "1;x=y\r\n0\r\n9\r\n123456789\r\n0\r\nA: b\r\n\r\n").c_str());
  STRCMP_EQUAL("204 kept ", outcome_of("HTTP/1.1 204\r\n\r\n").c_str());
  STRCMP_EQUAL("404 closed abc", outcome_of("HTTP/1.0 404 No\n\nabc", true).c_str());
  STRCMP_EQUAL("200 closed ", outcome_of(ok + "Connection: close\r\nContent-Length: 0\r\n\r\n").c_str());
  STRCMP_EQUAL("200 closed a", outcome_of(ok + "Content-Length: 1\r\n\r\nab").c_str());
  for (const std::string& cut : {ok, ok + "Content-Length: 3\r\n\r\nab", chunked + "1\r\na\r\n"})
    STRCMP_EQUAL("incomplete", outcome_of(cut, true).c_str());
}

TEST(S3Response, a_malformed_or_endless_response_is_refused) {
  for (const std::string& text :
       {std::string("SSH-2.0-OpenSSH\r\n"), std::string("HTTP/1.1 2x0 OK\r\n"), ok + "no colon\r\n",
        ok + "Content-Length: -1\r\n", ok + "Content-Length: 1\r\nContent-Length: 2\r\n",
        ok + "Transfer-Encoding: gzip\r\n", chunked + "g\r\n", chunked + "1\r\nab\r\n"})
    STRCMP_CONTAINS("not valid HTTP", outcome_of(text).c_str());
  std::string continues;
  while (continues.size() < 70000) continues += "HTTP/1.1 100 Continue\r\n\r\n";
  for (const std::string& text :
       {ok + "Content-Length: 11\r\n\r\na", ok + "\r\n0123456789a",
        chunked + "1\r\na\r\nffffffffffffffff\r\na", ok + std::string(70000, 'x'), continues})
    STRCMP_CONTAINS("too large", outcome_of(text).c_str());
}

TEST_GROUP(S3Xml){};

TEST(S3Xml, a_listing_has_keys_sizes_and_a_token) {
  const Result<archive::ListingPage> page = archive::parse_listing_page(
      "<?xml version='1.0' encoding='UTF-8'?>\n<ListBucketResult xmlns='http://s3.amazonaws.com/doc/2006-03-01/'>\n"
      " <Contents><Size>7</Size><Owner><Key>no</Key></Owner><Key>a&amp;b/&#49;</Key></Contents>\n"
      " <NextContinuationToken><![CDATA[t<]]></NextContinuationToken><IsTruncated>true</IsTruncated></ListBucketResult>");
  CHECK(page && page->entries.size() == 1 && page->entries[0].key == "a&b/1" &&
        page->entries[0].size_bytes == 7);
  STRCMP_EQUAL("t<", page->next_token.c_str());
}

TEST(S3Xml, nothing_else_passes_for_a_complete_listing) {
  const auto listing = [](const std::string& inside) {
    return "<ListBucketResult><IsTruncated>false</IsTruncated>" + inside + "</ListBucketResult>";
  };
  CHECK(archive::parse_listing_page(listing("")).is_ok());
  std::string deep;
  for (int i = 0; i < 200; i++) deep.insert(0, "<a>").append("</a>");
  for (const std::string& xml :
       {std::string(), std::string("<html/>"), std::string("<ListBucketResult/>"), listing("").substr(0, 55),
        listing("<IsTruncated>true</IsTruncated>"), listing("<Contents><Key>a</Key></Contents>"),
        listing("<Contents><Key>a</Key><Size>-1</Size></Contents>"), listing(deep),
        "<!DOCTYPE a [<!ENTITY b 'c'><!ENTITY d '&b;&b;'>]>" + listing("&d;")})
    CHECK(!archive::parse_listing_page(xml));
}

TEST(S3Xml, an_error_shows_code_and_message_without_secrets) {
  const archive::S3Error error =
      archive::parse_s3_error("<Error><Code>Denied</Code><Message>id 'ID7',\n  x=two words; " +
                                  std::string(64, 'f') + " &#x9b;end</Message><Key>more</Key></Error>",
                              {"ID7", "two words", ""});
  STRCMP_EQUAL("Denied", error.code.c_str());
  STRCMP_EQUAL(
      "id [hidden] [hidden] ; [hidden] \xEF\xBF\xBD\xEF\xBF\xBD"
      "end",
      error.message.c_str());
  std::string words;
  while (words.size() < 10000) words += "word ";
  CHECK(archive::parse_s3_error("<Error><Message>" + words + "</Message></Error>", {}).message.size() < 400);
  CHECK(archive::parse_s3_error("<html>502</html>", {}).code.empty());
}
