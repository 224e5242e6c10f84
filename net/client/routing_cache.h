#pragma once

// The client's cache of which Raft group stores each shard, and which node leads each group.

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <unordered_map>

#include "net/proto/client.pb.h"
#include "raft/base/error.h"
#include "raft/base/types.h"

namespace lignum::net {

// Maps shard -> group -> leader address.
//
// Owned by ClientCore; used only on the client's thread. It is updated from every reply. Entries
// are only hints: nodes validate each request, so a stale entry costs one refusal (kNotLeader,
// kNotFound) and a refresh, but never causes a wrong result.
class RoutingCache {
 public:
  // Largest number of shards. When it is reached, the cache is cleared.
  static constexpr std::size_t kShardsMax = 262144;

  // Decides whether the client may use a node with this cluster ID. Accepts the first cluster seen,
  // and a cluster whose ID marks it as the successor of that one (net/wire/cluster_lineage.h), in
  // which case the cache is cleared. Returns kUnavailable for other clusters, with a message meant
  // to follow the node's address.
  [[nodiscard]] Result<void> admit_cluster(const std::string& id);

  // Updates the cache from a response. Ignores responses without routing information, and routing
  // tables older than the current one. A node without a replica of a group does not know its
  // leader, so its hint never replaces a known leader.
  void observe(const wire::Response& response);

  // Returns host:port of the leader of the shard's group, or nothing if the group or its leader is
  // unknown.
  [[nodiscard]] std::optional<std::string_view> leader_of(ShardKey shard) const;

  // Returns the leader of a group. The metadata leader serves stream creation and deletion.
  [[nodiscard]] std::optional<std::string_view> leader_of(GroupId group) const;

  // Records the group of a shard, unless one is known.
  void suggest_group(ShardKey shard, GroupId group);

  // Called when a node refuses a request for the shard. If the failure names the shard's current
  // group, the cache records that group.
  void correct_group(ShardKey shard, const wire::Failure& failure);

  // Called when a node replies that it does not lead the shard's group. `hint` is the leader that
  // it suggested. Returns false if the leader remains unknown because there is no hint or the
  // shard's group is unknown; calls then go to any node.
  bool correct_leader(ShardKey shard, std::optional<std::string> hint);
  // Like the overload above, for a request that was addressed to a group.
  bool correct_leader(GroupId group, std::optional<std::string> hint);

  // Forgets that the node at `address` leads any group, until a reply names it again.
  void forget_node(const std::string& address);

  // The version of the newest routing table seen.
  [[nodiscard]] Epoch epoch() const { return epoch_; }

 private:
  void observe_stream(const wire::StreamInfo& stream);
  void observe_table(const wire::RoutingReply& table);

  // The cluster ID. Empty until the first node has responded.
  std::string cluster_;
  Epoch epoch_;
  std::unordered_map<ShardKey, GroupId> groups_;
  std::map<GroupId, std::string> leaders_;
  std::optional<std::string> meta_leader_;
};

}  // namespace lignum::net
