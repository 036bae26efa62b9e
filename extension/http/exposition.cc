#include "extension/http/exposition.h"

#include "codec/base/utf8.h"

namespace dqlite::extension::http {
namespace {

std::string label_value(std::string_view text) {
  std::string value = "\"";
  for (const char c : base::printable_utf8(text)) {
    if (c == '"' || c == '\\' || c == '\n') value += '\\';
    value += c == '\n' ? 'n' : c;
  }
  return value + '"';
}

}  // namespace

void Exposition::family(std::string_view name, Type type, std::string_view help) {
  constexpr const char* kTypeNames[] = {"counter", "gauge", "histogram"};
  const std::string stem = "dqlite_" + std::string(name);
  sample_name_ = stem + (type == Type::kCounter ? "_total" : "");
  const std::string& declared = is_open_metrics_ ? stem : sample_name_;
  text_ += "# HELP " + declared + " " + std::string(help) + "\n";
  text_ += "# TYPE " + declared + " " + kTypeNames[static_cast<size_t>(type)] + "\n";
}

void Exposition::sample(const std::string& value, Labels labels, std::string_view suffix) {
  std::string pairs;
  for (const auto& [name, text] : labels)
    pairs += (pairs.empty() ? "{" : ",") + std::string(name) + "=" + label_value(text);
  text_ += sample_name_ + std::string(suffix) + pairs + (pairs.empty() ? " " : "} ") + value + "\n";
}

void Exposition::counter(std::string_view name, std::string_view help, uint64_t value) {
  family(name, Type::kCounter, help);
  sample(value);
}

void Exposition::gauge(std::string_view name, std::string_view help, uint64_t value) {
  family(name, Type::kGauge, help);
  sample(value);
}

Response Exposition::finish() {
  if (!is_open_metrics_) return {200, std::move(text_), "text/plain; version=0.0.4; charset=utf-8"};
  return {200, text_ + "# EOF\n", "application/openmetrics-text; version=1.0.0; charset=utf-8"};
}

}  // namespace dqlite::extension::http
