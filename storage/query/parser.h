#pragma once

// The parser of the query language (docs/query.md). It turns text such as `level:>=warn host:web1`
// into a tree of conditions. Other code calls it through Query::parse() (query.h).

#include <cstddef>
#include <expected>
#include <string_view>

#include "raft/base/error.h"
#include "storage/query/condition.h"
#include "storage/query/lexer.h"

namespace lignum::query {

// Parses a query within the limits of Query. An empty query matches everything. kInvalidArgument
// gives the position of the error and suggests a correction.
[[nodiscard]] Result<Node> parse(std::string_view text);

// Like parse(), but begins at the position of `in`, and stops before a '|' that is outside of
// quotes and parentheses. The caller limits the size of the text.
[[nodiscard]] Result<Node> parse_until_pipe(QueryLexer& in);

// Consumes a query in parentheses. The '(' must be next.
[[nodiscard]] Result<Node> parse_in_parentheses(QueryLexer& in);

// Returns the error for a `|=` or `|~` at `position`.
[[nodiscard]] std::unexpected<Error> refuse_line_filter(const QueryLexer& in, std::size_t position);

// Returns kInvalidArgument if `text` exceeds Query::kBytesMax.
[[nodiscard]] Result<void> check_query_size(std::string_view text);

}  // namespace lignum::query
