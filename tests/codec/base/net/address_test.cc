#include "codec/base/net/address.h"

#include <CppUTest/TestHarness.h>

using namespace dqlite;
using namespace dqlite::base;

TEST_GROUP(Address){
    void reads(const char* text, const char* host, int port){Result<Address> address = parse_address(text);
CHECK_TEXT(address.is_ok(), text);
STRCMP_EQUAL(host, address->host.c_str());
LONGS_EQUAL(port, address->port);
STRCMP_EQUAL(text, address->text().c_str());
}
void refuses(const char* text) {
  Result<Address> address = parse_address(text);
  CHECK_TEXT(!address.is_ok(), text);
  STRCMP_CONTAINS("expected host:port, for example 127.0.0.1:9001", address.status().message().c_str());
  STRCMP_CONTAINS(text, address.status().message().c_str());
}
}
;

TEST(Address, listeners_overlap_on_one_port_of_one_host_or_of_a_wildcard) {
  const Address listener{"10.0.0.1", 80};
  CHECK(listener.overlaps({"10.0.0.1", 80}));
  CHECK(listener.overlaps({"0.0.0.0", 80}));
  CHECK((Address{"", 80}.overlaps(listener)));
  CHECK_FALSE(listener.overlaps({"10.0.0.2", 80}));
  CHECK_FALSE(listener.overlaps({"10.0.0.1", 81}));
}

TEST(Address, names_and_numbers_are_read_and_written_back) {
  reads("127.0.0.1:9001", "127.0.0.1", 9001);
  reads("node-1.example.org:1", "node-1.example.org", 1);
  reads("[::1]:65535", "::1", 65535);
  reads("localhost:0", "localhost", 0);
}

TEST(Address, everything_else_is_refused_with_an_example) {
  for (const char* text :
       {"", "foo", ":9001", "foo:", "foo:x", "foo:65536", "foo:123456", "foo:-1", "::1:9001", "[]:1",
        "[foo]:1", "[::1]", "[::1]x:1", "a b:1", "a/b:1", "[127.0.0.1:1"}) {
    refuses(text);
  }
  refuses((std::string(300, 'a') + ":1").c_str());
}

TEST(Address, what_people_type_is_completed) {
  const char* const whole[][2] = {{"db1", "db1:9001"},
                                  {"10.0.0.1", "10.0.0.1:9001"},
                                  {" db1:7000\n", "db1:7000"},
                                  {"\tdb1 ", "db1:9001"},
                                  {"[::1]", "[::1]:9001"},
                                  {"[::1]:7000", "[::1]:7000"},
                                  {"::1", "[::1]:9001"},
                                  {"2001:db8::a", "[2001:db8::a]:9001"},
                                  {"1:2:3:4:5:6:7:8", "[1:2:3:4:5:6:7:8]:9001"},
                                  {"db1:09001", "db1:09001"}};  // existing nodes have stored such addresses
  for (const auto& [typed, expected] : whole) {
    const Result<std::string> address = complete_address(typed);
    CHECK_TEXT(address.is_ok(), typed);
    STRCMP_EQUAL(expected, address->c_str());
  }
}

TEST(Address, what_is_missing_or_could_be_two_things_is_said) {
  const auto refused = [](const char* typed, const char* message) {
    STRCMP_CONTAINS(message, complete_address(typed).status().message().c_str());
  };
  refused("7000", "'7000': a port without a host");
  refused(":7000", "for example 10.0.0.1:7000");
  refused("::1:7000", "'::1:7000': write either [::1]:7000 or [::1:7000]:9001");
  for (const char* typed :
       {"", " ", "a b", "db1:", "db1:x", "db1:70000", "http://db1", "db1,db2", "::1::2", "[db1]"}) {
    refused(typed, "expected host:port, for example");
  }
}

TEST(Address, an_option_of_a_program_may_have_only_a_port) {
  CHECK(parse_host_and_port("80") == Address({"", 80}));
  CHECK(parse_host_and_port(":80") == Address({"", 80}));
  CHECK(parse_host_and_port("db1:80") == Address({"db1", 80}));
  CHECK(parse_host_and_port("[fe80::1%eth0]:80") == Address({"fe80::1%eth0", 80}));
  for (const char* text : {"", ":", "0", ":0", "db1:0", "db1", "65536", "::1:80", "a%b:80", "[db1]:80"})
    CHECK_TEXT(!parse_host_and_port(text), text);
}

TEST(Address, wildcard_and_loopback_hosts_are_recognized_without_the_resolver) {
  for (const char* host : {"", "0.0.0.0", "::", "0:0::0"})
    CHECK_TEXT(Address{host}.is_wildcard() && !Address{host}.is_loopback(), host);
  for (const char* host : {"localhost", "127.0.0.1", "127.8.9.10", "::1"})
    CHECK_TEXT(Address{host}.is_loopback() && !Address{host}.is_wildcard(), host);
  for (const char* host : {"db1", "127.example.org", "10.0.0.1", "::2"})
    CHECK_TEXT(!Address{host}.is_loopback() && !Address{host}.is_wildcard(), host);
}

TEST_GROUP(AddressList){static std::string read(const char* given){
    const Result<std::vector<Address>> list = parse_address_list(given);
return list ? list_text(*list) : list.status().message();
}
}
;

TEST(AddressList, order_spaces_repetitions_and_the_usual_port_make_no_difference) {
  const char* expected = "db1:9001,db2:9001,db3:9002";
  for (const char* given : {"db1:9001,db2:9001,db3:9002", "db3:9002,db1:9001,db2:9001",
                            " db1 , db3:9002,\n db2:9001 ", "db1,db2,db3:9002,db1:9001,"}) {
    STRCMP_EQUAL(expected, read(given).c_str());
  }
  STRCMP_EQUAL("[::1]:9001,[::2]:7,db1:9001", read("db1,[::2]:7,[::1]").c_str());
}

TEST(AddressList, one_address_is_a_list_of_one) {
  STRCMP_EQUAL("db1:7", read("db1:7").c_str());
  STRCMP_EQUAL("db1:9001", read(" db1").c_str());
}

TEST(AddressList, what_is_no_address_is_named) {
  STRCMP_CONTAINS("'db2:port': expected host:port", read("db1:9001,db2:port").c_str());
  STRCMP_CONTAINS("'d b': expected host:port", read("db1,d b").c_str());
  STRCMP_CONTAINS("the address list is empty", read(" , ").c_str());
}
