#pragma once

// Runs a saved search for `logctl read --search` and `tail --search`.

#include "cli/commands/read.h"
#include "net/client/client.h"
#include "raft/base/error.h"

namespace lignum::cli {

// Completes `arguments` from the search that they name. Their own streams, times and fields replace
// those of the search, and their filters narrow its query. Blocks.
[[nodiscard]] Result<ReadArguments> with_saved_search(Client& client, ReadArguments arguments);

}  // namespace lignum::cli
