#include "storage/text/cluster_settings.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <cstdint>
#include <optional>
#include <ranges>
#include <span>
#include <string>
#include <string_view>

#include "raft/base/error.h"
#include "storage/text/encoding.h"
#include "storage/text/units.h"

namespace lignum {

namespace {

// A size would not suit nodes with different disks, nor follow a volume that grows.
Result<void> check_disk_default(std::string_view text) {
  if (text == "off" || disk_default_of(text)) return {};
  return fail(Errc::kInvalidArgument, "expected 'off', or a percentage from 1% to 95%");
}

Result<void> check_disk_min(std::string_view text) {
  if (text != "auto") TRY(parse_size(text));
  return {};
}

constexpr std::chrono::days kUndoWindowMax{365};
constexpr std::string_view kUndoWindowDefault = "24h";

Result<void> check_undo_window(std::string_view text) {
  TRY_ASSIGN(window, parse_retention_period(text));
  if (window <= kUndoWindowMax) return {};
  return fail(Errc::kInvalidArgument, "the window is at most 365d");
}

constexpr std::array kClusterSettings = {
    ClusterSetting{.name = kDiskDefaultSetting,
                   .default_value = "off",
                   .meaning = "nodes without limits.disk evict logs above this share of their disk",
                   .check = check_disk_default},
    ClusterSetting{.name = kDiskMinSetting,
                   .default_value = "auto",
                   .meaning = "confirms that a low limits.disk may evict records",
                   .check = check_disk_min},
    ClusterSetting{.name = kUndoWindowSetting,
                   .default_value = kUndoWindowDefault,
                   .meaning = "how long a deletion can be undone",
                   .check = check_undo_window},
};

}  // namespace

std::span<const ClusterSetting> cluster_settings() { return kClusterSettings; }

Result<const ClusterSetting*> find_cluster_setting(std::string_view name) {
  const auto* const found = std::ranges::find(kClusterSettings, name, &ClusterSetting::name);
  if (found != kClusterSettings.end()) return found;
  const auto names = std::views::transform(kClusterSettings, &ClusterSetting::name);
  return fail(Errc::kInvalidArgument,
              fmt::format("unknown setting; the cluster has {}, and 'logd --help' lists those of "
                          "a node",
                          fmt::join(names, ", ")));
}

std::optional<std::uint32_t> disk_default_of(std::string_view value) {
  constexpr std::uint32_t kPercentMax = 95;
  if (!value.ends_with('%')) return std::nullopt;
  const auto percent = parse_integer<std::uint32_t>(value.substr(0, value.size() - 1));
  return percent > 0U && percent <= kPercentMax ? percent : std::nullopt;
}

std::optional<std::uint64_t> disk_min_of(std::string_view value) {
  const Result<std::uint64_t> bytes = parse_size(value);
  return bytes ? std::optional(*bytes) : std::nullopt;
}

std::chrono::milliseconds undo_window_of(std::string_view value) {
  // Version 1.1 also stored values such as "30m".
  const auto window = parse_period(value);
  return window && *window <= kUndoWindowMax ? *window : parse_period(kUndoWindowDefault).value();
}

std::string setting_text(std::string_view name, std::string_view value) {
  if (name != kUndoWindowSetting || check_minutes_or_months(value)) return std::string(value);
  return exact_retention_period(undo_window_of(value));
}

}  // namespace lignum
