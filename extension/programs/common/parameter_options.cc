#include "extension/programs/common/parameter_options.h"

#include <algorithm>

#include "codec/options/parameter_values.h"
#include "codec/options/parameters.h"
#include "extension/programs/common/command_line.h"

namespace dqlite::launcher {
namespace {

// A number alone counts milliseconds, as in a URI. On a command line, a small one is more likely meant as seconds.
bool is_ambiguous_duration(const std::string& name, const std::string& typed) {
  constexpr int kLowestWithoutUnitMs = 1000;
  const codec::NumericParameter* parameter = codec::numeric_parameter(name);
  if (parameter == nullptr || parameter->measure != &codec::kAsDuration) return false;
  return codec::amount_of(typed, 1, kLowestWithoutUnitMs - 1, codec::kCountUnits).has_value();
}

}  // namespace

Status check_parameter_option(const std::string& name, const std::string& typed) {
  if (std::ranges::count(codec::kParameterNames, name) == 0) return Status::ok();

  const std::string option = option_text(name);
  if (typed.empty() && codec::may_be_empty(name)) return Status::ok();
  if (typed.empty())
    return {Code::kInvalid, "invalid " + option + ": the value is empty; give a value, or omit the option"};

  const std::string invalid = "invalid " + option + " '" + typed + "': ";
  if (is_ambiguous_duration(name, typed)) {
    const bool allows_milliseconds = codec::mistake_in_value(name, typed).empty();
    return {Code::kInvalid, invalid + "the unit is missing; write " + typed + "s for seconds" +
                                (allows_milliseconds ? ", or " + typed + "ms for milliseconds" : "")};
  }

  const std::string mistake = codec::mistake_in_value(name, typed);
  return mistake.empty() ? Status::ok() : Status(Code::kInvalid, invalid + mistake);
}

}  // namespace dqlite::launcher
