#include "net/ingest/ingest_rules.h"

#include <fmt/format.h>

#include <algorithm>
#include <boost/json/value.hpp>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "raft/base/error.h"
#include "storage/query/condition.h"
#include "storage/query/pipeline/pipeline.h"
#include "storage/query/pipeline/stage_spec.h"

namespace lignum::ingest {

namespace {

Result<void> check_rule_form(const query::Pipeline& pipeline, bool drop) {
  if (drop && !pipeline.has_filter()) {
    return fail(Errc::kInvalidArgument,
                "a rule that drops records needs a filter, such as path=/healthz");
  }
  if (drop && !pipeline.stages().empty()) {
    return fail(Errc::kInvalidArgument,
                "a rule that drops records cannot have stages; put them into a rule whose name "
                "comes earlier");
  }
  if (!drop && pipeline.stages().empty()) {
    return fail(Errc::kInvalidArgument,
                "the rule does nothing; add a stage such as '| parse', or let it drop the records");
  }
  for (const query::StageSpec& stage : pipeline.stages()) {
    if (stage.edits_records()) continue;
    return fail(
        Errc::kInvalidArgument,
        fmt::format("an ingest rule cannot use '{}' here; it can use extract, regexp, json, "
                    "logfmt, parse, set, rename, math, mask and fields -NAME",
                    stage.name));
  }
  if (const int size = pipeline.instructions_max(); size > kRuleInstructionsMax) {
    return fail(Errc::kInvalidArgument,
                fmt::format("a regular expression has {} instructions, but an ingest rule allows "
                            "{}; use shorter repetitions, or ASCII classes such as [a-z]",
                            size, kRuleInstructionsMax));
  }
  return {};
}

Result<IngestRules::Rule> compile_rule(const IngestRule& definition) {
  TRY_ASSIGN(pipeline, query::Pipeline::parse_rule(definition.query));
  TRY(check_rule_form(pipeline, definition.drop));
  IngestRules::Rule rule{.definition = definition, .pipeline = std::move(pipeline)};
  for (const query::StageSpec& stage : rule.pipeline.stages()) {
    if (const auto* mask = std::get_if<query::MaskSpec>(&stage.operation)) {
      rule.masks.push_back(mask->mask);
    } else if (const auto* fields = std::get_if<query::DropFieldsSpec>(&stage.operation)) {
      rule.removed.insert(rule.removed.end(), fields->names.begin(), fields->names.end());
    }
  }
  return rule;
}

// Returns false if the member is unknown or has the wrong type.
bool read_rule_member(std::string_view name, const boost::json::value& value, IngestRule& rule) {
  if ((name == "name" || name == "query") && value.is_string()) {
    (name == "name" ? rule.name : rule.query) = std::string_view(value.get_string());
    return true;
  }
  if (name == "drop" && value.is_bool()) {
    rule.drop = value.get_bool();
    return true;
  }
  if (name == "streams" && value.is_array()) {
    for (const boost::json::value& stream : value.get_array()) {
      if (!stream.is_string()) return false;
      rule.streams.emplace_back(std::string_view(stream.get_string()));
    }
    return true;
  }
  // A listing adds these.
  return name == "id" || name == "changed" || name == "set" || name == "editable";
}

}  // namespace

bool IngestRule::applies_to(std::string_view stream) const {
  return std::ranges::any_of(streams, [stream](std::string_view pattern) {
    return pattern.ends_with('*') ? stream.starts_with(pattern.substr(0, pattern.size() - 1))
                                  : stream == pattern;
  });
}

Result<void> check_ingest_rule(std::string_view query, bool drop) {
  TRY_ASSIGN(pipeline, query::Pipeline::parse_rule(query));
  return check_rule_form(pipeline, drop);
}

Result<IngestRule> ingest_rule_from_json(const boost::json::value& json) {
  if (!json.is_object()) return fail(Errc::kInvalidArgument, "an ingest rule must be an object");
  IngestRule rule;
  for (const auto& member : json.get_object()) {
    const std::string_view name = member.key();
    if (read_rule_member(name, member.value(), rule)) continue;
    return fail(Errc::kInvalidArgument,
                fmt::format("{}: an ingest rule has a name, a list of streams, a query, and "
                            "optionally drop: true",
                            name));
  }
  if (rule.streams.empty()) return fail(Errc::kInvalidArgument, "streams: the list is required");
  return rule;
}

bool IngestRules::Rule::removes(std::string_view field) const {
  return std::ranges::any_of(removed,
                             [field](const query::Condition& name) { return name.holds(field); });
}

Result<std::shared_ptr<const IngestRules>> IngestRules::compile(
    std::vector<IngestRule> definitions) {
  std::ranges::sort(definitions, {}, &IngestRule::name);
  auto compiled = std::make_shared<IngestRules>();
  for (const IngestRule& definition : definitions) {
    auto rule = compile_rule(definition);
    if (!rule) {
      return fail(Errc::kInvalidArgument,
                  fmt::format("ingest rule '{}': {}", definition.name, rule.error().message()));
    }
    compiled->rules_.push_back(*std::move(rule));
  }
  return compiled;
}

bool IngestRules::any_applies_to(std::string_view stream) const {
  return std::ranges::any_of(
      rules_, [stream](const Rule& rule) { return rule.definition.applies_to(stream); });
}

bool IngestRules::any_hides_in(std::string_view stream) const {
  return std::ranges::any_of(rules_, [stream](const Rule& rule) {
    return rule.hides() && rule.definition.applies_to(stream);
  });
}

}  // namespace lignum::ingest
