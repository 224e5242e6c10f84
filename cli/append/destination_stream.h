#pragma once

// Finds or creates the stream that `logctl append` writes to, before the first record is sent.

#include <cstddef>
#include <string>

#include "cli/append/append_options.h"
#include "cli/config/session.h"
#include "cli/input/input_file.h"
#include "net/client/tail/stream_selector.h"
#include "raft/base/error.h"

namespace lignum::cli {

// Returns a name that is unique to this process. A line that exceeds the record size limit is
// stored as several records that share an ID, and this name is the prefix of that ID.
[[nodiscard]] std::string writer_name();

// Returns the number of shards. With --create, creates the stream if it does not exist.
[[nodiscard]] Result<std::size_t> open_stream(Session& session, const AppendOptions& options,
                                              const ShardName& name);

// Like open_stream(), but waits until a node is reachable. Meanwhile it buffers the input in
// `ahead`, so that the program that writes to the pipe does not block. Fails when the deadline has
// passed after the end of the input. Reports the start and the end of the wait on standard error.
[[nodiscard]] Result<std::size_t> await_stream(Session& session, const AppendOptions& options,
                                               const ShardName& name, ReadAhead& ahead);

}  // namespace lignum::cli
