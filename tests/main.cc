// The main function of every test program of this folder: CppUTest's own runner, with two more ways to select tests.
//
// DQLITE_SKIP names what is left out, with spaces between: groups, and tests as `Group.name`. CppUTest's own
// options can exclude only one.
//
// `--part 2/4` as the first option runs every fourth test, beginning with the second. So all parts together run each
// test exactly once.
//
// A test fails if a DQLITE_CHECK fails during it, in any object and on any thread.
#include <CppUTest/CommandLineTestRunner.h>
#include <CppUTest/TestFailure.h>
#include <CppUTest/TestPlugin.h>
#include <CppUTest/TestRegistry.h>
#include <CppUTest/TestResult.h>

#include <cstdio>
#include <cstdlib>
#include <functional>
#include <string>
#include <vector>

#include "codec/base/check.h"

namespace {

class FailedCheckPlugin : public TestPlugin {
 public:
  FailedCheckPlugin() : TestPlugin("FailedCheck") {}

  void postTestAction(UtestShell& test, TestResult& result) override {
    const char* const check = dqlite::Checks::take_process_failure();
    if (check == nullptr) return;

    const std::string message = std::string("internal check failed: ") + check +
                                "; a test that expects this must call Checks::take_process_failure";
    result.addFailure(TestFailure(&test, message.c_str()));
  }
};

void keep_tests(const std::function<bool(const UtestShell&)>& is_wanted) {
  TestRegistry& registry = *TestRegistry::getCurrentRegistry();
  std::vector<UtestShell*> kept;
  while (UtestShell* test = registry.getFirstTest()) {
    registry.unDoLastAddTest();
    if (is_wanted(*test)) kept.push_back(test);
  }
  for (auto test = kept.rbegin(); test != kept.rend(); ++test) registry.addTest(*test);
}

void skip_tests(const std::string& names) {
  const auto is_named = [list = " " + names + " "](const std::string& name) {
    return list.find(" " + name + " ") != std::string::npos;
  };
  keep_tests([&](const UtestShell& test) {
    const std::string group = test.getGroup().asCharString();
    return !is_named(group) && !is_named(group + "." + test.getName().asCharString());
  });
}

// Returns false if `text` names no part.
bool keep_part(const char* text) {
  char* end = nullptr;
  const long part = std::strtol(text, &end, 10);
  if (*end != '/') return false;

  const long parts = std::strtol(end + 1, &end, 10);
  if (*end != '\0' || part < 1 || part > parts) return false;

  long position = 0;
  keep_tests([&](const UtestShell&) { return position++ % parts == part - 1; });
  return true;
}

}  // namespace

int main(int argc, char** argv) {
  // Other threads allocate while a test runs, so CppUTest's leak detection would blame the wrong test; the
  // address sanitizer build looks for leaks instead.
  MemoryLeakWarningPlugin::turnOffNewDeleteOverloads();

  std::vector<const char*> arguments(argv, argv + argc);
  if (argc > 1 && std::string(arguments[1]) == "--part") {
    if (argc == 2 || !keep_part(arguments[2])) {
      std::fputs("invalid --part: expected a part and the number of parts, such as 2/4\n", stderr);
      return 2;
    }
    arguments.erase(arguments.begin() + 1, arguments.begin() + 3);
  }

  if (const char* names = std::getenv("DQLITE_SKIP")) skip_tests(names);

  FailedCheckPlugin failed_checks;
  TestRegistry::getCurrentRegistry()->installPlugin(&failed_checks);
  return CommandLineTestRunner::RunAllTests(static_cast<int>(arguments.size()), arguments.data());
}
