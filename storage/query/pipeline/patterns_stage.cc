// The `patterns` stage: counts the templates of messages, and merges them into patterns at the end
// (message_pattern.h).

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <limits>
#include <memory>
#include <numeric>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <tuple>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/format/decoded_record.h"
#include "storage/parse/line_parser.h"
#include "storage/query/exec/aggregator.h"
#include "storage/query/exec/arena.h"
#include "storage/query/exec/key_table.h"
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

  void merge(const Occurrences& other) {
    first = std::min(first, other.first);
    last = std::max(last, other.last);
    has_colors = has_colors || other.has_colors;
  }
};

struct MaskedMessages {
  Vector templates;
  // By entry.
  std::span<const bool> has_colors;
};

Result<MaskedMessages> mask_messages(Arena& arena, const Vector& messages) {
  TRY_ASSIGN(templates, arena.allocate<std::string_view>(messages.entries.size()));
  TRY_ASSIGN(has_colors, arena.allocate<bool>(messages.entries.size()));
  for (std::size_t i = 1; i < templates.size(); ++i) {
    const std::string_view text = messages.entries[i];
    TRY(check_work(2 * text.size()));
    TRY(arena.reserve(2 * text.size()));
    has_colors[i] = storage::may_have_colors(text);
    TRY_ASSIGN(masked, arena.copy(has_colors[i] ? message_template(storage::without_colors(text))
                                                : message_template(text)));
    templates[i] = masked;
  }
  return MaskedMessages{.templates = {.codes = messages.codes, .entries = templates},
                        .has_colors = has_colors};
}

class PatternsStage final : public Collector {
 public:
  PatternsStage(const StageSpec& stage, const PipelineOptions& options)
      : stage_(stage),
        source_(std::get<PatternsSpec>(stage.operation).source),
        bytes_max_(options.bytes_max),
        reader_({source_}, stage.input),
        builder_(stage.output) {}

  Result<void> add(RowBlock& block, Selection rows, std::size_t bytes_max) override {
    if (rows.empty()) return {};
    TRY_ASSIGN(messages, reader_.pattern_samples(block, 0, rows));
    TRY_ASSIGN(masked, mask_messages(block.arena(), messages));
    TRY_ASSIGN(times, block.times(rows));
    TRY_ASSIGN(tags, block.arena().allocate<std::int64_t>(rows.size()));
    std::ranges::transform(messages.codes, tags.begin(), [](std::uint32_t code) {
      return code == Vector::kAbsent ? KeyTable::kSkip : 0;
    });
    const KeyTable::Rows keys{.count = rows.size(), .tags = tags, .cells = {&masked.templates, 1}};
    TRY_ASSIGN(groups, templates_.add(block.arena(), {.keys = keys}, bytes_max));
    occurrences_.resize(templates_.size());
    for (std::size_t i = 0; i < groups.size(); ++i) {
      if (groups[i] == KeyTable::kNone) continue;
      occurrences_[groups[i]].merge({.first = times[i],
                                     .last = times[i],
                                     .has_colors = masked.has_colors[messages.codes[i]]});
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
    }
  }

  Result<void> merge_state(StateReader& in) override {
    reader_.merge_state(in);
    TRY_ASSIGN(groups, templates_.merge_state(in, [](std::int64_t /*tag*/) { return 0; }));
    occurrences_.resize(templates_.size());
    for (const Group group : groups) {
      in.require(is_template(template_of(group)));
      occurrences_[group].merge(
          {.first = in.integer(), .last = in.integer(), .has_colors = in.flag()});
    }
    enforce_budget();
    return in.check();
  }

  void finish() override {
    std::vector<Group> order(templates_.size());
    std::iota(order.begin(), order.end(), 0U);
    std::ranges::sort(order, {}, [this](Group group) {
      return std::tuple(~templates_.count(group), template_of(group));
    });
    for (const Group group : order) {
      const std::string_view text = template_of(group);
      if (!may_continue(text.size() * PatternClusterer::kCandidatesMax)) break;
      const std::size_t number = clusterer_.add(text);
      if (number == result_.size()) result_.push_back({.number = number});
      result_[number].count += templates_.count(group);
      result_[number].occurrences.merge(occurrences_[group]);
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
    const Pattern pattern = result_.back();
    result_.pop_back();
    return builder_.build(
        {std::to_string(pattern.count), time_cell(pattern.occurrences.first),
         time_cell(pattern.occurrences.last), clusterer_.text(pattern.number), query_for(pattern)},
        TimeMs{0});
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
    Occurrences occurrences = {};
  };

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
    const std::string regex = clusterer_.regex(pattern.number);
    // Only an expression without a field name ignores color codes, but it also searches all fields.
    if (pattern.occurrences.has_colors) return fmt::format(R"(~"{}")", regex);
    const bool is_message = stage_.input.empty() && (source_ == "msg" || source_ == "message");
    return fmt::format(R"({}:~"{}")", is_message ? std::string(kLineName) : query::quoted(source_),
                       regex);
  }

  const StageSpec& stage_;
  const std::string& source_;
  const std::size_t bytes_max_;
  FieldReader reader_;
  Aggregator templates_{1, {}, sizeof(Occurrences) + sizeof(Pattern)};
  // By group of templates_.
  std::vector<Occurrences> occurrences_;

  TableRowBuilder builder_;
  PatternClusterer clusterer_;
  std::vector<Pattern> result_;
  std::size_t result_bytes_ = 0;
};

}  // namespace

std::unique_ptr<Collector> make_patterns_stage(const StageSpec& spec,
                                               const PipelineOptions& options) {
  return std::make_unique<PatternsStage>(spec, options);
}

}  // namespace lignum::query
