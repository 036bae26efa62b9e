// The declarations of the parameters, and the amounts, values and names that are read with them.
#include "codec/options/parameters.h"

#include <CppUTest/TestHarness.h>

#include <climits>

#include "codec/options/parameter_values.h"
#include "codec/options/similar_names.h"

using namespace dqlite;
using codec::Measure;

TEST_GROUP(Parameters){};

TEST(Parameters, each_declaration_is_consistent) {
  for (const parameter::Declaration* declared : parameter::kAll) {
    const std::string name(declared->name);
    CHECK_TEXT(parameter::find(name) == declared, name.c_str());
    CHECK_TEXT(!declared->is_number() || declared->lowest < declared->highest, name.c_str());

    const std::string default_value = codec::default_text(*declared);
    if (default_value.empty()) continue;
    STRCMP_EQUAL_TEXT("", codec::mistake_in_value(*declared, default_value).c_str(), name.c_str());

    codec::ParameterValues values;
    values.set(*declared, default_value);
    CHECK_TEXT(!declared->is_number() || values.amount(*declared) == declared->default_amount, name.c_str());
  }
}

TEST(Parameters, a_number_is_valid_exactly_within_its_range) {
  for (const parameter::Declaration* declared : parameter::kAll) {
    if (!declared->is_number()) continue;

    const auto is_valid = [declared](int amount) {
      const char* unit = declared->measure == Measure::kMilliseconds ? "ms" : "";
      return codec::mistake_in_value(*declared, std::to_string(amount) + unit).empty();
    };
    CHECK(is_valid(declared->lowest) && is_valid(declared->highest));
    CHECK(!is_valid(declared->lowest - 1) && !is_valid(declared->highest + 1));
  }
}

TEST(Parameters, a_refusal_says_what_is_expected) {
  const char* const refusals[][3] = {
      {"read", "quick", "expected fresh, local or linearizable"},
      {"role", "web", "expected standby; omit it for a member that may vote"},
      {"may_host", "x", "expected 1 or 0"},
      {"page_size", "1000", "expected a power of two from 512 to 65536"},
      {"voters", "3s", "expected an integer from 1 to 99"},
      {"timeout", "999", "the unit is missing; write 999s for seconds, or 999ms for milliseconds"},
      {"timeout", "1000", ""},
      {"grace", "30", "the unit is missing; write 30s for seconds"},
      {"url", "a\nb", "expected one line of at most 1000 bytes"},
      {"join", "off", "expected an address, such as 10.0.0.1:9001; give one, or omit it"},
      {"http", "off", ""}};
  for (const auto& [name, typed, refusal] : refusals)
    STRCMP_EQUAL(refusal, codec::mistake_in_value(*parameter::find(name), typed).c_str());
}

TEST(Parameters, an_invalid_stored_number_gives_the_default) {
  codec::ParameterValues values;
  values.set(parameter::kFileDelay, "1h");
  LONGS_EQUAL(1000, values.amount_or_default(parameter::kFileDelay));
}

TEST(Parameters, a_unit_is_converted_to_the_measure) {
  const auto amount = [](const char* typed, Measure measure) {
    return codec::amount_of(typed, 0, INT_MAX, measure).value_or(-1);
  };
  LONGS_EQUAL(120000, amount("2m", Measure::kMilliseconds));
  LONGS_EQUAL(120, amount("2 Minutes", Measure::kSeconds));
  LONGS_EQUAL(2, amount("2m", Measure::kMegabytes));
  LONGS_EQUAL(2, amount("2048KB", Measure::kMegabytes));
  LONGS_EQUAL(2048, amount("2k", Measure::kBytes));

  for (const char* typed : {"1500ms", "2GB", "1.5s", "-1s", "s", "", "9223372036854775807w"})
    LONGS_EQUAL_TEXT(-1, amount(typed, Measure::kSeconds), typed);
  LONGS_EQUAL(-1, amount("512KB", Measure::kMegabytes));
  CHECK_FALSE(codec::amount_with_unit("30 ", 0, 60, Measure::kSeconds).has_value());
}

TEST(Parameters, an_amount_is_written_with_its_largest_whole_unit) {
  STRCMP_EQUAL("90s", codec::amount_text(90000, Measure::kMilliseconds).c_str());
  STRCMP_EQUAL("1TB", codec::amount_text(1 << 20, Measure::kMegabytes).c_str());
  STRCMP_EQUAL("1000", codec::amount_text(1000, Measure::kCount).c_str());
}

TEST(Parameters, the_nearest_name_may_have_more_typos_if_it_is_longer) {
  const std::vector<std::string> names{"tls", "join", "failure_domain", "restore", "restore_from"};
  const char* const meant[][2] = {{"JION", "join"},
                                  {"ssl", "tls"},
                                  {"falure_domian", "failure_domain"},
                                  {"fail", "failure_domain"},
                                  {"restor", "restore"},
                                  {"json", ""},
                                  {"?", ""},
                                  {"", ""}};
  for (const auto& [typed, name] : meant) STRCMP_EQUAL(name, codec::nearest_name(typed, names).c_str());
}
