#pragma once

// The log shipping agent: appends log files and the systemd journal to a stream as they grow.

#include "cli/agent/follow_options.h"
#include "cli/config/session.h"
#include "net/client/client.h"

namespace lignum::cli {

// Sets the options of the client that run_follow() needs.
void configure_follow(const FollowOptions& follow, ClientOptions& options);

// Runs until it is interrupted or, with `options.once`, until it has read all input.
[[nodiscard]] Outcome run_follow(Session& session, const FollowOptions& options);

}  // namespace lignum::cli
