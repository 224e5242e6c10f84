#include "net/logql/humanize.h"

#include <fmt/format.h>

#include <cmath>
#include <cstddef>
#include <string>
#include <string_view>

namespace lignum::logql {

namespace {

std::string with_large_prefix(double number, double base, std::string_view suffix) {
  constexpr std::string_view kPrefixes = "kMGTPEZY";
  std::size_t steps = 0;
  for (; steps < kPrefixes.size() && std::abs(number) >= base; ++steps) number /= base;
  if (steps == 0) return fmt::format("{:.4g}", number);
  return fmt::format("{:.4g}{}{}", number, kPrefixes[steps - 1], suffix);
}

}  // namespace

std::string humanize(double number) {
  if (number == 0 || std::abs(number) >= 1) return with_large_prefix(number, 1000, "");
  constexpr std::string_view kPrefixes = "munpfazy";
  std::size_t steps = 0;
  for (; steps < kPrefixes.size() && std::abs(number) < 1; ++steps) number *= 1000;
  return fmt::format("{:.4g}{}", number, kPrefixes[steps - 1]);
}

std::string humanize_1024(double number) { return with_large_prefix(number, 1024, "i"); }

std::string humanize_duration(double seconds) {
  const double whole = std::floor(std::abs(seconds));
  if (whole < 60) return humanize(seconds) + "s";
  std::string out = seconds < 0 ? "-" : "";
  if (whole >= 86400) out += fmt::format("{:.0f}d ", std::floor(whole / 86400));
  if (whole >= 3600) out += fmt::format("{:.0f}h ", std::floor(std::fmod(whole, 86400) / 3600));
  return out + fmt::format("{:.0f}m {:.0f}s", std::floor(std::fmod(whole, 3600) / 60),
                           std::fmod(whole, 60));
}

}  // namespace lignum::logql
