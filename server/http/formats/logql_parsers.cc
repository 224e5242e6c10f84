#include "server/http/formats/logql_parsers.h"

#include <fmt/format.h>
#include <re2/re2.h>
#include <re2/stringpiece.h>

#include <algorithm>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/value.hpp>
#include <cstddef>
#include <memory>
#include <optional>
#include <ranges>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "net/records/json_members.h"
#include "raft/base/error.h"
#include "server/http/formats/json_body.h"
#include "server/http/formats/logql_scanner.h"
#include "server/http/formats/logql_stages.h"
#include "server/http/formats/loki_labels.h"

namespace lignum::server::http {

namespace {

namespace json = boost::json;

constexpr std::string_view kError = "__error__";

// ---------------------------------------------------------------- JSON

void add_members(std::string_view object, const std::string& before, LokiLabels& labels) {
  for (const records::JsonMember& member : records::json_members(object)) {
    const std::string name = before + label_name(member.name);
    if (member.written.starts_with('{')) {
      add_members(member.written, name + '_', labels);
    } else if (!member.written.starts_with('[') && member.written != "null") {
      labels.set_found(name, member.text());
    }
  }
}

// A member, or an element of a list.
using Step = std::variant<std::string, std::size_t>;

// What follows a '['.
std::optional<Step> take_index(LogqlScanner& in) {
  std::optional<Step> step;
  if (auto name = in.take_string()) {
    step = *std::move(name);
  } else if (const auto number = measure(in.take_number(), LogqlUnit::kNone)) {
    if (*number >= 0) step = static_cast<std::size_t>(*number);
  }
  return in.take("]") ? step : std::nullopt;
}

// a.b[0]["c d"]
std::optional<std::vector<Step>> read_path(std::string_view text) {
  std::vector<Step> steps;
  LogqlScanner in(text);
  while (!in.at_end()) {
    if (in.take("[")) {
      auto step = take_index(in);
      if (!step) return std::nullopt;
      steps.push_back(*std::move(step));
      continue;
    }
    if (!steps.empty() && !in.take(".")) return std::nullopt;
    const auto names = in.take_name();
    if (!names) return std::nullopt;
    // The scanner takes dots as a part of a name.
    for (const auto name : std::views::split(*names, '.')) {
      steps.emplace_back(std::string(name.begin(), name.end()));
    }
  }
  return steps.empty() ? std::nullopt : std::optional(std::move(steps));
}

// Null if there is no such value.
const json::value* value_at(const json::value& root, const std::vector<Step>& path) {
  const json::value* at = &root;
  for (const Step& step : path) {
    if (const auto* const name = std::get_if<std::string>(&step)) {
      at = find_member(*at, {*name});
    } else {
      const json::array* const list = at->if_array();
      at = list == nullptr ? nullptr : list->if_contains(std::get<std::size_t>(step));
    }
    if (at == nullptr) return nullptr;
  }
  return at;
}

// ---------------------------------------------------------------- logfmt

// What follows a '"', without escapes. Nothing if it has no end.
std::optional<std::string> take_quoted(std::string_view& text) {
  std::string value;
  while (!text.empty()) {
    char c = text.front();
    text.remove_prefix(1);
    if (c == '"') return value;
    if (c == '\\' && !text.empty()) {
      c = text.front() == 'n' ? '\n' : text.front() == 't' ? '\t' : text.front();
      text.remove_prefix(1);
    }
    value += c;
  }
  return std::nullopt;
}

struct Pair {
  std::string_view name;
  std::string value;
};

// The next name=value, name="value" or name. Its name is empty if something else comes.
Pair take_pair(std::string_view& text) {
  Pair pair{.name = text.substr(0, text.find_first_of("= \t\""))};
  text.remove_prefix(pair.name.size());
  if (text.starts_with('=')) {
    text.remove_prefix(1);
    if (text.starts_with('"')) {
      text.remove_prefix(1);
      auto value = take_quoted(text);
      if (!value) return {};
      pair.value = *std::move(value);
    } else {
      pair.value = text.substr(0, text.find_first_of(" \t\r\n"));
      text.remove_prefix(pair.value.size());
    }
  } else if (text.starts_with('"')) {
    text.remove_prefix(1);
    static_cast<void>(take_quoted(text));
    return {};
  }
  return pair;
}

// Sets the labels of a line. False if it has another form.
bool take_pairs(std::string_view line, const Wanted& wanted, LogfmtRules rules,
                LokiLabels& labels) {
  bool valid = true;
  while (true) {
    line.remove_prefix(std::min(line.size(), line.find_first_not_of(" \t\r\n")));
    if (line.empty()) return valid;
    Pair pair = take_pair(line);
    if (pair.name.empty()) {
      valid = false;
      if (line.starts_with('=')) line.remove_prefix(1);
      continue;
    }
    if (pair.value.empty() && !rules.keep_empty) continue;
    for (const auto& [label, name] : wanted) {
      if (name == pair.name) labels.set_found(label, pair.value);
    }
    if (wanted.empty()) labels.set_found(label_name(pair.name), std::move(pair.value));
  }
}

// ---------------------------------------------------------------- patterns

// A text, and the name of what follows it; the last one may have no name.
struct PatternPart {
  std::string text;
  std::string name;
  [[nodiscard]] bool finds_label() const { return !name.empty() && name != "_"; }
};

PatternPart take_part(std::string_view& pattern) {
  PatternPart part;
  while (!pattern.empty()) {
    const std::size_t end = pattern.starts_with('<') ? pattern.find('>') : std::string_view::npos;
    const std::string_view name =
        end == std::string_view::npos ? std::string_view() : pattern.substr(1, end - 1);
    if (!name.empty() && label_name(name) == name) {
      part.name = name;
      pattern.remove_prefix(end + 1);
      return part;
    }
    part.text += pattern.front();
    pattern.remove_prefix(1);
  }
  return part;
}

void find_parts(std::span<const PatternPart> parts, LokiRow& row) {
  std::string_view rest(row.line);
  if (!rest.starts_with(parts.front().text)) return;
  rest.remove_prefix(parts.front().text.size());
  for (std::size_t i = 0; i < parts.size() && !parts[i].name.empty(); ++i) {
    const std::string_view next = i + 1 < parts.size() ? parts[i + 1].text : std::string_view();
    const std::size_t end = next.empty() ? std::string_view::npos : rest.find(next);
    if (parts[i].finds_label())
      row.labels.set_found(parts[i].name, std::string(rest.substr(0, end)));
    // A line that ends early has fewer labels.
    if (end == std::string_view::npos) return;
    rest.remove_prefix(end + next.size());
  }
}

}  // namespace

Result<LokiStage> json_stage(const Wanted& wanted) {
  std::vector<std::pair<std::string, std::vector<Step>>> paths;
  for (const auto& [label, text] : wanted) {
    auto path = read_path(text);
    if (!path) {
      return fail(Errc::kInvalidArgument,
                  fmt::format("'{}' is not a path such as user.ids[0]", text));
    }
    paths.emplace_back(label, *std::move(path));
  }
  return LokiStage{.run = [paths = std::move(paths)](LokiRow& row) {
    auto object = records::parse_object(row.line, {});
    if (!object) {
      row.labels.set(kError, "JSONParserErr");
      return true;
    }
    if (paths.empty()) add_members(row.line, "", row.labels);
    const json::value root(*std::move(object));
    for (const auto& [label, path] : paths) {
      const json::value* const value = value_at(root, path);
      if (value != nullptr && !value->is_null()) row.labels.set_found(label, text_of(*value));
    }
    return true;
  }};
}

LokiStage logfmt_stage(Wanted wanted, LogfmtRules rules) {
  return {.run = [wanted = std::move(wanted), rules](LokiRow& row) {
    const bool valid = take_pairs(row.line, wanted, rules, row.labels);
    if (!valid && rules.strict) row.labels.set(kError, "LogfmtParserErr");
    return true;
  }};
}

Result<LokiStage> pattern_stage(std::string_view pattern) {
  std::vector<PatternPart> parts;
  while (!pattern.empty()) {
    parts.push_back(take_part(pattern));
    if (parts.size() > 1 && parts.back().text.empty()) {
      return fail(Errc::kInvalidArgument, "there must be text between two names of a pattern");
    }
  }
  if (std::ranges::none_of(parts, [](const PatternPart& part) { return part.finds_label(); })) {
    return fail(Errc::kInvalidArgument, "a pattern needs a name, as in \"<ip> <_>\"");
  }
  return LokiStage{.run = [parts = std::move(parts)](LokiRow& row) {
    find_parts(parts, row);
    return true;
  }};
}

Result<LokiStage> regexp_stage(std::string_view expression) {
  const auto pattern = std::make_shared<const re2::RE2>(
      re2::StringPiece(expression.data(), expression.size()), re2::RE2::Quiet);
  if (!pattern->ok()) {
    return fail(Errc::kInvalidArgument, "this is not a regular expression: " + pattern->error());
  }
  if (pattern->NamedCapturingGroups().empty()) {
    return fail(Errc::kInvalidArgument,
                "the expression needs a named group, as in (?P<status>\\d+)");
  }
  return LokiStage{.run = [pattern](LokiRow& row) {
    const std::string line = row.line;
    std::vector<re2::StringPiece> groups(
        static_cast<std::size_t>(pattern->NumberOfCapturingGroups()) + 1);
    if (!pattern->Match(line, 0, line.size(), re2::RE2::UNANCHORED, groups.data(),
                        static_cast<int>(groups.size()))) {
      return true;
    }
    for (const auto& [name, number] : pattern->NamedCapturingGroups()) {
      const re2::StringPiece& group = groups.at(static_cast<std::size_t>(number));
      row.labels.set_found(label_name(name), std::string(group.data(), group.size()));
    }
    return true;
  }};
}

LokiStage unpack_stage() {
  return {.run =
              [](LokiRow& row) {
                if (!records::parse_object(row.line, {})) {
                  row.labels.set(kError, "JSONParserErr");
                  return true;
                }
                std::string line = row.line;
                for (const records::JsonMember& member : records::json_members(row.line)) {
                  if (!member.is_text()) continue;
                  if (member.name == "_entry") {
                    line = member.text();
                  } else {
                    row.labels.set_found(label_name(member.name), member.text());
                  }
                }
                row.line = std::move(line);
                return true;
              },
          .changes_line = true};
}

}  // namespace lignum::server::http
