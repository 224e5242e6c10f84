#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>

#include "net/proto/client.pb.h"
#include "net/routing/routing_table.h"
#include "net/routing/sections.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "server/group/requests.h"
#include "server/group/router.h"
#include "server/replica/housekeeper.h"
#include "server/replica/replica.h"
#include "server/state/shard/admission.h"
#include "server/state/shard/shard_state.h"

namespace lignum::server {

// A data group's part in the moves of shards (rule H, docs/design/0022-moves.md).
//
//     group 0          old group                 new group
//     PlanMove  ---->  offer  ---------------->  commits a mark
//                      SealShard  ------------>  TakeShard            appends pause between these
//     NoteSection  <---------------------------  reports the section
//                      forgets the producers
//     ForgetSection <- once it has no records
//
// Each step follows from the applied state and the catalogue alone, and is repeated every second
// until its effect shows there. So any leader can continue. After the seal a move only goes
// forward. Owned by a data group, called on its lane; only a leader acts.
class ShardMover {
 public:
  static constexpr std::int64_t kTickUs = 1'000'000;
  // A group that needs longer for an offer would make appends pause too long.
  static constexpr std::int64_t kOfferUs = 200'000;
  // After a recovery, group 0 must have answered for so many ticks: until then the other groups may
  // not have reported their sections.
  static constexpr int kCompareTicks = 10;

  struct Deps {
    // These outlive the mover.
    Replica& replica;
    Env& env;
    const ShardState& state;
    Admission& admission;
    Router& router;
    // Proposes a command with a stamp of at least this time.
    std::function<Result<LogId>(Payload, EntryUse, TimeUs)> propose;
    // As in MembershipReconciler::Catalogue.
    std::function<void(Task)> when_current;
    // Asks for a new round of the reconciler.
    std::function<void()> reconcile;
  };
  explicit ShardMover(Deps deps);

  // The state was replaced, or has just been loaded.
  void on_restored();
  // A command for this section was applied.
  void on_applied(ShardKey stored);
  // This replica no longer leads.
  void end();
  // The catalogue may have changed. False if a seal that it calls for could not be proposed.
  bool check_all_sections();
  // Call this at least once a second.
  void on_tick(const Now& now);

  // True after a recovery from a lost quorum, until the sections were compared with the catalogue:
  // the group may have forgotten a seal.
  [[nodiscard]] bool holds_appends() const {
    return deps_.replica.core().membership().recovery > deps_.state.compared() && !released_;
  }
  // True if no older section of the shard has records, as far as is known here.
  [[nodiscard]] bool is_oldest(ShardKey stored) const;

  // Replies once this group has committed a mark, or refuses if it should not take a shard whose
  // append times have reached `stamp`.
  void offer(TimeUs append_time, std::int64_t deadline_monotonic_us, Reply<Done> reply);
  // Replies when the section of this TakeShard is open, or was before.
  void take(Payload command, std::int64_t deadline_monotonic_us, Reply<Done> reply);

 private:
  // What a section waits for.
  enum class Wait : std::uint8_t { kNothing, kTick, kReply };

  void update_router(ShardKey stored, const Shard& section) const;
  void check_section(ShardKey stored);
  // These take the next step, and return false if nothing is left to do.
  bool step(ShardKey stored, const Shard& section);
  bool step_sealed(ShardKey stored, const Shard& section, const net::Section& successor,
                   const net::StreamRoute& stream);
  void make_offer(ShardKey stored, GroupId to);
  void seal(ShardKey stored, Payload command);
  void hand_over(ShardKey stored, const Shard& section, const net::Section& successor);
  // Sends a request for a section to the leader of `group`, unless the last one is too recent.
  // `then` runs on this lane after a success.
  void send_request(ShardKey stored, GroupId group, wire::SectionRequest request, Payload payload,
                    std::function<void()> then = nullptr);
  void send(ShardKey stored, GroupId group, Payload command);
  void compare();
  [[nodiscard]] const net::PlannedMove* plan_of(const net::RoutingTable& table,
                                                ShardKey stored) const;
  void reply_when_applied(const Result<LogId>& id, std::int64_t deadline_monotonic_us,
                          Reply<Done> reply);

  const Deps deps_;
  // The sections that have unfinished work.
  std::map<ShardKey, Wait> open_;
  std::int64_t next_tick_ = 0;
  // Since this replica leads: the ticks in which group 0 has answered; no seal can be missing.
  int confirmed_ticks_ = 0;
  bool released_ = false;
  Lifetime lifetime_;
};

}  // namespace lignum::server
