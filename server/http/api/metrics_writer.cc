#include "server/http/api/metrics_writer.h"

#include <fmt/format.h>

#include <cmath>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/time.h"
#include "server/process/latencies.h"

namespace lignum::server::http {

namespace {

// Sixteen digits keep integers up to 2^53 exact, and hide the rounding errors of unit conversions.
std::string format_sample(double value) {
  if (std::isnan(value)) return "NaN";
  if (std::isinf(value)) return value < 0 ? "-Inf" : "+Inf";
  return fmt::format("{:.16g}", value);
}

std::string escape_label_value(std::string_view value) {
  std::string escaped;
  for (const char c : value) {
    if (c == '\\' || c == '"' || c == '\n') escaped += '\\';
    escaped += c == '\n' ? 'n' : c;
  }
  return escaped;
}

}  // namespace

MetricsWriter& MetricsWriter::begin(MetricType type, std::string_view name, std::string_view help) {
  write_header(name, help, type == MetricType::kCounter ? "counter" : "gauge");
  return *this;
}

MetricsWriter& MetricsWriter::add(double value, const std::vector<MetricLabel>& labels) {
  CHECK(!name_.empty());
  text_ += name_;
  char separator = '{';
  for (const MetricLabel& label : labels) {
    text_ += fmt::format("{}{}=\"{}\"", separator, label.name, escape_label_value(label.value));
    separator = ',';
  }
  if (!labels.empty()) text_ += '}';
  text_ += fmt::format(" {}\n", format_sample(value));
  return *this;
}

void MetricsWriter::histogram(std::string_view name, std::string_view help,
                              const Histogram& durations) {
  write_header(name, help, "histogram");
  // Other threads keep counting, so each bucket is read once, and the total derived from them.
  std::string buckets;
  std::uint64_t count = 0;
  for (std::size_t i = 0; i <= Histogram::kBounds.size(); ++i) {
    count += durations.count(i);
    const std::string bound = i < Histogram::kBounds.size()
                                  ? format_sample(to_seconds(Duration(Histogram::kBounds[i])))
                                  : "+Inf";
    buckets += fmt::format("{}_bucket{{le=\"{}\"}} {}\n", name_, bound, count);
  }
  text_ += fmt::format("{0}_count {1}\n{0}_sum {2}\n{3}", name_, count,
                       format_sample(to_seconds(Duration(durations.sum_us()))), buckets);
}

void MetricsWriter::write_header(std::string_view name, std::string_view help,
                                 std::string_view type) {
  name_ = fmt::format("{}{}", prefix_, name);
  text_ += fmt::format("# HELP {0} {1}\n# TYPE {0} {2}\n", name_, help, type);
}

}  // namespace lignum::server::http
