#pragma once

// Tokenizes one line of the history text format (history_text.h).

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

  std::string_view token();
  std::uint64_t number(std::uint64_t max);
  std::uint32_t client();
  Offset offset();
  std::optional<Offset> offset_or_none();
  Moment moment();
  WallTime time();
  // Returns a filter that matches everything if the next token is not a filter.
  Wanted wanted();
  ShardKey shard();
  Hash128 hash();
  // One record, without a "+N".
  Value value();
  // All records to the end of the line.
  std::vector<Value> values();
  // Returns the index of the next token in `tokens`.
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
