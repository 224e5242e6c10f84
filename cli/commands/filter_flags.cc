#include "cli/commands/filter_flags.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <CLI/App.hpp>
#include <algorithm>
#include <array>
#include <bit>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "cli/config/flag_value.h"
#include "net/client/tail/stream_selector.h"
#include "raft/base/error.h"
#include "storage/format/level.h"
#include "storage/query/lexer.h"
#include "storage/query/query.h"
#include "storage/query/unicode.h"

namespace lignum::cli {

namespace {

bool has_space(std::string_view text) {
  while (!text.empty() && query::space_bytes(text) == 0) text.remove_prefix(1);
  return !text.empty();
}

bool needs_quotes(std::string_view value) {
  return value.empty() || has_space(value) ||
         value.find_first_of("\"'`()") != std::string_view::npos;
}

struct FilterArgument {
  std::string query;
  // Set if `query` compares a field with this literal value, although the argument has another
  // meaning as a query, or may be a query with a mistake.
  std::optional<std::string> ambiguous_value = std::nullopt;
  bool excludes = false;
};

// Converts a filter argument to a query. In host=disk is hot, everything after the operator is the
// value, even without quotes. Scripts rely on that, as in "user=$NAME". Other arguments are already
// queries.
FilterArgument read_filter_argument(const std::string& argument) {
  constexpr std::array<std::string_view, 10> kOperators = {
      "==", "!=", "=~", "!~", ">=", "<=", "=", ">", "<", ""};
  const std::size_t end = std::min(argument.find_first_of("=!<>: \t\n\"'`()"), argument.size());
  const std::string_view name = std::string_view(argument).substr(0, end);
  const std::string_view rest = std::string_view(argument).substr(end);
  const std::string_view found = *std::ranges::find_if(
      kOperators, [&](std::string_view candidate) { return rest.starts_with(candidate); });
  const bool several = std::ranges::any_of(
      std::array<std::string_view, 3>{" OR ", " AND ", " NOT "},
      [&](std::string_view conjunction) { return rest.find(conjunction) != std::string::npos; });
  const std::string_view value = rest.substr(found.size());
  // No level contains a space, so level=error msg=boom must be several conditions.
  const bool pasted = name == "level";
  if (!query::is_bare_name(name) || found.empty() || several || pasted || !needs_quotes(value)) {
    return {.query = argument};
  }
  std::string literal = fmt::format("{}{}{}", name, found, query::quoted(value));
  const FilterArgument ambiguous{
      .query = literal, .ambiguous_value = std::string(value), .excludes = found.starts_with('!')};
  if (!query::Query::parse(argument)) {
    return has_space(value) && !ambiguous.excludes ? ambiguous : FilterArgument{.query = literal};
  }
  // A size may contain a space, as in size>1 MiB. If the value is no valid bound, other terms
  // follow the comparison, as in status>=500 host=web1.
  if (found.find_first_of("<>") == 0 && !value.empty()) {
    return query::Query::parse(literal) ? ambiguous : FilterArgument{.query = argument};
  }
  // Text pasted from a logfmt line is also interpreted as a query: path="/a b", or status=503
  // ms=12. Adjacent conditions on the same field are ORed.
  const bool is_quoted = value.starts_with('"') && value.find('"', 1) == value.size() - 1;
  if (is_quoted && (found == "=" || found == "!=")) {
    return {.query = fmt::format("{} {}", literal, argument)};
  }
  const bool has_more_pairs = found == "=" && has_space(value) && value.contains('=');
  if (has_more_pairs) return {.query = fmt::format("({} OR ({}))", literal, argument)};
  if (value.empty() && ambiguous.excludes) return {.query = literal};
  const bool is_word = !value.empty() && !has_space(value) && value.find_first_of("\"'`") != 0;
  return is_word ? FilterArgument{.query = literal} : ambiguous;
}

// Validates a query generated from `written`. The error omits the position, which refers to text
// that the user has not seen.
Result<void> check(const std::string& text, std::string_view written) {
  const auto valid = query::Query::parse(text);
  if (valid) return {};
  const std::string& message = valid.error().message();
  const std::size_t colon = message.find("'): ");
  return fail(Errc::kInvalidArgument,
              fmt::format("'{}': {}", written,
                          colon == std::string::npos ? message : message.substr(colon + 4)));
}

Result<std::string> pattern_text(std::string_view flag, const std::string& pattern) {
  std::string text = "~" + query::quoted(pattern);
  TRY(flag_value(flag, check(text, pattern)));
  return text;
}

Result<std::string> level_text(std::string_view priority) {
  TRY_ASSIGN(mask, flag_value("--level", parse_level_filter(priority)));
  const auto lowest = static_cast<std::uint8_t>(std::countr_zero(mask));
  const auto highest = static_cast<std::uint8_t>(std::bit_width(mask) - 1);
  return fmt::format("level:{}..{}", level_name(Level{lowest}), level_name(Level{highest}));
}

}  // namespace

void FilterFlags::declare(CLI::App& command) {
  command.add_option(
      "--query", query,
      "Only records that match, such as 'level:>=warn (timeout OR refused) -host:web1'");
  command.add_option("-l,--level", priority, "This level and above, or a range: info..error");
  command
      .add_option("-g,--grep", grep,
                  "Only records whose text matches this RE2 pattern, or another -g")
      ->allow_extra_args(false);
  command.add_option("-v,--exclude", exclude, "Exclude records whose text matches this pattern")
      ->allow_extra_args(false);
}

bool is_filter(std::string_view argument) {
  if (argument == kAllLogs) return false;
  return has_space(argument) || argument.find_first_of("=<>:\"'`()|") != std::string_view::npos;
}

std::vector<AmbiguousFilter> ambiguous_filters(const FilterFlags& arguments) {
  std::vector<AmbiguousFilter> found;
  for (const std::string& argument : arguments.matches) {
    const FilterArgument read = read_filter_argument(argument);
    if (!read.ambiguous_value) continue;
    found.push_back({.argument = argument,
                     .condition = read.query,
                     .is_query = query::Query::parse(argument).has_value(),
                     .message = fmt::format(
                         "'{}' is one condition with the value '{}'; use --query if it is a query",
                         argument, *read.ambiguous_value),
                     .excludes = read.excludes});
  }
  return found;
}

Result<std::string> query_of(const FilterFlags& arguments) {
  std::vector<std::string> parts;
  if (arguments.priority) {
    TRY_ASSIGN(levels, level_text(*arguments.priority));
    parts.push_back(std::move(levels));
  }
  // Concatenates the conditions, so that two values of the same field are ORed.
  std::string matches;
  for (const std::string& argument : arguments.matches) {
    const std::string text = read_filter_argument(argument).query;
    const bool single = text != argument;
    if (single) {
      TRY(check(text, argument));
    } else {
      TRY(flag_value("'" + argument + "'", query::Query::parse(text)));
    }
    matches += single ? text + " " : "(" + text + ") ";
  }
  if (!matches.empty()) parts.push_back("(" + matches + ")");
  if (arguments.query) {
    TRY(flag_value("--query", query::Query::parse(*arguments.query)));
    if (arguments.query->find_first_not_of(" \t\n") != std::string::npos) {
      // Without the AND, host=web1 and a saved host=web* would mean either.
      if (arguments.is_query_saved && !parts.empty()) parts.emplace_back("AND");
      parts.push_back("(" + *arguments.query + ")");
    }
  }
  std::vector<std::string> wanted;
  for (const std::string& pattern : arguments.grep) {
    TRY_ASSIGN(text, pattern_text("-g", pattern));
    wanted.push_back(std::move(text));
  }
  if (!wanted.empty()) parts.push_back(fmt::format("({})", fmt::join(wanted, " OR ")));
  for (const std::string& pattern : arguments.exclude) {
    TRY_ASSIGN(text, pattern_text("-v", pattern));
    parts.push_back("-" + text);
  }
  std::string text = fmt::format("{}", fmt::join(parts, " "));
  TRY(query::Query::parse(text));
  return text;
}

}  // namespace lignum::cli
