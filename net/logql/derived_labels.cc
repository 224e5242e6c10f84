#include "net/logql/derived_labels.h"

#include <algorithm>
#include <array>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/logql/filter.h"
#include "net/logql/labels.h"
#include "net/logql/metric_expr.h"
#include "net/logql/stages.h"
#include "storage/format/level.h"
#include "storage/parse/level_parser.h"

namespace lignum::logql {

namespace {

struct DerivedLabel {
  std::string_view name;
  std::string_view source;
};

constexpr std::string_view kSeverityNumberLabel = "severity_number";
constexpr std::array<DerivedLabel, 4> kDerivedLabels = {{
    {.name = "severity_text", .source = "level"},
    {.name = kSeverityNumberLabel, .source = "level"},
    {.name = "scope_name", .source = "otel_scope_name"},
    {.name = "scope_version", .source = "otel_scope_version"},
}};

const DerivedLabel* find_derived(std::string_view name) {
  const auto* const found = std::ranges::find(kDerivedLabels, name, &DerivedLabel::name);
  return found == kDerivedLabels.end() ? nullptr : found;
}

std::string derived_value(const DerivedLabel& label, std::string_view source) {
  if (label.source != "level") return std::string(source);
  const auto level = storage::level_from_word(source);
  if (!level) return {};
  if (label.name == kSeverityNumberLabel) return std::to_string(static_cast<int>(*level));
  std::string capitals(level_name(*level));
  for (char& c : capitals) c = static_cast<char>(c - 'a' + 'A');
  return capitals;
}

}  // namespace

void rewrite_derived_labels(LabelFilter& filter, std::vector<std::string>& needed) {
  for (LabelFilter& part : filter.parts) rewrite_derived_labels(part, needed);
  const DerivedLabel* const derived = find_derived(filter.label);
  if (derived == nullptr) return;
  if (!filter.is_matcher() || filter.label == kSeverityNumberLabel) {
    needed.push_back(filter.label);
    return;
  }
  // With the source s, a="x" becomes a="x" or (a="" and s="x"). A comparison that accepts a missing
  // label is the reverse: a!="x" and (a!="" or s!="x").
  using Kind = LabelFilter::Kind;
  LokiLabels none;
  const bool accepts_missing = filter.passes(none);
  const LabelFilter guard{
      .kind = Kind::kText, .label = filter.label, .comparison = accepts_missing ? "!=" : "="};
  LabelFilter of_source = filter;
  of_source.label = derived->source;
  const LabelFilter fallback{.kind = accepts_missing ? Kind::kAny : Kind::kAll,
                             .parts = {guard, of_source}};
  filter = {.kind = accepts_missing ? Kind::kAll : Kind::kAny, .parts = {filter, fallback}};
}

bool derive_labels(std::span<const std::string> labels, std::vector<LokiStage>& stages) {
  bool found = false;
  for (const DerivedLabel& label : kDerivedLabels) {
    if (std::ranges::count(labels, label.name) == 0) continue;
    found = true;
    // A parser replaces `level` with whatever the line says, such as 50.
    const std::string_view source = label.source == "level" ? "detected_level" : label.source;
    const auto run = [label, source](LokiRow& row) {
      if (!row.labels.get(label.name).empty()) return true;
      std::string value = derived_value(label, row.labels.get(source));
      if (!value.empty()) row.labels.set(label.name, std::move(value));
      return true;
    };
    stages.push_back({.run = run, .labels = {std::string(label.name), std::string(source)}});
  }
  return found;
}

void add_derived_labels(const LokiGrouping& grouping, std::vector<std::string>& labels) {
  if (grouping.without) return;
  for (const DerivedLabel& label : kDerivedLabels) {
    if (grouping.keeps(label.name) && std::ranges::count(labels, label.name) == 0)
      labels.emplace_back(label.name);
  }
}

}  // namespace lignum::logql
