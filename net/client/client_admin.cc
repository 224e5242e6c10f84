// The requests of Client that manage streams, nodes and users.

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <functional>
#include <future>
#include <map>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/asking_client.h"
#include "net/client/call.h"
#include "net/client/client.h"
#include "net/client/client_convert.h"
#include "net/proto/access.pb.h"
#include "net/proto/client.pb.h"
#include "net/proto/cluster.pb.h"
#include "net/wire/message.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"

namespace lignum::net {

namespace {

// True if a node that has the shard described it.
bool is_described(const StreamDescription::Shard& shard) {
  return !shard.elsewhere && !shard.unavailable;
}

// The shards of one bulk request for sizes.
struct SizeRequest {
  std::vector<std::pair<StreamDescription*, StreamDescription::Shard*>> shards;
  std::future<CallResult> result;

  [[nodiscard]] wire::Request encode() const {
    wire::Request request;
    wire::BulkRequest& bulk = *request.mutable_bulk();
    bulk.mutable_offsets()->set_with_bytes(true);
    for (const auto& [stream, shard] : shards) {
      bulk.set_group(shard->group.value());
      wire::BulkShard& asked = *bulk.add_shards();
      asked.set_stream(stream->id.value());
      asked.set_shard(shard->number.value());
    }
    return request;
  }

  // Waits for the reply. Returns the streams with shards that the node has declined.
  [[nodiscard]] std::vector<StreamDescription*> finish() {
    const CallResult reply = result.get();
    const auto& results = reply.response.bulk().results();
    std::vector<StreamDescription*> declined;
    if (reply.error || std::cmp_not_equal(results.size(), shards.size())) {
      for (const auto& [stream, shard] : shards) {
        shard->unavailable = reply.error.value_or(wrong_answer());
      }
      return declined;
    }
    auto next = shards.begin();
    for (const wire::BulkResult& each : results) {
      const auto [stream, shard] = *next++;
      if (!each.has_offsets()) declined.push_back(stream);
      shard->start = Offset(each.offsets().start_offset());
      shard->next = Offset(each.offsets().watermark());
      shard->bytes = each.offsets().bytes();
      shard->last_append = each.offsets().watermark_after_us();
    }
    return declined;
  }
};

std::vector<SizeRequest> size_requests(std::span<StreamDescription> streams) {
  std::vector<SizeRequest> requests;
  // The request of each group that is being filled.
  std::map<GroupId, std::size_t> open;
  for (StreamDescription& stream : streams) {
    for (StreamDescription::Shard& shard : stream.shards) {
      const auto [at, is_new] = open.try_emplace(shard.group, requests.size());
      if (is_new) requests.emplace_back();
      auto& shards = requests[at->second].shards;
      shards.emplace_back(&stream, &shard);
      if (shards.size() == kBulkShardsMax) open.erase(at);
    }
  }
  return requests;
}

}  // namespace

Result<wire::StreamInfo> AskingClient::resolve(std::string_view name) {
  wire::Request request;
  request.mutable_resolve()->add_names(std::string(name));
  TRY_ASSIGN(response, ask(std::move(request), std::nullopt, Retry::kIdempotent));
  const auto& streams = response.resolve().streams();
  const auto found = std::ranges::find(streams, name, &wire::StreamInfo::name);
  if (found == streams.end()) {
    return fail(Errc::kNotFound, "stream '" + std::string(name) + "' does not exist");
  }
  return *found;
}

Result<StreamDescription> AskingClient::create_stream(std::string_view name,
                                                      StreamOptions options) {
  // The server checks the whole name. This check gives a better message.
  if (name.starts_with('-')) {
    return fail(Errc::kInvalidArgument,
                "a stream name must not begin with '-': a command line takes it for a flag");
  }
  wire::Request request;
  wire::CreateStreamRequest& body = *request.mutable_create_stream();
  body.set_name(std::string(name));
  if (options.shards) {
    body.set_shards(*options.shards);
  }
  if (options.retention) {
    body.set_retention_ms(options.retention->count() < 0 ? -1 : options.retention->count());
  }
  if (options.retention_bytes) {
    body.set_retention_bytes(*options.retention_bytes);
  }
  for (const auto& [setting, value] : options.config) {
    wire::ConfigEntry& entry = *body.add_config();
    entry.set_name(setting);
    entry.set_value(value);
  }
  // Safe to repeat: creating an existing stream with the same settings returns it.
  TRY_ASSIGN(response, ask(std::move(request), std::nullopt, Retry::kIdempotent));
  if (!response.has_create_stream()) {
    return std::unexpected(wrong_answer());
  }
  return description_of(response.create_stream().stream());
}

Result<StreamDescription> AskingClient::change_stream(std::string_view name,
                                                      StreamChanges changes) {
  wire::Request request;
  wire::ChangeStreamRequest& body = *request.mutable_change_stream();
  body.set_name(std::string(name));
  if (changes.retention) {
    body.set_retention_ms(changes.retention->count() < 0 ? -1 : changes.retention->count());
  }
  if (changes.retention_bytes) {
    body.set_retention_bytes(*changes.retention_bytes);
  }
  TRY_ASSIGN(response, ask(std::move(request), std::nullopt, Retry::kIdempotent));
  if (!response.has_change_stream()) {
    return std::unexpected(wrong_answer());
  }
  return description_of(response.change_stream().stream());
}

Result<std::vector<StreamDescription>> AskingClient::list_streams() {
  return list_admitted([](const StreamDescription&) { return Result<void>(); });
}

Result<std::vector<StreamDescription>> AskingClient::list_admitted(
    const std::function<Result<void>(const StreamDescription&)>& admit) {
  std::vector<StreamDescription> streams;
  std::string after;
  bool unconfirmed = false;
  for (bool more = true; more;) {
    wire::Request request;
    request.mutable_list_streams()->set_after(after);
    TRY_ASSIGN(response, ask(std::move(request), std::nullopt, Retry::kIdempotent));
    if (!response.has_list_streams()) {
      return std::unexpected(wrong_answer());
    }
    const wire::ListStreamsReply& page = response.list_streams();
    unconfirmed = unconfirmed || page.unconfirmed();
    // An empty list could not carry the mark.
    if (page.unconfirmed() && page.streams().empty()) {
      return fail(Errc::kUnavailable,
                  "the node knows no stream, but cannot reach a leader of group 0 to confirm that; "
                  "see 'logctl cluster status'");
    }
    for (const wire::StreamInfo& stream : page.streams()) {
      // The names must ascend, or a faulty server could keep this loop running for ever.
      if (stream.name() <= after) {
        return std::unexpected(wrong_answer());
      }
      after = stream.name();
      TRY(admit(streams.emplace_back(description_of(stream))));
      streams.back().unconfirmed = unconfirmed;
    }
    more = page.more() && page.streams_size() > 0;
  }
  return streams;
}

Result<StreamDescription> AskingClient::describe_stream(std::string_view name) {
  wire::Request request;
  request.mutable_describe_stream()->set_name(std::string(name));
  TRY_ASSIGN(response, ask(request, std::nullopt, Retry::kIdempotent));
  if (!response.has_describe_stream()) {
    return std::unexpected(wrong_answer());
  }
  StreamDescription stream = description_of(response.describe_stream());
  if (reaches_other_nodes()) complete(request, stream);
  return stream;
}

void AskingClient::measure_streams(std::span<StreamDescription> streams) {
  // All groups are asked at once, so that several without a node cost one time limit together.
  std::vector<SizeRequest> requests = size_requests(streams);
  const Retry retry = reaches_other_nodes() ? Retry::kIdempotent : Retry::kNever;
  for (SizeRequest& request : requests) {
    request.result = begin_to_ask(request.encode(), std::nullopt, retry, {});
  }
  std::set<StreamDescription*> declined;
  for (SizeRequest& request : requests) {
    for (StreamDescription* const stream : request.finish()) declined.insert(stream);
  }
  // These have moved shards, or were just created or deleted. A group that does not answer is
  // waited for only once.
  std::map<GroupId, Error> silent;
  for (StreamDescription* const stream : declined) {
    std::optional<Error> trouble;
    for (const StreamDescription::Shard& shard : stream->shards) {
      if (shard.unavailable) silent.emplace(shard.group, *shard.unavailable);
      if (silent.contains(shard.group)) trouble = silent.at(shard.group);
    }
    auto described = trouble ? std::unexpected(*trouble) : describe_stream(stream->name);
    if (described) stream->shards = std::move(described->shards);
    for (StreamDescription::Shard& shard : stream->shards) {
      if (described && shard.unavailable) silent.emplace(shard.group, *shard.unavailable);
      if (!described) shard.unavailable = described.error();
    }
  }
}

Result<StreamDescription> AskingClient::describe_sections(std::string_view name) {
  std::vector<StreamDescription::Shard> earlier;
  for (std::uint32_t from = 0;;) {
    wire::Request request;
    request.mutable_describe_stream()->set_name(std::string(name));
    request.mutable_describe_stream()->set_sections_from(from);
    TRY_ASSIGN(response, ask(std::move(request), std::nullopt, Retry::kIdempotent));
    if (!response.has_describe_stream()) return std::unexpected(wrong_answer());
    StreamDescription page = description_of(response.describe_stream());
    page.shards.insert(page.shards.begin(), earlier.begin(), earlier.end());
    if (!response.describe_stream().more()) return page;
    // The numbers must ascend, or a faulty server could keep this loop running for ever.
    if (page.shards.empty() || page.shards.back().number.value() + 1 <= from) {
      return std::unexpected(wrong_answer());
    }
    from = page.shards.back().number.value() + 1;
    earlier = std::move(page.shards);
  }
}

void AskingClient::complete(const wire::Request& request, StreamDescription& stream) {
  // One node of each group describes all its shards. All are asked at once, so that several groups
  // without a node cost one time limit together.
  std::map<GroupId, std::future<CallResult>> asked;
  for (const StreamDescription::Shard& shard : stream.shards) {
    if (is_described(shard) || asked.contains(shard.group)) continue;
    wire::Request again = request;
    again.mutable_describe_stream()->set_shard(shard.number.value());
    asked.emplace(shard.group, begin_to_ask(std::move(again),
                                            ShardKey{.stream = stream.id, .shard = shard.number},
                                            Retry::kIdempotent, {}));
  }
  for (auto& [group, answer] : asked) {
    const CallResult result = answer.get();
    const StreamDescription there = description_of(result.response.describe_stream());
    for (StreamDescription::Shard& shard : stream.shards) {
      if (shard.group != group) continue;
      const std::size_t number = shard.number.value();
      if (number < there.shards.size() && is_described(there.shards[number])) {
        shard = there.shards[number];
      } else if (!shard.unavailable) {
        shard.unavailable = result.error.value_or(
            Error(Errc::kUnavailable, "the node that was asked has no replica of it; try again"));
      }
    }
  }
}

Result<Offset> AskingClient::trim(std::string_view stream, ShardNumber shard, Offset before) {
  TRY_ASSIGN(info, resolve(stream));
  wire::Request request;
  wire::TrimRequest& body = *request.mutable_trim();
  body.set_stream(info.id());
  body.set_shard(shard.value());
  body.set_before_offset(before.value());
  // Safe to repeat: the first kept offset never decreases.
  TRY_ASSIGN(response,
             ask(std::move(request), ShardKey{.stream = StreamId(info.id()), .shard = shard},
                 Retry::kIdempotent));
  if (!response.has_trim()) {
    return std::unexpected(wrong_answer());
  }
  return Offset(response.trim().start_offset());
}

Result<void> AskingClient::delete_stream(std::string_view name) {
  wire::Request request;
  request.mutable_delete_stream()->set_name(std::string(name));
  // Not safe to repeat: it could delete a new stream with the same name.
  TRY_ASSIGN(response, ask(std::move(request), std::nullopt, Retry::kUnlessStarted));
  if (!response.has_delete_stream()) {
    return std::unexpected(wrong_answer());
  }
  return {};
}

// The part of AskingClient that manages nodes.

Result<wire::Response> AskingClient::ask(wire::Request request, std::optional<ShardKey> shard,
                                         Retry retry, Payload payload) {
  CallResult result = begin_to_ask(std::move(request), shard, retry, std::move(payload)).get();
  if (result.error) {
    return std::unexpected(*result.error);
  }
  return std::move(result.response);
}

Result<NodeStat> AskingClient::stat() {
  wire::Request request;
  request.mutable_stat();
  TRY_ASSIGN(response, ask(std::move(request), std::nullopt, Retry::kIdempotent));
  if (!response.has_stat()) {
    return std::unexpected(wrong_answer());
  }
  return stat_of(response.stat());
}

Result<std::vector<ClusterMember>> AskingClient::members() {
  wire::Request request;
  request.mutable_cluster();
  TRY_ASSIGN(response, ask(std::move(request), std::nullopt, Retry::kIdempotent));
  if (!response.has_cluster()) return std::unexpected(wrong_answer());
  std::vector<ClusterMember> members;
  for (const wire::ClusterNode& node : response.cluster().nodes()) {
    members.push_back({.node = NodeId(node.node()),
                       .address = node.address(),
                       .zone = node.zone(),
                       .draining = node.draining()});
  }
  return members;
}

Result<Epoch> AskingClient::wait_for_change(Epoch known) {
  wire::Request request;
  request.mutable_cluster()->set_above_epoch(known.value());
  TRY_ASSIGN(response, ask(std::move(request), std::nullopt, Retry::kIdempotent));
  if (!response.has_cluster()) return std::unexpected(wrong_answer());
  return Epoch(response.cluster().epoch());
}

Result<void> AskingClient::remove_node(NodeId node) {
  wire::Request request;
  request.mutable_remove_node()->set_node(node.value());
  TRY(ask(std::move(request), std::nullopt, Retry::kUnlessStarted));
  return {};
}

Result<std::vector<ReplicaMove>> AskingClient::drain_node(NodeId node, bool dry_run) {
  wire::Request request;
  request.mutable_drain_node()->set_node(node.value());
  request.mutable_drain_node()->set_draining(true);
  request.mutable_drain_node()->set_dry_run(dry_run);
  TRY_ASSIGN(response, ask(std::move(request), std::nullopt, Retry::kIdempotent));
  if (!response.has_drain_node()) return std::unexpected(wrong_answer());
  std::vector<ReplicaMove> moves;
  for (const wire::ReplicaMove& move : response.drain_node().moves()) {
    moves.push_back(
        {.group = GroupId(move.group()), .from = NodeId(move.from()), .to = NodeId(move.to())});
  }
  return moves;
}

Result<void> AskingClient::undrain_node(NodeId node) {
  wire::Request request;
  request.mutable_drain_node()->set_node(node.value());
  TRY(ask(std::move(request), std::nullopt, Retry::kIdempotent));
  return {};
}

Result<std::uint32_t> AskingClient::add_groups(std::uint32_t count) {
  wire::Request request;
  request.mutable_add_groups()->set_count(count);
  // A repetition would add them twice.
  TRY_ASSIGN(response, ask(std::move(request), std::nullopt, Retry::kUnlessStarted));
  if (!response.has_add_groups()) return std::unexpected(wrong_answer());
  return response.add_groups().groups();
}

Result<std::string> AskingClient::set_log_level(std::string_view level) {
  wire::Request request;
  request.mutable_set_log_level()->set_level(std::string(level));
  TRY_ASSIGN(response, ask(std::move(request), std::nullopt, Retry::kUnlessStarted));
  if (!response.has_set_log_level()) {
    return std::unexpected(wrong_answer());
  }
  return response.set_log_level().previous();
}

namespace {

// The part of AskingClient that manages users.

wire::User encode_user(const User& user) {
  wire::User out;
  out.set_name(user.name);
  for (const AccessRule& rule : user.rules) {
    wire::Rule& encoded = *out.add_rules();
    encoded.set_right(rule.right);
    encoded.set_names(rule.names);
  }
  out.set_write_rate(user.write_rate);
  out.set_read_rate(user.read_rate);
  out.set_search_cpu(user.search_cpu);
  if (user.max_shards) out.set_max_shards(*user.max_shards);
  return out;
}

User decode_user(const wire::User& user) {
  User out{.name = user.name(),
           .rules = {},
           .write_rate = user.write_rate(),
           .read_rate = user.read_rate(),
           .search_cpu = user.search_cpu(),
           .max_shards = user.has_max_shards() ? std::optional(user.max_shards()) : std::nullopt,
           .keys = {}};
  for (const wire::Rule& rule : user.rules()) out.rules.emplace_back(rule.right(), rule.names());
  for (const wire::UserKey& key : user.keys()) {
    out.keys.push_back(
        {.number = key.number(), .created = key.created_us(), .used = key.used_us()});
  }
  return out;
}

NewKey key_of(const wire::UsersReply& reply) {
  return {.key = reply.key(), .cluster_key = reply.cluster_key()};
}

}  // namespace

Result<wire::UsersReply> AskingClient::change_users(wire::UsersRequest change) {
  wire::Request request;
  *request.mutable_users() = std::move(change);
  // Not safe to repeat: a second attempt would fail, or make a second key.
  TRY_ASSIGN(response, ask(std::move(request), std::nullopt, Retry::kUnlessStarted));
  if (!response.has_users()) return std::unexpected(wrong_answer());
  return std::move(*response.mutable_users());
}

Result<std::vector<User>> AskingClient::list_users() {
  std::vector<User> users;
  std::string after;
  for (bool more = true; more;) {
    wire::Request request;
    request.mutable_users()->set_after(after);
    TRY_ASSIGN(response, ask(std::move(request), std::nullopt, Retry::kIdempotent));
    if (!response.has_users()) return std::unexpected(wrong_answer());
    for (const wire::User& user : response.users().users()) {
      // The names must ascend, or a faulty server could keep this loop running for ever.
      if (user.name() <= after) return std::unexpected(wrong_answer());
      after = user.name();
      users.push_back(decode_user(user));
    }
    more = response.users().more() && response.users().users_size() > 0;
  }
  return users;
}

Result<NewKey> AskingClient::add_user(const User& user) {
  wire::UsersRequest change;
  *change.mutable_add() = encode_user(user);
  TRY_ASSIGN(reply, change_users(std::move(change)));
  return key_of(reply);
}

Result<void> AskingClient::set_user(const User& user) {
  wire::UsersRequest change;
  *change.mutable_set() = encode_user(user);
  TRY(change_users(std::move(change)));
  return {};
}

Result<void> AskingClient::remove_user(std::string_view name) {
  wire::UsersRequest change;
  change.set_remove(std::string(name));
  TRY(change_users(std::move(change)));
  return {};
}

Result<NewKey> AskingClient::add_key(std::string_view user) {
  wire::UsersRequest change;
  change.set_add_key(std::string(user));
  TRY_ASSIGN(reply, change_users(std::move(change)));
  return key_of(reply);
}

Result<void> AskingClient::remove_key(std::string_view user, std::uint32_t number) {
  wire::UsersRequest change;
  change.mutable_remove_key()->set_user(std::string(user));
  change.mutable_remove_key()->set_number(number);
  TRY(change_users(std::move(change)));
  return {};
}

}  // namespace lignum::net
