#pragma once

// A data group: a Raft group that stores shards of many streams, and serves their appends, reads
// and trims (deletions of the oldest records). The services reach it through the Router.
//
// Admission is the leader's check of a batch for duplicates, sequence numbers and limits. A replica
// is *admitting*, and so accepts proposals, once it leads and has applied the no-op entry of its
// term. A command is a log entry other than a batch, such as a trim.

#include <cstddef>
#include <cstdint>
#include <expected>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "net/peer/peer_message.h"
#include "net/routing/routing_table.h"
#include "net/routing/shard_moves.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/base/env.h"
#include "server/base/pending_request_counts.h"
#include "server/base/waiters.h"
#include "server/consumers/coordinator.h"
#include "server/group/data/append_queue.h"
#include "server/group/data/appender.h"
#include "server/group/data/compaction/compactor.h"
#include "server/group/data/load_meter.h"
#include "server/group/data/read/closed_time_proposer.h"
#include "server/group/data/read/shard_change_notifier.h"
#include "server/group/data/read/shard_reader.h"
#include "server/group/data/read/shard_searcher.h"
#include "server/group/data/read/shard_store.h"
#include "server/group/data/read/tail_pacer.h"
#include "server/group/data/retention/erase_admission.h"
#include "server/group/data/retention/evictor.h"
#include "server/group/data/retention/log_maintenance.h"
#include "server/group/data/retention/offload_lease.h"
#include "server/group/data/retention/retention_manager.h"
#include "server/group/data/retention/trimmer.h"
#include "server/group/data/shard_mover.h"
#include "server/group/disk_limit.h"
#include "server/group/group.h"
#include "server/group/membership_reconciler.h"
#include "server/group/node_resources.h"
#include "server/group/replica_replies.h"
#include "server/group/requests.h"
#include "server/group/router.h"
#include "server/group/size_retention_state.h"
#include "server/group/tier_usage.h"
#include "server/group/trim_cause.h"
#include "server/replica/replica.h"
#include "server/state/shard/append_admission.h"
#include "server/state/shard/shard_state.h"
#include "storage/log/footer_set.h"

namespace lignum::server {

// Callbacks from a data group to its HostedGroup, the object that owns it on this node. Called on
// the group's reactor.
struct DataGroupHooks {
  // Called when this replica has become an admitting leader, so its shards must be reconciled with
  // the cluster metadata.
  CopyableFunction<void()> leads = [] {};
  // Called when the replica has halted (stopped serving) because its log cannot be read.
  CopyableFunction<void()> on_corruption = [] {};
  // Tells the group which members the cluster metadata assigns to it.
  MembershipReconciler::ClusterMetadata metadata{};
  // Returns a stream's name.
  CopyableFunction<std::string(StreamId)> name_of = [](StreamId /*stream*/) {
    return std::string();
  };
  // True if it is certain that the stream was purged.
  CopyableFunction<bool(StreamId)> is_purged = [](StreamId /*stream*/) { return false; };
  ConsumerLimits consumer_limits{};
  // See LogMaintenance::Deps::interval.
  std::optional<Duration> purge_interval{};
};

// A Raft group that holds shards of streams and serves all requests for them.
//
// Owned by its HostedGroup. All methods are called on one reactor. The class connects the replica
// (ordering and durability), the shard state (applied entries), the appender (which batches are
// accepted, and when) and the store (where records are, and whether they may be served). Each
// request gets exactly one reply, and nothing blocks. A full disk stops only appends.
//
// Every ShardKey here identifies a section: its shard number also encodes the section number
// (net/routing/shard_moves.h).
class DataGroup final : public Group {
 public:
  // `state` reflects all entries up to `applied`. `sizes` is the node's table of shard sizes, for
  // size-based retention, and `disk_limit` adds up the disk usage of the node's groups.
  DataGroup(ReplicaDeps deps, const AppliedPosition& applied, std::unique_ptr<ShardState> state,
            Env& env, SizeRetentionState& sizes, DiskLimit& disk_limit, Router& router,
            NodeResources& resources, DataGroupHooks hooks);

  // Starts the replica. Calls `settled` once: immediately if the group has other members, otherwise
  // when this replica serves requests or has halted.
  void start(Task settled) override;
  // Removes this group's shards from the node's size accounting. Called when the node deletes its
  // replica.
  void forget_sizes();
  // Replies to all waiting requests, then stops the replica.
  void stop(Task done) override;
  void receive(net::PeerMessage message) override;

  // As Appender::append().
  void append(AppendRequest request, Reply<AppendOutcome> reply) {
    appender_.append(std::move(request), std::move(reply));
  }
  void read(const ReadRequest& request, Reply<ReadOutcome> reply);
  // As ShardSearcher::search().
  void search(SearchRequest request, Reply<SearchOutcome> reply) {
    searcher_.search(std::move(request), std::move(reply));
  }
  // Replies to the canceled reads that wait for new records of `shards` (ReadRequest::canceled).
  void wake_reads(std::span<const ShardKey> shards) { reader_.polls().wake_canceled(shards); }
  // Replies with the offset range of a shard. If the request names a time or an offset, also finds
  // the first retained record at or after it.
  void offsets(const OffsetsRequest& request, Reply<OffsetsOutcome> reply);
  // Says where the records of a shard are, and whether this replica may serve them.
  [[nodiscard]] ShardStore& store() { return store_; }
  // A barrier for linearizable reads (replica_replies.h).
  void when_confirmed(MonotonicTime deadline, Reply<Done> reply) {
    server::when_confirmed(replica_, deadline, std::move(reply));
  }
  // Returns a flag that becomes false when the group is destroyed. Read it on the reactor.
  [[nodiscard]] std::shared_ptr<const bool> alive() const { return lifetime_.flag(); }
  // The feed that notifies readers of changed shards.
  [[nodiscard]] ShardChangeNotifier& changes() { return changes_; }
  // Deletes the records below `before`. Fails with kOffsetOutOfRange if `before` is above the
  // watermark, the first uncommitted offset.
  void trim(ShardKey shard, Offset before, TrimCause cause, MonotonicTime deadline,
            Reply<TrimOutcome> reply, storage::FooterSet footers = {});
  // As EraseAdmission::erase().
  void erase(const EraseRequest& request, Reply<Done> reply) {
    erase_admission_.erase(request, std::move(reply));
  }

  // Makes the shards of this group match the routing table `table`, which assigns `wanted` to it:
  // opens (creates) missing shards, updates the settings of open ones, and drops those of deleted
  // streams. Other shards are kept, because they are newer than the table. Idempotent. Replies when
  // all changes are applied, or immediately if there are none.
  void reconcile(const std::vector<ShardSettings>& wanted, const net::RoutingTable& table,
                 MonotonicTime deadline, Reply<Done> reply);
  // Like reconcile(), but drops nothing.
  void open_shards(const std::vector<ShardSettings>& wanted, MonotonicTime deadline,
                   Reply<Done> reply);

  // The coordinator of the consumer groups whose offsets and members are stored in shards of this
  // Raft group.
  [[nodiscard]] Coordinator& coordinator() { return coordinator_; }

  // Moves shards between this group and others.
  [[nodiscard]] ShardMover& mover() { return mover_; }
  // As Compactor::pause(). Refuses unless this replica leads.
  [[nodiscard]] std::expected<Done, Refusal> pause_compaction(std::uint32_t holder,
                                                              Duration duration);
  [[nodiscard]] std::uint64_t compaction_dirty_bytes() const { return compactor_.dirty_bytes(); }
  // As LogMaintenance::is_behind().
  [[nodiscard]] bool is_compression_behind() const { return maintenance_.is_behind(); }
  // As tier_usage_of().
  [[nodiscard]] std::optional<TierUsage> tier_usage(ShardKey key) const {
    return tier_usage_of(key, *state_, replica_.log(), router_);
  }
  // The recent append rate of each shard, measured while this replica led.
  [[nodiscard]] std::map<ShardKey, AppendRate> load() const {
    return load_.rates(env_.now().monotonic);
  }
  // True while the membership differs from the one in the cluster metadata.
  [[nodiscard]] bool changes_members() const { return !members_.complete(); }

  [[nodiscard]] PendingRequestCounts pending_counts() const override;
  // Compacted logs do not count.
  [[nodiscard]] std::size_t shard_count() const;
  // The applied state, for observers such as the simulator. Call on the reactor.
  [[nodiscard]] const ShardState& state() const { return *state_; }
  // True while appends are refused because the disk is full. On a follower, true while its disk has
  // no room for a batch of the maximum size, or for the snapshot that it needs.
  [[nodiscard]] bool disk_full() const;

 private:
  void on_admitting() override;
  void on_leadership_lost() override;
  void on_applied(const Entry& entry) override;
  void on_restored() override;
  [[nodiscard]] Result<std::map<ShardKey, Offset>> starts_in(const StatePairs& pairs,
                                                             bool with_compactions) const override;
  void on_cleaned() override { maintenance_.run_next(); }
  std::optional<MonotonicTime> on_timer(const Now& now) override;

  // As Appender::Deps::forward.
  void forward(AppendQueue::Append append, const net::Section& successor);
  // Fails with kUnsupported if a node does not understand the command, because its replica would
  // halt.
  [[nodiscard]] Result<LogId> propose_command(Payload command, EntryUse use,
                                              WallTime min_append_time = WallTime());
  // Proposes a command that frees space, and may therefore use the reserve of a full disk.
  [[nodiscard]] Result<LogId> propose_deletion(Payload command) {
    return propose_command(std::move(command), EntryUse::kFreesSpace);
  }
  // Replies after the entry `last` is applied, or immediately if `last` is an error or nullopt.
  void reply_after(const Result<std::optional<LogId>>& last, MonotonicTime deadline,
                   Reply<Done> reply);
  // These two propose the commands for reconcile(). They return the last proposed entry, or nullopt
  // if there is nothing to change.
  Result<std::optional<LogId>> propose_opens(const std::vector<ShardSettings>& wanted);
  Result<std::optional<LogId>> propose_drops(const net::RoutingTable& table);
  // Tells the log which entries of a shard are no longer needed.
  void forget_below_start(ShardKey shard);
  // Calls forget_below_start() for every shard in the log, including those dropped before the last
  // restart. Waits only for the entries that the log had at startup, because a busy follower
  // always has newer ones that are not applied yet.
  void forget_below_starts();

  SizeRetentionState& sizes_;
  DiskLimit& disk_limit_;
  Router& router_;
  NodeResources& resources_;
  DataGroupHooks hooks_;
  // Owned by the base class.
  ShardState* const state_;
  Admission admission_;
  ShardStore store_;
  ShardSearcher searcher_{replica_, env_, store_};
  ClosedTimeProposer closed_time_{replica_, env_};
  TailPacer pacer_{env_, [this](MonotonicTime time) { replica_.wake_by(time); }};
  ShardReader reader_;
  ShardChangeNotifier changes_{replica_, env_, closed_time_, pacer_};
  EraseAdmission erase_admission_;
  OffloadLease offload_lease_{replica_.group(), env_, resources_, state_->tier()};
  Trimmer trimmer_;
  ShardMover mover_;
  Appender appender_;
  LoadMeter load_;
  RetentionManager retention_manager_;
  Coordinator coordinator_;
  LogMaintenance maintenance_;
  Evictor evictor_;
  Compactor compactor_;
  MembershipReconciler members_;
  LeaderBalancer leader_balancer_;
  // forget_below_starts() has not run since startup, or since the last snapshot.
  bool starts_pending_ = true;
  const Index last_at_startup_ = replica_.raft_log().last().index;
  Lifetime lifetime_;
};

}  // namespace lignum::server
