#include "server/alerts/rule_scanner.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "raft/base/function_ref.h"
#include "raft/base/time.h"
#include "server/alerts/rule_plan.h"
#include "server/search/interval_sink.h"
#include "storage/format/decoded_record.h"
#include "storage/query/count_types.h"
#include "storage/query/exec/arena.h"
#include "storage/query/exec/record_rows.h"
#include "storage/query/exec/row_block.h"
#include "storage/query/exec/vector.h"
#include "storage/query/query.h"
#include "storage/text/encoding.h"
#include "storage/text/units.h"

namespace lignum::server::alerts {

namespace {

constexpr std::size_t kLateSummaryBytesMax = std::size_t{256} << 10;

// The memory of a summary without groups. It has several copies of each name in the query.
std::size_t empty_summary_bytes(const RuleScanner::Rule& rule) {
  return std::max<std::size_t>(2048, 48 * rule.plan->query().text().size());
}

// `scratch` is the meter of the summary, which all rules of a scan share.
Result<void> add_rows(Summary& summary, query::RowBlock& block, query::Selection rows,
                      net::MemoryMeter& scratch) {
  constexpr std::size_t kOrdinaryLineBytesMax = std::size_t{16} << 20;
  // An earlier refusal was for memory that the scan can do without.
  static_cast<void>(scratch.take_refusal());
  Result<void> added = summary.add(block, rows);
  const std::size_t needed = scratch.take_refusal();
  if (needed == 0) return added;
  scratch.trim();
  if (needed <= scratch.used() + kOrdinaryLineBytesMax) return added;
  // Retries would hold up the rule's later intervals, and the other rules of the scan.
  return fail(Errc::kTooLarge,
              "the records need more than the owner's share of limits.memory; extract fewer "
              "labels, or filter out the largest lines");
}

}  // namespace

RuleScanner::RuleScanner(std::span<const Rule> rules, net::MemoryMeter& memory)
    : rules_(rules), results_(rules_.size()), filters_(make_targets()), charge_(memory) {}

std::vector<query::Query> RuleScanner::make_targets() {
  std::vector<query::Query> filters;
  std::map<std::string_view, std::size_t> positions;
  for (std::size_t rule = 0; rule < rules_.size(); ++rule) {
    for (std::size_t selector = 0; selector < rules_[rule].sources.size(); ++selector) {
      const query::Query& filter = rules_[rule].sources[selector].filter;
      const auto [position, is_new] = positions.try_emplace(filter.text(), filters.size());
      if (is_new) {
        filters.push_back(filter);
        filter_targets_.emplace_back();
      }
      filter_targets_[position->second].push_back(targets_.size());
      targets_.push_back({.rule = rule, .selector = selector});
    }
  }
  return filters;
}

std::uint32_t RuleScanner::levels() const {
  std::uint32_t levels = 0;
  for (const query::Query& query : filters_.queries()) levels |= query.levels();
  return levels;
}

std::string RuleScanner::filter(std::size_t bytes_max) const {
  constexpr std::size_t kFiltersMax = 8;
  if (filters_.queries().size() > kFiltersMax) return {};
  std::string text;
  for (const query::Query& query : filters_.queries()) {
    if (strip(query.text()).empty()) return {};
    text += fmt::format("{}({})", text.empty() ? "" : " OR ", query.text());
  }
  // The nodes compile it again, and leave the charge to the sender of an internal request.
  const std::size_t bytes = query::Query::memory_bound(text);
  if (bytes > bytes_max || !charge_.meter().add(bytes)) return {};
  // Together they may exceed a limit of queries.
  return query::Query::parse(text) ? text : std::string();
}

std::vector<RuleScanner::Request> RuleScanner::requests(WallTime from, WallTime until,
                                                        std::size_t bytes_max) const {
  // Each request visits every shard, and decodes again the batches that are not in columns yet.
  constexpr std::size_t kRequestsMax = 4;
  if (targets_.size() > kRequestsMax) return {};
  std::vector<Request> requests;
  std::size_t bytes = 0;
  for (std::size_t i = 0; i < targets_.size(); ++i) {
    const RulePlan& plan = *rules_[targets_[i].rule].plan;
    const RulePlan::Source& source = source_of(targets_[i]);
    if (source.filter.levels() == 0) continue;
    // The nodes compile the filter and the stages again, for one request at a time.
    bytes = std::max(bytes, plan.bytes());
    Intervals intervals = plan.intervals();
    intervals.from = from;
    intervals.until = until;
    requests.push_back({.target = i,
                        .source = &source,
                        .intervals = intervals,
                        .stages = interval_request(
                            intervals, plan.pushed_stages(targets_[i].selector, source.lines))});
  }
  if (bytes > bytes_max || !charge_.meter().add(bytes)) return {};
  return requests;
}

Result<void> RuleScanner::add(const ReadRecord& record) {
  matching_.clear();
  for (const std::uint32_t filter : filters_.matching(record)) {
    for (const std::size_t target : filter_targets_[filter]) {
      const std::vector<std::string>& streams = source_of(targets_[target]).streams;
      if (std::binary_search(streams.begin(), streams.end(), record.stream, std::less())) {
        matching_.push_back(target);
      }
    }
  }
  return matching_.empty() ? Result<void>() : hold(record, matching_);
}

Result<void> RuleScanner::add(const Request& request, const ReadRecord& record) {
  targets_[request.target].is_ordered = false;
  if (!request.source->filter.matches(record)) return {};
  return hold(record, {&request.target, 1});
}

Result<void> RuleScanner::add(const Request& request, const Counts& counts) {
  Target& target = targets_[request.target];
  target.is_ordered = false;
  TRY_ASSIGN(state, IntervalState::decode(counts.state, request.intervals));
  for (const auto& [name, interval] : state.streams) note_stream(target, name, interval);
  for (const IntervalState::Part& part : state.parts) {
    update(target, part.key, part.records,
           [&](Summary& summary) { return status_ = summary.merge(part.state); });
    TRY(charge(0));
  }
  return {};
}

Result<void> RuleScanner::hold(const ReadRecord& record, std::span<const std::size_t> targets) {
  // Hundreds of scans can run at once, so their blocks are small.
  constexpr std::size_t kHeldBytesMax = std::size_t{64} << 10;
  constexpr std::size_t kPendingRowsMax = 16'384;
  TRY(held_.copy(record));
  for (const std::size_t target : targets) targets_[target].pending.push_back(held_.rows().back());
  pending_rows_ += targets.size();
  TRY(charge(0));
  const bool is_full =
      held_.is_full() || held_memory_.bytes() >= kHeldBytesMax || pending_rows_ >= kPendingRowsMax;
  return is_full ? flush() : Result<void>();
}

Result<void> RuleScanner::flush() {
  for (Target& target : targets_) {
    if (!target.pending.empty()) TRY(add_pending(target));
  }
  held_.clear();
  held_memory_.reset();
  pending_rows_ = 0;
  return {};
}

Result<void> RuleScanner::add_pending(Target& target) {
  // In one arena, the vectors of a thousand rules would exist at the same time.
  query::Arena arena([this](std::size_t bytes) { return charge(bytes); });
  query::RecordRows block(arena);
  for (const query::Row row : std::exchange(target.pending, {})) {
    TRY_ASSIGN(record, held_.record(row));
    TRY(block.borrow(record));
  }
  TRY_ASSIGN(parts, rules_[target.rule].plan->intervals().divide(block, block.rows()));
  for (const auto& part : parts) {
    const std::int64_t interval = part.first.interval;
    const query::Selection rows = part.second;
    if (target.is_ordered && !target.open.empty() &&
        target.open.begin()->first.interval != interval)
      close(target);
    TRY_ASSIGN(streams, block.streams(rows));
    for (const std::string_view name : streams.entries.subspan(1))
      note_stream(target, name, interval);
    update(target, part.first, rows.size(), [&](Summary& summary) {
      Result<void> added = add_rows(summary, block, rows, charge_.meter());
      // A passing shortage must not become the result of the interval, so the scan is retried.
      if (!added && added.error().code() == Errc::kOverloaded) status_ = added;
      return added;
    });
    TRY(charge(arena.bytes()));
  }
  return {};
}

Result<void> RuleScanner::charge(std::size_t scratch) {
  const std::size_t bytes =
      bytes_ + held_memory_.bytes() + 2 * pending_rows_ * sizeof(query::Row) + scratch;
  if (status_ && bytes > charge_.bytes())
    status_ = charge_.set(bytes + net::MemoryMeter::kStepBytes);
  return status_;
}

void RuleScanner::update(Target& target, Intervals::Key key, std::uint64_t records,
                         FunctionRef<Result<void>(Summary&)> change) {
  Buckets& result = results_[target.rule];
  const std::int64_t interval = key.interval;
  const bool is_late = key.lag == Intervals::kTooLate;
  if (is_late) result.late[interval] += records;
  if ((is_late && result.late_unknown >= interval) || result.errors.contains(interval)) return;
  std::unique_ptr<Summary>& summary = target.open[key];
  if (!summary) {
    summary = rules_[target.rule].plan->summary(target.selector, &source_of(target).lines,
                                                charge_.meter());
    bytes_ += empty_summary_bytes(rules_[target.rule]) + summary->bytes();
  }
  const std::size_t before = summary->bytes();
  const Result<void> added = change(*summary);
  bytes_ = bytes_ - before + summary->bytes();
  if (is_late) {
    // A backlog must not keep the rule from evaluating the records that are on time.
    if (added && summary->bytes() <= kLateSummaryBytesMax) return;
    result.late_unknown = interval;
    bytes_ -= empty_summary_bytes(rules_[target.rule]) + summary->bytes();
    target.open.erase(key);
  } else if (!added) {
    result.errors.emplace(interval, added.error());
  } else if (summary->bytes() > kSummaryBytesMax) {
    result.errors.emplace(
        interval, Error(Errc::kTooLarge,
                        fmt::format("the groups of one interval exceed {}; group by fewer fields",
                                    human_bytes(kSummaryBytesMax))));
  }
}

void RuleScanner::note_stream(const Target& target, std::string_view name, std::int64_t interval) {
  constexpr std::size_t kEntryBytes = 80;
  const std::vector<RulePlan::Source>& sources = rules_[target.rule].sources;
  if (sources.size() == 1 && sources.front().streams.size() == 1) return;
  Buckets::Streams& streams = results_[target.rule].streams;
  if (const auto known = streams.find(name); known != streams.end()) {
    known->second = std::max(known->second, interval);
  } else if (streams.size() < Buckets::kStreamsMax) {
    streams.emplace(name, interval);
    bytes_ += kEntryBytes + name.size();
  }
}

void RuleScanner::close(Target& target) {
  Buckets& result = results_[target.rule];
  for (const auto& [key, summary] : std::exchange(target.open, {})) {
    bytes_ -= empty_summary_bytes(rules_[target.rule]) + summary->bytes();
    if (result.errors.contains(key.interval)) continue;
    result.summaries.push_back({.interval = key.interval,
                                .selector = target.selector,
                                .lag = key.lag,
                                .state = summary->encode()});
    bytes_ += sizeof(Bucket) + result.summaries.back().state.size();
  }
}

void RuleScanner::note_trimmed(std::string_view stream, WallTime newest) {
  const std::string reason = fmt::format(
      "records of '{}' that the rule needs were deleted by retention, eviction or a trim; keep "
      "records for longer than the rule's window and interval, or leave that stream out",
      stream);
  for (std::size_t rule = 0; rule < rules_.size(); ++rule) {
    keep_latest(results_[rule].lost,
                Omission{.reason = reason, .last = rules_[rule].plan->due_at(newest) + 1});
  }
}

Result<std::vector<Buckets>> RuleScanner::finish() {
  TRY(flush());
  for (Target& target : targets_) close(target);
  return std::move(results_);
}

}  // namespace lignum::server::alerts
