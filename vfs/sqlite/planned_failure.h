// A failure of COMMIT that an application has ordered with dqlite_fail_commit(), to test its retries. CommitGroup reports it where a
// real one arises. Constants only; any thread.
#pragma once

#include <string>
#include <string_view>

#include "codec/base/status.h"

namespace dqlite::vfs {

struct PlannedFailure {
  std::string_view name;  // the argument of the function
  Code code;
  bool commits;

  [[nodiscard]] Status status() const {
    const std::string cause = "dqlite_fail_commit('" + std::string(name) + "') made this COMMIT fail";
    if (code == Code::kNotCommitted)
      return {code, "transaction not committed: " + cause + "; retry the transaction"};
    return {code,
            "transaction outcome unknown: " + cause + "; check whether it was committed before you retry it"};
  }
};

inline constexpr PlannedFailure kPlannedFailures[] = {
    {.name = "not committed", .code = Code::kNotCommitted, .commits = false},
    {.name = "unknown", .code = Code::kUnknown, .commits = false},
    {.name = "unknown but committed", .code = Code::kUnknown, .commits = true},
};

}  // namespace dqlite::vfs
