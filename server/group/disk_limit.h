#pragma once

// The disk limit of a node (the setting limits.disk), and the choice of the records that are
// evicted, that is, deleted to stay within it (docs/design/0016-disk-space.md).
//
// Only the logs of the node's data groups count toward the limit, so the files of other programs
// never cause an eviction. A group's horizon is the append time up to which its records are to be
// evicted. The cleaner frees the disk space of deleted records some time after their deletion. Only
// live bytes (storage::SpaceAccounts) cause an eviction (invariant E5). If compression falls
// behind, appends are paced instead.
//
// The overhead is the part of the live bytes that eviction cannot free and that is no user's
// history: the segments for new records, and the internal streams. It counts toward the limit only
// as far as the file system has no room for it above the limit.
//
// An eviction deletes records from all replicas, so one node with "80MB" for "80%" could empty the
// cluster. A node whose limit is far below the one that the cluster has accepted only offloads.

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "storage/io/disk_reserve.h"
#include "storage/log/log_accounting.h"
#include "storage/log/space_ledger.h"

namespace lignum::server {

// The ways to free space, in the order in which a node tries them.
enum class Remedy : std::uint8_t { kOffload, kDeletedStreams, kEviction };

// Adds up the disk usage of a node's data groups, and computes their horizons.
//
// Owned by GroupHost; thread-safe. Each group's Evictor (server/group/data/retention/evictor.h)
// reports its usage and, above the limit, its forecast. The horizons are a function of the latest
// forecasts, in which deleted records count as freed already. So a horizon does not advance because
// the cleaner is slow, and nothing has to be remembered across restarts or leader changes.
class DiskLimit {
 public:
  // Eviction aims at this many percent below the limit, so that it happens in rounds.
  static constexpr std::uint64_t kSlackPercent = 2;
  // Segments shrink with the limit, but not below this size.
  static constexpr std::uint64_t kSegmentBytesMin = storage::SpaceOptions::kSmallSegmentBytes;
  // The smallest useful limit for each group. Two segments are for new records.
  static constexpr std::uint64_t kBytesPerGroupMin = 4 * kSegmentBytesMin;
  // The steps of a group that has not reported for this long are ignored.
  static constexpr Duration kSilent = 10 * kSecond;
  // A warning is logged once it has lasted for kWarningDelay, and at most once per interval.
  static constexpr Duration kWarningDelay = 5 * kSecond;
  static constexpr Duration kWarningInterval = 10 * kMinute;
  // An excess that background work will remove is normal, and is reported only after this time.
  static constexpr Duration kExcessDelay = kMinute;

  // Returns the highest limit that leaves a node room to work on a file system of this size.
  [[nodiscard]] static std::uint64_t highest_for(std::uint64_t capacity);

  // True if `limit` is more than a tenth below `bytes`.
  [[nodiscard]] static bool is_far_below(std::uint64_t limit, std::uint64_t bytes) {
    return limit < bytes - bytes / 10;
  }

  struct Size {
    std::uint64_t limit = 0;
    // The size of the file system; 0 if it is unknown.
    std::uint64_t capacity = 0;
    // What the node keeps free on it. Only tests change these.
    storage::SpaceOptions space{};
    std::uint64_t reserve_bytes = storage::kDiskReserveBytes;
  };
  // Sets or changes the limit, which must not be 0. Without a call, the node has none.
  void set(const Size& size) EXCLUDES(mutex_);
  // The limit of a node whose limit was turned off. Its groups keep reporting, which ends any
  // pacing of appends, and keeps their usage current for the next real limit.
  static constexpr std::uint64_t kUnlimited = std::uint64_t{1} << 56;
  [[nodiscard]] bool is_limited() const EXCLUDES(mutex_) {
    return is_set_ && limit() != kUnlimited;
  }
  [[nodiscard]] bool is_set() const { return is_set_; }
  // Sets the limit that the cluster has accepted, for the following forecasts. 0 accepts any.
  void set_accepted(std::uint64_t bytes) { accepted_ = bytes; }
  [[nodiscard]] std::uint64_t limit() const EXCLUDES(mutex_);
  // The ledger of the node's logs, which they use with or without a limit.
  [[nodiscard]] const std::shared_ptr<storage::SpaceLedger>& ledger() const { return ledger_; }

  struct Usage {
    std::uint64_t bytes = 0;
    // See the methods of storage::LogAccounting with these names.
    std::uint64_t overhead_bytes = 0;
    std::uint64_t compressible_bytes = 0;
    // True if the log cannot get its next segment for lack of space.
    bool disk_full = false;
    // Why background work on the log has recently failed; empty if it has not.
    std::string job_error{};
  };
  // Records the usage of a group. Returns the policy for its log; `groups` is the number of data
  // groups on the node.
  [[nodiscard]] storage::DiskLimitPolicy report_usage(GroupId group, const Usage& usage,
                                                      std::size_t groups, MonotonicTime now)
      EXCLUDES(mutex_);
  // Records the forecast of a group that has reported its usage. It is discarded when the group
  // next reports while the node is within its limit. `remedy` is what its steps count on. Only the
  // groups with the earliest remedy get a horizon().
  void report_forecast(GroupId group, storage::SpaceForecast forecast, MonotonicTime now,
                       Remedy remedy = Remedy::kEviction) EXCLUDES(mutex_);
  // Takes the place of the forecast for a replica that may not know of all deletions yet. Its log
  // causes no eviction, but it causes a warning if this lasts.
  void report_lag(GroupId group, MonotonicTime now) EXCLUDES(mutex_);
  // The node has deleted its replica of the group.
  void forget(GroupId group) EXCLUDES(mutex_);
  // Returns nullopt if the group need not free anything in this way. At most one remedy has a
  // horizon.
  [[nodiscard]] std::optional<WallTime> horizon(GroupId group,
                                                Remedy remedy = Remedy::kEviction) const
      EXCLUDES(mutex_);

  struct Status {
    std::uint64_t limit = 0;
    // The bytes that count toward the limit.
    std::uint64_t used = 0;
    // Why eviction cannot bring the node below the limit. Empty if it can.
    std::string warning;
  };
  [[nodiscard]] Status status() const EXCLUDES(mutex_);
  // Logs whatever is due: the warning or its end, the evidence for an eviction, and pacing.
  void log_changes(Env& env) EXCLUDES(mutex_);

 private:
  struct Report {
    Usage usage{};
    MonotonicTime at{};
    std::optional<storage::SpaceForecast> forecast{};
    // The overhead at the time of the forecast.
    std::uint64_t forecast_overhead = 0;
    // True if the forecast is empty because of report_lag().
    bool lagging = false;
    Remedy remedy = Remedy::kEviction;
  };
  // What the forecasts call for.
  struct Plan {
    std::map<GroupId, WallTime> horizons;
    Remedy remedy = Remedy::kEviction;
    // True if the node stays above its limit even after the eviction of all that is evictable.
    bool blocked = false;
    // If the node is blocked because its limit is not accepted, the accepted one. Otherwise 0.
    std::uint64_t accepted = 0;
    std::uint64_t protected_bytes = 0;
    std::uint64_t young_bytes = 0;
    storage::SpaceAccounts accounts{};
    // The size of the lagging logs, which are in none of the accounts.
    std::uint64_t lagging_bytes = 0;
    // The temporary and unmeasured bytes for which the file system has no room above the limit.
    std::uint64_t unfitting_bytes = 0;
    // Since when the disk has been full without a job that is about to free space.
    std::optional<MonotonicTime> full_since{};
    // True once that has lasted kWarningDelay.
    bool stuck = false;
  };

  // Returns how much of `overhead` does not count toward the limit.
  [[nodiscard]] std::uint64_t exempt_part(std::uint64_t overhead) const REQUIRES(mutex_);
  void add_up_reports() REQUIRES(mutex_);
  [[nodiscard]] Remedy earliest_remedy(MonotonicTime now) const REQUIRES(mutex_);
  // Returns an empty plan until every group that is not silent has a forecast.
  [[nodiscard]] Plan make_plan(MonotonicTime now) const REQUIRES(mutex_);
  // Returns the size up to which the backlog is no reason to pace appends.
  [[nodiscard]] std::uint64_t compression_allowance() const REQUIRES(mutex_);
  [[nodiscard]] std::string warning() const REQUIRES(mutex_);
  [[nodiscard]] std::string describe_excess() const REQUIRES(mutex_);
  [[nodiscard]] std::string describe_eviction() const REQUIRES(mutex_);
  void update_pacing(MonotonicTime now) REQUIRES(mutex_);
  // Returns the next line that is due, if any.
  [[nodiscard]] std::optional<std::pair<Severity, std::string>> take_log_line(MonotonicTime now)
      EXCLUDES(mutex_);

  const std::shared_ptr<storage::SpaceLedger> ledger_ = std::make_shared<storage::SpaceLedger>();
  std::atomic<bool> is_set_ = false;
  std::atomic<std::uint64_t> accepted_ = 0;
  mutable Mutex mutex_;
  Size size_ GUARDED_BY(mutex_);
  std::map<GroupId, Report> reports_ GUARDED_BY(mutex_);
  // The sum of the reports: the bytes that count toward the limit, and those that do not.
  std::uint64_t used_ GUARDED_BY(mutex_) = 0;
  std::uint64_t exempt_ GUARDED_BY(mutex_) = 0;
  // True if other files have been found to take the room above the limit. Using that room again
  // would fill the disk after each eviction, so this lasts until the limit changes.
  bool room_taken_ GUARDED_BY(mutex_) = false;
  Plan plan_ GUARDED_BY(mutex_);
  // The backlog for which appends are paced; 0 if they are not.
  std::uint64_t paced_backlog_ GUARDED_BY(mutex_) = 0;
  // When each remedy and pacing may be logged next.
  std::map<Remedy, MonotonicTime> next_remedy_line_ GUARDED_BY(mutex_);
  MonotonicTime next_pacing_line_ GUARDED_BY(mutex_);
  // Since when the bytes that are not live have exceeded the allowance, and whether that has lasted
  // kExcessDelay.
  std::optional<MonotonicTime> excess_since_ GUARDED_BY(mutex_);
  bool excess_overdue_ GUARDED_BY(mutex_) = false;
  // Since when there is a warning, when the warning may be logged next, and whether its end has
  // yet to be logged.
  std::optional<MonotonicTime> blocked_since_ GUARDED_BY(mutex_);
  MonotonicTime next_warning_ GUARDED_BY(mutex_);
  bool warned_ GUARDED_BY(mutex_) = false;
};

}  // namespace lignum::server
