// Who is accepted with which key or certificate, and what is said of those that are not.
#include "raft/tls/credentials.h"

#include <CppUTest/TestHarness.h>
#include <sys/stat.h>

#include <filesystem>

#include "raft/tls/certificates.h"
#include "tests/raft/tls/key_folder.h"

using namespace dqlite;
using namespace dqlite::raft::tls;
using namespace dqlite::raft::tls::fixtures;

TEST_GROUP(Credentials) {
  KeyFolder keys;

  ChannelPair pair(const std::string& connector, const std::string& acceptor,
                   const ChannelOptions& options = {}) const {
    return {keys.open(connector), keys.open(acceptor), options};
  }
  bool meet_both_ways(const std::string& one, const std::string& other) const {
    const bool forth = pair(one, other).meet();
    CHECK_EQUAL(forth, pair(other, one).meet());
    return forth;
  }
  // Returns the messages of the connector and of the acceptor.
  std::pair<std::string, std::string> refusals(const std::string& connector, const std::string& acceptor,
                                               const ChannelOptions& options = {}) const {
    ChannelPair both = pair(connector, acceptor, options);
    CHECK_FALSE(both.meet());
    CHECK(both.connector.failure.code() == Code::kRefused && both.acceptor.failure.code() == Code::kRefused);
    return {both.connector.failure.message(), both.acceptor.failure.message()};
  }
  Rights rights_of(const std::string& connector, const std::string& acceptor) const {
    ChannelPair both = pair(connector, acceptor);
    CHECK(both.meet());
    return both.acceptor.channel.peer().rights;
  }
  void make_signed(const std::string& name, const Wanted& wanted = {}) const {
    if (keys.read("ca/tls.crt").empty()) keys.make_authority("ca");
    keys.make_folder(name, wanted, "ca");
  }
  std::string date_of(const std::string& folder, time_t (*which)(x509_st*)) const {
    return date_text(which(read_pem_file(keys.path(folder + "/tls.crt"), "")->certificates[0].get()));
  }
};

TEST(Credentials, K1_K14_two_files_are_told_apart_by_their_fingerprints) {
  const std::string one = keys.make_key("one"), other = keys.make_key("other");
  ChannelPair same = pair("one", "one");
  CHECK(same.meet());
  CHECK_EQUAL(one, same.connector.channel.peer().key);
  CHECK(same.acceptor.channel.peer().rights == Rights::kNode);
  const auto [here, there] = refusals("one", "other");
  CHECK_EQUAL("db1:9001 has the key " + other + ", but this node has " + one +
                  "; all nodes must use the same key file (from tls= in the URI)",
              here);
  CHECK_EQUAL("10.0.0.9 does not accept the key " + other + " of this node", there);
}

TEST(Credentials, K2_each_pair_of_old_and_new_files_meets_but_old_with_new) {
  keys.make_key("old");
  const std::string newest = keys.make_key("new");
  keys.write("both", keys.read("new") + keys.read("old"));
  for (const char* one : {"old", "both", "new"})
    CHECK(meet_both_ways(one, one) && meet_both_ways(one, "both"));
  CHECK_FALSE(meet_both_ways("old", "new"));
  ChannelPair both = pair("both", "old");
  CHECK(both.meet());
  CHECK_EQUAL(newest, both.acceptor.channel.peer().key);
}

TEST(Credentials, K2_a_clients_key_holds_as_long_as_the_key_that_signed_it_is_in_the_file) {
  keys.make_key("old");
  keys.make_key("new");
  keys.write("both", keys.read("new") + keys.read("old"));
  keys.make_client_key("earlier", "old", Rights::kClient);
  keys.make_client_key("later", "both", Rights::kReader);
  CHECK(rights_of("earlier", "old") == Rights::kClient && rights_of("earlier", "both") == Rights::kClient);
  CHECK(rights_of("later", "both") == Rights::kReader && rights_of("later", "new") == Rights::kReader);
  STRCMP_CONTAINS("create a new client key on that node", refusals("earlier", "new").first.c_str());
  CHECK_FALSE(pair("later", "old").meet());  // whoever has the old key cannot pose as a node to it
}

TEST(Credentials, K4_a_cluster_key_needs_no_right_clock) {
  keys.make_key("key");
  for (const time_t year : {1971, 2090}) {
    const time_t now = (year - 1970) * 366 * kDay;
    CHECK(pair("key", "key", {.now = now}).meet());
    CHECK_EQUAL(std::string(""), keys.open("key")->warning(now));
  }
}

TEST(Credentials, K6_K14_a_certificate_may_begin_within_an_hour) {
  make_signed("node");
  make_signed("soon", {.begin = kHour / 2});
  make_signed("later", {.begin = 5 * kHour});
  CHECK(meet_both_ways("node", "soon"));
  const time_t now = std::time(nullptr);
  const std::string rest = " is not valid until " + date_of("later", begin_of) +
                           ", but this machine's clock shows " + date_text(now) +
                           "; check the clock and the certificate's dates";
  CHECK_EQUAL("the certificate of db1:9001" + rest, refusals("node", "later", {.now = now}).first);
  CHECK_EQUAL("the certificate " + keys.path("later/tls.crt") + rest, keys.open("later")->warning(now));
  CHECK_EQUAL(std::string("2026-12-17 06:13 UTC"), date_text(1797487980));
}

TEST(Credentials, K14_a_certificate_that_has_ended_or_soon_will) {
  make_signed("node");
  make_signed("ended", {.begin = -9 * kDay, .end = -kDay});
  const std::string advice = "; replace it with a new certificate (no restart is needed)";
  CHECK_EQUAL("the certificate of db1:9001 expired on " + date_of("ended", end_of) + advice,
              refusals("node", "ended").first);
  const time_t now = std::time(nullptr);
  CHECK_EQUAL(std::string(""), keys.open("node")->warning(now + 350 * kDay));
  CHECK_EQUAL(
      "the certificate " + keys.path("node/tls.crt") + " expires on " + date_of("node", end_of) + advice,
      keys.open("node")->warning(now + 352 * kDay));
  make_signed("brief", {.begin = 0, .end = 3 * kDay});
  CHECK_EQUAL(std::string(""), keys.open("brief")->warning(now + 2 * kDay - kHour));
  STRCMP_CONTAINS(" expires on ", keys.open("brief")->warning(now + 2 * kDay + kHour).c_str());
}

TEST(Credentials, an_authority_that_expires_first_is_named_with_its_file) {
  keys.make_folder("ca", {.usage = "", .begin = -100 * kDay, .end = 20 * kDay, .is_authority = true});
  make_signed("node");
  const time_t now = std::time(nullptr);
  const std::string authority = "the CA certificate 'ca' in " + keys.path("node/ca.crt");
  const std::string rest =
      date_of("ca", end_of) + "; replace it with a new certificate (no restart is needed)";
  CHECK_EQUAL(std::string(""), keys.open("node")->warning(now));
  CHECK_EQUAL(authority + " expires on " + rest, keys.open("node")->warning(now + 7 * kDay));
  CHECK_EQUAL(authority + " expired on " + rest, keys.open("node")->warning(now + 360 * kDay));
  CHECK_EQUAL(authority + " expired on " + rest, refusals("node", "node", {.now = now + 21 * kDay}).first);
}

TEST(Credentials, an_intermediate_certificate_that_expires_first_is_named) {
  make_signed("between", {.usage = "", .begin = -100 * kDay, .end = kDay, .is_authority = true});
  keys.make_folder("node", {}, "between");
  const time_t now = std::time(nullptr);
  const std::string between = "the intermediate certificate 'between' ";
  STRCMP_CONTAINS((between + "in " + keys.path("node/tls.crt") + " expires on ").c_str(),
                  keys.open("node")->warning(now).c_str());
  STRCMP_CONTAINS((between + "of db1:9001 expired on ").c_str(),
                  refusals("node", "node", {.now = now + 2 * kDay}).first.c_str());
}

TEST(Credentials, an_expired_authority_that_has_not_signed_the_certificate_is_no_warning) {
  keys.make_folder("ca", {.usage = "", .begin = -100 * kDay, .end = -kDay, .is_authority = true});
  const std::string expired = keys.read("ca/tls.crt");
  keys.make_authority("ca");
  make_signed("node");
  keys.write("node/ca.crt", expired + keys.read("ca/tls.crt"));
  CHECK_EQUAL(std::string(""), keys.open("node")->warning(std::time(nullptr)));
  CHECK(meet_both_ways("node", "node"));
}

TEST(Credentials, a_shared_certificate_is_renewed_through_a_ca_crt_with_both) {
  keys.make_folder("new", {.begin = -100 * kDay, .end = kDay});
  std::filesystem::rename(keys.path("new"), keys.path("old"));
  keys.make_folder("new", {});
  const char* advice = "add both the old and the new certificate to ca.crt on every machine";
  STRCMP_CONTAINS(advice, keys.open("old")->warning(std::time(nullptr)).c_str());
  STRCMP_CONTAINS(advice, refusals("old", "new").first.c_str());
  for (const std::string name : {"old", "new"})
    keys.write(name + "/ca.crt", keys.read("old/tls.crt") + keys.read("new/tls.crt"));
  CHECK(meet_both_ways("old", "new"));
}

TEST(Credentials, a_certificate_that_was_accepted_counts_neither_for_another_nor_after_its_end) {
  make_signed("node");
  make_signed("ending", {.end = kHour});
  keys.make_authority("other-ca");
  keys.make_folder("forged", {}, "other-ca");
  const auto node = keys.open("node");
  const auto accepts = [&](const std::string& name, time_t now) {
    const Result<PemFile> shown = read_pem_file(keys.path(name + "/tls.crt"), "");
    const OpenSslScope scope;
    return node->current()->judge(shown->certificates[0].get(), nullptr, "db1", now).is_ok();
  };
  const time_t end = end_of(read_pem_file(keys.path("ending/tls.crt"), "")->certificates[0].get());
  CHECK_TRUE(accepts("ending", end - 5) && accepts("ending", end - 4));
  CHECK_FALSE(accepts("forged", end - 4));
  CHECK_FALSE(accepts("ending", end + 1));
}

TEST(Credentials, K7_a_node_needs_no_usage_as_a_client) {
  make_signed("server", {.usage = "serverAuth"});
  make_signed("any", {.usage = ""});
  CHECK(meet_both_ways("server", "server") && meet_both_ways("server", "any"));
  CHECK(rights_of("server", "any") == Rights::kNode);
}

TEST(Credentials, K9_K14_the_same_authority_is_not_enough) {
  make_signed("node", {.names = "DNS:db1.example,DNS:orders.example"});
  make_signed("other", {.names = "DNS:db7.example"});
  CHECK_EQUAL(
      std::string(
          "the certificate of db1:9001 is for db7.example, but this node's certificate is for db1.example, orders.example; "
          "the certificates must have a DNS name in common"),
      refusals("node", "other").first);
  make_signed("capitals", {.names = "DNS:db2.example,DNS:Orders.Example"});
  CHECK(meet_both_ways("node", "capitals"));
  make_signed("mail", {.usage = "emailProtection"});
  STRCMP_CONTAINS("has the wrong extended key usage", refusals("mail", "node").second.c_str());
}

TEST(Credentials, K9_a_client_cannot_pose_as_a_node) {
  make_signed("node");
  make_signed("client", {.usage = "clientAuth"});
  CHECK(rights_of("client", "node") == Rights::kClient);
  CHECK_EQUAL(std::string("db1:9001 presented a client key, but a node requires the cluster key"),
              refusals("node", "client").first);
  keys.make_folder("signed by it", {}, "client");
  CHECK_FALSE(meet_both_ways("signed by it", "node"));
  make_signed("for clients", {.usage = "clientAuth", .is_authority = true});
  keys.make_folder("too much", {}, "for clients");
  CHECK(rights_of("too much", "node") == Rights::kClient);
}

TEST(Credentials, K10_two_authorities_or_none) {
  keys.make_authority("first");
  keys.make_authority("second");
  keys.make_folder("between", {.usage = "", .is_authority = true}, "second");
  keys.make_folder("one", {}, "first");
  keys.make_folder("other", {}, "between");
  STRCMP_CONTAINS("signed by 'between', is not accepted", refusals("one", "other").first.c_str());
  for (const std::string name : {"one", "other"})
    keys.write(name + "/ca.crt", keys.read("first/tls.crt") + keys.read("second/tls.crt"));
  CHECK(meet_both_ways("one", "other"));
  keys.make_folder("shared", {});
  keys.make_folder("similar", {});
  CHECK(meet_both_ways("shared", "shared"));
  CHECK_FALSE(meet_both_ways("shared", "similar"));
}

TEST(Credentials, a_key_and_a_folder_do_not_meet) {
  const std::string key = keys.make_key("key");
  make_signed("folder", {.names = "DNS:dqlite"});
  CHECK_EQUAL("db1:9001 has its own certificate, but this node has " + key +
                  "; all nodes must use the same key file (from tls= in the URI)",
              refusals("key", "folder").first);
}

TEST(Credentials, K14_files_that_are_no_cluster_key) {
  const std::string path = keys.path("key");
  CHECK_EQUAL("cannot read " + path +
                  " (from tls= in the URI): No such file or directory. Create it once with " +
                  "SELECT dqlite_key('" + path + "'), and copy it to every node",
              keys.refusal_of("key"));
  make_signed("folder");
  for (const std::string& content :
       {std::string(), std::string("a password\n"), keys.read("folder/tls.key")}) {
    keys.write("key", content);
    CHECK_EQUAL(
        path +
            " contains no Ed25519 key in PEM format; create one with SELECT dqlite_key(path), or with openssl " +
            "genpkey -algorithm ed25519",
        keys.refusal_of("key"));
  }
  keys.make_key("good");
  keys.make_client_key("web1.pem", "good", Rights::kClient);
  CHECK_EQUAL(keys.path("web1.pem") + " is a client key, but a node requires the cluster key",
              keys.refusal_of("web1.pem"));
  keys.write("key", "-----BEGIN ENCRYPTED PRIVATE KEY-----\nAAAA\n-----END ENCRYPTED PRIVATE KEY-----\n");
  STRCMP_CONTAINS("is protected by a passphrase", keys.refusal_of("key").c_str());
  CHECK(::mkfifo(keys.path("pipe").c_str(), 0600) == 0);
  STRCMP_CONTAINS("is not a key or certificate file", keys.refusal_of("pipe").c_str());
}

TEST(Credentials, folders_that_cannot_be_used) {
  make_signed("folder", {.names = "IP:10.0.0.1"});
  STRCMP_CONTAINS("the certificate has no DNS name", keys.refusal_of("folder").c_str());
  keys.write("folder/tls.key", keys.read("ca/tls.key"));
  STRCMP_CONTAINS("the private key does not match the first certificate", keys.refusal_of("folder").c_str());
  std::filesystem::remove(keys.path("folder/tls.key"));
  STRCMP_CONTAINS("tls.key (from tls= in the URI): No such file or directory. A TLS directory must contain",
                  keys.refusal_of("folder").c_str());
}

TEST(Credentials, a_key_that_went_through_an_editor_is_the_same_key) {
  const std::string fingerprint = keys.make_key("key");
  const std::string text = keys.read("key");
  std::string windows = "\xEF\xBB\xBF";
  for (const char c : text) windows += c == '\n' ? std::string("\r\n") : std::string(1, c);
  for (const std::string& content :
       {windows, "# ours\n\n" + text + "\n\n", text.substr(0, text.size() - 1), text + text}) {
    keys.write("copy", content);
    CHECK_EQUAL(fingerprint, keys.open("copy")->current()->fingerprint());
  }
}

TEST(Credentials, K16_the_group_may_read_a_key_and_others_may_not) {
  keys.make_key("key");
  const std::string path = keys.path("key");
  CHECK(std::filesystem::status(path).permissions() == std::filesystem::perms(0600));
  CHECK(::chmod(path.c_str(), 0640) == 0);
  CHECK_EQUAL(std::string(""), keys.refusal_of("key"));
  CHECK(::chmod(path.c_str(), 0644) == 0);
  CHECK_EQUAL(
      "insecure permissions: every user of this machine can access " + path + "; run chmod 640 " + path,
      keys.refusal_of("key"));
  make_signed("folder");
  for (const char* name : {"folder/tls.crt", "folder/ca.crt"})
    CHECK(::chmod(keys.path(name).c_str(), 0644) == 0);
  CHECK_EQUAL(std::string(""), keys.refusal_of("folder"));
  CHECK(::chmod(keys.path("folder/tls.key").c_str(), 0644) == 0);
  STRCMP_CONTAINS("chmod 640", keys.refusal_of("folder").c_str());
}

TEST(Credentials, K14_keys_that_are_not_made) {
  keys.make_key("key");
  const std::string before = keys.read("key");
  CHECK_EQUAL(
      keys.path("key") +
          " already exists, and key files are never overwritten; move the file away first, or insert a new key "
          "before the old key in the file",
      Credentials::write_cluster_key(keys.path("key")).status().message());
  const std::shared_ptr<const Credentials> credentials = keys.open("key")->current();
  CHECK_FALSE(credentials->write_client_key(keys.path("key"), "web1", Rights::kClient).is_ok());
  CHECK_EQUAL(before, keys.read("key"));
  STRCMP_CONTAINS(
      "1 to 64 characters",
      credentials->write_client_key(keys.path("a"), std::string(65, 'x'), Rights::kClient).message().c_str());
  make_signed("folder");
  CHECK_EQUAL(
      std::string(
          "cannot create a client key: this node uses its own certificate instead of a cluster key; have your "
          "certificate authority issue a client certificate, for clientAuth only"),
      keys.open("folder")->current()->write_client_key(keys.path("a"), "a", Rights::kClient).message());
  CHECK_FALSE(std::filesystem::exists(keys.path("a")));
}
