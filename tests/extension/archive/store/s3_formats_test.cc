// The pure parts of the S3 client: URLs, signatures, HTTP responses and XML.
#include <CppUTest/TestHarness.h>

#include "extension/archive/store/credentials.h"
#include "extension/archive/store/http_client.h"
#include "extension/archive/store/s3_request.h"
#include "extension/archive/store/store.h"
#include "extension/archive/store/url.h"

using namespace dqlite;
using namespace dqlite::extension;

namespace {

std::string place_in(archive::Settings settings) {
  settings.id = settings.secret = "x";
  const Result<archive::Bucket> bucket = archive::bucket_of(settings);
  if (!bucket) return bucket.status().message();
  const archive::Url& url = bucket->url;
  return (url.uses_tls ? "tls " : "plain ") + url.server.text() + " " + url.path + " " + bucket->prefix;
}

std::string place_of(const char* store, const char* region = "", const char* endpoint = "",
                     const char* style = "") {
  return place_in({.store = store, .endpoint = endpoint, .region = region, .addressing_style = style});
}

}  // namespace

TEST_GROUP(S3Request){};

TEST(S3Request, a_url_names_server_bucket_and_prefix) {
  STRCMP_EQUAL("tls s3.example.com:443 /b app/x/",
               place_of("https://s3.example.com/b//app/x/", "", "http://ignored").c_str());
  STRCMP_EQUAL("plain [::1]:9000 /b ", place_of("HTTP://[::1]:9000/b").c_str());
  STRCMP_EQUAL("plain h:80 /v1/s3/b app/", place_of("s3://b/app", "", "http://h/v1/s3/").c_str());
  STRCMP_EQUAL("tls b.s3.us-east-1.amazonaws.com:443  app/", place_of("s3://b/app").c_str());
  STRCMP_EQUAL("tls s3.eu-central-1.amazonaws.com:443 /a.b ", place_of("s3://a.b", "eu-central-1").c_str());
  STRCMP_EQUAL("tls b.s3.cn-north-1.amazonaws.com.cn:443  ", place_of("s3://b/", "cn-north-1").c_str());
}

TEST(S3Request, the_addressing_style_puts_the_bucket_into_the_host_name_or_the_path) {
  STRCMP_EQUAL("plain b.x:9 /v1 app/", place_of("s3://b/app", "", "http://x:9/v1/", "virtual").c_str());
  STRCMP_EQUAL("tls b.x:443  app/x/", place_of("https://b.x/app/x", "", "", "virtual").c_str());
  STRCMP_EQUAL("tls b.x:443  ", place_of("https://b.x", "", "", "virtual").c_str());
  STRCMP_EQUAL("plain [::1]:9 /b ", place_of("s3://b", "", "http://[::1]:9", "virtual").c_str());
  STRCMP_EQUAL("tls s3.us-east-1.amazonaws.com:443 /b ", place_of("s3://b", "", "", "path").c_str());
  STRCMP_EQUAL("tls b.fly.storage.tigris.dev:443  ",
               place_of("s3://b", "auto", "https://fly.storage.tigris.dev").c_str());
  STRCMP_EQUAL("tls b.s3-fips.dualstack.us-east-1.amazonaws.com:443  ",
               place_in({.store = "s3://b", .uses_fips = true, .uses_dual_stack = true}).c_str());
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
  archive::Credentials key{.id = "AKIAIOSFODNN7EXAMPLE",
                           .secret = "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY"};
  const archive::Bucket bucket{.url = {.authority = "examplebucket.s3.amazonaws.com"}, .region = "us-east-1"};
  std::string head =
      archive::signed_head(key, bucket, {"GET", "", {{"prefix", "J"}, {"max-keys", "2"}}}, 1369353600);
  CHECK(head.starts_with("GET /?max-keys=2&prefix=J HTTP/1.1\r\n"));
  CHECK(head.ends_with("Signature=34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7\r\n\r\n"));
  key.token = "t";
  head = archive::signed_head(key, bucket, {"PUT", "a b/$\xC3\xA4"}, 0);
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
        status = parser.feed(as_bytes(text).subspan(i, step));
      if (ends) parser.end_of_input();
      outcomes[is_bytewise] = !status ? status.message()
                              : !parser.is_complete()
                                  ? "incomplete"
                                  : std::to_string(parser.response().status) +
                                        (parser.keeps_connection() ? " kept " : " closed ") +
                                        std::string(as_text(parser.response().body));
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

TEST(S3Xml, an_error_shows_arns_unless_they_contain_a_secret) {
  const std::string role =
      "arn:aws:sts::123456789012:assumed-role/" + std::string(64, 'r') + "/" + std::string(64, 's');
  const std::string message =
      "User: " + role +
      " is not authorized to perform: s3:ListBucket on resource: \"arn:aws:s3:::" + std::string(63, 'b') +
      "\" because no identity-based policy allows the s3:ListBucket action";
  const auto shown = [](const std::string& text) {
    return archive::parse_s3_error("<Error><Message>" + text + "</Message></Error>", {"hush"}).message;
  };
  STRCMP_EQUAL(message.c_str(), shown(message).c_str());
  STRCMP_EQUAL("[hidden] [hidden]", shown(role + "hush " + role + ",Signature=0").c_str());
}

TEST(S3Xml, an_error_names_the_region_of_the_bucket) {
  const char* moved =
      "<Error><Endpoint>a-bucket-with-a-long-name.s3.eu-west-1.amazonaws.com</Endpoint></Error>";
  STRCMP_EQUAL("eu-west-1", archive::parse_s3_error(moved, {}, "eu-west-1").region.c_str());
  STRCMP_CONTAINS("s3.eu-west-1.", archive::parse_s3_error(moved, {}).region.c_str());
  STRCMP_EQUAL("eu-west-1",
               archive::parse_s3_error("<Error><Region>eu-west-1</Region></Error>", {}).region.c_str());
  STRCMP_EQUAL("[hidden]", archive::parse_s3_error("", {"Hush"}, "Hush").region.c_str());
}

TEST_GROUP(S3Credentials){};

TEST(S3Credentials, json_may_have_escapes_and_other_members) {
  const Result<archive::Credentials> key = archive::parse_credentials_json(
      R"({ "AccessKeyId" : "i", "Other": {"AccessKeyId": "no", "a": ["}\"", 1]}, "Version": 1, "Code": null,
           "SecretAccessKey": "a\/b\u002Bc", "Token": "t", "Expiration": "1970-01-01T02:00:10.5+01:30" })");
  STRCMP_EQUAL("i a/b+c t", (key->id + " " + key->secret + " " + key->token).c_str());
  LONGS_EQUAL(1810, key->expires);
}

TEST(S3Credentials, an_incomplete_key_or_one_that_would_add_a_header_is_refused) {
  for (const char* json :
       {"", "<html>", R"({"AccessKeyId": "i"})", R"({"AccessKeyId": "i", "SecretAccessKey": "s")",
        R"({"AccessKeyId": "i", "SecretAccessKey": "s", "Token": "t\u000aa:b"})", R"({"a": "\u)"})
    CHECK(archive::parse_credentials_json(json).status().code() == Code::kRefused);
  CHECK(!archive::parse_credentials_xml("<Credentials><AccessKeyId>i</AccessKeyId></Credentials>"));
}

TEST_GROUP(S3Proxy){};

TEST(S3Proxy, a_proxy_may_lack_its_scheme_and_have_a_password) {
  const auto parsed = [](const char* text) {
    std::string credentials;
    const Result<base::Address> proxy = archive::parse_proxy(text, credentials);
    return proxy ? proxy->text() + " " + credentials : proxy.status().message();
  };
  STRCMP_EQUAL("p:3128 ", parsed("p:3128").c_str());
  STRCMP_EQUAL("p:80 u:a@/b@%", parsed("HTTP://u:a%40/b@%@p/").c_str());
  for (const char* text : {"socks5://u:hush@p:1", "https://u:hush@p", "http://u:hush"})
    CHECK(parsed(text).starts_with("HTTPS_PROXY must") && parsed(text).find("hush") == std::string::npos);
}

TEST(S3Proxy, no_proxy_lists_domains_addresses_and_networks) {
  for (const char* list : {"*", "s3.example.com", "a, .EXAMPLE.com", "*.example.com,", "example.com:443"})
    CHECK(archive::bypasses_proxy({"s3.Example.com", 443}, list));
  for (const char* list : {"", ",.", "ample.com", "example.com:80", "s3.example", "0.0.0.0/0"})
    CHECK(!archive::bypasses_proxy({"s3.example.com", 443}, list));
  CHECK(archive::bypasses_proxy({"10.1.2.3", 1}, "10.0.0.0/15") &&
        archive::bypasses_proxy({"::1", 1}, "::1"));
  CHECK(!archive::bypasses_proxy({"10.1.2.3", 1}, "10.0.0.0/16,10.1.2.3/33,::/0,10.1.2.3/"));
}
