#include "codec/options/parameter_values.h"

#include <algorithm>

#include "codec/base/text/lists.h"
#include "codec/options/path_values.h"
#include "codec/options/settings.h"

namespace dqlite::codec {
namespace {

using parameter::Declaration;

std::optional<int> declared_amount(const Declaration& declared, const std::string& typed) {
  if (declared.may_be_off && means_off(lower_case(typed))) return 0;
  return amount_of(typed, declared.lowest, declared.highest, declared.measure);
}

const char* examples_of(Measure measure) {
  if (measure == Measure::kMilliseconds) return " (milliseconds), or with a unit: 500ms, 5s, 2min";
  if (measure == Measure::kBytes) return " (bytes), or with a unit: 4KB";
  if (measure == Measure::kMegabytes) return " (MB), or with a unit: 500MB, 2GB";
  return "";
}

std::string mistake_in_number(const Declaration& declared, const std::string& typed) {
  const std::optional<int> amount = declared_amount(declared, typed);
  if (lacks_unit(declared, typed)) {
    const std::string in_seconds = "the unit is missing; write " + typed + "s for seconds";
    return amount ? in_seconds + ", or " + typed + "ms for milliseconds" : in_seconds;
  }

  const bool needs_page_size = declared.type == parameter::Type::kPageSize;
  if (amount && (!needs_page_size || is_page_size(static_cast<uint32_t>(*amount)))) return "";

  const std::string range =
      "from " + std::to_string(declared.lowest) + " to " + std::to_string(declared.highest);
  if (amount) return "expected a power of two " + range;
  return "expected an integer " + range + examples_of(declared.measure);
}

std::string mistake_in_choice(const Declaration& declared, const std::string& word) {
  std::vector<std::string> choices = base::parts_of(declared.forms, "|");
  if (std::ranges::contains(choices, word)) return "";
  if (choices.size() == 1) return "expected " + choices.front();

  const std::string last = choices.back();
  choices.pop_back();
  return "expected " + base::join(choices, ", ") + " or " + last;
}

std::string mistake_by_type(const Declaration& declared, const std::string& typed) {
  using parameter::Type;
  const std::string word = lower_case(typed);
  switch (declared.type) {
    case Type::kNumber:
    case Type::kPageSize:
      return mistake_in_number(declared, typed);
    case Type::kChoice:
      return mistake_in_choice(declared, word);
    case Type::kLogDestination:
      return mistake_in_log(typed);
    case Type::kBoolean:
      return means_on(word) || means_off(word) ? "" : "expected 1 or 0";
    case Type::kAddress:
      return declared.may_be_off || !is_switch_word(word) ? "" : "expected an address";
    case Type::kLine:
      if (std::ssize(typed) <= declared.highest && !typed.contains('\n')) return "";
      return "expected one line of at most " + std::to_string(declared.highest) + " bytes";
    case Type::kText:
    // with_absolute_path() checks these two types, because a message from here would repeat the value, which may be a secret.
    case Type::kKeyPath:
    case Type::kArchiveLocation:
      break;
  }
  return "";
}

}  // namespace

bool lacks_unit(const Declaration& declared, const std::string& typed) {
  if (declared.measure != Measure::kMilliseconds) return false;
  return amount_of(typed, 1, parameter::kLowestWithoutUnitMs - 1, Measure::kCount).has_value();
}

std::string mistake_in_value(const Declaration& declared, const std::string& typed) {
  std::string mistake = mistake_by_type(declared, typed);
  if (!mistake.empty()) mistake += declared.advice;
  return mistake;
}

Result<std::string> with_absolute_path(const Declaration& declared, const std::string& typed) {
  if (declared.type == parameter::Type::kKeyPath) return key_path_of(typed);
  if (declared.type == parameter::Type::kArchiveLocation) return archive_location_of(typed);
  if (declared.type == parameter::Type::kLogDestination) return log_destination_of(typed);
  return typed;
}

std::string default_text(const Declaration& declared) {
  if (declared.default_amount == parameter::kNoDefault) return std::string(declared.default_word);
  if (declared.may_be_off && declared.default_amount == 0) return "off";
  return amount_text(declared.default_amount, declared.measure);
}

void ParameterValues::set(const Declaration& declared, const std::string& typed) {
  if (!declared.is_number()) {
    texts_[declared.name] = declared.type == parameter::Type::kChoice ? lower_case(typed) : typed;
    return;
  }

  const std::optional<int> number = declared_amount(declared, typed);
  if (number) texts_[declared.name] = std::to_string(*number);
}

std::optional<std::string> ParameterValues::text(const Declaration& declared) const {
  const auto found = texts_.find(declared.name);
  if (found == texts_.end()) return std::nullopt;
  return found->second;
}

std::optional<bool> ParameterValues::boolean(const Declaration& declared) const {
  const std::optional<std::string> typed = text(declared);
  if (!typed) return std::nullopt;
  return means_on(lower_case(*typed));
}

std::optional<int> ParameterValues::amount(const Declaration& declared) const {
  const std::optional<std::string> digits = text(declared);
  if (!digits) return std::nullopt;
  return std::stoi(*digits);
}

int ParameterValues::amount_or_default(const Declaration& declared) const {
  return amount(declared).value_or(declared.default_amount);
}

}  // namespace dqlite::codec
