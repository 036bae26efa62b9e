// The main function of every test program of this folder: CppUTest's own runner.
//
// DQLITE_SKIP names what is left out, with spaces between: groups, and tests as `Group.name`. CppUTest's own
// options can exclude only one.
#include <CppUTest/CommandLineTestRunner.h>
#include <CppUTest/TestRegistry.h>

#include <cstdlib>
#include <string>
#include <vector>

namespace {

void skip_tests(const std::string& names) {
  const auto is_named = [list = " " + names + " "](const std::string& name) {
    return list.find(" " + name + " ") != std::string::npos;
  };
  TestRegistry& registry = *TestRegistry::getCurrentRegistry();
  std::vector<UtestShell*> kept;
  while (UtestShell* test = registry.getFirstTest()) {
    registry.unDoLastAddTest();
    const std::string group = test->getGroup().asCharString();
    if (!is_named(group) && !is_named(group + "." + test->getName().asCharString())) kept.push_back(test);
  }
  for (auto test = kept.rbegin(); test != kept.rend(); ++test) registry.addTest(*test);
}

}  // namespace

int main(int argc, char** argv) {
  // Other threads allocate while a test runs, so CppUTest's leak detection would blame the wrong test; the
  // address sanitizer build looks for leaks instead.
  MemoryLeakWarningPlugin::turnOffNewDeleteOverloads();
  if (const char* names = std::getenv("DQLITE_SKIP")) skip_tests(names);
  return CommandLineTestRunner::RunAllTests(argc, argv);
}
