#include "jepsen/check/history_tokenizer.h"

#include <algorithm>
#include <charconv>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <system_error>
#include <vector>

#include "jepsen/check/history.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::jepsen {

namespace {

constexpr std::size_t kHashDigits = 32;
// The two highest sequences stand for records that are unreadable and unknown.
constexpr std::uint64_t kSequenceLast = Value::kSequenceMax - 2;

template <class Number>
bool parse_whole(std::string_view token, Number& number, int base = 10) {
  const char* const begin = std::to_address(token.begin());
  const char* const end = std::to_address(token.end());
  const auto [stop, error] = std::from_chars(begin, end, number, base);
  return error == std::errc() && stop == end;
}

}  // namespace

void HistoryTokenizer::complain(std::string_view token, std::string_view expected) {
  if (ok()) {
    complaint_ = token.empty() ? "the line ends where " + std::string(expected) + " is expected"
                               : "'" + std::string(token) + "' is not " + std::string(expected);
  }
  rest_ = {};
}

std::string_view HistoryTokenizer::token() {
  const std::string_view token = rest_.substr(0, rest_.find(' '));
  rest_.remove_prefix(std::min(rest_.size(), token.size() + 1));
  return token;
}

std::uint64_t HistoryTokenizer::parse(std::string_view token, std::uint64_t max,
                                      std::string_view noun) {
  std::uint64_t number = 0;
  if (!parse_whole(token, number) || number > max) {
    complain(token, std::string(noun) + " of at most " + std::to_string(max));
    return 0;
  }
  return number;
}

std::uint64_t HistoryTokenizer::number(std::uint64_t max) {
  return parse(token(), max, "a number");
}

std::uint32_t HistoryTokenizer::client() {
  return static_cast<std::uint32_t>(parse(token(), kHistoryClientsMax - 1, "a client"));
}

Offset HistoryTokenizer::offset() {
  return Offset(parse(token(), kHistoryItemsMax - 1, "an offset"));
}

std::optional<Offset> HistoryTokenizer::offset_or_none() {
  if (rest_ == "-" || rest_.starts_with("- ")) {
    token();
    return std::nullopt;
  }
  return offset();
}

Moment HistoryTokenizer::moment() {
  const std::string_view text = token();
  if (text == "never") return kNever;
  if (text == "always") return kAlways;
  Moment moment = 0;
  if (!parse_whole(text, moment)) complain(text, "a moment");
  return moment;
}

WallTime HistoryTokenizer::time() {
  const std::string_view text = token();
  std::int64_t micros = 0;
  if (!parse_whole(text, micros)) complain(text, "an append time");
  return wall_time(micros);
}

Wanted HistoryTokenizer::wanted() {
  Wanted wanted;
  if (!rest_.starts_with("only:")) return wanted;
  std::string_view text = token();
  const std::string_view whole = text;
  const auto next = [&text](auto& number) {
    const std::size_t separator = text.find_first_of(":,");
    text = separator == std::string_view::npos ? std::string_view() : text.substr(separator + 1);
    return parse_whole(text.substr(0, text.find(',')), number);
  };
  std::int64_t since_us = 0;
  std::int64_t until_us = 0;
  if (!next(wanted.labels) || !next(since_us) || !next(until_us) || !next(wanted.called_after)) {
    complain(whole, "what is wanted: only:LABELS,SINCE,UNTIL,CALLED");
  }
  wanted.since = wall_time(since_us);
  wanted.until = wall_time(until_us);
  return wanted;
}

ShardKey HistoryTokenizer::shard() {
  const std::string_view text = token();
  const std::size_t slash = text.find('/');
  std::uint64_t stream = 0;
  std::uint32_t shard = 0;
  if (slash == std::string_view::npos || !parse_whole(text.substr(0, slash), stream) ||
      !parse_whole(text.substr(slash + 1), shard)) {
    complain(text, "a shard, such as 1/0");
  }
  return {.stream = StreamId(stream), .shard = ShardNumber(shard)};
}

Hash128 HistoryTokenizer::hash() {
  const std::string_view text = token();
  Hash128 hash;
  if (text.size() != kHashDigits || !parse_whole(text.substr(0, kHashDigits / 2), hash.high, 16) ||
      !parse_whole(text.substr(kHashDigits / 2), hash.low, 16)) {
    complain(text, "a chain value of 32 hexadecimal digits");
  }
  return hash;
}

Value HistoryTokenizer::parse_value(std::string_view text) {
  const std::size_t dot = text.find('.');
  if (text == "?" || dot == std::string_view::npos) {
    if (text != "?") complain(text, "a record, such as 3.7");
    return Value::unreadable();
  }
  const std::uint64_t client = parse(text.substr(0, dot), kHistoryClientsMax - 1, "a client");
  return {static_cast<std::uint32_t>(client),
          parse(text.substr(dot + 1), kSequenceLast, "a sequence number")};
}

Value HistoryTokenizer::value() { return parse_value(token()); }

std::vector<Value> HistoryTokenizer::values() {
  std::vector<Value> values;
  while (ok() && !at_end()) {
    const std::string_view text = token();
    const std::size_t plus = text.find('+');
    const Value first = parse_value(text.substr(0, plus));
    values.push_back(first);
    if (plus == std::string_view::npos || !ok()) continue;
    const std::uint64_t more_max =
        first == Value::unreadable()
            ? 0
            : std::min<std::uint64_t>(kAppendRecordsMax, kSequenceLast - first.sequence());
    const std::uint64_t more = parse(text.substr(plus + 1), more_max, "a number of records");
    for (std::uint64_t i = 1; i <= more; ++i) values.push_back(first.plus(i));
  }
  return values;
}

std::uint8_t HistoryTokenizer::one_of(std::span<const std::string_view> tokens,
                                      std::string_view noun) {
  const std::string_view text = token();
  const auto found = std::ranges::find(tokens, text);
  if (found == tokens.end()) {
    complain(text, noun);
    return 0;
  }
  return static_cast<std::uint8_t>(found - tokens.begin());
}

void HistoryTokenizer::refuse(std::string_view reason) {
  if (ok()) complaint_ = reason;
}

void HistoryTokenizer::end() {
  if (ok() && !at_end()) complain(token(), "the end of the line");
}

}  // namespace lignum::jepsen
