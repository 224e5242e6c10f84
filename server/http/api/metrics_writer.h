#pragma once

// Writes metrics in the Prometheus text format, version 0.0.4:
// https://prometheus.io/docs/instrumenting/exposition_formats/

#include <concepts>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "server/process/latencies.h"

namespace lignum::server::http {

enum class MetricType : std::uint8_t { kCounter, kGauge };

struct MetricLabel {
  std::string name;
  // Any UTF-8 text.
  std::string value;
};

// Help texts must not contain backslashes or line breaks.
class MetricsWriter {
 public:
  // Each metric name gets `prefix`.
  explicit MetricsWriter(std::string_view prefix = "lignum_") : prefix_(prefix) {}

  // Starts a metric; add() then gives it values.
  MetricsWriter& begin(MetricType type, std::string_view name, std::string_view help);
  MetricsWriter& add(double value, const std::vector<MetricLabel>& labels = {});
  MetricsWriter& add(std::integral auto value, const std::vector<MetricLabel>& labels = {}) {
    return add(static_cast<double>(value), labels);
  }

  // Each of these writes a whole metric without labels.
  void gauge(std::string_view name, std::string_view help, auto value) {
    begin(MetricType::kGauge, name, help).add(value);
  }
  void counter(std::string_view name, std::string_view help, auto value) {
    begin(MetricType::kCounter, name, help).add(value);
  }
  // The gauge has no value unless `present`.
  void gauge_if(bool present, std::string_view name, std::string_view help, auto value) {
    begin(MetricType::kGauge, name, help);
    if (present) add(value);
  }
  void histogram(std::string_view name, std::string_view help, const Histogram& durations);

  [[nodiscard]] const std::string& text() const { return text_; }

 private:
  void write_header(std::string_view name, std::string_view help, std::string_view type);

  std::string prefix_;
  // The full name of the current metric.
  std::string name_;
  std::string text_;
};

}  // namespace lignum::server::http
