#include "server/group/disk_limit.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "storage/io/disk_reserve.h"
#include "storage/log/frame_codec.h"
#include "storage/log/log.h"
#include "storage/log/segment_preallocator.h"
#include "storage/text/units.h"

namespace lignum::server {

namespace {

// Returns the usage at which the logs refuse appends if they have the file system to themselves.
std::uint64_t usable_disk_bytes(std::uint64_t capacity) {
  const std::uint64_t segment =
      std::clamp<std::uint64_t>(capacity / DiskLimit::kSegmentsPerGroup,
                                DiskLimit::kSegmentBytesMin, storage::kSegmentBytesMax);
  const std::uint64_t kept_free =
      storage::kDiskReserveBytes + storage::SegmentedLogOptions().free_bytes_min + 2 * segment;
  return capacity - std::min(capacity, kept_free);
}

}  // namespace

std::uint64_t DiskLimit::highest_for(std::uint64_t capacity) {
  // Appends continue during an eviction.
  constexpr std::uint64_t kHeadroomMax = std::uint64_t{256} << 20;
  const std::uint64_t usable = usable_disk_bytes(capacity);
  return usable - std::min(usable / 8, kHeadroomMax);
}

void DiskLimit::set(const Size& size) {
  CHECK(size.limit > 0);
  const MutexLock lock(mutex_);
  if (size.limit != size_.limit) plan_ = {};
  size_ = size;
  is_set_ = true;
}

storage::DiskLimitPolicy DiskLimit::report_usage(GroupId group, const Usage& usage,
                                                 std::size_t groups, MonotonicTime now) {
  constexpr std::uint64_t kMiB = std::uint64_t{1} << 20;
  const MutexLock lock(mutex_);
  Report& report = reports_[group];
  used_ = used_ - report.usage.bytes + usage.bytes;
  report.usage = usage;
  report.at = now;
  const bool above = used_ > size_.limit;
  if (!above) {
    report.forecast.reset();
    plan_ = {};
  }
  const std::uint64_t share = size_.limit / std::max<std::size_t>(groups, 1) / kSegmentsPerGroup;
  return {.segment_bytes_max = std::max(share / kMiB * kMiB, kSegmentBytesMin),
          .above_limit = above};
}

void DiskLimit::report_forecast(GroupId group, storage::SpaceForecast forecast, MonotonicTime now) {
  const MutexLock lock(mutex_);
  reports_.at(group).forecast = std::move(forecast);
  plan_ = make_plan(now);
}

void DiskLimit::forget(GroupId group) {
  const MutexLock lock(mutex_);
  const auto report = reports_.extract(group);
  if (report.empty()) return;
  used_ -= report.mapped().usage.bytes;
  plan_ = {};
}

std::optional<WallTime> DiskLimit::horizon(GroupId group) const {
  const MutexLock lock(mutex_);
  const auto found = plan_.horizons.find(group);
  return found == plan_.horizons.end() ? std::nullopt : std::optional(found->second);
}

// The warning must come before the backlog has filled the disk.
std::uint64_t DiskLimit::compression_allowance() const {
  if (size_.capacity == 0) return size_.limit / 8;
  const std::uint64_t usable = usable_disk_bytes(size_.capacity);
  return std::min(size_.limit / 8, (usable - std::min(usable, size_.limit)) / 2);
}

DiskLimit::Plan DiskLimit::make_plan(MonotonicTime now) const {
  Plan plan;
  std::uint64_t expected = 0;
  std::vector<std::pair<storage::SpaceForecast::Step, GroupId>> steps;
  for (const auto& [group, report] : reports_) {
    const bool silent = report.at + kSilent < now;
    if (!report.forecast) {
      if (!silent) return {};
      expected += report.usage.bytes - report.usage.backlog_bytes;
      continue;
    }
    const storage::SpaceForecast& forecast = *report.forecast;
    expected += forecast.disk_bytes - forecast.reclaimable_bytes - forecast.backlog_bytes;
    plan.backlog_bytes += forecast.backlog_bytes;
    plan.protected_bytes += forecast.protected_bytes;
    plan.young_bytes += forecast.young_bytes;
    if (silent) continue;
    for (const auto& step : forecast.steps) steps.emplace_back(step, group);
  }
  if (expected <= size_.limit) return plan;
  std::ranges::sort(steps, {},
                    [](const auto& each) { return std::pair(each.first.horizon, each.second); });
  const std::uint64_t target = size_.limit - size_.limit / 100 * kSlackPercent;
  for (const auto& [step, group] : steps) {
    if (expected <= target) break;
    expected -= std::min(expected, step.bytes);
    plan.horizons[group] = step.horizon;
  }
  plan.blocked = expected > size_.limit;
  return plan;
}

std::string DiskLimit::warning() const {
  if (!plan_.blocked && !backlog_overdue_) return "";
  if (!plan_.blocked) {
    return fmt::format(
        "the logs take {}, above the limit of {} (limits.disk), because {} are not compressed yet, "
        "and nothing is evicted for those. Appends continue until the disk is full; write more "
        "slowly, or give the node more CPU time or disk space",
        human_bytes(used_), human_bytes(size_.limit), human_bytes(plan_.backlog_bytes));
  }
  return fmt::format(
      "the logs take {}, above the limit of {} (limits.disk), and nothing more can be evicted: {} "
      "are in streams with --evict never, and {} are below their minimum age. Appends continue "
      "until the disk is full; allow more with 'logctl streams set STREAM --evict after:DURATION', "
      "or extend the disk",
      human_bytes(used_), human_bytes(size_.limit), human_bytes(plan_.protected_bytes),
      human_bytes(plan_.young_bytes));
}

DiskLimit::Status DiskLimit::status() const {
  const MutexLock lock(mutex_);
  return {.limit = size_.limit, .used = used_, .warning = warning()};
}

void DiskLimit::log_warning(Env& env) {
  const MonotonicTime now = env.now().monotonic;
  std::string text;
  {
    const MutexLock lock(mutex_);
    backlogged_since_ = plan_.backlog_bytes > compression_allowance()
                            ? std::optional(backlogged_since_.value_or(now))
                            : std::nullopt;
    backlog_overdue_ = backlogged_since_ && now >= *backlogged_since_ + kBacklogDelay;
    if (plan_.blocked || backlog_overdue_) {
      const MonotonicTime since = blocked_since_.value_or(now);
      blocked_since_ = since;
      if (now < std::max(since + kWarningDelay, next_warning_)) return;
      next_warning_ = now + kWarningInterval;
      warned_ = true;
      text = warning();
    } else {
      blocked_since_.reset();
      if (used_ > size_.limit || !std::exchange(warned_, false)) return;
    }
  }
  if (text.empty()) return env.report(Severity::kInfo, "the logs are within limits.disk again");
  env.report(Severity::kWarn, std::move(text));
}

}  // namespace lignum::server
