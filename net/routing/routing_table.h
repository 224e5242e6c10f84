#pragma once

// The immutable table that says where to send a request. It lists all streams by name and id, the
// Raft group that stores each shard, the replicas of each group, and the nodes.
//
// The state machine of the metadata group creates a new table whenever that metadata changes. All
// threads share it as shared_ptr<const RoutingTable>. epoch(), the version of the table, rises with
// every change.
//
// The streams are spread over kParts small maps (parts), once by id and once by name. A new table
// shares unchanged parts with the old one and copies only those that a change affects. So the cost
// of creating a stream hardly grows with the number of streams.

#include <array>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/routing/shard_moves.h"
#include "net/routing/stream_route.h"  // IWYU pragma: export
#include "raft/base/function.h"
#include "raft/base/types.h"
#include "storage/format/feature_level.h"

namespace lignum::net {

// One node of the cluster.
struct NodeRoute {
  // The node's ID and its incarnation, which identifies its data directory.
  ReplicaId replica;
  // host:port; empty until the node has announced it.
  std::string address;
  // These two identify the latest known run of the node's process. `start` counts how often a
  // process has started on the node's data directory. `boot_id` is random, and distinguishes starts
  // whose numbers repeat because the directory was restored from a copy.
  std::uint64_t start = 0;
  std::uint64_t boot_id = 0;
  // The highest feature level that this run supports.
  FeatureLevel max_feature_level = kFirstFeatureLevel;
  // Nodes in one zone may fail together. A node with an empty name here is its own zone.
  std::string zone{};
  // True if the node is being emptied: its replicas are moved to other nodes.
  bool draining = false;
  // True if an operator has asked that the node lead no group. It keeps its replicas and votes.
  bool cordoned = false;
  friend bool operator==(const NodeRoute&, const NodeRoute&) = default;
};

// The desired replica placement of a group.
struct GroupRoute {
  // The preferred leader first.
  std::vector<ReplicaId> replicas;
  // The initial voters of the group. If the list is empty, they are the initial members of the
  // cluster.
  std::vector<ReplicaId> first_members;
  friend bool operator==(const GroupRoute&, const GroupRoute&) = default;
};
using GroupRoutes = std::map<GroupId, GroupRoute>;

class RoutingTable {
 public:
  static constexpr std::size_t kParts = 256;

  RoutingTable() = default;
  // `groups` lists the groups that store shards, in ascending order.
  RoutingTable(Epoch epoch, std::vector<GroupId> groups,
               const std::map<StreamId, StreamRoute>& streams);
  // Returns a copy of this table with the new `epoch` and some streams updated. The streams in
  // `changed` are taken from `streams`, and removed if they are not there.
  [[nodiscard]] RoutingTable changed(Epoch epoch, std::span<const StreamId> changed,
                                     const std::map<StreamId, StreamRoute>& streams) const;

  // Sets the id that the next stream will get; all existing and deleted streams have lower ids.
  // Call this before the table is shared.
  void set_next_stream(StreamId next) { next_stream_ = next; }
  [[nodiscard]] StreamId next_stream() const { return next_stream_; }
  // These setters must also be called before the table is shared.
  void set_founders(std::vector<std::string> founders) { founders_ = std::move(founders); }
  void set_feature_level(FeatureLevel level) { feature_level_ = level; }
  void set_next_node(NodeId next) { next_node_ = next; }
  void set_nodes(std::vector<NodeRoute> nodes) {
    nodes_ = std::make_shared<const std::vector<NodeRoute>>(std::move(nodes));
  }
  void set_group_routes(GroupRoutes routes) {
    group_routes_ = std::make_shared<const GroupRoutes>(std::move(routes));
  }
  // True if `id` was not yet assigned when this table was made, so that the table cannot tell
  // whether the stream exists.
  [[nodiscard]] bool too_old_for(StreamId id) const { return id >= next_stream_; }
  // A deleted stream no longer exists for clients. But it can return until it is purged, and only
  // then may its shards be dropped.
  [[nodiscard]] bool is_deleted(StreamId id) const {
    return !too_old_for(id) && find_live(id) == nullptr;
  }
  [[nodiscard]] bool is_purged(StreamId id) const {
    return !too_old_for(id) && find(id) == nullptr;
  }
  // The sum of the IDs of the streams that are deleted but not purged, modulo 2^64.
  [[nodiscard]] std::uint64_t deleted_id_sum() const { return deleted_id_sum_; }

  [[nodiscard]] Epoch epoch() const { return epoch_; }
  // The level that the cluster has agreed on. A node may use it only once it has stored it; see
  // server::MetadataCache::feature_level().
  [[nodiscard]] FeatureLevel feature_level() const { return feature_level_; }
  // Members of the cluster in ascending order; empty before the cluster is initialized.
  [[nodiscard]] std::span<const NodeRoute> nodes() const {
    return nodes_ ? std::span(*nodes_) : std::span<const NodeRoute>();
  }
  // True if `node` was a member, and has been removed or replaced. This is final, because IDs are
  // not reused. False for a node that has joined after this table was made.
  [[nodiscard]] bool is_former_member(NodeId node) const;
  // True if the cluster was created with --peers and serves no clients yet, because not all of the
  // founders(), the host:port addresses in that list, have joined.
  [[nodiscard]] bool is_forming() const { return !founders_.empty(); }
  [[nodiscard]] const std::vector<std::string>& founders() const { return founders_; }
  // Covers all groups, including the metadata group; empty before the cluster is initialized.
  [[nodiscard]] const GroupRoutes& group_routes() const;
  // The groups that store shards (all but the metadata group), in ascending order.
  [[nodiscard]] const std::vector<GroupId>& groups() const { return groups_; }
  // All streams, including deleted ones, in ascending order of id. Valid as long as the table.
  [[nodiscard]] std::vector<const StreamRoute*> streams() const;
  [[nodiscard]] std::size_t stream_count() const;
  [[nodiscard]] bool has_streams() const { return stream_count() > 0; }
  // Returns the streams that were created, changed or deleted since `older`, in ascending order. If
  // this table was derived from `older` by changed(), the cost depends on their number; otherwise
  // all streams count as changed.
  [[nodiscard]] std::vector<StreamId> changed_since(const RoutingTable& older) const;
  // Calls `visit` for the streams whose names are greater than `after`, in the byte order of the
  // names, until `visit` returns false. The cost depends on the number of visited streams, not on
  // the size of the table. The empty name is less than all others. Omits deleted streams.
  void visit_after(std::string_view after,
                   const CopyableFunction<bool(const StreamRoute&)>& visit) const;
  // These return null if there is no such stream. Valid as long as the table. A deleted stream is
  // found by its ID, because its records still need care, but not by its name.
  [[nodiscard]] const StreamRoute* find(std::string_view name) const;
  [[nodiscard]] const StreamRoute* find(StreamId id) const;
  // The opposites: the first also finds a deleted stream by its deleted_name(), and the second,
  // which is for the requests of clients, finds none.
  [[nodiscard]] const StreamRoute* find_even_deleted(std::string_view name) const;
  [[nodiscard]] const StreamRoute* find_live(StreamId id) const;
  // Returns the stream of `shard`, or null if the stream or the shard does not exist.
  [[nodiscard]] const StreamRoute* find(ShardKey shard) const;
  // Returns the group that takes the shard's appends, or nullopt if there is no such shard.
  [[nodiscard]] std::optional<GroupId> group_of(ShardKey shard) const;

 private:
  Epoch epoch_;
  FeatureLevel feature_level_ = kFirstFeatureLevel;
  // The default makes too_old_for() false for every id.
  StreamId next_stream_{UINT64_MAX};
  // The lowest node ID that has not been assigned.
  NodeId next_node_{0};
  std::uint64_t deleted_id_sum_ = 0;
  std::vector<GroupId> groups_;
  std::vector<std::string> founders_;
  std::shared_ptr<const std::vector<NodeRoute>> nodes_;
  std::shared_ptr<const GroupRoutes> group_routes_;
  using Route = std::shared_ptr<const StreamRoute>;
  using ById = std::map<StreamId, Route>;
  // The keys point to the names in the routes.
  using ByName = std::map<std::string_view, Route>;

  void put(const StreamRoute& stream);
  void remove(StreamId id);
  void forget_name(const StreamRoute& stream);

  // Null: the part is empty.
  std::array<std::shared_ptr<const ById>, kParts> by_id_;
  std::array<std::shared_ptr<const ByName>, kParts> by_name_;
};

}  // namespace lignum::net
