#pragma once

// Keeps an argument such as 'status=502 checkout' from silently giving another answer than the same
// text in the console, where it has two terms.
//
// logctl reads it as one field and its value, because scripts of version 1.0 pass "user=$NAME" with
// spaces in the name. The text cannot tell which was meant, but the records can: a script asks for
// a value that exists, or for one that neither reading finds. Any other case is refused. The
// reading itself never changes, so `erase` never matches more than it did.

#include "cli/commands/read.h"
#include "cli/config/session.h"
#include "raft/base/error.h"

namespace lignum::cli {

// Prints how each of `options.ambiguous_filters` is read. kInvalidArgument if no record in the
// selected streams and range has such a value, unless the query would find nothing either. Blocks
// for up to two searches per argument, each of which ends at its first match.
[[nodiscard]] Result<void> check_ambiguous_filters(Session& session, const ReadOptions& options);

}  // namespace lignum::cli
