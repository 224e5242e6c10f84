#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "jepsen/check/history.h"
#include "raft/base/types.h"

namespace lignum::jepsen {

// The rules that a shard must follow (docs/testing.md explains them).
enum class Rule : std::uint8_t {
  kHistory,      // the history contradicts itself: the harness is wrong, not the log
  kAgreement,    // the replicas' final logs differ, in a record or in their end
  kHole,         // a replica's final log skips offsets
  kPhantom,      // the log has a record that nobody appended
  kDuplicate,    // a record is in the log twice
  kAborted,      // a record whose append was refused is in the log
  kLost,         // an acknowledged record is not in the log
  kOffset,       // an acknowledged record has another offset than its reply said
  kAtomic,       // a batch is in the log, or was seen, in part
  kConditional,  // a conditional append wrote to another offset, or was refused wrongly
  kRead,         // a reader got other records than the log has
  kOrder,        // no order of the operations fits both the log and the clients' times
  kSession,      // the appends of a producer have another order than it sent them
  kTail,         // a tail skipped, repeated or stepped back
  kShrunk,       // a reported committed end is beyond the log, or a replica's own went back
  kTrim,         // more was trimmed than retention allowed, or what was trimmed came back
  kChain,        // two chain values for the same prefix: two parties have different bytes
  kMissed,       // a reader missed a record that it asked for, or got one that it did not ask for
  kTime,         // two append times for a record, a time that goes back, or a wrong search by time
};
inline constexpr std::size_t kRules = 19;

// Stable lower-case name, such as "lost".
[[nodiscard]] std::string_view rule_name(Rule rule);

// A broken rule: which one, where, and by which operations.
struct Violation {
  Rule rule = Rule::kHistory;
  ShardKey shard;
  // The offset, if the rule is about one place.
  std::optional<Offset> offset{};
  // One sentence for the reader, which names the operations.
  std::string sentence;
  // "lost: shard 1/0 at 41: append of 3.7 [100, 180] was acknowledged at 41, where the log ...".
  [[nodiscard]] std::string describe() const;
};

// The violations that a check found in one shard, or in a whole run after merge().
//
// Plain values without threads or IO. A faulty run often breaks one rule ten thousand times, so
// only the first violations of each rule are kept with details; the others are counted.
class Violations {
 public:
  // How many violations of each rule are kept with details.
  static constexpr std::size_t kKeptMax = 20;

  Violations() = default;
  explicit Violations(ShardKey shard) : shard_(shard) {}

  // `sentence` is a function that returns the text. It is called only if the violation is kept.
  template <class Sentence>
  void add(Rule rule, std::optional<Offset> offset, const Sentence& sentence) {
    if (counts_.at(std::to_underlying(rule))++ < kKeptMax) {
      kept_.push_back({.rule = rule, .shard = shard_, .offset = offset, .sentence = sentence()});
    }
  }
  // Adds the counts of `other`, and its violations while there is room.
  void merge(const Violations& other);

  [[nodiscard]] bool empty() const { return total() == 0; }
  [[nodiscard]] std::uint64_t total() const;
  [[nodiscard]] std::uint64_t count(Rule rule) const {
    return counts_.at(std::to_underlying(rule));
  }
  // In the order of add().
  [[nodiscard]] const std::vector<Violation>& kept() const { return kept_; }

 private:
  ShardKey shard_{};
  std::array<std::uint64_t, kRules> counts_{};
  std::vector<Violation> kept_;
};

// "3.7": client and sequence; "an unreadable record" and "an unknown record" for the others.
[[nodiscard]] std::string describe(Value value);
// "the append of 3.7 and 1 more [100, 180]".
[[nodiscard]] std::string describe(const Append& append);
// "the read of client 9 [190, 220] that saw the end 41", or "... of records 38 to 41".
[[nodiscard]] std::string describe(const ShardHistory::ReadRecords& read);
// "tail 5 (at 230)".
[[nodiscard]] std::string describe(const Tail& tail);
// "the read of client 9 [190, 220]".
[[nodiscard]] std::string describe(const Trimmed& read);
// "replica 2 (at 230) said the end 41".
[[nodiscard]] std::string describe(const Watermark& watermark);
// "41".
[[nodiscard]] std::string describe(Offset offset);

// The value in a reconstructed log for a record that nobody saw.
inline constexpr Value kUnknownValue(kHistoryClientsMax - 1, Value::kSequenceMax - 1);

}  // namespace lignum::jepsen
