// The `patterns` stage: counts the templates of messages, and merges them into patterns at the end
// (message_pattern.h).

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <iterator>
#include <limits>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <tuple>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/format/decoded_record.h"
#include "storage/parse/line_parser.h"
#include "storage/query/count_types.h"
#include "storage/query/loki_field_names.h"
#include "storage/query/match_cancellation.h"
#include "storage/query/pipeline/field_reader.h"
#include "storage/query/pipeline/frequent_items.h"
#include "storage/query/pipeline/message_pattern.h"
#include "storage/query/pipeline/stage.h"
#include "storage/query/pipeline/stage_spec.h"
#include "storage/query/pipeline/state_codec.h"
#include "storage/query/query.h"
#include "storage/text/units.h"

namespace lignum::query {

namespace {

// Describes the messages of a template or a pattern.
struct Occurrences {
  TimeMs first = std::numeric_limits<TimeMs>::max();
  TimeMs last = std::numeric_limits<TimeMs>::min();
  bool has_colors = false;

  [[nodiscard]] static std::size_t bytes() { return 0; }
  void merge(const Occurrences& other) {
    first = std::min(first, other.first);
    last = std::max(last, other.last);
    has_colors = has_colors || other.has_colors;
  }
};

class PatternsStage final : public Collector {
 public:
  PatternsStage(const StageSpec& stage, const PipelineOptions& options)
      : stage_(stage),
        source_(std::get<PatternsSpec>(stage.operation).source),
        bytes_max_(options.bytes_max),
        reader_({source_}, stage.input),
        builder_(stage.output) {}

  Result<void> add(const ReadRecord& row) override {
    const Cells cells = reader_.read(row);
    TRY(add_projected(row, reader_.view(cells)));
    return {};
  }

  FieldReader* projection() override { return &reader_; }

  Result<bool> add_projected(const ReadRecord& attributes, CellViews cells) override {
    const std::optional<std::string_view>& text = cells.front();
    if (!text) return true;
    const Occurrences more{.first = attributes.event_time,
                           .last = attributes.event_time,
                           .has_colors = storage::may_have_colors(*text)};
    templates_.add(more.has_colors ? message_template(storage::without_colors(*text))
                                   : message_template(*text),
                   1, [&](Occurrences& known) { known.merge(more); });
    enforce_budget();
    return true;
  }

  Result<void> merge(Collector& other) override {
    auto& same = dynamic_cast<PatternsStage&>(other);
    templates_.merge(same.templates_);
    reader_.merge(same.reader_);
    enforce_budget();
    return {};
  }

  void write_state(StateWriter& out) const override {
    CHECK(templates_.error_max() == 0);
    reader_.write_state(out);
    out.count(templates_.items().size());
    for (const Templates::Item& item : templates_.items()) {
      out.text(item.key);
      out.count(item.count);
      out.integer(item.value.first);
      out.integer(item.value.last);
      out.flag(item.value.has_colors);
    }
  }

  Result<void> merge_state(StateReader& in, const Counts& /*origin*/) override {
    reader_.merge_state(in);
    for (std::size_t left = in.length(); left > 0; --left) {
      const std::string_view key = in.text().value_or("");
      const std::uint64_t count = in.count();
      const Occurrences more{.first = in.integer(), .last = in.integer(), .has_colors = in.flag()};
      in.require(is_template(key));
      TRY(in.check());
      templates_.add(key, count, [&](Occurrences& known) { known.merge(more); });
      enforce_budget();
    }
    return {};
  }

  void finish() override {
    result_bytes_ = templates_.bytes();
    Templates::Items templates = templates_.take_all();
    std::ranges::sort(templates, {}, [](const Templates::Item& item) {
      return std::make_tuple(~item.count, std::cref(item.key));
    });
    for (; !templates.empty(); templates.pop_front()) {
      const Templates::Item& item = templates.front();
      if (!may_continue(item.key.size() * PatternClusterer::kCandidatesMax)) break;
      const std::size_t number = clusterer_.add(item.key);
      if (number == result_.size()) result_.push_back({.number = number});
      result_[number].count += item.count;
      result_[number].occurrences.merge(item.value);
    }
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
  using Templates = FrequentItems<Occurrences>;

  struct Pattern {
    // Its number in clusterer_.
    std::size_t number = 0;
    std::uint64_t count = 0;
    Occurrences occurrences = {};
  };

  // Frees a quarter of the budget, so that the cost is amortized.
  void enforce_budget() {
    if (templates_.bytes() > bytes_max_) templates_.shrink_to(bytes_max_ / 4 * 3);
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
  Templates templates_;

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
