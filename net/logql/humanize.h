#pragma once

// Formats numbers for people, as the template functions of Prometheus do.
// https://prometheus.io/docs/prometheus/latest/configuration/template_reference/#numbers

#include <string>

namespace lignum::logql {

// All arguments must be finite. The results have up to four significant digits.

// 1234567 is "1.235M", and 0.12 is "120m".
[[nodiscard]] std::string humanize(double number);
// 1048576 is "1Mi".
[[nodiscard]] std::string humanize_1024(double number);
// 3725 is "1h 2m 5s", and 0.25 is "250ms".
[[nodiscard]] std::string humanize_duration(double seconds);

}  // namespace lignum::logql
