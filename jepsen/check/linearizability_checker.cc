#include "jepsen/check/linearizability_checker.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <fstream>
#include <iostream>
#include <map>
#include <optional>
#include <ostream>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "jepsen/check/final_log.h"
#include "jepsen/check/history.h"
#include "jepsen/check/history_text.h"
#include "jepsen/check/reader_check.h"
#include "jepsen/check/real_time_order_check.h"
#include "jepsen/check/violation.h"
#include "raft/base/error.h"
#include "raft/base/types.h"

namespace lignum::jepsen {

namespace {

class ShardCheck {
 public:
  ShardCheck(const ShardKey& key, const ShardHistory& history)
      : history_(history),
        found_(key),
        log_(read_final_log(history, found_)),
        bounds_(log_.size()) {}

  CheckReport run() {
    check_times();
    check_reads();
    check_tails();
    check_readers(history_, log_, found_);
    check_watermarks();
    check_trims(history_, found_);
    check_chains();
    const Refusals refusals = read_refusals();
    sweep_order(history_, log_, bounds_, refusals, found_);
    check_sessions();
    return {.violations = std::move(found_),
            .shards = 1,
            .operations = history_.operations(),
            .records = log_.size()};
  }

 private:
  void check_times() {
    const auto check = [this](const auto& operation) {
      if (operation.returned >= operation.invoked) return;
      found_.add(Rule::kHistory, std::nullopt, [&] {
        return "an operation ended at " + std::to_string(operation.returned) +
               ", before it began at " + std::to_string(operation.invoked);
      });
    };
    std::ranges::for_each(history_.appends(), check);
    std::ranges::for_each(history_.reads(), check);
    std::ranges::for_each(history_.trimmed(), check);
  }

  // Reports a violation and returns false if a reader received records that differ from the log.
  template <class Reader>
  bool agrees(const Reader& reader) {
    const std::span<const Value> values = history_.values(reader);
    const std::size_t from = reader.from.value();
    const std::size_t known = log_.size() - std::min(log_.size(), from);
    for (std::size_t i = 0; i < values.size(); ++i) {
      if (i < known && log_.values[from + i] == values[i]) continue;
      found_.add(Rule::kRead, Offset(from + i), [&] {
        return describe(reader) + " was given " + describe(values[i]) + ", where the log " +
               (i < known ? "holds " + describe(log_.values[from + i]) : "has ended");
      });
      return false;
    }
    return true;
  }

  // Returns false if the log cannot have ended at `end`, as the observer claims.
  template <class Observer>
  bool can_end(const Observer& observer, Offset end) {
    if (end.value() > log_.size()) {
      found_.add(Rule::kShrunk, end, [&] {
        return describe(observer) + ": committed, but the log ends at " +
               std::to_string(log_.size());
      });
      return false;
    }
    if (!log_.may_end_at(end.value())) {
      found_.add(Rule::kAtomic, end, [&] {
        return describe(observer) + ": inside of " +
               describe(history_.appends()[log_.owners[end.value()]]);
      });
      return false;
    }
    return true;
  }

  void bound_exact(Offset end, Moment invoked, Moment returned) {
    Moment& not_before = bounds_.not_before_next[end.value()];
    not_before = std::max(not_before, invoked);
    bound_below(end.value(), returned);
  }
  void bound_below(std::size_t end, Moment returned) {
    Moment& not_after = bounds_.not_after[end];
    not_after = std::min(not_after, returned);
  }

  void check_reads() {
    for (const auto& read : history_.reads()) {
      const Offset after_read = read.from + read.count;
      if (!agrees(read)) continue;
      if (read.end && *read.end < after_read && read.count > 0) {
        found_.add(Rule::kRead, read.end,
                   [&] { return describe(read) + " was given records beyond that end"; });
      } else if (read.end) {
        if (can_end(read, *read.end)) bound_exact(*read.end, read.invoked, read.returned);
      } else if (read.count > 0) {
        bound_below(after_read.value(), read.returned);
      }
    }
  }

  void check_tails() {
    std::map<std::uint32_t, Offset> nexts;
    for (const auto& tail : history_.tails()) {
      if (tail.event == TailEvent::kStart || tail.event == TailEvent::kBegin) {
        nexts[tail.client] = tail.event == TailEvent::kStart ? tail.from : tail.to;
        continue;
      }
      const auto [entry, fresh] = nexts.try_emplace(tail.client, tail.from);
      if (fresh) {
        found_.add(Rule::kHistory, tail.from,
                   [&] { return describe(tail) + " went on without a start"; });
      }
      check_tail_position(tail, entry->second);
      if (tail.event == TailEvent::kEnd) continue;
      entry->second = tail.event == TailEvent::kRecords ? tail.from + tail.count : tail.to;
      if (tail.count > 0 && agrees(tail)) bound_below(tail.from.value() + tail.count, tail.at);
    }
  }

  // Reports a tail that does not continue at the offset `expected`.
  void check_tail_position(const ShardHistory::TailRecords& tail, Offset expected) {
    if (tail.from == expected) return;
    found_.add(Rule::kTail, tail.from, [&] {
      return describe(tail) + (tail.from < expected ? " stepped back" : " skipped") + " to " +
             describe(tail.from) + " where " + describe(expected) + " was expected";
    });
  }

  void check_watermarks() {
    std::map<std::uint32_t, Watermark> lasts;
    for (const Watermark& watermark : history_.watermarks()) {
      const auto [entry, fresh] = lasts.try_emplace(watermark.replica, watermark);
      if (watermark.end < entry->second.end) {
        found_.add(Rule::kShrunk, watermark.end, [&] {
          return describe(watermark) + ", after it had reported " + describe(entry->second.end);
        });
      }
      entry->second = watermark;
      if (can_end(watermark, watermark.end)) bound_below(watermark.end.value(), watermark.at);
    }
  }

  void check_chains() {
    if (history_.chains().empty()) return;
    std::vector<std::uint32_t> first(log_.size() + 1, FinalLog::kNoOwner);
    for (std::uint32_t i = 0; i < history_.chains().size(); ++i) {
      const Chain& chain = history_.chains()[i];
      if (chain.end.value() > log_.size()) {
        found_.add(Rule::kShrunk, chain.end, [&] {
          return "a chain value was given to " + std::to_string(chain.who) +
                 " for an end beyond the log's, " + std::to_string(log_.size());
        });
        continue;
      }
      std::uint32_t& known = first[chain.end.value()];
      if (known == FinalLog::kNoOwner) known = i;
      const Chain& other = history_.chains()[known];
      if (other.hash == chain.hash) continue;
      found_.add(Rule::kChain, chain.end, [&] {
        return "the chain value that " + std::to_string(chain.who) +
               " has for the records before this differs from that of " + std::to_string(other.who);
      });
    }
  }

  // Refused conditional appends that reported the end count as reads of it; the others are
  // returned.
  Refusals read_refusals() {
    Refusals refusals;
    for (std::uint32_t i = 0; i < history_.appends().size(); ++i) {
      const Append& append = history_.appends()[i];
      if (append.outcome != Outcome::kMismatch) continue;
      if (!append.expected || append.expected == append.offset) {
        found_.add(Rule::kConditional, append.expected,
                   [&] { return describe(append) + " was refused although its offset was met"; });
      } else if (!append.offset) {
        if (append.expected->value() <= log_.size()) refusals.push_back(i);
      } else if (can_end(append, *append.offset)) {
        bound_exact(*append.offset, append.invoked, append.returned);
      }
    }
    return refusals;
  }

  // For a client with the in-order guarantee, sequence numbers must increase with offsets.
  void check_sessions() {
    std::vector<std::uint64_t> nexts;
    std::uint32_t last_owner = FinalLog::kNoOwner;
    for (std::size_t at = 0; at < log_.size(); ++at) {
      const std::uint32_t owner = log_.owners[at];
      if (owner == FinalLog::kNoOwner || owner == last_owner) continue;
      last_owner = owner;
      const Append& append = history_.appends()[owner];
      if (append.promise != Promise::kInOrder) continue;
      const std::uint32_t client = append.value.client();
      if (client >= nexts.size()) nexts.resize(client + 1, 0);
      std::uint64_t& next = nexts[client];
      if (append.value.sequence() < next) {
        found_.add(Rule::kSession, Offset(at), [&] {
          return describe(append) + " is stored after a later append of the same producer, up to " +
                 describe(Value(client, next - 1));
        });
      }
      next = std::max(next, append.value.sequence() + append.count);
    }
  }

  const ShardHistory& history_;
  Violations found_;
  FinalLog log_;
  OrderBounds bounds_;
};

}  // namespace

CheckReport check_shard(const ShardKey& key, const ShardHistory& history) {
  return ShardCheck(key, history).run();
}

CheckReport check_history(const History& history) {
  CheckReport report;
  for (const auto& [key, shard] : history.shards()) {
    const CheckReport part = check_shard(key, shard);
    report.violations.merge(part.violations);
    report.shards += part.shards;
    report.operations += part.operations;
    report.records += part.records;
  }
  return report;
}

namespace {

class AgreementCheck {
 public:
  AgreementCheck(const ShardKey& key, const ShardHistory& history)
      : history_(history), found_(key) {
    for (const Append& append : history.appends()) {
      std::uint64_t& next = appended_[append.value.client()];
      next = std::max(next, append.value.sequence() + append.count);
    }
  }

  CheckReport run() {
    for (const Append& append : history_.appends()) {
      if (append.outcome != Outcome::kOk || !append.offset) continue;
      const auto first = *append.offset;
      for (std::uint32_t i = 0; i < append.count; ++i) {
        see(first + i, append.value.plus(i), append);
      }
    }
    for (const auto& read : history_.reads()) see_all(read.from, read, read);
    for (const auto& tail : history_.tails()) see_all(tail.from, tail, tail);
    for (const auto& log : history_.logs()) {
      see_all(log.start, log, "replica " + std::to_string(log.replica));
    }
    return {.violations = std::move(found_),
            .shards = 1,
            .operations = history_.operations(),
            .records = seen_.size()};
  }

 private:
  static std::string name(const std::string& text) { return text; }
  template <class Who>
  static std::string name(const Who& who) {
    return describe(who);
  }

  template <class Who>
  void see_all(Offset from, const ShardHistory::Slice& slice, const Who& who) {
    const std::span<const Value> values = history_.values(slice);
    for (std::size_t i = 0; i < values.size(); ++i) see(from + i, values[i], who);
  }

  template <class Who>
  void see(Offset at, Value value, const Who& who) {
    const auto known = appended_.find(value.client());
    if (known == appended_.end() || value.sequence() >= known->second) {
      return found_.add(Rule::kPhantom, at, [&] {
        return name(who) + " has " + describe(value) + ", which was never appended";
      });
    }
    const auto it = positions_.try_emplace(value, at).first;
    if (it->second != at) {
      found_.add(Rule::kDuplicate, at, [&] {
        return name(who) + " has " + describe(value) + ", which lies at " + describe(it->second) +
               ", too";
      });
    }
    const auto first = seen_.try_emplace(at, value).first;
    if (first->second == value) return;
    found_.add(Rule::kRead, at, [&] {
      return name(who) + " has " + describe(value) + ", where another one saw " +
             describe(first->second);
    });
  }

  const ShardHistory& history_;
  Violations found_;
  // For each client, one past its last sequence number.
  std::map<std::uint32_t, std::uint64_t> appended_;
  std::map<Offset, Value> seen_;
  std::map<Value, Offset> positions_;
};

}  // namespace

CheckReport check_agreement(const ShardKey& key, const ShardHistory& history) {
  return AgreementCheck(key, history).run();
}

std::string report_text(const CheckReport& report) {
  std::string text = "checked " + std::to_string(report.operations) + " operations on " +
                     std::to_string(report.shards) + " shards, whose logs hold " +
                     std::to_string(report.records) + " records: ";
  if (report.clean()) return text + "no violation\n";
  text += std::to_string(report.violations.total()) + " violations\n";
  for (std::size_t i = 0; i < kRules; ++i) {
    const auto rule = static_cast<Rule>(i);
    if (const auto count = report.violations.count(rule); count > 0) {
      text += "  " + std::string(rule_name(rule)) + " " + std::to_string(count) + "\n";
    }
  }
  for (const Violation& violation : report.violations.kept()) text += violation.describe() + "\n";
  return text;
}

int check_command(std::span<const std::string> arguments, std::ostream& out, std::ostream& error) {
  if (arguments.size() != 1) {
    error << "usage: jepsen check FILE   (a saved history; '-' reads standard input)\n";
    return kCheckUnusable;
  }
  const std::string& name = arguments.front();
  std::ifstream file;
  if (name != "-") {
    file.open(name);
    if (!file) {
      error << "jepsen: cannot read '" << name << "'\n";
      return kCheckUnusable;
    }
  }
  const Result<History> history = read_history(name == "-" ? std::cin : file);
  if (!history) {
    error << "jepsen: '" << name << "' is not a valid history: " << history.error().message()
          << "\n";
    return kCheckUnusable;
  }
  const CheckReport report = check_history(*history);
  out << report_text(report);
  return report.clean() ? kCheckClean : kCheckViolated;
}

}  // namespace lignum::jepsen
