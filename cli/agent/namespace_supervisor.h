#pragma once

// `logctl follow` with a stream template such as "k8s-{namespace}". A supervisor scans for files,
// groups them by Kubernetes namespace, and runs one agent (cli/agent/agent.h) for each namespace.
//
// Each agent has its own thread, client and state file. A client has one buffer and stops at its
// first failed append, so a shared one would let one stream stall or fail the others.

#include "cli/agent/follow_options.h"
#include "cli/config/session.h"

namespace lignum::cli {

// Like run_follow(), but `options.stream` is a template that has passed check_stream_template().
// Closes `session.client`, which the agents do not use.
[[nodiscard]] Outcome run_follow_by_namespace(Session& session, const FollowOptions& options);

}  // namespace lignum::cli
