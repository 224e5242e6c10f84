#include "jepsen/live/admin_operations.h"

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "jepsen/live/fault.h"
#include "jepsen/live/live_cluster.h"
#include "jepsen/live/recorder.h"
#include "net/client/client.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/types.h"

namespace lignum::jepsen::live {

namespace {

using std::chrono::milliseconds;

constexpr const char* kStream = "changed";
constexpr milliseconds kOperatorTimeout{5000};
constexpr int kRecords = 100;

std::unique_ptr<Client> connect(const LiveCluster& live_cluster) {
  auto client = Client::connect({.endpoints = live_cluster.endpoints(),
                                 .token = live_cluster.token(),
                                 .insecure = true,
                                 .name = "operator",
                                 .request_timeout = kOperatorTimeout,
                                 .append_deadline = kOperatorTimeout,
                                 .connect_later = true});
  CHECK(client.has_value());
  return std::move(*client);
}

// The id of the member at the node's address.
std::optional<NodeId> member_of(Client& client, const LiveCluster& live_cluster,
                                std::uint32_t node) {
  const auto members = client.members();
  if (!members) return std::nullopt;
  const std::string address = live_cluster.endpoints().at(node - 1);
  const auto found = std::ranges::find(*members, address, &ClusterMember::address);
  return found == members->end() ? std::nullopt : std::optional(found->node);
}

// Only for an audited shard; the recorder does not track the others.
void trim_older_half(Client& client, Recorder& recorder, const StreamDescription& stream,
                     ShardNumber number) {
  const ShardKey shard{.stream = stream.id, .shard = number};
  const Offset start = recorder.start_of(shard);
  const Offset middle = start + (recorder.end_of(shard) - start) / 2;
  if (middle == start) return;
  recorder.allow_trim(shard, middle);
  static_cast<void>(client.trim(stream.name, number, middle));
}

}  // namespace

Nodes change_streams(FaultContext& fault_context, const Nodes& nodes) {
  const auto client = connect(fault_context.live_cluster);
  if (!client->create_stream(kStream, {.shards = 2})) return {};
  for (int i = 0; i < kRecords; ++i) {
    static_cast<void>(client->append(kStream, {.value = to_bytes("record")}, [](const auto&) {}));
  }
  client->flush();
  // Any of them may fail while nodes are down.
  for (const ShardNumber shard : {ShardNumber(0), ShardNumber(1)}) {
    static_cast<void>(client->trim(kStream, shard, Offset(fault_context.random.below(kRecords))));
  }
  static_cast<void>(client->change_stream(kStream, {.retention_bytes = 1 << 20}));
  return nodes;
}

void delete_streams(FaultContext& fault_context, const Nodes& nodes) {
  const auto client = connect(fault_context.live_cluster);
  const auto described = client->describe_stream(kStream);
  // If `nodes` is empty, it is unknown whether the stream was created.
  const bool created = !nodes.empty() && !fault_context.deletion_pending;
  if (created && !described && described.error().code() == Errc::kNotFound) {
    fault_context.recorder.violate("a stream that was created does not exist any more");
  }
  const auto deleted = client->request_deletion(kStream, {.now = true});
  // A request with a known outcome follows all earlier requests in the log.
  const bool settled = deleted || deleted.error().code() == Errc::kNotFound;
  fault_context.deletion_pending =
      !settled && (fault_context.deletion_pending || deleted.error().outcome_unknown());
}

Nodes drain(FaultContext& fault_context, const Nodes& nodes) {
  const auto client = connect(fault_context.live_cluster);
  const auto member = member_of(*client, fault_context.live_cluster, *nodes.begin());
  return member && client->drain_node(*member, false) ? nodes : Nodes{};
}

void undrain(FaultContext& fault_context, const Nodes& nodes) {
  if (nodes.empty()) return;
  const auto client = connect(fault_context.live_cluster);
  if (const auto member = member_of(*client, fault_context.live_cluster, *nodes.begin())) {
    static_cast<void>(client->undrain_node(*member));
  }
}

Nodes move_shards(FaultContext& fault_context, const Nodes& nodes) {
  constexpr std::uint64_t kGroups = 4;
  const auto client = connect(fault_context.live_cluster);
  const auto streams = client->list_streams();
  if (!streams) return {};
  bool moved = false;
  for (const StreamDescription& stream : *streams) {
    const auto& shard = stream.shards[fault_context.random.below(stream.shards.size())];
    const std::uint64_t other =
        (shard.group.value() + fault_context.random.below(kGroups - 1)) % kGroups;
    const auto done = client->move_shard(stream.name, shard.number,
                                         GroupId(static_cast<std::uint32_t>(other + 1)));
    if (!done && done.error().code() == Errc::kInvalidArgument) {
      trim_older_half(*client, fault_context.recorder, stream, shard.number);
    }
    moved = moved || (done && done->moved);
  }
  return moved ? nodes : Nodes{};
}

}  // namespace lignum::jepsen::live
