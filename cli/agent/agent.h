#pragma once

// The log shipping agent behind `logctl follow`: it appends log files and the systemd journal to a
// stream as they grow. It stores its read positions in a state file, so that a restart continues
// where the last run stopped.

#include "cli/agent/follow_options.h"
#include "cli/config/session.h"
#include "net/client/client.h"

namespace lignum::cli {

// Adjusts `options` for the client that is passed to run_follow(): the client stops at the first
// failed append and, unless `follow.once` is set, waits for outages to end.
void configure_follow(const FollowOptions& follow, ClientOptions& options);

// Runs until it is interrupted or, with `options.once`, until it has read all input.
[[nodiscard]] Outcome run_follow(Session& session, const FollowOptions& options);

}  // namespace lignum::cli
