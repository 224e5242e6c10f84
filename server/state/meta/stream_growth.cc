#include "server/state/meta/stream_growth.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <map>
#include <utility>
#include <vector>

#include "net/proto/commands.pb.h"
#include "net/routing/stream_route.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/stream_validation.h"
#include "server/state/meta/meta_state.h"
#include "server/state/meta/placement.h"
#include "server/state/meta/stream_config.h"
#include "server/state/shard/shard_state.h"
#include "server/state/shard/shard_state_codec.h"

namespace lignum::server {

Result<void> check_growth(const net::StreamRoute& stream, std::uint32_t shards) {
  if (shards == stream.target_shards()) return {};
  TRY(check_shard_count(shards));
  if (shards < stream.target_shards()) {
    return fail(Errc::kInvalidArgument,
                fmt::format("stream '{}' has {} shards, and shards cannot be removed; for {}, "
                            "create a new stream",
                            stream.name, stream.target_shards(), shards));
  }
  // The shard of a consumer group depends on the number.
  if (is_internal_stream(stream.name)) {
    return fail(Errc::kInvalidArgument,
                fmt::format("stream '{}' is internal, so it cannot get more shards", stream.name));
  }
  if (is_compacted(stream)) {
    return fail(Errc::kInvalidArgument,
                fmt::format("stream '{}' has cleanup.policy=compact, so it cannot get more shards: "
                            "keys would leave their old values behind in other shards",
                            stream.name));
  }
  return {};
}

Result<net::StreamRoute> plan_growth(net::StreamRoute stream, std::uint32_t shards,
                                     const std::vector<GroupId>& groups, PlacementRule rule,
                                     const std::map<StreamId, net::StreamRoute>& streams,
                                     std::uint64_t total_shards) {
  std::map<GroupId, std::size_t> held;
  // Counting visits every stream, and one Kafka request can grow a thousand of them. It cannot
  // change the outcome while a single group could hold all shards of the cluster.
  if (total_shards + shards > ShardState::kShardsMax) {
    for (const auto& [id, each] : streams) {
      for (const GroupId group : each.shards) ++held[group];
      for (const GroupId group : each.planned_shards) ++held[group];
    }
  }
  const std::vector<GroupId> placed = place_stream(stream.id, shards, groups, rule);
  while (stream.target_shards() < shards) {
    const GroupId group = placed[stream.target_shards()];
    // A shard that cannot be opened would block the readers of the whole stream.
    if (++held[group] > ShardState::kShardsMax) {
      return fail(
          Errc::kInvalidArgument,
          fmt::format("group {} has reached its limit of {} shards; delete streams with --now, or "
                      "run 'logctl groups add'",
                      group.value(), ShardState::kShardsMax));
    }
    stream.planned_shards.push_back(group);
  }
  return stream;
}

net::StreamRoute list_announced(net::StreamRoute stream, const AnnouncedShards& announced,
                                const std::vector<GroupId>& groups, ProducerId next_producer) {
  const auto before = static_cast<std::uint32_t>(stream.shards.size());
  const auto shards = static_cast<std::uint32_t>(announced.groups.size());
  const std::vector<GroupId> placed =
      place_stream(stream.id, shards, groups, PlacementRule::kHashed);
  for (std::uint32_t number = before; number < shards; ++number) {
    // A recovery from a lost quorum may have lost the group too.
    const bool exists = std::ranges::binary_search(groups, announced.groups[number]);
    stream.shards.push_back(exists ? announced.groups[number] : placed[number]);
  }
  std::vector<GroupId>& planned = stream.planned_shards;
  planned.erase(planned.begin(),
                planned.begin() + std::min<std::ptrdiff_t>(shards - before, std::ssize(planned)));
  stream.growths.push_back({.first_shard = ShardNumber(before),
                            .after = announced.time,
                            .first_producer = next_producer});
  // Kafka's retention.bytes is a limit for each shard.
  return update_stream(stream, {}).value_or(stream);
}

Payload encode_note_growth(StreamId stream, const AnnouncedShards& announced) {
  schema::MetaCommand command;
  command.mutable_note_growth()->set_stream(stream.value());
  encode_announced(announced, *command.mutable_note_growth()->mutable_announced());
  return payload_of(command);
}

void encode_growths(const net::StreamRoute& stream, schema::StreamRecord& record) {
  for (const net::Growth& growth : stream.growths) {
    schema::GrowthRecord& out = *record.add_growths();
    out.set_first_shard(growth.first_shard.value());
    out.set_after_us(to_micros(growth.after));
    out.set_first_producer(growth.first_producer.value());
  }
  for (const GroupId group : stream.planned_shards) record.add_planned_shard_groups(group.value());
}

Result<void> decode_growths(const schema::StreamRecord& record, net::StreamRoute& stream) {
  for (const std::uint32_t group : record.planned_shard_groups()) {
    stream.planned_shards.emplace_back(group);
  }
  bool valid = stream.target_shards() <= kShardsPerStreamMax;
  std::uint32_t before = 0;
  for (const schema::GrowthRecord& growth : record.growths()) {
    valid = valid && growth.first_shard() > std::exchange(before, growth.first_shard());
    stream.growths.push_back({.first_shard = ShardNumber(growth.first_shard()),
                              .after = wall_time(growth.after_us()),
                              .first_producer = ProducerId(growth.first_producer())});
  }
  if (valid && before < stream.shards.size()) return {};
  return fail(Errc::kCorrupt,
              fmt::format("the added shards of stream {} are inconsistent", stream.id.value()));
}

}  // namespace lignum::server
