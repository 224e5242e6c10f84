#include "net/logql/parser_stages.h"

#include <fmt/format.h>
#include <re2/re2.h>
#include <re2/stringpiece.h>

#include <algorithm>
#include <charconv>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <ranges>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/logql/filter.h"
#include "net/logql/labels.h"
#include "net/logql/lexer.h"
#include "net/logql/stages.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "raft/base/function_ref.h"
#include "storage/format/decoded_record.h"
#include "storage/format/record_origin.h"
#include "storage/query/capture_pattern.h"
#include "storage/query/match_cancellation.h"
#include "storage/query/unicode.h"
#include "storage/text/encoding.h"
#include "storage/text/json_scanner.h"
#include "storage/text/measure.h"

namespace lignum::logql {

namespace {

constexpr std::size_t kNone = std::string_view::npos;

void skip_space(std::string_view& text) { text = strip_left(text); }

// Removes `c`, and the space before it, if it is next.
bool skip(std::string_view& text, char c) {
  skip_space(text);
  if (!text.starts_with(c)) return false;
  text.remove_prefix(1);
  return true;
}

std::string_view take_front(std::string_view& text, std::size_t bytes) {
  const std::string_view front = text.substr(0, bytes);
  text.remove_prefix(front.size());
  return front;
}

// ---------------------------------------------------------------- strings of JSON and logfmt

// The length of the string at the front of `text`, with its quotes. kNone if it has no end.
std::size_t string_length(std::string_view text) {
  for (std::size_t at = 1; at < text.size(); at += text[at] == '\\' ? 2 : 1) {
    if (text[at] == '"') return at + 1;
  }
  return kNone;
}

// The four digits after \u.
std::optional<std::uint32_t> take_code_unit(std::string_view& text) {
  const std::string_view digits = take_front(text, 4);
  std::uint32_t code = 0;
  const auto read = std::from_chars(digits.data(), digits.data() + digits.size(), code, 16);
  return read.ptr - digits.data() == 4 ? std::optional(code) : std::nullopt;
}

// What follows \u, including the second half of a surrogate pair.
std::optional<std::uint32_t> take_code_point(std::string_view& text) {
  const auto high = take_code_unit(text);
  if (!high || *high < 0xD800U || *high > 0xDFFFU) return high;
  const auto low = take_front(text, 2) == "\\u" ? take_code_unit(text) : std::nullopt;
  if (*high >= 0xDC00U || !low || *low < 0xDC00U || *low > 0xDFFFU) return std::nullopt;
  return 0x10000U + ((*high - 0xD800U) << 10U) + (*low - 0xDC00U);
}

// The characters of a whole string in quotes. Nothing if it has an invalid escape.
std::optional<std::string> unquoted(std::string_view text) {
  return unescaped(text.substr(1, text.size() - 2));
}

// ---------------------------------------------------------------- JSON
//
// A validating parser would lose the members of a truncated line, and all of a line with text after
// the object. Loki extracts both.

// The length of the object or array at the front of `text`. kNone if it has no end.
std::size_t container_length(std::string_view text) {
  std::size_t depth = 0;
  for (std::size_t at = 0; at < text.size(); ++at) {
    const char c = text[at];
    if (c == '"') {
      const std::size_t length = string_length(text.substr(at));
      if (length == kNone) break;
      at += length - 1;
    } else if (c == '{' || c == '[') {
      ++depth;
    } else if ((c == '}' || c == ']') && --depth == 0) {
      return at + 1;
    }
  }
  return kNone;
}

// Removes the next value and returns it as it is written. Empty if none is next.
std::string_view take_value(std::string_view& text) {
  skip_space(text);
  if (text.starts_with('"') || text.starts_with('{') || text.starts_with('[')) {
    const std::size_t length = text.starts_with('"') ? string_length(text) : container_length(text);
    return length == kNone ? std::string_view() : take_front(text, length);
  }
  const std::string_view word = take_front(text, text.find_first_of(" \t\r\n,}]"));
  const bool valid =
      word == "true" || word == "false" || word == "null" || word.find_first_of("-0123456789") == 0;
  return valid ? word : std::string_view();
}

// A string without quotes and escapes; another value as it is written.
std::string value_text(std::string_view written) {
  if (written.starts_with('"')) return unquoted(written).value_or("");
  return std::string(written == "null" ? "" : written);
}

// Visits the members of the object at the front of `text` until `visit` returns false. Returns true
// if it reached the end of a well-formed object.
using MemberVisitor = FunctionRef<bool(std::string_view name, std::string_view written)>;
bool visit_members(std::string_view text, MemberVisitor visit) {
  if (!skip(text, '{')) return false;
  while (!skip(text, '}')) {
    const std::string_view quoted = take_value(text);
    const auto name = quoted.starts_with('"') ? unquoted(quoted) : std::nullopt;
    if (!name || !skip(text, ':')) return false;
    const std::string_view value = take_value(text);
    if (value.empty() || !visit(*name, value)) return false;
    if (!skip(text, ',') && !text.starts_with('}')) return false;
  }
  return true;
}

constexpr std::size_t kJsonDepthMax = 100;

void set_json_error(LokiLabels& labels) {
  labels.set_error(
      "JSONParserErr",
      fmt::format("the line is not a JSON object of at most {} levels", kJsonDepthMax));
}

// Adds the size of each path to `name_bytes`, and fails if that exceeds kMemberNameBytesMax.
bool add_members(std::string_view object, const std::string& outer, std::size_t depth,
                 LokiLabels& labels, std::size_t& name_bytes) {
  if (depth == kJsonDepthMax) return false;
  return visit_members(object, [&](std::string_view member, std::string_view written) {
    member = strip(member);
    const std::string path =
        outer + (outer.empty() || member.empty() ? "" : "_") + std::string(member);
    if (!query::may_continue(path.size() + written.size())) return false;
    name_bytes += path.size();
    if (name_bytes > kMemberNameBytesMax) return false;
    // The enclosing objects have their paths, too.
    if (!labels.reserve((depth + 2) * path.size())) return false;
    if (written.starts_with('{')) return add_members(written, path, depth + 1, labels, name_bytes);
    if (!path.empty() && !written.starts_with('[') && written != "null") {
      const std::string name = label_name(path);
      if (labels.wants(name)) labels.set_extracted(name, value_text(written));
    }
    return true;
  });
}

// A member, or an element of an array.
struct Step {
  std::string member = {};
  std::optional<std::size_t> index = std::nullopt;
};

// What follows a '['.
std::optional<Step> take_index(LogqlLexer& in) {
  std::optional<Step> step;
  if (auto name = in.take_string()) {
    step = {.member = *std::move(name)};
  } else if (const std::string_view digits = in.take_number(); !digits.empty()) {
    if (const auto index = parse_integer<std::size_t>(digits)) step = {.index = index};
  }
  return in.take("]") ? step : std::nullopt;
}

// a.b[0]["c d"]
std::optional<std::vector<Step>> read_path(std::string_view text) {
  std::vector<Step> steps;
  LogqlLexer in(text);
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
    // The lexer treats dots as part of a name.
    for (const auto name : std::views::split(*names, '.')) {
      steps.push_back({.member = std::string(name.begin(), name.end())});
    }
  }
  return steps.empty() ? std::nullopt : std::optional(std::move(steps));
}

// Empty if there is no such value.
std::string_view value_at(std::string_view text, const Step& step) {
  std::string_view found;
  if (!step.index) {
    visit_members(text, [&](std::string_view name, std::string_view written) {
      if (name == step.member) found = written;
      return found.empty();
    });
    return found;
  }
  for (std::size_t i = 0; i <= *step.index; ++i) {
    if (!skip(text, i == 0 ? '[' : ',')) return {};
    found = take_value(text);
  }
  return found;
}

using Paths = std::vector<std::pair<std::string, std::vector<Step>>>;

std::optional<std::string> text_at(std::string_view value, std::span<const Step> path) {
  for (const Step& step : path) {
    if (!query::may_continue(value.size())) return std::nullopt;
    value = value_at(value, step);
  }
  return value.empty() ? std::nullopt : std::optional(value_text(value));
}

void add_paths(const Paths& paths, LokiRow& row) {
  const RecordOrigin origin = row.labels.origin();
  // A parameter can replace the field that the next one reads.
  std::optional<LokiLabels> stored;
  if (origin.format != RecordOrigin::kJson) {
    if (row.line.empty()) return;
    if (row.line.find_first_of("{[\"") != 0) return set_json_error(row.labels);
  } else if (!origin.message.empty()) {
    stored = row.labels;
  }
  for (const auto& [label, path] : paths) {
    auto value = text_at(row.line, path);
    if (!value && stored) {
      value = stored->stored_member(label_name(path.front().member), row.line);
      if (value && path.size() > 1) value = text_at(*value, std::span(path).subspan(1));
    }
    row.labels.set_wanted(label, value);
  }
}

void add_json(const Paths& paths, LokiRow& row) {
  const bool is_parsed = row.labels.origin().format == RecordOrigin::kJson;
  if (is_parsed) row.labels.erase_nulls();
  if (!paths.empty()) return add_paths(paths, row);
  // The message of a parsed line is JSON too if a shipper such as Filebeat has wrapped it.
  std::size_t name_bytes = 0;
  const bool is_valid = add_members(row.line, "", 0, row.labels, name_bytes);
  const std::string member(is_parsed ? row.labels.origin().message : "");
  // Or it was an object in the line, as winston writes for logger.info({status: 404}).
  if (is_valid && !member.empty()) add_members(row.line, member, 0, row.labels, name_bytes);
  if (name_bytes > kMemberNameBytesMax) return row.labels.set_member_names_error();
  if (!member.empty()) return row.labels.restore_members(row.line);
  if (!is_valid) set_json_error(row.labels);
}

// ---------------------------------------------------------------- logfmt

struct Pair {
  std::string_view name;
  // Nothing if the pair is malformed.
  std::optional<std::string_view> value = "";
};

bool separates_pairs(char c) { return static_cast<unsigned char>(c) <= ' '; }

std::string_view take_while(std::string_view& text, const auto& belongs) {
  return take_front(
      text, static_cast<std::size_t>(std::ranges::find_if_not(text, belongs) - text.begin()));
}

// Advances to the next pair. Returns false if there is none.
bool seek_pair(std::string_view& text) {
  take_while(text, separates_pairs);
  return !text.empty();
}

// The next name=value, name="value" or name. A value with escapes is decoded into `buffer`.
Pair take_pair(std::string_view& text, std::string& buffer) {
  const auto is_bare = [](char c) { return !separates_pairs(c) && c != '=' && c != '"'; };
  Pair pair{.name = take_while(text, is_bare)};
  const Pair malformed{.name = pair.name, .value = std::nullopt};
  if (!pair.name.empty() && text.starts_with("=\"")) {
    text.remove_prefix(1);
    const std::size_t length = string_length(text);
    const std::string_view quoted = take_front(text, length);
    if (length == kNone) return malformed;
    pair.value = quoted.substr(1, length - 2);
    if (!quoted.contains('\\')) return pair;
    auto value = unquoted(quoted);
    if (!value) return malformed;
    pair.value = buffer = *std::move(value);
    return pair;
  }
  if (!pair.name.empty() && text.starts_with('=')) {
    text.remove_prefix(1);
    pair.value = take_while(text, is_bare);
  }
  const std::string_view rest = take_while(text, [](char c) { return !separates_pairs(c); });
  return rest.empty() ? pair : malformed;
}

// Returns a text, possibly empty, that is in each name that logfmt_pairs() looks for.
std::string_view word_in_names(std::string_view text, std::string_view label) {
  // label_name() drops some of the bytes beyond ASCII, which could join two words.
  unsigned char bits = 0;
  for (const char c : text) bits |= static_cast<unsigned char>(c);
  if (bits >= 0x80) return {};
  if (label.empty()) return text.contains(kExtractedSuffix.substr(1)) ? "" : "error";
  return label.substr(label.rfind('_') + 1);
}

// Returns true if the pairs of the line became fields when it was stored, and adds those.
bool add_stored_pairs(const Wanted& wanted, LokiRow& row) {
  const RecordOrigin origin = row.labels.origin();
  if (origin.format != RecordOrigin::kLogfmt || origin.message.empty()) return false;
  if (wanted.empty()) row.labels.restore_members(row.line);
  for (const auto& [label, name] : wanted)
    row.labels.set_wanted(label, row.labels.stored_member(name, row.line));
  return true;
}

void add_pairs(const Wanted& wanted, LogfmtRules rules, LokiRow& row) {
  if (add_stored_pairs(wanted, row)) return;
  for (const auto& [label, name] : wanted) row.labels.set_wanted(label, std::nullopt);
  std::string_view rest = row.line;
  for (std::string buffer; seek_pair(rest);) {
    const std::size_t position = row.line.size() - rest.size() + 1;
    const Pair pair = take_pair(rest, buffer);
    if (!pair.value && rules.strict) {
      return row.labels.set_error("LogfmtParserErr",
                                  fmt::format("malformed logfmt pair at byte {}", position));
    }
    if (!pair.value) continue;
    if (!wanted.empty() &&
        !query::may_continue(wanted.size() * (pair.name.size() + pair.value->size())))
      return;
    const std::string name = label_name(pair.name);
    for (const auto& [label, source] : wanted) {
      if (source == name) row.labels.set_wanted(label, pair.value);
    }
    if (wanted.empty() && (rules.keep_empty || !pair.value->empty())) {
      row.labels.set_extracted(name, *pair.value);
    }
  }
}

}  // namespace

std::optional<std::string> unescaped(std::string_view text) {
  constexpr std::string_view kLetters = "bfnrt\"\\/'";
  constexpr std::string_view kMeanings = "\b\f\n\r\t\"\\/'";
  const auto escaped = with_lone_surrogates_escaped(text);
  if (escaped) text = *escaped;
  std::string out;
  while (true) {
    out += take_front(text, text.find('\\'));
    if (text.empty()) return out;
    const char escape = take_front(text, 2).back();
    if (const std::size_t letter = kLetters.find(escape); letter != kNone) {
      out += kMeanings[letter];
      continue;
    }
    const auto code = escape == 'u' ? take_code_point(text) : std::nullopt;
    if (!code) return std::nullopt;
    query::append_character(static_cast<std::int32_t>(*code), out);
  }
}

Result<LokiStage> json_stage(const Wanted& wanted) {
  LokiStage stage{
      .kind = LokiStage::Kind::kJson, .reads_line = true, .format = RecordOrigin::kJson};
  Paths paths;
  for (const auto& [label, text] : wanted) {
    auto path = read_path(text);
    if (!path) {
      return fail(Errc::kInvalidArgument,
                  fmt::format("'{}' is not a path such as user.ids[0]", text));
    }
    std::string joined;
    for (const Step& step : *path) {
      // An element of an array has no name.
      if (step.member.empty() || step.member.contains('.')) stage.kind = LokiStage::Kind::kOther;
      joined += (joined.empty() ? "" : ".") + step.member;
    }
    stage.members.push_back(label_name(path->front().member));
    stage.paths.emplace_back(label, std::move(joined));
    paths.emplace_back(label, *std::move(path));
  }
  stage.run = [paths = std::move(paths)](LokiRow& row) {
    add_json(paths, row);
    return true;
  };
  return stage;
}

std::optional<std::string_view> logfmt_value(std::string_view line, std::string_view label,
                                             std::string& buffer) {
  while (seek_pair(line)) {
    const auto [name, value] = take_pair(line, buffer);
    if (!value.value_or("").empty() && (name == label || label_name(name) == label)) return value;
  }
  return std::nullopt;
}

std::string_view logfmt_pairs(std::string_view text, std::string_view label) {
  const bool has_digit = label.find_first_of("0123456789") != kNone;
  std::string_view found;
  // Lines with many pairs can have nearly as many templates as rows, so most pairs are skipped.
  const std::string_view word = has_digit ? "" : word_in_names(text, label);
  std::string buffer;
  for (std::size_t next = text.find(word); next != kNone;) {
    const std::size_t size = text.size();
    // Before the first quote, each separator ends a pair.
    std::size_t skipped = std::min(next, text.substr(0, next).find('"'));
    while (skipped > 0 && !separates_pairs(text[skipped - 1])) --skipped;
    text.remove_prefix(skipped);
    if (!seek_pair(text)) break;
    const char* const begin = found.empty() ? text.data() : found.data();
    // A malformed pair counts, because its variables may complete an escape.
    const std::string name = label_name(take_pair(text, buffer).name);
    if (label.empty() ? is_error_label(name) || name.ends_with(kExtractedSuffix)
                      : name == label || (has_digit && name.contains('0'))) {
      const char* const end = text.data();
      found = {begin, end};
    }
    const std::size_t taken = size - text.size();
    next = taken <= next ? next - taken : text.find(word);
  }
  return found;
}

LokiStage logfmt_stage(Wanted wanted, LogfmtRules rules) {
  const bool is_plain = wanted.empty() && !rules.strict && !rules.keep_empty;
  std::vector<std::string> members;
  for (auto& [label, source] : wanted) source = members.emplace_back(label_name(source));
  const auto run = [wanted = std::move(wanted), rules](LokiRow& row) {
    add_pairs(wanted, rules, row);
    return true;
  };
  return {.run = run,
          .kind = is_plain ? LokiStage::Kind::kLogfmt : LokiStage::Kind::kOther,
          .reads_line = true,
          .format = RecordOrigin::kLogfmt,
          .members = std::move(members)};
}

Result<LokiStage> pattern_stage(std::string_view pattern) {
  TRY_ASSIGN(parsed, query::CapturePattern::parse(pattern));
  const auto shared = std::make_shared<const query::CapturePattern>(std::move(parsed));
  const auto run = [shared](LokiRow& row) {
    if (row.line.empty()) return true;
    // A line that ends early has fewer labels.
    for (const FieldView& capture : shared->match_prefix(row.line).captures) {
      row.labels.set_extracted(capture.name, capture.value);
    }
    return true;
  };
  return LokiStage{.run = run, .reads_line = true, .pattern = shared};
}

Result<LokiStage> regexp_stage(std::string_view expression, net::MemoryMeter& memory) {
  TRY_ASSIGN(pattern, compile_regex(query::with_portable_groups(expression), memory));
  TRY(query::check_group_names(*pattern));
  const auto run = [pattern](LokiRow& row) {
    std::vector<re2::StringPiece> groups(
        static_cast<std::size_t>(pattern->NumberOfCapturingGroups()) + 1);
    if (!query::may_capture(*pattern, row.line.size())) return false;
    if (!pattern->Match(row.line, 0, row.line.size(), re2::RE2::UNANCHORED, groups.data(),
                        static_cast<int>(groups.size()))) {
      return true;
    }
    for (const auto& [number, name] : pattern->CapturingGroupNames()) {
      const re2::StringPiece& group = groups.at(static_cast<std::size_t>(number));
      row.labels.set_extracted(label_name(name), {group.data(), group.size()});
    }
    return true;
  };
  return LokiStage{.run = run, .reads_line = true};
}

LokiStage unpack_stage() {
  const auto unpack = [](LokiRow& row) {
    std::optional<std::string> entry;
    Wanted found;
    const bool valid = visit_members(row.line, [&](std::string_view name, std::string_view value) {
      if (!value.starts_with('"')) return true;
      if (name == "_entry") {
        entry = value_text(value);
      } else {
        found.emplace_back(label_name(name), value_text(value));
      }
      return row.labels.reserve(found.capacity() * sizeof(Wanted::value_type)).has_value();
    });
    if (!valid && !row.line.empty() && row.labels.origin().format != RecordOrigin::kJson)
      set_json_error(row.labels);
    // Another JSON object was not packed, and stays as it is.
    if (!valid || !entry) return true;
    for (const auto& [name, value] : found) row.labels.set_extracted(name, value);
    row.line = *std::move(entry);
    row.labels.forget_origin();
    return true;
  };
  return {.run = unpack, .reads_line = true, .changes_line = true};
}

std::string not_measurable(const LokiLabel& label, MeasureUnit unit) {
  constexpr std::size_t kShownMax = 100;
  std::string_view expected = unit == MeasureUnit::kSeconds ? "a duration" : "a number";
  if (unit == MeasureUnit::kBytes) expected = "a size";
  return fmt::format("{}=\"{}{}\" is not {}", label.name, label.value.substr(0, kShownMax),
                     label.value.size() > kShownMax ? "..." : "", expected);
}

}  // namespace lignum::logql
