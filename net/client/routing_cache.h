#pragma once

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

// What the client knows about the location of shards: shard -> group -> address of the leader.
//
// Owned by ClientCore; used only on the client's thread. It learns from every reply. Its content is
// only a hint: nodes check what they serve, so a wrong entry costs one refusal (kNotLeader,
// kNotFound) and a refresh, but never a wrong result.
class RoutingCache {
 public:
  // Largest number of shards. When it is reached, the cache is cleared.
  static constexpr std::size_t kShardsMax = 262144;

  // Decides whether the client may use a node of the cluster with this id. The first cluster is
  // accepted, and one that has taken its place (net/wire/cluster_lineage.h): then all that was
  // known of the old one is forgotten. kUnavailable for others, with a text that follows the node's
  // address.
  [[nodiscard]] Result<void> admit_cluster(const std::string& id);

  // Takes routing information from a response. Ignores other responses, and routing tables older
  // than the current one. A node that has no replica of a group does not know its leader: what it
  // names does not replace a leader that is known.
  void observe(const wire::Response& response);

  // Returns host:port of the leader of the shard's group, or nothing if the group or its leader is
  // unknown.
  [[nodiscard]] std::optional<std::string_view> leader_of(ShardKey shard) const;

  // The same for a group. Group 0 creates and deletes streams.
  [[nodiscard]] std::optional<std::string_view> leader_of(GroupId group) const;

  // Called with the refusal of a request for the shard, which may name its group.
  void correct_group(ShardKey shard, const wire::Failure& failure);

  // Called when a node replied that it is not the leader of the shard's group. `hint` is the leader
  // that it named. False if the leader is unknown after this, because there is no hint or the
  // shard's group is not known. Then calls go to any node.
  bool correct_leader(ShardKey shard, std::optional<std::string> hint);
  // The same for a group.
  bool correct_leader(GroupId group, std::optional<std::string> hint);

  [[nodiscard]] Epoch epoch() const { return epoch_; }

 private:
  void observe_stream(const wire::StreamInfo& stream);
  void observe_table(const wire::RoutingReply& table);

  // Empty before the first node has answered.
  std::string cluster_;
  Epoch epoch_;
  std::unordered_map<ShardKey, GroupId> groups_;
  std::map<GroupId, std::string> leaders_;
  std::optional<std::string> meta_leader_;
};

}  // namespace lignum::net
