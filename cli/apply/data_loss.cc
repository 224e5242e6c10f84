#include "cli/apply/data_loss.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <array>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/value.hpp>
#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "cli/apply/definitions.h"
#include "cli/apply/plan.h"
#include "net/client/admin/admin_json.h"
#include "net/client/client.h"
#include "net/routing/stream_setting_table.h"
#include "storage/query/pipeline/pipeline.h"
#include "storage/query/pipeline/stage_spec.h"
#include "storage/text/encoding.h"
#include "storage/text/units.h"

namespace lignum::cli {

namespace {

namespace json = boost::json;

// Returns the text of a setting that deletes records, without the "after:" of an eviction policy.
std::string limit_text(const json::object& members, std::string_view name) {
  const std::string text = text_member(members, name);
  return text.substr(text.find(':') + 1);
}

// Returns milliseconds or bytes.
std::uint64_t limit_amount(const json::object& members, std::string_view name) {
  const std::string text = limit_text(members, name);
  if (text.empty() || text == "forever" || text == "unlimited" || text == "never") {
    return UINT64_MAX;
  }
  if (name == "retention_bytes") return parse_size(text).value_or(0);
  const auto period = parse_period(text);
  return period ? static_cast<std::uint64_t>(period->count()) : 0;
}

bool lowers_limit(const json::object& before, const json::object& after, std::string_view name) {
  return limit_amount(after, name) < limit_amount(before, name);
}

// The defaults of the lags depend on each other, so only raising an explicit value is surely safe.
bool compacts_sooner(const json::object& before, const json::object& after, std::string_view name) {
  const auto setting = [name](const json::object& members) {
    const json::value* const config = members.if_contains("config");
    const std::string text = config == nullptr ? "" : text_member(config->as_object(), name);
    return parse_integer<std::int64_t>(text).value_or(INT64_MAX);
  };
  return setting(after) < setting(before);
}

// True if one of the rule's names and PREFIX* patterns covers everything that `pattern` matches.
bool rule_covers(const json::object& rule, const json::value& pattern) {
  const std::string inner = unquoted_json(pattern).value_or("");
  return std::ranges::any_of(elements_of(rule, "streams"), [&](const json::value& each) {
    const std::string outer = unquoted_json(each).value_or("");
    return outer.ends_with('*') ? inner.starts_with(outer.substr(0, outer.size() - 1))
                                : inner == outer;
  });
}

bool share_a_stream(const json::object& one, const json::object& other) {
  const auto covers_any = [](const json::object& outer, const json::object& inner) {
    return std::ranges::any_of(elements_of(inner, "streams"),
                               [&](const json::value& each) { return rule_covers(outer, each); });
  };
  return covers_any(one, other) || covers_any(other, one);
}

bool covers_streams_of(const json::object& outer, const json::object& inner) {
  return std::ranges::all_of(elements_of(inner, "streams"),
                             [&](const json::value& each) { return rule_covers(outer, each); });
}

// In an ingest rule, `fields` can only remove.
bool stage_hides(const query::StageSpec& stage) {
  return stage.name == "mask" || stage.name == "fields";
}
bool stage_rewrites(const query::StageSpec& stage) { return !stage_hides(stage); }

// Also true if the rule is too new for this version to tell.
bool rule_has_stage(const json::object& rule, bool (*wanted)(const query::StageSpec&)) {
  if (rule.empty()) return false;
  const auto pipeline = query::Pipeline::parse(text_member(rule, "query"));
  return !pipeline || std::ranges::any_of(pipeline->stages(), wanted);
}

// Filters and patterns cannot be compared, so only more streams, and more stages or names at the
// end of the query, surely hide as much as before.
bool only_extends_rule(const json::object& before, const json::object& after) {
  const std::string was = text_member(before, "query");
  const std::string is = text_member(after, "query");
  const auto next = is.find_first_not_of(" \n", was.size());
  return covers_streams_of(after, before) && is.starts_with(was) &&
         (next == std::string::npos || is[next] == '|' || is[next] == ',');
}

std::string period_in_words(std::chrono::milliseconds period) {
  constexpr std::array<std::pair<std::int64_t, const char*>, 4> kUnits = {
      {{86'400'000, "day"}, {3'600'000, "hour"}, {60'000, "minute"}, {1000, "second"}}};
  for (const auto& [ms, unit] : kUnits) {
    const std::int64_t count = period.count() / ms;
    if (count > 0 && period.count() % ms == 0)
      return with_count(static_cast<std::uint64_t>(count), unit);
  }
  return fmt::format("{} milliseconds", period.count());
}

std::string describe_limits(const PendingChange& limits) {
  std::vector<std::string> parts;
  if (limits.retention)
    parts.push_back("the records older than " + period_in_words(*limits.retention));
  if (limits.retention_bytes)
    parts.push_back("the oldest records beyond " + human_bytes(*limits.retention_bytes));
  const std::string amount =
      limits.records
          ? fmt::format(" (about {} of {})", grouped(*limits.records), grouped(limits.all_records))
          : "";
  return fmt::format("deletes {}{}", fmt::join(parts, " and "), amount);
}

}  // namespace

std::string describe_pending(const PendingChange& pending, Zone zone) {
  return fmt::format("from {} on, it {}", short_time(pending.due, zone), describe_limits(pending));
}

std::optional<PendingChange> lowered_retention(const json::object& before,
                                               const json::object& after) {
  PendingChange lower;
  if (lowers_limit(before, after, "retention")) {
    lower.retention =
        std::chrono::milliseconds(static_cast<std::int64_t>(limit_amount(after, "retention")));
  }
  if (lowers_limit(before, after, "retention_bytes"))
    lower.retention_bytes = limit_amount(after, "retention_bytes");
  if (!lower.retention && !lower.retention_bytes) return std::nullopt;
  return lower;
}

std::string stream_data_loss(const json::object& before, const json::object& after,
                             const std::optional<PendingChange>& retention) {
  if (before.empty()) return {};
  std::vector<std::string> ways;
  if (retention) ways.push_back(describe_limits(*retention));
  // A tiered stream is never evicted.
  const bool loses_tier = before.contains("local_retention") && !after.contains("local_retention");
  if (lowers_limit(loses_tier ? json::object() : before, after, "evict")) {
    ways.push_back("lets a node at its disk limit delete the records older than " +
                   limit_text(after, "evict"));
  }
  if (after.contains("compact") && !before.contains("compact")) {
    ways.emplace_back("keeps only the newest record of each key, which cannot be undone");
  }
  for (const char* name :
       {"min.compaction.lag.ms", "max.compaction.lag.ms", "delete.retention.ms"}) {
    if (!before.contains("compact") || !compacts_sooner(before, after, name)) continue;
    ways.push_back(fmt::format("may let compaction remove records sooner ({})", name));
  }
  return fmt::to_string(fmt::join(ways, ", and "));
}

std::string policy_data_loss(const json::object& before, const json::object& after) {
  if (before.empty()) return {};
  for (const net::StreamSettingDef& def : net::kStreamSettings) {
    if (def.effect != net::SettingEffect::kDeletes) continue;
    const std::string_view name = def.name;
    if (lowers_limit(before, after, name)) return "new streams may keep fewer records";
    if (!before.contains(name) || after.contains(name)) continue;
    return fmt::format("new streams will get the default for {}, which may keep fewer records",
                       name);
  }
  return {};
}

std::string ingest_rule_data_loss(const std::string& name, const json::object& before,
                                  const json::object& after, const ObjectsByName& stored) {
  if (rule_has_stage(before, stage_hides) && !only_extends_rule(before, after))
    return "may store the secrets that this rule has masked or removed so far";
  if (after.contains("drop")) {
    const bool only_narrows = before.contains("drop") &&
                              text_member(before, "query") == text_member(after, "query") &&
                              covers_streams_of(before, after);
    return only_narrows ? "" : "discards the matching records as they arrive";
  }
  // Rules run in the order of their names. One that sets level=debug, or no longer sets
  // level=error, feeds a later rule that drops debug records.
  for (auto later = stored.upper_bound(name); later != stored.end(); ++later) {
    const json::object& rule = later->second;
    const bool has_fed = !before.contains("drop") && share_a_stream(before, rule);
    if (!has_fed && !share_a_stream(after, rule)) continue;
    if (rule.contains("drop"))
      return fmt::format("may change which records the later rule {} discards", later->first);
    // A mask can likewise depend on a parser, or miss a renamed field. Adding one mask before
    // another is routine, and must not need a flag.
    if (rule_has_stage(rule, stage_hides) &&
        (rule_has_stage(before, stage_rewrites) || rule_has_stage(after, stage_rewrites)))
      return fmt::format("may change what the later rule {} masks or removes", later->first);
  }
  return {};
}

}  // namespace lignum::cli
