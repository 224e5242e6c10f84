#include "storage/query/pipeline/pipeline.h"

#include <fmt/format.h>
#include <re2/re2.h>
#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <optional>
#include <ranges>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "raft/base/error.h"
#include "storage/format/feature_level.h"
#include "storage/query/condition.h"
#include "storage/query/lexer.h"
#include "storage/query/mask.h"
#include "storage/query/parser.h"
#include "storage/query/pipeline/stage_parser.h"
#include "storage/query/pipeline/stage_spec.h"
#include "storage/query/query.h"
#include "storage/text/encoding.h"

namespace lignum::query {

namespace {

int instructions_in(const Node& node) {
  const re2::RE2* const pattern = node.condition.regex();
  int largest = pattern == nullptr ? 0 : pattern->ProgramSize();
  for (const Node& child : node.children) largest = std::max(largest, instructions_in(child));
  return largest;
}

int instructions_in(const StageSpec::Operation& stage) {
  if (const auto* mask = std::get_if<MaskSpec>(&stage)) return mask->mask->instructions_max();
  if (const auto* set = std::get_if<SetSpec>(&stage)) {
    return set->condition ? instructions_in(set->condition->root()) : 0;
  }
  const auto* const parse = std::get_if<ParseSpec>(&stage);
  const auto* const regexp =
      parse == nullptr ? nullptr : std::get_if<ParseSpec::Regexp>(&parse->format);
  return regexp == nullptr ? 0 : (*regexp)->ProgramSize();
}

}  // namespace

Result<std::size_t> Pipeline::find_stages(std::string_view text) {
  TRY(check_query_size(text));
  QueryLexer in(text);
  TRY(parse_until_pipe(in));
  return in.position();
}

Result<Pipeline> Pipeline::parse(std::string_view text) {
  TRY(check_query_size(text));
  QueryLexer in(text);
  TRY_ASSIGN(filter, parse_filter(in));
  const std::string_view stage_text = text.substr(in.position());
  TRY_ASSIGN(stages, parse_stages(in));
  return Pipeline(std::move(filter), std::move(stages), stage_text);
}

Result<Pipeline> Pipeline::parse_rule(std::string_view text) {
  TRY_ASSIGN(rule, parse(text));
  for (StageSpec& stage : std::exchange(rule.stages_, {})) {
    stage.is_in_rule = true;
    rule.stages_.push_back(stage);
    if (const auto* const removed = std::get_if<DropFieldsSpec>(&stage.operation)) {
      stage.operation = MaskSpec{.mask = Mask::of_names(removed->names)};
      rule.stages_.push_back(stage);
    }
  }
  return rule;
}

std::size_t Pipeline::memory_bound(std::string_view text) {
  text = text.substr(0, Query::kBytesMax);
  const auto count = [text](char c) {
    return static_cast<std::size_t>(std::ranges::count(text, c));
  };
  const std::size_t stages = std::min(count('|'), kStagesMax);
  std::size_t masks = 0;
  for (std::size_t at = text.find('|'); at < text.size(); ++at) {
    if (equal_ignoring_case(text.substr(at, 4), "mask")) ++masks;
  }
  // A stage has one query, or one in parentheses for each function.
  const std::size_t queries = stages == 0 ? 1 : 1 + stages + count('(');
  // Each operator for a regular expression has a tilde, and each `regexp` a named group. A mask is
  // compiled for two encodings.
  const std::size_t patterns = std::min(count('~'), queries * Query::kPatternsMax + 1) +
                               std::min(count('?'), stages) + 2 * std::min(masks, stages);
  return regex_parser_bytes(text) + patterns * kPatternBytesMax;
}

Pipeline::Pipeline(Query filter, std::vector<StageSpec> stages, std::string_view stage_text)
    : filter_(std::move(filter)), stages_(std::move(stages)), stage_text_(stage_text) {
  push_down_limits();
}

bool Pipeline::has_filter() const {
  const Node& root = filter_.root();
  return root.kind != Node::Kind::kAll || !root.children.empty();
}

int Pipeline::instructions_max() const {
  int largest = instructions_in(filter_.root());
  for (const StageSpec& stage : stages_)
    largest = std::max(largest, instructions_in(stage.operation));
  return largest;
}

// Patterns can overlap, and a regular expression cannot tell exactly where a logger's header ends.
std::optional<std::string_view> Pipeline::note_for(const Columns& shown) const {
  const bool has_patterns = std::ranges::any_of(stages_, [](const StageSpec& stage) {
    return std::holds_alternative<PatternsSpec>(stage.operation);
  });
  if (!has_patterns || std::ranges::find(shown, "query", &Column::name) == shown.end())
    return std::nullopt;
  return "the query of a pattern is approximate: it can also select or hide similar messages of "
         "other patterns";
}

bool Pipeline::filters_rows() const {
  return std::ranges::any_of(stages_, [](const StageSpec& stage) {
    return std::holds_alternative<WhereSpec>(stage.operation);
  });
}

bool Pipeline::collects() const { return std::ranges::any_of(stages_, &StageSpec::collects); }

bool Pipeline::is_mergeable() const {
  const auto first = std::ranges::find_if_not(stages_, &StageSpec::is_streaming);
  return first != stages_.end() && first->collects();
}

FeatureLevel Pipeline::feature_level() const {
  FeatureLevel level = filter_.needs_level_2() ? kComputedFieldsLevel : kFirstFeatureLevel;
  for (const StageSpec& stage : stages_) level = std::max(level, stage.feature_level);
  return level;
}

std::vector<QueriedField> Pipeline::queried_fields() const {
  std::vector<QueriedField> fields = filter_.queried_fields();
  const auto add_query = [&fields](const Query& query) {
    std::ranges::move(query.queried_fields(), std::back_inserter(fields));
  };
  const auto add_name = [&fields](const std::string& name) {
    // These are parts of a record, not fields.
    if (name == "_time" || name == "level" || name == kStreamName) return;
    fields.push_back({.name = name, .value = {}});
  };
  for (const StageSpec& stage : stages_) {
    if (const auto* const stats = std::get_if<StatsSpec>(&stage.operation)) {
      for (const Aggregate& aggregate : stats->aggregates) {
        if (aggregate.operand) add_name(aggregate.operand->field);
        if (aggregate.condition) add_query(*aggregate.condition);
      }
      std::ranges::for_each(stats->by, add_name);
    }
    const auto* const where = std::get_if<WhereSpec>(&stage.operation);
    if (where == nullptr) break;
    add_query(where->query);
  }
  return fields;
}

void Pipeline::hoist_filters(std::string& query) {
  while (!stages_.empty()) {
    const auto* const where = std::get_if<WhereSpec>(&stages_.front().operation);
    if (where == nullptr) return;
    const std::string& condition = where->query.text();
    // Without the AND, a=1 and a=2 would mean either.
    std::string both = query.empty() ? fmt::format("({})", condition)
                                     : fmt::format("({}) AND ({})", query, condition);
    // The result must be within the limits of one query, even after the caller has added a time
    // range.
    if (both.size() > Query::kBytesMax / 2 || !Query::parse(fmt::format("(({}))", both))) return;
    query = std::move(both);
    if (stages_.size() == 1) return;
    // The next stage begins after the pipes that are part of the condition.
    for (auto pipes = std::ranges::count(condition, '|'); pipes >= 0; --pipes) {
      stage_text_.erase(0, stage_text_.find('|', 1));
    }
    stages_.erase(stages_.begin());
  }
}

void Pipeline::add_limit(std::uint64_t rows) {
  stage_text_ += " | limit " + std::to_string(rows);
  stages_.push_back({.name = "limit",
                     .operation = LimitSpec{.rows = rows},
                     .input = columns(),
                     .output = columns()});
  push_down_limits();
}

void Pipeline::push_down_limits() {
  std::optional<std::uint64_t> needed;
  for (StageSpec& stage : std::views::reverse(stages_)) {
    if (const auto* limit = std::get_if<LimitSpec>(&stage.operation)) {
      needed = std::min(needed.value_or(limit->rows), limit->rows);
    } else if (auto* sort = std::get_if<SortSpec>(&stage.operation)) {
      sort->limit = std::exchange(needed, std::nullopt);
    } else if (stage.collects() || std::holds_alternative<WhereSpec>(stage.operation)) {
      needed.reset();
    }
  }
}

}  // namespace lignum::query
