#include "jepsen/check/violation.h"

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <numeric>
#include <string>
#include <string_view>
#include <utility>

#include "jepsen/check/history.h"
#include "raft/base/types.h"

namespace lignum::jepsen {

std::string_view rule_name(Rule rule) {
  static constexpr std::array<std::string_view, kRules> kNames = {
      "history", "agreement", "hole",        "phantom", "duplicate", "aborted", "lost",
      "offset",  "atomic",    "conditional", "read",    "order",     "session", "tail",
      "shrunk",  "trim",      "chain",       "missed",  "time"};
  return kNames.at(std::to_underlying(rule));
}

std::string Violation::describe() const {
  std::string text(rule_name(rule));
  text +=
      ": shard " + std::to_string(shard.stream.value()) + "/" + std::to_string(shard.shard.value());
  if (offset) text += " at " + std::to_string(offset->value());
  return text + ": " + sentence;
}

void Violations::merge(const Violations& other) {
  std::array<std::size_t, kRules> space{};
  for (std::size_t rule = 0; rule < kRules; ++rule) {
    space.at(rule) = kKeptMax - std::min<std::size_t>(kKeptMax, counts_.at(rule));
    counts_.at(rule) += other.counts_.at(rule);
  }
  for (const Violation& violation : other.kept_) {
    std::size_t& left = space.at(std::to_underlying(violation.rule));
    if (left > 0) {
      --left;
      kept_.push_back(violation);
    }
  }
}

std::uint64_t Violations::total() const {
  return std::accumulate(counts_.begin(), counts_.end(), std::uint64_t{0});
}

namespace {

std::string span_of(Moment from, Moment to) {
  return " [" + std::to_string(from) + ", " + (to == kNever ? "never" : std::to_string(to)) + "]";
}

}  // namespace

std::string describe(Value value) {
  if (value == Value::unreadable()) return "an unreadable record";
  if (value == kUnknownValue) return "an unknown record";
  return std::to_string(value.client()) + "." + std::to_string(value.sequence());
}

std::string describe(const Append& append) {
  std::string text = append.expected ? "the conditional append of " : "the append of ";
  text += describe(append.value);
  if (append.count > 1) text += " and " + std::to_string(append.count - 1) + " more";
  if (append.expected) text += " at " + describe(*append.expected);
  return text + span_of(append.invoked, append.returned);
}

std::string describe(const ShardHistory::ReadRecords& read) {
  std::string text =
      "the read of client " + std::to_string(read.client) + span_of(read.invoked, read.returned);
  if (read.end) return text + " that saw the end " + describe(*read.end);
  return text + " of " + std::to_string(read.count) + " records from " + describe(read.from);
}

std::string describe(const Tail& tail) {
  return "tail " + std::to_string(tail.client) + " (at " + std::to_string(tail.at) + ")";
}

std::string describe(const Trimmed& read) {
  return "the read of client " + std::to_string(read.client) + span_of(read.invoked, read.returned);
}

std::string describe(const Watermark& watermark) {
  return "replica " + std::to_string(watermark.replica) + " (at " + std::to_string(watermark.at) +
         ") reported the end " + describe(watermark.end);
}

std::string describe(Offset offset) { return std::to_string(offset.value()); }

}  // namespace lignum::jepsen
