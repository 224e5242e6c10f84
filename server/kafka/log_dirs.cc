// DescribeLogDirs: the sizes of the partitions that have a replica on this node.

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/proto/client.pb.h"
#include "net/routing/stream_route.h"
#include "raft/base/types.h"
#include "server/access/access_table.h"
#include "server/kafka/handlers.h"
#include "server/kafka/protocol/codec.h"
#include "server/kafka/protocol/topic_messages.h"
#include "server/kafka/request_context.h"
#include "server/service/authorization.h"

namespace lignum::server::kafka {

namespace {

// Shards whose size is requested at the same time.
constexpr std::size_t kSizesAtOnceMax = 1000;
// The memory of a shard in the list below and in the response.
constexpr std::size_t kLocalShardBytes = 128;

struct LocalShard {
  // Points into the job's routing table.
  const net::StreamRoute* stream = nullptr;
  std::uint32_t number = 0;
  // Empty until the replica has replied.
  std::optional<std::uint64_t> bytes{};
};
using LocalShards = std::vector<LocalShard>;

// As in Kafka, partitions that do not exist or have no replica here are left out.
LocalShards requested_shards(const Job<DescribeLogDirs>& job) {
  std::map<std::string_view, std::set<std::int32_t>> named;
  if (job.request.topics) {
    for (const auto& topic : *job.request.topics) {
      named[topic.name].insert(topic.partitions.begin(), topic.partitions.end());
    }
  }
  const StreamFilter visible = job.visible();
  LocalShards shards;
  job.table().visit_after({}, [&](const net::StreamRoute& stream) {
    const auto partitions = named.find(stream.name);
    const bool all = !job.request.topics;
    if ((!all && partitions == named.end()) || !visible(stream.name)) return true;
    for (std::uint32_t number = 0; number < stream.shards.size(); ++number) {
      const bool wanted = all || partitions->second.contains(static_cast<std::int32_t>(number));
      if (wanted && job.router().hosted_group(stream.shards[number]) != nullptr) {
        shards.push_back({.stream = &stream, .number = number});
      }
    }
    return true;
  });
  return shards;
}

// The reply has no error for a partition. So a group that cannot give a size appears as a directory
// of its own with an error, like a failed disk in Kafka.
void report_sizes(Job<DescribeLogDirs>& job, const LocalShards& shards) {
  const std::string& path = job.broker().node.info.data_directory;
  DescribeLogDirs::Response::Directory directory{.path = path};
  std::set<GroupId> failed;
  for (const LocalShard& shard : shards) {
    if (!shard.bytes) {
      failed.insert(shard.stream->shards[shard.number]);
      continue;
    }
    if (directory.topics.empty() || directory.topics.back().name != shard.stream->name) {
      directory.topics.push_back({.name = shard.stream->name});
    }
    directory.topics.back().partitions.push_back(
        {.partition = static_cast<std::int32_t>(shard.number),
         .bytes = static_cast<std::int64_t>(*shard.bytes)});
  }
  job.response.directories.push_back(std::move(directory));
  for (const GroupId group : failed) {
    job.response.directories.push_back({.error = Code::kKafkaStorageError,
                                        .path = fmt::format("{}/groups/{}", path, group.value())});
  }
}

void measure_from(Job<DescribeLogDirs>& job, const std::shared_ptr<LocalShards>& shards,
                  std::size_t first) {
  if (first == shards->size()) return report_sizes(job, *shards);
  const std::size_t end = std::min(shards->size(), first + kSizesAtOnceMax);
  for (std::size_t i = first; i < end; ++i) {
    LocalShard& shard = (*shards)[i];
    wire::Request request;
    request.mutable_offsets()->set_stream(shard.stream->id.value());
    request.mutable_offsets()->set_shard(shard.number);
    request.mutable_offsets()->set_with_bytes(true);
    job.call_node(std::move(request), {}, [&shard](const wire::Response& reply) {
      if (reply.has_offsets()) shard.bytes = reply.offsets().bytes();
    });
  }
  job.then([&job, shards, end] { measure_from(job, shards, end); });
}

}  // namespace

void serve(Job<DescribeLogDirs>& job) {
  if (const auto allowed = job.check({.permission = Permission::kLogin}); !allowed) {
    job.response.directories.push_back({.error = allowed.error().code, .path = {}});
    return;
  }
  const auto shards = std::make_shared<LocalShards>(requested_shards(job));
  const auto charged = job.charge_response(shards->size() * kLocalShardBytes);
  if (!charged) return job.disconnect(charged.error().message);
  measure_from(job, shards, 0);
}

}  // namespace lignum::server::kafka
