#pragma once

// Quorum-loss recovery: forces a new configuration on a group that has permanently lost a majority
// of its voters.
//
// The survivor with the most up-to-date log (thesis 3.6.1) becomes the seed. It appends a
// configuration with the survivors as voters and the next recovery number (a count of the group's
// recoveries, which every message carries), in a term far above any term they have seen. Once that
// entry is durable, every replica that sees the number (HardState::recovery) ignores older
// messages, and replicas outside the new configuration no longer participate.
//
// The other survivors only persist the number, which prevents them from forming an old quorum with
// the lost replicas. They do not announce it until they hear from the seed. They then elect the
// seed, which brings their logs up to date.
//
// The operator must establish that the lost replicas are really gone; this code cannot. Planning is
// deterministic: the same inputs give the same plan on every node.
// server/group/host/offline_quorum_recovery.h executes the plan on the data directory of a stopped
// node.

#include <cstdint>
#include <optional>
#include <span>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "raft/hard_state.h"
#include "raft/membership.h"

namespace lignum::raft {

// How far the recovery term exceeds all known terms. The lost replicas may have reached later
// terms, and none of their entries may share an id with a post-recovery entry. With PreVote every
// term increment needs a majority, so this margin is ample.
inline constexpr std::uint64_t kRecoveryTermStep = 1'000'000;

// The persistent state of a surviving replica.
struct Survivor {
  ReplicaId self;
  // Distinguishes the group from an earlier one with the same id.
  GroupIncarnation group;
  // `recovery` is not below that of `membership`.
  HardState hard_state;
  // Last entry of its log; the whole log is durable.
  LogId last;
  // Known to be committed; not above `last`.
  Index commit;
  // The newest configuration in its log.
  Membership membership;
  friend bool operator==(const Survivor&, const Survivor&) = default;
};

struct RecoveryPlan {
  ReplicaId seed;
  // Id of the entry that the seed appends after its last one.
  LogId entry;
  // The configuration in that entry: the survivors as voters, and the recovery number.
  Membership membership;
  // Voters of the seed's configuration that are not survivors.
  std::vector<ReplicaId> lost;
  // The highest index that a survivor knows to be committed. The seed keeps its later entries, too,
  // although a majority may never have held them.
  Index proven;
  // True if a majority can consist of lost replicas alone. Then acknowledged records may be lost.
  bool may_lose_acknowledged = false;
};

// True if the reports are consistent, and the survivors can elect a leader without a recovery.
[[nodiscard]] bool survivors_have_quorum(std::span<const Survivor> survivors);

// Returns kInvalidArgument if there are no survivors; if one is listed twice, belongs to another
// group, is not in the seed's configuration, or was excluded by an earlier recovery; or if the
// survivors still form a quorum and need no recovery.
[[nodiscard]] Result<RecoveryPlan> plan_recovery(std::span<const Survivor> survivors);

// Number of entries above `proven` in this survivor's log, which the seed's log may replace.
[[nodiscard]] std::uint64_t entries_at_risk(const RecoveryPlan& plan, const Survivor& survivor);

// The entry that the seed appends. The caller fills in the previous hash chain value, the append
// time, and the payload's size and checksum, as for PersistOp::append (output.h).
[[nodiscard]] Entry recovery_entry(const RecoveryPlan& plan, GroupIncarnation group);
// The hard state that `survivor` writes.
[[nodiscard]] HardState recovered_hard_state(const RecoveryPlan& plan, const Survivor& survivor);

// Progress of the plan on one replica. recovery_step() compares `reported`, the replica's state
// when the plan was made, with `now`, its current state.
enum class RecoveryStep : std::uint8_t {
  kTodo,     // nothing has changed
  kDone,     // this replica's part is done
  kChanged,  // the replica changed in another way, and the plan no longer applies
};
[[nodiscard]] RecoveryStep recovery_step(const RecoveryPlan& plan, const Survivor& reported,
                                         const Survivor& now);

}  // namespace lignum::raft
