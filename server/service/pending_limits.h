#pragma once

// Decides whether the lower limits in a request take effect at once or wait, so that they can be
// undone (docs/design/0063-undo.md). Every front end changes a stream through this rule.

#include <optional>

#include "net/routing/stream_route.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "server/group/router.h"
#include "server/service/call.h"

namespace lignum::server {

struct PlannedChange {
  // The settings of the request, without those that wait.
  net::StreamSettings settings;
  // The limits that wait.
  std::optional<net::PendingDeletion> pending{};
  // Only for a dry run: the limits that would delete records without a wait. It has no times.
  std::optional<net::PendingDeletion> at_once{};
};

// Plans the ChangeStreamRequest of `call`. A lower limit waits unless all shards confirm that it
// deletes nothing now, which takes up to two seconds. It never waits if the request says `now`, if
// it is a topic setting, or if the cluster has no undo window. An invalid request is not refused
// here. Fails if the metadata cannot be confirmed. `done` runs on an arbitrary thread.
void plan_change(const Router& router, const Call& call,
                 MoveOnlyFunction<void(Result<PlannedChange>)> done);

}  // namespace lignum::server
