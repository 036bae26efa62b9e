#include "extension/server/process/unused_node_limit.h"

#include <CppUTest/TestHarness.h>

using dqlite::extension::ProcessResources;
using dqlite::extension::unused_node_limit;

TEST_GROUP(UnusedNodeLimit){};

TEST(UnusedNodeLimit, the_scarcest_resource_decides) {
  CHECK_EQUAL(256, unused_node_limit({}, 10, 0));
  CHECK_EQUAL(32, unused_node_limit({.thread_limit = 2048}, 10, 0));
  CHECK_EQUAL(16, unused_node_limit({.thread_limit = 2048, .memory_limit_bytes = 128 << 20}, 10, 0));
  CHECK_EQUAL(7, unused_node_limit({.thread_limit = 2048, .address_space_limit_bytes = 2000 << 20}, 10, 0));
  CHECK_EQUAL(3, unused_node_limit({.thread_limit = 50}, 10, 0));
}

TEST(UnusedNodeLimit, nodes_give_way_to_the_descriptors_of_the_program) {
  const auto limit_with = [](uint64_t of_program) {
    return unused_node_limit({.descriptor_limit = 1024, .open_descriptors = of_program + 150}, 10, 0);
  };
  CHECK_EQUAL(25, limit_with(18));
  CHECK_EQUAL(11, limit_with(600));
  CHECK_EQUAL(3, limit_with(870));
  CHECK_EQUAL(25, unused_node_limit({.descriptor_limit = 1024}, 10, 0));
}

TEST(UnusedNodeLimit, nodes_leave_the_low_numbers_to_the_program) {
  CHECK_EQUAL(68, unused_node_limit({.descriptor_limit = 2048, .open_descriptors = 168}, 10, 0));
  CHECK_EQUAL(256, unused_node_limit({.descriptor_limit = 20000, .open_descriptors = 168}, 10, 0));
  CHECK_EQUAL(64, unused_node_limit({.descriptor_limit = 20000, .has_shared_libuv = true}, 10, 0));
}

TEST(UnusedNodeLimit, each_restart_keeps_one_more_node_while_descriptors_suffice) {
  CHECK_EQUAL(300, unused_node_limit({}, 10, 44));
  CHECK_EQUAL(25, unused_node_limit({.descriptor_limit = 1024, .open_descriptors = 168}, 10, 44));
}
