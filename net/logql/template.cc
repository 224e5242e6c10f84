#include "net/logql/template.h"

#include <fmt/format.h>
#include <re2/re2.h>
#include <re2/stringpiece.h>
#include <string.h>  // NOLINT(modernize-deprecated-headers): memmem is not in <cstring>.

#include <algorithm>
#include <array>
#include <charconv>
#include <cmath>
#include <compare>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <limits>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "net/logql/filter.h"
#include "net/logql/humanize.h"
#include "net/logql/labels.h"
#include "net/logql/lexer.h"
#include "net/logql/stages.h"
#include "net/wire/memory_meter.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "storage/query/match_cancellation.h"
#include "storage/query/unicode.h"
#include "storage/text/encoding.h"
#include "storage/text/measure.h"
#include "storage/text/utf8.h"

namespace lignum::logql {

namespace {

using Value = std::variant<std::string, std::int64_t, double, bool>;
constexpr std::string_view kSpace = " \t\r\n\v\f";

std::unexpected<Error> invalid(std::string why) {
  return fail(Errc::kInvalidArgument, std::move(why));
}

Result<void> check_size(std::size_t bytes) {
  if (bytes <= kFormattedBytesMax) return {};
  return invalid(fmt::format("the formatted text exceeds {} MiB", kFormattedBytesMax >> 20U));
}

// The memory of a template that is being rendered.
struct RenderMemory {
  const LokiLabels& labels;
  // Of the texts that the enclosing calls and earlier stages hold.
  std::size_t held = 0;
  std::size_t text_bytes_max = kFormattedBytesMax;

  // Called when a text grows to `bytes`. It needs three times as much while it is moved.
  [[nodiscard]] Result<void> allow(std::size_t bytes) const {
    TRY(check_size(bytes));
    if (bytes > text_bytes_max) return invalid("a text is too long");
    return labels.reserve(held + 3 * bytes);
  }
  [[nodiscard]] RenderMemory with(std::size_t bytes) const {
    return {.labels = labels, .held = held + 2 * bytes, .text_bytes_max = text_bytes_max};
  }
};

// ---------------------------------------------------------------- values

// As Go prints it.
std::string printed(const Value& value) {
  const auto* const number = std::get_if<double>(&value);
  if (number == nullptr) return std::visit([](const auto& v) { return fmt::to_string(v); }, value);
  if (std::isnan(*number)) return "NaN";
  if (std::isinf(*number)) return *number < 0 ? "-Inf" : "+Inf";
  const double size = std::abs(*number);
  const bool plain = size == 0 || (size >= 1e-4 && size < 1e6);
  std::array<char, 48> text{};
  const auto written =
      std::to_chars(text.data(), text.data() + text.size(), *number,
                    plain ? std::chars_format::fixed : std::chars_format::scientific);
  return {text.data(), written.ptr};
}

bool is_true(const Value& value) {
  return std::visit([]<class T>(const T& v) { return v != T{}; }, value);
}

// In both conversions, a text that is not a number is 0.
double to_float(const Value& value) {
  if (std::holds_alternative<bool>(value)) return is_true(value) ? 1 : 0;
  return measure(printed(value), MeasureUnit::kNone).value_or(0);
}

std::int64_t to_int(const Value& value) {
  if (const auto exact = parse_integer<std::int64_t>(printed(value))) return *exact;
  const double number = to_float(value);
  return std::abs(number) < 0x1p63 ? static_cast<std::int64_t>(number) : 0;
}

// ---------------------------------------------------------------- functions

// The arguments of a call, whose types have been checked.
struct Call {
  std::string_view name;
  std::span<const Value> values;
  const re2::RE2* regex = nullptr;
  RenderMemory memory;

  [[nodiscard]] const std::string& text(std::size_t i) const {
    return std::get<std::string>(values[i]);
  }
  [[nodiscard]] std::int64_t number(std::size_t i) const {
    return std::get<std::int64_t>(values[i]);
  }
  // The older functions with capital letters take the text first, the others last.
  [[nodiscard]] bool is_old_style() const { return name.front() <= 'Z'; }
  [[nodiscard]] const std::string& subject() const {
    return text(is_old_style() ? 0 : values.size() - 1);
  }
  [[nodiscard]] const std::string& option() const { return text(is_old_style() ? 1 : 0); }
};

// As std::string_view::find(), which takes quadratic time for repetitive texts.
std::size_t find_text(std::string_view text, std::string_view wanted) {
  const void* const found = ::memmem(text.data(), text.size(), wanted.data(), wanted.size());
  return found == nullptr ? std::string_view::npos
                          : static_cast<std::size_t>(static_cast<const char*>(found) - text.data());
}

// Each byte that is not UTF-8 counts as one character.
std::size_t first_character_bytes(std::string_view text) {
  return text.empty() ? 0 : std::max<std::size_t>(character_bytes(text), 1);
}

std::int64_t characters_in(std::string_view text) {
  std::int64_t count = 0;
  for (; !text.empty(); ++count) text.remove_prefix(first_character_bytes(text));
  return count;
}

// The characters [begin, end), as far as there are any.
std::string characters(std::string_view text, std::int64_t begin, std::int64_t end) {
  std::string out;
  for (std::int64_t i = 0; i < end && !text.empty(); ++i) {
    const std::size_t bytes = first_character_bytes(text);
    if (i >= begin) out += text.substr(0, bytes);
    text.remove_prefix(bytes);
  }
  return out;
}

Result<Value> change_case(const Call& call) {
  const bool upper = call.name == "upper" || call.name.ends_with("Upper");
  std::string out;
  for (std::string_view rest = call.subject(); !rest.empty();) {
    const query::Character next = query::character_at(rest, 0);
    const std::int32_t code = next.code == query::Character::kInvalid ? 0xFFFD : next.code;
    query::append_character(upper ? query::uppercase_of(code) : query::lowercase_of(code), out);
    rest.remove_prefix(next.bytes);
  }
  return out;
}

Result<Value> trim(const Call& call) {
  const std::string_view cut = call.values.size() == 1 ? kSpace : std::string_view(call.option());
  const std::string_view text = call.subject();
  std::size_t begin = text.size();
  std::size_t end = 0;
  for (std::size_t at = 0; at < text.size();) {
    const std::string_view character = text.substr(at, first_character_bytes(text.substr(at)));
    if (!query::may_continue(cut.size())) break;
    if (find_text(cut, character) == std::string_view::npos) {
      begin = std::min(begin, at);
      end = at + character.size();
    }
    at += character.size();
  }
  if (call.name == "TrimRight") begin = 0;
  if (call.name == "TrimLeft") end = text.size();
  return std::string(text.substr(begin, std::max(begin, end) - begin));
}

Result<Value> trim_affix(const Call& call) {
  std::string_view text = call.subject();
  const std::string& affix = call.option();
  const bool prefix = call.name.ends_with("Prefix");
  if (prefix && text.starts_with(affix)) text.remove_prefix(affix.size());
  if (!prefix && text.ends_with(affix)) text.remove_suffix(affix.size());
  return std::string(text);
}

Result<Value> has_text(const Call& call) {
  if (call.name == "contains")
    return find_text(call.subject(), call.option()) != std::string_view::npos;
  return call.name == "hasPrefix" ? call.subject().starts_with(call.option())
                                  : call.subject().ends_with(call.option());
}

Result<Value> replace(const Call& call) {
  std::string_view rest = call.subject();
  const std::string& old = call.option();
  const std::string& replacement = call.text(call.is_old_style() ? 2 : 1);
  const std::int64_t times = call.is_old_style() ? call.number(3) : -1;
  std::string out;
  for (std::int64_t done = 0; done != times; ++done) {
    std::size_t at = find_text(rest, old);
    // An empty text is found before and after each character.
    if (old.empty() && done > 0)
      at = rest.empty() ? std::string_view::npos : first_character_bytes(rest);
    if (at == std::string_view::npos) break;
    out.append(rest.substr(0, at)).append(replacement);
    TRY(call.memory.allow(out.size()));
    rest.remove_prefix(at + old.size());
  }
  return out.append(rest);
}

// regexReplaceAll, regexReplaceAllLiteral and count.
Result<Value> replace_matches(const Call& call) {
  const std::string& text = call.text(1);
  const re2::RE2& regex = *call.regex;
  std::vector<re2::StringPiece> groups(static_cast<std::size_t>(regex.NumberOfCapturingGroups()) +
                                       1);
  std::string out;
  const auto reserve = [&call](std::size_t bytes) { return call.memory.allow(bytes); };
  std::int64_t matches = 0;
  std::size_t copied = 0;
  for (std::size_t from = 0; from <= text.size() && query::may_capture(regex, text.size() - from) &&
                             regex.Match(text, from, text.size(), re2::RE2::UNANCHORED,
                                         groups.data(), static_cast<int>(groups.size()));) {
    const auto begin = static_cast<std::size_t>(groups[0].data() - text.data());
    const std::size_t end = begin + groups[0].size();
    const std::size_t next = first_character_bytes(std::string_view(text).substr(end));
    from = begin < end ? end : end + std::max<std::size_t>(next, 1);
    // An empty match directly after another match does not count.
    if (end == copied && matches > 0) continue;
    ++matches;
    out.append(text, copied, begin - copied);
    copied = end;
    if (call.name == "regexReplaceAll")
      TRY(expand_groups(call.text(2), regex, groups, reserve, out));
    if (call.name == "regexReplaceAllLiteral") out += call.text(2);
    TRY(call.memory.allow(out.size()));
  }
  return call.name == "count" ? Value(matches) : Value(out.append(text, copied));
}

// trunc and substr count bytes.
Result<Value> cut(const Call& call) {
  const std::string& text = call.subject();
  const auto size = static_cast<std::int64_t>(text.size());
  std::int64_t begin = std::max<std::int64_t>(call.number(0), 0);
  std::int64_t end = size;
  if (call.name == "trunc") {
    begin = call.number(0) < 0 ? std::max<std::int64_t>(size + call.number(0), 0) : 0;
    if (call.number(0) >= 0) end = std::min(call.number(0), size);
  } else if (call.number(0) < 0 || (call.number(1) >= 0 && call.number(1) <= size)) {
    end = call.number(1);
  }
  if (begin > end || end > size) return invalid("substr: the range is outside the text");
  return text.substr(static_cast<std::size_t>(begin), static_cast<std::size_t>(end - begin));
}

Result<Value> align(const Call& call) {
  const std::string& text = call.subject();
  const std::int64_t width = call.number(0);
  if (width < 0) return text;
  TRY(call.memory.allow(static_cast<std::size_t>(width)));
  const std::int64_t size = characters_in(text);
  const std::string padding(static_cast<std::size_t>(std::max<std::int64_t>(width - size, 0)), ' ');
  return call.name == "alignLeft" ? characters(text, 0, width) + padding
                                  : padding + characters(text, size - width, size);
}

Result<Value> repeat(const Call& call) {
  if (call.number(0) < 0) return invalid("repeat: the count is negative");
  std::string out;
  for (std::int64_t i = 0; i < call.number(0) && !call.subject().empty(); ++i) {
    TRY(call.memory.allow((out += call.subject()).size()));
    if (!query::may_continue(call.subject().size())) break;
  }
  return out;
}

Result<Value> convert(const Call& call) {
  const Value& value = call.values[0];
  if (call.name == "int") return to_int(value);
  if (call.name == "float64") return to_float(value);
  if (call.name == "ceil") return std::ceil(to_float(value));
  if (call.name == "floor") return std::floor(to_float(value));
  if (call.name == "len") return static_cast<std::int64_t>(call.text(0).size());
  const auto number =
      measure(call.text(0), call.name == "bytes" ? MeasureUnit::kBytes : MeasureUnit::kSeconds);
  if (number) return *number;
  return invalid(fmt::format("{}: the text has no such unit", call.name));
}

Result<Value> round_to_digits(const Call& call) {
  const double scale = std::pow(10.0, static_cast<double>(call.number(1)));
  const double scaled = to_float(call.values[0]) * scale;
  // As in Loki, a negative number is always rounded down.
  return (scaled - std::trunc(scaled) >= 0.5 ? std::ceil(scaled) : std::floor(scaled)) / scale;
}

Result<Value> integer_arithmetic(const Call& call) {
  std::int64_t result = to_int(call.values[0]);
  for (const Value& value : call.values.subspan(1)) {
    const std::int64_t operand = to_int(value);
    // Overflows wrap around, as in Go.
    if (call.name == "add") __builtin_add_overflow(result, operand, &result);
    if (call.name == "sub") __builtin_sub_overflow(result, operand, &result);
    if (call.name == "mul") __builtin_mul_overflow(result, operand, &result);
    if (call.name == "max") result = std::max(result, operand);
    if (call.name == "min") result = std::min(result, operand);
    if (call.name != "div" && call.name != "mod") continue;
    if (operand == 0 || (operand == -1 && result == std::numeric_limits<std::int64_t>::min())) {
      return invalid(fmt::format("{}: cannot divide by {}", call.name, operand));
    }
    result = call.name == "div" ? result / operand : result % operand;
  }
  return result;
}

// Loki computes in decimal, so that 0.1 + 0.2 is 0.3. The extra bits of a long double do the same.
Result<Value> float_arithmetic(const Call& call) {
  const auto decimal = [](std::string_view text) {
    long double number = 0;
    std::from_chars(text.data(), text.data() + text.size(), number);
    return number;
  };
  long double result = decimal(fmt::to_string(to_float(call.values[0])));
  for (const Value& value : call.values.subspan(1)) {
    const long double operand = decimal(fmt::to_string(to_float(value)));
    if (call.name == "addf") result += operand;
    if (call.name == "subf") result -= operand;
    if (call.name == "mulf") result *= operand;
    if (call.name == "maxf") result = std::max(result, operand);
    if (call.name == "minf") result = std::min(result, operand);
    if (call.name != "divf") continue;
    if (operand == 0) return invalid("divf: cannot divide by 0");
    result = decimal(fmt::format("{:.16f}", result / operand));
  }
  return static_cast<double>(result);
}

Result<Value> compare(const Call& call) {
  const Value& left = call.values[0];
  for (const Value& right : call.values.subspan(1)) {
    if (left.index() != right.index()) {
      return invalid(fmt::format("{}: the types differ; convert with int or float64", call.name));
    }
    if (call.name == "eq" && left == right) return true;
  }
  const std::partial_ordering order = left <=> call.values[1];
  if (call.name == "eq" || call.name == "ne") return call.name == "ne" && order != 0;
  if (call.name.ends_with('e') && order == 0) return true;
  return call.name.starts_with('l') ? order < 0 : order > 0;
}

// One printf format specifier: flag, width, precision and conversion.
constexpr std::string_view kSpecifier = R"(%([-0]?)(\d{0,4})(?:\.(\d{1,2}))?([sdfgv%]))";

std::optional<std::string> format_specifier(char specifier, const std::string& precision,
                                            const Value& value) {
  const auto digits = parse_integer<std::int64_t>(precision);
  const auto* const text = std::get_if<std::string>(&value);
  const auto* const number = std::get_if<double>(&value);
  if (specifier == 'f' && number != nullptr)
    return fmt::format("{:.{}f}", *number, digits.value_or(6));
  if (specifier == 'g' && number != nullptr)
    return digits ? fmt::format("{:.{}g}", *number, *digits) : printed(value);
  if (text != nullptr && (specifier == 's' || specifier == 'v')) {
    return digits ? characters(*text, 0, *digits) : *text;
  }
  const bool fits =
      specifier == 'v' || (specifier == 'd' && std::holds_alternative<std::int64_t>(value));
  return fits && !digits ? std::optional(printed(value)) : std::nullopt;
}

// The parser has checked the format.
Result<Value> print_formatted(const Call& call) {
  static const re2::RE2 kPart(fmt::format("([^%]*){}", kSpecifier));
  re2::StringPiece rest(call.text(0));
  std::string out;
  std::array<std::string, 5> groups;
  auto& [literal, flag, width, precision, specifier] = groups;
  std::size_t next = 1;
  while (re2::RE2::Consume(&rest, kPart, &literal, &flag, &width, &precision, &specifier)) {
    out += literal;
    std::optional<std::string> text;
    if (specifier == "%") text = specifier;
    if (!text && next < call.values.size())
      text = format_specifier(specifier[0], precision, call.values[next++]);
    if (!text)
      return invalid(fmt::format("printf: no argument of the right type for %{}", specifier));
    const std::int64_t missing =
        parse_integer<std::int64_t>(width).value_or(0) - characters_in(*text);
    std::size_t at = flag == "-" ? text->size() : 0;
    if (flag == "0" && specifier != "s" && text->starts_with('-')) at = 1;
    text->insert(at, static_cast<std::size_t>(std::max<std::int64_t>(missing, 0)),
                 flag == "0" ? '0' : ' ');
    TRY(call.memory.allow((out += *text).size()));
  }
  if (next < call.values.size()) return invalid("printf: more arguments than format specifiers");
  return out.append(rest.begin(), rest.end());
}

Result<Value> negate(const Call& call) { return !is_true(call.values[0]); }
Result<Value> or_default(const Call& call) { return call.values[is_true(call.values[1]) ? 1 : 0]; }

// The functions of Prometheus also accept a number in a text, such as a label.
Result<Value> humanize_number(const Call& call) {
  const auto* const given = std::get_if<double>(call.values.data());
  const auto number =
      given != nullptr ? *given : measure(printed(call.values[0]), MeasureUnit::kNone);
  if (!number) return invalid(fmt::format("{}: the argument is not a number", call.name));
  const bool is_ratio = call.name == "humanizePercentage";
  if (!std::isfinite(*number)) return printed(*number) + (is_ratio ? "%" : "");
  if (is_ratio) return fmt::format("{:.4g}%", *number * 100);
  if (call.name == "humanizeDuration") return humanize_duration(*number);
  return call.name == "humanize" ? humanize(*number) : humanize_1024(*number);
}

// Unlike regexReplaceAll, reReplaceAll takes the text last.
Result<Value> replace_in_last(const Call& call) {
  const std::array<Value, 3> values = {call.values[0], call.values[2], call.values[1]};
  return replace_matches(
      {.name = "regexReplaceAll", .values = values, .regex = call.regex, .memory = call.memory});
}

Result<Value> has_match(const Call& call) {
  return query::may_capture(*call.regex, call.subject().size()) &&
         re2::RE2::PartialMatch(call.subject(), *call.regex);
}

Result<Value> strip_port(const Call& call) {
  static const re2::RE2 kAddress(R"((?:\[(.*)\]|([^:]*)):[^:]*)");
  std::string bracketed;
  std::string plain;
  const bool has_port = re2::RE2::FullMatch(call.subject(), kAddress, &bracketed, &plain);
  return has_port ? bracketed + plain : call.subject();
}

// Capitalizes the words that begin with an ASCII letter.
Result<Value> capitalize(const Call& call) {
  std::string text = call.subject();
  bool is_in_word = false;
  for (char& c : text) {
    const bool is_letter = ascii_lower(c) >= 'a' && ascii_lower(c) <= 'z';
    if (is_letter && !is_in_word) c = static_cast<char>(ascii_lower(c) - 'a' + 'A');
    is_in_word =
        is_letter || (c >= '0' && c <= '9') || c == '_' || static_cast<unsigned char>(c) > 127;
  }
  return text;
}

Result<Value> escape_for_url(const Call& call) {
  static const re2::RE2 kEncodedSpace("%20");
  std::string text = percent_encode(printed(call.values[0]));
  re2::RE2::GlobalReplace(&text, kEncodedSpace, "+");
  return text;
}

struct Builtin {
  // Separated by spaces.
  std::string_view names;
  // One letter for each parameter: s is a string, i an integer, r a regular expression in quotes,
  // and a any value. A '*' stands for any number of further values.
  std::string_view parameters;
  // Null for `and` and `or`, which do not evaluate all their arguments.
  Result<Value> (*run)(const Call&);
};

constexpr auto kBuiltins = std::to_array<Builtin>({
    {.names = "lower upper ToLower ToUpper", .parameters = "s", .run = change_case},
    {.names = "trim TrimSpace", .parameters = "s", .run = trim},
    {.names = "trimAll Trim TrimLeft TrimRight", .parameters = "ss", .run = trim},
    {.names = "trimPrefix trimSuffix TrimPrefix TrimSuffix", .parameters = "ss", .run = trim_affix},
    {.names = "contains hasPrefix hasSuffix", .parameters = "ss", .run = has_text},
    {.names = "replace", .parameters = "sss", .run = replace},
    {.names = "Replace", .parameters = "sssi", .run = replace},
    {.names = "regexReplaceAll regexReplaceAllLiteral",
     .parameters = "rss",
     .run = replace_matches},
    {.names = "count", .parameters = "rs", .run = replace_matches},
    {.names = "trunc", .parameters = "is", .run = cut},
    {.names = "substr", .parameters = "iis", .run = cut},
    {.names = "alignLeft alignRight", .parameters = "is", .run = align},
    {.names = "repeat", .parameters = "is", .run = repeat},
    {.names = "int float64 ceil floor", .parameters = "a", .run = convert},
    {.names = "len bytes duration duration_seconds", .parameters = "s", .run = convert},
    {.names = "round", .parameters = "ai", .run = round_to_digits},
    {.names = "add mul max min", .parameters = "a*", .run = integer_arithmetic},
    {.names = "sub div mod", .parameters = "aa", .run = integer_arithmetic},
    {.names = "addf subf mulf divf maxf minf", .parameters = "a*", .run = float_arithmetic},
    {.names = "eq", .parameters = "aa*", .run = compare},
    {.names = "ne lt le gt ge", .parameters = "aa", .run = compare},
    {.names = "and or", .parameters = "a*", .run = nullptr},
    {.names = "not", .parameters = "a", .run = negate},
    {.names = "default", .parameters = "aa", .run = or_default},
    {.names = "printf", .parameters = "s*", .run = print_formatted},
});

// Alerts have these in addition.
constexpr auto kAlertBuiltins = std::to_array<Builtin>({
    {.names = "humanize humanize1024 humanizeDuration humanizePercentage",
     .parameters = "a",
     .run = humanize_number},
    {.names = "toLower toUpper", .parameters = "s", .run = change_case},
    {.names = "title", .parameters = "s", .run = capitalize},
    {.names = "reReplaceAll", .parameters = "rss", .run = replace_in_last},
    {.names = "match", .parameters = "rs", .run = has_match},
    {.names = "stripPort", .parameters = "s", .run = strip_port},
    {.names = "urlquery", .parameters = "a", .run = escape_for_url},
});

const Builtin* find_builtin(std::span<const Builtin> table, const std::string& name) {
  const auto found = std::ranges::find_if(table, [&name](const Builtin& builtin) {
    return fmt::format(" {} ", builtin.names).contains(' ' + name + ' ');
  });
  return found == table.end() ? nullptr : &*found;
}

}  // namespace

struct TemplateNode {
  enum class Kind : std::uint8_t {
    kConstant,  // `value`
    kLabel,     // the label `name`
    kLine,      // __line__
    kVariable,  // of an alert; `name` is labels, value or externalURL
    kCall,      // the function `name`, with the children as arguments
    kSequence,  // the text of all children
    kIf,        // the children are the condition, and the two branches
  };
  Kind kind = Kind::kSequence;
  std::string name = {};
  Value value = {};
  std::vector<TemplateNode> children = {};
  const Builtin* function = nullptr;
  std::shared_ptr<const re2::RE2> regex = nullptr;
};

namespace {

using Node = TemplateNode;

// ---------------------------------------------------------------- parsing

// Checks the arguments of a call that are known without a line.
Result<Node> checked_call(Node call, net::MemoryMeter& memory, bool is_alert) {
  const std::string_view parameters = call.function->parameters;
  const bool variadic = parameters.ends_with('*');
  const std::size_t needed = parameters.size() - (variadic ? 1 : 0);
  if (call.children.size() < needed || (!variadic && call.children.size() > needed)) {
    return invalid(fmt::format("{} takes {} arguments here", call.name, needed));
  }
  if (!parameters.starts_with('r') && call.name != "printf") return call;
  const Node& first = call.children.front();
  const auto* const text = std::get_if<std::string>(&first.value);
  if (first.kind != Node::Kind::kConstant || text == nullptr) {
    return invalid(fmt::format("the first argument of {} must be a quoted string", call.name));
  }
  if (call.name == "printf") {
    static const re2::RE2 kFormat(fmt::format("(?:[^%]|{})*", kSpecifier));
    // Nodes of version 1.0 also run the stages of a query, and do not know %g.
    static const re2::RE2 kWithoutG(R"((?:[^%]|%[-.\d]*[sdfv%])*)");
    if (re2::RE2::FullMatch(*text, kFormat) && (is_alert || re2::RE2::FullMatch(*text, kWithoutG)))
      return call;
    return invalid(
        fmt::format("printf supports only %s, %v, %d{} and %f, with a width and a precision",
                    is_alert ? ", %g" : ""));
  }
  TRY_ASSIGN(regex, compile_regex(*text, memory));
  call.regex = std::move(regex);
  return call;
}

// Parses the tokens between {{ and }}.
class ActionParser {
 public:
  // `in` outlives the parser.
  ActionParser(LogqlLexer& in, TemplateDialect dialect)
      : in_(in), is_alert_(dialect == TemplateDialect::kAlert) {}

  // a | f b: the value on the left is the last argument of the call on the right.
  Result<Node> read_pipeline() {
    std::optional<Node> piped;
    do {
      if (++commands_ > kCommandsMax) return invalid("an action has too many calls");
      TRY_ASSIGN(command, read_command(std::move(piped)));
      piped = std::move(command);
    } while (in_.take("|"));
    return *std::move(piped);
  }

 private:
  // Bounds the depth of the tree.
  static constexpr std::size_t kCommandsMax = 100;

  Result<Node> read_command(std::optional<Node> piped) {
    const std::string name(LogqlLexer(in_).take_name().value_or(""));
    const Builtin* function = find_builtin(kBuiltins, name);
    if (function == nullptr && is_alert_) function = find_builtin(kAlertBuiltins, name);
    if (function == nullptr) {
      TRY_ASSIGN(operand, read_operand());
      if (piped) return invalid("a function must follow '|'");
      return operand;
    }
    in_.take(name);
    Node call{.kind = Node::Kind::kCall, .name = name, .function = function};
    while (!in_.at_end() && !in_.sees("|") && !in_.sees(")")) {
      TRY_ASSIGN(argument, read_operand());
      call.children.push_back(std::move(argument));
    }
    if (piped) call.children.push_back(*std::move(piped));
    return checked_call(std::move(call), in_.memory(), is_alert_);
  }

  // $labels.pod or .Labels.pod, and the other variables of an alert.
  Result<Node> read_variable() {
    std::string path(in_.take_one({"$", "."}));
    path += in_.take_name().value_or("");
    const std::size_t dot = std::min(path.find('.', 1), path.size());
    std::string name = path.substr(1, dot - 1);
    if (path.starts_with('.') && !name.empty()) name[0] = ascii_lower(name[0]);
    if (dot == path.size() && (name == "labels" || name == "value" || name == "externalURL")) {
      return Node{.kind = Node::Kind::kVariable, .name = name};
    }
    if (dot + 1 < path.size() && name == "labels") {
      return Node{.kind = Node::Kind::kLabel, .name = label_name(path.substr(dot + 1))};
    }
    // A cluster has no external labels, and a missing label is empty.
    if (dot + 1 < path.size() && name == "externalLabels")
      return Node{.kind = Node::Kind::kConstant};
    return invalid(fmt::format(
        "'{}' is not supported; use $labels, $labels.NAME, $value or $externalURL", path));
  }

  Result<Node> read_word(std::string_view word) {
    if (word == "true" || word == "false")
      return Node{.kind = Node::Kind::kConstant, .value = word == "true"};
    if (word == "__line__" && !is_alert_) return Node{.kind = Node::Kind::kLine};
    if (word == "index" && is_alert_ && !in_.take_one({"$labels", ".Labels"}).empty()) {
      if (const auto name = in_.take_string())
        return Node{.kind = Node::Kind::kLabel, .name = label_name(*name)};
    }
    return invalid(fmt::format("'{}' is not supported here; see docs/{}.md", word,
                               is_alert_ ? "alerts" : "logql"));
  }

  Result<Node> read_operand() {
    const auto constant = [](Value value) {
      return Node{.kind = Node::Kind::kConstant, .value = std::move(value)};
    };
    if (in_.take("(")) {
      TRY_ASSIGN(inner, read_pipeline());
      if (!in_.take(")")) return invalid("a ')' is missing");
      return inner;
    }
    if (auto text = in_.take_string()) return constant(*std::move(text));
    if (is_alert_ && (in_.sees("$") || in_.sees("."))) return read_variable();
    if (in_.take(".")) {
      auto label = in_.take_label();
      if (!label) return invalid("a label must follow '.', as in {{.status}}");
      return Node{.kind = Node::Kind::kLabel, .name = *std::move(label)};
    }
    if (const auto name = in_.take_name()) return read_word(*name);
    if (in_.sees("$")) return invalid("variables are not supported");
    const std::string_view digits = in_.take_number();
    if (const auto number = parse_integer<std::int64_t>(digits)) return constant(*number);
    if (const auto number = measure(digits, MeasureUnit::kNone)) return constant(*number);
    return invalid(
        fmt::format("expected a label such as {}.status, a string, a number or a function",
                    is_alert_ ? "$labels" : ""));
  }

  LogqlLexer& in_;
  const bool is_alert_;
  std::size_t commands_ = 0;
};

// Text, and the actions in it.
class TemplateParser {
 public:
  TemplateParser(std::string_view text, net::MemoryMeter& memory, TemplateDialect dialect)
      : rest_(text), memory_(memory), dialect_(dialect) {}

  Result<Node> run() {
    TRY_ASSIGN(root, read_sequence(0));
    if (!closing_.empty()) return invalid("'else' or 'end' has no 'if'");
    return root;
  }

 private:
  static constexpr std::size_t kDepthMax = 100;

  // Reads up to the end of the text, or up to and including an `else` or `end`.
  Result<Node> read_sequence(std::size_t depth) {
    Node sequence;
    closing_ = {};
    while (true) {
      sequence.children.push_back({.kind = Node::Kind::kConstant, .value = take_text()});
      if (rest_.empty()) return sequence;
      TRY_ASSIGN(action, take_action());
      LogqlLexer in(action, memory_);
      // A comment.
      if (in.at_end() && action.contains("/*")) continue;
      if (in.take_word("else") || in.take_word("end")) {
        closing_ = action;
        return sequence;
      }
      TRY_ASSIGN(node, in.take_word("if") ? read_if(in, depth + 1) : read_value(in));
      sequence.children.push_back(std::move(node));
    }
  }

  Result<Node> read_value(LogqlLexer& in) const {
    TRY_ASSIGN(node, ActionParser(in, dialect_).read_pipeline());
    if (!in.at_end()) return invalid("only a function takes arguments");
    if (!in.check_escapes()) return invalid("a string has an invalid escape; double the backslash");
    return node;
  }

  Result<Node> read_if(LogqlLexer& in, std::size_t depth) {
    if (depth > kDepthMax) return invalid(fmt::format("more than {} nested 'if'", kDepthMax));
    Node node{.kind = Node::Kind::kIf};
    TRY_ASSIGN(condition, read_value(in));
    node.children.push_back(std::move(condition));
    TRY_ASSIGN(branch, read_sequence(depth));
    node.children.push_back(std::move(branch));
    LogqlLexer closing(closing_, memory_);
    const bool has_else = closing.take_word("else");
    const bool chained = has_else && closing.take_word("if");
    if (has_else && !chained && !closing.at_end()) return invalid("only 'if' may follow 'else'");
    TRY_ASSIGN(other, chained    ? read_if(closing, depth + 1)
                      : has_else ? read_sequence(depth)
                                 : Node());
    node.children.push_back(std::move(other));
    LogqlLexer end(std::exchange(closing_, {}));
    // The inner `if` of a chain has taken the only `end`.
    if (chained || (end.take_word("end") && end.at_end())) return node;
    return invalid("an 'if' has no 'end'");
  }

  static bool is_space(std::string_view text) { return !text.empty() && kSpace.contains(text[0]); }

  // The text before the next action. "{{- " removes the space at its end.
  std::string take_text() {
    std::string_view text = rest_.substr(0, rest_.find("{{"));
    rest_.remove_prefix(text.size());
    if (rest_.starts_with("{{-") && is_space(rest_.substr(3))) {
      text = text.substr(0, text.find_last_not_of(kSpace) + 1);
    }
    return std::string(text);
  }

  // Returns the text between the braces. " -}}" removes the space that follows.
  Result<std::string_view> take_action() {
    static const re2::RE2 kAction(
        R"((?s)\{\{(?:-\s)?(\s*/\*.*?\*/|(?:"(?:[^"\\]|\\.)*"|`[^`]*`|[^"`])*?)(\s-)?\}\})");
    re2::StringPiece rest(rest_.data(), rest_.size());
    re2::StringPiece action;
    re2::StringPiece trims;
    if (!re2::RE2::Consume(&rest, kAction, &action, &trims)) return invalid("'{{' has no '}}'");
    rest_ = {rest.data(), rest.size()};
    while (!trims.empty() && is_space(rest_)) rest_.remove_prefix(1);
    return std::string_view(action.data(), action.size());
  }

  std::string_view rest_;
  net::MemoryMeter& memory_;
  const TemplateDialect dialect_;
  // The `else` or `end` at which read_sequence() stopped. Empty at the end of the text.
  std::string_view closing_;
};

// ---------------------------------------------------------------- rendering

Result<Value> variable_of(const AlertVariables& alert, std::string_view name) {
  if (name == "value") return alert.value;
  if (name == "externalURL") return std::string(alert.external_url);
  std::string pairs;
  for (const auto& [label, value] : alert.labels) {
    if (!query::may_continue(label.size() + value.size())) {
      return invalid("the query was interrupted");
    }
    pairs += fmt::format("{}{}:{}", pairs.empty() ? "" : " ", label, value);
  }
  return "map[" + pairs + "]";
}

bool is_alert_value(const Node& node) {
  return node.kind == Node::Kind::kVariable && node.name == "value";
}

bool has_alert_value(const Node& node) {
  return is_alert_value(node) || std::ranges::any_of(node.children, has_alert_value);
}

struct Renderer {
  std::string_view line;
  RenderMemory memory;
  // Null for a log line.
  const AlertVariables* alert = nullptr;

  [[nodiscard]] Renderer holding(std::size_t bytes) const {
    return {.line = line, .memory = memory.with(bytes), .alert = alert};
  }

  [[nodiscard]] std::string label(const std::string& name) const {
    if (alert == nullptr) return std::string(memory.labels.get(name));
    const auto found =
        std::ranges::find(alert->labels, name, &std::pair<std::string, std::string>::first);
    return found == alert->labels.end() ? "" : found->second;
  }

  [[nodiscard]] Result<std::string> text_of(const Node& node) const {
    TRY_ASSIGN(value, value_of(node));
    // Go would print a count of a million as 1e+06, and version 1.0 did not.
    return is_alert_value(node) ? fmt::format("{:.15g}", std::get<double>(value)) : printed(value);
  }

  [[nodiscard]] Result<Value> value_of(const Node& node) const {
    switch (node.kind) {
      case Node::Kind::kConstant:
        return node.value;
      case Node::Kind::kLabel:
        return label(node.name);
      case Node::Kind::kVariable:
        CHECK(alert != nullptr);
        return variable_of(*alert, node.name);
      case Node::Kind::kLine:
        return std::string(line);
      case Node::Kind::kCall:
        return call(node);
      case Node::Kind::kIf: {
        TRY_ASSIGN(condition, value_of(node.children[0]));
        // The condition may be a long text, which the branch does not need.
        const bool holds = is_true(std::exchange(condition, false));
        return value_of(node.children[holds ? 1 : 2]);
      }
      case Node::Kind::kSequence:
        break;
    }
    std::string out;
    for (const Node& child : node.children) {
      TRY_ASSIGN(text, holding(out.size()).text_of(child));
      TRY(memory.allow((out += text).size()));
    }
    return out;
  }

  [[nodiscard]] Result<Value> call(const Node& node) const {
    const Builtin& function = *node.function;
    std::vector<Value> values;
    std::size_t bytes = 0;
    for (const Node& child : node.children) {
      TRY_ASSIGN(value, holding(bytes).value_of(child));
      if (function.run == nullptr && is_true(value) == (node.name == "or")) return value;
      const char type =
          function.parameters[std::min(values.size(), function.parameters.size() - 1)];
      const auto* const text = std::get_if<std::string>(&value);
      if ((type == 's' && text == nullptr) ||
          (type == 'i' && !std::holds_alternative<std::int64_t>(value))) {
        return invalid(
            fmt::format("argument {} of {} has the wrong type", values.size() + 1, node.name));
      }
      if (text != nullptr) TRY(memory.allow(bytes += text->size()));
      values.push_back(std::move(value));
    }
    if (function.run == nullptr) return std::move(values.back());
    if (!query::may_continue(bytes)) return invalid("the query was interrupted");
    return function.run({.name = node.name,
                         .values = values,
                         .regex = node.regex.get(),
                         .memory = memory.with(bytes)});
  }
};

void add_inputs_of(const Node& node, LokiStage& stage) {
  if (node.kind == Node::Kind::kLabel) stage.labels.push_back(node.name);
  if (node.kind == Node::Kind::kLine) stage.reads_line = true;
  for (const Node& child : node.children) add_inputs_of(child, stage);
}

}  // namespace

void LogqlTemplate::add_inputs(LokiStage& stage) const { add_inputs_of(*root_, stage); }

Result<LogqlTemplate> LogqlTemplate::parse(std::string_view text, net::MemoryMeter& memory,
                                           TemplateDialect dialect) {
  TRY_ASSIGN(root, TemplateParser(text, memory, dialect).run());
  LogqlTemplate parsed;
  parsed.root_ = std::make_shared<const TemplateNode>(std::move(root));
  return parsed;
}

Result<std::string> LogqlTemplate::render(std::string_view line, const LokiLabels& labels,
                                          std::size_t& formatted_bytes) const {
  const Renderer renderer{.line = line, .memory = {.labels = labels, .held = formatted_bytes}};
  TRY_ASSIGN(value, renderer.value_of(*root_));
  auto& text = std::get<std::string>(value);
  TRY(check_size(formatted_bytes += text.size()));
  return std::move(text);
}

Result<std::string> LogqlTemplate::render(const AlertVariables& alert,
                                          std::size_t bytes_max) const {
  const LokiLabels none;
  const Renderer renderer{.line = {},
                          .memory = {.labels = none, .text_bytes_max = std::size_t{16} << 10},
                          .alert = &alert};
  std::string out;
  for (const Node& child : root_->children) {
    TRY_ASSIGN(text, renderer.text_of(child));
    out += text;
    if (out.size() > bytes_max) break;
  }
  return out;
}

bool LogqlTemplate::reads_value() const { return has_alert_value(*root_); }

Result<void> expand_groups(std::string_view text, const re2::RE2& pattern,
                           std::span<const re2::StringPiece> groups,
                           const CopyableFunction<Result<void>(std::size_t)>& reserve,
                           std::string& out) {
  static const re2::RE2 kReference(R"(\$(?:(\w+)|\{(\w+)\}))");
  re2::StringPiece rest(text.data(), text.size());
  while (!rest.empty()) {
    std::string bare;
    std::string braced;
    if (rest[0] != '$' || !re2::RE2::Consume(&rest, kReference, &bare, &braced)) {
      out += rest[0];
      rest.remove_prefix(rest.size() > 1 && rest[0] == '$' && rest[1] == '$' ? 2 : 1);
      continue;
    }
    // A reference to an empty group adds nothing, so the size of the result does not bound the
    // work.
    constexpr std::size_t kReferenceWork = 64;
    if (!query::may_continue(kReferenceWork + bare.size() + braced.size())) break;
    const std::string name = bare + braced;
    const auto named = pattern.NamedCapturingGroups().find(name);
    const std::int64_t number = parse_integer<std::int64_t>(name).value_or(
        named == pattern.NamedCapturingGroups().end() ? -1 : named->second);
    // An unknown group is empty.
    if (number < 0 || std::cmp_greater_equal(number, groups.size())) continue;
    const re2::StringPiece& group = groups[static_cast<std::size_t>(number)];
    TRY(check_size(out.append(group.begin(), group.end()).size()));
    TRY(reserve(out.size()));
  }
  return {};
}

}  // namespace lignum::logql
