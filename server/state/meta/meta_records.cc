// Encodes and decodes the commands and key-value pairs of MetaState. Decoders validate all input.

#include <fmt/format.h>
#include <google/protobuf/repeated_ptr_field.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/proto/commands.pb.h"
#include "net/proto/parse_proto.h"
#include "net/routing/hash_ring.h"
#include "net/routing/routing_table.h"
#include "net/routing/stream_route.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/stream_validation.h"
#include "server/state/meta/audit_outbox.h"
#include "server/state/meta/cluster_map.h"
#include "server/state/meta/document_table.h"
#include "server/state/meta/meta_state.h"
#include "server/state/meta/move_table.h"
#include "server/state/meta/placement.h"
#include "server/state/meta/rule_table.h"
#include "server/state/meta/stream_config.h"
#include "server/state/meta/stream_growth.h"
#include "server/state/meta/user_table.h"
#include "storage/format/byte_order.h"
#include "storage/format/feature_level.h"
#include "storage/node/state_store.h"

namespace lignum::server {

namespace {

constexpr std::string_view kClusterKey = "c";
constexpr std::size_t kGroupKeyBytes = 5;
constexpr std::size_t kStreamKeyBytes = 9;

std::string group_key(GroupId group) {
  std::string key(kGroupKeyBytes, '\0');
  key[0] = 'g';
  store_be<std::uint32_t>(std::as_writable_bytes(std::span(key)), 1, group.value());
  return key;
}

void put(const std::vector<ReplicaId>& replicas,
         google::protobuf::RepeatedPtrField<schema::ReplicaRecord>& out) {
  for (const ReplicaId& replica : replicas) {
    schema::ReplicaRecord& record = *out.Add();
    record.set_node(replica.node.value());
    record.set_incarnation(replica.incarnation.value());
  }
}

std::vector<ReplicaId> replicas_of(
    const google::protobuf::RepeatedPtrField<schema::ReplicaRecord>& records) {
  std::vector<ReplicaId> out;
  for (const schema::ReplicaRecord& record : records) {
    out.push_back(
        {.node = NodeId(record.node()), .incarnation = NodeIncarnation(record.incarnation())});
  }
  return out;
}

std::string group_record(const net::GroupRoute& route) {
  schema::GroupRecord record;
  put(route.replicas, *record.mutable_replicas());
  put(route.first_members, *record.mutable_first_members());
  return record.SerializeAsString();
}

std::string stream_key(StreamId id) {
  std::string key(kStreamKeyBytes, '\0');
  key[0] = 't';
  store_be<std::uint64_t>(std::as_writable_bytes(std::span(key)), 1, id.value());
  return key;
}

std::string stream_record(const net::StreamRoute& stream) {
  schema::StreamRecord record;
  record.set_name(stream.name);
  for (const GroupId group : stream.shards) record.add_shard_groups(group.value());
  record.set_created_us(to_micros(stream.created));
  record.set_creator(stream.creator);
  encode_moved(stream, record);
  encode_growths(stream, record);
  net::encode_current_settings(stream, record);
  return record.SerializeAsString();
}

}  // namespace

Payload payload_of(const schema::MetaCommand& command) {
  std::vector<std::byte> bytes(command.ByteSizeLong());
  command.SerializeToArray(bytes.data(), static_cast<int>(bytes.size()));
  return Payload(std::move(bytes));
}

Payload encode_init_cluster(const InitClusterCommand& command) {
  schema::MetaCommand out;
  schema::InitCluster& body = *out.mutable_init_cluster();
  body.set_cluster_id(command.cluster.data(), command.cluster.size());
  body.set_node(command.node.node.value());
  body.set_node_incarnation(command.node.incarnation.value());
  body.set_ring_version(net::kRingVersion);
  body.set_feature_level(command.feature_level.value());
  for (const GroupId group : command.data_groups) body.add_groups(group.value());
  for (const ReplicaId& other : command.others) {
    schema::NodeRecord& node = *body.add_others();
    node.set_node(other.node.value());
    node.set_incarnation(other.incarnation.value());
  }
  for (const std::string& founder : command.founders) body.add_founders(founder);
  return payload_of(out);
}

Payload encode_create_stream(const std::string& name, const net::StreamSettings& settings,
                             const std::string& creator, std::uint64_t pick, bool from_kafka,
                             PlacementRule rule) {
  schema::MetaCommand out;
  schema::CreateStream& body = *out.mutable_create_stream();
  body.set_name(name);
  body.set_pick(pick);
  body.set_creator(creator);
  body.set_from_kafka(from_kafka);
  body.set_distinct_groups(rule == PlacementRule::kConsecutive);
  // In this message an absent retention would mean 0.
  net::encode_settings(with_defaults(settings, {}, false), body);
  return payload_of(out);
}

Payload encode_change_stream(const std::string& name, const net::StreamSettings& settings,
                             PlacementRule rule,
                             const std::optional<net::PendingDeletion>& pending) {
  schema::MetaCommand out;
  out.mutable_change_stream()->set_name(name);
  if (pending) net::encode_pending(*pending, *out.mutable_change_stream()->mutable_pending());
  out.mutable_change_stream()->set_distinct_groups(rule == PlacementRule::kConsecutive);
  net::encode_settings(settings, *out.mutable_change_stream());
  return payload_of(out);
}

Payload encode_delete_stream(std::string_view name, StreamId id,
                             const std::optional<net::PendingDeletion>& pending) {
  schema::MetaCommand out;
  out.mutable_delete_stream()->set_name(name.data(), name.size());
  out.mutable_delete_stream()->set_id(id.value());
  if (pending) net::encode_pending(*pending, *out.mutable_delete_stream()->mutable_pending());
  return payload_of(out);
}

Payload encode_undo_stream(std::string_view name,
                           const std::optional<net::PendingDeletion>& replace) {
  schema::MetaCommand out;
  out.mutable_undo_stream()->set_name(name.data(), name.size());
  if (replace) net::encode_pending(*replace, *out.mutable_undo_stream()->mutable_replace());
  return payload_of(out);
}

Payload encode_end_pending(StreamId id, WallTime due) {
  schema::MetaCommand out;
  out.mutable_end_pending()->set_stream(id.value());
  out.mutable_end_pending()->set_due_us(to_micros(due));
  return payload_of(out);
}

Payload encode_allocate_producers(std::uint32_t count) {
  schema::MetaCommand out;
  out.mutable_allocate_producers()->set_count(count);
  return payload_of(out);
}

Payload encode_add_node(NodeIncarnation incarnation, std::optional<NodeId> replaces,
                        FeatureLevel max_feature_level) {
  schema::MetaCommand out;
  out.mutable_add_node()->set_max_feature_level(max_feature_level.value());
  out.mutable_add_node()->set_incarnation(incarnation.value());
  if (replaces) out.mutable_add_node()->set_replaces(replaces->value());
  return payload_of(out);
}

Payload encode_remove_node(NodeId node) {
  schema::MetaCommand out;
  out.mutable_remove_node()->set_node(node.value());
  return payload_of(out);
}

Payload encode_set_address(const net::NodeRoute& node) {
  schema::MetaCommand out;
  schema::SetAddress& body = *out.mutable_set_address();
  body.set_node(node.replica.node.value());
  body.set_incarnation(node.replica.incarnation.value());
  body.set_address(node.address);
  body.set_start(node.start);
  body.set_boot_id(node.boot_id);
  body.set_zone(node.zone);
  body.set_max_feature_level(node.max_feature_level.value());
  return payload_of(out);
}

Payload encode_set_token(std::string_view cluster_key) {
  schema::MetaCommand out;
  out.mutable_set_token()->set_cluster_key(std::string(cluster_key));
  return payload_of(out);
}

Payload encode_raise_feature_level(FeatureLevel level) {
  schema::MetaCommand out;
  out.set_raise_feature_level(level.value());
  return payload_of(out);
}

std::string MetaState::cluster_record() const {
  schema::ClusterRecord record;
  if (cluster_) record.set_cluster_id(cluster_->data(), cluster_->size());
  record.set_ring_version(ring_version_);
  record.set_feature_level(feature_level_.value());
  for (const GroupId group : data_groups_) record.add_groups(group.value());
  record.set_epoch(epoch_.value());
  record.set_next_stream(next_stream_.value());
  record.set_next_producer(next_producer_.value());
  record.set_recovery(recovery_);
  record.set_accepted_disk_limit(accepted_disk_limit_);
  record.set_next_node(map_.next_node().value());
  for (const std::string& key : cluster_keys_) record.add_cluster_keys(key);
  for (const std::string& founder : founders_) record.add_founders(founder);
  for (const net::NodeRoute& node : map_.nodes()) {
    schema::NodeRecord& out = *record.add_nodes();
    out.set_node(node.replica.node.value());
    out.set_incarnation(node.replica.incarnation.value());
    out.set_address(node.address);
    out.set_start(node.start);
    out.set_boot_id(node.boot_id);
    out.set_zone(node.zone);
    out.set_draining(node.draining);
    out.set_cordoned(node.cordoned);
    out.set_max_feature_level(node.max_feature_level.value());
  }
  return record.SerializeAsString();
}

std::vector<storage::StateWrite> MetaState::take_changes() {
  std::vector<storage::StateWrite> writes;
  if (std::exchange(cluster_changed_, false)) {
    writes.push_back({.key = std::string(kClusterKey), .value = cluster_record()});
  }
  documents_.take_changes(writes);
  for (const GroupId group : map_.take_changes()) {
    writes.push_back({.key = group_key(group), .value = group_record(map_.groups().at(group))});
  }
  rules_.take_changes(writes);
  if (moves_.take_changed()) {
    writes.push_back({.key = std::string(MoveTable::kKey), .value = moves_.record()});
  }
  audit_.take_changes(writes);
  for (const StreamId id : std::exchange(changed_streams_, {})) {
    const auto found = streams_.find(id);
    writes.push_back({.key = stream_key(id),
                      .value = found == streams_.end()
                                   ? std::nullopt
                                   : std::optional(stream_record(found->second))});
  }
  users_.take_changes(writes);
  return writes;
}

void MetaState::for_each(
    const CopyableFunction<void(std::string_view, std::string_view)>& visit) const {
  visit(kClusterKey, cluster_record());
  documents_.for_each(visit);
  for (const auto& [group, route] : map_.groups()) visit(group_key(group), group_record(route));
  rules_.for_each_rule(visit);
  if (const auto moves = moves_.record()) visit(MoveTable::kKey, *moves);
  audit_.for_each(visit);
  rules_.for_each_receiver(visit);
  users_.for_each_sso(visit);
  for (const auto& [id, stream] : streams_) visit(stream_key(id), stream_record(stream));
  users_.for_each(visit);
}

Result<void> MetaState::restore(std::string_view key, std::string_view value) {
  if (key == kClusterKey) return restore_cluster(value);
  if (key.starts_with(DocumentTable::kPrefix)) return documents_.restore(key, value);
  if (key.size() == kGroupKeyBytes && key[0] == 'g') {
    return restore_group(GroupId(load_be<std::uint32_t>(std::as_bytes(std::span(key)), 1)), value);
  }
  if (key.starts_with(AuditOutbox::kKey)) return audit_.restore(key, value);
  if (key == MoveTable::kKey) return moves_.restore(value);
  if (key.starts_with(RuleTable::kRulePrefix) || key.starts_with(RuleTable::kReceiverPrefix)) {
    return rules_.restore(key, value);
  }
  if (key.starts_with('s') || key.starts_with('u')) return users_.restore(key, value);
  if (key.size() != kStreamKeyBytes || key[0] != 't') {
    return fail(Errc::kCorrupt, "a key of the cluster metadata has an unknown format");
  }
  return restore_stream(StreamId(load_be<std::uint64_t>(std::as_bytes(std::span(key)), 1)), value);
}

Result<void> MetaState::restore_cluster(std::string_view value) {
  schema::ClusterRecord record;
  if (!parse_proto(record, value)) {
    return fail(Errc::kCorrupt, "the cluster's record cannot be read");
  }
  ClusterId id{};
  const bool initialized = !record.cluster_id().empty();
  // The cluster record sorts first, so it comes once and before any stream.
  if (cluster_ || !streams_.empty() || record.next_stream() == 0 || record.next_producer() < 1 ||
      (initialized && (record.cluster_id().size() != id.size() || record.groups().empty()))) {
    return fail(Errc::kCorrupt, "the cluster's record is out of bounds");
  }
  if (initialized) {
    std::memcpy(id.data(), record.cluster_id().data(), id.size());
    cluster_ = id;
  }
  ring_version_ = record.ring_version();
  feature_level_ = stored_feature_level(record.feature_level());
  data_groups_.clear();
  for (const std::uint32_t group : record.groups()) data_groups_.emplace_back(group);
  epoch_ = Epoch(record.epoch());
  next_stream_ = StreamId(record.next_stream());
  next_producer_ = ProducerId(record.next_producer());
  recovery_ = record.recovery();
  accepted_disk_limit_ = record.accepted_disk_limit();
  cluster_keys_.assign(record.cluster_keys().begin(), record.cluster_keys().end());
  founders_.assign(record.founders().begin(), record.founders().end());
  std::vector<net::NodeRoute> nodes;
  for (const schema::NodeRecord& node : record.nodes()) {
    nodes.push_back({.replica = {.node = NodeId(node.node()),
                                 .incarnation = NodeIncarnation(node.incarnation())},
                     .address = node.address(),
                     .start = node.start(),
                     .boot_id = node.boot_id(),
                     .max_feature_level = stored_feature_level(node.max_feature_level()),
                     .zone = node.zone(),
                     .draining = node.draining(),
                     .cordoned = node.cordoned()});
  }
  map_.restore_nodes(std::move(nodes), NodeId(std::max(1U, record.next_node())));
  table_ = nullptr;
  return {};
}

Result<void> MetaState::restore_group(GroupId group, std::string_view value) {
  schema::GroupRecord record;
  if (!parse_proto(record, value) || record.replicas().empty()) {
    return fail(Errc::kCorrupt,
                fmt::format("the record of group {} cannot be read", group.value()));
  }
  map_.restore_group(group, {.replicas = replicas_of(record.replicas()),
                             .first_members = replicas_of(record.first_members())});
  table_ = nullptr;
  return {};
}

Result<void> MetaState::restore_stream(StreamId id, std::string_view value) {
  schema::StreamRecord record;
  if (!parse_proto(record, value) || !check_stream_name(net::original_name(record.name())) ||
      (net::is_deleted_name(record.name()) &&
       (net::id_in_deleted_name(record.name()) != id || !record.has_pending())) ||
      !check_shard_count(static_cast<std::uint32_t>(record.shard_groups_size()))) {
    return fail(Errc::kCorrupt, fmt::format("the record of stream {} cannot be read", id.value()));
  }
  if (id >= next_stream_ || streams_.contains(id)) {
    return fail(Errc::kCorrupt, fmt::format("stream {} was never created", id.value()));
  }
  if (!by_name_.emplace(record.name(), id).second) {
    return fail(Errc::kCorrupt, fmt::format("two streams are called '{}'", record.name()));
  }
  net::StreamRoute stream{.id = id,
                          .name = record.name(),
                          .shards = {},
                          .created = wall_time(record.created_us()),
                          .creator = record.creator()};
  net::decode_current_settings(record, stream);
  for (const std::uint32_t group : record.shard_groups()) stream.shards.emplace_back(group);
  TRY(decode_moved(record, stream));
  TRY(decode_growths(record, stream));
  add_to_quota(stream);
  if (stream.pending) pending_streams_.insert(id);
  streams_.emplace(id, std::move(stream));
  table_ = nullptr;
  return {};
}

}  // namespace lignum::server
