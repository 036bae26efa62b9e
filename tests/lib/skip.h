// Skips a unit test whose precondition is missing. tests/run.sh counts the lines that this prints.
#pragma once

#include <CppUTest/TestHarness.h>

#include <cstdio>

// Ends the current test without a result if `condition` is true. Called on the test's thread, also from
// `setup`. `teardown` still runs.
inline void skip_if(bool condition, const char* reason) {
  if (!condition) return;

  const UtestShell& test = *UtestShell::getCurrent();
  std::printf("\nSKIPPED %s.%s: %s\n", test.getGroup().asCharString(), test.getName().asCharString(), reason);
  TEST_EXIT;
}
