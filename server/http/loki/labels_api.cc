// Loki's endpoints for labels, label values, series, volumes and detected fields.
//
// Loki serves these from its index. Here the nodes count the records where possible; other requests
// are served by scanning the lines.

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <cmath>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <ranges>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "net/client/client.h"
#include "net/logql/filter.h"
#include "net/logql/labels.h"
#include "net/logql/lexer.h"
#include "net/logql/logql.h"
#include "net/logql/metric_evaluation.h"
#include "net/logql/metric_expr.h"
#include "net/logql/query_runner.h"
#include "net/logql/range_aggregation.h"
#include "net/logql/range_pushdown.h"
#include "net/logql/stages.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "server/http/exchange.h"
#include "server/http/handler_context.h"
#include "server/http/loki/loki_reader.h"
#include "server/http/loki/parameters.h"
#include "server/http/loki/replies.h"
#include "server/http/request.h"
#include "server/http/routes.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/format/record_fields.h"
#include "storage/query/count_aggregation.h"
#include "storage/query/match_cancellation.h"

namespace lignum::server::http {

namespace {

// A result that reaches one of these limits carries a warning.

// Lines scanned for a request that the nodes cannot serve by counting.
constexpr std::uint64_t kScannedLinesMax = 100'000;
// Beyond this number of lines, their size is estimated from kSampledLines of them.
constexpr std::uint64_t kMeasuredLinesMax = 10'000;
constexpr std::uint64_t kSampledLines = 1'000;
// Label values, or points of all volumes together.
constexpr std::size_t kGroupsMax = 100'000;
// In addition to one for each stream.
constexpr std::size_t kLabelSetsMax = 20'000;
// Above this total size, the labels with the highest cardinality are dropped from the label sets.
constexpr std::size_t kLabelBytesMax = std::size_t{32} << 20;

// The lines that a request is about.
struct Scope {
  logql::LokiQuery query;
  logql::TimestampRange range;
};

Result<logql::LokiQuery> log_query(LokiReader& reader, const std::string& text) {
  if (text.find_first_not_of(" {}") == std::string::npos) return logql::LokiQuery{};
  TRY_ASSIGN(query,
             logql::loki_query(reader.client(), text, reader.memory(), reader.missing_shards()));
  if (!query.metric) return query;
  return fail(Errc::kInvalidArgument, "this endpoint takes a stream selector, not a metric query");
}

Result<Scope> scope_of(LokiReader& reader, std::chrono::hours lookback = std::chrono::hours(1)) {
  const Request& request = reader.exchange().request();
  TRY_ASSIGN(range, loki_bounds(request, lookback));
  TRY_ASSIGN(query, log_query(reader, request.parameter("query").value_or("")));
  return Scope{.query = std::move(query), .range = range};
}

// Visits the newest kScannedLinesMax lines.
Result<void> scan(LokiReader& reader, const Scope& scope,
                  const CopyableFunction<void(const logql::LokiLine&)>& visit) {
  std::uint64_t lines = 0;
  const auto take = [&](const logql::LokiLine& line, const ReadRecord& /*record*/) {
    if (++lines <= kScannedLinesMax) {
      visit(line);
    } else {
      reader.warnings().insert(fmt::format(
          "only the newest {} lines were examined; use a shorter range or a narrower selector",
          kScannedLinesMax));
    }
    return true;
  };
  return reader.each_line(scope.query, {.range = scope.range, .limit = kScannedLinesMax + 1}, take);
}

// Keeps the first `limit` items, or `otherwise` of them with a warning.
template <class Item>
void keep_first(LokiReader& reader, std::optional<std::uint64_t> limit, std::uint64_t otherwise,
                std::vector<Item>& items) {
  if (items.size() <= limit.value_or(otherwise)) return;
  if (!limit) {
    reader.warnings().insert(fmt::format(
        "only {} of {} results are shown; raise the parameter limit", otherwise, items.size()));
  }
  items.resize(limit.value_or(otherwise));
}

// Every line has a detected_level, and Loki does not list it among the labels of streams. An
// agent's position differs in every line, and so selects nothing useful.
bool is_indexed(std::string_view name) {
  return name != "detected_level" && name != kPositionField;
}

bool is_indexed(const logql::LokiLabel& label) {
  return !label.value.empty() && is_indexed(label.name);
}

// ---------------------------------------------------------------- lines by label values

// The number and size of lines, by time and by the values of some labels.
class LineStats {
 public:
  struct Group {
    // The start of a step, or the epoch.
    WallTime time{};
    // One for each label; empty if the lines lack it.
    std::vector<std::string> values;
    friend auto operator<=>(const Group&, const Group&) = default;
  };
  struct Volume {
    std::uint64_t lines = 0;
    double bytes = 0;
  };

  // `reader` and `scope` must outlive this object. Steps begin at the start of the range; 0 means
  // no steps.
  LineStats(LokiReader& reader, const Scope& scope, std::vector<std::string> labels, Duration step)
      : reader_(reader),
        scope_(scope),
        labels_(std::move(labels)),
        steps_{.interval = step, .field = {}, .origin = logql::event_times_of(scope.range).start} {}

  // Call one of the next three. This one may leave the bytes at 0.
  Result<void> count() {
    const std::optional<CountBy> by = count_by();
    return by ? count_on_nodes(*by) : read();
  }

  Result<void> measure() {
    const std::optional<CountBy> by = count_by();
    if (by) TRY(count_on_nodes(*by));
    if (lines_ > kMeasuredLinesMax) return estimate_bytes();
    groups_.clear();
    charge_.clear();
    return read();
  }

  // Groups by label name instead of by value. If no labels were given, all labels of the lines are
  // used.
  Result<void> measure_names() {
    return scan(reader_, scope_, [this](const logql::LokiLine& line) {
      for (const logql::LokiLabel& label : line.row.labels.all()) {
        if (!query::may_continue(labels_.size())) return;
        const bool wanted =
            labels_.empty() || std::ranges::find(labels_, label.name) != labels_.end();
        if (wanted && is_indexed(label)) add(line, {label.name});
      }
    });
  }

  [[nodiscard]] const std::map<Group, Volume>& groups() const { return groups_; }

 private:
  // Returns nothing if the nodes cannot distinguish the groups.
  [[nodiscard]] std::optional<CountBy> count_by() const {
    if (!scope_.query.stages.empty()) return std::nullopt;
    CountBy by = steps_;
    for (const std::string& label : labels_) {
      by.stream = by.stream || label == "stream";
      by.level = by.level || logql::is_level_label(label);
      if (logql::is_level_label(label)) continue;
      const auto field =
          label == "stream" ? std::string(logql::kPushedStreamField) : logql::field_of_label(label);
      if (!field || !by.second_field.empty()) return std::nullopt;
      (by.field.empty() ? by.field : by.second_field) = *field;
    }
    return by;
  }

  [[nodiscard]] std::vector<std::string> values_of(const RecordGroup& group) const {
    std::vector<std::string> values;
    bool first_field = true;
    for (const std::string& label : labels_) {
      if (logql::is_level_label(label)) {
        const std::string_view none = label == "level" ? "" : logql::kUnknownLevel;
        values.emplace_back(group.level ? level_name(*group.level) : none);
      } else {
        const bool first = std::exchange(first_field, false);
        values.push_back((first ? group.value : group.second_value).value_or(""));
        if (label == "stream" && values.back().empty()) values.back() = group.stream;
      }
    }
    return values;
  }

  Result<void> count_on_nodes(const CountBy& by) {
    return reader_.each_count(scope_.query, scope_.range, by, [this](const Counts& counts) {
      for (const auto& [group, lines] : counts.records) {
        add({.time = group.time, .values = values_of(group)}, {.lines = lines});
      }
    });
  }

  Result<void> read() {
    return scan(reader_, scope_, [this](const logql::LokiLine& line) {
      std::vector<std::string> values;
      if (!query::may_continue(labels_.size() * sizeof(std::string))) return;
      values.reserve(labels_.size());
      for (const std::string& label : labels_) values.emplace_back(line.row.labels.get(label));
      add(line, std::move(values));
    });
  }

  Result<void> estimate_bytes() {
    Volume sample;
    TRY(reader_.each_line(scope_.query, {.range = scope_.range, .limit = kSampledLines},
                          [&sample](const logql::LokiLine& line, const ReadRecord& /*record*/) {
                            ++sample.lines;
                            sample.bytes += static_cast<double>(line.row.line.size());
                            return true;
                          }));
    const double mean =
        sample.bytes / static_cast<double>(std::max<std::uint64_t>(sample.lines, 1));
    for (auto& [group, volume] : groups_) volume.bytes = mean * static_cast<double>(volume.lines);
    reader_.warnings().insert(
        fmt::format("bytes are estimated from the size of the newest {} lines", kSampledLines));
    return {};
  }

  void add(const logql::LokiLine& line, std::vector<std::string> values) {
    const WallTime time = steps_.interval > Duration::zero()
                              ? query::interval_start(line.time / 1'000'000, steps_)
                              : WallTime();
    add({.time = time, .values = std::move(values)},
        {.lines = 1, .bytes = static_cast<double>(line.row.line.size())});
  }

  // Including the two copies in a series of volumes, and the reply.
  [[nodiscard]] std::size_t group_bytes(const Group& group) const {
    std::size_t bytes = 2 * sizeof(logql::LokiSeries) + sizeof(Group) + sizeof(Volume);
    for (std::size_t i = 0; i < group.values.size(); ++i) {
      const std::string& value = group.values[i];
      bytes += reply_memory(value) + 2 * value.size();
      if (!value.empty() && i < labels_.size()) bytes += reply_memory(labels_[i]);
    }
    return bytes;
  }

  void add(Group group, const Volume& more) {
    lines_ += more.lines;
    if (!groups_.contains(group)) {
      if (groups_.size() >= kGroupsMax) {
        reader_.warnings().insert(fmt::format(
            "the result is limited to {} values; use a shorter range or a narrower selector",
            groups_.size()));
        return;
      }
      if (!charge_.add(group_bytes(group))) return;
    }
    Volume& volume = groups_[std::move(group)];
    volume.lines += more.lines;
    volume.bytes += more.bytes;
  }

  LokiReader& reader_;
  const Scope& scope_;
  const std::vector<std::string> labels_;
  const CountBy steps_;
  std::map<Group, Volume> groups_;
  std::uint64_t lines_ = 0;
  net::MemoryCharge charge_{reader_.memory()};
};

// ---------------------------------------------------------------- labels and their values

constexpr std::chrono::hours kLabelLookback{6};

// Returns false if names may be missing.
Result<bool> add_counted_names(LokiReader& reader, const Scope& scope,
                               std::set<std::string>& names) {
  bool complete = true;
  bool has_fields = false;
  const CountBy by{.level = true, .field = std::string(kNoField)};
  TRY(reader.each_count(scope.query, scope.range, by, [&](const Counts& counts) {
    complete = complete && counts.other_fields.size() < query::kOtherFieldsMax;
    has_fields = has_fields || !counts.other_fields.empty();
    for (const std::string& field : counts.other_fields) {
      if (field == kPositionField) continue;
      const std::string name = logql::label_name(field);
      const bool taken = name == "stream" || name == "detected_level";
      const bool is_new =
          names.insert(taken ? name + std::string(logql::kExtractedSuffix) : name).second;
      if (is_new && !reader.memory().add(name.size() + reply_memory(name))) return;
    }
    for (const auto& [group, lines] : counts.records) {
      names.insert("stream");
      if (group.level) names.insert("level");
    }
  }));
  if (!complete || !has_fields) return complete;
  // The nodes count by the names of fields without reading their values, so the members of objects
  // come from a sample.
  constexpr std::uint64_t kMemberSampleLines = 200;
  const auto add_labels = [&](const logql::LokiLine& line, const ReadRecord& /*record*/) {
    return std::ranges::all_of(line.row.labels.all(), [&](const logql::LokiLabel& label) {
      return !is_indexed(label) || !logql::may_name_member(label.name) ||
             !names.insert(label.name).second ||
             reader.memory().add(label.name.size() + reply_memory(label.name)).has_value();
    });
  };
  TRY(reader.each_line(scope.query, {.range = scope.range, .limit = kMemberSampleLines},
                       add_labels));
  return true;
}

Result<std::string> labels(LokiReader& reader) {
  TRY(take_loki_parameters(reader.exchange().request(), reader.memory(),
                           {"query", "start", "end", "since"}));
  TRY_ASSIGN(scope, scope_of(reader, kLabelLookback));
  std::set<std::string> names;
  TRY_ASSIGN(complete, scope.query.stages.empty() ? add_counted_names(reader, scope, names)
                                                  : Result<bool>(false));
  if (!complete) {
    LineStats table(reader, scope, {}, Duration::zero());
    TRY(table.measure_names());
    for (const auto& [group, volume] : table.groups()) names.insert(group.values.front());
  }
  return loki_names(std::vector(names.begin(), names.end()));
}

Result<std::string> label_values(LokiReader& reader) {
  Request& request = reader.exchange().request();
  TRY(take_loki_parameters(request, reader.memory(), {"query", "start", "end", "since"}));
  TRY_ASSIGN(scope, scope_of(reader, kLabelLookback));
  LineStats table(reader, scope, {request.path.at(4)}, Duration::zero());
  TRY(table.count());
  std::vector<std::string> values;
  for (const auto& [group, volume] : table.groups()) {
    if (!group.values.front().empty()) values.push_back(group.values.front());
  }
  return loki_names(values);
}

// ---------------------------------------------------------------- series

// The distinct sets of labels that lines have.
//
// A record does not say which of its fields were labels of a Loki stream, and which were metadata
// such as a request ID. While there are too many sets, the labels with the most values are left
// out.
class LabelSets {
 public:
  using Labels = std::map<std::string, std::string>;

  // `reader` must outlive this object.
  explicit LabelSets(LokiReader& reader) : reader_(reader) {}

  Result<void> add(const Scope& scope) {
    // Most requests need one round, or two if the lines have IDs. A stage may fail on a line, which
    // would fail an aggregation.
    constexpr int kRoundsMax = 5;
    for (int round = 0; round < kRoundsMax && scope.query.stages.empty(); ++round) {
      TRY_ASSIGN(is_complete, group_on_nodes(scope));
      if (is_complete) return {};
    }
    return scan(reader_, scope, [this](const logql::LokiLine& line) { add_line(line); });
  }

  [[nodiscard]] const std::set<Labels>& all() const { return sets_; }

  [[nodiscard]] std::map<std::string, std::set<std::string>> values() const {
    std::map<std::string, std::set<std::string>> values;
    for (const Labels& labels : sets_) {
      for (const auto& [name, value] : labels) values[name].insert(value);
    }
    return values;
  }

 private:
  // The label sets are the series of a count without `by`, for which the nodes read no message.
  // Returns false once a further label is left out: it is cheaper to ask again without that label
  // than to receive a set for each of its values.
  Result<bool> group_on_nodes(const Scope& scope) {
    const std::size_t known = left_out_.size();
    const logql::RangeAggregation count{
        .source = {},
        .by = logql::LokiGrouping{.labels = {left_out_.begin(), left_out_.end()}, .without = true},
        .text = fmt::format("count_over_time({}\n[1s])",
                            scope.query.text.empty() ? "{}" : scope.query.text)};
    bool is_outdated = false;
    const Result<void> done = reader_.aggregate(
        scope.query, logql::event_times_of(scope.range),
        logql::range_request(count, std::nullopt, scope.query.named_streams),
        [&](const Tail::Item& item) -> Result<void> {
          TRY(add_item(scope, item));
          is_outdated = left_out_.size() > known;
          return is_outdated ? fail(Errc::kCancelled, "a label was left out") : Result<void>();
        });
    TRY(is_outdated ? reader_.memory().check() : done);
    return !is_outdated;
  }

  Result<void> add_item(const Scope& scope, const Tail::Item& item) {
    if (const auto* const record = std::get_if<ReadRecord>(&item)) {
      if (const auto line = logql::loki_line(scope.query, *record, reader_.memory()))
        add_line(*line);
    }
    const auto* const counts = std::get_if<Counts>(&item);
    if (counts == nullptr) return {};
    return logql::each_series(counts->state, [this](logql::SeriesLabels series) {
      Labels labels;
      for (auto& [name, value] : series) {
        if (is_indexed(name)) labels.emplace(std::move(name), std::move(value));
      }
      add_set(std::move(labels));
    });
  }

  void add_line(const logql::LokiLine& line) {
    Labels labels;
    for (const logql::LokiLabel& label : line.row.labels.all()) {
      if (is_indexed(label)) labels.emplace(label.name, label.value);
    }
    add_set(std::move(labels));
  }

  void add_set(Labels labels) {
    // The reader ends the request after a refusal.
    if (!reader_.memory().check()) return;
    if (const auto stream = labels.find("stream"); stream != labels.end())
      streams_.insert(stream->second);
    insert(std::move(labels));
    // Each call halves the largest number of values.
    for (bool shrinks = true; shrinks && is_too_large();) shrinks = leave_out_widest();
  }

  [[nodiscard]] bool is_too_large() const {
    return sets_.size() > kLabelSetsMax + streams_.size() ||
           bytes_ > std::min(kLabelBytesMax, reader_.memory().limit() / 8);
  }

  void insert(Labels labels) {
    std::erase_if(labels, [this](const auto& label) { return left_out_.contains(label.first); });
    const auto [set, is_new] = sets_.insert(std::move(labels));
    if (!is_new) return;
    std::size_t bytes = 0;
    for (const auto& [name, value] : *set) {
      bytes_ += sizeof(Field) + name.size() + value.size();
      bytes += name.size() + value.size() + reply_memory(name) + reply_memory(value);
    }
    // The reader ends the scan after a refusal.
    static_cast<void>(charge_.add(bytes));
  }

  // Returns false if only the label `stream` is left, or if the query must stop.
  bool leave_out_widest() {
    constexpr std::size_t kNamedMax = 20;
    // This rebuilds all sets, and crafted records can cause that every few lines.
    if (!query::may_continue(bytes_)) return false;
    auto candidates = values();
    candidates.erase("stream");
    std::size_t most = 0;
    for (const auto& [name, found] : candidates) most = std::max(most, found.size());
    for (const auto& [name, found] : candidates) {
      if (2 * found.size() <= most) continue;
      if (!reader_.memory().add(reply_memory(name))) return false;
      left_out_.insert(name);
      reader_.warnings().insert(fmt::format(
          "{} left out because there are too many series; use a shorter range or a narrower "
          "selector",
          left_out_.size() <= kNamedMax ? "the label " + name + " is" : "further labels are"));
    }
    bytes_ = 0;
    charge_.clear();
    for (const Labels& labels : std::exchange(sets_, {})) insert(labels);
    return !candidates.empty();
  }

  LokiReader& reader_;
  std::set<Labels> sets_;
  std::size_t bytes_ = 0;
  net::MemoryCharge charge_{reader_.memory()};
  std::set<std::string> streams_;
  std::set<std::string> left_out_;
};

Result<std::string> series(LokiReader& reader) {
  Request& request = reader.exchange().request();
  TRY(take_loki_parameters(request, reader.memory(),
                           {"match[]", "match", "query", "start", "end", "since"}));
  TRY_ASSIGN(range, loki_bounds(request));
  std::set<std::string> selectors;
  for (const auto& [name, value] : request.parameters) {
    if (name.starts_with("match") || name == "query") selectors.insert(value);
  }
  if (selectors.empty()) selectors.emplace();
  LabelSets sets(reader);
  for (const std::string& selector : selectors) {
    TRY_ASSIGN(query, log_query(reader, selector));
    TRY(sets.add({.query = std::move(query), .range = range}));
  }
  std::vector<std::vector<Field>> all;
  for (const LabelSets::Labels& labels : sets.all()) {
    std::vector<Field>& fields = all.emplace_back();
    for (const auto& [name, value] : labels) fields.push_back({.name = name, .value = value});
  }
  return loki_series(all);
}

Result<std::string> detected_labels(LokiReader& reader) {
  TRY(take_loki_parameters(reader.exchange().request(), reader.memory(),
                           {"query", "start", "end", "since"}));
  TRY_ASSIGN(scope, scope_of(reader));
  LabelSets sets(reader);
  TRY(sets.add(scope));
  std::vector<DetectedField> labels;
  for (auto& [name, values] : sets.values()) {
    labels.push_back({.name = name, .type = {}, .values = std::move(values), .parser = {}});
  }
  return loki_detected_labels(labels);
}

// ---------------------------------------------------------------- sizes

Result<std::string> stats(LokiReader& reader) {
  TRY(take_loki_parameters(reader.exchange().request(), reader.memory(),
                           {"query", "start", "end", "since"}));
  TRY_ASSIGN(scope, scope_of(reader));
  LineStats table(reader, scope, {"stream"}, Duration::zero());
  TRY(table.measure());
  LokiStats sum{.streams = table.groups().size(), .chunks = table.groups().size()};
  for (const auto& [group, volume] : table.groups()) {
    sum.entries += volume.lines;
    sum.bytes += static_cast<std::uint64_t>(std::llround(volume.bytes));
  }
  return loki_stats(sum);
}

// How the volumes of a request are aggregated.
struct VolumeGrouping {
  std::vector<std::string> labels;
  // The labels are those of targetLabels: lines without one of them do not count.
  bool targeted = false;
  // aggregateBy=labels
  bool by_name = false;
};

Result<VolumeGrouping> volume_grouping(const Request& request) {
  const std::string by = request.parameter("aggregateBy").value_or("series");
  if (by != "series" && by != "labels") {
    return fail(Errc::kInvalidArgument,
                fmt::format("aggregateBy: '{}' must be series or labels", by));
  }
  std::set<std::string> labels;
  const std::string targets = request.parameter("targetLabels").value_or("");
  for (const auto name : std::views::split(targets, ',')) labels.emplace(name.begin(), name.end());
  if (labels.empty() && by == "series") {
    const std::string selector = request.parameter("query").value_or("");
    logql::LogqlLexer in(selector);
    for (bool more = in.take("{"); more && !in.sees("}"); more = in.take(",")) {
      TRY_ASSIGN(matcher, logql::read_matcher(in));
      labels.insert(matcher.label);
    }
    if (labels.empty()) labels.insert("stream");
  }
  return VolumeGrouping{.labels = {labels.begin(), labels.end()},
                        .targeted = !targets.empty(),
                        .by_name = by == "labels"};
}

std::vector<Field> volume_labels(const VolumeGrouping& by, const std::vector<std::string>& values) {
  if (by.by_name) return {{.name = values.front(), .value = ""}};
  std::vector<Field> labels;
  for (std::size_t i = 0; i < values.size(); ++i) {
    if (!values[i].empty()) labels.push_back({.name = by.labels[i], .value = values[i]});
  }
  return labels;
}

// The largest first. A point has the bytes of the step that ends at its time.
std::vector<logql::LokiSeries> volume_series(const LineStats& table, const VolumeGrouping& by,
                                             Duration step, WallTime end) {
  std::map<std::vector<std::string>, logql::LokiSeries> by_values;
  for (const auto& [group, volume] : table.groups()) {
    if (by.targeted && std::ranges::any_of(group.values, &std::string::empty)) continue;
    logql::LokiSeries& series = by_values[group.values];
    if (series.points.empty()) series.labels = volume_labels(by, group.values);
    const WallTime time = step > Duration::zero() ? std::min(group.time + step, end) : end;
    series.points.push_back({.time = to_millis(time), .value = std::round(volume.bytes)});
  }
  std::multimap<double, logql::LokiSeries, std::greater<>> by_size;
  for (auto& [values, series] : by_values) {
    double bytes = 0;
    for (const logql::LokiPoint& point : series.points) bytes += point.value;
    by_size.emplace(bytes, std::move(series));
  }
  std::vector<logql::LokiSeries> all;
  all.reserve(by_size.size());
  for (auto& [bytes, series] : by_size) all.push_back(std::move(series));
  return all;
}

Result<std::string> volume(LokiReader& reader) {
  constexpr std::uint64_t kSeries = 100;
  constexpr std::int64_t kPointsMax = 11'000;
  Request& request = reader.exchange().request();
  TRY(take_loki_parameters(
      request, reader.memory(),
      {"query", "start", "end", "since", "limit", "step", "targetLabels", "aggregateBy"}));
  TRY_ASSIGN(scope, scope_of(reader));
  TRY_ASSIGN(by, volume_grouping(request));
  TRY_ASSIGN(limit, request.number("limit"));
  TRY_ASSIGN(given_step, loki_step(request, scope.range));
  const Duration step = request.path.back() == "volume" ? Duration::zero() : given_step;
  const logql::LokiRange times = logql::event_times_of(scope.range);
  if (step > Duration::zero() && (times.end - times.start) / step > kPointsMax) {
    return fail(Errc::kInvalidArgument,
                fmt::format("more than {} points; use a longer step", kPointsMax));
  }
  LineStats table(reader, scope, by.labels, step);
  TRY(by.by_name ? table.measure_names() : table.measure());
  std::vector<logql::LokiSeries> all = volume_series(table, by, step, times.end);
  // For this endpoint, Loki treats 0 as the default.
  keep_first(reader, limit == 0 ? std::nullopt : limit, kSeries, all);
  return step > Duration::zero() ? loki_matrix(all) : loki_vector(all);
}

// ---------------------------------------------------------------- fields

// The fields of the newest lines, or the values of one of them. As in Loki, step has no effect.
Result<std::string> fields(LokiReader& reader) {
  constexpr std::uint64_t kResults = 1'000;
  Request& request = reader.exchange().request();
  TRY(take_loki_parameters(
      request, reader.memory(),
      {"query", "start", "end", "since", "line_limit", "limit", "field_limit", "step"}));
  TRY_ASSIGN(scope, scope_of(reader));
  TRY(loki_step(request, scope.range));
  TRY_ASSIGN(limit, loki_count(request, request.parameter("limit") ? "limit" : "field_limit"));
  TRY_ASSIGN(line_limit, loki_line_limit(request, "line_limit"));
  TRY_ASSIGN(lines, reader.lines(scope.query, {.range = scope.range, .limit = line_limit}));
  std::vector<logql::LokiRow> rows;
  rows.reserve(lines.size());
  for (logql::LokiLine& line : lines) rows.push_back(std::move(line.row));
  TRY_ASSIGN(found, detected_fields(rows, reader.memory()));
  if (request.path.back() != "values") {
    keep_first(reader, limit, kResults, found);
    return loki_detected_fields(found);
  }
  const auto field = std::ranges::find(found, request.path.at(4), &DetectedField::name);
  std::vector<std::string> values;
  if (field != found.end()) values.assign(field->values.begin(), field->values.end());
  keep_first(reader, limit, kResults, values);
  return loki_detected_values(values);
}

Result<std::string> reply(const HandlerContext& backend, LokiReader& reader) {
  Request& request = reader.exchange().request();
  TRY(reader.offer_partial());
  // The path after /loki/api/v1/.
  const std::string& what = request.path.at(3);
  if (what == "labels" || what == "label") {
    return request.path.size() == 4 ? labels(reader) : label_values(reader);
  }
  if (what == "series") return series(reader);
  if (what == "index") return request.path.at(4) == "stats" ? stats(reader) : volume(reader);
  if (what == "detected_labels") return detected_labels(reader);
  // The status of a Loki without its pattern ingester.
  if (what == "patterns") return fail(Errc::kNotFound, "pattern detection is not supported");
  if (what != "status") return fields(reader);
  TRY(take_loki_parameters(request, reader.memory(), {}));
  return loki_build_info(backend.stat(reader.exchange().caller()).version());
}

}  // namespace

HandlerResult serve_loki_index(const HandlerContext& backend, Exchange& exchange) {
  LokiReader reader(backend.client, exchange, backend.memory);
  return reader.reply(reply(backend, reader));
}

}  // namespace lignum::server::http
