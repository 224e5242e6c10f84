#include "storage/query/pipeline/math_expression.h"

#include <fmt/format.h>
#include <algorithm>
#include <array>
#include <cmath>
#include <cstddef>
#include <functional>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "storage/query/count_aggregation.h"
#include "storage/query/exec/vector.h"
#include "storage/query/lexer.h"
#include "storage/query/pipeline/stage_spec.h"
#include "storage/query/statistic_format.h"
#include "storage/text/encoding.h"
#include "storage/text/measure.h"

namespace lignum::query {

namespace {

// Limits the numbers, names, functions and parentheses of an expression, and thereby the recursion
// of the parser and the stack of the evaluation.
constexpr std::size_t kMathTermsMax = 64;

// Recursive descent over the text: sum > product > term.
class MathParser {
 public:
  MathParser(QueryLexer& in, const CopyableFunction<Result<Operand>()>& take_operand)
      : in_(in), take_operand_(take_operand) {}

  Result<MathSpec> run() {
    TRY(sum());
    return std::move(spec_);
  }

 private:
  using Kind = MathSpec::Step::Kind;

  Result<void> sum() { return chain("+-", &MathParser::product); }
  Result<void> product() { return chain("*/%", &MathParser::term); }

  Result<void> chain(std::string_view signs, Result<void> (MathParser::*part)()) {
    TRY(std::invoke(part, this));
    while (true) {
      const auto* const sign = std::ranges::find_if(signs, [this](char c) { return take(c); });
      if (sign == signs.end()) return {};
      TRY(std::invoke(part, this));
      spec_.steps.push_back({.kind = Kind::kBinary, .sign = *sign});
    }
  }

  Result<void> term() {
    if (++terms_ > kMathTermsMax) {
      return in_.refuse(in_.position(),
                        fmt::format("an expression may have at most {} terms", kMathTermsMax));
    }
    if (take('-')) {
      spec_.steps.push_back({.kind = Kind::kConstant, .number = 0});
      TRY(term());
      spec_.steps.push_back({.kind = Kind::kBinary, .sign = '-'});
      return {};
    }
    if (take('(')) {
      TRY(sum());
      return close();
    }
    QueryLexer ahead = in_;
    TRY_ASSIGN(word, ahead.stage_argument());
    if (!word.bare) return operand();
    const std::string name = ascii_lowercase(word.characters);
    if (ahead.next_is('(') && (name == "abs" || name == "round")) return call(name);
    const std::optional<Quantity> quantity = quantity_in(word.characters);
    // In `_time - 5m` it would have to mean milliseconds, and in `duration(took) - 5m` seconds.
    if (quantity && quantity->unit == MeasureUnit::kSeconds) {
      return in_.refuse(word.begin,
                        "write a plain number: milliseconds for a time, or seconds for duration()");
    }
    if (const auto number = quantity ? quantity->value : number_in(word.characters)) {
      spec_.steps.push_back({.kind = Kind::kConstant, .number = *number});
      TRY(in_.stage_argument());
      return {};
    }
    if (is_bare_name(name) && name != "as") return operand();
    return in_.refuse(word.begin,
                      "expected a number or a field name; operators need spaces around them, as in "
                      "'| math 100 * bad / all as percent'");
  }

  Result<void> operand() {
    TRY_ASSIGN(read, take_operand_());
    const auto index =
        static_cast<std::size_t>(std::ranges::find(spec_.operands, read) - spec_.operands.begin());
    if (index == spec_.operands.size()) spec_.operands.push_back(std::move(read));
    spec_.steps.push_back({.kind = Kind::kOperand, .index = index});
    return {};
  }

  // Consumes abs(X), round(X) or round(X, DIGITS).
  Result<void> call(std::string_view name) {
    constexpr unsigned kDigitsMax = 15;
    TRY(in_.stage_argument());
    take('(');
    TRY(sum());
    MathSpec::Step step{.kind = name == "abs" ? Kind::kAbs : Kind::kRound, .number = 1};
    if (step.kind == Kind::kRound && take(',')) {
      TRY_ASSIGN(text, in_.stage_argument());
      const auto digits = parse_integer<unsigned>(text.characters);
      if (!digits || *digits > kDigitsMax) {
        return in_.refuse(text.begin, "expected 0 to 15 decimal places, as in round(share, 2)");
      }
      step.number = std::pow(10.0, *digits);
    }
    spec_.steps.push_back(step);
    return close();
  }

  Result<void> close() {
    if (take(')')) return {};
    return in_.refuse(in_.position(), "expected ')' or one of the operators + - * / %");
  }

  bool take(char sign) {
    in_.skip_space();
    return in_.take(sign);
  }

  QueryLexer& in_;
  const CopyableFunction<Result<Operand>()>& take_operand_;
  MathSpec spec_;
  std::size_t terms_ = 0;
};

double apply_sign(char sign, double left, double right) {
  if (sign == '+') return left + right;
  if (sign == '-') return left - right;
  if (sign == '*') return left * right;
  return sign == '/' ? left / right : std::fmod(left, right);
}

}  // namespace

Result<MathSpec> parse_math(QueryLexer& in,
                            const CopyableFunction<Result<Operand>()>& take_operand) {
  return MathParser(in, take_operand).run();
}

std::optional<double> evaluate_math(const MathSpec& spec, std::span<const NumberVector> operands,
                                    std::size_t position) {
  using enum MathSpec::Step::Kind;
  std::array<double, kMathTermsMax + 1> stack;
  std::size_t top = 0;
  for (const MathSpec::Step& step : spec.steps) {
    switch (step.kind) {
      case kConstant:
        stack[++top] = step.number;
        break;
      case kOperand:
        if (operands[step.index].kinds[position] != NumberVector::Kind::kNumber)
          return std::nullopt;
        stack[++top] = operands[step.index].values[position];
        break;
      case kBinary:
        --top;
        stack[top] = apply_sign(step.sign, stack[top], stack[top + 1]);
        break;
      case kAbs:
        stack[top] = std::abs(stack[top]);
        break;
      case kRound:
        // In binary, 1.005 * 100 is slightly below 100.5.
        stack[top] = std::round(printed_result(stack[top] * step.number)) / step.number;
        break;
    }
    // Checking only the result would turn 1 / (1 / 0) into 0.
    if (!std::isfinite(stack[top])) return std::nullopt;
  }
  return stack[top];
}

}  // namespace lignum::query
