#pragma once

// Tokenizes one line of a saved test history for read_history(). history_text.h specifies the
// format; tokens are separated by single spaces.

#include <array>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "jepsen/check/history.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::jepsen {

// The spellings of the enumerators of Outcome, Promise and TailEvent, in their order.
inline constexpr std::array<std::string_view, 4> kOutcomeTokens = {"ok", "failed", "mismatch",
                                                                   "unknown"};
inline constexpr std::array<std::string_view, 2> kPromiseTokens = {"none", "in-order"};
inline constexpr std::array<std::string_view, 6> kTailTokens = {"start", "records", "gap",
                                                                "begin", "pass",    "end"};

// Reads one line token by token. After the first missing or invalid token, ok() returns false and
// all further results are meaningless.
class HistoryTokenizer {
 public:
  explicit HistoryTokenizer(std::string_view line) : rest_(line) {}

  [[nodiscard]] bool ok() const { return complaint_.empty(); }
  // Describes the first parse error.
  [[nodiscard]] const std::string& complaint() const { return complaint_; }
  [[nodiscard]] bool at_end() const { return rest_.empty(); }

  // Each of the following methods consumes the next token and parses it as the named type.
  std::string_view token();
  std::uint64_t number(std::uint64_t max);
  std::uint32_t client();
  Offset offset();
  // Returns nothing for "-".
  std::optional<Offset> offset_or_none();
  // Parses a reading of the test's clock: an integer, "never" or "always".
  Moment moment();
  // Parses microseconds since 1970.
  WallTime time();
  // Parses a reader's filter, "only:LABELS,SINCE,UNTIL,CALLED". If the next token is not a filter,
  // consumes nothing and returns a filter that matches everything.
  Wanted wanted();
  // Parses "STREAM/SHARD", such as "1/0".
  ShardKey shard();
  // Parses 32 hexadecimal digits.
  Hash128 hash();
  // Parses one record ID: "CLIENT.SEQUENCE", or "?" for an unreadable record.
  Value value();
  // Parses record IDs to the end of the line. "3.7+2" stands for 3.7, 3.8 and 3.9.
  std::vector<Value> values();
  // Returns the index of the next token in `tokens`. `noun` names what was expected in the error.
  std::uint8_t one_of(std::span<const std::string_view> tokens, std::string_view noun);
  // Marks the line as invalid with the given reason, unless it is already invalid.
  void refuse(std::string_view reason);
  // Marks the line as invalid if any tokens remain.
  void end();

 private:
  void complain(std::string_view token, std::string_view expected);
  std::uint64_t parse(std::string_view token, std::uint64_t max, std::string_view noun);
  Value parse_value(std::string_view token);

  std::string_view rest_;
  std::string complaint_;
};

}  // namespace lignum::jepsen
