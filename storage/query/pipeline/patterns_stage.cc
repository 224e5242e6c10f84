// The `patterns` stage: counts the templates of messages, and merges them into patterns at the end
// (message_pattern.h).

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <limits>
#include <map>
#include <memory>
#include <numeric>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <tuple>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/parse/line_parser.h"
#include "storage/query/count_aggregation.h"
#include "storage/query/exec/aggregator.h"
#include "storage/query/exec/arena.h"
#include "storage/query/exec/key_table.h"
#include "storage/query/exec/record_rows.h"
#include "storage/query/exec/row_block.h"
#include "storage/query/exec/stage_names.h"
#include "storage/query/exec/state_codec.h"
#include "storage/query/exec/vector.h"
#include "storage/query/exec/vector_functions.h"
#include "storage/query/loki_field_names.h"
#include "storage/query/match_cancellation.h"
#include "storage/query/pipeline/field_reader.h"
#include "storage/query/pipeline/message_pattern.h"
#include "storage/query/pipeline/stage.h"
#include "storage/query/pipeline/stage_spec.h"
#include "storage/query/query.h"
#include "storage/text/units.h"

namespace lignum::query {

namespace {

// Describes the messages of a template or a pattern.
struct Occurrences {
  TimeMs first = std::numeric_limits<TimeMs>::max();
  TimeMs last = std::numeric_limits<TimeMs>::min();
  bool has_colors = false;
  bool has_header = false;

  void merge(const Occurrences& other) {
    first = std::min(first, other.first);
    last = std::max(last, other.last);
    has_colors = has_colors || other.has_colors;
    has_header = has_header || other.has_header;
  }
};

struct MaskedMessages {
  Vector templates;
  // By entry, without times.
  std::span<const Occurrences> traits;
  // The rows with LineTemplate::is_request.
  RowSet requests = {};
};

Result<MaskedMessages> mask_messages(Arena& arena, const Vector& messages, Selection rows) {
  TRY_ASSIGN(templates, arena.allocate<std::string_view>(messages.entries.size()));
  TRY_ASSIGN(traits, arena.allocate<Occurrences>(messages.entries.size()));
  std::vector<bool> is_request(templates.size());
  for (std::size_t i = 1; i < templates.size(); ++i) {
    const std::string_view text = messages.entries[i];
    TRY(check_work(4 * text.size()));
    TRY(arena.reserve(2 * text.size()));
    const bool has_colors = storage::may_have_colors(text);
    const LineTemplate line =
        has_colors ? line_template(storage::without_colors(text)) : line_template(text);
    TRY_ASSIGN(masked, arena.copy(line.encoded));
    templates[i] = masked;
    traits[i] = {.has_colors = has_colors, .has_header = line.has_header};
    is_request[i] = line.is_request;
  }
  MaskedMessages all{.templates = {.codes = messages.codes, .entries = templates},
                     .traits = traits};
  for (std::size_t i = 0; i < rows.size(); ++i) {
    if (is_request[messages.codes[i]]) all.requests.push_back(rows[i]);
  }
  return all;
}

// The tag of a template is the start of its interval in milliseconds, followed by its level in this
// many bits.
constexpr int kTagLevelBits = 5;

// Returns the lowest level with the same name, because a pattern shows only the name.
std::optional<Level> level_in_tag(std::int64_t tag) {
  const std::int64_t number = tag & ((1 << kTagLevelBits) - 1);
  if (number == 0 || number > static_cast<int>(Level::kFatal4)) return std::nullopt;
  return level_from_name(level_name(static_cast<Level>(number)));
}

class PatternsStage final : public Collector {
 public:
  PatternsStage(const StageSpec& stage, const PipelineOptions& options)
      : source_(std::get<PatternsSpec>(stage.operation).source),
        interval_(std::get<PatternsSpec>(stage.operation).interval),
        bytes_max_(options.bytes_max),
        reader_({source_}, stage),
        builder_(stage.output) {}

  Result<void> add(RowBlock& block, Selection rows, std::size_t bytes_max) override {
    if (rows.empty()) return {};
    TRY_ASSIGN(masked, read_templates(block, rows));
    const std::span<const std::uint32_t> codes = masked.templates.codes;
    TRY_ASSIGN(times, block.times(rows));
    TRY_ASSIGN(levels, block.levels(rows));
    TRY_ASSIGN(tags, block.arena().allocate<std::int64_t>(rows.size()));
    for (std::size_t i = 0; i < rows.size(); ++i)
      tags[i] = codes[i] == Vector::kAbsent ? KeyTable::kSkip : tag_of(times[i], levels[i]);
    const KeyTable::Rows keys{.count = rows.size(), .tags = tags, .cells = {&masked.templates, 1}};
    TRY_ASSIGN(groups, templates_.add(block.arena(), {.keys = keys}, bytes_max));
    occurrences_.resize(templates_.size());
    for (std::size_t i = 0; i < groups.size(); ++i) {
      if (groups[i] == KeyTable::kNone) continue;
      Occurrences one = masked.traits[codes[i]];
      one.first = one.last = times[i];
      occurrences_[groups[i]].merge(one);
    }
    enforce_budget();
    return {};
  }

  void write_state(StateWriter& out) const override {
    reader_.write_state(out);
    templates_.write_state(out);
    for (const Occurrences& each : occurrences_) {
      out.integer(each.first);
      out.integer(each.last);
      out.flag(each.has_colors);
      out.flag(each.has_header);
    }
  }

  Result<void> merge_state(StateReader& in) override {
    reader_.merge_state(in);
    TRY_ASSIGN(groups, templates_.merge_state(in, [this](std::int64_t tag) {
      return tag_of(tag >> kTagLevelBits, level_in_tag(tag));
    }));
    occurrences_.resize(templates_.size());
    for (const Group group : groups) {
      in.require(is_template(template_of(group)));
      occurrences_[group].merge({.first = in.integer(),
                                 .last = in.integer(),
                                 .has_colors = in.flag(),
                                 .has_header = in.flag()});
    }
    enforce_budget();
    return in.check();
  }

  void finish() override {
    std::vector<Group> groups(templates_.size());
    std::iota(groups.begin(), groups.end(), 0U);
    for (const Template& each : by_frequency(groups)) {
      const std::string_view text = template_of(each.groups.front());
      if (!may_continue(text.size() * PatternClusterer::kCandidatesMax)) break;
      const std::size_t number = clusterer_.add(text, each.level);
      if (number == result_.size()) result_.push_back({.number = number, .level = each.level});
      has_levels_ = has_levels_ || each.level;
      Pattern& pattern = result_[number];
      pattern.count += each.count;
      for (const Group group : each.groups) {
        pattern.occurrences.merge(occurrences_[group]);
        if (interval_)
          pattern.trend[templates_.key(group).tag >> kTagLevelBits] += templates_.count(group);
      }
    }
    result_bytes_ = templates_.bytes();
    templates_.clear();
    occurrences_ = std::vector<Occurrences>();
    std::ranges::sort(result_, {}, [](const Pattern& pattern) {
      return std::tuple(~pattern.count, pattern.number);
    });
    // The rows are taken from the back.
    std::ranges::reverse(result_);
  }

  std::optional<ReadRecord> next() override {
    if (result_.empty()) return std::nullopt;
    const Pattern pattern = std::move(result_.back());
    result_.pop_back();
    Cells cells = {std::to_string(pattern.count),
                   std::optional<std::string>(pattern.level.transform(level_name)),
                   time_cell(pattern.occurrences.first),
                   time_cell(pattern.occurrences.last),
                   clusterer_.text(pattern.number),
                   query_for(pattern)};
    std::string trend;
    for (const auto& [start, count] : pattern.trend)
      trend += fmt::format("{}{}:{}", trend.empty() ? "" : " ", start, count);
    if (interval_) cells.emplace_back(std::move(trend));
    return builder_.build(std::move(cells), TimeMs{0});
  }

  void release() override {
    clusterer_ = PatternClusterer();
    result_ = std::vector<Pattern>();
    result_bytes_ = 0;
  }

  [[nodiscard]] std::size_t bytes() const override { return templates_.bytes() + result_bytes_; }

  void add_to_report(PipelineReport& report) const override {
    std::ranges::move(reader_.missing(), std::back_inserter(report.missing_fields));
    if (templates_.error_max() == 0) return;
    report.warnings.push_back(fmt::format(
        "approximate: the distinct messages of 'patterns' exceed {}; up to {} rows of each were "
        "not counted, so counts may be too low and rare patterns missing",
        human_bytes(bytes_max_), grouped(templates_.error_max())));
  }

 private:
  using Group = Aggregator::Group;

  struct Pattern {
    // Its number in clusterer_.
    std::size_t number = 0;
    std::uint64_t count = 0;
    std::optional<Level> level = std::nullopt;
    Occurrences occurrences = {};
    // The counts by the start of their interval.
    std::map<TimeMs, std::uint64_t> trend = {};
  };
  // The groups of all intervals that have the same template and level.
  struct Template {
    std::span<const Group> groups;
    std::optional<Level> level;
    std::uint64_t count = 0;
  };

  Result<MaskedMessages> read_templates(RowBlock& block, Selection rows) {
    TRY_ASSIGN(samples, reader_.pattern_samples(block, 0, rows));
    TRY_ASSIGN(masked, mask_messages(block.arena(), samples, rows));
    if (masked.requests.empty() || dynamic_cast<RecordRows*>(&block) != nullptr) return masked;
    // A sample stands for lines with other numbers, which includes other statuses.
    VectorUnion lines(rows);
    TRY(lines.add(masked.requests, [&](Selection part) { return reader_.text(block, 0, part); }));
    TRY(lines.add(lines.absent(),
                  [&](Selection part) { return reader_.pattern_samples(block, 0, part); }));
    TRY_ASSIGN(exact, lines.finish(block.arena()));
    return mask_messages(block.arena(), exact, rows);
  }

  [[nodiscard]] std::int64_t tag_of(TimeMs time, std::optional<Level> level) const {
    const TimeMs start =
        interval_ ? to_millis(interval_start(time, {.interval = *interval_, .field = {}})) : 0;
    return start << kTagLevelBits | (level ? static_cast<int>(*level) : 0);
  }

  // The clusterer depends on the order of its input. Adding up the intervals first gives the same
  // patterns with and without a trend. The result points into `groups`, which this reorders.
  [[nodiscard]] std::vector<Template> by_frequency(std::span<Group> groups) const {
    std::vector<std::optional<Level>> levels(groups.size());
    for (const Group group : groups) levels[group] = level_in_tag(templates_.key(group).tag);
    const auto identity = [&](Group group) { return std::pair(template_of(group), levels[group]); };
    std::ranges::sort(groups, {}, identity);
    std::vector<Template> all;
    while (!groups.empty()) {
      std::size_t size = 0;
      std::uint64_t count = 0;
      for (; size < groups.size() && identity(groups[size]) == identity(groups[0]); ++size)
        count += templates_.count(groups[size]);
      all.push_back({.groups = groups.first(size), .level = levels[groups[0]], .count = count});
      groups = groups.subspan(size);
    }
    std::ranges::sort(
        all, {}, [](const Template& each) { return std::pair(~each.count, each.groups.data()); });
    return all;
  }

  // Frees a quarter of the budget, so that the cost is amortized.
  void enforce_budget() {
    if (templates_.bytes() > bytes_max_) {
      keep_groups(occurrences_, templates_.shrink_to(bytes_max_ / 4 * 3));
    }
  }

  [[nodiscard]] std::string_view template_of(Group group) const {
    return StateReader(templates_.key(group).cells).text().value_or("");
  }

  [[nodiscard]] std::string query_for(const Pattern& pattern) const {
    if (!has_levels_) return text_query_for(pattern);
    // With the parentheses, a '-' before the query negates all of it.
    if (!pattern.level) return fmt::format("(-level:* {})", text_query_for(pattern));
    return fmt::format("(level:{} {})", level_name(*pattern.level), text_query_for(pattern));
  }

  [[nodiscard]] std::string text_query_for(const Pattern& pattern) const {
    const std::string regex = clusterer_.regex(pattern.number, pattern.occurrences.has_header);
    if (is_msg(source_)) return fmt::format(R"({}:~"{}")", source_, regex);
    // Otherwise only an expression without a name ignores color codes, but it also searches all
    // fields.
    if (pattern.occurrences.has_colors) return fmt::format(R"(~"{}")", regex);
    return fmt::format(R"({}:~"{}")", query::quoted(source_), regex);
  }

  const std::string& source_;
  const std::optional<Duration> interval_;
  const std::size_t bytes_max_;
  FieldReader reader_;
  Aggregator templates_{1, {}, sizeof(Occurrences) + sizeof(Pattern)};
  // By group of templates_.
  std::vector<Occurrences> occurrences_;

  TableRowBuilder builder_;
  PatternClusterer clusterer_;
  std::vector<Pattern> result_;
  std::size_t result_bytes_ = 0;
  bool has_levels_ = false;
};

}  // namespace

std::unique_ptr<Collector> make_patterns_stage(const StageSpec& spec,
                                               const PipelineOptions& options) {
  return std::make_unique<PatternsStage>(spec, options);
}

}  // namespace lignum::query
