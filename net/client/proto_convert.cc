#include "net/client/proto_convert.h"

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/proto/client.pb.h"
#include "net/proto/cluster.pb.h"
#include "net/proto/counts.pb.h"
#include "net/proto/parse_proto.h"
#include "net/routing/stream_route.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/feature_level.h"
#include "storage/format/level.h"
#include "storage/text/encoding.h"
#include "storage/text/stream_settings_text.h"

namespace lignum::net {

namespace {

Errc code_of(std::uint32_t code) {
  const bool known = code >= 1 && code <= static_cast<std::uint32_t>(kErrcLast);
  return known ? static_cast<Errc>(code) : Errc::kInternal;
}

// Pairs the members of StreamOptions, StreamChanges or StreamDescription with those of
// StreamSettings. The three cannot share a base class: callers use designated initializers, which
// cannot name inherited members, and version 1.0 has fixed a different order for each.
void for_each_setting(auto& of_client, auto& settings, auto visit) {
  visit(of_client.retention, settings.retention_ms);
  visit(of_client.retention_bytes, settings.retention_bytes);
  visit(of_client.evict_after, settings.evict_after_ms);
  visit(of_client.local_retention, settings.local_retention_ms);
  visit(of_client.divert_pushes, settings.divert_pushes);
}

// Copies a member of a client's type to StreamSettings.
struct ToSetting {
  // Any negative age means no limit.
  void operator()(std::optional<std::chrono::milliseconds> age, auto& setting) const {
    if (age) setting = std::max<std::int64_t>(age->count(), -1);
  }
  void operator()(bool is_on, auto& setting) const {
    if (is_on) setting = 1;
  }
  void operator()(auto number, auto& setting) const {
    if (number) setting = static_cast<std::int64_t>(*number);
  }
};

// The reverse of ToSetting.
struct FromSetting {
  template <class Value>
  void operator()(std::optional<Value>& member, std::optional<std::int64_t> setting) const {
    if (setting) member = static_cast<Value>(*setting);
  }
  void operator()(bool& is_on, std::optional<std::int64_t> setting) const { is_on = setting == 1; }
};

template <class OfClient>
OfClient with_settings(OfClient of_client, const StreamSettings& settings) {
  for_each_setting(of_client, settings, FromSetting());
  for (const auto& [name, value] : settings.config) of_client.config[name] = value.value_or("");
  return of_client;
}

// `given` is StreamOptions or StreamChanges, and `body` is the part of `request` that takes it.
void encode_given(const auto& given, auto& body, wire::Request& request) {
  StreamSettings settings{.shards = given.shards,
                          .config = ConfigChanges(given.config.begin(), given.config.end())};
  for_each_setting(given, settings, ToSetting());
  if (given.local_retention == std::chrono::milliseconds(kTierOff))
    settings.local_retention_ms = kTierOff;
  encode_settings(settings, body);
  // An older node would ignore these settings, and report success. The highest level comes last.
  if (given.local_retention) request.set_min_feature_level(kTieringLevel.value());
  if (given.divert_pushes) request.set_min_feature_level(kDivertLevel.value());
}

}  // namespace

StreamOptions stream_options(const StreamSettings& settings) {
  return with_settings(StreamOptions{.shards = settings.shards}, settings);
}

StreamChanges stream_changes(const StreamSettings& settings) {
  return with_settings(StreamChanges{.shards = settings.shards}, settings);
}

StreamSettings current_settings(const StreamDescription& stream) {
  StreamSettings settings{.shards = static_cast<std::uint32_t>(stream.shards.size())};
  for_each_setting(stream, settings, ToSetting());
  return settings;
}

wire::Request create_stream_request(std::string_view name, const StreamOptions& options) {
  wire::Request request;
  request.mutable_create_stream()->set_name(std::string(name));
  request.mutable_create_stream()->set_for_logs(options.for_logs);
  encode_given(options, *request.mutable_create_stream(), request);
  return request;
}

wire::Request change_stream_request(std::string_view name, const StreamChanges& changes) {
  wire::Request request;
  request.mutable_change_stream()->set_name(std::string(name));
  request.mutable_change_stream()->set_now(changes.now);
  encode_given(changes, *request.mutable_change_stream(), request);
  return request;
}

Error unexpected_reply() { return {Errc::kProtocol, "the reply does not match the request"}; }

PendingChange pending_of(const wire::PendingDeletion& message) {
  PendingChange pending{.due = wall_time(message.due_us()), .all_records = message.all_records()};
  if (message.has_retention_ms())
    pending.retention = std::chrono::milliseconds(message.retention_ms());
  if (message.has_retention_bytes())
    pending.retention_bytes = static_cast<std::uint64_t>(message.retention_bytes());
  if (message.has_records()) pending.records = message.records();
  return pending;
}

StreamDescription description_of(const wire::StreamInfo& stream) {
  StreamSettings settings = settings_of(stream);
  if (settings.retention_ms < 0) settings.retention_ms.reset();
  if (settings.retention_bytes < 0) settings.retention_bytes.reset();
  StreamDescription description =
      with_settings(StreamDescription{.id = StreamId(stream.id()),
                                      .name = stream.name(),
                                      .created = wall_time(stream.created_us()),
                                      .unreadable = stream.unreadable()},
                    settings);
  if (stream.has_pending()) description.pending = pending_of(stream.pending());
  // The origin of a stream from version 1.0 is unknown, so its settings are the only evidence.
  description.is_topic = stream.from_kafka() || !stream.config().empty();
  description.shards.reserve(static_cast<std::size_t>(stream.shards_size()));
  for (const wire::ShardPlacement& placement : stream.shards()) {
    StreamDescription::Shard& shard = description.shards.emplace_back();
    shard.number = ShardNumber(placement.shard());
    shard.group = GroupId(placement.group());
  }
  return description;
}

namespace {

StreamDescription::Compaction compaction_of(const wire::CompactionStatus& status) {
  return {.below = Offset(status.compacted_below()),
          .dirty_bytes = status.dirty_bytes(),
          .removed_records = status.removed_records(),
          .finished = wall_time(status.finished_us()),
          .running_below = status.has_running_below()
                               ? std::optional(Offset(status.running_below()))
                               : std::nullopt,
          .running_offset = Offset(status.running_offset())};
}

}  // namespace

StreamDescription::Tier tier_of(const wire::TierStatus& status) {
  const std::int64_t since_us = status.unpublished_since_us();
  return {.offloaded_records = status.offloaded_records(),
          .offloaded_bytes = status.offloaded_bytes(),
          .unpublished_bytes = status.unpublished_bytes(),
          .unpublished_since = since_us == 0 ? std::nullopt : std::optional(wall_time(since_us))};
}

StreamDescription description_of(const wire::DescribeStreamReply& reply) {
  StreamDescription description = description_of(reply.stream());
  for (const wire::ShardStatus& status : reply.shards()) {
    const auto found = std::ranges::find(description.shards, ShardNumber(status.shard()),
                                         &StreamDescription::Shard::number);
    if (found == description.shards.end()) {
      continue;
    }
    found->group = GroupId(status.group());
    found->elsewhere = status.elsewhere();
    found->start = Offset(status.start_offset());
    found->next = Offset(status.next_offset());
    found->bytes = status.bytes();
    found->last_append = wall_time(status.last_append_us());
    found->producers = status.producers();
    found->chain = encode_hex(status.chain());
    if (status.has_compaction()) found->compaction = compaction_of(status.compaction());
    if (status.has_tier()) found->tier = tier_of(status.tier());
    if (status.has_unavailable()) {
      found->unavailable =
          Error(code_of(status.unavailable().code()), status.unavailable().message());
    }
  }
  return description;
}

namespace {

NodePoolStat pool_stat_of(const wire::PoolStatus& pool) {
  NodePoolStat stat{.name = pool.name(),
                    .in_bytes = pool.in_bytes(),
                    .size = pool.size(),
                    .used = pool.used(),
                    .waiting = pool.waiting(),
                    .waits = pool.waits(),
                    .refusals = pool.refusals()};
  for (const wire::PoolAccount& account : pool.largest()) {
    stat.largest.push_back({.name = account.name(), .use = account.use(), .used = account.used()});
  }
  return stat;
}

NodeProblem problem_of(const wire::NodeProblem& reported) {
  NodeProblem problem{
      .code = reported.code(), .text = reported.text(), .detail = reported.detail()};
  if (reported.has_duration_ms())
    problem.duration = std::chrono::milliseconds(reported.duration_ms());
  for (const std::uint32_t peer : reported.peers()) problem.peers.emplace_back(peer);
  return problem;
}

void decode_disk(const wire::StatReply& reply, NodeStat& stat) {
  stat.disk_free_bytes = reply.disk_free_bytes();
  stat.disk_full = reply.disk_full();
  if (reply.has_disk_accounts()) {
    const wire::DiskAccounts& accounts = reply.disk_accounts();
    stat.disk_accounts = {.live_bytes = accounts.live_bytes(),
                          .backlog_bytes = accounts.backlog_bytes(),
                          .reclaimable_bytes = accounts.reclaimable_bytes(),
                          .temporary_bytes = accounts.temporary_bytes()};
  }
  if (reply.has_disk_limit()) {
    stat.disk_limit = {.limit_bytes = reply.disk_limit().limit_bytes(),
                       .used_bytes = reply.disk_limit().used_bytes(),
                       .warning = reply.disk_limit().warning()};
  }
}

}  // namespace

NodeStat stat_of(const wire::StatReply& reply) {
  NodeStat stat;
  stat.cluster_id = encode_hex(reply.cluster_id());
  stat.node = NodeId(reply.node_id());
  stat.version = reply.version();
  stat.uptime = std::chrono::milliseconds(reply.uptime_ms());
  stat.data_directory = reply.data_directory();
  stat.http_port = reply.http_port();
  if (reply.has_clock_ahead_us()) stat.clock_ahead = Duration(reply.clock_ahead_us());
  decode_disk(reply, stat);
  stat.evicted_records = reply.evicted_records();
  stat.feature_level = stored_feature_level(reply.feature_level());
  stat.max_feature_level = stored_feature_level(reply.max_feature_level());
  stat.resident_bytes = reply.resident_bytes();
  if (reply.has_retained_memory()) {
    const wire::RetainedMemory& memory = reply.retained_memory();
    stat.retained_memory = {.segment_bytes = memory.segment_bytes(),
                            .producer_bytes = memory.producer_bytes(),
                            .limit_bytes = memory.limit_bytes()};
  }
  stat.cpu = Duration(reply.cpu_us());
  stat.connections = reply.connections();
  stat.connections_without_login = reply.connections_without_login();
  stat.insecure = reply.insecure();
  stat.appended_records = reply.appended_records();
  stat.appended_bytes = reply.appended_bytes();
  for (const wire::PoolStatus& pool : reply.pools()) stat.pools.push_back(pool_stat_of(pool));
  for (const auto& problem : reply.problems()) stat.problems.push_back(problem_of(problem));
  if (reply.has_certificate()) {
    const wire::CertificateStatus& certificate = reply.certificate();
    stat.certificate = {.remaining = std::chrono::milliseconds(certificate.remaining_ms()),
                        .valid = certificate.valid(),
                        .error = certificate.error()};
  }
  if (reply.has_backup()) {
    const wire::BackupStatus& backup = reply.backup();
    stat.backup = {.to = backup.to(),
                   .every = std::chrono::milliseconds(backup.every_ms()),
                   .exists = backup.exists(),
                   .age = std::chrono::milliseconds(backup.age_ms()),
                   .missing = backup.missing(),
                   .error = backup.error(),
                   .progress = backup.progress()};
  }
  for (const wire::GroupStatus& group : reply.groups()) {
    NodeGroupStat row;
    row.group = GroupId(group.group());
    row.role = group.role();
    row.term = Term(group.term());
    row.commit = Index(group.commit());
    row.applied = Index(group.applied());
    row.durable = Index(group.durable());
    row.first = Index(group.log_first());
    row.last = Index(group.log_last());
    row.received = Index(group.received());
    row.log_bytes = group.log_bytes();
    row.live_bytes = group.live_bytes();
    row.disk_bytes = group.has_disk_bytes() ? group.disk_bytes() : group.log_bytes();
    row.search_index_bytes = group.search_index_bytes();
    row.waiting_segments = group.waiting_segments();
    row.unpurged_segments = group.unpurged_segments();
    row.segments = group.segments();
    row.shards = group.shards();
    for (const std::uint32_t voter : group.voters()) row.voters.emplace_back(voter);
    for (const std::uint32_t learner : group.learners()) row.learners.emplace_back(learner);
    row.corruption = group.corruption();
    row.error = group.error();
    stat.groups.push_back(std::move(row));
  }
  return stat;
}

std::vector<ClusterMember> members_of(const wire::ClusterReply& reply) {
  std::vector<ClusterMember> members;
  for (const wire::ClusterNode& node : reply.nodes()) {
    members.push_back({.node = NodeId(node.node()),
                       .address = node.address(),
                       .zone = node.zone(),
                       .draining = node.draining(),
                       .cordoned = node.cordoned()});
  }
  return members;
}

SearchWork work_of(const wire::SearchStats& stats) {
  return {.node = NodeId(stats.node()),
          .requests = 1,
          .segments_read = stats.segments_read(),
          .segments_skipped = stats.segments_skipped(),
          .blocks_read = stats.blocks_read(),
          .blocks_skipped = stats.blocks_skipped(),
          .bytes_decompressed = stats.bytes_decompressed(),
          .rows_examined = stats.rows_examined(),
          .rows_scanned = stats.rows_scanned(),
          .rows_rebuilt = stats.rows_rebuilt(),
          .scan_reason = stats.scan_reason(),
          .cpu = Duration(stats.cpu_us()),
          .elapsed = Duration(stats.elapsed_us())};
}

Result<Counts> counts_of(Bytes message) {
  wire::Counts decoded;
  if (!parse_proto(decoded, message)) {
    return fail(Errc::kProtocol, "the node's counts cannot be decoded");
  }
  Counts counts;
  for (const wire::Counts::Group& group : decoded.groups()) {
    RecordGroup key{.time = wall_time(group.time_us()), .stream = group.stream()};
    const std::uint32_t level = group.level();
    if (level > 0 && level <= static_cast<std::uint32_t>(Level::kFatal4)) {
      key.level = static_cast<Level>(level);
    }
    if (group.has_value()) key.value = group.value();
    if (group.has_second_value()) key.second_value = group.second_value();
    if (group.has_numbers()) {
      const wire::Counts::Numbers& sent = group.numbers();
      Numbers& numbers = counts.numbers[key];
      numbers = {.sum = sent.sum(), .least = sent.least(), .most = sent.most(), .rounded = {}};
      for (int i = 0; i < std::min(sent.rounded_size(), sent.times_size()); ++i) {
        numbers.rounded[sent.rounded(i)] = sent.times(i);
        numbers.count += sent.times(i);
      }
    }
    counts.records[std::move(key)] += group.records();
  }
  counts.other_fields.insert(decoded.other_fields().begin(), decoded.other_fields().end());
  counts.state = std::move(*decoded.mutable_state());
  return counts;
}

}  // namespace lignum::net
