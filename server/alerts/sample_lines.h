#pragma once

// The log lines that a notification shows (docs/alerts.md, --samples).
//
// They exist only in the leader's memory. In __alerts they would outlive the retention and the
// erasure of their records by 90 days.

#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/proto/alert_log.pb.h"
#include "net/proto/rules.pb.h"
#include "net/wire/resource_budget.h"
#include "raft/base/time.h"
#include "server/alerts/rule_plan.h"
#include "server/alerts/scan.h"

namespace lignum::server::alerts {

inline constexpr std::uint32_t kSampleLinesMax = 10;
inline constexpr std::size_t kSampleLineBytesMax = 512;
// A notification has lines for this many series.
inline constexpr std::size_t kSampledSeriesMax = 5;
inline constexpr Duration kSampleWaitMax = 2 * kSecond;
inline constexpr Duration kKeepSamplesFor = 5 * kMinute;
// The error of a read that has timed out. The next repetition reads such lines again.
inline constexpr std::string_view kSamplesAreLate = "they were not read in time";

// By the firing_us and the labels of a series: its lines, oldest first and separated by newlines,
// or the reason in parentheses why they could not be read.
using SampleLines = std::map<std::pair<std::int64_t, Labels>, std::string>;

// Both the request to read lines and its result.
struct SampleRead {
  std::uint64_t id = 0;
  schema::AlertRule rule;
  SampleLines lines;
  // Covers `lines`.
  net::Grant memory = {};
};

// Fills in `read.lines`. Blocks.
void read_sample_lines(SampleRead& read, OwnerAccess& owner);

// Decides which lines to read, and keeps them for repetitions and other receivers. Used by
// one thread.
class SampleCache {
 public:
  struct Times {
    // Since when the request to the receiver has been due.
    MonotonicTime due_since;
    // Lines that were requested earlier must not be sent.
    MonotonicTime fresh_since;
  };
  // Requests the lines of a notification in the outbox of `state`, or if that is null, of the
  // newest alerts. Returns true if it should wait for them.
  [[nodiscard]] bool must_wait(const schema::AlertRuleState& state,
                               const schema::AlertNotification* notification, const Times& times,
                               MonotonicTime now);
  // Returns what is known for `rule`, which is the version in a notification of `state`.
  [[nodiscard]] SampleLines lines_of(const schema::AlertRuleState& state,
                                     const schema::AlertRule& rule,
                                     MonotonicTime fresh_since) const;

  struct Work {
    // Each must be passed to on_result(), even if it could not be performed.
    std::vector<SampleRead> reads;
    // When the first notification stops waiting.
    std::optional<MonotonicTime> wake_at;
  };
  // Returns what must_wait() has requested since the last call.
  [[nodiscard]] Work take_work() { return std::exchange(work_, {}); }
  void on_result(SampleRead read);
  void expire(MonotonicTime now);
  // Also discards the results of the reads in progress.
  void clear() { entries_.clear(); }

 private:
  struct Entry {
    std::uint64_t id = 0;
    // Another version of the rule may have another query or owner.
    std::int64_t changed_us = 0;
    MonotonicTime requested_at{};
    SampleLines lines = {};
    net::Grant memory = {};
    bool is_done = false;

    [[nodiscard]] bool serves(const schema::AlertRule& rule, MonotonicTime fresh_since) const {
      return changed_us == rule.changed_us() && requested_at >= fresh_since;
    }
  };

  // By rule, oldest first. Only the newest one may be in progress.
  std::map<std::string, std::deque<Entry>> entries_;
  std::uint64_t reads_ = 0;
  Work work_;
};

}  // namespace lignum::server::alerts
