#include "extension/archive/settings/utc_time.h"

#include <limits>

#include "codec/base/formatted.h"
#include "codec/options/amounts.h"

namespace dqlite::extension::archive {
namespace {

// Consumes a text from the front. After a mismatch `failed` stays set.
struct TimeScanner {
  std::string_view rest;
  bool failed = false;

  [[nodiscard]] bool has_digit() const { return !rest.empty() && rest[0] >= '0' && rest[0] <= '9'; }
  bool take(std::string_view one_of) {
    const bool is_there = !rest.empty() && one_of.find(rest[0]) != one_of.npos;
    if (is_there) rest.remove_prefix(1);
    return is_there;
  }
  void expect(std::string_view one_of) { failed |= !take(one_of); }
  int number(int digits, int highest) {
    int value = 0;
    for (; digits > 0 && has_digit(); digits--, rest.remove_prefix(1)) value = value * 10 + (rest[0] - '0');
    failed |= digits != 0 || value > highest;
    return value;
  }

  std::chrono::milliseconds time_of_day() {
    int ms = number(2, 23) * 3600000;
    expect(":");
    ms += number(2, 59) * 60000;
    if (!take(":")) return std::chrono::milliseconds(ms);
    ms += number(2, 59) * 1000;
    if (take(".,")) {
      failed |= !has_digit();
      for (int unit = 100; has_digit(); unit /= 10) ms += number(1, 9) * unit;
    }
    return std::chrono::milliseconds(ms);
  }

  std::chrono::minutes offset() {
    take(" ");
    if (rest == "Z" || rest == "z" || rest == "UTC") rest = {};
    if (rest.empty()) return {};
    const int sign = rest[0] == '-' ? -1 : 1;
    expect("+-");
    int minutes = number(2, 23) * 60;
    if (take(":") || has_digit()) minutes += number(2, 59);
    return std::chrono::minutes(sign * minutes);
  }
};

}  // namespace

UtcTime utc_now() {
  return std::chrono::floor<std::chrono::milliseconds>(std::chrono::system_clock::now());
}

std::string time_text(UtcTime time) {
  const auto day = std::chrono::floor<std::chrono::days>(time);
  const std::chrono::year_month_day date(day);
  const auto ms = static_cast<int>((time - day).count());
  return formatted("{:04}-{:02}-{:02} {:02}:{:02}:{:02}.{:02}", static_cast<int>(date.year()),
                   static_cast<unsigned>(date.month()), static_cast<unsigned>(date.day()), ms / 3600000,
                   ms / 60000 % 60, ms / 1000 % 60, ms / 10 % 100);
}

std::optional<UtcTime> parse_time(std::string_view text) {
  TimeScanner scanner{text};
  const std::chrono::year year(scanner.number(4, 9999));
  scanner.expect("-");
  const std::chrono::month month(scanner.number(2, 12));
  scanner.expect("-");
  const std::chrono::year_month_day date(year, month, std::chrono::day(scanner.number(2, 31)));
  if (!date.ok()) return std::nullopt;
  UtcTime time = std::chrono::sys_days(date);
  if (scanner.take(" Tt")) {
    time += scanner.time_of_day();
    time -= scanner.offset();
  }
  return scanner.failed || !scanner.rest.empty() ? std::nullopt : std::optional(time);
}

std::optional<std::chrono::seconds> parse_age(std::string_view text) {
  constexpr std::string_view kDecimalDigits = "0123456789";
  constexpr std::string_view kAgo = " ago";
  constexpr int kOldestSeconds = std::numeric_limits<int>::max();
  if (text.ends_with(kAgo)) text.remove_suffix(kAgo.size());
  int age = 0;
  do {
    const std::string_view amount =
        text.substr(0, text.find_first_of(kDecimalDigits, text.find_first_not_of(kDecimalDigits)));
    const std::optional<int> seconds =
        codec::amount_with_unit(amount, 0, kOldestSeconds - age, codec::Measure::kSeconds);
    if (!seconds) return std::nullopt;
    age += *seconds;
    text.remove_prefix(amount.size());
  } while (!text.empty());
  return std::chrono::seconds(age);
}

}  // namespace dqlite::extension::archive
