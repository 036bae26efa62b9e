// Files with keys that change while they are in use.
#include "raft/tls/keyring.h"

#include <CppUTest/TestHarness.h>
#include <sys/stat.h>

#include <filesystem>

#include "codec/base/log/log_queue.h"
#include "tests/raft/tls/key_folder.h"

using namespace dqlite;
using namespace dqlite::raft::tls;
using namespace dqlite::raft::tls::fixtures;

TEST_GROUP(Keyring) {
  KeyFolder keys;
  std::string old_key, new_key;
  std::shared_ptr<Keyring> keyring;

  void setup() override {
    old_key = keys.make_key("old");
    new_key = keys.make_key("new");
    keys.write("key", keys.read("old"));
    keyring = keys.open("key");
  }
  void teardown() override {
    (void)base::take_log();
  }

  // Returns the key in use after the files have stood still.
  std::string settled() const {
    keyring->check_files();
    keyring->check_files();
    return keyring->current()->fingerprint();
  }
  void check_not_taken(const std::string& reason) const {
    const uint64_t generation = keyring->generation();
    settled();
    CHECK_EQUAL(generation, keyring->generation());
    const std::string warning = keyring->warning(std::time(nullptr));
    CHECK(warning.starts_with("cannot reload " + keyring->path() +
                              ", so the old key stays in use until the next restart: "));
    STRCMP_CONTAINS(reason.c_str(), warning.c_str());
  }
};

TEST(Keyring, K15_content_is_taken_when_it_has_not_changed_between_two_checks) {
  CHECK_EQUAL(old_key, settled());
  CHECK_EQUAL(1, keyring->generation());
  keys.write("key", keys.read("new"));
  keyring->check_files();
  keys.write("key", keys.read("new") + keys.read("old"));
  keyring->check_files();
  CHECK_EQUAL(old_key, keyring->current()->fingerprint());
  keyring->check_files();
  CHECK_EQUAL(new_key, keyring->current()->fingerprint());
  CHECK_EQUAL(2, keyring->generation());
}

TEST(Keyring, K15_no_part_of_a_key_is_taken) {
  const std::string first = keys.read("new"), whole = first + keys.read("old");
  for (size_t size = 0; size < whole.size() - 1; size++) {
    if (size == first.size() - 1 || size == first.size()) continue;  // the first key alone is a whole file
    keys.write("key", whole.substr(0, size));
    check_not_taken(size == 0 ? "contains no Ed25519 key" : "is truncated or corrupt");
  }
  keys.write("key", whole);
  CHECK_EQUAL(new_key, settled());
  CHECK_EQUAL(std::string(""), keyring->warning(0));
}

TEST(Keyring, K15_K14_a_file_that_is_removed_or_opened_to_all) {
  std::filesystem::remove(keys.path("key"));
  check_not_taken("No such file or directory");
  keys.write("key", keys.read("new"));
  CHECK(::chmod(keys.path("key").c_str(), 0666) == 0);
  check_not_taken("every user of this machine can access");
  keys.write("key", keys.read("new"));
  CHECK_EQUAL(new_key, settled());
}

TEST(Keyring, K15_a_symbolic_link_that_is_swapped) {
  std::filesystem::create_symlink("old", keys.path("link"));
  keyring = keys.open("link");
  std::filesystem::create_symlink("new", keys.path("next"));
  std::filesystem::rename(keys.path("next"), keys.path("link"));
  CHECK_EQUAL(new_key, settled());
}

TEST(Keyring, K15_a_folder_that_is_replaced_file_by_file) {
  keys.make_authority("ca");
  keys.make_folder("folder", {}, "ca");
  keys.make_folder("next", {}, "ca");
  keyring = keys.open("folder");
  keys.write("folder/tls.crt", keys.read("next/tls.crt"));
  check_not_taken("the private key does not match the first certificate");
  keys.write("folder/tls.key", keys.read("next/tls.key"));
  std::filesystem::remove(keys.path("folder/ca.crt"));
  check_not_taken("ca.crt is missing");
  keys.write("folder/ca.crt", keys.read("next/ca.crt"));
  CHECK_EQUAL(keys.open("next")->current()->fingerprint(), settled());
}

TEST(Keyring, K12_nothing_passes_to_or_from_a_key_that_was_revoked) {
  keys.make_client_key("client", "old", Rights::kClient);
  ChannelPair reading(keys.open("client"), keyring), writing(keys.open("client"), keyring);
  CHECK(reading.meet() && writing.meet());
  keys.write("key", keys.read("new") + keys.read("old"));
  settled();
  CHECK(reading.talk() && writing.talk() && reading.acceptor.channel.is_outdated());
  ChannelPair renewed(keyring, keyring), shaking(keys.open("client"), keyring);
  CHECK(renewed.meet());
  keys.write("key", keys.read("new"));
  settled();
  CHECK(renewed.talk());
  CHECK_FALSE(reading.talk());
  CHECK(reading.acceptor.plain.empty() && reading.acceptor.failure.code() == Code::kRefused);
  CHECK(writing.acceptor.output(Bytes(1)).empty());
  shaking.shake_hands();  // it began with the credentials of before
  CHECK(shaking.acceptor.failure.code() == Code::kRefused);
}

TEST(Keyring, a_connection_outlives_the_dates_of_its_certificates) {
  keys.make_authority("ca");
  keys.make_folder("folder", {}, "ca");
  keys.make_folder("ended", {.end = -kHour}, "ca");
  keyring = keys.open("folder");
  ChannelPair both(keys.open("ended"), keyring, {.now = std::time(nullptr) - 2 * kHour});
  CHECK(both.meet());
  keys.make_folder("folder", {}, "ca");
  settled();
  CHECK(keyring->generation() == 2 && both.talk());
}
