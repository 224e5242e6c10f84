#pragma once

// `logctl streams trim`: deletes the oldest records of a stream or a shard.

#include <cstdint>
#include <optional>
#include <string>

#include "cli/config/session.h"
#include "cli/output/exit_code.h"
#include "raft/base/time.h"

namespace lignum::cli {

struct StreamsTrimOptions {
  std::string stream;        // or STREAM/SHARD
  std::uint64_t before = 0;  // an offset; used if there is no time
  std::optional<WallTime> before_time = std::nullopt;
  bool yes = false;
  bool dry_run = false;
};

// Asks for confirmation, unless `yes` or `dry_run`. Blocks.
[[nodiscard]] Outcome run_streams_trim(Session& session, const StreamsTrimOptions& options);

}  // namespace lignum::cli
