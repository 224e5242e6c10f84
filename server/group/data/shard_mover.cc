#include "server/group/data/shard_mover.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <optional>
#include <utility>
#include <vector>

#include "net/proto/client.pb.h"
#include "net/proto/moves.pb.h"
#include "net/routing/routing_table.h"
#include "net/routing/shard_moves.h"
#include "net/routing/stream_route.h"
#include "net/wire/call.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/base/env.h"
#include "server/base/waiters.h"
#include "server/group/data/read/closed_time_proposer.h"
#include "server/group/requests.h"
#include "server/group/trim_cause.h"
#include "server/replica/housekeeper.h"
#include "server/state/meta/move_table.h"
#include "server/state/meta/stream_growth.h"
#include "server/state/shard/shard_state.h"
#include "storage/log/log_space.h"

namespace lignum::server {

namespace {

// How long the internal client tries to reach a leader before the step is restarted.
constexpr Duration kRequestTimeout = 2 * kSecond;

net::Section own_section(ShardKey stored, const Shard& section, GroupId group) {
  return {.number = net::section_of(stored),
          .group = group,
          .first = section.first,
          .after = section.after};
}

// True for a section of shard 0 that has announced other shards than the metadata lists and plans.
bool is_growing(ShardKey stored, const Shard& section, const net::StreamRoute& stream) {
  if (net::shard_of(stored).shard != ShardNumber(0)) return false;
  const std::size_t announced = section.announced.groups.size();
  if (announced == 0 && stream.growths.empty()) return !stream.planned_shards.empty();
  return announced != stream.shards.size() || announced != stream.target_shards();
}

}  // namespace

ShardMover::ShardMover(Deps deps) : deps_(std::move(deps)) { on_restored(); }

void ShardMover::on_restored() {
  for (const auto& [stored, section] : deps_.state.shards()) update_router(stored, section);
}

void ShardMover::update_router(ShardKey stored, const Shard& section) const {
  const ShardKey shard = net::shard_of(stored);
  if (stored != shard) {
    deps_.router.learn_section(shard, own_section(stored, section, deps_.replica.group()));
  }
  if (section.successor) deps_.router.learn_section(shard, *section.successor);
}

void ShardMover::on_applied(ShardKey stored) {
  const Shard* const section = deps_.state.find(stored);
  if (section == nullptr) return;
  if (!section->successor && net::section_of(stored) == 0 && section->announced.groups.empty())
    return;
  // The router learns of the section from this group, ahead of the metadata. Appends thus resume in
  // the new group even while the metadata group has no leader.
  update_router(stored, *section);
  // The replica is in the middle of applying an entry, and the next step may propose one. It is
  // posted to avoid re-entering the replica.
  deps_.env.post(lifetime_.guard([this, stored] { check_section(stored); }));
}

void ShardMover::end() {
  open_.clear();
  confirmed_ticks_ = 0;
  released_ = false;
}

bool ShardMover::check_all_sections() {
  const auto table = deps_.router.table();
  bool all_seals_proposed = true;
  for (const auto& [stored, section] : deps_.state.shards()) {
    const ShardKey shard = net::shard_of(stored);
    const net::StreamRoute* const stream = table->find(shard);
    const bool listed = stream != nullptr && stream->moved.contains(shard.shard);
    const bool grows = stream != nullptr ? is_growing(stored, section, *stream)
                                         : !section.announced.groups.empty();
    if (!listed && !grows && stored == shard && !section.successor) continue;
    check_section(stored);
    // If the metadata lists a later section, this one must be sealed before appends resume.
    // Otherwise two groups would assign the same offsets to different records (invariant H1).
    const bool continues = listed && net::section_of(stored) < stream->newest(shard.shard).number;
    if (continues && !section.successor && !deps_.admission.is_sealing(stored))
      all_seals_proposed = false;
  }
  return all_seals_proposed;
}

void ShardMover::on_tick(const Now& now) {
  if (now.monotonic < next_tick_ || !deps_.replica.admitting()) return;
  // The group's timer may come a little early.
  next_tick_ = now.monotonic + kTick * 9 / 10;
  std::vector<ShardKey> due;
  for (auto& [stored, wait] : open_) {
    if (wait == Wait::kReply) continue;
    wait = Wait::kNothing;
    due.push_back(stored);
  }
  for (const ShardKey stored : due) check_section(stored);
  if (deps_.replica.core().membership().recovery <= deps_.state.compared()) return;
  deps_.when_current(lifetime_.guard([this] {
    if (deps_.replica.admitting()) compare();
  }));
}

void ShardMover::compare() {
  const auto table = deps_.router.table();
  // Groups are never removed, so with a single data group no shard can ever have moved.
  if (table->groups().size() == 1) released_ = true;
  // Current metadata is not enough, because the metadata group may have lost the move as well. The
  // wait gives the other groups time to report their sections again (invariant H5).
  if (!released_ && ++confirmed_ticks_ < kCompareTicks) return;
  if (!check_all_sections()) return;
  // This entry follows the seals in the log, so no leader can see the comparison as done without
  // also seeing them. If it fails, the next tick retries.
  static_cast<void>(deps_.propose(encode_compared(deps_.replica.core().membership().recovery),
                                  EntryUse::kFreesSpace, WallTime()));
}

bool ShardMover::is_oldest(ShardKey stored) const {
  const ShardKey shard = net::shard_of(stored);
  if (stored == shard) return true;
  const auto table = deps_.router.table();
  const net::StreamRoute* const stream = table ? table->find(shard) : nullptr;
  // Stale metadata is safe here: it can only list a section that is already empty, which delays the
  // trims of the next one.
  return stream != nullptr && net::section_of(stored) <= stream->oldest(shard.shard).number;
}

void ShardMover::check_section(ShardKey stored) {
  if (!deps_.replica.admitting()) return;
  const Shard* const section = deps_.state.find(stored);
  open_.try_emplace(stored, Wait::kNothing);
  if (section == nullptr || !step(stored, *section)) open_.erase(stored);
}

const net::PlannedMove* ShardMover::plan_of(const net::RoutingTable& table, ShardKey stored) const {
  const ShardKey shard = net::shard_of(stored);
  const net::StreamRoute* const stream = table.find(shard);
  const Shard* const section = deps_.state.find(stored);
  // A plan applies only to the newest listed section. Metadata that does not list this one yet
  // still has the plan that created it. The compaction state is checked here because recovered
  // metadata may have forgotten the stream's policy.
  const bool may_move = stream != nullptr && section != nullptr && !section->successor &&
                        !section->compaction &&
                        stream->newest(shard.shard).number == net::section_of(stored) &&
                        !deps_.admission.is_sealing(stored);
  return may_move ? stream->plan(shard.shard) : nullptr;
}

bool ShardMover::step(ShardKey stored, const Shard& section) {
  const auto table = deps_.router.table();
  // The local metadata replica is being repaired.
  if (table == nullptr) return true;
  const ShardKey shard = net::shard_of(stored);
  const net::StreamRoute* const stream = table->find(shard);
  if (stream == nullptr) {
    // The section may have been opened after its stream was deleted.
    if (table->is_purged(shard.stream)) deps_.reconcile();
    return table->too_old_for(shard.stream);
  }
  const std::uint32_t number = net::section_of(stored);
  const std::vector<net::Section> listed = stream->sections(shard.shard);
  // This precedes the steps of a sealed section. The metadata accepts sections only in order, so
  // after it has lost several moves, it needs the reports of the sealed ones too.
  if (number > listed.back().number) {
    send(stored, kMetaGroup,
         encode_note_section(shard, own_section(stored, section, deps_.replica.group())));
    return true;
  }
  if (section.successor) return step_sealed(stored, section, *section.successor, *stream);
  if (number < listed.back().number) {
    // A group forgets a seal only in a recovery from a lost quorum, or if the stream is deleted.
    const auto next = std::ranges::upper_bound(listed, number, {}, &net::Section::number);
    seal(stored, encode_seal_shard(stored, *next));
    return true;
  }
  if (is_growing(stored, section, *stream)) return step_growth(stored, section, *stream);
  const net::PlannedMove* const plan = plan_of(*table, stored);
  if (plan != nullptr && !pauses_appends()) make_offer(stored, plan->to);
  return plan != nullptr;
}

bool ShardMover::step_sealed(ShardKey stored, const Shard& section, const net::Section& successor,
                             const net::StreamRoute& stream) {
  const ShardKey shard = net::shard_of(stored);
  const std::uint32_t number = net::section_of(stored);
  // The handover uses the applied state, in which the seal is committed and the last offset, hash
  // chain and producers are final (invariant H2). It is repeated until the metadata lists the
  // successor, because a later leader can see that, unlike a reply.
  if (number == stream.newest(shard.shard).number) {
    hand_over(stored, section, successor);
    return true;
  }
  const auto propose = [this](Payload command) {
    static_cast<void>(deps_.propose(std::move(command), EntryUse::kFreesSpace, WallTime()));
    return true;
  };
  // Only now is the new group known to have the producers. Had they been forgotten earlier, a
  // repeated handover would lack them, and retries of their batches would not be recognized.
  if (!section.producers.empty()) return propose(encode_forget_producers(stored));
  const std::uint32_t oldest = stream.oldest(shard.shard).number;
  const bool empty = section.start == section.next;
  if (number < oldest && !empty) {
    // The metadata forgets a section only once it is empty, so these records were deleted before,
    // and a recovery has lost that trim. If this fails, the next tick retries.
    static_cast<void>(deps_.trimmer.trim(
        stored, section.next,
        {.kind = TrimCause::Kind::kRecovery,
         .evidence = "a recovery from a lost quorum had undone their deletion"}));
    return true;
  }
  // Only the metadata forgets an empty section. This group keeps it, or a delayed TakeShard would
  // open it for appends again (invariant H3).
  if (number != oldest || !empty) return false;
  send(stored, kMetaGroup, encode_forget_section(shard, number));
  return true;
}

bool ShardMover::step_growth(ShardKey stored, const Shard& section,
                             const net::StreamRoute& stream) {
  if (section.announced.groups.size() > stream.shards.size()) {
    send(stored, kMetaGroup, encode_note_growth(stream.id, section.announced));
  } else if (!pauses_appends()) {
    std::vector<GroupId> groups = stream.shards;
    groups.insert(groups.end(), stream.planned_shards.begin(), stream.planned_shards.end());
    // If this fails, the next tick retries.
    static_cast<void>(deps_.propose(encode_grow_stream(stored, std::move(groups)),
                                    EntryUse::kFreesSpace, WallTime()));
  }
  return true;
}

void ShardMover::make_offer(ShardKey stored, GroupId to) {
  wire::SectionRequest request;
  request.set_offer_us(to_micros(deps_.replica.last_append_time()));
  const MonotonicTime offer_deadline = deps_.env.now().monotonic + kOfferTimeout;
  send_request(stored, to, std::move(request), {}, [this, stored, to, offer_deadline] {
    // A seal cannot be undone, and appends pause until the new group commits an entry. The shard
    // therefore stays here unless that group has just shown that it can do so quickly.
    if (deps_.env.now().monotonic > offer_deadline) return;
    // The plan may have been withdrawn through another node, and this replica may have lost its
    // leadership during the offer. Everything is checked again with current metadata.
    deps_.when_current(lifetime_.guard([this, stored, to] {
      if (!deps_.replica.admitting() || pauses_appends()) return;
      const auto table = deps_.router.table();
      const net::PlannedMove* const plan = plan_of(*table, stored);
      if (plan == nullptr || plan->to != to) return;
      seal(stored, encode_seal_shard(stored, to));
      // Appends are paused from here on, so the handover must not wait for the next tick.
      open_.insert_or_assign(stored, Wait::kNothing);
    }));
  });
}

void ShardMover::seal(ShardKey stored, Payload command) {
  if (deps_.admission.is_sealing(stored)) return;
  // A shard can leave a group whose disks are full.
  const auto id = deps_.propose(std::move(command), EntryUse::kFreesSpace, WallTime());
  // Admission must know before the next append. A batch behind the seal in the log could not be
  // applied, and would halt every replica.
  if (id) deps_.admission.sealing(stored, *id);
}

Reply<Done> ShardMover::after_seal(ShardKey stored, MonotonicTime deadline, Reply<Done> reply) {
  return [this, stored, deadline,
          reply = std::move(reply)](const std::expected<Done, Refusal>& outcome) mutable {
    if (!outcome || !deps_.admission.is_sealing(stored)) return reply(outcome);
    if (!deps_.replica.can_wait())
      return reply(refuse(Errc::kOverloaded, "too many pending requests; retry"));
    reply_when_applied(deps_.replica.core().last(), deadline, std::move(reply));
  };
}

void ShardMover::hand_over(ShardKey stored, const Shard& section, const net::Section& successor) {
  // The command may be large, so encode it only if it will be sent.
  if (open_[stored] != Wait::kNothing) return;
  send(stored, successor.group,
       encode_take_shard(net::stored_key(net::shard_of(stored), successor.number), section,
                         successor.after));
}

void ShardMover::send(ShardKey stored, GroupId group, Payload command) {
  wire::SectionRequest request;
  request.set_command(true);
  send_request(stored, group, std::move(request), std::move(command));
}

void ShardMover::send_request(ShardKey stored, GroupId group, wire::SectionRequest request,
                              Payload payload, CopyableFunction<void()> then) {
  Wait& wait = open_[stored];
  if (wait != Wait::kNothing) return;
  wait = Wait::kReply;
  net::Call call;
  call.request.set_group(group.value());
  *call.request.mutable_section() = std::move(request);
  call.payload = std::move(payload);
  call.done = [this, &env = deps_.env, alive = lifetime_.flag(), stored,
               then = std::move(then)](const net::CallResult& result) {
    env.post([this, alive, stored, then, ok = !result.error] {
      if (!*alive) return;
      if (const auto found = open_.find(stored); found != open_.end()) found->second = Wait::kTick;
      if (ok && then) then();
    });
  };
  deps_.router.send_request(std::move(call), kRequestTimeout);
}

void ShardMover::offer(WallTime append_time, MonotonicTime deadline, Reply<Done> reply) {
  Replica& replica = deps_.replica;
  const auto refuse_for = [&](Errc code, const char* why) {
    reply(refuse(
        code, fmt::format("group {} cannot accept the shard: {}", replica.group().value(), why)));
  };
  if (!replica.admitting())
    return reply_when_applied(fail(Errc::kNotLeader, ""), MonotonicTime(), std::move(reply));
  if (pauses_appends()) return refuse_for(Errc::kUnavailable, "it was just recovered");
  if (deps_.state.shards().size() >= ShardState::kShardsMax) {
    return refuse_for(Errc::kInvalidArgument, "it has reached its shard limit");
  }
  // Accepting the shard would push this group's append times ahead of the clock.
  if (append_time >
      std::max(deps_.env.now().wall, replica.last_append_time()) + ClosedTimeProposer::kSkewMax) {
    return refuse_for(Errc::kSkew, "the shard's append times are ahead of its clock");
  }
  switch (replica.space(0)) {
    case storage::SpaceStatus::kReady:
      break;
    case storage::SpaceStatus::kPreparing:
      return refuse_for(Errc::kOverloaded, "a segment is being prepared");
    case storage::SpaceStatus::kNoSpace:
    case storage::SpaceStatus::kFailed:
      return reply(refuse(replica.space_error()));
  }
  if (!replica.can_wait()) return refuse_for(Errc::kOverloaded, "too many pending requests");
  Entry closed_time_entry;
  closed_time_entry.header.kind = EntryKind::kNoOp;
  reply_when_applied(replica.propose(std::move(closed_time_entry)), deadline, std::move(reply));
}

void ShardMover::take(Payload command, MonotonicTime deadline, Reply<Done> reply) {
  const auto checked = deps_.state.check_take(command.bytes());
  if (!checked) return reply(refuse(checked.error()));
  const auto [stored, after] = *checked;
  // The old group repeats its command, and the section may have records by now. A duplicate that
  // arrives while the first is in flight passes this check, but the state ignores it.
  if (deps_.state.find(stored) != nullptr) {
    return reply(Done{});
  }
  if (deps_.store.stays_closed(stored)) return reply(refuse(dropped_shard_error(stored)));
  // Appends to the shard wait for this entry, so it may use the reserve of a full disk. Its append
  // time must follow the seal even if this node's clock is behind, or a merged tail would return
  // the new records before the old ones (invariant H2).
  reply_when_applied(deps_.propose(std::move(command), EntryUse::kFreesSpace, after + Duration(1)),
                     deadline, std::move(reply));
}

void ShardMover::reply_when_applied(const Result<LogId>& id, MonotonicTime deadline,
                                    Reply<Done> reply) {
  Replica& replica = deps_.replica;
  if (!id) {
    return reply(
        std::unexpected(Refusal{.error = replica.admitting() ? id.error() : replica.refusal(),
                                .leader = replica.other_leader()}));
  }
  const auto waits =
      replica.wait_for(*id, deadline, [reply = std::move(reply)](ProposalOutcome outcome) mutable {
        if (outcome == ProposalOutcome::kApplied) return reply(Done{});
        reply(refuse(Errc::kUnavailable, "the group has not committed the entry in time; retry"));
      });
  // Every caller has checked can_wait(), either itself or through Deps::propose.
  CHECK(waits.has_value());
}

}  // namespace lignum::server
