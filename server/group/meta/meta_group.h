#pragma once

// The metadata group: Raft group 0, which stores the cluster metadata and serves all changes to it,
// like Kafka's controller.
//
// Streams and shards are Kafka's topics and partitions, and data groups are the Raft groups that
// store the shards. The routing table is an immutable copy of the metadata, which request handlers
// get from the node's Router. A member is a node that belongs to the cluster.

#include <cstdint>
#include <expected>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "net/routing/routing_table.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/base/env.h"
#include "server/base/pending_request_counts.h"
#include "server/base/waiters.h"
#include "server/group/group.h"
#include "server/group/membership_reconciler.h"
#include "server/group/meta/command_auditor.h"
#include "server/group/meta/producer_id_allocator.h"
#include "server/group/meta/replica_allocator.h"
#include "server/group/meta/size_retention_messenger.h"
#include "server/group/meta/stream_deleter.h"
#include "server/group/metadata_cache.h"
#include "server/group/requests.h"
#include "server/group/router.h"
#include "server/group/size_retention_state.h"
#include "server/replica/housekeeper.h"
#include "server/replica/replica.h"
#include "server/state/meta/audit_outbox.h"
#include "server/state/meta/meta_state.h"
#include "server/state/meta/move_table.h"
#include "server/state/shard/shard_state.h"
#include "storage/format/feature_level.h"
#include "storage/node/identity_file.h"

namespace lignum::server {

struct CreateStreamRequest {
  std::string name;
  net::StreamSettings settings;
  MonotonicTime deadline{};
  // True for an internal stream, which may have a reserved name.
  bool internal = false;
  // The user against whose shard quota the stream counts. An empty string if the request has no
  // user.
  std::string creator{};
  // True if a log input creates the stream, which selects other defaults.
  bool for_logs = false;
  // True if that input is a push, so that the stream diverts pushes by default.
  bool for_pushes = false;
  // True if a Kafka client creates the stream.
  bool from_kafka = false;
};

// Fails with kUnsupported if the cluster's feature level is too low for one of the settings. An
// older replica would ignore it, so every command with settings must pass this check.
[[nodiscard]] Result<void> check_setting_levels(const Router& router,
                                                const net::StreamSettings& settings);

struct CreateStreamOutcome {
  net::StreamRoute stream;
  // True if a matching stream already existed, so that nothing was created.
  bool existed = false;
};

struct DrainNodeRequest {
  NodeId node;
  // True moves all replicas off the node. False lets the node receive replicas again.
  bool draining = true;
  // If true, nothing is changed, and the reply lists the replicas that would move.
  bool dry_run = false;
  MonotonicTime deadline{};
};

struct AddNodeRequest {
  // The random ID of the new node's data directory.
  NodeIncarnation incarnation;
  // host:port, if known.
  std::string address;
  // The highest feature level that the node supports.
  FeatureLevel max_feature_level = kFirstFeatureLevel;
  MonotonicTime deadline{};
};

// The information that a new node needs to create its data directory.
struct JoinOutcome {
  storage::ClusterId cluster;
  NodeId node;
  // The initial voters of the cluster's Raft groups.
  std::vector<ReplicaId> first_members;
  FeatureLevel feature_level = kFirstFeatureLevel;
};

// The Raft group that stores the streams, the placement of their shards, blocks of producer ids,
// and the users.
//
// Owned by a HostedGroup, the node's container for one Raft group. All methods are called on one
// reactor. A change is proposed as a command and decided when the command is applied. The `reply`
// callback gets either an error or the result as of that command. After each change the router gets
// the new routing table.
//
// The metadata group starts after the data groups have settled, that is, finished starting. Without
// other members, the metadata group settles when the cluster is initialized and the data groups
// have been reconciled once.
//
// A stream is created in two steps before the reply is sent: the metadata group applies the
// command, then the data groups open (create) the shards. A crash or a full disk may prevent the
// second step, so the data groups are reconciled: each data group gets the full list of its shards,
// opens missing ones and drops those of deleted streams. Reconciliation is idempotent and skips
// halted groups, whose local replica has stopped, for example on corruption. It runs at every
// start, and every kReconcileInterval while something is known to be missing. If streams were only
// created or changed since the last round, a round covers only those.
//
// With several nodes, each node reconciles the data groups that it leads, so the metadata group
// need not know their leaders. The node uses its local metadata after a Raft ReadIndex request has
// confirmed that it is current. The reply to a create request may arrive before shards on other
// leaders are open; until then requests for them get kUnavailable.
class MetaGroup final : public Group {
 public:
  static constexpr Duration kReconcileInterval = kSecond;
  // Metadata changes within this time are reconciled together.
  static constexpr Duration kReconcileSoon = 20 * kMillisecond;
  // How often the group looks for abandoned waiters while any client waits in when_changed().
  static constexpr Duration kWaiterScanInterval = kSecond;
  // Delay before a failed begin() is repeated.
  static constexpr Duration kBeginRetry = kSecond;

  struct Deps {
    ReplicaDeps replica;
    // The last log entry that `state` has applied.
    AppliedPosition applied;
    std::unique_ptr<MetaState> state;
    storage::NodeIdentity identity;
    // The data groups in the data directory, for the first command of a cluster.
    std::vector<GroupId> data_groups;
    // The nodes that must join a cluster that this node creates (--peers), as host:port.
    std::vector<std::string> founders;
    net::StreamDefaults defaults;
    // The replicas of a node that has been unresponsive for this long are replaced.
    Duration replace_after{};
    // The public key derived from this node's token. If empty, this node records no key.
    std::string cluster_key;
    // The sizes of the shards on this node.
    SizeRetentionState& sizes;
    MetadataCache& metadata;
    // Called on the reactor when the replica was halted because its log cannot be read.
    CopyableFunction<void()> on_corruption = [] {};
    // Called on the reactor after a start, and when the routing table was replaced.
    CopyableFunction<void()> metadata_changed = [] {};
  };
  // `router` must outlive the group.
  MetaGroup(Deps deps, Env& env, Router& router);

  void stop(Task done) override;

  void receive(net::PeerMessage message) override;

  // Initializes the cluster if that was never done, then reconciles the data groups.
  void begin();
  // Starts the replica. Calls `settled` when the group has finished starting.
  void start(Task settled) override;
  // Reconciles soon, for example because this node begins to lead a data group.
  void reconcile_soon();

  // Proposes an encoded command, and replies when it is applied and the router has the resulting
  // table. Fails with the error of the state machine if that rejects the command.
  void execute(Payload command, MonotonicTime deadline, Reply<Done> reply,
               EntryUse use = EntryUse::kTakesSpace);
  // For a caller that prepares its command from state which only the leader has.
  using Group::not_admitting;

  // Creates a stream, or replies with an existing one that matches the request. Fails with
  // kInvalidArgument if the name or a setting is invalid, or with kAlreadyExists if a stream of
  // that name has other settings.
  void create_stream(const CreateStreamRequest& request, Reply<CreateStreamOutcome> reply);
  // Changes a stream's settings, and replies once its shards have them too. Fails with kNotFound if
  // there is no such stream, or with kInvalidArgument if a setting is invalid. Additional
  // shards are only planned when the reply is sent. `pending` has limits that take effect later.
  void change_stream(const std::string& name, net::StreamSettings settings, MonotonicTime deadline,
                     Reply<net::StreamRoute> reply,
                     const std::optional<net::PendingDeletion>& pending = {});
  // As MetadataCache::check_can_tier().
  [[nodiscard]] Result<void> check_can_tier() const { return metadata_.check_can_tier(defaults_); }
  // Opens the stream's missing shards and gives all its shards its settings.
  void settle_shards(const net::StreamRoute& stream, MonotonicTime deadline, Reply<Done> reply);
  // Returns the object that deletes streams and undoes deletions.
  [[nodiscard]] StreamDeleter& deleter() { return deleter_; }
  // Adds a node without data to the cluster. A repeated request with the same `incarnation` gets
  // the same node id. If a member with the same address does not respond, the new node replaces it.
  // Groups use the node once its address is known. Fails with kUnsupported if the node does not
  // support the cluster's feature level.
  void add_node(const AddNodeRequest& request, Reply<JoinOutcome> reply);
  // Removes a node that does not respond. Its replicas stay in their Raft groups until they are
  // replaced. Fails with kConflict if the node responds.
  void remove_node(NodeId node, MonotonicTime deadline, Reply<Done> reply);
  // Moves the replicas of a node to other nodes. Replies with the moves. Fails with
  // kInvalidArgument unless at least three other nodes remain, or exactly one, in which case the
  // cluster shrinks to that node.
  void drain_node(const DrainNodeRequest& request, Reply<std::vector<ReplicaMove>> reply);
  // Reports that a group led by this node is waiting for an unresponsive learner on `node`. The
  // report is forwarded to the metadata leader, which places the replica elsewhere.
  void note_stalled(GroupId group, NodeId node);
  // Lets a cluster that was created with --peers serve clients. The caller has checked that all of
  // them have joined, and repeats the call until it has taken effect. Does nothing on a follower.
  void complete_bootstrap();
  // Raises the cluster's feature level, unless it is as high already. Fails with kConflict if a
  // member does not support `level`, and with kUnavailable if one does not respond.
  void finalize(FeatureLevel level, MonotonicTime deadline, Reply<Done> reply);
  // Handles a hello, the handshake message in which a connecting node describes itself. If the node
  // is a member and the cluster metadata differs from `hello_route`, the leader updates the
  // metadata, and retries until that succeeds.
  void note_node(const net::NodeRoute& hello_route);
  // Executes an encoded command that changes users (server/state/meta/user_table.h), and replies
  // with the resulting users. The errors are those of UserTable::apply().
  void change_users(Payload command, MonotonicTime deadline, Reply<MetadataCache::UsersPtr> reply);
  // Executes an encoded command that changes the moves of shards between data groups
  // (server/state/meta/move_table.h). The errors are those of MoveTable::apply().
  void change_moves(Payload command, MonotonicTime deadline, Reply<Done> reply);
  // Executes an encoded command that changes alert rules or receivers
  // (server/state/meta/rule_table.h). The errors are those of RuleTable::apply().
  // `author` is the user who requests it; empty for the token, or if there are no users.
  void change_rules(Payload command, const std::string& author, MonotonicTime deadline,
                    Reply<Done> reply);
  // The moves of shards between data groups.
  [[nodiscard]] const MoveTable& moves() const { return state_->moves(); }
  // Calls `change`. The first command that it proposes before it returns carries the event of
  // `audit`, so that both commit together. `audit` may be null.
  void with_audit(std::shared_ptr<AuditTicket> audit, Task change) {
    auditor_.offer(std::move(audit), std::move(change));
  }
  [[nodiscard]] const AuditOutbox& audit() const { return state_->audit(); }
  // Returns the object that decides which nodes hold each group's replicas. The load balancer
  // supplies that object with the disk usage of the nodes.
  [[nodiscard]] ReplicaAllocator& allocator() { return allocator_; }
  // Records that the user's login key `number` was used in this hour, unless that is already
  // recorded. Followers forward this to the leader.
  void note_key_use(const std::string& user, std::uint32_t number);
  // Replies with an id that no producer ever had, even if the data directory was restored from an
  // older copy.
  void new_producer(MonotonicTime deadline, Reply<ProducerId> reply);

  // Calls `use` when the local metadata and the router's table contain everything that was
  // committed on any node before the call. If that cannot be confirmed, calls `use` with the error.
  // A follower gives up with kTimeout after at most 3 s.
  void when_current(MonotonicTime deadline, ReadWaiters::Callback use);
  // Like when_current(), and on success first notes in the MetadataCache that the users were
  // current at `requested`, which must not be later than this call.
  void confirm_users(MonotonicTime requested, MonotonicTime deadline, ReadWaiters::Callback use);
  // Obtains such a confirmation ahead of time, so that requests need not wait for one. Calls
  // `confirmed` only on success.
  void refresh_users(Task confirmed = [] {});

  // Calls `waiter.callback` as soon as the epoch (version) of the routing table exceeds
  // `waiter.above`.
  void when_changed(EpochWaiters::Waiter waiter);

  // Counts the requests that are waiting in this group.
  [[nodiscard]] PendingRequestCounts pending_counts() const override;

 private:
  // Deadline for the node's own requests, for which no client waits.
  static constexpr Duration kOwnDeadline = 10 * kSecond;

  void on_admitting() override;
  void on_leadership_lost() override;
  void on_applied(const Entry& entry) override;
  void on_restored() override;
  std::optional<MonotonicTime> on_timer(const Now& now) override;
  [[nodiscard]] std::optional<MonotonicTime> reconcile_if_due(const Now& now);
  // Leader only. Moves replicas that should be on other nodes.
  [[nodiscard]] std::optional<MonotonicTime> place_if_due(const Now& now);

  // Handles the last hellos again, and forgets those of nodes that are not members.
  void note_nodes_again();
  // True if this node runs with a token that the metadata group has not recorded: the first one, or
  // a new one.
  [[nodiscard]] bool token_unrecorded() const;
  void record_token(const Now& now);
  // Proposes a command and replies when it is applied.
  void propose(Payload command, MonotonicTime deadline, Reply<Done> reply,
               EntryUse use = EntryUse::kTakesSpace);
  // Gives the current metadata to the cache, and the routing table to the router.
  void publish();
  // True if this leader has heard from the node within the last election timeout.
  [[nodiscard]] bool is_responsive(const ReplicaId& node) const;
  // Explains why a responsive node cannot be removed, and what to do first.
  [[nodiscard]] std::string removal_advice(const net::NodeRoute& node) const;
  // Logs once why this node cannot serve: the metadata group has no leader, or the node was
  // removed.
  void report_unavailable(const Now& now);
  // Sends every data group the list of its shards. Calls `done` when all have replied. Groups that
  // another node leads are reconciled there.
  void reconcile(MonotonicTime deadline, Reply<Done> done);
  // Like reconcile(), once the local metadata is confirmed to be current.
  void reconcile_now(MonotonicTime deadline, Reply<Done> done);
  // Connects the StreamDeleter to this group.
  [[nodiscard]] StreamDeleter::Deps deleter_deps();
  // Schedules a round over all streams, or over those that have changed since the last round.
  void reconcile_at(MonotonicTime monotonic);
  void reconcile_changes_at(MonotonicTime monotonic);
  // request_groups() sends a request to several groups and replies once, with a refusal if any
  // group refused.
  using GroupRequest =
      CopyableFunction<void(DataGroup&, const std::vector<ShardSettings>&, Reply<Done>)>;
  void request_groups(const std::map<GroupId, std::vector<ShardSettings>>& shards,
                      const GroupRequest& ask, Reply<Done> done);
  void created(const CreateStreamRequest& request, bool existed, Reply<CreateStreamOutcome> reply);
  // Returns a random number that chooses among reserved ids. Two runs that start from copies of one
  // data directory get different numbers, because the clocks have moved on, if only by
  // microseconds.
  [[nodiscard]] std::uint64_t pick_id() const;

  Router& router_;
  MetadataCache& metadata_;
  // Owned by the base class.
  MetaState* const state_;
  MembershipReconciler members_;
  ReplicaAllocator allocator_;
  SizeRetentionMessenger sizes_;
  CommandAuditor auditor_;
  ProducerIdAllocator producer_ids_;
  StreamDeleter deleter_{deleter_deps()};
  MonotonicTime next_placement_;
  bool placing_ = false;
  // Since when this replica knows no leader, and what was logged.
  std::optional<MonotonicTime> leaderless_since_;
  bool reported_leaderless_ = false;
  bool reported_removed_ = false;
  EpochWaiters epoch_waiters_;
  storage::NodeIdentity identity_;
  std::vector<GroupId> data_groups_;
  const std::vector<std::string> founders_;
  net::StreamDefaults defaults_;
  const std::string cluster_key_;
  bool setting_token_ = false;
  // The last hello of each node. A new metadata leader records them in the cluster metadata.
  std::map<NodeId, net::NodeRoute> last_hellos_;
  // The cluster metadata could not be updated after a hello.
  bool hello_unrecorded_ = false;
  const CopyableFunction<void()> metadata_changed_;
  // Data groups may differ from the cluster metadata.
  bool dirty_ = true;
  // The routing table of the last round. If null, the next round covers all streams.
  Router::TablePtr reconciled_;
  bool reconciling_ = false;
  MonotonicTime next_reconcile_;
  // Leader only: when begin() is retried.
  std::optional<MonotonicTime> begin_at_;
  bool begin_failed_ = false;
  Lifetime lifetime_;
};

}  // namespace lignum::server
