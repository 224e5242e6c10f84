#include "server/state/meta/meta_state.h"

#include <fmt/format.h>
#include <google/protobuf/repeated_ptr_field.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "net/proto/commands.pb.h"
#include "net/proto/parse_proto.h"
#include "net/proto/rules.pb.h"
#include "net/routing/routing_table.h"
#include "net/routing/shard_moves.h"
#include "net/routing/stream_route.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "raft/membership.h"
#include "server/access/access_table.h"
#include "server/base/stream_validation.h"
#include "server/state/meta/cluster_map.h"
#include "server/state/meta/document_table.h"
#include "server/state/meta/placement.h"
#include "server/state/meta/rule_table.h"
#include "server/state/meta/stream_config.h"
#include "server/state/meta/stream_growth.h"
#include "server/state/meta/user_table.h"
#include "server/state/shard/shard_state.h"
#include "server/state/shard/shard_state_codec.h"
#include "storage/format/feature_level.h"
#include "storage/format/record_batch.h"

namespace lignum::server {

namespace {

constexpr std::uint32_t kProducersAtOnceMax = 1'000'000;
// Beyond this number of rotations, the oldest token is forgotten.
constexpr std::size_t kClusterKeysMax = 1000;

// A recovery from a lost quorum may lose metadata entries whose ids are in use in other groups, so
// ids are skipped. A producer with a reused id would have its first batch treated as a duplicate.
constexpr std::uint64_t kStreamsPassedOver = std::uint64_t{1} << 44;
constexpr std::int64_t kProducersPassedOver = std::int64_t{1} << 52;
// After a restore: clients that know the old cluster ignore tables with a lower epoch.
constexpr std::uint64_t kEpochsPassedOver = std::uint64_t{1} << 32;

net::NodeRoute node_from_command(const schema::SetAddress& command) {
  return {.replica = {.node = NodeId(command.node()),
                      .incarnation = NodeIncarnation(command.incarnation())},
          .address = command.address(),
          .start = command.start(),
          .boot_id = command.boot_id(),
          .max_feature_level = stored_feature_level(command.max_feature_level()),
          .zone = command.zone()};
}

std::vector<GroupReplicas> group_nodes(
    const google::protobuf::RepeatedPtrField<schema::GroupNodes>& groups) {
  std::vector<GroupReplicas> out;
  for (const schema::GroupNodes& group : groups) {
    out.push_back({.group = GroupId(group.group()), .nodes = {}});
    for (const std::uint32_t node : group.nodes()) out.back().nodes.emplace_back(node);
  }
  return out;
}

PlacementRule placement_rule_of(const auto& command) {
  return command.distinct_groups() ? PlacementRule::kConsecutive : PlacementRule::kHashed;
}

MetaOutcome outcome_or_error(const Result<void>& applied, MetaOutcome outcome) {
  return applied ? std::move(outcome) : MetaOutcome(applied.error());
}

Result<void> change_node(const schema::MetaCommand& command, ClusterMap& map) {
  if (command.has_remove_node()) return map.remove_node(NodeId(command.remove_node().node()));
  if (command.has_set_address()) return map.set_address(node_from_command(command.set_address()));
  if (command.has_set_draining())
    return map.set_draining(NodeId(command.set_draining().node()),
                            command.set_draining().draining());
  return map.set_cordoned(NodeId(command.set_cordoned().node()), command.set_cordoned().cordoned());
}

MetaOutcome apply_growth(const schema::GrowStream& command, MetaState& state) {
  const AnnouncedShards announced = decode_announced(command.announced());
  return outcome_or_error(state.note_growth(StreamId(command.stream()), announced), MapChanged{});
}

// A new user or role must not inherit the rules of a former one, whose history may have values from
// streams that the new one may not read.
Result<void> check_owns_no_rules(const schema::MetaCommand& command, const UserTable& users,
                                 const RuleTable& rules) {
  const std::string& name =
      (command.has_add_role() ? command.add_role() : command.add_user().user()).name();
  if (name.empty() || users.table()->contains(name)) return {};
  const auto set = rules.table();
  for (const auto& [rule_name, rule] : set->rules) {
    if (rule->owner() != name) continue;
    return fail(
        Errc::kInvalidArgument,
        fmt::format("the rule '{}' belongs to a former user or role called '{}'; delete it, "
                    "or give it another --owner first",
                    rule_name, name));
  }
  return {};
}

}  // namespace

// No table is built yet; an empty one already reports that it knows no streams.
MetaState::MetaState() = default;

Result<void> MetaState::apply(const Entry& entry) {
  if (entry.header.kind == EntryKind::kBatch) {
    return fail(Errc::kCorrupt, fmt::format("entry {} of the metadata group is a record batch",
                                            entry.header.index.value()));
  }
  if (entry.header.kind == EntryKind::kMembership) return note_recovery(entry);
  if (entry.header.kind != EntryKind::kCommand) return {};
  schema::MetaCommand command;
  const Bytes bytes = entry.payload.bytes();
  if (!parse_proto(command, bytes) || command.body_case() == schema::MetaCommand::BODY_NOT_SET ||
      !schema::Document::Kind_IsValid(command.documents().document().kind()) ||
      (command.has_rules() && command.rules().body_case() == schema::RuleCommand::BODY_NOT_SET)) {
    return fail(Errc::kCorrupt,
                fmt::format("entry {} of the metadata group is not a command this build knows",
                            entry.header.index.value()));
  }
  const WallTime now = entry.header.append_time;
  last_outcome_ = command.has_audit() ? execute_audited(command, now) : execute(command, now);
  return {};
}

MetaOutcome MetaState::execute_audited(const schema::MetaCommand& command, WallTime now) {
  if (const auto room = audit_.check_room(command.audit()); !room) return room.error();
  const Epoch before = epoch_;
  MetaOutcome outcome = execute(command, now);
  const auto* const created = std::get_if<StreamCreated>(&outcome);
  const bool unchanged =
      std::holds_alternative<Error>(outcome) || (created != nullptr && created->existed);
  // Some commands keep the changes that they have made before an error.
  if (!unchanged || epoch_ != before) audit_.add(command.audit());
  return outcome;
}

Result<void> MetaState::note_recovery(const Entry& entry) {
  TRY_ASSIGN(membership, raft::decode_membership(entry.payload.bytes()));
  if (membership.recovery <= recovery_) return {};
  // A recovery that is missing from this log may also have allocated ids.
  const std::uint64_t steps = membership.recovery - recovery_;
  recovery_ = membership.recovery;
  audit_.note_recovery(steps, entry.header.append_time);
  next_stream_ = StreamId(next_stream_.value() + steps * kStreamsPassedOver);
  next_producer_ =
      ProducerId(next_producer_.value() + static_cast<std::int64_t>(steps) * kProducersPassedOver);
  epoch_ = epoch_.next();
  cluster_changed_ = true;
  table_ = nullptr;
  return {};
}

// A forming cluster may turn out to be the second one, so it must not acknowledge anything. All
// other data depends on a stream or a user.
MetaOutcome MetaState::execute(const schema::MetaCommand& command, WallTime now) {
  if (!founders_.empty() && (command.has_create_stream() || command.has_add_user()))
    return forming_error(founders_);
  switch (command.body_case()) {
    case schema::MetaCommand::kCompleteBootstrap:
      return complete_bootstrap();
    case schema::MetaCommand::kAddAuditEvents:
    case schema::MetaCommand::kAuditCopied:
      return outcome_or_error(audit_.apply(command, now), AuditChanged{});
    case schema::MetaCommand::kInitCluster:
      return init_cluster(command.init_cluster());
    case schema::MetaCommand::kCreateStream:
      return create_stream(command.create_stream(), now);
    case schema::MetaCommand::kChangeStream:
      return change_stream(command.change_stream());
    case schema::MetaCommand::kNoteGrowth:
      return apply_growth(command.note_growth(), *this);
    case schema::MetaCommand::kDeleteStream:
      return delete_stream(command.delete_stream());
    case schema::MetaCommand::kUndoStream:
      return undo_stream(command.undo_stream());
    case schema::MetaCommand::kEndPending:
      return end_pending(command.end_pending());
    case schema::MetaCommand::kAllocateProducers:
      return allocate_producers(command.allocate_producers().count());
    case schema::MetaCommand::kAddNode:
      return add_node(command.add_node());
    case schema::MetaCommand::kRemoveNode:
    case schema::MetaCommand::kSetAddress:
    case schema::MetaCommand::kSetDraining:
    case schema::MetaCommand::kSetCordoned:
      return map_changed(change_node(command, map_));
    case schema::MetaCommand::kSetReplicas:
      return set_replicas(command.set_replicas());
    case schema::MetaCommand::kAddGroups:
      return add_groups(command.add_groups());
    case schema::MetaCommand::kAcceptDiskLimit:
      return accept_disk_limit(command.accept_disk_limit());
    case schema::MetaCommand::kSetToken:
      return set_token(command.set_token());
    case schema::MetaCommand::kRaiseFeatureLevel:
      return map_changed(raise_feature_level(FeatureLevel(command.raise_feature_level())));
    case schema::MetaCommand::kAddUser:
    case schema::MetaCommand::kSetUser:
    case schema::MetaCommand::kRemoveUser:
    case schema::MetaCommand::kAddKey:
    case schema::MetaCommand::kRemoveKey:
    case schema::MetaCommand::kAddRole:
    case schema::MetaCommand::kSetRole:
    case schema::MetaCommand::kRemoveRole:
    case schema::MetaCommand::kAddProvider:
    case schema::MetaCommand::kSetProvider:
    case schema::MetaCommand::kRemoveProvider:
    case schema::MetaCommand::kLogIn:
    case schema::MetaCommand::kRemoveExpiredUs:
    case schema::MetaCommand::kNoteKeyUse:
      return outcome_or_error(change_users(command, now), UsersChanged{});
    case schema::MetaCommand::kRules:
      return outcome_or_error(change_rules(command.rules(), now), MapChanged{});
    case schema::MetaCommand::kDocuments:
      return outcome_or_error(change_document(command.documents(), now), MapChanged{});
    case schema::MetaCommand::kPlanMove:
    case schema::MetaCommand::kNoteSection:
    case schema::MetaCommand::kForgetSection:
    case schema::MetaCommand::kBalanceOff:
      return outcome_or_error(change_moves(command, now), MapChanged{});
    case schema::MetaCommand::BODY_NOT_SET:
      break;
  }
  return Error(Errc::kInternal, "a command without a body");
}

MetaOutcome MetaState::init_cluster(const schema::InitCluster& command) {
  if (cluster_) return ClusterInitialized{};
  ClusterId id{};
  if (command.cluster_id().size() != id.size() || command.groups().empty()) {
    return Error(Errc::kInvalidArgument, "a cluster needs an id of 16 bytes and a data group");
  }
  std::memcpy(id.data(), command.cluster_id().data(), id.size());
  cluster_ = id;
  ring_version_ = command.ring_version();
  feature_level_ = stored_feature_level(command.feature_level());
  founders_.assign(command.founders().begin(), command.founders().end());
  std::vector<net::NodeRoute> nodes;
  nodes.push_back({.replica = {.node = NodeId(command.node()),
                               .incarnation = NodeIncarnation(command.node_incarnation())},
                   .address = {}});
  for (const schema::NodeRecord& other : command.others()) {
    nodes.push_back({.replica = {.node = NodeId(other.node()),
                                 .incarnation = NodeIncarnation(other.incarnation())},
                     .address = {}});
  }
  for (const std::uint32_t group : command.groups()) data_groups_.emplace_back(group);
  map_.begin(nodes, data_groups_);
  epoch_ = epoch_.next();
  cluster_changed_ = true;
  table_ = nullptr;
  return ClusterInitialized{};
}

MetaOutcome MetaState::create_stream(const schema::CreateStream& command, WallTime now) {
  if (!cluster_) return Error(Errc::kUnavailable, "the cluster is not initialized yet");
  if (auto checked = check_stream_name(command.name()); !checked) return checked.error();
  if (auto checked = check_shard_count(command.shards()); !checked) return checked.error();
  auto new_stream = apply_stream_command(
      {.id = {}, .name = command.name(), .shards = std::vector<GroupId>(command.shards())},
      net::settings_of(command));
  if (!new_stream) return new_stream.error();
  if (const net::StreamRoute* stream = find(command.name())) {
    const auto same =
        check_same_settings(*stream, {.shards = command.shards(),
                                      .retention_ms = new_stream->retention_ms,
                                      .retention_bytes = new_stream->retention_bytes});
    if (!same) return same.error();
    return StreamCreated{.id = stream->id, .existed = true};
  }
  if (streams_.size() >= kStreamsMax) {
    // Not kOverloaded: clients would retry, and hold up their records for other streams.
    return Error(
        Errc::kInvalidArgument,
        fmt::format("stream limit reached ({} streams); delete some with --now", streams_.size()));
  }
  if (auto checked = check_shard_quota(command.creator(), command.shards()); !checked) {
    return checked.error();
  }
  const StreamId id(next_stream_.value() + command.pick() % kIdsPerStream);
  next_stream_ = StreamId(next_stream_.value() + kIdsPerStream);
  new_stream->id = id;
  new_stream->shards = place_stream(id, command.shards(), data_groups_, placement_rule_of(command));
  new_stream->created = now;
  new_stream->creator = command.creator();
  new_stream->from_kafka = command.from_kafka();
  add_to_quota(*new_stream);
  streams_.emplace(id, *std::move(new_stream));
  by_name_.emplace(command.name(), id);
  metadata_changed(id);
  return StreamCreated{.id = id};
}

std::optional<std::uint32_t> MetaState::shard_quota(const std::string& creator) const {
  const auto users = users_.table();
  const auto user = users->find(creator);
  if (user == users->end() || user->second.may(Permission::kAdmin, {})) return std::nullopt;
  return user->second.max_shards.value_or(kDefaultMaxShards);
}

Result<void> MetaState::check_shard_quota(const std::string& creator, std::uint32_t shards) const {
  const auto limit = shard_quota(creator);
  const auto found = shards_by_creator_.find(creator);
  const std::uint64_t owned_shards = found == shards_by_creator_.end() ? 0 : found->second;
  if (!limit || owned_shards + shards <= *limit) return {};
  // Not kOverloaded, for the same reason as at the stream limit.
  return fail(Errc::kInvalidArgument,
              fmt::format("user '{}' has created {} of at most {} shards, and the stream needs {}; "
                          "delete streams, or raise the limit with: logctl users set {} "
                          "--max-shards N",
                          creator, owned_shards, *limit, shards, creator));
}

MetaOutcome MetaState::change_stream(const schema::ChangeStream& command) {
  const net::StreamRoute* found = find(command.name());
  if (found == nullptr || found->is_deleted()) {
    return Error(Errc::kNotFound, fmt::format("stream '{}' does not exist", command.name()));
  }
  auto updated = apply_stream_command(*found, net::settings_of(command));
  if (updated && command.has_shards())
    updated = with_shards(*updated, command.shards(), placement_rule_of(command));
  if (!updated) return updated.error();
  if (command.has_pending())
    add_pending_limits(*updated, net::decode_pending(command.pending()), found->pending);
  replace_stream(*std::move(updated));
  return StreamChanged{.id = found->id};
}

Result<net::StreamRoute> MetaState::with_shards(net::StreamRoute stream, std::uint32_t shards,
                                                PlacementRule rule) const {
  TRY(check_growth(stream, shards));
  const auto added = static_cast<std::uint32_t>(shards - stream.target_shards());
  if (added == 0) return stream;
  TRY(check_shard_quota(stream.creator, added));
  std::uint64_t total_shards = 0;
  for (const auto& [creator, owned] : shards_by_creator_) total_shards += owned;
  return plan_growth(std::move(stream), shards, data_groups_, rule, streams_, total_shards);
}

Result<void> MetaState::note_growth(StreamId id, const AnnouncedShards& announced) {
  const auto found = streams_.find(id);
  if (found == streams_.end()) return fail(Errc::kNotFound, "the stream was deleted");
  TRY(check_shard_count(static_cast<std::uint32_t>(announced.groups.size())));
  if (announced.groups.size() > found->second.shards.size()) {
    replace_stream(list_announced(found->second, announced, data_groups_, next_producer_));
  }
  return {};
}

void MetaState::replace_stream(net::StreamRoute stream) {
  net::StreamRoute& old = streams_.at(stream.id);
  remove_from_quota(old);
  old = std::move(stream);
  add_to_quota(old);
  metadata_changed(old.id);
}

Result<void> MetaState::change_moves(const schema::MetaCommand& command, WallTime now) {
  TRY_ASSIGN(stream, moves_.apply(command, now, streams_, data_groups_));
  if (stream) metadata_changed(*stream);
  return {};
}

Result<void> MetaState::change_users(const schema::MetaCommand& command, WallTime now) {
  TRY(check_owns_no_rules(command, users_, rules_));
  Result<void> applied = users_.apply(command, now);
  // External users are also removed by expiry, by other logins and with their provider, so only the
  // most frequent command is exempt. A new user with the same name must inherit nothing.
  if (!command.has_note_key_use()) {
    documents_.forget_removed_users(
        [this](std::string_view name) { return users_.table()->contains(name); });
  }
  return applied;
}

Result<void> MetaState::change_rules(const schema::RuleCommand& command, WallTime now) {
  TRY(rules_.apply(command, now));
  if (command.has_remove_rule()) {
    // Alerts and metrics share their names.
    documents_.unmark({.list = "alerts", .id = command.remove_rule()});
    documents_.unmark({.list = "metrics", .id = command.remove_rule()});
  } else if (command.has_remove_receiver()) {
    documents_.unmark({.list = "receivers", .id = command.remove_receiver()});
  }
  return {};
}

// The references are checked here, because a removal may have been committed since the request was
// validated. A marker without an object would let its set prune the next object with that name.
Result<void> MetaState::change_document(const schema::DocumentCommand& command, WallTime now) {
  const schema::Document& document = command.document();
  if (!document.owner().empty() && !users_.table()->contains(document.owner())) {
    return fail(Errc::kInvalidArgument,
                fmt::format("owner: there is no user or role '{}'", document.owner()));
  }
  if (document.kind() == schema::Document::MARKER && !exists(MarkedObject::of(document.name()))) {
    return fail(Errc::kNotFound, fmt::format("'{}' does not exist", document.name()));
  }
  return documents_.apply(command, now);
}

bool MetaState::exists(const MarkedObject& object) const {
  if (object.list == "streams") return find(object.id) != nullptr;
  if (object.list == "receivers") return rules_.table()->receivers.contains(object.id);
  if (object.list == "alerts" || object.list == "metrics") {
    const auto set = rules_.table();
    const auto rule = set->rules.find(object.id);
    return rule != set->rules.end() && rule->second->query().metric() == (object.list == "metrics");
  }
  if (object.list == "users" || object.list == "roles") {
    const auto users = users_.table();
    const auto user = users->find(object.id);
    return user != users->end() &&
           (user->second.kind == UserKind::kRole) == (object.list == "roles");
  }
  const auto kind = document_kind_of(object.list);
  return kind && *kind != schema::Document::MARKER && documents_.contains(*kind, object.id);
}

MetaOutcome MetaState::allocate_producers(std::uint32_t count) {
  const std::int64_t ids = count * kIdsPerProducer;
  if (count == 0 || count > kProducersAtOnceMax ||
      next_producer_.value() > kContentIds.value() - ids) {
    return Error(Errc::kInvalidArgument,
                 fmt::format("cannot allocate ids for {} producers at once", count));
  }
  const ProducerId first = next_producer_;
  next_producer_ = ProducerId(first.value() + ids);
  cluster_changed_ = true;
  return ProducersAllocated{.first = first, .count = count};
}

MetaOutcome MetaState::add_node(const schema::AddNode& command) {
  if (!cluster_) return Error(Errc::kUnavailable, "the cluster is not initialized yet");
  if (FeatureLevel(command.max_feature_level()) < feature_level_) {
    return Error(Errc::kUnsupported,
                 fmt::format("the new node does not support the cluster's feature level {}; "
                             "install the version of the other nodes",
                             feature_level_.value()));
  }
  const std::size_t before = map_.nodes().size();
  const auto added = map_.add_node(
      NodeIncarnation(command.incarnation()),
      command.has_replaces() ? std::optional(NodeId(command.replaces())) : std::nullopt);
  if (!added) return added.error();
  const bool existed = map_.nodes().size() == before && !command.has_replaces();
  if (!existed) static_cast<void>(map_changed({}));
  return NodeAdded{.id = *added};
}

MetaOutcome MetaState::set_replicas(const schema::SetReplicas& command) {
  Result<void> outcome;
  for (const GroupReplicas& wanted : group_nodes(command.groups())) {
    // Changes made before a failure are kept.
    outcome = map_.set_replicas(wanted, epoch_.next());
    if (!outcome) break;
  }
  static_cast<void>(map_changed({}));
  return outcome ? MetaOutcome(MapChanged{}) : MetaOutcome(outcome.error());
}

MetaOutcome MetaState::add_groups(const schema::AddGroups& command) {
  if (!cluster_) return Error(Errc::kUnavailable, "the cluster is not initialized yet");
  std::vector<GroupReplicas> groups = group_nodes(command.groups());
  if (data_groups_.size() + groups.size() > ClusterMap::kGroupsMax) {
    return Error(Errc::kOverloaded, fmt::format("a cluster has at most {} groups; this one has {}",
                                                ClusterMap::kGroupsMax, data_groups_.size()));
  }
  for (GroupReplicas& wanted : groups) {
    wanted.group = GroupId(data_groups_.back().value() + 1);
    if (const auto added = map_.add_group(wanted, epoch_.next()); !added) {
      // The groups added so far are kept.
      static_cast<void>(map_changed({}));
      return added.error();
    }
    data_groups_.push_back(wanted.group);
  }
  return map_changed({});
}

TokenState MetaState::token_state(std::string_view cluster_key) const {
  if (std::ranges::find(cluster_keys_, cluster_key) == cluster_keys_.end()) return TokenState::kNew;
  return cluster_key == cluster_keys_.back() ? TokenState::kCurrent : TokenState::kRetired;
}

MetaOutcome MetaState::complete_bootstrap() {
  founders_.clear();
  return map_changed({});
}

// The routing table does not have the limit, so its epoch stays.
MetaOutcome MetaState::accept_disk_limit(std::uint64_t bytes) {
  accepted_disk_limit_ = bytes;
  cluster_changed_ = true;
  return MapChanged{};
}

MetaOutcome MetaState::set_token(const schema::SetToken& command) {
  const TokenState state = token_state(command.cluster_key());
  if (command.cluster_key().empty() || state == TokenState::kRetired) {
    return Error(Errc::kInvalidArgument, "the cluster key is empty, or its token was rotated");
  }
  if (state == TokenState::kCurrent) return TokenSet{};
  if (cluster_keys_.size() >= kClusterKeysMax) cluster_keys_.erase(cluster_keys_.begin());
  cluster_keys_.push_back(command.cluster_key());
  cluster_changed_ = true;
  return TokenSet{};
}

Result<void> MetaState::raise_feature_level(FeatureLevel level) {
  if (!cluster_) return fail(Errc::kUnavailable, "the cluster is not initialized yet");
  if (level <= feature_level_) return {};
  for (const net::NodeRoute& node : map_.nodes()) TRY(check_node_supports(node, level));
  feature_level_ = level;
  return {};
}

MetaOutcome MetaState::map_changed(const Result<void>& outcome) {
  if (!outcome) return outcome.error();
  epoch_ = epoch_.next();
  cluster_changed_ = true;
  table_ = nullptr;
  return MapChanged{};
}

const net::StreamRoute* MetaState::find(std::string_view name) const {
  const auto found = by_name_.find(name);
  return found == by_name_.end() ? nullptr : &streams_.at(found->second);
}

void MetaState::metadata_changed(StreamId stream) {
  epoch_ = epoch_.next();
  cluster_changed_ = true;
  changed_streams_.insert(stream);
  pending_streams_.erase(stream);
  if (const auto found = streams_.find(stream); found != streams_.end() && found->second.pending)
    pending_streams_.insert(stream);
  if (table_) stale_streams_.insert(stream);
}

const MetaOutcome& MetaState::last_outcome() const {
  CHECK(last_outcome_.has_value());
  return *last_outcome_;
}

std::shared_ptr<const net::RoutingTable> MetaState::table() const {
  if (table_ && stale_streams_.empty()) return table_;
  std::shared_ptr<net::RoutingTable> next;
  if (!table_) {
    next = std::make_shared<net::RoutingTable>(epoch_, data_groups_, streams_);
    std::vector<net::NodeRoute> nodes = map_.nodes();
    std::ranges::sort(nodes, {}, &net::NodeRoute::replica);
    next->set_nodes(std::move(nodes));
    next->set_next_node(map_.next_node());
    next->set_group_routes(map_.groups());
    next->set_founders(founders_);
    next->set_feature_level(feature_level_);
  } else {
    const std::vector<StreamId> changed(stale_streams_.begin(), stale_streams_.end());
    next = std::make_shared<net::RoutingTable>(table_->changed(epoch_, changed, streams_));
  }
  next->set_next_stream(next_stream_);
  table_ = std::move(next);
  stale_streams_.clear();
  return table_;
}

void MetaState::set_sections(ShardKey shard, std::vector<net::Section> sections) {
  net::StreamRoute& stream = streams_.at(shard.stream);
  stream.shards.at(shard.shard.value()) = sections.back().group;
  stream.moved.erase(shard.shard);
  if (sections.back().number > 0) stream.moved[shard.shard].sections = std::move(sections);
  metadata_changed(shard.stream);
}

void MetaState::reset() { *this = MetaState(); }

void MetaState::rebuild_for_restore(const ClusterId& cluster, const net::NodeRoute& node) {
  cluster_ = cluster;
  map_ = ClusterMap();
  map_.begin({node}, data_groups_);
  // A test of the restore must not notify the receivers of the running cluster.
  rules_.pause_alerts();
  // A restore without a key omits the external users.
  documents_.forget_removed_users(
      [this](std::string_view name) { return users_.table()->contains(name); });
  // A backup can omit deleted streams. Their sets must not prune a later stream of the same name.
  const auto documents = documents_.table();
  for (const auto& [id, marker] : *documents->markers) {
    const MarkedObject object = MarkedObject::of(id);
    if (object.list == "streams" && find(object.id) == nullptr) documents_.unmark(object);
  }
  // The restore may be meant to repair that very mistake.
  for (auto& [id, stream] : streams_) {
    if (!stream.pending || stream.is_deleted()) continue;
    stream.pending.reset();
    metadata_changed(id);
  }
  // The new groups have had no recovery.
  recovery_ = 0;
  audit_.note_restore();
  next_stream_ = StreamId(next_stream_.value() + kStreamsPassedOver);
  next_producer_ = ProducerId(next_producer_.value() + kProducersPassedOver);
  epoch_ = Epoch(epoch_.value() + kEpochsPassedOver);
  cluster_changed_ = true;
  table_ = nullptr;
}

}  // namespace lignum::server
