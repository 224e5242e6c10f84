#include "server/group/replica_replies.h"

#include <expected>
#include <utility>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/waiters.h"
#include "server/group/requests.h"
#include "server/replica/replica.h"

namespace lignum::server {

Refusal not_admitting(const Replica& replica) {
  return {.error = replica.refusal(), .leader = replica.other_leader()};
}

Refusal not_applied(ProposalOutcome outcome) {
  if (outcome == ProposalOutcome::kLost) {
    return {.error = Error(Errc::kNotLeader,
                           "the entry was overwritten by another leader and was not committed")};
  }
  return {.error = Error(Errc::kUnknownOutcome,
                         "the entry was proposed, but may or may not have been committed")};
}

void when_confirmed(Replica& replica, MonotonicTime deadline, Reply<Done> reply) {
  // In a single-member group no other leader can exist.
  if (replica.leads_alone()) return reply(Done{});
  replica.confirm_read(deadline, [&replica,
                                  reply = std::move(reply)](const Result<void>& confirmed) mutable {
    if (confirmed) return reply(Done{});
    reply(std::unexpected(Refusal{.error = confirmed.error(), .leader = replica.other_leader()}));
  });
}

void when_applied(Replica& replica, LogId id, MonotonicTime deadline, Reply<Done> reply) {
  const auto waits =
      replica.wait_for(id, deadline, [reply = std::move(reply)](ProposalOutcome outcome) mutable {
        if (outcome != ProposalOutcome::kApplied)
          return reply(std::unexpected(not_applied(outcome)));
        reply(Done{});
      });
  CHECK(waits.has_value());
}

}  // namespace lignum::server
