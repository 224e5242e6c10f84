#pragma once

// Turns the outcomes of a replica's proposals and confirmations into replies to requests. All
// functions are called on the group's reactor.

#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/base/waiters.h"
#include "server/group/requests.h"
#include "server/replica/replica.h"

namespace lignum::server {

// The refusal for requests while the replica does not accept proposals, for example as a follower.
// It names the leader if that is known.
[[nodiscard]] Refusal not_admitting(const Replica& replica);
// The refusal for a request whose entry was lost (kNotLeader), or may still be committed
// (kUnknownOutcome).
[[nodiscard]] Refusal not_applied(ProposalOutcome outcome);
// The refusal for a request that the group's end interrupts.
[[nodiscard]] inline Refusal shutting_down() {
  return {.error = Error(Errc::kShuttingDown, "the node is shutting down")};
}

// A barrier for linearizable reads: replies when the applied state has everything that any replica
// had committed before the call. Fails like Replica::confirm_read().
void when_confirmed(Replica& replica, MonotonicTime deadline, Reply<Done> reply);
// Replies when the proposed entry `id` is applied, or with not_applied(). The caller must have
// checked Replica::can_wait().
void when_applied(Replica& replica, LogId id, MonotonicTime deadline, Reply<Done> reply);

}  // namespace lignum::server
