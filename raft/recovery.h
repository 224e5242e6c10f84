#pragma once

// Recovery of a group that has lost a majority of its voters for ever.
//
// One survivor becomes the seed: the one whose last entry is highest by (term, index), as in an
// election. It appends a configuration with the survivors as voters and the next recovery number,
// in a term far above all terms that they know. Once that entry is durable, every replica that
// hears of the number (HardState::recovery) ignores messages from before it, and replicas outside
// the new configuration no longer take part.
//
// The other survivors only write the number down. From then on they cannot form an old majority
// with the lost replicas. They tell nobody of the number before they hear from the seed, which they
// elect, and which brings their logs up to its own.
//
// The operator decides whether the lost replicas are really gone; this code cannot know. Pure
// values: the same facts give the same plan on every node. server/group/host/offline_node.h
// executes the plan on a data directory that no server uses.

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

// How far the term of a recovery is above all known ones. The lost replicas may have reached later
// terms, and no entry of theirs may have the same id as a later one. With pre-vote each term takes
// a majority, so this is more than enough.
inline constexpr std::uint64_t kRecoveryTermStep = 1'000'000;

// What a surviving replica has on its disk.
struct Survivor {
  ReplicaId self;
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

// kInvalidArgument with the reason: there are no survivors; one is named twice, belongs to another
// group, is not in the seed's configuration, or was left behind by an earlier recovery; or the
// survivors still have a majority and need no recovery.
[[nodiscard]] Result<RecoveryPlan> plan_recovery(std::span<const Survivor> survivors);

// Number of entries above `proven` in this survivor's log, which the seed's log may replace.
[[nodiscard]] std::uint64_t entries_at_risk(const RecoveryPlan& plan, const Survivor& survivor);

// The entry that the seed appends. The host fills in the same fields as for PersistOp::append
// (output.h).
[[nodiscard]] Entry recovery_entry(const RecoveryPlan& plan, GroupIncarnation group);
// The hard state that `survivor` writes.
[[nodiscard]] HardState recovered_hard_state(const RecoveryPlan& plan, const Survivor& survivor);

// How far the plan was executed on one replica. `told` is its state from when the plan was made,
// `now` its present state.
enum class RecoveryStep : std::uint8_t {
  kTodo,     // nothing has changed
  kDone,     // this replica's part is done
  kChanged,  // the replica has changed otherwise, and the plan no longer fits it
};
[[nodiscard]] RecoveryStep recovery_step(const RecoveryPlan& plan, const Survivor& reported,
                                         const Survivor& now);

}  // namespace lignum::raft
