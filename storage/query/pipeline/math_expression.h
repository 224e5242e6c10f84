#pragma once

// Parses and evaluates the expression of a `math` stage (docs/pipelines.md).

#include <cstddef>
#include <optional>
#include <span>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "storage/query/exec/vector.h"
#include "storage/query/lexer.h"
#include "storage/query/pipeline/stage_spec.h"

namespace lignum::query {

// Consumes an expression, and returns it without a target. `take_operand` consumes a field name,
// duration(FIELD) or bytes(FIELD). kInvalidArgument gives the position of a mistake.
[[nodiscard]] Result<MathSpec> parse_math(QueryLexer& in,
                                          const CopyableFunction<Result<Operand>()>& take_operand);

// Returns the result for the row at this position of the `operands`. Returns nothing if one is not
// a number, or if any step divides by zero or overflows.
[[nodiscard]] std::optional<double> evaluate_math(const MathSpec& spec,
                                                  std::span<const NumberVector> operands,
                                                  std::size_t position);

}  // namespace lignum::query
