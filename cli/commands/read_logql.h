#pragma once

// `logctl read` with a LogQL query (docs/logql.md). The engine of the Loki API runs it inside
// logctl, through the same client as any other read, so the login and its permissions apply.
//
// A native read always names a stream, and a LogQL query selects its own. That tells them apart,
// although a text such as {host="web1"} is valid in both languages.

#include <optional>
#include <string>
#include <string_view>

#include "cli/commands/command.h"
#include "cli/commands/read.h"
#include "raft/base/error.h"
#include "raft/base/time.h"

namespace CLI {  // NOLINT(readability-identifier-naming): third-party name
class App;
}

namespace lignum::cli {

// Returns true if the text begins like a LogQL query: with a selector, with functions around
// one, or with vector(). It need not be valid.
[[nodiscard]] bool looks_like_logql(std::string_view text);

// Validates `read` with a LogQL query as its only positional argument. `parsed` is the command, and
// `step` the value of --step. kInvalidArgument names the syntax error, or a flag that does not
// apply to this kind of query.
[[nodiscard]] Result<Action> prepare_logql(const CLI::App& parsed, ReadArguments arguments,
                                           const std::optional<std::string>& step, WallTime now);

}  // namespace lignum::cli
