// Writes metrics as text: in OpenMetrics 1.0, or in Prometheus's older format 0.0.4.
//
// The two differ in how the family of a counter is named, and in the last line. Names get the prefix `dqlite_`.
#pragma once

#include <initializer_list>
#include <string>
#include <string_view>
#include <utility>

#include "extension/http/message.h"

namespace dqlite::extension::http {

class Exposition {
 public:
  using Labels = std::initializer_list<std::pair<std::string_view, std::string_view>>;
  enum class Type : uint8_t { kCounter, kGauge, kHistogram };

  explicit Exposition(bool is_open_metrics) : is_open_metrics_(is_open_metrics) {}

  // Begins the family to which the next samples belong. `name` has no `_total`.
  void family(std::string_view name, Type type, std::string_view help);
  // `suffix`: for the parts of a histogram.
  void sample(const std::string& value, Labels labels = {}, std::string_view suffix = "");
  void sample(uint64_t value, Labels labels = {}) { sample(std::to_string(value), labels); }
  // These two write a family with one sample.
  void counter(std::string_view name, std::string_view help, uint64_t value);
  void gauge(std::string_view name, std::string_view help, uint64_t value);
  Response finish();

 private:
  const bool is_open_metrics_;
  std::string sample_name_;
  std::string text_;
};

}  // namespace dqlite::extension::http
