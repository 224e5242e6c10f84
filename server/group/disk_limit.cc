#include "server/group/disk_limit.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <ranges>
#include <span>
#include <string>
#include <utility>

#include "raft/base/check.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "storage/log/log_accounting.h"
#include "storage/log/space_ledger.h"
#include "storage/text/units.h"

namespace lignum::server {

namespace {

// Returns the usage at which the logs refuse appends if they have the file system to themselves.
std::uint64_t usable_disk_bytes(const DiskLimit::Size& size) {
  const std::uint64_t kept_free =
      size.reserve_bytes + size.space.free_bytes_min + size.space.work_space(size.capacity);
  return size.capacity - std::min(size.capacity, kept_free);
}

std::uint64_t highest_limit(const DiskLimit::Size& size) {
  // Appends continue during an eviction.
  constexpr std::uint64_t kHeadroomMax = std::uint64_t{256} << 20;
  const std::uint64_t usable = usable_disk_bytes(size);
  return usable - std::min(usable / 8, kHeadroomMax);
}

// Returns how many temporary bytes the file system can hold besides logs that are at the limit.
std::uint64_t room_above_limit(const DiskLimit::Size& size) {
  return size.capacity == 0 ? UINT64_MAX : std::max(highest_limit(size), size.limit) - size.limit;
}

using Steps = std::span<const storage::SpaceForecast::Step>;

// Sets the horizons at which the oldest steps free at least `needed` bytes, or all that they can.
// Returns the bytes. `from_every_group` adds the first step of the other groups, without counting
// it.
std::uint64_t take_oldest_steps(const std::map<GroupId, Steps>& groups, std::uint64_t needed,
                                bool from_every_group, std::map<GroupId, WallTime>& horizons) {
  // The steps of each group that are not taken yet, by the horizon of the first. A node can have
  // 600,000 steps, and usually needs the oldest few percent, so they are merged and not sorted.
  std::map<std::pair<WallTime, GroupId>, Steps> queue;
  const auto enqueue = [&queue](GroupId group, Steps rest) {
    if (!rest.empty()) queue.emplace(std::pair(rest.front().horizon, group), rest);
  };
  for (const auto& [group, steps] : groups) enqueue(group, steps);
  std::uint64_t freed = 0;
  while (!queue.empty() && freed < needed) {
    const auto oldest = queue.extract(queue.begin());
    const auto [horizon, group] = oldest.key();
    freed += oldest.mapped().front().bytes;
    horizons[group] = horizon;
    enqueue(group, oldest.mapped().subspan(1));
  }
  if (from_every_group) {
    for (const auto& [horizon, group] : std::views::keys(queue))
      horizons.try_emplace(group, horizon);
  }
  return freed;
}

}  // namespace

std::uint64_t DiskLimit::highest_for(std::uint64_t capacity) {
  return highest_limit({.capacity = capacity});
}

void DiskLimit::set(const Size& size) {
  CHECK(size.limit > 0);
  const MutexLock lock(mutex_);
  if (size.limit != size_.limit) {
    plan_ = {};
    room_taken_ = false;
  }
  size_ = size;
  is_set_ = true;
}

std::uint64_t DiskLimit::limit() const {
  const MutexLock lock(mutex_);
  return size_.limit;
}

storage::DiskLimitPolicy DiskLimit::report_usage(GroupId group, const Usage& usage,
                                                 std::size_t groups, MonotonicTime now) {
  const MutexLock lock(mutex_);
  Report& report = reports_[group];
  report.usage = usage;
  report.at = now;
  add_up_reports();
  const bool above = used_ > size_.limit;
  if (!above) {
    report.forecast.reset();
    plan_ = {};
  }
  update_pacing(now);
  const std::uint64_t share =
      std::max<std::uint64_t>(size_.limit / std::max<std::size_t>(groups, 1), 1);
  return {.segment_bytes_max = size_.space.segment_bytes(share), .above_limit = above};
}

std::uint64_t DiskLimit::exempt_part(std::uint64_t overhead) const {
  // Unlike a temporary file, the overhead stays, so the room for it must be known to exist.
  return size_.capacity == 0 || room_taken_ ? 0 : std::min(overhead, room_above_limit(size_));
}

void DiskLimit::add_up_reports() {
  std::uint64_t bytes = 0;
  std::uint64_t overhead = 0;
  bool full = false;
  for (const auto& [group, report] : reports_) {
    bytes += report.usage.bytes;
    overhead += report.usage.overhead_bytes;
    full = full || report.usage.disk_full;
  }
  // Groups report forecasts only above the limit, and make_plan() needs them to judge a full disk.
  exempt_ = full ? 0 : exempt_part(overhead);
  used_ = bytes - exempt_;
}

void DiskLimit::update_pacing(MonotonicTime now) {
  std::uint64_t backlog = 0;
  if (used_ > size_.limit) {
    for (const auto& [group, report] : reports_) {
      // A silent group is halted, so appends would wait for its backlog forever.
      if (now <= report.at + kSilent) backlog += report.usage.compressible_bytes;
    }
  }
  const std::uint64_t allowance = compression_allowance();
  if (backlog > allowance) {
    if (std::exchange(paced_backlog_, backlog) == 0) ledger_->set_credit(0);
    return;
  }
  paced_backlog_ = 0;
  // A follower that catches up could otherwise fill the disk between two reports.
  ledger_->set_credit(size_.limit - std::min(size_.limit, used_) + allowance - backlog +
                      size_.space.segment_bytes(size_.limit));
}

void DiskLimit::report_forecast(GroupId group, storage::SpaceForecast forecast, MonotonicTime now,
                                Remedy remedy) {
  const MutexLock lock(mutex_);
  Report& report = reports_.at(group);
  report.forecast_overhead = std::min(report.usage.overhead_bytes, forecast.accounts.live);
  report.forecast = std::move(forecast);
  report.lagging = false;
  report.remedy = remedy;
  plan_ = make_plan(now);
  // If the logs themselves have filled the disk, the room returns when they shrink.
  if (plan_.stuck && used_ < highest_limit(size_)) room_taken_ = true;
}

void DiskLimit::report_lag(GroupId group, MonotonicTime now) {
  const MutexLock lock(mutex_);
  Report& report = reports_.at(group);
  report.forecast_overhead = 0;
  report.forecast.emplace();
  report.lagging = true;
  report.remedy = Remedy::kEviction;
  plan_ = make_plan(now);
}

void DiskLimit::forget(GroupId group) {
  const MutexLock lock(mutex_);
  if (reports_.erase(group) == 0) return;
  add_up_reports();
  plan_ = {};
}

std::optional<WallTime> DiskLimit::horizon(GroupId group, Remedy remedy) const {
  const MutexLock lock(mutex_);
  const auto found = plan_.horizons.find(group);
  if (found == plan_.horizons.end() || plan_.remedy != remedy) return std::nullopt;
  return found->second;
}

// Pacing must begin before the backlog has filled the disk.
std::uint64_t DiskLimit::compression_allowance() const {
  if (size_.capacity == 0) return size_.limit / 8;
  const std::uint64_t usable = usable_disk_bytes(size_);
  return std::min(size_.limit / 8, (usable - std::min(usable, size_.limit + exempt_)) / 2);
}

Remedy DiskLimit::earliest_remedy(MonotonicTime now) const {
  Remedy earliest = Remedy::kEviction;
  for (const Report& report : std::views::values(reports_)) {
    if (now <= report.at + kSilent) earliest = std::min(earliest, report.remedy);
  }
  return earliest;
}

DiskLimit::Plan DiskLimit::make_plan(MonotonicTime now) const {
  Plan plan;
  plan.remedy = earliest_remedy(now);
  bool full = false;
  std::uint64_t about_to_be_freed = ledger_->reserved_bytes();
  std::uint64_t unmeasured = 0;
  std::uint64_t overhead = 0;
  std::map<GroupId, Steps> steps;
  for (const auto& [group, report] : reports_) {
    const bool silent = report.at + kSilent < now;
    if (!report.forecast) {
      if (!silent) return {};
      // Its live bytes were never measured, and a guess must not delete records.
      continue;
    }
    const storage::SpaceForecast& forecast = *report.forecast;
    plan.accounts += forecast.accounts;
    if (report.lagging) plan.lagging_bytes += report.usage.bytes;
    unmeasured += forecast.unmeasured_bytes;
    overhead += report.forecast_overhead;
    plan.protected_bytes += forecast.protected_bytes;
    plan.young_bytes += forecast.young_bytes;
    if (silent) continue;
    full |= report.usage.disk_full;
    about_to_be_freed += report.usage.compressible_bytes + forecast.accounts.reclaimable;
    if (report.remedy == plan.remedy) steps[group] = forecast.steps;
  }
  // Bytes that may soon be gone count only as far as the file system cannot hold them. If they
  // never counted, a compaction could fail forever, or a long cleaning could let the disk fill up.
  plan.accounts.live -= unmeasured;
  plan.accounts.reclaimable += unmeasured;
  const std::uint64_t temporary = plan.accounts.temporary + unmeasured;
  // Other files may have taken the room above the limit. A log learns of freed space only when it
  // retries, so the disk must stay full for a while.
  if (full && about_to_be_freed == 0) plan.full_since = plan_.full_since.value_or(now);
  plan.stuck = plan.full_since && now >= *plan.full_since + kWarningDelay;
  std::uint64_t exempt = 0;
  std::uint64_t room = 0;
  if (!plan.stuck) {
    exempt = exempt_part(std::min(overhead, plan.accounts.live));
    room = room_above_limit(size_) - exempt;
  }
  plan.unfitting_bytes = temporary - std::min(temporary, room);
  std::uint64_t expected = plan.accounts.live + plan.unfitting_bytes - exempt;
  if (expected <= size_.limit) return plan;
  if (plan.remedy != Remedy::kOffload && is_far_below(size_.limit, accepted_)) {
    plan.blocked = true;
    plan.accepted = accepted_;
    return plan;
  }
  const std::uint64_t target = size_.limit - size_.limit / 100 * kSlackPercent;
  // If the store is down, the groups must find that out together, and not one after another.
  const std::uint64_t freed =
      take_oldest_steps(steps, expected - target,
                        /*from_every_group=*/plan.remedy == Remedy::kOffload, plan.horizons);
  expected -= std::min(expected, freed);
  plan.blocked = expected > size_.limit && plan.remedy == Remedy::kEviction;
  return plan;
}

std::string DiskLimit::describe_excess() const {
  const storage::SpaceAccounts& accounts = plan_.accounts;
  const std::uint64_t largest =
      std::max({accounts.backlog, accounts.reclaimable, accounts.temporary, plan_.lagging_bytes});
  const char* what = "are the copy of a running compaction";
  if (largest == accounts.reclaimable) what = "of deleted records are not freed yet";
  if (largest == accounts.backlog) what = "are not compressed yet";
  if (largest == plan_.lagging_bytes) what = "are in replicas that lag behind their leaders";
  std::string advice = "Write more slowly, or give the node more CPU time or disk space";
  for (const auto& [group, report] : reports_) {
    if (!report.usage.job_error.empty()) advice = "The last error was: " + report.usage.job_error;
  }
  return fmt::format(
      "the logs take {}, above the limit of {} (limits.disk), because {} {}, and nothing is "
      "evicted for those. {}",
      human_bytes(used_), human_bytes(size_.limit), human_bytes(largest), what, advice);
}

std::string DiskLimit::describe_eviction() const {
  std::string copy;
  if (plan_.unfitting_bytes > 0)
    copy = fmt::format(" and needs {} more for compactions and rewrites",
                       human_bytes(plan_.unfitting_bytes));
  constexpr std::array kRequests = {"an early offload", "the eviction of deleted streams",
                                    "an eviction"};
  return fmt::format("requesting {}: this node has {} of live data{}, above limits.disk ({})",
                     kRequests.at(std::to_underlying(plan_.remedy)),
                     human_bytes(plan_.accounts.live), copy, human_bytes(size_.limit));
}

std::string DiskLimit::warning() const {
  if (!plan_.blocked) return excess_overdue_ ? describe_excess() : "";
  if (plan_.accepted != 0) {
    return fmt::format(
        "the logs take {}, but nothing is evicted, because this node's limits.disk ({}) is far "
        "below the {} that the cluster has had so far. Correct it, or confirm that all replicas "
        "should lose their oldest records: logctl settings set limits.disk_min {}MiB",
        human_bytes(used_), human_bytes(size_.limit), human_bytes(plan_.accepted),
        size_.limit >> 20U);
  }
  return fmt::format(
      "the logs take {}, above the limit of {} (limits.disk), and nothing more can be evicted: {} "
      "are in streams with --evict never, and {} are below their minimum age or cannot be "
      "offloaded "
      "yet. Appends continue until the disk is full; allow more with 'logctl streams set STREAM "
      "--evict after:DURATION', or extend the disk. Tiered streams need a recent backup "
      "and a working store instead, and a deleted stream that is tiered or compacted needs 'logctl "
      "streams rm NAME~ID --now'",
      human_bytes(used_), human_bytes(size_.limit), human_bytes(plan_.protected_bytes),
      human_bytes(plan_.young_bytes));
}

DiskLimit::Status DiskLimit::status() const {
  const MutexLock lock(mutex_);
  return {.limit = size_.limit, .used = used_, .warning = warning()};
}

std::optional<std::pair<Severity, std::string>> DiskLimit::take_log_line(MonotonicTime now) {
  const MutexLock lock(mutex_);
  const auto is_due = [now](MonotonicTime& next) {
    if (now < next) return false;
    next = now + kWarningInterval;
    return true;
  };
  if (!plan_.horizons.empty() && is_due(next_remedy_line_[plan_.remedy]))
    return std::pair(Severity::kInfo, describe_eviction());
  if (paced_backlog_ > 0 && is_due(next_pacing_line_)) {
    return std::pair(Severity::kInfo,
                     fmt::format("slowing appends: the logs are above limits.disk ({}), and {} are "
                                 "waiting for compression",
                                 human_bytes(size_.limit), human_bytes(paced_backlog_)));
  }
  const bool has_excess =
      plan_.accounts.total() - plan_.accounts.live + plan_.lagging_bytes > compression_allowance();
  excess_since_ = has_excess ? std::optional(excess_since_.value_or(now)) : std::nullopt;
  excess_overdue_ = excess_since_ && now >= *excess_since_ + kExcessDelay;
  if (!plan_.blocked && !excess_overdue_) {
    blocked_since_.reset();
    if (used_ > size_.limit || !std::exchange(warned_, false)) return std::nullopt;
    return std::pair(Severity::kInfo, "the logs are within limits.disk again");
  }
  const MonotonicTime since = blocked_since_.value_or(now);
  blocked_since_ = since;
  if (now < since + kWarningDelay || !is_due(next_warning_)) return std::nullopt;
  warned_ = true;
  return std::pair(Severity::kWarn, warning());
}

void DiskLimit::log_changes(Env& env) {
  while (auto line = take_log_line(env.now().monotonic))
    env.report(line->first, std::move(line->second));
}

}  // namespace lignum::server
