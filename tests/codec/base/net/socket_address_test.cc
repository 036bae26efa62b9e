#include "codec/base/net/socket_address.h"

#include <CppUTest/TestHarness.h>
#include <netinet/in.h>
#include <unistd.h>

using namespace dqlite;
using namespace dqlite::base;

TEST_GROUP(SocketAddress){
    static SocketAddress numeric(const char* text){return *numeric_socket_address(*parse_address(text));
}
}
;

TEST(SocketAddress, numbers_need_no_resolver_and_names_do) {
  for (const char* text : {"127.0.0.1:9001", "[::1]:9002"}) STRCMP_EQUAL(text, numeric(text).text().c_str());
  CHECK(!numeric_socket_address({"localhost", 9001}));
  CHECK(resolve_blocking({"localhost", 9001})->front().is_loopback());
}

TEST(SocketAddress, only_the_resolver_reads_short_forms_of_numbers) {
  CHECK(!numeric_socket_address({"127.1", 80}));
  CHECK(ask_resolver({"127.1", 80}, HostForm::kNumeric)->front() == numeric("127.0.0.1:80"));
  CHECK(!ask_resolver({"localhost", 80}, HostForm::kNumeric));
}

TEST(SocketAddress, a_zone_is_kept_if_this_machine_has_that_interface) {
  STRCMP_EQUAL("[fe80::1%lo]:80", numeric("[fe80::1%lo]:80").text().c_str());
  STRCMP_EQUAL("[fe80::1]:80", numeric("[fe80::1%absent]:80").text().c_str());
}

TEST(SocketAddress, the_port_and_the_host_can_be_replaced_in_both_families) {
  CHECK(numeric("10.0.0.1:80").with_port(81) == numeric("10.0.0.1:81"));
  CHECK(numeric("[2001:db8::1]:80").with_port(81) == numeric("[2001:db8::1]:81"));
  CHECK(numeric("10.0.0.1:80").wildcard() == numeric("0.0.0.0:0"));
  CHECK(numeric("[::1]:80").wildcard() == numeric("[::]:0"));
  CHECK(numeric("[::ffff:10.0.0.1]:80").without_ipv4_mapping() == numeric("10.0.0.1:80"));
  CHECK(numeric("[::1]:80").without_ipv4_mapping() == numeric("[::1]:80"));
}

TEST(SocketAddress, loopback_and_wildcard_addresses_are_this_machine) {
  for (const char* text : {"127.0.0.2:1", "[::1]:1", "0.0.0.0:1", "[::]:1", "[::ffff:127.0.0.1]:1"})
    CHECK_TEXT(is_this_machine(numeric(text)), text);
}

TEST(SocketAddress, a_port_cannot_be_bound_while_a_socket_listens_on_it) {
  const SocketAddress any = numeric("127.0.0.1:0");
  const int listener = ::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
  CHECK(::bind(listener, any.get(), any.length) == 0 && ::listen(listener, 1) == 0);

  const SocketAddress taken = SocketAddress::local_end(listener);
  CHECK(!can_bind(taken));
  CHECK(can_bind(any));
  LONGS_EQUAL(AF_UNSPEC, SocketAddress::remote_end(listener).family());
  ::close(listener);
}
