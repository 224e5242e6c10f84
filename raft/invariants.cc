#include "raft/invariants.h"

#include <optional>

#include "raft/base/check.h"
#include "raft/base/types.h"
#include "raft/core.h"
#include "raft/core_state.h"
#include "raft/hard_state.h"
#include "raft/leader.h"
#include "raft/membership.h"
#include "raft/output.h"

namespace lignum::raft {

namespace {

void check_leader(const Core::State& state, const Leader& leader) {
  const LogId last = state.log.last();
  CHECK(leader.start() <= last.index);
  CHECK(last.term == state.hard_state.term);
  CHECK(state.hard_state.vote == state.self);
  CHECK(!state.corrupt);
  CHECK(!state.missed_recovery());
  CHECK(leader.within_uncommitted_limit(state.options, state.configs.latest().index));
}

void check_state(const Core::State& state) {
  const LogView& log = state.log;
  CHECK(log.base().index <= state.commit);
  CHECK(state.commit <= log.last().index);
  CHECK(log.durable() >= log.base().index);
  CHECK(log.durable() <= log.last().index);
  CHECK(state.hard_state.term >= log.last().term);
  const Membership& members = state.membership();
  CHECK(state.hard_state.recovery >= members.recovery);
  // The limit applies to all lists together, but counting members without duplicates would allocate
  // memory at every step.
  for (const auto* list :
       {&members.voters, &members.outgoing, &members.learners, &members.learners_next}) {
    CHECK(list->size() <= kMembersMax);
  }
  CHECK(state.reads.size() <= state.options.reads_max);
  if (const Leader* const leader = state.leading()) {
    check_leader(state, *leader);
    return;
  }
  CHECK(state.known_leader() != state.self);
  if (state.role_name() == Role::kCandidate) CHECK(state.hard_state.vote == state.self);
}

}  // namespace

Observation observe(const Core& core) {
  const Core::State& state = core.state();
  const Leader* const leader = state.leading();
  return {
      .hard_state = state.hard_state,
      .last = state.log.last(),
      .truncation = state.log.truncation(),
      .commit = state.commit,
      .leadership_start = leader == nullptr ? std::nullopt : std::optional<Index>(leader->start())};
}

void check_invariants(const Observation& before, const Core& core) {
  const Core::State& state = core.state();
  check_state(state);
  const HardState& now = state.hard_state;
  CHECK(now.term >= before.hard_state.term);
  CHECK(state.commit >= before.commit);
  CHECK(now.recovery >= before.hard_state.recovery);
  // One vote in each term.
  if (now.term == before.hard_state.term && before.hard_state.vote) {
    CHECK(now.vote == before.hard_state.vote);
  }
  const Leader* const leader = state.leading();
  if (leader == nullptr) return;
  if (!before.leadership_start) {
    CHECK(state.log.term_at(leader->start()) == now.term);
    return;
  }
  // Leader Append-Only (thesis figure 3.2); a leadership also lasts for exactly one term.
  CHECK(now.term == before.hard_state.term);
  CHECK(state.log.truncation() == before.truncation);
  CHECK(leader->start() == before.leadership_start);
  CHECK(state.log.last() >= before.last);
}

void check_followers(const Core& core) {
  const Core::State& state = core.state();
  const Leader* const leader = state.leading();
  if (leader == nullptr) return;
  const Index end = state.log.last().index.next();
  for (const auto& [replica, progress] : leader->followers()) {
    CHECK(progress.match() < progress.next());
    CHECK(progress.next() <= end);
    CHECK(progress.inflights().within_limits());
  }
}

}  // namespace lignum::raft
