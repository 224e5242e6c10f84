#include "server/search/interval_sink.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <utility>

#include "raft/base/error.h"
#include "raft/base/function_ref.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/query/count_types.h"
#include "storage/query/exec/row_block.h"
#include "storage/query/exec/sink.h"
#include "storage/query/exec/state_codec.h"
#include "storage/query/exec/vector.h"

namespace lignum::server {

namespace {

constexpr std::string_view kIntervalRequestPrefix = "rule ";

class IntervalSink final : public query::Sink {
 public:
  // `make_sink` must outlive this object. `sink_bytes` is the memory of one of its empty sinks.
  IntervalSink(const Intervals& intervals, const query::SinkFactory& make_sink,
               std::size_t sink_bytes)
      : intervals_(intervals), make_sink_(make_sink), sink_bytes_(sink_bytes) {}

  Result<void> add(query::RowBlock& block, query::Selection rows, std::size_t bytes_max) override {
    if (is_abandoned_) return {};
    TRY_ASSIGN(parts, intervals_.divide(block, rows));
    const std::size_t before = bytes_;
    for (const auto& [key, selection] : parts) {
      Result<void> added = block.arena().reserve(bytes_ - before + sink_bytes_);
      if (added) added = add_part(key, block, selection, bytes_max);
      if (added) continue;
      // The earlier sinks cannot give their rows back, and would count them twice if the caller
      // passed them again.
      is_abandoned_ = key != parts.begin()->first;
      return added;
    }
    return {};
  }

  [[nodiscard]] std::size_t bytes() const override { return bytes_; }

  [[nodiscard]] Counts state() const override {
    Counts counts;
    if (parts_.empty()) return counts;
    query::StateWriter out;
    out.flag(is_abandoned_);
    if (!is_abandoned_) write_parts(out);
    counts.state = out.result();
    return counts;
  }

 private:
  struct Part {
    std::unique_ptr<query::Sink> sink;
    std::uint64_t records = 0;
  };

  Result<void> add_part(Intervals::Key key, query::RowBlock& block, query::Selection rows,
                        std::size_t bytes_max) {
    constexpr std::size_t kStreamBytes = 80;
    TRY_ASSIGN(streams, block.streams(rows));
    const auto known = parts_.find(key);
    std::unique_ptr<query::Sink> made = known == parts_.end() ? make_sink_() : nullptr;
    query::Sink& sink = made ? *made : *known->second.sink;
    std::size_t others = made ? bytes_ + sink_bytes_ : bytes_ - sink.bytes();
    for (const std::string_view name : streams.entries.subspan(1)) {
      if (!streams_.contains(name)) others += kStreamBytes + name.size();
    }
    if (others > bytes_max) return fail(Errc::kTooLarge, "the intervals do not fit into a reply");
    TRY(sink.add(block, rows, bytes_max - others));
    bytes_ = others + sink.bytes();
    Part& part = parts_[key];
    if (made) part.sink = std::move(made);
    part.records += rows.size();
    for (const std::string_view name : streams.entries.subspan(1)) {
      std::int64_t& last = streams_[std::string(name)];
      last = std::max(last, key.interval);
    }
    return {};
  }

  void write_parts(query::StateWriter& out) const {
    out.count(parts_.size());
    for (const auto& [key, part] : parts_) {
      out.integer(key.interval);
      out.integer(key.lag);
      out.count(part.records);
      out.text(part.sink->state().state);
    }
    out.count(streams_.size());
    for (const auto& [name, interval] : streams_) {
      out.text(name);
      out.integer(interval);
    }
  }

  const Intervals intervals_;
  const query::SinkFactory& make_sink_;
  const std::size_t sink_bytes_;
  std::map<Intervals::Key, Part> parts_;
  std::map<std::string, std::int64_t, std::less<>> streams_;
  std::size_t bytes_ = 0;
  bool is_abandoned_ = false;
};

}  // namespace

Intervals::Key Intervals::key_of(WallTime append_time, TimeMs event_time) const {
  const std::int64_t due = append_time.time_since_epoch() / every;
  const TimeMs appended = to_millis(append_time);
  Key key{.interval = due + 1};
  if (!max_delay || event_time >= appended) return key;
  if (event_time < appended - to_millis(*max_delay)) {
    key.lag = kTooLate;
  } else if (lag_step > 0) {
    key.lag = (due - event_time * kMillisecond / every) / lag_step;
  }
  return key;
}

Result<Intervals::Parts> Intervals::divide(query::RowBlock& block, query::Selection rows) const {
  constexpr std::size_t kPartBytes = 128;
  TRY_ASSIGN(positions, block.positions(rows));
  TRY_ASSIGN(times, block.times(rows));
  Parts parts;
  auto part = parts.end();
  for (std::size_t i = 0; i < rows.size(); ++i) {
    if (positions[i].append_time < from || positions[i].append_time >= until) continue;
    const Key key = key_of(positions[i].append_time, times[i]);
    if (part == parts.end() || part->first != key) {
      TRY(block.arena().reserve(parts.size() * kPartBytes + 2 * rows.size_bytes()));
      part = parts.try_emplace(key).first;
    }
    part->second.push_back(rows[i]);
  }
  return parts;
}

std::string interval_request(const Intervals& intervals, std::string_view stages) {
  query::StateWriter out;
  out.integer(to_micros(intervals.every));
  out.integer(intervals.max_delay ? to_micros(*intervals.max_delay) : -1);
  out.integer(intervals.lag_step);
  out.integer(to_micros(intervals.from));
  out.integer(to_micros(intervals.until));
  out.text(stages);
  return std::string(kIntervalRequestPrefix) + std::string(out.result());
}

bool is_interval_request(std::string_view stages) {
  return stages.starts_with(kIntervalRequestPrefix);
}

query::SinkFactory interval_sinks(std::string_view request,
                                  FunctionRef<query::SinkFactory(std::string_view)> compile) {
  // Differences of times cannot overflow below this.
  constexpr Duration kDelayMax(std::int64_t{1} << 60);
  if (!is_interval_request(request)) return nullptr;
  query::StateReader in(request.substr(kIntervalRequestPrefix.size()));
  Intervals intervals{.every = Duration(in.integer()),
                      .max_delay = Duration(in.integer()),
                      .lag_step = in.integer(),
                      .from = wall_time(in.integer()),
                      .until = wall_time(in.integer())};
  const std::string_view stages = in.text().value_or("");
  in.require(in.at_end() && intervals.every >= kSecond && intervals.max_delay < kDelayMax);
  if (intervals.max_delay < Duration::zero()) intervals.max_delay.reset();
  query::SinkFactory inner = in.check() ? compile(stages) : nullptr;
  if (!inner) return nullptr;
  // A sink may have a copy of the parsed stages.
  const std::size_t sink_bytes = 1024 + 32 * stages.size();
  return [intervals, inner = std::move(inner), sink_bytes] {
    return std::make_unique<IntervalSink>(intervals, inner, sink_bytes);
  };
}

Result<IntervalState> IntervalState::decode(std::string_view state, const Intervals& intervals) {
  IntervalState decoded;
  if (state.empty()) return decoded;
  const std::int64_t first = intervals.key_of(intervals.from, 0).interval;
  const std::int64_t last = intervals.key_of(intervals.until - Duration(1), 0).interval;
  const std::int64_t lag_max = intervals.max_delay.value_or(Duration::zero()) / intervals.every + 1;
  query::StateReader in(state);
  in.require(!in.flag());
  for (std::size_t left = in.length(); left > 0 && in.check(); --left) {
    const Intervals::Key key{.interval = in.integer(), .lag = in.integer()};
    in.require(key.interval >= first && key.interval <= last && key.lag >= Intervals::kTooLate &&
               key.lag <= lag_max);
    decoded.parts.push_back({.key = key, .records = in.count(), .state = in.text().value_or("")});
  }
  for (std::size_t left = in.length(); left > 0 && in.check(); --left) {
    const std::string_view name = in.text().value_or("");
    decoded.streams.emplace_back(name, in.integer());
  }
  in.require(in.at_end());
  TRY(in.check());
  return decoded;
}

}  // namespace lignum::server
