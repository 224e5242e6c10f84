#pragma once

// Moves shards between data groups, the Raft groups that store them (invariant H,
// docs/design/0022-moves.md).
//
// A move copies no records: the old group seals its section against further appends, and the new
// group opens the next section. A ShardKey named `stored` identifies one section. A closed-time
// entry has no records and only advances a group's append time, the increasing timestamp that the
// leader gives each entry; committing one shows that the new group is working.

#include <cstdint>
#include <map>
#include <optional>

#include "net/proto/client.pb.h"
#include "net/routing/routing_table.h"
#include "net/routing/shard_moves.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "server/group/data/read/shard_store.h"
#include "server/group/data/retention/trimmer.h"
#include "server/group/requests.h"
#include "server/group/router.h"
#include "server/replica/housekeeper.h"
#include "server/replica/replica.h"
#include "server/state/shard/append_admission.h"
#include "server/state/shard/shard_state.h"

namespace lignum::server {

// Implements a data group's side of the shard move protocol:
//
//     metadata group   old group                 new group
//     PlanMove  ---->  offer  ---------------->  commits a closed-time entry
//                      SealShard  ------------>  TakeShard            appends pause between these
//     NoteSection  <---------------------------  reports the section
//                      forgets the producers
//     ForgetSection <- once it has no records
//
// PlanMove records the intended move in the cluster metadata. The offer asks the new group whether
// it can take the shard. SealShard ends the old section, and TakeShard opens the new one with a
// copy of the idempotent producers' state, which the old group then deletes. NoteSection adds the
// new section to the metadata, and ForgetSection removes the old one once all its records have been
// deleted.
//
// The newest section of shard 0 also announces the shards that the metadata plans to add to its
// stream, and reports that (server/state/meta/stream_growth.h).
//
// Each step of this protocol is derived only from the applied state and the cluster metadata, and
// is retried every second until its effect is visible there. Any leader can therefore continue a
// move. After the seal a move cannot be rolled back. Owned by a data group; called on its reactor.
// Only the leader acts.
class ShardMover {
 public:
  static constexpr Duration kTick = kSecond;
  // Timeout for an offer, which asks the new group whether it can take the shard. A slower group
  // would make appends pause too long.
  static constexpr Duration kOfferTimeout = 200 * kMillisecond;
  // After a recovery from a lost quorum, the metadata group must have been reachable for this many
  // intervals of kTick before appends resume (see pauses_appends()). Until then the other groups
  // may not have reported their sections.
  static constexpr int kCompareTicks = 10;

  struct Deps {
    // The referenced objects must outlive the mover.
    Replica& replica;
    Env& env;
    const ShardState& state;
    const ShardStore& store;
    // The leader's check of incoming batches, which the mover informs of each proposed seal.
    Admission& admission;
    // Provides the cluster metadata, and sends requests to other groups.
    Router& router;
    Trimmer& trimmer;
    // Proposes a command whose append time is at least the given time. EntryUse says whether the
    // entry takes or frees disk space; a full disk still accepts the latter.
    CopyableFunction<Result<LogId>(Payload, EntryUse, WallTime)> propose;
    // Runs the task once the local cluster metadata contains everything committed before the call.
    // Never runs it if that cannot be confirmed.
    CopyableFunction<void(Task)> when_current;
    // Requests that the group's shards be compared with the cluster metadata again.
    CopyableFunction<void()> reconcile;
  };
  explicit ShardMover(Deps deps);

  // Call this after the group's state was loaded, or replaced by a snapshot.
  void on_restored();
  // Call this after a command for the section was applied.
  void on_applied(ShardKey stored);
  // Drops the work in progress. Call this when the replica stops leading.
  void end();
  // Takes the next step for every section that is involved in a move. Call this when the cluster
  // metadata may have changed. Returns false if a required seal could not be proposed.
  bool check_all_sections();
  // Retries unfinished steps. Call this at least once a second.
  void on_tick(const Now& now);

  // True while appends must wait. After a recovery from a lost quorum the group may have forgotten
  // a seal, so its sections must first be compared with the cluster metadata.
  [[nodiscard]] bool pauses_appends() const {
    return deps_.replica.core().membership().recovery > deps_.state.compared() && !released_;
  }
  // True if no older section of the shard has records, according to this node's cluster metadata.
  [[nodiscard]] bool is_oldest(ShardKey stored) const;

  // Handles an offer in the new group. Replies once this group has committed a closed-time entry.
  // Refuses if this group has no room for the shard, or if `append_time`, the old group's latest
  // append time, is too far ahead of this node's clock.
  void offer(WallTime append_time, MonotonicTime deadline, Reply<Done> reply);
  // Proposes, in the new group, the TakeShard command that the old group has sent. Replies once the
  // section is open, immediately if it already is. Refuses if ShardStore::stays_closed().
  void take(Payload command, MonotonicTime deadline, Reply<Done> reply);
  // Wraps `reply` so that a success is delayed until a proposed seal of the section, if there is
  // one, has been applied. It becomes a failure if that has not happened by `deadline`.
  [[nodiscard]] Reply<Done> after_seal(ShardKey stored, MonotonicTime deadline, Reply<Done> reply);

 private:
  // What a section waits for.
  enum class Wait : std::uint8_t { kNothing, kTick, kReply };

  void update_router(ShardKey stored, const Shard& section) const;
  void check_section(ShardKey stored);
  // These take the next step, and return false if nothing is left to do.
  bool step(ShardKey stored, const Shard& section);
  bool step_sealed(ShardKey stored, const Shard& section, const net::Section& successor,
                   const net::StreamRoute& stream);
  bool step_growth(ShardKey stored, const Shard& section, const net::StreamRoute& stream);
  void make_offer(ShardKey stored, GroupId to);
  void seal(ShardKey stored, Payload command);
  void hand_over(ShardKey stored, const Shard& section, const net::Section& successor);
  // Sends a request for a section to the leader of `group`, unless the last one is too recent.
  // `then` runs on this reactor after a success.
  void send_request(ShardKey stored, GroupId group, wire::SectionRequest request, Payload payload,
                    CopyableFunction<void()> then = nullptr);
  void send(ShardKey stored, GroupId group, Payload command);
  void compare();
  [[nodiscard]] const net::PlannedMove* plan_of(const net::RoutingTable& table,
                                                ShardKey stored) const;
  void reply_when_applied(const Result<LogId>& id, MonotonicTime deadline, Reply<Done> reply);

  const Deps deps_;
  // The sections that have unfinished work.
  std::map<ShardKey, Wait> open_;
  MonotonicTime next_tick_;
  // The number of ticks of this leadership in which the metadata group has replied, and whether it
  // is established that no seal is missing.
  int confirmed_ticks_ = 0;
  bool released_ = false;
  Lifetime lifetime_;
};

}  // namespace lignum::server
