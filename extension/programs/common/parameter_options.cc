#include "extension/programs/common/parameter_options.h"

#include <algorithm>

#include "extension/programs/common/command_line.h"
#include "vfs/options/parameter_names.h"
#include "vfs/options/parameter_values.h"

namespace dqlite::launcher {
namespace {

// A number alone counts milliseconds, as in a URI. On a command line, a small one is more likely meant as seconds.
bool is_ambiguous_duration(const std::string& name, const std::string& typed) {
  constexpr int kLowestWithoutUnitMs = 1000;
  const vfs::NumericParameter* parameter = vfs::numeric_parameter(name);
  if (parameter == nullptr || parameter->measure != &vfs::kAsDuration) return false;
  return vfs::amount_of(typed, 1, kLowestWithoutUnitMs - 1, vfs::kCountUnits).has_value();
}

}  // namespace

Status check_parameter_option(const std::string& name, const std::string& typed) {
  if (std::ranges::count(vfs::kParameterNames, name) == 0) return Status::ok();

  const std::string option = option_text(name);
  if (typed.empty() && vfs::may_be_empty(name)) return Status::ok();
  if (typed.empty())
    return {Code::kInvalid, "invalid " + option + ": the value is empty; give a value, or omit the option"};

  const std::string invalid = "invalid " + option + " '" + typed + "': ";
  if (is_ambiguous_duration(name, typed)) {
    const bool allows_milliseconds = vfs::mistake_in_value(name, typed).empty();
    return {Code::kInvalid, invalid + "the unit is missing; write " + typed + "s for seconds" +
                                (allows_milliseconds ? ", or " + typed + "ms for milliseconds" : "")};
  }

  const std::string mistake = vfs::mistake_in_value(name, typed);
  return mistake.empty() ? Status::ok() : Status(Code::kInvalid, invalid + mistake);
}

}  // namespace dqlite::launcher
