#include "extension/sql/remote_failure.h"

#include <algorithm>
#include <iterator>

#include "extension/gateway/failure.h"

namespace dqlite::extension {
namespace {

struct Hint {
  const char* beginning;  // how the leader's sentence begins
  const char* rest;
};

constexpr const char* kMissing =
    ". The statement ran on a connection of its own in the leader's process, and what an application registers on its "
    "connections is not known there: register it with sqlite3_auto_extension() in the process of every node, or load an "
    "extension there that does so";

constexpr Hint kHints[] = {
    {"no such function: ", kMissing},
    {"unknown function: ", kMissing},
    {"no such collation sequence: ", kMissing},
    {"no such module: ", kMissing},
    {"no such tokenizer: ", kMissing},
    {"not authorized",
     ": what is sent to the leader has the databases of its node, and nothing else of its process"},
    {"rows yielded when none expected", ": dqlite_exec() returns no rows, and dqlite_query(NULL, sql) does"},
    {kStatementTail, ": dqlite_query() runs one statement, and dqlite_exec() several; nothing was run"},
};

}  // namespace

std::string explained(const std::string& message) {
  const auto* hint = std::find_if(std::begin(kHints), std::end(kHints),
                                  [&](const Hint& each) { return message.starts_with(each.beginning); });
  return hint == std::end(kHints) ? message : message + hint->rest;
}

}  // namespace dqlite::extension
