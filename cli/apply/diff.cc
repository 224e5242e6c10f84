#include "cli/apply/diff.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <array>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/value.hpp>
#include <cstddef>
#include <string>
#include <string_view>
#include <vector>

#include "cli/apply/definitions.h"
#include "cli/apply/plan.h"
#include "storage/text/utf8.h"

namespace lignum::cli {

namespace {

namespace json = boost::json;

// These identify an object or describe its state, and are not settings.
constexpr std::array<std::string_view, 8> kStateMembers = {"name",     "id",   "changed", "set",
                                                           "editable", "keys", "paused",  "status"};
// Longer values are easier to compare one below the other.
constexpr std::size_t kInlineChangeBytesMax = 50;

bool is_default_member(std::string_view name, const json::value& value) {
  // An empty list allows only administrators, whereas no list allows everyone.
  if (name == "allow") return value.is_null();
  const std::string text = yaml_text(value);
  return text == "null" || text == "false" || text == "[]" || text == "{}" || text == "''" ||
         (name == "for" && text == "0s");
}

// Turns {labels: {team: a}} into {labels.team: a}, so that each label is compared by itself.
json::object flattened_members(const json::object& members) {
  json::object out;
  for (const auto& [name, value] : members) {
    if (!value.is_object()) {
      out[name] = value;
      continue;
    }
    for (const auto& [inner, each] : value.get_object()) {
      out[std::string(name) + "." + std::string(inner)] = each;
    }
  }
  return out;
}

// Each line begins with its sign, so that GitHub and GitLab color the output as a `diff` block.
void add_member_diff(const std::string& name, const json::value& before, const json::value& after,
                     std::vector<std::string>& lines) {
  const std::string was = yaml_text(before);
  const std::string now = yaml_text(after);
  if (was == now) return;
  if (!before.is_null() && !after.is_null() && was.size() + now.size() <= kInlineChangeBytesMax) {
    lines.push_back(fmt::format("~     {}: {} -> {}", name, was, now));
    return;
  }
  const bool by_element = before.is_array() && after.is_array() && name != "columns";
  const auto add = [&](char sign, const json::value& value, const json::value& other) {
    if (!by_element) {
      if (!value.is_null())
        lines.push_back(fmt::format("{}     {}: {}", sign, name, yaml_text(value)));
      return;
    }
    for (const json::value& each : value.get_array()) {
      if (std::ranges::count(other.get_array(), each) > 0) continue;
      lines.push_back(fmt::format("{}       {}", sign, yaml_text(each)));
    }
  };
  if (by_element) lines.push_back(fmt::format("~     {}:", name));
  add('-', before, after);
  add('+', after, before);
}

std::vector<std::string> member_diff(const PlanStep& step) {
  json::object before = flattened_members(step.before.value_or(json::object()));
  json::object after = flattened_members(step.after.value_or(json::object()));
  for (const auto& member : before) after.emplace(member.key(), nullptr);
  std::vector<std::string> lines;
  for (const auto& [name, value] : after) {
    add_member_diff(std::string(name), before[name], value, lines);
  }
  return lines;
}

char sign_of(const PlanStep& step) {
  if (!step.before) return '+';
  if (!step.after) return '-';
  return changes_anything(step) ? '~' : ' ';
}

std::string diff_line(const std::string& line, bool color) {
  if (!color || line.front() == ' ') return visible(line) + "\n";
  const char* style = "33";
  if (line.front() == '+') style = "32";
  if (line.front() == '-') style = "31";
  if (line.front() == '!') style = "1;31";
  return fmt::format("\x1b[{}m{}\x1b[0m\n", style, visible(line));
}

std::vector<std::string> step_diff(const PlanStep& step) {
  std::vector<std::string> lines = member_diff(step);
  const std::string source =
      step.definition == nullptr ? "" : fmt::format(" ({})", step.definition->position());
  lines.insert(lines.begin(), fmt::format("{} {}{}", sign_of(step), step.title(), source));
  if (step.before && step.after && step.set_before != step.set_after) {
    if (!step.set_before.empty()) lines.push_back("      leaves the set " + step.set_before);
    if (!step.set_after.empty()) lines.push_back("      joins the set " + step.set_after);
  }
  if (!step.remark.empty()) lines.push_back("      " + step.remark);
  if (!step.data_loss.empty()) lines.push_back("!     data loss: " + step.data_loss);
  return lines;
}

}  // namespace

json::object canonical_members(const json::object& object) {
  json::object out;
  // A file must name the owner even if there is none.
  if (object.contains("owner")) out["owner"] = text_member(object, "owner");
  for (const auto& [key, value] : object) {
    const std::string name(key);
    if (std::ranges::count(kStateMembers, name) > 0 || is_default_member(name, value)) continue;
    out[name] = value;
    json::array* const list = out[name].if_array();
    if (list == nullptr || name == "columns") continue;
    std::ranges::sort(*list, {}, yaml_text);
    list->erase(std::ranges::unique(*list).begin(), list->end());
  }
  return out;
}

bool changes_object(const PlanStep& step) {
  return !step.before || !step.after || !member_diff(step).empty();
}

bool changes_anything(const PlanStep& step) {
  return step.set_before != step.set_after || changes_object(step);
}

std::string diff_text(const Plan& plan, bool color) {
  std::string text;
  for (const PlanStep& step : plan.steps) {
    if (!changes_anything(step)) continue;
    for (const std::string& line : step_diff(step)) text += diff_line(line, color);
    text += '\n';
  }
  return text;
}

std::string plan_summary(const Plan& plan, bool done) {
  std::vector<std::string> parts;
  const auto add = [&](char sign, std::string_view words) {
    const auto count = std::ranges::count(plan.steps, sign, sign_of);
    if (count > 0) parts.push_back(fmt::format("{} {}", count, words));
  };
  add('+', done ? "created" : "to create");
  add('~', done ? "changed" : "to change");
  add('-', done ? "deleted" : "to delete");
  add(' ', "unchanged");
  return fmt::to_string(fmt::join(parts, ", "));
}

}  // namespace lignum::cli
