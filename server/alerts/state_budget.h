#pragma once

// Accounts for what the states of each owner's rules take of the leader's memory, and of the writes
// to __alerts (docs/design/0041-alerts.md). It only counts; the evaluator enforces the limits.

#include <cstddef>
#include <cstdint>
#include <map>
#include <string>

#include "net/proto/alert_log.pb.h"
#include "net/wire/resource_budget.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "server/access/rate_limits.h"

namespace lignum::server::alerts {

// Used by one thread.
class StateBudget {
 public:
  // __alerts retains 1 GiB, and the distance to the last checkpoint is up to six times its size.
  static constexpr std::size_t kBytesMax = std::size_t{128} << 20;
  // The bounds of an owner's rate, in bytes per second. The upper one lets 250 full metrics count
  // once a minute, and with the lower one, the largest entry takes 16 s.
  static constexpr std::uint64_t kWriteRateMin = std::uint64_t{64} << 10;
  static constexpr std::uint64_t kWriteRateMax = std::uint64_t{512} << 10;

  struct Options {
    // For the states of all owners. kBytesMax applies too.
    std::size_t bytes_max = kBytesMax;
    // Returns an empty grant in the account of an owner.
    CopyableFunction<net::Grant(const std::string& owner)> memory_of = [](const std::string&) {
      return net::Grant();
    };
    // Returns the --write-rate of an owner, or 0 if it has none.
    CopyableFunction<std::uint64_t(const std::string& owner)> write_rate = [](const std::string&) {
      return std::uint64_t{0};
    };
  };

  explicit StateBudget(Options options);

  // Each state that was added must be removed unchanged.
  void add(const schema::AlertRuleState& state);
  void remove(const schema::AlertRuleState& state);
  // True if the states of `owner` take more than remains free, which is the rule of net::Budget.
  [[nodiscard]] bool is_full(const std::string& owner) const;
  // True if the recent events of `owner` may grow. The same rule divides a part of the limit.
  [[nodiscard]] bool has_space_for_events(const std::string& owner) const;

  void charge_write(const std::string& owner, std::size_t bytes, MonotonicTime now);
  // Returns the time until `owner` is within its rate again.
  [[nodiscard]] Duration write_debt(const std::string& owner, MonotonicTime now) const;

 private:
  [[nodiscard]] std::uint64_t rate_of(const std::string& owner) const;

  const Options options_;
  // By owner. No grant is empty.
  std::map<std::string, net::Grant> held_;
  std::size_t total_ = 0;
  // The part of these two that recent events take beyond kRecentEventBytes for each rule.
  std::map<std::string, std::size_t> event_bytes_;
  std::size_t total_event_bytes_ = 0;
  // Most rules are evaluated at the full minute. Reading a bucket refills it.
  mutable RateLimits writes_{kMinute};
};

}  // namespace lignum::server::alerts
