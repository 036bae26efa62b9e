#include "extension/programs/ctl/setup/listed_machines.h"

#include <CppUTest/TestHarness.h>
#include <sched.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cstdlib>
#include <fstream>

#include "tests/lib/skip.h"

using namespace dqlite;

TEST_GROUP(ListedMachines) {
  static constexpr int kNoNetwork = 77;

  // Moves this process into a network that nothing else can reach, with ip_nonlocal_bind=1. 10.0.0.2 is a secondary address.
  static bool enter_network_beside_keepalived() {
    const uid_t user = ::geteuid();
    if (::unshare(CLONE_NEWUSER | CLONE_NEWNET) != 0) return false;

    std::ofstream("/proc/self/uid_map") << "0 " + std::to_string(user) + " 1";
    return std::system(R"(set -e; PATH=$PATH:/usr/sbin:/sbin
      ip link set lo up; ip link add name cable up type veth peer name plug; ip link set plug up
      ip address add 10.0.0.9/24 dev cable; ip address add 10.0.0.2/24 dev cable; ip address add fd00::2/64 dev cable nodad
      echo 1 >/proc/sys/net/ipv4/ip_nonlocal_bind; echo 1 >/proc/sys/net/ipv6/ip_nonlocal_bind)") == 0;
  }

  static void chooses(const std::string& expected, const char* list) {
    const pid_t child = ::fork();
    if (child == 0) {
      if (!enter_network_beside_keepalived()) ::_exit(kNoNetwork);
      ::_exit(ctl::own_machine(*base::parse_address_list(list)) == expected ? 0 : 1);
    }

    int status = 0;
    CHECK(::waitpid(child, &status, 0) == child && WIFEXITED(status));
    skip_if(WEXITSTATUS(status) == kNoNetwork, "no network namespace can be made here");
    CHECK_TEXT(WEXITSTATUS(status) == 0, list);
  }
};

TEST(ListedMachines, this_machine_is_found_in_the_list_although_every_address_can_be_bound) {
  chooses("10.0.0.9:9001", "10.0.0.1,10.0.0.9");
  chooses("10.0.0.2:9001", "10.0.0.1,10.0.0.2,10.0.0.3");
  chooses("[fd00::2]:9001", "[fd00::1],[fd00::2],[fd00::3]");
  chooses("", "10.0.0.1,10.1.0.1,[fd00::1],[fd01::1]");
}
