#include "jepsen/check/reader_check.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "jepsen/check/final_log.h"
#include "jepsen/check/history.h"
#include "jepsen/check/violation.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::jepsen {

namespace {

// Finds the highest start of a shard up to a moment, among allowed trims or reported starts.
class HighestStart {
 public:
  explicit HighestStart(std::vector<Trim> trims) : trims_(std::move(trims)) {
    std::ranges::sort(trims_, {}, &Trim::at);
    for (std::size_t i = 1; i < trims_.size(); ++i) {
      trims_[i].start = std::max(trims_[i].start, trims_[i - 1].start);
    }
  }
  // At or before `moment`.
  [[nodiscard]] Offset by(Moment moment) const {
    const auto after = std::ranges::upper_bound(trims_, moment, {}, &Trim::at);
    return after == trims_.begin() ? Offset(0) : std::prev(after)->start;
  }
  // Strictly before `moment`.
  [[nodiscard]] Offset before(Moment moment) const {
    const auto after = std::ranges::lower_bound(trims_, moment, {}, &Trim::at);
    return after == trims_.begin() ? Offset(0) : std::prev(after)->start;
  }

 private:
  std::vector<Trim> trims_;
};

void check_starts(const ShardHistory& history, const HighestStart& allowed, Violations& found) {
  std::map<std::uint32_t, Offset> starts;
  for (const auto& chunk : history.logs()) starts.try_emplace(chunk.replica, chunk.start);
  for (const auto& entry : starts) {
    if (entry.second <= allowed.by(kNever)) continue;
    found.add(Rule::kTrim, entry.second, [&] {
      return "the final log of replica " + std::to_string(entry.first) +
             " begins here, but only what lies before " + describe(allowed.by(kNever)) +
             " was ever allowed to go";
    });
  }
}

}  // namespace

void check_trims(const ShardHistory& history, Violations& found) {
  const HighestStart allowed(history.trims());
  check_starts(history, allowed, found);
  std::vector<Trim> told;
  const auto report_event = [&](const auto& observer, Offset from, Offset kept, Moment at) {
    told.push_back({.start = kept, .at = at});
    if (kept > allowed.by(at) || kept <= from) {
      found.add(Rule::kTrim, from, [&] {
        return describe(observer) + " was told that " + describe(from) + " is trimmed and " +
               describe(kept) + " the first kept, when the records before " +
               describe(allowed.by(at)) + " were allowed to go";
      });
    }
  };
  for (const Trimmed& read : history.trimmed()) {
    report_event(read, read.from, read.first_kept, read.returned);
  }
  for (const auto& tail : history.tails()) {
    if (tail.event == TailEvent::kGap) report_event(tail, tail.from, tail.to, tail.at);
  }
  if (told.empty()) return;
  const HighestStart gone(std::move(told));
  for (const auto& chunk : history.logs()) {
    if (chunk.start >= gone.by(kNever)) continue;
    found.add(Rule::kTrim, chunk.start, [&] {
      return "the final log of replica " + std::to_string(chunk.replica) +
             " begins here, but what lies before " + describe(gone.by(kNever)) +
             " was told to be trimmed";
    });
  }
  for (const auto& read : history.reads()) {
    if (!read.end || read.count == 0 || read.from >= gone.before(read.invoked)) continue;
    found.add(Rule::kTrim, read.from, [&] {
      return describe(read) + " was given records that others had been told are trimmed: before " +
             describe(gone.before(read.invoked));
    });
  }
}

namespace {

constexpr WallTime kUnknownTime = WallTime::min();

class ReaderCheck {
 public:
  ReaderCheck(const ShardHistory& history, const FinalLog& log, Violations& found)
      : history_(history), log_(log), found_(found), trims_(history.trims()) {}

  void run() {
    read_times();
    read_labels();
    for (const auto& tail : history_.tails()) check_tail(tail);
    for (const Search& search : history_.searches()) check_search(search);
  }

 private:
  void read_times() {
    times_.assign(log_.size(), kUnknownTime);
    for (const AppendTimes& reported_times : history_.append_times()) {
      const std::size_t end =
          std::min<std::size_t>(log_.size(), reported_times.from.value() + reported_times.count);
      for (std::size_t at = reported_times.from.value(); at < end; ++at) {
        if (times_[at] == kUnknownTime) times_[at] = reported_times.time;
        if (times_[at] == reported_times.time) continue;
        found_.add(Rule::kTime, Offset(at), [&] {
          return std::to_string(reported_times.who) + " was given the append time " +
                 std::to_string(to_micros(reported_times.time)) + ", another one " +
                 std::to_string(to_micros(times_[at]));
        });
        break;
      }
    }
    WallTime latest = kUnknownTime;
    for (std::size_t at = 0; at < times_.size(); ++at) {
      if (times_[at] == kUnknownTime) continue;
      if (times_[at] < latest) {
        found_.add(Rule::kTime, Offset(at), [&] {
          return "appended at " + std::to_string(to_micros(times_[at])) + ", after a record of " +
                 std::to_string(to_micros(latest));
        });
      }
      latest = std::max(latest, times_[at]);
    }
  }

  void read_labels() {
    std::vector<Label> labels = history_.labels();
    std::ranges::sort(labels, {}, &Label::value);
    labels_.assign(log_.size(), kNoLabel);
    for (std::size_t at = 0; at < log_.size(); ++at) {
      const auto label = std::ranges::lower_bound(labels, log_.values[at], {}, &Label::value);
      if (label != labels.end() && label->value == log_.values[at]) labels_[at] = label->label;
    }
  }

  // True if the record is known to be wanted.
  [[nodiscard]] bool wanted(std::size_t at, const Wanted& wanted) const {
    if (log_.values[at] == kUnknownValue || (labels_[at] & wanted.labels) == 0) return false;
    const bool any_time = wanted.since == Wanted{}.since && wanted.until == Wanted{}.until;
    const WallTime time = times_[at];
    if (!any_time && (time == kUnknownTime || time < wanted.since || time >= wanted.until)) {
      return false;
    }
    if (wanted.called_after == kAlways) return true;
    const std::uint32_t owner = log_.owners[at];
    return owner != FinalLog::kNoOwner && history_.appends()[owner].invoked > wanted.called_after;
  }
  // True if the record is known not to be wanted.
  [[nodiscard]] bool unwanted(std::size_t at, const Wanted& wanted) const {
    if (log_.values[at] == kUnknownValue) return false;
    const bool timely =
        times_[at] == kUnknownTime || (times_[at] >= wanted.since && times_[at] < wanted.until);
    return !timely || (labels_[at] & wanted.labels) == 0;
  }

  void check_tail(const ShardHistory::TailRecords& tail) {
    switch (tail.event) {
      case TailEvent::kStart:
      case TailEvent::kGap:
        return;
      case TailEvent::kRecords:
        return check_given(tail);
      case TailEvent::kBegin:
        // The tail did not have to deliver what was trimmed before it began.
        return check_passed(tail, trims_.by(tail.at));
      case TailEvent::kPass:
      case TailEvent::kEnd:
        return check_passed(tail, tail.from);
    }
  }

  void check_given(const ShardHistory::TailRecords& tail) {
    const std::size_t end = std::min<std::size_t>(log_.size(), tail.from.value() + tail.count);
    for (std::size_t at = tail.from.value(); at < end; ++at) {
      if (!unwanted(at, tail.wanted)) continue;
      found_.add(Rule::kMissed, Offset(at), [&] {
        return describe(tail) + " was given " + describe(log_.values[at]) +
               ", which it did not ask for";
      });
      return;
    }
  }

  void check_passed(const Tail& tail, Offset from) {
    const std::size_t end = std::min<std::size_t>(log_.size(), tail.to.value());
    for (std::size_t at = from.value(); at < end; ++at) {
      if (!wanted(at, tail.wanted)) continue;
      found_.add(Rule::kMissed, Offset(at), [&] {
        return describe(tail) + " was not given " + describe(log_.values[at]) +
               ", which it asked for, and went on to " + describe(tail.to);
      });
      return;
    }
  }

  void check_search(const Search& search) {
    const Offset first = search.found.value_or(search.end);
    const std::size_t end = std::min<std::size_t>(log_.size(), first.value());
    for (std::size_t at = search.start.value(); at < end; ++at) {
      if (times_[at] == kUnknownTime || times_[at] < search.time) continue;
      return report_event(search, Offset(at),
                          "passed by a record of " + std::to_string(to_micros(times_[at])));
    }
    if (!search.found || !search.exact || first.value() >= log_.size()) return;
    const WallTime time = times_[first.value()];
    if (time == kUnknownTime || time >= search.time) return;
    report_event(search, first, "found a record of " + std::to_string(to_micros(time)));
  }

  void report_event(const Search& search, Offset at, const std::string& what) {
    found_.add(Rule::kTime, at, [&] {
      return "client " + std::to_string(search.client) + " searched for " +
             std::to_string(to_micros(search.time)) + " and " + what;
    });
  }

  const ShardHistory& history_;
  const FinalLog& log_;
  Violations& found_;
  const HighestStart trims_;
  // By offset.
  std::vector<WallTime> times_;
  std::vector<std::uint32_t> labels_;
};

}  // namespace

void check_readers(const ShardHistory& history, const FinalLog& log, Violations& found) {
  ReaderCheck(history, log, found).run();
}

}  // namespace lignum::jepsen
