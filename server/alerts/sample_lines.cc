#include "server/alerts/sample_lines.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/logql/labels.h"
#include "net/logql/logql.h"
#include "net/logql/stages.h"
#include "net/proto/alert_log.pb.h"
#include "net/proto/rules.pb.h"
#include "net/wire/memory_meter.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/alerts/rule_plan.h"
#include "server/alerts/rule_state.h"
#include "server/alerts/scan.h"
#include "server/alerts/series_search.h"
#include "server/search/interval_sink.h"
#include "storage/format/decoded_record.h"
#include "storage/format/owned_record.h"
#include "storage/parse/line_parser.h"
#include "storage/query/match_cancellation.h"
#include "storage/query/pipeline/executor.h"
#include "storage/query/pipeline/pipeline.h"
#include "storage/query/pipeline/pushdown.h"
#include "storage/text/encoding.h"
#include "storage/text/utf8.h"

namespace lignum::server::alerts {

namespace {

// Returns one printable line of at most kSampleLineBytesMax.
std::string shown_line(std::string_view text) {
  std::string line = storage::without_colors(
      strip_right(text.substr(0, utf8_boundary(text, 8 * kSampleLineBytesMax))));
  std::ranges::replace_if(line, [](char c) { return c == '\n' || c == '\r'; }, ' ');
  line = visible(line);
  if (line.size() <= kSampleLineBytesMax) return line;
  return line.erase(utf8_boundary(line, kSampleLineBytesMax - 3)).append("...");
}

std::string_view message_of(const ReadRecord& record) {
  return {reinterpret_cast<const char*>(record.value.data()), record.value.size()};
}

// The line is what the stages have made of the record, so that a rule can mask it. Both functions
// return nothing if the record does not belong to the series.
Result<std::optional<std::string>> pipeline_line(const ReadRecord& record,
                                                 query::PipelineExecutor& stages) {
  TRY_ASSIGN(row, stages.add(record));
  if (!row) return std::nullopt;
  if (stages.pipeline().columns().empty() && !row->value.empty())
    return shown_line(message_of(*row));
  std::string pairs;
  for (const FieldView& field : row->fields) {
    if (pairs.size() > kSampleLineBytesMax) break;
    pairs += fmt::format("{}={} ", field.name, field.value.substr(0, 2 * kSampleLineBytesMax));
  }
  return shown_line(pairs);
}

Result<std::optional<std::string>> logql_line(const ReadRecord& record,
                                              const logql::LokiQuery& lines, const Labels& labels,
                                              net::MemoryMeter& memory) {
  logql::LokiRow row{.line = std::string(message_of(record)),
                     .labels = logql::LokiLabels(record, memory)};
  const bool belongs =
      lines.run_stages(row) && std::ranges::all_of(labels, [&row](const auto& each) {
        return label_value(row.labels.get(each.first)) == each.second;
      });
  TRY(memory.check());
  return belongs ? std::optional(shown_line(row.line)) : std::nullopt;
}

// Reads the lines of the series of one rule.
struct SeriesReader {
  const RulePlan& plan;
  const RulePlan::Source& source;
  std::size_t lines_max;
  OwnerAccess& owner;
  // The newest records that the rule's filter selects before `newest_until`, newest first.
  std::vector<OwnedRecord> newest = {};
  WallTime newest_until{};
  net::Grant newest_memory = {};

  // Series that fire together mostly have their lines among the same few records. Finding the end
  // of a burst takes several requests, so it is done once for all of them.
  [[nodiscard]] Result<void> read_newest(const SeriesSearch& search) {
    constexpr std::size_t kBytesMax = std::size_t{256} << 10;
    if (std::exchange(newest_until, search.until) == search.until) return {};
    newest.clear();
    newest_memory = owner.memory();
    const BackwardRead wanted{.from = search.since,
                              .until = search.until,
                              .streams = source.streams,
                              .filter = source.filter.text(),
                              .filter_stages = {}};
    return owner.read_backward(wanted, [this](const ReadRecord& record) -> Result<bool> {
      if (source.filter.matches(record))
        TRY(newest_memory.grow(newest.emplace_back(record).bytes()));
      return newest_memory.units() < kBytesMax;
    });
  }

  // Like OwnerAccess::read_backward().
  [[nodiscard]] Result<void> visit_newest(const auto& visit) const {
    query::MatchGuard guard([this] { return owner.pace([] { return Result<void>(); }); });
    std::vector<FieldView> fields;
    for (const OwnedRecord& record : newest) {
      const Result<bool> wants_more = visit(record.view(fields));
      TRY(guard.status());
      TRY(wants_more);
      if (!*wants_more) break;
    }
    return {};
  }

  // `has_peers` says that other series have the same window.
  [[nodiscard]] Result<std::string> read(const SeriesSearch& search, bool has_peers) {
    const bool is_logql = plan.query().logql();
    if (!is_logql && !search.is_exact) {
      return fail(Errc::kUnsupported, "the labels of the series are not the fields of 'by'");
    }
    net::Grant grant = owner.memory();
    net::MemoryMeter memory(grant, {});
    // The tail compiles the filter again.
    TRY(memory.add(2 * query::Pipeline::memory_bound(search.query)));
    TRY_ASSIGN(pipeline, query::Pipeline::parse(search.query));
    BackwardRead wanted{.from = search.since,
                        .until = search.until,
                        .streams = source.streams,
                        .filter = pipeline.has_filter() ? pipeline.filter().text() : "",
                        .filter_stages = query::stage_filter_request(pipeline)};
    // In LogQL, a value that names no stream was pushed as a label, to any of them.
    if (plan.pipeline() != nullptr ||
        std::ranges::count(wanted.streams, search.stream.value_or("")) > 0) {
      std::erase_if(wanted.streams,
                    [&](const auto& name) { return search.stream.value_or(name) != name; });
    }
    if (wanted.streams.empty()) return std::string();
    net::MemoryCharge charge(memory);
    query::PipelineExecutor stages(
        pipeline, {.on_memory = std::bind_front(&net::MemoryCharge::set, &charge)});
    std::deque<std::string> lines;
    const auto visit = [&](const ReadRecord& record) -> Result<bool> {
      const Intervals::Key key = plan.intervals().key_of(record.append_time, record.event_time);
      if (key.lag == Intervals::kTooLate || !pipeline.filter().matches(record)) return true;
      TRY_ASSIGN(line, is_logql ? logql_line(record, source.lines, search.labels, memory)
                                : pipeline_line(record, stages));
      if (line) lines.push_front(*std::move(line));
      return lines.size() < lines_max;
    };
    if (has_peers && !search.stream && read_newest(search)) TRY(visit_newest(visit));
    if (lines.size() < lines_max) {
      // The stages of a rule keep no state before its aggregation, so they can start again.
      lines.clear();
      TRY(owner.read_backward(wanted, visit));
    }
    return fmt::to_string(fmt::join(lines, "\n"));
  }
};

std::string excuse_for(std::string_view reason) {
  return fmt::format("(no sample lines: {})", shown_line(reason));
}

Result<void> read_all_series(SampleRead& read, OwnerAccess& owner) {
  const Check pace = [&owner] { return owner.pace([] { return Result<void>(); }); };
  TRY(pace());
  read.memory = owner.memory();
  for (const auto& [series, lines] : read.lines) {
    TRY(read.memory.grow(sample_bytes(series.second) + read.rule.samples() * kSampleLineBytesMax));
  }
  TRY_ASSIGN(plan, RulePlan::compile(read.rule.query(), owner.memory()));
  TRY_ASSIGN(readable, owner.readable_streams());
  net::Grant memory = owner.memory();
  TRY_ASSIGN(sources, plan->resolve(readable, memory, pace));
  if (sources.empty()) return fail(Errc::kUnsupported, "the query reads no records");
  SeriesReader reader{
      .plan = *plan, .source = sources.front(), .lines_max = read.rule.samples(), .owner = owner};
  for (auto& [series, lines] : read.lines) {
    lines = excuse_for("the series does not come from a single selector");
    const auto search = search_of(*plan, series.second, wall_time(series.first));
    if (!search) continue;
    const auto together = std::ranges::count(read.lines, series.first,
                                             [](const auto& each) { return each.first.first; });
    const Result<std::string> found = reader.read(*search, together > 1);
    lines = found ? *found : excuse_for(found.error().message());
    // The records were erased or deleted, or label_replace() has computed a label.
    if (lines.empty() && !plan->schedule().is_absence)
      lines = excuse_for("none was found for these labels");
  }
  return {};
}

// Returns the series that get lines, with the text that is sent if their read is too slow. A
// repetition replaces the annotations in Alertmanager, which may not have sent the newest alerts
// yet, so those come first.
SampleLines sampled_series(const auto& message) {
  std::vector<const schema::AlertSeries*> firing;
  for (const schema::AlertSeries& series : message.series()) {
    if (series.notified() && series.resolved_us() == 0) firing.push_back(&series);
  }
  SampleLines wanted;
  while (!firing.empty() && wanted.size() < kSampledSeriesMax) {
    const auto newest = std::ranges::max_element(firing, {}, &schema::AlertSeries::firing_us);
    wanted[{(*newest)->firing_us(), decode_labels((*newest)->labels())}] =
        excuse_for(kSamplesAreLate);
    firing.erase(newest);
  }
  return wanted;
}

// A waiting notification has an earlier version of its rule. A user who has since turned the lines
// off, or added a mask to the query, expects that no more of them leave the cluster.
bool may_send_lines(const schema::AlertRuleState& state, const schema::AlertRule& rule) {
  return rule.samples() != 0 && state.rule().samples() != 0 && !state.removed() &&
         rule.query().text() == state.rule().query().text();
}

}  // namespace

void read_sample_lines(SampleRead& read, OwnerAccess& owner) {
  const Result<void> done = read_all_series(read, owner);
  if (done) return;
  for (auto& [series, lines] : read.lines) lines = excuse_for(done.error().message());
}

bool SampleCache::must_wait(const schema::AlertRuleState& state,
                            const schema::AlertNotification* notification, const Times& times,
                            MonotonicTime now) {
  // Each receiver of a rule may be at another notification.
  constexpr std::size_t kEntriesPerRuleMax = 8;
  // The waits of a backlog would add up, and delay its newest notification.
  constexpr std::uint64_t kBacklogMax = 2;
  const schema::AlertRule& rule = notification != nullptr ? notification->rule() : state.rule();
  if (!may_send_lines(state, rule) || now >= times.due_since + kSampleWaitMax ||
      (notification != nullptr && state.notifications() > notification->number() + kBacklogMax)) {
    return false;
  }
  SampleLines missing =
      notification != nullptr ? sampled_series(*notification) : sampled_series(state);
  std::deque<Entry>& entries = entries_[rule.name()];
  for (const Entry& entry : entries) {
    if (!entry.is_done || !entry.serves(rule, times.fresh_since)) continue;
    for (const auto& [series, lines] : entry.lines) missing.erase(series);
  }
  if (missing.empty()) return false;
  if (entries.empty() || entries.back().is_done) {
    if (entries.size() == kEntriesPerRuleMax) entries.pop_front();
    entries.push_back(
        {.id = ++reads_, .changed_us = rule.changed_us(), .requested_at = now, .lines = missing});
    work_.reads.push_back({.id = reads_, .rule = rule, .lines = std::move(missing)});
  }
  const MonotonicTime until =
      std::min(times.due_since, entries.back().requested_at) + kSampleWaitMax;
  if (now < until) work_.wake_at = std::min(until, work_.wake_at.value_or(until));
  return now < until;
}

SampleLines SampleCache::lines_of(const schema::AlertRuleState& state,
                                  const schema::AlertRule& rule, MonotonicTime fresh_since) const {
  SampleLines lines;
  const auto found = entries_.find(rule.name());
  if (found == entries_.end() || !may_send_lines(state, rule)) return lines;
  for (const Entry& entry : found->second) {
    if (entry.serves(rule, fresh_since)) lines.insert(entry.lines.begin(), entry.lines.end());
  }
  return lines;
}

void SampleCache::on_result(SampleRead read) {
  for (Entry& entry : entries_[read.rule.name()]) {
    if (entry.id != read.id) continue;
    entry.lines = std::move(read.lines);
    entry.memory = std::move(read.memory);
    entry.is_done = true;
    return;
  }
}

void SampleCache::expire(MonotonicTime now) {
  // Longer than a read, but shorter than the time between two repetitions.
  constexpr Duration kKeepLateFor = 30 * kSecond;
  const auto is_late = [late = excuse_for(kSamplesAreLate)](const auto& each) {
    return each.second == late;
  };
  for (auto& [name, entries] : entries_) {
    while (!entries.empty() && now - entries.front().requested_at >= kKeepSamplesFor)
      entries.pop_front();
    for (Entry& entry : entries) {
      if (entry.is_done && now - entry.requested_at >= kKeepLateFor)
        std::erase_if(entry.lines, is_late);
    }
  }
  std::erase_if(entries_, [](const auto& each) { return each.second.empty(); });
}

}  // namespace lignum::server::alerts
