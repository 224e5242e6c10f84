#include "storage/object/s3_lifecycle.h"

#include <algorithm>
#include <array>
#include <boost/property_tree/ptree.hpp>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include <fmt/format.h>

namespace lignum::storage {

namespace {

using Xml = boost::property_tree::ptree;

// The functions below return what a rule does to current objects, or an empty string if it is
// harmless.
constexpr const char* kDeletesByAge = "deletes objects by age";

std::string unknown_part(std::string_view part) {
  return fmt::format("may delete objects, because Lignum does not know its '{}'", part);
}

// The parser lists attributes and comments among the elements, under names such as "<xmlattr>".
bool is_element(const std::string& name) { return !name.starts_with('<'); }

bool prefixes_overlap(std::string_view a, std::string_view b) {
  return a.starts_with(b) || b.starts_with(a);
}

std::string harm_of_expiration(const Xml& expiration) {
  for (const auto& [name, value] : expiration) {
    // Some stores also write the elements that are not set.
    const std::string& text = value.data();
    const bool is_set = !value.empty() || (!text.empty() && text != "0" && text != "false");
    if (!is_element(name) || !is_set || name == "ExpiredObjectDeleteMarker") continue;
    return name == "Days" || name == "Date" ? kDeletesByAge : unknown_part(name);
  }
  return {};
}

std::string harm_of_transition(std::string_view storage_class) {
  // The objects of these classes can be read at once.
  constexpr auto kInstant = std::to_array<std::string_view>(
      {"", "STANDARD", "STANDARD_IA", "ONEZONE_IA", "INTELLIGENT_TIERING", "GLACIER_IR"});
  if (std::ranges::count(kInstant, storage_class) > 0) return {};
  if (is_archive_class(storage_class)) return "moves objects to an archive storage class";
  return fmt::format("moves objects to the storage class '{}', which may be an archive",
                     storage_class);
}

std::string harm_of_amazon_element(const std::string& name, const Xml& element) {
  if (name == "Expiration") return harm_of_expiration(element);
  if (name == "Transition") return harm_of_transition(element.get("StorageClass", ""));
  const bool selects = name == "ID" || name == "Status" || name == "Prefix" || name == "Filter";
  const bool spares_current_objects = name.starts_with("NoncurrentVersion") ||
                                      name == "AbortIncompleteMultipartUpload" ||
                                      name == "DelMarkerExpiration";
  return selects || spares_current_objects || !is_element(name) ? "" : unknown_part(name);
}

std::string harm_of_amazon_rule(const Xml& rule, std::string_view prefix) {
  const std::string scope =
      rule.get("Prefix", rule.get("Filter.Prefix", rule.get("Filter.And.Prefix", "")));
  // Backups have no tags.
  const bool needs_tag =
      !rule.get("Filter.Tag.Key", "").empty() || !rule.get("Filter.And.Tag.Key", "").empty();
  if (rule.get("Status", "") == "Disabled" || needs_tag || !prefixes_overlap(scope, prefix))
    return {};
  for (const auto& [name, element] : rule) {
    if (std::string harm = harm_of_amazon_element(name, element); !harm.empty()) return harm;
  }
  return {};
}

// The alternatives of a condition such as MatchesPrefix, which may be repeated or have children.
std::vector<std::string> alternatives_of(const Xml& conditions, std::string_view name) {
  std::vector<std::string> values;
  for (const auto& [each, element] : conditions) {
    if (each != name) continue;
    if (element.empty()) values.push_back(element.data());
    for (const auto& [unused, child] : element) values.push_back(child.data());
  }
  return values;
}

// An object must meet all conditions, so an unknown one can only spare more objects.
bool google_conditions_may_hold(const Xml& conditions, std::string_view prefix) {
  if (conditions.get("IsLive", "") == "false" || conditions.get("NumberOfNewerVersions", 0) > 0)
    return false;
  // Current objects have neither time, because Lignum sets no custom time.
  for (const char* name : {"DaysSinceNoncurrentTime", "NoncurrentTimeBefore", "DaysSinceCustomTime",
                           "CustomTimeBefore"}) {
    if (!conditions.get(name, "").empty()) return false;
  }
  const auto prefixes = alternatives_of(conditions, "MatchesPrefix");
  const auto overlaps = [&](const std::string& each) { return prefixes_overlap(each, prefix); };
  const auto suffixes = alternatives_of(conditions, "MatchesSuffix");
  // The names of our objects have no extension.
  const auto is_extension = [](const std::string& each) { return each.starts_with('.'); };
  return (prefixes.empty() || std::ranges::any_of(prefixes, overlaps)) &&
         (suffixes.empty() || !std::ranges::all_of(suffixes, is_extension));
}

std::string harm_of_google_rule(const Xml& rule, std::string_view prefix) {
  const auto conditions = rule.get_child_optional("Condition");
  if (conditions && !google_conditions_may_hold(*conditions, prefix)) return {};
  for (const auto& [name, action] : rule.get_child("Action")) {
    if (name == "Delete") return kDeletesByAge;
    // All of Google's storage classes can be read at once.
    if (is_element(name) && name != "SetStorageClass" && name != "AbortIncompleteMultipartUpload")
      return unknown_part(name);
  }
  return {};
}

}  // namespace

bool is_archive_class(std::string_view name) { return name == "GLACIER" || name == "DEEP_ARCHIVE"; }

std::vector<HarmfulRule> harmful_rules(const Xml& configuration, std::string_view prefix) {
  std::vector<HarmfulRule> rules;
  int position = 0;
  for (const auto& [kind, rule] : configuration) {
    // A setting of the whole configuration, such as MinIO's time of the last change, has no
    // children.
    if (!is_element(kind) || rule.empty()) continue;
    ++position;
    const auto action = rule.get_child_optional("Action");
    std::string harm = action && !action->empty() ? harm_of_google_rule(rule, prefix)
                                                  : harm_of_amazon_rule(rule, prefix);
    if (harm.empty()) continue;
    const std::string id = rule.get("ID", "");
    rules.push_back({.name = id.empty() ? std::to_string(position) : fmt::format("'{}'", id),
                     .harm = std::move(harm)});
  }
  return rules;
}

}  // namespace lignum::storage
