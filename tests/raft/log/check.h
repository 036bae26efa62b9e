// CppUTest, and macros that check a Status, for the tests of this folder.
//
// CppUTest redefines `new`, which breaks standard headers that are included after it. So this header
// includes them first.
#pragma once

// clang-format off
#include <algorithm>
#include <atomic>
#include <filesystem>
#include <map>
#include <set>
#include <string>
#include <thread>
#include <vector>

#include "tests/raft/log/log_fixture.h"
#include "tests/lib/temporary_directory.h"

#include <CppUTest/TestHarness.h>
// clang-format on

// Fails the test if the call fails; the message is the message.
#define OK(expression)                                                \
  do {                                                                \
    dqlite::Status status_of_it = (expression);                       \
    CHECK_TEXT(status_of_it.is_ok(), status_of_it.message().c_str()); \
  } while (false)

// Fails the test unless the call fails with this code and a message that contains `words`.
#define FAILS(expected_code, words, expression)                                                \
  do {                                                                                         \
    dqlite::Status status_of_it = (expression);                                                \
    LONGS_EQUAL_TEXT(static_cast<long>(expected_code), static_cast<long>(status_of_it.code()), \
                     status_of_it.message().c_str());                                          \
    STRCMP_CONTAINS(words, status_of_it.message().c_str());                                    \
  } while (false)

// Both need a LogFixture named `node`.
#define OPENS(expression) CHECK_TEXT((expression), node.failure.c_str())
#define LOG_IS(expected) STRCMP_EQUAL(expected, node.text().c_str())
