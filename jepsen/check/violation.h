#pragma once

// The invariants that the history checker (linearizability_checker.h) enforces, and how their
// violations are collected and described. A history is everything that the clients and replicas of
// a test run observed, and a final log is a replica's log at the end of the run. A tail is a reader
// that follows a shard, and a hash chain is a running hash over a shard's records.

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

// The invariants of a shard (see jepsen/check/README.md).
enum class Rule : std::uint8_t {
  kHistory,      // the history contradicts itself: the harness is wrong, not the log
  kAgreement,    // the replicas' final logs differ, in a record or in their end
  kHole,         // a replica's final log skips offsets
  kPhantom,      // the log has a record that was never appended
  kDuplicate,    // a record is in the log twice
  kAborted,      // a record whose append was refused is in the log
  kLost,         // an acknowledged record is not in the log
  kOffset,       // an acknowledged record is not at its acknowledged offset
  kAtomic,       // only part of a batch is in the log, or was seen
  kConditional,  // a conditional append wrote to another offset, or was refused wrongly
  kRead,         // a reader received records that differ from the log
  kOrder,        // no order of the operations fits both the log and the clients' times
  kSession,      // a producer's appends are stored out of send order
  kTail,         // a tail skipped, repeated or stepped back
  kShrunk,       // a reported committed end is beyond the log, or decreased on a replica
  kTrim,         // more was trimmed than allowed, or trimmed records reappeared
  kChain,        // two hash chain values for the same prefix: the bytes differ
  kMissed,       // a reader missed a matching record, or received a non-matching one
  kTime,         // conflicting or decreasing append times, or a wrong search by time
};
inline constexpr std::size_t kRules = 19;

// Stable lower-case name, such as "lost".
[[nodiscard]] std::string_view rule_name(Rule rule);

// One violation: the invariant, the location and the operations involved.
struct Violation {
  Rule rule = Rule::kHistory;
  ShardKey shard;
  // Set if the violation concerns a single offset.
  std::optional<Offset> offset{};
  // One sentence for the reader, which names the operations.
  std::string sentence;
  // "lost: shard 1/0 at 41: append of 3.7 [100, 180] was acknowledged at 41, where the log ...".
  [[nodiscard]] std::string describe() const;
};

// The violations found in one shard, or in a whole run after merge().
//
// A faulty run often violates one invariant thousands of times, so only the first violations of
// each are kept with details; the rest are counted. Not thread-safe.
class Violations {
 public:
  // How many violations of each invariant are kept with details.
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
  // Adds the counts of `other`, and its violations up to kKeptMax per invariant.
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

// The describe() functions name an operation in the sentence of a violation; numbers in brackets
// are the times of its call and reply.
//
// "3.7": the client and sequence number of a record; "an unreadable record" and "an unknown record"
// for the two placeholders.
[[nodiscard]] std::string describe(Value value);
// "the append of 3.7 and 1 more [100, 180]".
[[nodiscard]] std::string describe(const Append& append);
// "the read of client 9 [190, 220] that saw the end 41", or "... of records 38 to 41".
[[nodiscard]] std::string describe(const ShardHistory::ReadRecords& read);
// "tail 5 (at 230)".
[[nodiscard]] std::string describe(const Tail& tail);
// "the read of client 9 [190, 220]".
[[nodiscard]] std::string describe(const Trimmed& read);
// "replica 2 (at 230) reported the end 41".
[[nodiscard]] std::string describe(const Watermark& watermark);
// "41".
[[nodiscard]] std::string describe(Offset offset);

// Placeholder in a reconstructed log for a record that no client saw.
inline constexpr Value kUnknownValue(kHistoryClientsMax - 1, Value::kSequenceMax - 1);

}  // namespace lignum::jepsen
