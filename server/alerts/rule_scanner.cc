#include "server/alerts/rule_scanner.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/alerts/rule_plan.h"
#include "storage/format/decoded_record.h"
#include "storage/query/query.h"
#include "storage/text/encoding.h"
#include "storage/text/units.h"

namespace lignum::server::alerts {

namespace {

// The memory of a summary without groups.
constexpr std::size_t kEmptySummaryBytes = 2048;
constexpr std::size_t kLateSummaryBytesMax = std::size_t{256} << 10;

}  // namespace

RuleScanner::RuleScanner(std::vector<Rule> rules, net::MemoryMeter& memory)
    : rules_(std::move(rules)),
      results_(rules_.size()),
      filters_(make_targets()),
      charge_(memory) {}

std::vector<query::Query> RuleScanner::make_targets() {
  std::vector<query::Query> filters;
  std::map<std::string_view, std::size_t> positions;
  for (std::size_t rule = 0; rule < rules_.size(); ++rule) {
    for (std::size_t selector = 0; selector < rules_[rule].sources.size(); ++selector) {
      const query::Query& filter = rules_[rule].sources[selector].filter;
      const auto [position, is_new] = positions.try_emplace(filter.text(), filters.size());
      if (is_new) {
        filters.push_back(filter);
        targets_.emplace_back();
      }
      targets_[position->second].push_back({.rule = rule, .selector = selector});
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

Result<void> RuleScanner::add(const ReadRecord& record) {
  for (const std::uint32_t filter : filters_.matching(record)) {
    for (Target& target : targets_[filter]) {
      const std::vector<std::string>& streams =
          rules_[target.rule].sources[target.selector].streams;
      if (!std::binary_search(streams.begin(), streams.end(), record.stream, std::less())) continue;
      add_to(target, record);
      if (bytes_ > charge_.bytes()) TRY(charge_.set(bytes_ + net::MemoryMeter::kStepBytes));
    }
  }
  return {};
}

void RuleScanner::add_to(Target& target, const ReadRecord& record) {
  const Rule& rule = rules_[target.rule];
  Buckets& result = results_[target.rule];
  const std::int64_t interval = rule.plan->due_at(record.append_time) + 1;
  if (interval != target.interval) close_interval(target);
  target.interval = interval;
  note_stream(target, record.stream);
  const std::optional<std::int64_t> lag = rule.plan->lag_of(record);
  if (!lag) ++result.late[interval];
  if ((!lag && result.late_unknown == interval) || result.errors.contains(interval)) return;
  std::unique_ptr<Summary>& summary = target.open[lag.value_or(Bucket::kTooLate)];
  if (!summary) {
    summary = rule.plan->summary(target.selector, interval, &rule.sources[target.selector].lines);
    bytes_ += kEmptySummaryBytes + summary->bytes();
  }
  bytes_ -= summary->bytes();
  const Result<void> added = summary->add(record);
  bytes_ += summary->bytes();
  if (!lag) {
    // A backlog must not keep the rule from evaluating the records that are on time.
    if (added && summary->bytes() <= kLateSummaryBytesMax) return;
    result.late_unknown = interval;
    bytes_ -= kEmptySummaryBytes + summary->bytes();
    target.open.erase(Bucket::kTooLate);
  } else if (!added) {
    result.errors.emplace(interval, added.error());
  } else if (summary->bytes() > kSummaryBytesMax) {
    result.errors.emplace(
        interval, Error(Errc::kTooLarge,
                        fmt::format("the groups of one interval exceed {}; group by fewer fields",
                                    human_bytes(kSummaryBytesMax))));
  }
}

void RuleScanner::note_stream(const Target& target, std::string_view name) {
  constexpr std::size_t kEntryBytes = 80;
  const std::vector<RulePlan::Source>& sources = rules_[target.rule].sources;
  if (sources.size() == 1 && sources.front().streams.size() == 1) return;
  Buckets::Streams& streams = results_[target.rule].streams;
  if (const auto known = streams.find(name); known != streams.end()) {
    known->second = std::max(known->second, target.interval);
  } else if (streams.size() < Buckets::kStreamsMax) {
    streams.emplace(name, target.interval);
    bytes_ += kEntryBytes + name.size();
  }
}

void RuleScanner::close_interval(Target& target) {
  Buckets& result = results_[target.rule];
  for (const auto& [lag, summary] : std::exchange(target.open, {})) {
    bytes_ -= kEmptySummaryBytes + summary->bytes();
    if (result.errors.contains(target.interval)) continue;
    result.summaries.push_back({.interval = target.interval,
                                .selector = target.selector,
                                .lag = lag,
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

std::vector<Buckets> RuleScanner::finish() {
  for (std::vector<Target>& targets : targets_) {
    for (Target& target : targets) close_interval(target);
  }
  return std::move(results_);
}

}  // namespace lignum::server::alerts
