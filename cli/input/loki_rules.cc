#include "cli/input/loki_rules.h"

#include <fmt/format.h>
#include <yaml-cpp/yaml.h>

#include <algorithm>
#include <boost/json/object.hpp>
#include <cstddef>
#include <initializer_list>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "cli/input/yaml_documents.h"
#include "raft/base/error.h"
#include "storage/text/encoding.h"
#include "storage/text/utf8.h"

namespace lignum::cli {

namespace {

// YAML's aliases can multiply the rules of a small file.
constexpr std::size_t kImportedRulesMax = 10'000;

Result<void> check_yaml_keys(const YAML::Node& map, std::initializer_list<std::string_view> known) {
  for (const auto& pair : map) {
    const auto key = pair.first.as<std::string>();
    // A limit of 0 is no limit.
    if (key == "limit" && pair.second.Scalar() == "0") continue;
    if (std::ranges::count(known, key) > 0) continue;
    return fail(Errc::kInvalidArgument,
                key == "record" ? "recording rules are not supported; see 'logctl metrics'"
                                : fmt::format("'{}' is not supported", visible(key)));
  }
  return {};
}

void add_yaml_map(const YAML::Node& map, boost::json::object& out) {
  if (!map || map.IsNull()) return;
  for (const auto& pair : map) out[pair.first.as<std::string>()] = pair.second.as<std::string>();
}

Result<boost::json::object> settings_of(const YAML::Node& group, const YAML::Node& rule,
                                        const std::string& name) {
  TRY(check_yaml_keys(group, {"name", "interval", "labels", "rules"}));
  TRY(check_yaml_keys(rule, {"alert", "expr", "for", "keep_firing_for", "labels", "annotations"}));
  if (!rule["alert"] || !rule["expr"]) {
    return fail(Errc::kInvalidArgument, "a rule needs 'alert' and 'expr'");
  }
  boost::json::object labels;
  add_yaml_map(group["labels"], labels);
  add_yaml_map(rule["labels"], labels);
  if (const auto alert = rule["alert"].as<std::string>(); alert != name)
    labels["alertname"] = alert;
  boost::json::object annotations;
  add_yaml_map(rule["annotations"], annotations);
  boost::json::object out = {{"logql", std::string(strip(rule["expr"].as<std::string>()))},
                             {"labels", std::move(labels)},
                             {"annotations", std::move(annotations)}};
  for (const char* const key : {"for", "keep_firing_for"}) {
    if (rule[key] && rule[key].Scalar() != "0") out[key] = rule[key].as<std::string>();
  }
  if (group["interval"]) out["every"] = group["interval"].as<std::string>();
  return out;
}

std::string unique_rule_name(const YAML::Node& rule, std::set<std::string>& taken) {
  std::string base = rule[rule["record"] ? "record" : "alert"].as<std::string>("unnamed");
  const auto is_invalid = [](char c) {
    const char lower = ascii_lower(c);
    return (lower < 'a' || lower > 'z') && (c < '0' || c > '9') && c != '.' && c != '-';
  };
  std::ranges::replace_if(base, is_invalid, '_');
  std::string name = base;
  for (int number = 2; !taken.insert(name).second; ++number) {
    name = fmt::format("{}-{}", base, number);
  }
  return name;
}

Result<std::vector<LokiRule>> read_rule_documents(const std::string& text) {
  std::vector<LokiRule> rules;
  std::set<std::string> names;
  for (const YAML::Node& document : load_yaml_documents(text)) {
    if (document.IsNull()) continue;
    if (!document.IsMap() || !document["groups"] || !document["groups"].IsSequence()) {
      return fail(Errc::kInvalidArgument, "expected 'groups:' with a list of rule groups");
    }
    for (const YAML::Node& group : document["groups"]) {
      if (!group["rules"] || !group["rules"].IsSequence()) {
        return fail(Errc::kInvalidArgument,
                    fmt::format("line {}: the group has no list 'rules'", group.Mark().line + 1));
      }
      for (const YAML::Node& rule : group["rules"]) {
        if (rules.size() == kImportedRulesMax) return fail(Errc::kTooLarge, "too many rules");
        const std::string name = unique_rule_name(rule, names);
        rules.push_back({.name = name,
                         .group = group["name"].as<std::string>(""),
                         .line = rule.Mark().line + 1,
                         .settings = settings_of(group, rule, name)});
      }
    }
  }
  return rules;
}

}  // namespace

Result<std::vector<LokiRule>> parse_loki_rules(const std::string& text) {
  try {
    return read_rule_documents(text);
  } catch (const YAML::Exception& error) {
    return fail(Errc::kInvalidArgument,
                fmt::format("line {}: not a valid rule file ({})", error.mark.line + 1, error.msg));
  }
}

}  // namespace lignum::cli
