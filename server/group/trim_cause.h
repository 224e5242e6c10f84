#pragma once

// The causes for which records are trimmed (invariant E8), and a node's totals for each of them.

#include <array>
#include <atomic>
#include <cstdint>
#include <string>
#include <string_view>
#include <utility>

namespace lignum::server {

struct TrimCause {
  // kRecovery repeats an earlier trim that a recovery from a lost quorum has undone.
  enum class Kind : std::uint8_t { kAge, kSize, kDiskLimit, kRequest, kRecovery };
  // The values of the metric label `cause`, in the order of Kind.
  static constexpr std::array<std::string_view, 5> kLabels = {"age", "size", "disk_limit",
                                                              "request", "recovery"};

  Kind kind = Kind::kRequest;
  // The setting or measurement that justifies the trim: "node 2 exceeded limits.disk".
  std::string evidence{};
};

// The account of the trim requests with which one group evicts the older sections of a moved shard
// from other groups. It tells them the cause, and is believed only from an internal client.
inline constexpr std::string_view kEvictionAccount = "__eviction";

// Counts the records that the trims of this node have deleted since its start. Thread-safe.
class TrimCounters {
 public:
  void add(TrimCause::Kind kind, std::uint64_t records) {
    records_.at(std::to_underlying(kind)) += records;
  }
  [[nodiscard]] std::uint64_t records(TrimCause::Kind kind) const {
    return records_.at(std::to_underlying(kind));
  }

 private:
  std::array<std::atomic<std::uint64_t>, TrimCause::kLabels.size()> records_{};
};

}  // namespace lignum::server
