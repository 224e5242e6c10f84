#include "jepsen/live/final_reads.h"

#include <fmt/format.h>

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <utility>
#include <variant>
#include <vector>

#include "jepsen/check/history.h"
#include "jepsen/live/live_cluster.h"
#include "jepsen/live/logctl_append_client.h"
#include "jepsen/live/process.h"
#include "jepsen/live/workload.h"
#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/types.h"

namespace lignum::jepsen::live {

namespace {

using std::chrono::milliseconds;

constexpr milliseconds kAgreementTimeout{60000};
constexpr milliseconds kAgreementPause{100};
constexpr milliseconds kFinalReadTimeout{10000};

using Ends = std::map<ShardNumber, Offset>;

// Returns the node's end offset for each shard, or nullopt if any is unavailable.
std::optional<Ends> ends_of(Client& node, const AuditedStream& stream) {
  const auto described = node.describe_stream(stream.name);
  if (!described) return std::nullopt;
  Ends ends;
  for (const StreamDescription::Shard& shard : described->shards) {
    if (shard.elsewhere) continue;
    if (shard.unavailable) return std::nullopt;
    ends[shard.number] = shard.next;
  }
  return ends;
}

struct AuditedNode {
  std::uint32_t number = 0;
  std::unique_ptr<Client> client;
};

// Indexed by node. Returns nullopt if the nodes disagree on the end of a shard, or one does not
// reply.
std::optional<std::vector<Ends>> agreed_ends(const std::vector<AuditedNode>& nodes,
                                             const AuditedStream& stream) {
  std::vector<Ends> all;
  Ends common;
  for (const AuditedNode& node : nodes) {
    const auto ends = ends_of(*node.client, stream);
    if (!ends) return std::nullopt;
    for (const auto& [shard, end] : *ends) {
      if (common.try_emplace(shard, end).first->second != end) return std::nullopt;
    }
    all.push_back(*ends);
  }
  return common.size() == stream.shards ? std::optional(std::move(all)) : std::nullopt;
}

}  // namespace

Result<void> read_shard(Client& client, const AuditedStream& stream, ShardNumber shard,
                        const CopyableFunction<void(const ReadRecord&)>& visit) {
  TRY_ASSIGN(tail, client.tail({.streams = {stream.name},
                                .shard = shard,
                                .start = {.kind = TailStart::Kind::kEarliest}}));
  while (true) {
    TRY_ASSIGN(item, tail->next(kFinalReadTimeout));
    if (std::holds_alternative<::lignum::Tail::End>(item)) return {};
    if (const auto* const record = std::get_if<ReadRecord>(&item)) visit(*record);
  }
}

Result<RetainedLog> read_log(Client& client, const AuditedStream& stream, ShardNumber shard) {
  RetainedLog log;
  TRY(read_shard(client, stream, shard, [&log](const ReadRecord& record) {
    // Trims leave records in each shard, so the first record tells where the log starts.
    if (log.values.empty()) log.start = record.offset;
    const bool next = record.offset == log.start + log.values.size();
    log.values.push_back(next ? value_in(record.value) : Value::unreadable());
  }));
  return log;
}

Result<void> read_replicas(const LiveCluster& live_cluster, const AuditedStream& stream,
                           const CopyableFunction<Result<void>(const Replica&)>& read) {
  std::vector<AuditedNode> nodes;
  for (std::uint32_t number = 1; number <= live_cluster.size(); ++number) {
    if (live_cluster.failed(number)) continue;
    TRY_ASSIGN(client, Client::connect({.endpoints = {live_cluster.node(number).endpoint()},
                                        .token = live_cluster.token(),
                                        .insecure = true,
                                        .name = "judge",
                                        .only_endpoints = true,
                                        .connect_later = true}));
    nodes.push_back({.number = number, .client = std::move(client)});
  }
  const auto deadline = std::chrono::steady_clock::now() + kAgreementTimeout;
  StopSignal never;
  auto ends = agreed_ends(nodes, stream);
  while (!ends) {
    if (std::chrono::steady_clock::now() > deadline) {
      return fail(Errc::kTimeout, "the nodes do not have the same records after a minute of rest");
    }
    static_cast<void>(never.wait_for(kAgreementPause));
    ends = agreed_ends(nodes, stream);
  }
  for (std::size_t i = 0; i < nodes.size(); ++i) {
    for (const auto& [shard, end] : (*ends)[i]) {
      const Replica replica{.client = *nodes[i].client, .node = nodes[i].number, .shard = shard};
      auto log = read(replica);
      // A read may detect corruption, which the node then repairs.
      while (!log && std::chrono::steady_clock::now() < deadline) {
        static_cast<void>(never.wait_for(kAgreementPause));
        log = read(replica);
      }
      if (!log) {
        return fail(log.error().code(), fmt::format("the log of node {} cannot be read: {}",
                                                    nodes[i].number, log.error().describe()));
      }
    }
  }
  return {};
}

}  // namespace lignum::jepsen::live
