#include "storage/query/parser.h"

#include <fmt/format.h>

#include <algorithm>
#include <cmath>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <iterator>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "storage/format/level.h"
#include "storage/query/condition.h"
#include "storage/query/lexer.h"
#include "storage/query/phrase.h"
#include "storage/query/query.h"
#include "storage/text/encoding.h"
#include "storage/text/measure.h"

namespace lignum::query {

namespace {

Node joined(Node::Kind kind, std::vector<Node> parts) {
  if (parts.size() == 1) return std::move(parts.front());
  return {.kind = kind, .children = std::move(parts)};
}

Node negated(Node node) {
  std::vector<Node> children;
  children.push_back(std::move(node));
  return {.kind = Node::Kind::kNot, .children = std::move(children)};
}

// host=web1 host=web2 means either: no record could have both.
void merge_equalities(std::vector<Node>& parts) {
  for (std::size_t i = 0; i < parts.size(); ++i) {
    if (!parts[i].equality) continue;
    std::vector<Node> same;
    for (std::size_t j = parts.size(); j-- > i + 1;) {
      if (!parts[j].equality || parts[j].name != parts[i].name) continue;
      same.push_back(std::move(parts[j]));
      parts.erase(parts.begin() + static_cast<std::ptrdiff_t>(j));
    }
    if (same.empty()) continue;
    same.push_back(std::move(parts[i]));
    parts[i] = joined(Node::Kind::kAny, std::move(same));
  }
}

// Recursive descent over the text: any_of > all_of > one_of_all > term > comparison.
class Parser {
 public:
  enum class Pipe : std::uint8_t { kRefused, kEndsQuery };

  Parser(QueryLexer& in, Pipe pipe) : in_(in), pipe_(pipe) {}

  Result<Node> run() {
    in_.skip_space();
    if (at_query_end()) return Node();
    TRY_ASSIGN(root, any_of());
    if (at_query_end()) return root;
    return in_.refuse(in_.position(), "unmatched ')'; to search for it write \")\"");
  }

  Result<Node> run_on_term() { return term(); }

 private:
  [[nodiscard]] bool at_query_end() const {
    return in_.at_end() || (pipe_ == Pipe::kEndsQuery && depth_ == 0 && in_.next_is('|'));
  }

  Result<Node> any_of() {
    std::vector<Node> parts;
    do {
      TRY_ASSIGN(part, all_of());
      parts.push_back(std::move(part));
    } while (in_.take_word({"OR", "or", "||"}));
    return joined(Node::Kind::kAny, std::move(parts));
  }

  Result<Node> all_of() {
    std::vector<Node> parts;
    // Parts without an operator between them.
    std::vector<Node> adjacent;
    const auto close = [&] {
      merge_equalities(adjacent);
      std::ranges::move(adjacent, std::back_inserter(parts));
      adjacent.clear();
    };
    while (true) {
      TRY_ASSIGN(part, one_of_all());
      adjacent.push_back(std::move(part));
      if (in_.take_word({"AND", "and", "&&"})) {
        close();
        continue;
      }
      if (at_query_end() || in_.next_is(')') || in_.next_is_word({"OR", "or", "||"})) break;
    }
    close();
    return joined(Node::Kind::kAll, std::move(parts));
  }

  Result<Node> one_of_all() {
    in_.skip_space();
    const std::size_t begin = in_.position();
    if (in_.next_is_word({"not"})) {
      return in_.refuse(begin,
                        "write NOT to exclude something, or use quotes to search for the word, as "
                        "in \"not found\"");
    }
    bool excludes = in_.take_word({"NOT"});
    const bool is_dash = in_.next_is('-');
    if (!excludes && (is_dash || in_.next_is('!'))) {
      in_.take(is_dash ? '-' : '!');
      excludes = true;
      if (!is_dash && in_.next_is('=')) {
        return in_.refuse(begin, "write -\"text\" to leave out records with a text");
      }
      if (in_.next_is_space() || in_.next_is('-') || in_.next_is('!')) {
        return in_.refuse(begin,
                          "one '-' directly before a word excludes it, as in -debug; to search for "
                          "a '-' write \"-\"");
      }
    }
    TRY_ASSIGN(node, term());
    return excludes ? negated(std::move(node)) : std::move(node);
  }

  Result<Node> term() {
    in_.skip_space();
    if (at_query_end() || in_.next_is(')') ||
        in_.next_is_word({"AND", "and", "&&", "OR", "or", "||", "NOT"})) {
      return in_.refuse(in_.position(), "a word is missing here, as in 'timeout OR refused'");
    }
    const std::size_t begin = in_.position();
    if (!in_.take('(')) return comparison();
    if (++depth_ > Query::kDepthMax) {
      return in_.refuse(begin, fmt::format("at most {} parentheses may be open", Query::kDepthMax));
    }
    TRY_ASSIGN(inner, any_of());
    if (in_.at_end()) {
      return in_.refuse(begin, "this '(' is not closed; to search for it write \"(\"");
    }
    in_.take(')');
    --depth_;
    return inner;
  }

  Result<Node> comparison() {
    const std::size_t begin = in_.position();
    if (in_.take('~')) {
      TRY_ASSIGN(pattern, in_.right_side(begin));
      return with_pattern({.kind = Node::Kind::kText}, pattern);
    }
    if (in_.next_is('|')) return refuse_pipe();
    if (in_.take('{')) return members(begin);
    TRY_ASSIGN(name, in_.left_side());
    const auto comparator = in_.take_comparator();
    if (!comparator) {
      // "SELECT * FROM users": any text is there.
      const bool is_star = name.bare && name.characters == "*";
      return is_star ? Node() : words({.kind = Node::Kind::kText}, name);
    }
    if (prefix_.empty() && name.characters == "level") {
      TRY_ASSIGN(right, in_.right_side(begin));
      return with_levels(comparator->meaning, right);
    }
    if (prefix_.empty() && name.characters == "_time") {
      TRY_ASSIGN(right, in_.right_side(begin));
      return with_time(comparator->meaning, right);
    }
    if (in_braces_ && in_.take('{')) return members_of(name.characters, begin);
    TRY_ASSIGN(right, in_.right_side(begin));
    if (in_.next_is_word({"TO"}) && right.characters.starts_with('[')) {
      return in_.refuse(right.begin, "a range of numbers is written like status:500..599");
    }
    if (name.characters == "_exists_") {
      return Node{.kind = Node::Kind::kField, .name = right.characters};
    }
    return with_field(name, *comparator, right);
  }

  // All of {region="uk",status="500"}, as Loki writes it, or of JSON such as {"id":7}.
  Result<Node> members(std::size_t begin) {
    if (++depth_ > Query::kDepthMax) {
      return in_.refuse(begin, fmt::format("at most {} braces may be open", Query::kDepthMax));
    }
    const bool is_outer = !std::exchange(in_braces_, true);
    in_.set_in_braces(true);
    std::vector<Node> parts;
    do {
      in_.skip_space();
      if (in_.at_end() || in_.next_is('}') || in_.next_is(',')) break;
      TRY_ASSIGN(part, comparison());
      parts.push_back(std::move(part));
      in_.skip_space();
    } while (in_.take(','));
    if (parts.empty() || !in_.take('}')) {
      return in_.refuse(begin, "text with braces in it needs quotes around it, as in '{id}'");
    }
    if (is_outer) in_braces_ = false;
    in_.set_in_braces(in_braces_);
    --depth_;
    return joined(Node::Kind::kAll, std::move(parts));
  }

  // {"user":{"id":7}} queries user.id.
  Result<Node> members_of(const std::string& name, std::size_t begin) {
    const std::size_t outer = prefix_.size();
    prefix_ += name + '.';
    auto inner = members(begin);
    prefix_.resize(outer);
    return inner;
  }

  [[nodiscard]] std::unexpected<Error> refuse_pipe() {
    const std::size_t begin = in_.position();
    in_.take('|');
    if (in_.next_is('=') || in_.next_is('~')) return refuse_line_filter(in_, begin);
    return in_.refuse(begin, pipe_ == Pipe::kEndsQuery
                                 ? "a pipe cannot be inside parentheses or braces; write "
                                   "alternatives as (timeout OR refused)"
                                 : "pipes are not supported here; use 'logctl read' to run them, "
                                   "or \"|\" to search for a '|'");
  }

  // ---------------------------------------------------------------- semantics

  // A comparison in prose, such as "error: timeout", is also searched for as literal text.
  Result<Node> with_field(const Text& name, const Comparator& comparator, const Text& right) {
    TRY_ASSIGN(node, field_condition(comparator.meaning, right));
    node.name = prefix_ + name.characters;
    node.value = right.characters;
    const Operator meaning = comparator.meaning;
    const bool compares_text =
        meaning == Operator::kHas || meaning == Operator::kIs || meaning == Operator::kIsNot;
    const bool is_pattern = right.bare && right.characters.contains('*');
    // Programs put every name in quotes. JSON does, too.
    const bool may_be_text = compares_text && (name.bare || meaning == Operator::kHas) &&
                             !is_pattern && !right.characters.empty() && !name.characters.empty();
    if (may_be_text && node.condition.range() == nullptr && !node.tests_stream()) {
      const InlinePair pair(
          name.characters, right.characters,
          meaning == Operator::kHas ? InlinePair::Extent::kWords : InlinePair::Extent::kWhole);
      if (comparator.spaced) {
        node = as_text_too(std::move(node), pair);
      } else {
        node.written = pair;
      }
    }
    node.equality = meaning == Operator::kIs;
    const bool excludes = meaning == Operator::kIsNot || meaning == Operator::kMatchesNot;
    return excludes ? negated(std::move(node)) : std::move(node);
  }

  static Node as_text_too(Node field, const InlinePair& pair) {
    Node either{.kind = Node::Kind::kAny, .name = field.name};
    either.children.push_back(std::move(field));
    either.children.push_back({.kind = Node::Kind::kText, .condition = Condition::contains(pair)});
    return either;
  }

  Result<Node> field_condition(Operator meaning, const Text& right) {
    Node node{.kind = Node::Kind::kField};
    switch (meaning) {
      case Operator::kHas:
        if (right.bare && right.characters == "*") return node;
        if (auto range = number_range(right)) {
          node.condition = Condition::within(std::move(*range));
          return node;
        }
        return words(std::move(node), right);
      case Operator::kIs:
      case Operator::kIsNot: {
        TRY_ASSIGN(condition, with_position(right, Condition::equals(right.characters)));
        node.condition = std::move(condition);
        return node;
      }
      case Operator::kMatches:
      case Operator::kMatchesNot: {
        Text pattern = right;
        // Patterns of Loki's labels match the whole value.
        if (in_braces_) pattern.characters = fmt::format("^(?:{})$", right.characters);
        return with_pattern(std::move(node), pattern);
      }
      case Operator::kAbove:
      case Operator::kAtLeast:
      case Operator::kBelow:
      case Operator::kAtMost:
        break;
    }
    if (const auto bound = quantity_in(right.characters)) {
      node.condition = Condition::measuring(
          {.unit = bound->unit, .range = side(meaning, {.rounded = bound->value})});
      return node;
    }
    Number number;
    if (!read_number(right.characters, number)) {
      return in_.refuse(
          right.begin,
          "only numbers can be compared, as in status:>=500 or took>1.5s; text with '<' or '>' in "
          "it needs quotes around it");
    }
    node.condition = Condition::within(side(meaning, number));
    return node;
  }

  Result<Node> with_levels(Operator meaning, const Text& right) const {
    constexpr std::string_view kHow =
        "a level is written like level:error, level:>=warn or level:info..error";
    const std::uint32_t every = level_range_mask(Level::kTrace, Level::kFatal4);
    Node node{.kind = Node::Kind::kLevels, .levels = every};
    if (right.characters == "*" && meaning == Operator::kHas) return node;
    const std::string& name = right.characters;
    const std::size_t dots = name.find("..");
    const bool is_range = dots != std::string::npos;
    const bool numbers = std::ranges::any_of(name, is_digit);
    const auto from = parse_level_filter(is_range ? name : name + "..fatal");
    const auto to = is_range ? from : parse_level_filter("trace.." + name);
    const bool plain =
        meaning == Operator::kHas || meaning == Operator::kIs || meaning == Operator::kIsNot;
    if (numbers || !from || !to || meaning == Operator::kMatches ||
        meaning == Operator::kMatchesNot || (is_range && !plain)) {
      return in_.refuse(right.begin, kHow);
    }
    switch (meaning) {
      case Operator::kAtLeast:
        node.levels = *from;
        break;
      case Operator::kAbove:
        node.levels = every & ~*to;
        break;
      case Operator::kAtMost:
        node.levels = *to;
        break;
      case Operator::kBelow:
        node.levels = every & ~*from;
        break;
      case Operator::kIsNot:
        node.levels = ~(*from & *to);
        break;
      case Operator::kHas:
      case Operator::kIs:
      case Operator::kMatches:
      case Operator::kMatchesNot:
        node.levels = *from & *to;
        break;
    }
    return meaning == Operator::kIs ? as_written_too(std::move(node), right) : std::move(node);
  }

  // level=error, as a logger writes it, also finds this text in records without a level.
  static Node as_written_too(Node levels, const Text& right) {
    const InlinePair pair("level", right.characters, InlinePair::Extent::kWhole);
    Node in_text{.kind = Node::Kind::kAll};
    in_text.children.push_back({.kind = Node::Kind::kLevels, .levels = level_bit(std::nullopt)});
    in_text.children.push_back({.kind = Node::Kind::kText, .condition = Condition::contains(pair)});
    Node either{.kind = Node::Kind::kAny, .equality = true};
    either.children.push_back(std::move(levels));
    either.children.push_back(std::move(in_text));
    return either;
  }

  Result<Node> with_time(Operator meaning, const Text& right) const {
    constexpr double kUsPerSecond = 1e6;
    constexpr double kUsPerMs = 1e3;
    const bool compares = meaning == Operator::kAbove || meaning == Operator::kAtLeast ||
                          meaning == Operator::kBelow || meaning == Operator::kAtMost;
    Number seconds;
    if (!compares || !right.characters.starts_with('@') ||
        !read_number(std::string_view(right.characters).substr(1), seconds)) {
      return in_.refuse(right.begin,
                        "a time is written in seconds since 1970, as in "
                        "_time:>=@1700000000; --since and --until take other forms");
    }
    // Exact for whole milliseconds.
    const double ms = std::round(seconds.rounded * kUsPerSecond) / kUsPerMs;
    return Node{.kind = Node::Kind::kTime,
                .condition = Condition::within(side(meaning, {.rounded = ms}))};
  }

  static NumberRange side(Operator meaning, const Number& number) {
    NumberRange range;
    const bool upwards = meaning == Operator::kAbove || meaning == Operator::kAtLeast;
    (upwards ? range.low : range.high) =
        NumberBound{.rounded = number.rounded,
                    .digits = std::string(number.digits),
                    .excluded = meaning == Operator::kAbove || meaning == Operator::kBelow};
    return range;
  }

  // 500..599
  static std::optional<NumberRange> number_range(const Text& right) {
    const std::string_view text = right.characters;
    const std::size_t dots = text.find("..");
    Number low;
    Number high;
    if (!right.bare || dots == std::string_view::npos || !read_number(text.substr(0, dots), low) ||
        !read_number(text.substr(dots + 2), high)) {
      return std::nullopt;
    }
    return NumberRange{.low = {.rounded = low.rounded, .digits = std::string(low.digits)},
                       .high = {.rounded = high.rounded, .digits = std::string(high.digits)}};
  }

  Result<Node> words(Node node, const Text& text) {
    node.value = text.characters;
    node.bare = text.bare;
    Phrase phrase(text.characters, text.bare ? Phrase::Kind::kWildcard : Phrase::Kind::kWords);
    if (phrase.empty()) {
      return in_.refuse(text.begin,
                        "this matches every text; records with a field are found with "
                        "host:*, those without it with -host:*");
    }
    TRY_ASSIGN(condition, with_position(text, Condition::contains(std::move(phrase))));
    node.condition = std::move(condition);
    return node;
  }

  Result<Node> with_pattern(Node node, const Text& text) {
    TRY_ASSIGN(condition, with_position(text, Condition::pattern(text.characters)));
    node.condition = std::move(condition);
    return node;
  }

  // Adds the position to a pattern's error, and counts the pattern toward the limit.
  Result<Condition> with_position(const Text& text, Result<Condition> condition) {
    if (!condition) {
      return in_.refuse(text.begin,
                        "this is not a regular expression: " + condition.error().message());
    }
    if (condition->is_pattern() && ++patterns_ > Query::kPatternsMax) {
      return in_.refuse(
          text.begin, fmt::format("a query has at most {} words and patterns; one pattern can hold "
                                  "several, as in host:~\"^(web1|web2)$\"",
                                  Query::kPatternsMax));
    }
    return condition;
  }

  QueryLexer& in_;
  const Pipe pipe_;
  std::size_t depth_ = 0;
  std::size_t patterns_ = 0;
  bool in_braces_ = false;
  // In braces: the names of the members around it, each with a '.'.
  std::string prefix_;
};

}  // namespace

std::unexpected<Error> refuse_line_filter(const QueryLexer& in, std::size_t position) {
  return in.refuse(position,
                   "LogQL's line filters are not supported; write only the text, as in "
                   "\"connection refused\", or ~\"time.?out\" for a pattern");
}

Result<void> check_query_size(std::string_view text) {
  if (text.size() <= Query::kBytesMax) return {};
  return fail(Errc::kInvalidArgument,
              fmt::format("a query may have at most {} bytes, but this one has {}",
                          Query::kBytesMax, text.size()));
}

Result<Node> parse(std::string_view text) {
  TRY(check_query_size(text));
  QueryLexer in(text);
  return Parser(in, Parser::Pipe::kRefused).run();
}

Result<Node> parse_in_parentheses(QueryLexer& in) {
  return Parser(in, Parser::Pipe::kEndsQuery).run_on_term();
}

Result<Node> parse_until_pipe(QueryLexer& in) { return Parser(in, Parser::Pipe::kEndsQuery).run(); }

}  // namespace lignum::query
