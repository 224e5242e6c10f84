#include "server/group/meta/meta_group.h"

#include <fmt/format.h>

#include <algorithm>
#include <bit>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "net/peer/peer_message.h"
#include "net/proto/commands.pb.h"
#include "net/routing/routing_table.h"
#include "net/routing/shard_moves.h"
#include "net/routing/stream_route.h"
#include "net/routing/stream_setting_table.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/core.h"
#include "raft/entry.h"
#include "server/access/access_table.h"
#include "server/base/env.h"
#include "server/base/pending_request_counts.h"
#include "server/base/stream_validation.h"
#include "server/base/waiters.h"
#include "server/group/data/data_group.h"
#include "server/group/group.h"
#include "server/group/host/hosted_group.h"
#include "server/group/membership_reconciler.h"
#include "server/group/meta/replica_allocator.h"
#include "server/group/metadata_cache.h"
#include "server/group/requests.h"
#include "server/group/router.h"
#include "server/replica/housekeeper.h"
#include "server/replica/node_fitness.h"
#include "server/replica/replica.h"
#include "server/state/meta/cluster_map.h"
#include "server/state/meta/document_table.h"
#include "server/state/meta/meta_state.h"
#include "server/state/meta/placement.h"
#include "server/state/meta/stream_config.h"
#include "server/state/meta/user_table.h"
#include "server/state/shard/shard_state.h"
#include "storage/format/feature_level.h"
#include "storage/log/log_space.h"

namespace lignum::server {

namespace {

using GroupShards = std::map<GroupId, std::vector<ShardSettings>>;

void add_shards(const net::StreamRoute& stream, GroupShards& shards) {
  for (std::uint32_t number = 0; number < stream.shards.size(); ++number) {
    const ShardKey shard{.stream = stream.id, .shard = ShardNumber(number)};
    // A merged tail hears of an added shard before it can have records (invariant F5).
    const net::Growth* const growth = stream.growth_of(shard.shard);
    const WallTime announced = growth == nullptr ? WallTime() : growth->after;
    for (const net::Section& section : stream.sections(shard.shard)) {
      shards[section.group].push_back({.key = net::stored_key(shard, section.number),
                                       .start = section.first,
                                       .chain = {},
                                       .retention_ms = stream.retention_ms,
                                       .retention_bytes = stream.retention_bytes,
                                       .after = std::max(section.after, announced)});
    }
  }
}

PlacementRule placement_rule(const Router& router) {
  return router.metadata().feature_level() >= kDistinctGroupsLevel ? PlacementRule::kConsecutive
                                                                   : PlacementRule::kHashed;
}

// Validates the settings that a request gives for a stream with `shards` shards, and returns them
// in canonical form. Only those can differ from an existing stream.
Result<net::StreamSettings> requested_settings(const Router& router,
                                               const CreateStreamRequest& request,
                                               std::size_t shards) {
  TRY(check_setting_levels(router, request.settings));
  net::StreamSettings settings = request.settings;
  TRY_ASSIGN(stream,
             update_stream({.id = {}, .name = request.name, .shards = std::vector<GroupId>(shards)},
                           settings));
  TRY(check_retention_applies(stream, settings));
  // Topic settings can override these two.
  if (settings.retention_ms) settings.retention_ms = stream.retention_ms;
  if (settings.retention_bytes) settings.retention_bytes = stream.retention_bytes;
  settings.local_retention_ms = stream.local_retention_ms;
  settings.config = net::ConfigChanges(stream.config.begin(), stream.config.end());
  return settings;
}

// Returns the setting for a new stream, given the one that its request or a policy has `chosen`.
std::optional<std::int64_t> initial_divert(const Router& router, const CreateStreamRequest& request,
                                           std::optional<std::int64_t> chosen) {
  const bool by_default = request.for_pushes && router.metadata().feature_level() >= kDivertLevel;
  return chosen.value_or(by_default ? 1 : 0) != 0 ? std::optional<std::int64_t>(1) : std::nullopt;
}

// The shards of the streams that were created or changed since `before`. Returns nothing if the
// groups must compare all their shards with the cluster metadata: a stream was deleted or grows, or
// a shard moves.
std::optional<GroupShards> changed_shards(const net::RoutingTable& table,
                                          const net::RoutingTable& before) {
  GroupShards shards;
  for (const StreamId id : table.changed_since(before)) {
    const net::StreamRoute* const stream = table.find(id);
    const net::StreamRoute* const old = before.find(id);
    if (stream == nullptr || !stream->moved.empty() || (old != nullptr && !old->moved.empty())) {
      return std::nullopt;
    }
    const bool grew = old == nullptr ? !stream->growths.empty() : old->growths != stream->growths;
    if (grew || !stream->planned_shards.empty()) return std::nullopt;
    add_shards(*stream, shards);
  }
  return shards;
}

GroupShards all_shards(const net::RoutingTable& table) {
  GroupShards shards;
  for (const GroupId group : table.groups()) shards[group];
  for (const net::StreamRoute* stream : table.streams()) add_shards(*stream, shards);
  return shards;
}

// A group led by another node is reconciled there, and every new leader reconciles again.
bool led_elsewhere(DataGroup& group) {
  const Replica& replica = group.replica();
  return !replica.admitting() && replica.refusal().code() == Errc::kNotLeader;
}

// Treats kNotLeader as success, because the leader's next round does the remaining work.
Reply<Done> led_elsewhere_is_fine(Reply<Done> reply) {
  return [reply = std::move(reply)](std::expected<Done, Refusal> outcome) mutable {
    const bool elsewhere = !outcome && outcome.error().error.code() == Errc::kNotLeader;
    reply(elsewhere ? std::expected<Done, Refusal>(Done{}) : std::move(outcome));
  };
}

// The error for shards that lag behind the metadata. The stream itself was created or changed as
// requested.
std::unexpected<Refusal> unsettled(const Refusal& refusal, std::string_view stream,
                                   std::string_view state) {
  const Error& error = refusal.error;
  return refuse(error.code() == Errc::kHalted ? Errc::kHalted : Errc::kUnknownOutcome,
                fmt::format("stream '{}' was {} yet: {}", stream, state, error.describe()));
}

// Replies with the changed stream once its shards are settled.
Reply<Done> reply_with_changed(const net::StreamRoute& stream, Reply<net::StreamRoute> reply) {
  return [stream, reply = std::move(reply)](const std::expected<Done, Refusal>& settled) mutable {
    if (settled) return reply(stream);
    reply(unsettled(settled.error(), stream.name, "changed, but not all its shards are updated"));
  };
}

// Combines the replies of several groups.
struct Gathered {
  std::size_t open = 0;
  std::optional<Refusal> refusal;
  Reply<Done> done;
};

// The reserve of a full disk is small, and slow to renew, so it is kept for the changes that
// decide which records are deleted. Stricter settings free the disk, and more generous ones
// cannot wait either, because the records that they protect would be gone by then.
// A retry changes nothing here, but has yet to reach a data group that was waiting for space.
bool may_use_reserve(const net::StreamSettings& settings, bool has_pending_limit,
                     const net::StreamRoute& current, const net::StreamRoute& updated) {
  const bool sets_limit = has_pending_limit || settings.retention_ms || settings.retention_bytes ||
                          settings.config.contains(kRetentionMs) ||
                          settings.config.contains(kRetentionBytes);
  return !settings.shards && (sets_limit || affects_deletion(current, updated));
}

}  // namespace

Result<void> check_setting_levels(const Router& router, const net::StreamSettings& settings) {
  for (const net::StreamSettingDef& def : net::kStreamSettings) {
    // A local retention is stored only if it makes the stream tiered; see check_can_tier().
    if (def.member == &net::StreamSettings::local_retention_ms) continue;
    if (def.level == kFirstFeatureLevel || !(settings.*def.member)) continue;
    TRY(router.metadata().require_feature_level(def.level,
                                                fmt::format("the stream setting {}", def.name)));
  }
  return {};
}

MetaGroup::MetaGroup(Deps deps, Env& env, Router& router)
    : Group(std::move(deps.replica), deps.applied, std::move(deps.state), env,
            std::move(deps.on_corruption)),
      router_(router),
      metadata_(deps.metadata),
      state_(static_cast<MetaState*>(&machine())),
      members_(replica_,
               {.wanted = [this] { return desired_members(state_->table().get(), kMetaGroup); },
                .when_current =
                    [this](Task task) {
                      when_current(env_.now().monotonic + kOwnDeadline,
                                   [task = std::move(task)](const auto& current) mutable {
                                     if (current) task();
                                   });
                    },
                .stalled = [this](NodeId node) { note_stalled(kMetaGroup, node); }}),
      allocator_(replica_, *state_, deps.replace_after),
      sizes_(replica_, deps.sizes, env),
      auditor_(*state_),
      producer_ids_(*state_, {.propose =
                                  [this](Payload command, auto deadline, Reply<Done> reply) {
                                    propose(std::move(command),
                                            deadline.value_or(env_.now().monotonic + kOwnDeadline),
                                            std::move(reply));
                                  },
                              .pick = [this] { return pick_id(); }}),
      identity_(deps.identity),
      data_groups_(std::move(deps.data_groups)),
      founders_(std::move(deps.founders)),
      defaults_(deps.defaults),
      cluster_key_(std::move(deps.cluster_key)),
      metadata_changed_(std::move(deps.metadata_changed)) {
  publish();
}

void MetaGroup::start(Task settled) {
  Group::start(std::move(settled));
  replica_.wake_by(env_.now().monotonic + SizeRetentionMessenger::kTick);
  metadata_changed_();
}

void MetaGroup::stop(Task done) {
  epoch_waiters_.stop();
  Group::stop(std::move(done));
}

void MetaGroup::on_admitting() {
  if (!members_.complete() || token_unrecorded()) replica_.wake_by(env_.now().monotonic);
  allocator_.on_admitting();
  if (allocator_.active()) replica_.wake_by(env_.now().monotonic);
  note_nodes_again();
  begin();
}

void MetaGroup::begin() {
  begin_at_.reset();
  reconciled_ = nullptr;
  const auto go_on = [this](const std::expected<Done, Refusal>& outcome) {
    if (!outcome) {
      // Retry while this replica leads. A new leader retries on its own.
      if (!std::exchange(begin_failed_, true)) {
        env_.report(Severity::kError, fmt::format("cannot initialize the cluster; retrying: {}",
                                                  outcome.error().error.describe()));
      }
      if (replica_.admitting()) {
        begin_at_ = env_.now().monotonic + kBeginRetry;
        replica_.wake_by(*begin_at_);
      }
      return settle();
    }
    reconcile(env_.now().monotonic + kOwnDeadline,
              [this](const std::expected<Done, Refusal>& /*outcome*/) { settle(); });
  };
  if (state_->cluster()) return go_on(Done{});
  InitClusterCommand command{.cluster = identity_.cluster.bytes,
                             .node = {.node = identity_.node, .incarnation = identity_.incarnation},
                             .data_groups = data_groups_,
                             .others = {},
                             .founders = founders_,
                             .feature_level = identity_.feature_level};
  for (const ReplicaId& member : identity_.members) {
    if (member.node == identity_.node) continue;
    command.others.push_back(member);
  }
  propose(encode_init_cluster(command), env_.now().monotonic + kOwnDeadline, go_on);
}

void MetaGroup::on_leadership_lost() {
  begin_at_.reset();
  producer_ids_.on_leadership_lost(not_admitting());
}

void MetaGroup::on_applied(const Entry& entry) {
  // A recovery from a lost quorum skips a range of ids.
  if (entry.header.kind == EntryKind::kMembership) publish();
  if (entry.header.kind != EntryKind::kCommand) return;
  publish();
  // A stream that is created and deleted between two rounds is in neither of their tables.
  if (std::holds_alternative<StreamDeleted>(state_->last_outcome())) reconciled_ = nullptr;
  const auto& recorded_moves = moves().moves();
  if (replica_.admitting() && !recorded_moves.empty() &&
      recorded_moves.back().time == entry.header.append_time) {
    const MoveTable::Move& move = recorded_moves.back();
    env_.report(Severity::kInfo,
                fmt::format("{}/{} moved from group {} to {}: {}", move.stream, move.shard.value(),
                            move.from.value(), move.to.value(), move.reason));
  }
  if (!members_.complete() || token_unrecorded()) replica_.wake_by(env_.now().monotonic);
  if (replica_.admitting() && allocator_.active()) {
    next_placement_ = MonotonicTime();
    replica_.wake_by(env_.now().monotonic);
  }
  // In a single-node cluster, the request that made the change updates the shards.
  if (!replica_.alone()) reconcile_changes_at(env_.now().monotonic + kReconcileSoon);
}

void MetaGroup::on_restored() {
  publish();
  reconcile_soon();
}

void MetaGroup::reconcile_soon() { reconcile_at(env_.now().monotonic + kReconcileSoon); }

void MetaGroup::reconcile_at(MonotonicTime monotonic) {
  reconciled_ = nullptr;
  reconcile_changes_at(monotonic);
}

void MetaGroup::reconcile_changes_at(MonotonicTime monotonic) {
  next_reconcile_ = dirty_ ? std::min(next_reconcile_, monotonic) : monotonic;
  dirty_ = true;
  replica_.wake_by(next_reconcile_);
}

void MetaGroup::when_current(MonotonicTime deadline, ReadWaiters::Callback use) {
  // In a single-member group, no other node can have changed the metadata.
  if (replica_.leads_alone()) return use({});
  // A follower that hears its leader but cannot store entries would use up the client's whole
  // deadline, although any other node could answer.
  constexpr Duration kFollowerWaitMax = 3 * kSecond;
  if (replica_.other_leader())
    deadline = std::min(deadline, env_.now().monotonic + kFollowerWaitMax);
  replica_.confirm_read(deadline, std::move(use));
}

void MetaGroup::confirm_users(MonotonicTime requested, MonotonicTime deadline,
                              ReadWaiters::Callback use) {
  when_current(deadline, [this, requested, use = std::move(use)](Result<void> current) mutable {
    if (current) {
      const bool first = !metadata_.knows_users();
      metadata_.note_users_known(requested);
      if (first && !router_.fitness().attracts_traffic()) router_.fitness().request_renewal();
    }
    use(std::move(current));
  });
}

void MetaGroup::refresh_users(Task confirmed) {
  constexpr Duration kRefreshWithin = 10 * kSecond;
  const MonotonicTime now = env_.now().monotonic;
  confirm_users(now, now + kRefreshWithin,
                [confirmed = std::move(confirmed)](const Result<void>& current) mutable {
                  if (current) confirmed();
                });
}

void MetaGroup::publish() {
  metadata_.set_producers_end(state_->next_producer());
  metadata_.set_accepted_disk_limit(state_->accepted_disk_limit());
  metadata_.set_token_state(state_->token_state(cluster_key_));
  metadata_.set_tables(state_->users().table(), state_->rules().table(),
                       state_->documents().table());
  auto table = state_->table();
  const auto before = router_.table();
  if (before != nullptr && before->epoch() == table->epoch()) return;
  const Epoch epoch = table->epoch();
  metadata_.set_forming(table->is_forming());
  if (table->nodes().size() > 1) metadata_.set_alone(false);
  router_.set_table(std::move(table));
  epoch_waiters_.reached(epoch);
  metadata_changed_();
}

void MetaGroup::when_changed(EpochWaiters::Waiter waiter) {
  if (waiter.above < router_.table()->epoch()) return waiter.callback({});
  replica_.wake_by(std::min(waiter.deadline, env_.now().monotonic + kWaiterScanInterval));
  epoch_waiters_.add(std::move(waiter));
}

std::optional<MonotonicTime> MetaGroup::on_timer(const Now& now) {
  epoch_waiters_.expire(now.monotonic);
  group_reader().expire_pages(now.monotonic);
  record_token(now);
  report_unavailable(now);
  deleter_.on_tick(now, replica_.admitting());
  if (hello_unrecorded_ && replica_.admitting()) note_nodes_again();
  std::optional<MonotonicTime> next = sizes_.on_timer(now, [this](StreamId id) {
    const net::StreamRoute* const stream = state_->table()->find(id);
    const std::int64_t limit = stream == nullptr ? -1 : stream->retention_bytes;
    return limit < 0 ? std::nullopt : std::optional(static_cast<std::uint64_t>(limit));
  });
  for (const auto& wake_at : {members_.on_timer(now), place_if_due(now), reconcile_if_due(now)}) {
    if (wake_at) next = std::min(next.value_or(*wake_at), *wake_at);
  }
  if (const auto deadline = epoch_waiters_.earliest_deadline()) {
    // Cancelling a waiter only sets a flag, and an idle group may have no other timer.
    next = std::min({next.value_or(*deadline), *deadline, now.monotonic + kWaiterScanInterval});
  }
  return next;
}

std::optional<MonotonicTime> MetaGroup::reconcile_if_due(const Now& now) {
  if (begin_at_ && *begin_at_ <= now.monotonic) begin();
  if (!dirty_) return begin_at_;
  const bool may = !replica_.alone() || replica_.admitting();
  if (next_reconcile_ <= now.monotonic && !reconciling_ && may) {
    reconcile(now.monotonic + kOwnDeadline, [](const std::expected<Done, Refusal>& /*outcome*/) {});
  }
  const MonotonicTime next = std::max(next_reconcile_, now.monotonic + kReconcileSoon);
  return begin_at_ ? std::min(next, *begin_at_) : next;
}

void MetaGroup::propose(Payload command, MonotonicTime deadline, Reply<Done> reply, EntryUse use) {
  if (!replica_.admitting()) return reply(std::unexpected(not_admitting()));
  auto audited = auditor_.attach(std::move(command));
  if (!audited) return reply(refuse(audited.error()));
  command = *std::move(audited);
  if (!replica_.can_wait()) return reply(refuse(Errc::kOverloaded, "too many pending requests"));
  const storage::SpaceStatus space = replica_.space(command.size(), use);
  if (space != storage::SpaceStatus::kReady) {
    if (const auto stall = replica_.checkpoint_stall()) return reply(refuse(*stall));
    if (space == storage::SpaceStatus::kPreparing) {
      return reply(refuse(Errc::kUnavailable, "the metadata log is waiting for space; retry"));
    }
    return reply(refuse(replica_.space_error()));
  }
  const auto id = propose_entry(std::move(command));
  if (!id) return reply(refuse(id.error()));
  const auto waits =
      replica_.wait_for(*id, deadline, [reply = std::move(reply)](ProposalOutcome outcome) mutable {
        if (outcome == ProposalOutcome::kApplied) return reply(Done{});
        if (outcome == ProposalOutcome::kLost) {
          return reply(refuse(Errc::kNotLeader, "the cluster metadata was not changed; retry"));
        }
        reply(refuse(Errc::kUnknownOutcome,
                     "the metadata change may or may not have been committed"));
      });
  CHECK(waits.has_value());
}

void MetaGroup::execute(Payload command, MonotonicTime deadline, Reply<Done> reply, EntryUse use) {
  propose(
      std::move(command), deadline,
      [this, reply = std::move(reply)](std::expected<Done, Refusal> outcome) mutable {
        const auto* const error = outcome ? std::get_if<Error>(&state_->last_outcome()) : nullptr;
        reply(error == nullptr ? std::move(outcome) : refuse(*error));
      },
      use);
}

void MetaGroup::request_groups(const GroupShards& shards, const GroupRequest& ask,
                               Reply<Done> done) {
  if (shards.empty()) return done(Done{});
  auto gathered = std::make_shared<Gathered>();
  gathered->open = shards.size();
  gathered->done = std::move(done);
  const auto answered = [gathered](std::expected<Done, Refusal> outcome) {
    // A halted group must not mask another group's retryable error.
    const bool open = gathered->refusal && gathered->refusal->error.code() != Errc::kHalted;
    if (!outcome && !open) gathered->refusal = std::move(outcome.error());
    if (--gathered->open > 0) return;
    if (!gathered->refusal) return gathered->done(Done{});
    gathered->done(std::unexpected(std::move(*gathered->refusal)));
  };
  for (const auto& [group, settings] : shards) {
    // Return to this reactor before touching the count.
    const auto back = [this, answered,
                       alive = lifetime_.flag()](std::expected<Done, Refusal> outcome) {
      env_.post([answered, alive, outcome = std::move(outcome)]() mutable {
        if (*alive) answered(std::move(outcome));
      });
    };
    router_.with_group(
        group, [ask, settings, back](const std::expected<DataGroup*, Refusal>& found) {
          if (found) return ask(**found, settings, back);
          // A group without a local replica is led and reconciled elsewhere.
          const bool elsewhere = found.error().error.code() == Errc::kNotLeader;
          back(elsewhere ? std::expected<Done, Refusal>(Done{}) : std::unexpected(found.error()));
        });
  }
}

void MetaGroup::reconcile(MonotonicTime deadline, Reply<Done> done) {
  reconciling_ = true;
  // Any change from here on triggers another round.
  dirty_ = false;
  when_current(deadline, [this, deadline, done = std::move(done)](Result<void> current) mutable {
    if (current) return reconcile_now(deadline, std::move(done));
    reconciling_ = false;
    reconcile_at(env_.now().monotonic + kReconcileInterval);
    done(refuse(std::move(current).error()));
  });
}

void MetaGroup::reconcile_now(MonotonicTime deadline, Reply<Done> done) {
  const auto table = state_->table();
  const auto before = std::exchange(reconciled_, table);
  auto changed = before != nullptr ? changed_shards(*table, *before) : std::nullopt;
  const bool all = !changed;
  GroupShards shards = all ? all_shards(*table) : *std::move(changed);
  // Skip groups that could not be opened, so that they do not cause endless retries.
  std::erase_if(shards, [this](const auto& each) {
    const HostedGroup* const hosted_group = router_.hosted_group(each.first);
    return hosted_group == nullptr || hosted_group->group() == nullptr;
  });
  request_groups(
      shards,
      [deadline, table, all](DataGroup& group, const std::vector<ShardSettings>& wanted,
                             Reply<Done> reply) {
        if (led_elsewhere(group)) return reply(Done{});
        // A leader that is transferring leadership also refuses, and is retried. The transfer may
        // fail, and then no new leader would reconcile.
        if (!all) return group.open_shards(wanted, deadline, std::move(reply));
        group.reconcile(wanted, *table, deadline, std::move(reply));
      },
      [this, epoch = table->epoch(),
       done = std::move(done)](const std::expected<Done, Refusal>& outcome) mutable {
        reconciling_ = false;
        const MonotonicTime retry_at = env_.now().monotonic + kReconcileInterval;
        // A group that has halted meanwhile is not retried.
        if (!outcome && outcome.error().error.code() != Errc::kHalted) reconcile_at(retry_at);
        if (state_->table()->epoch() != epoch) reconcile_changes_at(retry_at);
        done(outcome);
      });
}

void MetaGroup::create_stream(const CreateStreamRequest& request,
                              Reply<CreateStreamOutcome> reply) {
  if (!replica_.admitting()) return reply(std::unexpected(not_admitting()));
  const Result<void> can_tier = check_can_tier();
  net::StreamDefaults defaults = defaults_;
  if (is_internal_stream(request.name)) defaults.local_retention_ms.reset();
  net::StreamSettings settings = with_defaults(
      with_policies(request.settings, *metadata_.documents()->policies, request.name, defaults),
      defaults, request.for_logs);
  // A policy can outlive backup.url, for example in a restored cluster.
  if (!can_tier) settings.local_retention_ms.reset();
  settings.divert_pushes = initial_divert(router_, request, settings.divert_pushes);
  const std::uint32_t shards = settings.shards.value_or(0);
  const bool exists = state_->table()->find(request.name) != nullptr;
  // A stream from a restored backup may have a name that is no longer allowed.
  if (const auto valid = check_new_stream_name(request.name);
      !valid && !exists && !request.internal) {
    return reply(refuse(valid.error()));
  }
  if (const auto valid = check_shard_count(shards); !valid) {
    return reply(refuse(valid.error()));
  }
  const auto requested = requested_settings(router_, request, shards);
  if (!requested) return reply(refuse(requested.error()));
  if (requested->local_retention_ms && !can_tier) return reply(refuse(can_tier.error()));
  if (!settings.local_retention_ms) settings.local_retention_ms = requested->local_retention_ms;
  if (exists) {
    return when_current(request.deadline,
                        [this, request, reply = std::move(reply)](Result<void> current) mutable {
                          if (!current) return reply(refuse(std::move(current).error()));
                          created(request, true, std::move(reply));
                        });
  }
  // The origin only labels the stream, so a cluster that cannot store it yet does without.
  const bool from_kafka = request.from_kafka && metadata_.feature_level() >= kStreamOriginLevel;
  execute(encode_create_stream(request.name, settings, request.creator, pick_id(), from_kafka,
                               placement_rule(router_)),
          request.deadline,
          [this, request,
           reply = std::move(reply)](const std::expected<Done, Refusal>& outcome) mutable {
            if (!outcome) return reply(std::unexpected(outcome.error()));
            const MetaOutcome& became = state_->last_outcome();
            created(request, std::get<StreamCreated>(became).existed, std::move(reply));
          });
}

void MetaGroup::created(const CreateStreamRequest& request, bool existed,
                        Reply<CreateStreamOutcome> reply) {
  const auto table = state_->table();
  const net::StreamRoute* stream = table->find(request.name);
  if (stream == nullptr) {
    return reply(refuse(Errc::kUnavailable, "the stream was deleted meanwhile; retry"));
  }
  auto wanted = requested_settings(router_, request, stream->shards.size());
  if (!wanted) return reply(refuse(wanted.error()));
  // "Forever" has no effect on a new stream, but conflicts with one that offloads its records.
  if (is_tiered(*stream) && !wanted->local_retention_ms)
    wanted->local_retention_ms = request.settings.local_retention_ms;
  const auto same = check_same_settings(*stream, *wanted);
  if (!same) return reply(refuse(same.error()));
  settle_shards(*stream, request.deadline,
                [outcome = CreateStreamOutcome{.stream = *stream, .existed = existed},
                 reply = std::move(reply)](const std::expected<Done, Refusal>& settled) mutable {
                  if (!settled)
                    return reply(unsettled(settled.error(), outcome.stream.name,
                                           "created, but not all its shards are open"));
                  reply(std::move(outcome));
                });
}

void MetaGroup::settle_shards(const net::StreamRoute& stream, MonotonicTime deadline,
                              Reply<Done> reply) {
  GroupShards shards;
  add_shards(stream, shards);
  request_groups(
      shards,
      [deadline](DataGroup& group, const std::vector<ShardSettings>& wanted, Reply<Done> done) {
        group.open_shards(wanted, deadline, led_elsewhere_is_fine(std::move(done)));
      },
      [this, reply = std::move(reply)](std::expected<Done, Refusal> settled) mutable {
        if (!settled) reconcile_at(env_.now().monotonic + kReconcileInterval);
        reply(std::move(settled));
      });
}

void MetaGroup::change_stream(const std::string& name, net::StreamSettings settings,
                              MonotonicTime deadline, Reply<net::StreamRoute> reply,
                              const std::optional<net::PendingDeletion>& pending) {
  if (!replica_.admitting()) return reply(std::unexpected(not_admitting()));
  const auto table = state_->table();
  EntryUse use = EntryUse::kTakesSpace;
  const net::StreamRoute* const current = table->find(name);
  const bool was_tiered = current != nullptr && is_tiered(*current);
  if (current != nullptr) {
    // The state machine reports an invalid update.
    const auto updated = update_stream(*current, settings);
    const auto applies = updated ? check_retention_applies(*updated, settings) : Result<void>();
    if (!applies) return reply(refuse(applies.error()));
    if (updated && may_use_reserve(settings, pending.has_value(), *current, *updated))
      use = EntryUse::kFreesSpace;
    if (updated && !was_tiered) settings.local_retention_ms = updated->local_retention_ms;
  }
  auto allowed = check_setting_levels(router_, settings);
  if (allowed && settings.local_retention_ms && !was_tiered) allowed = check_can_tier();
  if (!allowed) return reply(refuse(allowed.error()));
  execute(
      encode_change_stream(name, settings, placement_rule(router_), pending), deadline,
      [this, deadline,
       reply = std::move(reply)](const std::expected<Done, Refusal>& outcome) mutable {
        if (!outcome) return reply(std::unexpected(outcome.error()));
        const MetaOutcome& became = state_->last_outcome();
        const net::StreamRoute stream = *state_->table()->find(std::get<StreamChanged>(became).id);
        if (!stream.planned_shards.empty()) reconcile_soon();
        settle_shards(stream, deadline, reply_with_changed(stream, std::move(reply)));
      },
      use);
}

StreamDeleter::Deps MetaGroup::deleter_deps() {
  return {
      .env = env_,
      .router = router_,
      .state = *state_,
      .refusal =
          [this] { return replica_.admitting() ? std::nullopt : std::optional(not_admitting()); },
      .execute =
          [this](Payload command, MonotonicTime deadline, Reply<Done> reply) {
            execute(std::move(command), deadline, std::move(reply), EntryUse::kFreesSpace);
          },
      .reconcile =
          [this](MonotonicTime deadline, Task done) {
            reconcile(deadline, [this, done = std::move(done)](const auto& /*outcome*/) mutable {
              // Shards whose opening was in flight are found by the next round.
              reconcile_at(env_.now().monotonic + kReconcileInterval);
              done();
            });
          }};
}

void MetaGroup::receive(net::PeerMessage message) {
  const bool ours = message.incarnation == replica_.incarnation();
  if (const auto* const report = std::get_if<net::SizeReport>(&message.body)) {
    if (ours) sizes_.receive(*report);
  } else if (const auto* const cuts = std::get_if<net::TrimPoints>(&message.body)) {
    if (ours) sizes_.receive(*cuts);
  } else if (const auto* const use = std::get_if<net::KeyUse>(&message.body)) {
    if (ours) note_key_use(use->user, use->number);
  } else if (const auto* const stalled = std::get_if<net::StalledLearner>(&message.body)) {
    if (ours && replica_.admitting()) note_stalled(stalled->group, stalled->node);
  } else {
    Group::receive(std::move(message));
  }
}

bool MetaGroup::is_responsive(const ReplicaId& node) const {
  if (node == replica_.core().self()) return true;
  const std::vector<raft::PeerStatus> peers = replica_.core().peers();
  const auto peer = std::ranges::find(peers, node, &raft::PeerStatus::replica);
  return peer != peers.end() && peer->recently_active;
}

void MetaGroup::add_node(const AddNodeRequest& request, Reply<JoinOutcome> reply) {
  if (!replica_.admitting()) return reply(std::unexpected(not_admitting()));
  const auto table = state_->table();
  std::optional<NodeId> replaces;
  for (const net::NodeRoute& node : table->nodes()) {
    const bool same_address = !request.address.empty() && node.address == request.address;
    if (!same_address || node.replica.incarnation == request.incarnation) continue;
    if (is_responsive(node.replica)) {
      return reply(
          refuse(Errc::kUnavailable, fmt::format("node {} at {} was recently active; retry",
                                                 node.replica.node.value(), node.address)));
    }
    replaces = node.replica.node;
  }
  execute(encode_add_node(request.incarnation, replaces, request.max_feature_level),
          request.deadline,
          [this, reply = std::move(reply)](const std::expected<Done, Refusal>& outcome) mutable {
            if (!outcome) return reply(std::unexpected(outcome.error()));
            const MetaOutcome& became = state_->last_outcome();
            JoinOutcome joined{.cluster = identity_.cluster,
                               .node = std::get<NodeAdded>(became).id,
                               .first_members = identity_.members,
                               .feature_level = state_->table()->feature_level()};
            // The identity of a node that started a cluster alone lists no members.
            if (joined.first_members.empty()) joined.first_members = {replica_.core().self()};
            reply(std::move(joined));
          });
}

std::string MetaGroup::removal_advice(const net::NodeRoute& node) const {
  const std::uint32_t id = node.replica.node.value();
  if (state_->map().nodes().size() == 1)
    return fmt::format("node {} is the only node of the cluster", id);
  const std::vector<ReplicaId>& voters = replica_.core().membership().voters;
  const auto others = std::ranges::count_if(voters, [&](const ReplicaId& voter) {
    return voter != node.replica && is_responsive(voter);
  });
  if (2 * static_cast<std::size_t>(others) > voters.size()) {
    return fmt::format("node {} at {} is still running; stop it first", id, node.address);
  }
  return fmt::format(
      "node {} at {} is still running, and the cluster has no quorum without it; {}, then stop it",
      id, node.address,
      allocator_.can_drain(node.replica.node) ? fmt::format("run 'logctl nodes drain {}'", id)
                                              : "start or replace the unreachable nodes");
}

void MetaGroup::report_unavailable(const Now& now) {
  constexpr Duration kLeaderless = 10 * kSecond;
  const bool removed = state_->table()->is_former_member(replica_.core().self().node);
  if (removed && !std::exchange(reported_removed_, true)) {
    env_.report(Severity::kWarn,
                "this node was removed from the cluster; it keeps running while a group may need "
                "its vote, and then exits");
  }
  if (replica_.core().leader() || replica_.halted()) {
    leaderless_since_.reset();
    if (std::exchange(reported_leaderless_, false) && !replica_.halted())
      env_.report(Severity::kInfo, "the metadata group has a leader again");
    return;
  }
  if (!leaderless_since_) leaderless_since_ = now.monotonic;
  if (now.monotonic - *leaderless_since_ < kLeaderless || std::exchange(reported_leaderless_, true))
    return;
  env_.report(Severity::kWarn, fmt::format("{}. Run 'logctl cluster status' to see which nodes are "
                                           "reachable and whether this one is still a member",
                                           replica_.refusal().message()));
}

void MetaGroup::note_stalled(GroupId group, NodeId node) {
  if (replica_.admitting()) return allocator_.note_stalled(group, node);
  const auto leader = replica_.core().leader();
  if (!leader || *leader == replica_.core().self()) return;
  env_.send({.group = kMetaGroup,
             .incarnation = replica_.incarnation(),
             .body = net::StalledLearner{
                 .from = replica_.core().self(), .to = *leader, .group = group, .node = node}});
}

void MetaGroup::remove_node(NodeId node, MonotonicTime deadline, Reply<Done> reply) {
  if (!replica_.admitting()) return reply(std::unexpected(not_admitting()));
  const auto table = state_->table();
  for (const net::NodeRoute& each : table->nodes()) {
    if (each.replica.node != node || !is_responsive(each.replica)) continue;
    return reply(refuse(Errc::kConflict, removal_advice(each)));
  }
  execute(encode_remove_node(node), deadline, std::move(reply));
}

std::optional<MonotonicTime> MetaGroup::place_if_due(const Now& now) {
  if (!replica_.admitting() || !allocator_.active()) return std::nullopt;
  if (now.monotonic < next_placement_) return next_placement_;
  next_placement_ = now.monotonic + ReplicaAllocator::kTick;
  if (placing_) return next_placement_;
  std::vector<GroupReplicas> places = allocator_.next(now);
  if (places.empty()) return next_placement_;
  if (places.size() > kPlacementsPerCommandMax) places.resize(kPlacementsPerCommandMax);
  for (const GroupReplicas& placement : places) {
    if (!placement.stalled) continue;
    env_.report(
        Severity::kWarn,
        fmt::format("group {}: node {} is not responding; placing its new replica on another node",
                    placement.group.value(), placement.stalled->value()));
  }
  placing_ = true;
  schema::MetaCommand command;
  encode_placements(places, *command.mutable_set_replicas());
  propose(payload_of(command), now.monotonic + kOwnDeadline,
          [this](const std::expected<Done, Refusal>& /*outcome*/) { placing_ = false; });
  return next_placement_;
}

void MetaGroup::drain_node(const DrainNodeRequest& request, Reply<std::vector<ReplicaMove>> reply) {
  if (!replica_.admitting()) return reply(std::unexpected(not_admitting()));
  const auto known = std::ranges::any_of(
      state_->map().nodes(), [&](const auto& node) { return node.replica.node == request.node; });
  if (!known) {
    return reply(
        refuse(Errc::kNotFound, fmt::format("the cluster has no node {}", request.node.value())));
  }
  if (request.draining && !allocator_.can_drain(request.node)) {
    return reply(refuse(Errc::kInvalidArgument,
                        fmt::format("node {0} cannot be drained: its replicas need three other "
                                    "nodes that are not drained. Start another node first, with "
                                    "--peers or --join; to shrink a cluster of three, stop "
                                    "the node and run 'logctl nodes rm {0}'",
                                    request.node.value())));
  }
  std::vector<ReplicaMove> moves;
  if (request.draining) moves = allocator_.moves_without(request.node);
  if (request.dry_run) return reply(std::move(moves));
  schema::MetaCommand command;
  command.mutable_set_draining()->set_node(request.node.value());
  command.mutable_set_draining()->set_draining(request.draining);
  execute(payload_of(command), request.deadline,
          [moves = std::move(moves),
           reply = std::move(reply)](const std::expected<Done, Refusal>& outcome) mutable {
            if (!outcome) return reply(std::unexpected(outcome.error()));
            reply(std::move(moves));
          });
}

void MetaGroup::finalize(FeatureLevel level, MonotonicTime deadline, Reply<Done> reply) {
  if (!replica_.admitting()) return reply(std::unexpected(not_admitting()));
  if (level <= state_->table()->feature_level()) return reply(Done{});
  for (const net::NodeRoute& node : state_->map().nodes()) {
    if (!is_responsive(node.replica)) {
      return reply(
          refuse(Errc::kUnavailable, fmt::format("node {} does not respond; start it, or remove it",
                                                 node.replica.node.value())));
    }
    // The node may have restarted with another version, which the metadata does not show yet.
    const auto hello = last_hellos_.find(node.replica.node);
    const auto supported = check_node_supports(
        hello != last_hellos_.end() && hello->second.start > node.start ? hello->second : node,
        level);
    if (!supported) return reply(refuse(supported.error()));
  }
  execute(encode_raise_feature_level(level), deadline, std::move(reply), EntryUse::kFreesSpace);
}

void MetaGroup::note_node(const net::NodeRoute& hello_route) {
  const auto table = state_->table();
  const auto known =
      std::ranges::find(table->nodes(), hello_route.replica, &net::NodeRoute::replica);
  if (known == table->nodes().end()) {
    // After a start, hellos may arrive before this node has applied the metadata.
    const bool may_be_member = !replica_.admitting() && last_hellos_.size() < ClusterMap::kNodesMax;
    if (may_be_member) last_hellos_.insert_or_assign(hello_route.replica.node, hello_route);
    return;
  }
  if (hello_route.start < known->start) return;
  last_hellos_.insert_or_assign(hello_route.replica.node, hello_route);
  net::NodeRoute now = hello_route;
  now.draining = known->draining;
  now.cordoned = known->cordoned;
  if (*known == now || !replica_.admitting()) return;
  propose(encode_set_address(hello_route), env_.now().monotonic + kOwnDeadline,
          [this](const std::expected<Done, Refusal>& outcome) {
            if (!outcome) hello_unrecorded_ = true;
          });
}

void MetaGroup::note_nodes_again() {
  hello_unrecorded_ = false;
  for (const auto& [node, hello_route] : std::exchange(last_hellos_, {})) note_node(hello_route);
}

bool MetaGroup::token_unrecorded() const {
  return state_->cluster() && !cluster_key_.empty() &&
         state_->token_state(cluster_key_) == TokenState::kNew;
}

void MetaGroup::record_token(const Now& now) {
  if (!token_unrecorded() || setting_token_ || !replica_.admitting()) return;
  setting_token_ = true;
  propose(encode_set_token(cluster_key_), now.monotonic + kOwnDeadline,
          [this](const std::expected<Done, Refusal>& /*outcome*/) { setting_token_ = false; });
}

void MetaGroup::complete_bootstrap() {
  if (!state_->table()->is_forming()) return;
  schema::MetaCommand command;
  command.set_complete_bootstrap(true);
  propose(payload_of(command), env_.now().monotonic + kOwnDeadline,
          [this](const std::expected<Done, Refusal>& outcome) {
            if (outcome) env_.report(Severity::kInfo, "all peers have joined; serving clients");
          });
}

// ---------------------------------------------------------------- id allocation

std::uint64_t MetaGroup::pick_id() const {
  const Now now = env_.now();
  const auto wall = static_cast<std::uint64_t>(to_micros(now.wall));
  const auto monotonic = static_cast<std::uint64_t>(to_micros(now.monotonic));
  return Random(wall ^ std::rotl(monotonic, 32), "pick an id").next();
}

void MetaGroup::new_producer(MonotonicTime deadline, Reply<ProducerId> reply) {
  if (!replica_.admitting()) return reply(std::unexpected(not_admitting()));
  producer_ids_.allocate(deadline, std::move(reply));
}

void MetaGroup::change_users(Payload command, MonotonicTime deadline,
                             Reply<MetadataCache::UsersPtr> reply) {
  // A full disk must not prevent administrators from revoking permissions.
  execute(
      std::move(command), deadline,
      [this, reply = std::move(reply)](const std::expected<Done, Refusal>& outcome) mutable {
        if (!outcome) return reply(std::unexpected(outcome.error()));
        reply(state_->users().table());
      },
      EntryUse::kFreesSpace);
}

void MetaGroup::change_moves(Payload command, MonotonicTime deadline, Reply<Done> reply) {
  // Use the reserve, so that shards can be moved off a full disk.
  execute(
      std::move(command), deadline,
      [this, known = state_->table()->epoch(),
       reply = std::move(reply)](std::expected<Done, Refusal> outcome) mutable {
        if (!outcome) return reply(std::move(outcome));
        if (state_->table()->epoch() != known) reconcile_soon();
        reply(Done{});
      },
      EntryUse::kFreesSpace);
}

void MetaGroup::change_rules(Payload command, const std::string& author, MonotonicTime deadline,
                             Reply<Done> reply) {
  // Administrators use the reserve, so that a rule can be muted while the disk is full. Any user
  // can change rules, and could otherwise take the space that is needed to delete a stream.
  const auto users = state_->users().table();
  const auto user = users->find(author);
  const bool is_admin =
      author.empty() || (user != users->end() && user->second.may(Permission::kAdmin, {}));
  execute(std::move(command), deadline, std::move(reply),
          is_admin ? EntryUse::kFreesSpace : EntryUse::kTakesSpace);
}

void MetaGroup::note_key_use(const std::string& user, std::uint32_t number) {
  const auto users = state_->users().table();
  const auto found = users->find(user);
  if (found == users->end()) return;
  const auto key = std::ranges::find(found->second.keys, number, &UserKey::number);
  const Now now = env_.now();
  // The node that sent this may be behind, or its clock may be ahead.
  if (key == found->second.keys.end() || now.wall - key->used < kKeyUseStep) return;
  if (replica_.admitting()) {
    return propose(encode_note_key_use(user, number), now.monotonic + kOwnDeadline,
                   [](const std::expected<Done, Refusal>& /*outcome*/) {});
  }
  const auto leader = replica_.core().leader();
  if (!leader || *leader == replica_.core().self()) return;
  env_.send({.group = kMetaGroup,
             .incarnation = replica_.incarnation(),
             .body = net::KeyUse{
                 .from = replica_.core().self(), .to = *leader, .user = user, .number = number}});
}

PendingRequestCounts MetaGroup::pending_counts() const {
  PendingRequestCounts work = replica_.pending_counts();
  work.producers_waiting = producer_ids_.waiting();
  return work;
}

}  // namespace lignum::server
