#include "extension/programs/common/parameter_options.h"

#include <algorithm>

#include "codec/options/parameter_values.h"
#include "codec/options/parameters.h"
#include "extension/programs/common/command_line.h"

namespace dqlite::launcher {
namespace {

std::string valid_values_of(const parameter::Declaration& declared) {
  if (declared.type == parameter::Type::kBoolean) return "0|1";
  if (declared.type == parameter::Type::kLine) return "up to " + std::to_string(declared.highest) + " bytes";
  if (!declared.is_number()) return std::string(declared.forms);

  const std::string range = codec::amount_text(declared.lowest, declared.measure) + " to " +
                            codec::amount_text(declared.highest, declared.measure);
  return declared.may_be_off ? range + "|off" : range;
}

}  // namespace

void add_parameter_names(std::vector<std::string_view>& options) {
  for (const parameter::Declaration* declared : parameter::kAll) options.push_back(declared->name);
}

Status check_parameter_option(const std::string& name, const std::string& typed) {
  const parameter::Declaration* declared = parameter::find(name);
  if (declared == nullptr) return Status::ok();

  const std::string option = option_text(name);
  if (typed.empty() && declared->may_be_empty) return Status::ok();
  if (typed.empty())
    return {Code::kInvalid, "invalid " + option + ": the value is empty; give a value, or omit the option"};

  const std::string invalid = formatted("invalid {} '{}': ", option, typed);
  const std::string mistake = codec::mistake_in_value(*declared, typed);
  return mistake.empty() ? Status::ok() : Status(Code::kInvalid, invalid + mistake);
}

std::string parameters_help() {
  constexpr size_t kValuesColumn = 28;  // as for the other options
  std::string help;
  for (const parameter::Declaration* declared : parameter::kAll) {
    std::string line = "  " + std::string(declared->name) + (declared->is_remembered() ? " *" : "");
    line.resize(std::max(kValuesColumn, line.size() + 2), ' ');
    line += valid_values_of(*declared);

    const std::string default_value = codec::default_text(*declared);
    if (!default_value.empty()) line += "; " + default_value + " by default";
    help += line + "\n";
  }
  return help;
}

}  // namespace dqlite::launcher
