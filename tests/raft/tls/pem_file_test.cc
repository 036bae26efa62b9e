#include "raft/tls/pem_file.h"

#include <CppUTest/TestHarness.h>

#include "tests/raft/tls/key_folder.h"

using namespace dqlite;
using namespace dqlite::raft::tls;
using namespace dqlite::raft::tls::fixtures;

TEST_GROUP(PemFile) {
  KeyFolder keys;
  std::string block;

  void setup() override {
    keys.make_key("key");
    block = keys.read("key");
  }
  std::string with_line_ends(const std::string& line_end) {
    std::string text;
    for (const char c : block) text += c == '\n' ? line_end : std::string(1, c);
    return text;
  }
  static Result<PemFile> parse(const std::string& text) {
    return parse_pem("file", Bytes(text.begin(), text.end()));
  }
  static void has_keys(size_t count, const std::string& text) {
    const Result<PemFile> file = parse(text);
    CHECK_TEXT(file.is_ok(), file.status().message().c_str());
    LONGS_EQUAL(count, file->keys.size());
  }
  // Valid blocks around the form must not hide it.
  void refuses(const std::string& form, const char* cause) {
    for (const std::string& text : {form, block + form, form + "\n" + block})
      STRCMP_CONTAINS(cause, parse(text).status().message().c_str());
  }
};

TEST(PemFile, crlf_a_byte_order_mark_and_blanks_at_the_end_of_a_line_are_accepted) {
  const std::string windows = "\xEF\xBB\xBF" + with_line_ends("\r\n");
  has_keys(2, windows + windows);
  has_keys(2, block + with_line_ends(" \t\n"));
  has_keys(2, block + block.substr(0, block.size() - 1));
}

TEST(PemFile, comments_and_blocks_of_other_kinds_are_ignored) {
  has_keys(0, "");
  has_keys(1, "Bag Attributes\n    friendlyName: \"caf\xC3\xA9\"\n" + block + "-----\n");
  has_keys(1, "# " + with_line_ends("\n# ") + "\n" + block);
  has_keys(1, "-----BEGIN EC PARAMETERS-----\nBggqhkjOPQMBBw==\n-----END EC PARAMETERS-----\n" + block);
}

TEST(PemFile, a_block_in_another_form_is_refused_with_the_cause) {
  std::string utf16 = "\xFF\xFE";
  for (const char c : block) utf16 += {c, '\0'};
  refuses(utf16, "UTF-16");
  refuses("    " + with_line_ends("\n    "), "it is indented");
  refuses('"' + block + '"', "it is in quotes");
  refuses(with_line_ends("\\n"), "escaped as \\n");
  refuses('"' + with_line_ends("\\r\\n") + '"', "escaped as \\n");
  refuses(with_line_ends("\r"), "CR alone");
  refuses("# ours\r" + with_line_ends("\r"), "CR alone");
  refuses(with_line_ends(" "), "a line of its own");
  refuses(with_line_ends("\n\n"), "blank lines");
  refuses("KEY=" + block, "a line of its own");
  refuses(block.substr(0, block.size() - 1) + block, "a line of its own");
  STRCMP_CONTAINS("line 4 of file", parse(block + " " + block).status().message().c_str());
}

TEST(PemFile, a_block_that_lacks_a_part_is_refused) {
  const size_t body = block.find('\n') + 1;
  const size_t end = block.find("-----END");
  refuses(block.substr(body), "is truncated or corrupt");
  refuses(block.substr(0, end), "is truncated or corrupt");
  refuses(block.substr(0, body) + block.substr(end), "is truncated or corrupt");
  refuses("-----BEGIN\xC2\xA0" + block.substr(11), "is truncated or corrupt");
  for (size_t size = 1; size < block.size() - 1; size++) CHECK(!parse(block + block.substr(0, size)));
}

TEST(PemFile, a_block_that_needs_a_conversion_names_the_command) {
  refuses("-----BEGIN PKCS7-----\nAAAA\n-----END PKCS7-----\n", "openssl pkcs7");
  refuses(
      "-----BEGIN RSA PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-128-CBC,00\n\nAAAA\n"
      "-----END RSA PRIVATE KEY-----\n",
      "openssl pkey");
}
