#pragma once

// The state machine of the metadata group. It holds the cluster's identity and nodes, the streams
// and the placement of their shards, the next producer id, and the users.
//
// The token is the cluster's shared secret; only the public key derived from it (`cluster_key`) is
// stored here. The epoch is the version number of the metadata.
//
// Owned by a MetaGroup; called on its reactor. All its decisions (stream ids, placements, the
// epoch) are a function of the log, so all replicas agree. A rejected command is not an error of
// apply(); last_outcome() returns its result. After the metadata changes, table() returns a new,
// immutable routing table with a higher epoch.
//
// The state is saved as these key-value pairs, with protobuf values:
//
//     "c"                                ClusterRecord
//     "d" + kind (a digit) + ID          Document
//     "g" + group id (big-endian u32)    GroupRecord
//     "l" + rule name                    AlertRule
//     "m"                                BalanceRecord
//     "o"                                AuditOutboxRecord
//     "o" + number (big-endian u64)      AuditEvent
//     "r" + receiver name                AlertReceiver
//     "sp" + provider name               ProviderRecord
//     "sr" + role name                   UserRecord
//     "t" + stream id (big-endian u64)   StreamRecord
//     "u" + user name                    UserRecord

#include <array>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "net/routing/hash_ring.h"
#include "net/routing/routing_table.h"
#include "net/routing/shard_moves.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/access/access_table.h"
#include "server/base/state_machine.h"
#include "server/state/meta/audit_outbox.h"
#include "server/state/meta/cluster_map.h"
#include "server/state/meta/document_table.h"
#include "server/state/meta/move_table.h"
#include "server/state/meta/placement.h"
#include "server/state/meta/rule_table.h"
#include "server/state/meta/user_table.h"
#include "server/state/shard/shard_layout.h"
#include "storage/format/feature_level.h"
#include "storage/node/state_store.h"

namespace lignum::schema {
class ChangeStream;
class CreateStream;
class DeleteStream;
class EndPending;
class InitCluster;
class SetToken;
class AddNode;
class AddGroups;
class MetaCommand;
class SetReplicas;
class UndoStream;
}  // namespace lignum::schema

namespace lignum::server {

struct AnnouncedShards;

using ClusterId = std::array<std::byte, 16>;

// The number of ids reserved for each producer, which gets one of them at random. If a data
// directory is rolled back and the same range is reserved again, an id is thus very unlikely to
// repeat.
inline constexpr std::int64_t kIdsPerProducer = std::int64_t{1} << 28;

// The command that creates the cluster.
struct InitClusterCommand {
  ClusterId cluster{};
  // The node that creates the cluster.
  ReplicaId node;
  std::vector<GroupId> data_groups;  // ascending, not empty
  // Additional initial members.
  std::vector<ReplicaId> others;
  // host:port of the nodes that must join before streams or users can be created.
  std::vector<std::string> founders{};
  FeatureLevel feature_level = kFirstFeatureLevel;
};

// Each encode function returns a command as the payload of a log entry, for the caller to propose.
// The caller must check names and counts (stream_validation.h); apply() checks them again.
[[nodiscard]] Payload encode_init_cluster(const InitClusterCommand& command);
// Absent settings take the built-in defaults. `pick` is a random number: each new stream uses up a
// range of kIdsPerStream ids, and `pick` selects its id in that range, for the reason given at
// kIdsPerProducer. The stream counts against the shard quota of the user `creator`, if there is
// one.
[[nodiscard]] Payload encode_create_stream(const std::string& name,
                                           const net::StreamSettings& settings,
                                           const std::string& creator = {}, std::uint64_t pick = 0,
                                           bool from_kafka = false,
                                           PlacementRule rule = PlacementRule::kHashed);
// `pending` has the limits that take effect later.
[[nodiscard]] Payload encode_change_stream(const std::string& name,
                                           const net::StreamSettings& settings,
                                           PlacementRule rule = PlacementRule::kHashed,
                                           const std::optional<net::PendingDeletion>& pending = {});
// Unless `id` is 0, the command deletes the stream only if it has that ID. Without `pending`, it
// also purges the stream.
[[nodiscard]] Payload encode_delete_stream(std::string_view name, StreamId id = StreamId(),
                                           const std::optional<net::PendingDeletion>& pending = {});
// See the messages UndoStream and EndPending in net/proto/commands.proto.
[[nodiscard]] Payload encode_undo_stream(std::string_view name,
                                         const std::optional<net::PendingDeletion>& replace = {});
[[nodiscard]] Payload encode_end_pending(StreamId id, WallTime due);
// Reserves producer ids for `count` producers; see ProducersAllocated.
[[nodiscard]] Payload encode_allocate_producers(std::uint32_t count);
// Adds the node whose data directory is identified by `incarnation`, and assigns it a NodeId.
// `replaces` names a node with a lost disk whose place the new node takes. The command fails
// with kUnsupported if `max_feature_level` is below the cluster's level.
[[nodiscard]] Payload encode_add_node(NodeIncarnation incarnation, std::optional<NodeId> replaces,
                                      FeatureLevel max_feature_level = kFirstFeatureLevel);
[[nodiscard]] Payload encode_remove_node(NodeId node);
// Records the addresses at which a node is reached.
[[nodiscard]] Payload encode_set_address(const net::NodeRoute& node);
// Adds up to kPlacementsPerCommandMax groups and their nodes to a SetReplicas or AddGroups command.
void encode_placements(std::span<const GroupReplicas> groups, auto& command) {
  for (const GroupReplicas& group : groups) {
    auto& record = *command.add_groups();
    record.set_group(group.group.value());
    for (const NodeId node : group.nodes) record.add_nodes(node.value());
  }
}
inline constexpr std::size_t kPlacementsPerCommandMax = 1000;
// Makes the token with this public key the current one, and retires the previous token. A retired
// token cannot become current again.
[[nodiscard]] Payload encode_set_token(std::string_view cluster_key);
// Raises the cluster's feature level, unless it is as high already. The command fails with
// kConflict unless the last recorded hello of every member supports the level.
[[nodiscard]] Payload encode_raise_feature_level(FeatureLevel level);

// Serializes a command as the payload of a log entry.
[[nodiscard]] Payload payload_of(const schema::MetaCommand& command);

// The results of the commands; see MetaState::last_outcome().
struct ClusterInitialized {};
struct StreamCreated {
  StreamId id;
  // The stream existed already, with the same settings.
  bool existed = false;
};
struct StreamChanged {
  StreamId id;
};
struct StreamDeleted {
  StreamId id;
  // Unset if the stream was purged.
  std::optional<net::PendingDeletion> pending{};
  // The older deleted streams of its creator that were purged to make room.
  std::vector<std::string> purged{};
};
struct StreamUndone {
  StreamId id;
  // False if only pending limits were canceled.
  bool was_deleted = false;
  // The stream that had to give up the name; 0 if there was none.
  StreamId replaced{};
  // As in StreamDeleted.
  std::vector<std::string> purged{};
};
struct ProducersAllocated {
  // Ids [first, first + count * kIdsPerProducer) are for `count` producers.
  ProducerId first;
  std::uint32_t count = 0;
};
struct NodeAdded {
  NodeId id;
};
// A node, the placement of replicas or shards, an alert rule or a document was changed.
struct MapChanged {};
struct TokenSet {};
struct AuditChanged {};
struct UsersChanged {};
using MetaOutcome = std::variant<ClusterInitialized, StreamCreated, StreamChanged, StreamDeleted,
                                 StreamUndone, AuditChanged, ProducersAllocated, NodeAdded,
                                 MapChanged, TokenSet, UsersChanged, Error>;

class MetaState final : public StateMachine {
 public:
  MetaState();

  // The StateMachine interface. apply() applies one committed entry. take_changes() returns the
  // key-value pairs changed since its last call, and for_each() visits all pairs. reset() empties
  // the state, and restore() loads one saved pair.
  Result<void> apply(const Entry& entry) override;
  [[nodiscard]] std::vector<storage::StateWrite> take_changes() override;
  void for_each(const CopyableFunction<void(std::string_view key, std::string_view value)>& visit)
      const override;
  Result<void> restore(std::string_view key, std::string_view value) override;
  void reset() override;
  // Converts metadata restored from a backup into that of a new cluster whose only member is
  // `node`. Ids that the old cluster has allocated since the backup are never reused.
  void rebuild_for_restore(const ClusterId& cluster, const net::NodeRoute& node);
  // Sets the sections of an existing shard when a backup is restored. The sections must be
  // consecutive.
  void set_sections(ShardKey shard, std::vector<net::Section> sections);
  // Lists the shards that shard 0 of the stream has announced, if they are not listed yet. Fails
  // with kNotFound if the stream was deleted.
  [[nodiscard]] Result<void> note_growth(StreamId id, const AnnouncedShards& announced);

  // Returns the result of the newest command. Precondition: a command was applied.
  [[nodiscard]] const MetaOutcome& last_outcome() const;

  // Returns the cluster's id, or nullopt until InitClusterCommand has been applied.
  [[nodiscard]] const std::optional<ClusterId>& cluster() const { return cluster_; }
  [[nodiscard]] const std::vector<GroupId>& data_groups() const { return data_groups_; }
  // Returns the nodes of the cluster, and the placement of each group's replicas on them.
  [[nodiscard]] const ClusterMap& map() const { return map_; }
  // Returns whether the token from which this public key is derived is current, retired or unknown.
  [[nodiscard]] TokenState token_state(std::string_view cluster_key) const;
  [[nodiscard]] const UserTable& users() const { return users_; }
  // Returns the state of shard moves between data groups.
  [[nodiscard]] const MoveTable& moves() const { return moves_; }
  // Returns the audit events that wait to be copied to the audit stream.
  [[nodiscard]] const AuditOutbox& audit() const { return audit_; }
  [[nodiscard]] const RuleTable& rules() const { return rules_; }
  [[nodiscard]] const DocumentTable& documents() const { return documents_; }
  // The limits.disk that the nodes have had so far (ClusterLoad::disk_limit_to_accept()); 0 if it
  // is not known yet. Nothing is evicted for a node with a far lower one
  // (server/group/disk_limit.h).
  [[nodiscard]] std::uint64_t accepted_disk_limit() const { return accepted_disk_limit_; }
  // Returns the streams with a pending deletion.
  [[nodiscard]] const std::set<StreamId>& pending_streams() const { return pending_streams_; }
  // All stream ids assigned so far are below this.
  [[nodiscard]] StreamId next_stream() const { return next_stream_; }
  // Returns the current routing table, an immutable copy of the nodes, streams and placements.
  // Never null.
  [[nodiscard]] std::shared_ptr<const net::RoutingTable> table() const;
  // All producer ids allocated so far are below this.
  [[nodiscard]] ProducerId next_producer() const { return next_producer_; }

 private:
  // Executes a command that has an audit event, and adds the event if anything has changed.
  [[nodiscard]] MetaOutcome execute_audited(const schema::MetaCommand& command, WallTime now);
  [[nodiscard]] MetaOutcome execute(const schema::MetaCommand& command, WallTime now);
  [[nodiscard]] MetaOutcome init_cluster(const schema::InitCluster& command);
  [[nodiscard]] MetaOutcome create_stream(const schema::CreateStream& command, WallTime now);
  // Returns the --max-shards of the user `creator`, if that applies.
  [[nodiscard]] std::optional<std::uint32_t> shard_quota(const std::string& creator) const;
  // Fails with kInvalidArgument if `shards` additional shards would exceed the --max-shards of the
  // user `creator`.
  [[nodiscard]] Result<void> check_shard_quota(const std::string& creator,
                                               std::uint32_t shards) const;
  [[nodiscard]] MetaOutcome change_stream(const schema::ChangeStream& command);
  [[nodiscard]] Result<net::StreamRoute> with_shards(net::StreamRoute stream, std::uint32_t shards,
                                                     PlacementRule rule) const;
  void replace_stream(net::StreamRoute stream);
  // These are in stream_deletion.cc.
  [[nodiscard]] MetaOutcome delete_stream(const schema::DeleteStream& command);
  [[nodiscard]] MetaOutcome undo_stream(const schema::UndoStream& command);
  [[nodiscard]] MetaOutcome end_pending(const schema::EndPending& command);
  [[nodiscard]] Result<StreamId> find_undoable(std::string_view name) const;
  // Count a stream toward its creator's quotas, or no longer. It must not change in between.
  void add_to_quota(const net::StreamRoute& stream);
  void remove_from_quota(const net::StreamRoute& stream);
  void release_name(const net::StreamRoute& stream);
  void hide(StreamId id, const net::PendingDeletion& pending);
  void purge(StreamId id);
  [[nodiscard]] std::vector<std::string> purge_beyond_quota(StreamId newest);
  [[nodiscard]] Result<void> change_moves(const schema::MetaCommand& command, WallTime now);
  [[nodiscard]] Result<void> change_users(const schema::MetaCommand& command, WallTime now);
  [[nodiscard]] Result<void> change_rules(const schema::RuleCommand& command, WallTime now);
  [[nodiscard]] Result<void> change_document(const schema::DocumentCommand& command, WallTime now);
  [[nodiscard]] bool exists(const MarkedObject& object) const;
  [[nodiscard]] MetaOutcome allocate_producers(std::uint32_t count);
  [[nodiscard]] MetaOutcome add_node(const schema::AddNode& command);
  [[nodiscard]] MetaOutcome set_replicas(const schema::SetReplicas& command);
  [[nodiscard]] MetaOutcome add_groups(const schema::AddGroups& command);
  [[nodiscard]] MetaOutcome complete_bootstrap();
  [[nodiscard]] MetaOutcome accept_disk_limit(std::uint64_t bytes);
  [[nodiscard]] MetaOutcome set_token(const schema::SetToken& command);
  [[nodiscard]] Result<void> raise_feature_level(FeatureLevel level);
  // Stores the recovery number of a membership entry, which increases with each forced recovery
  // from a lost quorum.
  Result<void> note_recovery(const Entry& entry);
  // Also finds a deleted stream, by its net::deleted_name().
  [[nodiscard]] const net::StreamRoute* find(std::string_view name) const;
  // Call this after the change.
  void metadata_changed(StreamId stream);
  // Finishes a change to map_, if it succeeded.
  [[nodiscard]] MetaOutcome map_changed(const Result<void>& outcome);
  Result<void> restore_cluster(std::string_view value);
  Result<void> restore_group(GroupId group, std::string_view value);
  Result<void> restore_stream(StreamId id, std::string_view value);
  [[nodiscard]] std::string cluster_record() const;

  std::optional<ClusterId> cluster_;
  std::uint32_t ring_version_ = net::kRingVersion;
  FeatureLevel feature_level_ = kFirstFeatureLevel;
  std::uint64_t accepted_disk_limit_ = 0;
  // The public keys of the tokens, oldest first. The last one belongs to the current token.
  std::vector<std::string> cluster_keys_;
  // The nodes that a new cluster is waiting for. Empty once all have joined.
  std::vector<std::string> founders_;
  ClusterMap map_;
  std::vector<GroupId> data_groups_;
  Epoch epoch_;
  StreamId next_stream_{kIdsPerStream};
  ProducerId next_producer_{1};
  // The newest recovery number in the log (raft/quorum_loss_recovery.h).
  std::uint64_t recovery_ = 0;
  AuditOutbox audit_;
  std::map<StreamId, net::StreamRoute> streams_;
  std::map<std::string, StreamId, std::less<>> by_name_;
  std::set<StreamId> pending_streams_;
  // The number of shards of the streams that are not deleted, by creator. Has no zero entries.
  std::map<std::string, std::uint64_t> shards_by_creator_;
  // The same for the deleted streams, with their order by the time of their purge.
  struct DeletedStreams {
    std::uint64_t shards = 0;
    std::set<std::pair<WallTime, StreamId>> by_due{};
  };
  std::map<std::string, DeletedStreams> deleted_by_creator_;
  UserTable users_;
  MoveTable moves_;
  RuleTable rules_;
  DocumentTable documents_;

  std::optional<MetaOutcome> last_outcome_;
  // Built on demand after a change: from the previous table and the streams that changed since.
  mutable std::shared_ptr<const net::RoutingTable> table_;
  mutable std::set<StreamId> stale_streams_;
  bool cluster_changed_ = false;
  std::set<StreamId> changed_streams_;
};

}  // namespace lignum::server
