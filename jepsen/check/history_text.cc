#include "jepsen/check/history_text.h"

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <istream>
#include <optional>
#include <ostream>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "jepsen/check/history.h"
#include "jepsen/check/history_tokenizer.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::jepsen {

namespace {

constexpr std::string_view kFirstLine = "lignum-history 1";
constexpr std::array<std::string_view, 2> kExactTokens = {"early", "exact"};

// ---------------------------------------------------------------- writing

// Builds one line of space-separated tokens.
class Line {
 public:
  Line(std::ostream& out, std::string_view kind, const ShardKey& shard) : out_(out), text_(kind) {
    token(std::to_string(shard.stream.value()) + "/" + std::to_string(shard.shard.value()));
  }
  ~Line() { out_ << text_ << '\n'; }
  Line(const Line&) = delete;
  Line& operator=(const Line&) = delete;

  Line& token(std::string_view token) {
    text_ += ' ';
    text_ += token;
    return *this;
  }
  Line& number(std::uint64_t number) { return token(std::to_string(number)); }
  Line& offset(std::optional<Offset> offset) {
    return offset ? number(offset->value()) : token("-");
  }
  Line& moment(Moment moment) {
    if (moment == kNever) return token("never");
    return moment == kAlways ? token("always") : token(std::to_string(moment));
  }
  Line& wanted(const Wanted& wanted) {
    if (wanted == Wanted{}) return *this;
    return token(
        "only:" + std::to_string(wanted.labels) + "," + std::to_string(to_micros(wanted.since)) +
        "," + std::to_string(to_micros(wanted.until)) + "," + std::to_string(wanted.called_after));
  }
  Line& hash(const Hash128& hash) { return token(hex(hash.high) + hex(hash.low)); }
  Line& value(Value value) {
    if (value == Value::unreadable()) return token("?");
    return token(std::to_string(value.client()) + "." + std::to_string(value.sequence()));
  }
  Line& values(std::span<const Value> values) {
    for (std::size_t at = 0; at < values.size();) {
      std::size_t run = 1;
      while (at + run < values.size() && values[at] != Value::unreadable() &&
             run <= kAppendRecordsMax && values[at + run] == values[at].plus(run)) {
        ++run;
      }
      value(values[at]);
      if (run > 1) text_ += "+" + std::to_string(run - 1);
      at += run;
    }
    CHECK(text_.size() <= kHistoryLineBytesMax);
    return *this;
  }

 private:
  static std::string hex(std::uint64_t number) {
    constexpr std::string_view kDigits = "0123456789abcdef";
    std::string text(16, '0');
    for (std::size_t i = text.size(); i-- > 0; number >>= 4) text[i] = kDigits[number & 15];
    return text;
  }

  std::ostream& out_;
  std::string text_;
};

bool has_end(TailEvent event) { return event != TailEvent::kStart && event != TailEvent::kRecords; }

// The readers' filters and the results that they received.
void write_times(std::ostream& out, const ShardKey& key, const ShardHistory& history) {
  for (const Label& label : history.labels()) {
    Line(out, "label", key).value(label.value).number(label.label);
  }
  for (const AppendTimes& reported_times : history.append_times()) {
    Line(out, "stamp", key)
        .number(reported_times.who)
        .offset(reported_times.from)
        .number(reported_times.count)
        .token(std::to_string(to_micros(reported_times.time)));
  }
  for (const Search& search : history.searches()) {
    Line(out, "search", key)
        .number(search.client)
        .token(std::to_string(to_micros(search.time)))
        .offset(search.start)
        .offset(search.end)
        .offset(search.found)
        .token(kExactTokens.at(search.exact ? 1 : 0));
  }
}

void write_shard(std::ostream& out, const ShardKey& key, const ShardHistory& history) {
  for (const Append& append : history.appends()) {
    Line(out, "append", key)
        .value(append.value)
        .number(append.count)
        .moment(append.invoked)
        .moment(append.returned)
        .token(kOutcomeTokens.at(std::to_underlying(append.outcome)))
        .offset(append.offset)
        .offset(append.expected)
        .token(kPromiseTokens.at(std::to_underlying(append.promise)));
  }
  for (const auto& read : history.reads()) {
    Line(out, "read", key)
        .number(read.client)
        .moment(read.invoked)
        .moment(read.returned)
        .offset(read.from)
        .offset(read.end)
        .values(history.values(read));
  }
  for (const Trimmed& read : history.trimmed()) {
    Line(out, "trimmed", key)
        .number(read.client)
        .moment(read.invoked)
        .moment(read.returned)
        .offset(read.from)
        .offset(read.first_kept);
  }
  for (const auto& tail : history.tails()) {
    Line line(out, "tail", key);
    line.number(tail.client).moment(tail.at).token(kTailTokens.at(std::to_underlying(tail.event)));
    line.offset(tail.from);
    if (has_end(tail.event)) line.offset(tail.to);
    line.wanted(tail.wanted).values(history.values(tail));
  }
  for (const Trim& trim : history.trims()) {
    Line(out, "trim", key).moment(trim.at).offset(trim.start);
  }
  for (const Watermark& watermark : history.watermarks()) {
    Line(out, "watermark", key)
        .number(watermark.replica)
        .moment(watermark.at)
        .offset(watermark.end);
  }
  for (const Chain& chain : history.chains()) {
    Line(out, "chain", key).number(chain.who).offset(chain.end).hash(chain.hash);
  }
  write_times(out, key, history);
  for (const auto& log : history.logs()) {
    std::span<const Value> left = history.values(log);
    Offset start = log.start;
    do {
      const std::size_t count = std::min(left.size(), kHistoryLogLineRecordsMax);
      Line(out, "log", key).number(log.replica).offset(start).values(left.first(count));
      left = left.subspan(count);
      start = start + count;
    } while (!left.empty());
  }
}

// ---------------------------------------------------------------- reading

// Each function parses the tokens after the shard and, if they are valid, adds the item to the
// history.

void read_append(HistoryTokenizer& tokens, ShardHistory& history) {
  Append append;
  append.value = tokens.value();
  append.count = static_cast<std::uint32_t>(tokens.number(kAppendRecordsMax));
  append.invoked = tokens.moment();
  append.returned = tokens.moment();
  append.outcome = static_cast<Outcome>(tokens.one_of(kOutcomeTokens, "an outcome"));
  append.offset = tokens.offset_or_none();
  append.expected = tokens.offset_or_none();
  append.promise = static_cast<Promise>(tokens.one_of(kPromiseTokens, "a promise"));
  tokens.end();
  if (tokens.ok() && append.count > 0 &&
      append.value.sequence() + append.count < Value::kSequenceMax) {
    history.add(append);
  } else {
    tokens.refuse("the append has no records, or too many");
  }
}

void read_read(HistoryTokenizer& tokens, ShardHistory& history) {
  Read read;
  read.client = tokens.client();
  read.invoked = tokens.moment();
  read.returned = tokens.moment();
  read.from = tokens.offset();
  read.end = tokens.offset_or_none();
  const std::vector<Value> values = tokens.values();
  if (tokens.ok()) history.add(read, values);
}

void read_trimmed(HistoryTokenizer& tokens, ShardHistory& history) {
  Trimmed read;
  read.client = tokens.client();
  read.invoked = tokens.moment();
  read.returned = tokens.moment();
  read.from = tokens.offset();
  read.first_kept = tokens.offset();
  tokens.end();
  if (tokens.ok()) history.add(read);
}

void read_tail(HistoryTokenizer& tokens, ShardHistory& history) {
  Tail tail;
  tail.client = tokens.client();
  tail.at = tokens.moment();
  tail.event = static_cast<TailEvent>(tokens.one_of(kTailTokens, "an event"));
  tail.from = tokens.offset();
  if (has_end(tail.event)) tail.to = tokens.offset();
  tail.wanted = tokens.wanted();
  const std::vector<Value> values =
      tail.event == TailEvent::kRecords ? tokens.values() : std::vector<Value>();
  tokens.end();
  if (tokens.ok()) history.add(tail, values);
}

void read_trim(HistoryTokenizer& tokens, ShardHistory& history) {
  Trim trim;
  trim.at = tokens.moment();
  trim.start = tokens.offset();
  tokens.end();
  if (tokens.ok()) history.add(trim);
}

void read_watermark(HistoryTokenizer& tokens, ShardHistory& history) {
  Watermark watermark;
  watermark.replica = tokens.client();
  watermark.at = tokens.moment();
  watermark.end = tokens.offset();
  tokens.end();
  if (tokens.ok()) history.add(watermark);
}

void read_chain(HistoryTokenizer& tokens, ShardHistory& history) {
  Chain chain;
  chain.who = tokens.client();
  chain.end = tokens.offset();
  chain.hash = tokens.hash();
  tokens.end();
  if (tokens.ok()) history.add(chain);
}

void read_label(HistoryTokenizer& tokens, ShardHistory& history) {
  Label label;
  label.value = tokens.value();
  label.label = static_cast<std::uint32_t>(tokens.number(kAllLabels));
  tokens.end();
  if (tokens.ok()) history.add(label);
}

void read_append_times(HistoryTokenizer& tokens, ShardHistory& history) {
  AppendTimes reported_times;
  reported_times.who = tokens.client();
  reported_times.from = tokens.offset();
  reported_times.count = static_cast<std::uint32_t>(tokens.number(kAppendRecordsMax));
  reported_times.time = tokens.time();
  tokens.end();
  if (tokens.ok()) history.add(reported_times);
}

void read_search(HistoryTokenizer& tokens, ShardHistory& history) {
  Search search;
  search.client = tokens.client();
  search.time = tokens.time();
  search.start = tokens.offset();
  search.end = tokens.offset();
  search.found = tokens.offset_or_none();
  search.exact = tokens.one_of(kExactTokens, "'exact' or 'early'") == 1;
  tokens.end();
  if (tokens.ok()) history.add(search);
}

void read_log(HistoryTokenizer& tokens, ShardHistory& history) {
  LogChunk chunk;
  chunk.replica = tokens.client();
  chunk.start = tokens.offset();
  const std::vector<Value> values = tokens.values();
  if (chunk.start.value() + values.size() >= kHistoryItemsMax) {
    tokens.refuse("the log is too long");
  }
  if (tokens.ok()) history.add_log(chunk, values);
}

using Reader = void (*)(HistoryTokenizer&, ShardHistory&);
constexpr std::array<std::string_view, 11> kLineKinds = {"append", "read",      "trimmed", "tail",
                                                         "trim",   "watermark", "chain",   "label",
                                                         "stamp",  "search",    "log"};
constexpr std::array<Reader, 11> kReaders = {
    read_append, read_read,  read_trimmed,      read_tail,   read_trim, read_watermark,
    read_chain,  read_label, read_append_times, read_search, read_log};

}  // namespace

void write_history(std::ostream& out, const History& history) {
  out << kFirstLine << '\n';
  for (const auto& [key, shard] : history.shards()) write_shard(out, key, shard);
}

Result<History> read_history(std::istream& in) {
  History history;
  std::string line;
  if (!std::getline(in, line) || line != kFirstLine) {
    return fail(Errc::kInvalidArgument,
                "line 1: a history begins with '" + std::string(kFirstLine) + "'");
  }
  for (std::uint64_t number = 2; std::getline(in, line); ++number) {
    if (line.empty() || line.starts_with('#')) continue;
    if (line.size() > kHistoryLineBytesMax) {
      return fail(Errc::kInvalidArgument, "line " + std::to_string(number) + " is too long");
    }
    HistoryTokenizer tokens(line);
    const std::uint8_t kind = tokens.one_of(kLineKinds, "a kind of operation");
    const ShardKey shard = tokens.shard();
    if (tokens.ok()) kReaders.at(kind)(tokens, history.shard(shard));
    if (!tokens.ok()) {
      return fail(Errc::kInvalidArgument,
                  "line " + std::to_string(number) + ": " + tokens.complaint());
    }
  }
  return history;
}

}  // namespace lignum::jepsen
