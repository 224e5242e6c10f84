#include "net/backup/cluster_reader.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include "net/backup/sublist.h"
#include "net/proto/backup.pb.h"
#include "net/proto/client.pb.h"
#include "net/proto/commands.pb.h"
#include "net/proto/parse_proto.h"
#include "net/wire/call.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/format/byte_order.h"
#include "storage/format/checksums.h"
#include "storage/format/feature_level.h"

namespace lignum::net {

namespace {

// Maximum attempts to read the cluster metadata while it is changing.
constexpr int kStateAttempts = 20;
// The first key in the cluster metadata; its value is a ClusterRecord
// (server/state/meta/meta_state.h).
constexpr std::string_view kClusterKey = "c";

std::unexpected<Error> unexpected_backup_reply() {
  return fail(Errc::kProtocol, "a node sent an invalid reply to a backup request");
}

Entry entry_of(const wire::GroupBatch& batch, Payload payload) {
  Entry entry;
  entry.header.kind = EntryKind::kBatch;
  entry.header.shard = {.stream = StreamId(batch.stream()), .shard = ShardNumber(batch.shard())};
  entry.header.base_offset = Offset(batch.base_offset());
  entry.header.record_count = batch.record_count();
  entry.header.append_time = wall_time(batch.append_time_us());
  entry.header.level_mask = batch.level_mask();
  entry.header.event_time_min = batch.event_min_ms();
  entry.header.event_time_max = batch.event_max_ms();
  entry.header.payload_bytes = batch.bytes();
  entry.header.payload_crc = batch.crc();
  entry.payload = std::move(payload);
  return entry;
}

wire::Request tier_request(GroupId group) {
  wire::Request request;
  request.set_min_feature_level(kTieringLevel.value());
  request.mutable_read_group()->set_group(group.value());
  return request;
}

// Returns the commands that turn `old` into `list`. Each replaces the shortest possible period, so
// that it fits into a log entry, and every record stays covered between two commands.
std::vector<schema::PublishBundles> publications(const schema::BundleList& old,
                                                 const schema::BundleList& list) {
  std::vector<schema::PublishBundles> commands;
  auto next_old = old.bundles().begin();
  std::int64_t removed_until = 0;
  for (int i = 0; i < list.bundles_size(); ++i) {
    const schema::BundleRecord& sublist = list.bundles(i);
    if (next_old != old.bundles().end() && is_same_record(*next_old, sublist)) {
      ++next_old;
      continue;
    }
    if (commands.empty() || removed_until <= sublist.after_us())
      commands.emplace_back().set_first(static_cast<std::uint32_t>(i));
    schema::PublishBundles& command = commands.back();
    *command.add_sublists() = sublist;
    for (; next_old != old.bundles().end() && next_old->after_us() < sublist.until_us();
         ++next_old) {
      removed_until = next_old->until_us();
      command.set_removed(command.removed() + 1);
    }
  }
  // The version must advance in any case, to shut out a paused backup before objects are deleted.
  if (commands.empty()) commands.emplace_back();
  return commands;
}

}  // namespace

Result<ClusterReader::Cluster> ClusterReader::cluster() {
  // Do not use the routing table, which is stale on a node that has just started.
  TRY_ASSIGN(page, read_state_page(kMetaGroup, {}));
  const FeatureLevel level = stored_feature_level(page.reply.feature_level());
  if (level > kMaxFeatureLevel) {
    return std::unexpected(feature_level_error("the cluster", level, {}, kMaxFeatureLevel));
  }
  for (const schema::StatePair& pair : page.part.pairs()) {
    schema::ClusterRecord record;
    if (pair.key() != kClusterKey || !record.ParseFromString(pair.value())) continue;
    if (record.groups().empty()) break;
    Cluster cluster{.id = record.cluster_id(),
                    .groups = {},
                    .key = page.reply.cluster_key(),
                    .feature_level = level,
                    .has_tiered_streams = page.reply.has_tiered_streams()};
    for (const std::uint32_t group : record.groups()) cluster.groups.emplace_back(group);
    for (const schema::NodeRecord& node : record.nodes()) {
      (*cluster.head.mutable_hosts())[node.node()] =
          node.address().substr(0, node.address().rfind(':'));
    }
    cluster.head.set_recovery(record.recovery());
    return cluster;
  }
  return fail(Errc::kUnavailable, "the cluster metadata is not initialized yet; try again");
}

Result<ClusterReader::Page> ClusterReader::read_group(wire::Request request) {
  CallResult result = send_request_(std::move(request));
  if (result.error) return std::unexpected(*std::move(result.error));
  if (!result.response.has_read_group()) return unexpected_backup_reply();
  return Page{.reply = std::move(*result.response.mutable_read_group()),
              .payload = std::move(result.payload)};
}

Result<ClusterReader::Times> ClusterReader::times(GroupId group) {
  wire::Request request;
  request.mutable_read_group()->set_group(group.value());
  TRY_ASSIGN(page, read_group(std::move(request)));
  return Times{.closed = wall_time(page.reply.closed_time_us()),
               .now = wall_time(page.reply.now_us())};
}

Result<void> ClusterReader::pause_compaction(GroupId group, std::uint32_t holder,
                                             Duration duration) {
  wire::Request request;
  request.mutable_read_group()->set_group(group.value());
  request.mutable_read_group()->set_pause_holder(holder);
  request.mutable_read_group()->set_pause_compaction_ms(
      static_cast<std::uint32_t>(to_millis(duration)));
  TRY(read_group(std::move(request)));
  return {};
}

Result<std::string> ClusterReader::sign(const std::string& digest) {
  wire::Request request;
  request.mutable_read_group()->set_sign(digest);
  TRY_ASSIGN(page, read_group(std::move(request)));
  return page.reply.signature();
}

Result<ClusterReader::State> ClusterReader::state(GroupId group) {
  for (int i = 0; i < kStateAttempts; ++i) {
    State state;
    TRY_ASSIGN(fits, read_state(group, state));
    if (fits) return state;
  }
  return fail(Errc::kUnavailable, "the cluster metadata changes too often to be copied; try again");
}

Result<ClusterReader::StatePage> ClusterReader::read_state_page(GroupId group,
                                                                const std::string& after_key) {
  wire::Request request;
  request.mutable_read_group()->set_group(group.value());
  request.mutable_read_group()->mutable_state()->set_after_key(after_key);
  TRY_ASSIGN(page, read_group(std::move(request)));
  StatePage state{.reply = std::move(page.reply), .part = {}};
  const Bytes bytes = page.payload.bytes();
  if (!parse_proto(state.part, bytes)) {
    return unexpected_backup_reply();
  }
  return state;
}

Result<bool> ClusterReader::read_state(GroupId group, State& out) {
  std::optional<std::uint64_t> applied;
  std::string after;
  for (bool more = true; more;) {
    TRY_ASSIGN(page, read_state_page(group, after));
    const wire::ReadGroupReply& reply = page.reply;
    if (group == kMetaGroup && applied.value_or(reply.applied()) != reply.applied()) return false;
    applied = reply.applied();
    more = reply.more();
    // The keys must ascend, or a faulty node could keep this loop running forever.
    if (more && (page.part.pairs().empty() || page.part.pairs().rbegin()->key() <= after)) {
      return unexpected_backup_reply();
    }
    if (more) after = page.part.pairs().rbegin()->key();
    out.has_compacted_shards = out.has_compacted_shards || reply.has_compacted_shards();
    out.has_tier = reply.has_tiered_streams();
    out.state.MergeFrom(page.part);
  }
  out.state.set_group(group.value());
  return true;
}

Result<ClusterReader::Batches> ClusterReader::batches(GroupId group, WallTime after, WallTime until,
                                                      bool with_offloaded) {
  wire::Request request;
  request.mutable_read_group()->set_group(group.value());
  wire::GroupBatchRange& spec = *request.mutable_read_group()->mutable_batches();
  spec.set_after_us(to_micros(after));
  spec.set_until_us(to_micros(until));
  spec.set_with_offloaded(with_offloaded);
  TRY_ASSIGN(page, read_group(std::move(request)));
  Batches found{.batches = {}, .next_after = wall_time(page.reply.next_after_us())};
  std::size_t used = 0;
  WallTime last = after;
  for (const wire::GroupBatch& batch : page.reply.batches()) {
    const WallTime appended = wall_time(batch.append_time_us());
    const bool valid = appended > last && appended <= until &&
                       batch.bytes() <= page.payload.size() - used && batch.record_count() > 0;
    if (!valid) return unexpected_backup_reply();
    last = appended;
    Payload payload = page.payload.slice(used, batch.bytes());
    used += batch.bytes();
    if (crc32c(payload.bytes()) != batch.crc()) {
      return fail(Errc::kCorrupt,
                  fmt::format("checksum mismatch in a batch of group {}", group.value()));
    }
    found.batches.push_back(entry_of(batch, std::move(payload)));
  }
  if (found.next_after <= after || found.next_after < last || found.next_after > until) {
    return unexpected_backup_reply();
  }
  return found;
}

Result<schema::BundleList> ClusterReader::tier(GroupId group) {
  schema::BundleList list;
  while (true) {
    wire::Request request = tier_request(group);
    request.mutable_read_group()->set_tier_from(static_cast<std::uint32_t>(list.bundles_size()));
    TRY_ASSIGN(page, read_group(std::move(request)));
    schema::BundleList part;
    if (!parse_proto(part, page.payload.bytes())) return unexpected_backup_reply();
    if (!list.bundles().empty() && part.tier_version_us() != list.tier_version_us()) {
      list.Clear();
      continue;
    }
    list.MergeFrom(part);
    list.set_group(group.value());
    if (part.bundles().empty()) return list;
  }
}

Result<WallTime> ClusterReader::publish(const schema::BundleList& old,
                                        const schema::BundleList& list) {
  std::int64_t version = old.tier_version_us();
  for (schema::PublishBundles& command : publications(old, list)) {
    command.set_version_us(version);
    wire::Request request = tier_request(GroupId(list.group()));
    request.mutable_read_group()->set_publish(command.SerializeAsString());
    TRY_ASSIGN(page, read_group(std::move(request)));
    if (page.reply.tier_version_us() <= version) return unexpected_backup_reply();
    version = page.reply.tier_version_us();
  }
  return wall_time(version);
}

Result<void> ClusterReader::probe(const schema::BundleRecord& sublist) {
  wire::Request request = tier_request(kMetaGroup);
  wire::TierProbe& question = *request.mutable_read_group()->mutable_probe();
  question.set_sublist(sublist.SerializeAsString());
  std::uint32_t found = 0;
  std::uint32_t failed = 0;
  std::optional<Error> failure;
  while (true) {
    auto page = read_group(request);
    // A node whose store hangs does not reply, but refers the second request to another node.
    if (!page && page.error().code() == Errc::kTimeout) page = read_group(request);
    if (!page && page.error().code() == Errc::kCancelled) failure.reset();
    if (!page) return std::unexpected(failure.value_or(page.error()));
    const wire::TierProbeReply& reply = page->reply.probe();
    if (reply.nodes() == 0 || std::ranges::count(question.asked(), reply.node()) > 0)
      return unexpected_backup_reply();
    question.add_asked(reply.node());
    if (reply.error().empty()) {
      if (2 * ++found > reply.nodes()) return {};
      continue;
    }
    failure = Error(Errc::kUnavailable, fmt::format("node {}: {}", reply.node(), reply.error()));
    if (2 * ++failed >= reply.nodes()) return std::unexpected(*failure);
  }
}

std::optional<NamedStream> stream_in(const schema::StatePair& pair) {
  // The key of a stream is 't' and its ID (server/state/meta/meta_state.h).
  const std::string& key = pair.key();
  schema::StreamRecord stream;
  if (!key.starts_with('t') || key.size() <= sizeof(std::uint64_t) ||
      !stream.ParseFromString(pair.value()))
    return std::nullopt;
  return NamedStream{.id = StreamId(load_be<std::uint64_t>(std::as_bytes(std::span(key)), 1)),
                     .name = stream.name()};
}

std::vector<std::string> remove_streams(schema::GroupState& metadata,
                                        const std::set<StreamId>& ids) {
  std::vector<std::string> names;
  for (schema::StatePair& pair : std::exchange(*metadata.mutable_pairs(), {})) {
    if (const auto stream = stream_in(pair); stream && ids.contains(stream->id)) {
      names.push_back(stream->name);
    } else {
      *metadata.add_pairs() = std::move(pair);
    }
  }
  return names;
}

}  // namespace lignum::net
