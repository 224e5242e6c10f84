#include "net/client/admin/admin_client.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <future>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <tuple>
#include <utility>
#include <variant>
#include <vector>

#include "net/client/admin/access_admin.h"
#include "net/client/admin/admin_types.h"
#include "net/client/admin/consumer_requests.h"
#include "net/client/client.h"
#include "net/client/proto_convert.h"
#include "net/client/tail/tail_cursor.h"
#include "net/proto/access.pb.h"
#include "net/proto/client.pb.h"
#include "net/proto/cluster.pb.h"
#include "net/proto/consumers.pb.h"
#include "net/proto/moves.pb.h"
#include "net/proto/parse_proto.h"
#include "net/routing/stream_route.h"
#include "net/wire/call.h"
#include "net/wire/message_framing.h"
#include "net/wire/operation.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/feature_level.h"
#include "storage/format/offset_set.h"
#include "storage/format/record_erasure.h"

namespace lignum::net {

namespace {

// True if a node that has the shard described it, or knows that its group has dropped it.
bool is_described(const StreamDescription::Shard& shard) {
  return !shard.elsewhere && (!shard.unavailable || shard.unavailable->code() == Errc::kNotFound);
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
      if (is_deleted_name(stream->name)) request.set_include_deleted(true);
      bulk.set_group(shard->group.value());
      wire::BulkShard& requested = *bulk.add_shards();
      requested.set_stream(stream->id.value());
      requested.set_shard(shard->number.value());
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
        shard->unavailable = reply.error.value_or(unexpected_reply());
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
      if (each.offsets().has_tier()) shard->tier = tier_of(each.offsets().tier());
      shard->last_append = wall_time(each.offsets().watermark_after_us());
    }
    return declined;
  }
};

std::vector<SizeRequest> size_requests(std::span<StreamDescription> streams) {
  std::vector<SizeRequest> requests;
  // For each group, the index of the request being filled.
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

// Returns the first of the sorted `records`, as many as one erase request should name. The leader
// reads each batch in which a range of offsets begins or ends, and must do so within the deadline.
std::span<const RecordPosition> next_erase_part(std::span<const RecordPosition> records,
                                                const wire::StreamInfo& stream) {
  // Each offloaded batch may take a download of its own.
  const std::size_t scattered_batches_max = stream.settings().has_local_retention_ms() ? 16 : 500;
  records = records.first(std::min(records.size(), kEraseRangesMax));
  std::size_t batches = 0;
  WallTime counted;
  for (std::size_t i = 1; i < records.size(); ++i) {
    if (records[i].offset == records[i - 1].offset.next() || records[i].append_time == counted)
      continue;
    counted = records[i].append_time;
    if (++batches == scattered_batches_max) return records.first(i);
  }
  return records;
}

Result<void> admit_all(const StreamDescription& /*stream*/) { return {}; }

// Returns a request that only a node with confirmed metadata answers. Other nodes refuse it, so the
// usual retries find such a node. The reply has just the epoch, because no name sorts after "~".
wire::Request confirmation_request() {
  wire::Request request;
  request.mutable_resolve()->set_after("~");
  request.mutable_resolve()->set_linearizable(true);
  return request;
}

Error unconfirmed_list_error() {
  return {Errc::kUnavailable,
          "the list of streams may be out of date, because the metadata leader cannot be reached; "
          "see 'logctl status'"};
}

}  // namespace

Result<wire::StreamInfo> AdminClient::resolve(std::string_view name) {
  wire::Request request;
  request.set_include_deleted(is_deleted_name(name));
  request.mutable_resolve()->add_names(std::string(name));
  TRY_ASSIGN(response, call(std::move(request)));
  const auto& streams = response.resolve().streams();
  const auto found = std::ranges::find(streams, name, &wire::StreamInfo::name);
  if (found == streams.end()) {
    return fail(Errc::kNotFound, "stream '" + std::string(name) + "' does not exist");
  }
  return *found;
}

Result<StreamDescription> AdminClient::create_stream(std::string_view name, StreamOptions options) {
  // The server checks the whole name. This check gives a better message.
  if (name.starts_with('-')) {
    return fail(
        Errc::kInvalidArgument,
        "a stream name must not begin with '-', because command lines would parse it as a flag");
  }
  TRY_ASSIGN(response, call(create_stream_request(name, options)));
  return description_of(response.create_stream().stream());
}

Result<StreamDescription> AdminClient::change_stream(std::string_view name, StreamChanges changes) {
  TRY_ASSIGN(response, call(change_stream_request(name, changes)));
  return description_of(response.change_stream().stream());
}

Result<std::vector<StreamDescription>> AdminClient::list_streams() {
  return list_admitted(admit_all, Listing::kConfirmed);
}

Result<std::vector<StreamDescription>> AdminClient::list_known_streams() {
  return list_admitted(admit_all, Listing::kKnown);
}

Result<wire::Response> AdminClient::list_page(const wire::Request& request, Listing listing) {
  // ClientCore moves on after an unconfirmed page, but one node can be two of its endpoints.
  constexpr int kAttemptsMax = 3;
  TRY_ASSIGN(response, call(request));
  for (int attempt = 1; attempt < kAttemptsMax && response.list_streams().unconfirmed();
       ++attempt) {
    if (listing == Listing::kKnown) {
      if (!reaches_other_nodes()) break;
      auto other = call(request);
      if (!other) break;
      response = *std::move(other);
      continue;
    }
    // This outlasts an election, and leaves the client at a node that is up to date.
    if (const auto confirmed = call(confirmation_request()); !confirmed) {
      const Error& error = confirmed.error();
      return std::unexpected(error.may_retry() ? unconfirmed_list_error() : error);
    }
    TRY_ASSIGN(again, call(request));
    response = std::move(again);
  }
  if (listing != Listing::kKnown && response.list_streams().unconfirmed())
    return std::unexpected(unconfirmed_list_error());
  return response;
}

Result<std::vector<StreamDescription>> AdminClient::list_admitted(
    const CopyableFunction<Result<void>(const StreamDescription&)>& admit, Listing listing) {
  const bool deleted = listing == Listing::kDeleted;
  std::vector<StreamDescription> streams;
  std::string after;
  bool unconfirmed = false;
  for (bool more = true; more;) {
    wire::Request request;
    request.mutable_list_streams()->set_after(after);
    request.mutable_list_streams()->set_deleted(deleted);
    if (deleted) request.set_min_feature_level(kUndoLevel.value());
    const auto response = unconfirmed ? call(std::move(request)) : list_page(request, listing);
    // As long as a node has version 1.0, every deleted stream is purged at once.
    if (deleted && !response && response.error().code() == Errc::kUnsupported) return {};
    TRY(response);
    const wire::ListStreamsReply& page = response->list_streams();
    unconfirmed = unconfirmed || page.unconfirmed();
    for (const wire::StreamInfo& stream : page.streams()) {
      // The names must ascend, or a faulty server could keep this loop running forever.
      if (stream.name() <= after) {
        return std::unexpected(unexpected_reply());
      }
      after = stream.name();
      TRY(admit(streams.emplace_back(description_of(stream))));
    }
    more = page.more() && page.streams_size() > 0;
  }
  // An empty list has no entry that could carry the flag.
  if (unconfirmed && streams.empty()) return std::unexpected(unconfirmed_list_error());
  for (StreamDescription& stream : streams) stream.unconfirmed = unconfirmed;
  return streams;
}

Result<StreamDescription> AdminClient::describe_stream(std::string_view name) {
  wire::Request request;
  request.mutable_describe_stream()->set_name(std::string(name));
  TRY_ASSIGN(response, call(request));
  StreamDescription stream = description_of(response.describe_stream());
  if (reaches_other_nodes()) complete(request, stream);
  return stream;
}

namespace {

// Describes `stream`, unless one of its groups is in `silent`. Adds the groups that do not respond.
void measure_alone(AdminClient& client, StreamDescription& stream,
                   std::map<GroupId, Error>& silent) {
  std::optional<Error> error;
  for (const StreamDescription::Shard& shard : stream.shards) {
    if (shard.unavailable) silent.emplace(shard.group, *shard.unavailable);
    if (silent.contains(shard.group)) error = silent.at(shard.group);
  }
  auto described = error ? std::unexpected(*error) : client.describe_stream(stream.name);
  if (described) stream.shards = std::move(described->shards);
  for (StreamDescription::Shard& shard : stream.shards) {
    if (described && shard.unavailable && !is_described(shard))
      silent.emplace(shard.group, *shard.unavailable);
    if (!described) shard.unavailable = described.error();
  }
}

}  // namespace

void AdminClient::measure_streams(std::span<StreamDescription> streams) {
  // Query all groups concurrently, so that several unavailable groups cost a single timeout.
  std::vector<SizeRequest> requests = size_requests(streams);
  const Retry retry = reaches_other_nodes() ? Retry::kIdempotent : Retry::kNever;
  for (SizeRequest& request : requests) {
    request.result = send_request_async(request.encode(), std::nullopt, retry, {});
  }
  std::set<StreamDescription*> declined;
  for (SizeRequest& request : requests) {
    for (StreamDescription* const stream : request.finish()) declined.insert(stream);
  }
  // These streams have moved shards, or were just created or deleted. Wait only once for each
  // unresponsive group.
  std::map<GroupId, Error> silent;
  for (StreamDescription* const stream : declined) measure_alone(*this, *stream, silent);
}

Result<StreamDescription> AdminClient::describe_sections(std::string_view name) {
  std::vector<StreamDescription::Shard> earlier;
  for (std::uint32_t from = 0;;) {
    wire::Request request;
    request.mutable_describe_stream()->set_name(std::string(name));
    request.mutable_describe_stream()->set_sections_from(from);
    TRY_ASSIGN(response, call(std::move(request)));
    StreamDescription page = description_of(response.describe_stream());
    page.shards.insert(page.shards.begin(), earlier.begin(), earlier.end());
    if (!response.describe_stream().more()) return page;
    // The numbers must ascend, or a faulty server could keep this loop running forever.
    if (page.shards.empty() || page.shards.back().number.value() + 1 <= from) {
      return std::unexpected(unexpected_reply());
    }
    from = page.shards.back().number.value() + 1;
    earlier = std::move(page.shards);
  }
}

void AdminClient::complete(const wire::Request& request, StreamDescription& stream) {
  // One node of each group describes all of its shards. Query them concurrently, so that several
  // unavailable groups cost a single timeout.
  std::map<GroupId, std::future<CallResult>> requested;
  for (const StreamDescription::Shard& shard : stream.shards) {
    if (is_described(shard) || requested.contains(shard.group)) continue;
    wire::Request again = request;
    again.mutable_describe_stream()->set_shard(shard.number.value());
    requested.emplace(
        shard.group,
        send_request_async(std::move(again), ShardKey{.stream = stream.id, .shard = shard.number},
                           Retry::kIdempotent, {}));
  }
  for (auto& [group, reply] : requested) {
    const CallResult result = reply.get();
    const StreamDescription there = description_of(result.response.describe_stream());
    for (StreamDescription::Shard& shard : stream.shards) {
      if (shard.group != group) continue;
      const std::size_t number = shard.number.value();
      if (number < there.shards.size() && is_described(there.shards[number])) {
        shard = there.shards[number];
      } else if (!shard.unavailable) {
        shard.unavailable = result.error.value_or(
            Error(Errc::kUnavailable, "the queried node has no replica of the shard; try again"));
      }
    }
  }
}

Result<Offset> AdminClient::trim(std::string_view stream, ShardNumber shard, Offset before) {
  TRY_ASSIGN(info, resolve(stream));
  wire::Request request;
  request.set_include_deleted(is_deleted_name(stream));
  wire::TrimRequest& body = *request.mutable_trim();
  body.set_stream(info.id());
  body.set_shard(shard.value());
  body.set_before_offset(before.value());
  TRY_ASSIGN(response,
             call(std::move(request), ShardKey{.stream = StreamId(info.id()), .shard = shard}));
  return Offset(response.trim().start_offset());
}

Result<void> AdminClient::erase(std::string_view stream, ShardNumber shard,
                                std::vector<RecordPosition> records) {
  TRY_ASSIGN(info, resolve(stream));
  std::ranges::sort(records, {}, &RecordPosition::offset);
  for (std::span<const RecordPosition> rest = records; !rest.empty();) {
    const auto part = next_erase_part(rest, info);
    rest = rest.subspan(part.size());
    std::vector<OffsetRange> ranges;
    ranges.reserve(part.size());
    for (const RecordPosition& record : part) {
      ranges.push_back({.from = record.offset, .to = record.offset.next()});
    }
    wire::Request request;
    request.set_include_deleted(is_deleted_name(stream));
    wire::EraseRequest& body = *request.mutable_erase();
    body.set_stream(info.id());
    body.set_shard(shard.value());
    for (const std::uint64_t each : OffsetSet(std::move(ranges)).encode()) body.add_offsets(each);
    body.set_last_append_us(to_micros(part.back().append_time));
    TRY(call(std::move(request), ShardKey{.stream = StreamId(info.id()), .shard = shard}));
  }
  return {};
}

Result<std::optional<DeletedStream>> AdminClient::request_deletion(std::string_view name,
                                                                   DeletionOptions options) {
  wire::Request request;
  request.mutable_delete_stream()->set_name(std::string(name));
  request.mutable_delete_stream()->set_now(options.now);
  request.mutable_delete_stream()->set_dry_run(options.dry_run);
  if (options.dry_run) request.set_min_feature_level(kUndoLevel.value());
  const auto response = call(std::move(request));
  // As long as a node has version 1.0, no deletion can be undone.
  if (!response && options.dry_run && response.error().code() == Errc::kUnsupported)
    return std::nullopt;
  TRY(response);
  const wire::DeleteStreamReply& reply = response->delete_stream();
  if (!reply.has_pending()) return std::nullopt;
  return DeletedStream{.name = reply.deleted_name(),
                       .purged_at = wall_time(reply.pending().due_us())};
}

Result<std::vector<StreamDescription>> AdminClient::list_deleted_streams() {
  return list_admitted(admit_all, Listing::kDeleted);
}

Result<UndoneStream> AdminClient::undo_stream(std::string_view name, bool replace) {
  wire::Request request;
  request.set_min_feature_level(kUndoLevel.value());
  request.mutable_undo_stream()->set_name(std::string(name));
  request.mutable_undo_stream()->set_replace(replace);
  TRY_ASSIGN(response, call(std::move(request)));
  const wire::UndoStreamReply& reply = response.undo_stream();
  UndoneStream undone{.stream = description_of(reply.stream()), .was_deleted = reply.was_deleted()};
  if (reply.has_replaced()) {
    undone.replaced = {.name = reply.replaced().name(),
                       .purged_at = wall_time(reply.replaced().pending().due_us())};
  }
  return undone;
}

// ---- Node management.

Result<wire::Response> AdminClient::send_request(wire::Request request,
                                                 std::optional<ShardKey> shard, Retry retry,
                                                 Payload payload) {
  CallResult result =
      send_request_async(std::move(request), shard, retry, std::move(payload)).get();
  if (result.error) {
    return std::unexpected(*result.error);
  }
  return std::move(result.response);
}

Result<wire::Response> AdminClient::call(wire::Request request, std::optional<ShardKey> shard) {
  const Retry retry = operation_of(request).retry;
  // A request and its reply have the same field number.
  const int body = static_cast<int>(request.body_case());
  TRY_ASSIGN(response, send_request(std::move(request), shard, retry));
  if (static_cast<int>(response.body_case()) != body) return std::unexpected(unexpected_reply());
  return response;
}

Result<NodeStat> AdminClient::stat() {
  wire::Request request;
  request.mutable_stat();
  TRY_ASSIGN(response, call(std::move(request)));
  return stat_of(response.stat());
}

Result<std::vector<ClusterMember>> AdminClient::members() {
  wire::Request request;
  request.mutable_cluster();
  TRY_ASSIGN(response, call(std::move(request)));
  return members_of(response.cluster());
}

Result<Epoch> AdminClient::wait_for_change(Epoch known) {
  wire::Request request;
  request.mutable_cluster()->set_above_epoch(known.value());
  TRY_ASSIGN(response, call(std::move(request)));
  return Epoch(response.cluster().epoch());
}

Client::PendingEpoch AdminClient::request_confirmed_epoch() {
  const auto reply = std::make_shared<std::future<CallResult>>(
      send_request_async(confirmation_request(), std::nullopt, Retry::kIdempotent, {}));
  return [reply](std::chrono::milliseconds wait) -> std::optional<Result<Epoch>> {
    if (reply->wait_for(wait) == std::future_status::timeout) return std::nullopt;
    const CallResult result = reply->get();
    if (result.error) return Result<Epoch>(std::unexpected(*result.error));
    return Result<Epoch>(Epoch(result.response.resolve().epoch()));
  };
}

Result<void> AdminClient::remove_node(NodeId node) {
  wire::Request request;
  request.mutable_remove_node()->set_node(node.value());
  TRY(call(std::move(request)));
  return {};
}

Result<std::vector<ReplicaMove>> AdminClient::drain_node(NodeId node, bool dry_run) {
  wire::Request request;
  request.mutable_drain_node()->set_node(node.value());
  request.mutable_drain_node()->set_draining(true);
  request.mutable_drain_node()->set_dry_run(dry_run);
  TRY_ASSIGN(response, call(std::move(request)));
  std::vector<ReplicaMove> moves;
  for (const wire::ReplicaMove& move : response.drain_node().moves()) {
    moves.push_back(
        {.group = GroupId(move.group()), .from = NodeId(move.from()), .to = NodeId(move.to())});
  }
  return moves;
}

Result<void> AdminClient::undrain_node(NodeId node) {
  wire::Request request;
  request.mutable_drain_node()->set_node(node.value());
  TRY(call(std::move(request)));
  return {};
}

Result<void> AdminClient::set_cordoned(NodeId node, bool cordoned) {
  wire::Request request;
  request.set_min_feature_level(kCordonsLevel.value());
  request.mutable_cordon_node()->set_node(node.value());
  request.mutable_cordon_node()->set_cordoned(cordoned);
  TRY(call(std::move(request)));
  return {};
}

Result<std::uint32_t> AdminClient::add_groups(std::uint32_t count) {
  wire::Request request;
  request.mutable_add_groups()->set_count(count);
  TRY_ASSIGN(response, call(std::move(request)));
  return response.add_groups().groups();
}

Result<void> AdminClient::finalize(FeatureLevel level) {
  wire::Request request;
  request.mutable_finalize()->set_feature_level(level.value());
  TRY(call(std::move(request)));
  return {};
}

Result<std::string> AdminClient::set_log_level(std::string_view level) {
  wire::Request request;
  request.mutable_set_log_level()->set_level(std::string(level));
  TRY_ASSIGN(response, call(std::move(request)));
  return response.set_log_level().previous();
}

Result<wire::UsersReply> AdminClient::change_users(wire::UsersRequest change) {
  wire::Request request;
  *request.mutable_users() = std::move(change);
  TRY_ASSIGN(response, call(std::move(request)));
  return std::move(*response.mutable_users());
}

Result<std::vector<User>> AdminClient::list_users() {
  std::vector<User> users;
  std::string after;
  for (bool more = true; more;) {
    wire::Request request;
    request.mutable_users()->set_after(after);
    TRY_ASSIGN(response, call(std::move(request)));
    for (const wire::User& user : response.users().users()) {
      // The names must ascend, or a faulty server could keep this loop running forever.
      if (user.name() <= after) return std::unexpected(unexpected_reply());
      after = user.name();
      users.push_back(decode_user(user));
    }
    more = response.users().more() && response.users().users_size() > 0;
  }
  return users;
}

Result<NewKey> AdminClient::add_user(const User& user) {
  wire::UsersRequest change;
  *change.mutable_add() = encode_user(user);
  TRY_ASSIGN(reply, change_users(std::move(change)));
  return key_of(reply);
}

Result<void> AdminClient::set_user(const User& user) {
  wire::UsersRequest change;
  *change.mutable_set() = encode_user(user);
  TRY(change_users(std::move(change)));
  return {};
}

Result<void> AdminClient::remove_user(std::string_view name) {
  wire::UsersRequest change;
  change.set_remove(std::string(name));
  TRY(change_users(std::move(change)));
  return {};
}

Result<NewKey> AdminClient::add_key(std::string_view user) {
  wire::UsersRequest change;
  change.set_add_key(std::string(user));
  TRY_ASSIGN(reply, change_users(std::move(change)));
  return key_of(reply);
}

Result<void> AdminClient::remove_key(std::string_view user, std::uint32_t number) {
  wire::UsersRequest change;
  change.mutable_remove_key()->set_user(std::string(user));
  change.mutable_remove_key()->set_number(number);
  TRY(change_users(std::move(change)));
  return {};
}

namespace {

Result<wire::ShardsReply> request_shards(AdminClient& client, wire::ShardsRequest spec) {
  wire::Request request;
  *request.mutable_shards() = std::move(spec);
  TRY_ASSIGN(response, client.call(std::move(request)));
  return std::move(*response.mutable_shards());
}

ShardLoad decode_load(const wire::ShardLoad& shard) {
  ShardLoad load{.stream = shard.name(),
                 .shard = ShardNumber(shard.shard()),
                 .group = GroupId(shard.group()),
                 .bytes = shard.rate().bytes(),
                 .records = shard.rate().records(),
                 .batches = shard.rate().batches()};
  if (shard.has_leader()) load.leader = NodeId(shard.leader());
  if (shard.has_planned_group()) load.planned_group = GroupId(shard.planned_group());
  for (const std::uint32_t group : shard.older_groups()) load.older_groups.emplace_back(group);
  return load;
}

Balance::Move decode_move(const wire::BalanceMove& move) {
  return {.stream = move.stream(),
          .shard = ShardNumber(move.shard()),
          .from = GroupId(move.from()),
          .to = GroupId(move.to()),
          .reason = move.reason(),
          .time = wall_time(move.time_us())};
}

}  // namespace

Result<ShardLoads> AdminClient::shard_loads(std::string_view stream) {
  wire::ShardsRequest spec;
  spec.mutable_load()->set_stream(std::string(stream));
  TRY_ASSIGN(reply, request_shards(*this, std::move(spec)));
  ShardLoads loads{.shards = {},
                   .more = reply.more(),
                   .missing = {reply.missing().begin(), reply.missing().end()}};
  for (const wire::ShardLoad& shard : reply.shards()) {
    loads.shards.push_back(decode_load(shard));
    if (!stream.empty()) loads.shards.back().stream = stream;
  }
  return loads;
}

Result<ShardMoved> AdminClient::move_shard(std::string_view stream, ShardNumber shard,
                                           GroupId group) {
  wire::ShardsRequest spec;
  spec.mutable_move()->set_stream(std::string(stream));
  spec.mutable_move()->set_shard(shard.value());
  spec.mutable_move()->set_group(group.value());
  TRY_ASSIGN(reply, request_shards(*this, std::move(spec)));
  return ShardMoved{.moved = reply.move().moved(),
                    .withdrawn = reply.move().withdrawn(),
                    .first = Offset(reply.move().first_offset()),
                    .paused = Duration(reply.move().paused_us())};
}

Result<Balance> AdminClient::balance(std::optional<bool> on) {
  wire::ShardsRequest spec;
  wire::BalancerRequest& body = *spec.mutable_balance();
  if (on) body.set_on(*on);
  TRY_ASSIGN(reply, request_shards(*this, std::move(spec)));
  const wire::BalanceState& state = reply.balance();
  Balance found{.on = state.on(),
                .warnings = {state.warnings().begin(), state.warnings().end()},
                .done = {},
                .next = {},
                .acts = state.acts()};
  for (const wire::BalanceMove& move : state.done()) found.done.push_back(decode_move(move));
  for (const wire::BalanceMove& move : state.next()) found.next.push_back(decode_move(move));
  for (const wire::GroupLoad& group : state.groups()) {
    Balance::Group& out = found.groups.emplace_back();
    out.id = GroupId(group.group());
    out.load = group.load();
    if (group.has_leader()) out.leader = NodeId(group.leader());
    for (const std::uint32_t node : group.nodes()) out.nodes.emplace_back(node);
  }
  return found;
}

namespace {

// Maximum number of concurrent requests for shard end offsets.
constexpr std::size_t kLagsAtOnce = 1024;

Error no_such_consumers(std::string_view name) {
  return {Errc::kNotFound, fmt::format("consumer group '{}' does not exist", name)};
}

ConsumerGroup consumers_of(const wire::ConsumerGroupInfo& info) {
  ConsumerGroup group{.name = info.name(),
                      .state = info.state(),
                      .protocol = info.protocol(),
                      .active = wall_time(info.active_us())};
  for (const wire::ConsumerInfo& each : info.members()) {
    group.members.push_back({.id = each.id(),
                             .instance = each.instance(),
                             .client = each.client(),
                             .host = each.host()});
  }
  std::string stream;
  group.shards.reserve(static_cast<std::size_t>(info.shards_size()));
  for (const wire::ConsumedShard& each : info.shards()) {
    if (!each.stream_name().empty()) stream = each.stream_name();
    ConsumerGroup::Shard shard{.stream = stream,
                               .stream_id = StreamId(each.stream()),
                               .number = ShardNumber(each.shard())};
    if (each.has_committed())
      shard.committed = Offset(static_cast<std::uint64_t>(each.committed()));
    if (each.has_member() && each.member() < group.members.size()) {
      shard.member = group.members[each.member()].id;
    }
    group.shards.push_back(std::move(shard));
  }
  std::ranges::sort(group.shards, {},
                    [](const auto& each) { return std::tie(each.stream, each.number); });
  return group;
}

std::future<CallResult> request_page(
    AdminClient& client, std::string_view name, ShardKey shard, const std::string& after,
    AdminClient::ConsumerScope scope = AdminClient::ConsumerScope::kAll) {
  wire::Request request = consumers_request(name);
  wire::ListConsumers& list = *request.mutable_consumers()->mutable_list();
  list.set_shard(shard.shard.value());
  list.set_after(after);
  list.set_fair(scope == AdminClient::ConsumerScope::kFairShares);
  return client.send_request_async(std::move(request), shard, Retry::kIdempotent, {});
}

// Adds the consumer groups of one shard, whose first page has already been requested. Returns false
// if the node has omitted some.
Result<bool> add_pages(AdminClient& client, ShardKey shard, std::future<CallResult> first,
                       const CopyableFunction<Result<void>(const wire::ConsumerGroupInfo&)>& add) {
  std::string after;
  for (CallResult result = first.get();; result = request_page(client, {}, shard, after).get()) {
    if (result.error) return std::unexpected(*result.error);
    wire::ConsumerGroups page;
    const Bytes bytes = result.payload.bytes();
    if (!parse_proto(page, bytes)) {
      return std::unexpected(unexpected_reply());
    }
    for (const wire::ConsumerGroupInfo& info : page.groups()) {
      // The names must ascend, or a faulty server could keep this loop running forever.
      if (info.name() <= after) return std::unexpected(unexpected_reply());
      after = info.name();
      TRY(add(info));
    }
    if (!page.more() || page.groups().empty()) return !page.omitted();
  }
}

wire::Request offsets_request(ShardKey shard) {
  wire::Request request;
  wire::OffsetsRequest& body = *request.mutable_offsets();
  body.set_stream(shard.stream.value());
  body.set_shard(shard.shard.value());
  body.set_linearizable(true);
  return request;
}

void set_lag(const CallResult& result, ConsumerGroup::Shard& shard) {
  shard.unavailable = result.error;
  if (result.error) return;
  const wire::OffsetsReply& reply = result.response.offsets();
  shard.start = Offset(reply.start_offset());
  shard.next = Offset(reply.watermark());
  if (!shard.committed || !reply.has_offset()) return;
  shard.lag_records = reply.watermark() - reply.offset();
  if (reply.has_offset_time_us()) {
    shard.lag = std::max(Duration::zero(), Duration(reply.now_us() - reply.offset_time_us()));
  }
}

using ShardErrors = std::map<std::string, std::optional<Error>>;

// The first call for a stream resolves its shard locations.
std::optional<Error> shard_error_of(AdminClient& client, const std::string& stream,
                                    ShardErrors& shard_errors) {
  const auto [known, first] = shard_errors.try_emplace(stream);
  if (!first) return known->second;
  if (const auto found = client.resolve(stream); !found) known->second = found.error();
  return known->second;
}

// Skips a stream after its first failure, because each failure costs a full timeout.
void add_lags(AdminClient& client, std::vector<ConsumerGroup>& groups) {
  ShardErrors error;
  std::vector<std::pair<ConsumerGroup::Shard*, std::future<CallResult>>> requested;
  const auto collect = [&] {
    for (auto& [shard, reply] : std::exchange(requested, {})) {
      set_lag(reply.get(), *shard);
      if (shard->unavailable) error[shard->stream] = shard->unavailable;
    }
  };
  for (ConsumerGroup& group : groups) {
    for (ConsumerGroup::Shard& shard : group.shards) {
      shard.unavailable = shard_error_of(client, shard.stream, error);
      if (shard.unavailable) continue;
      const ShardKey key{.stream = shard.stream_id, .shard = shard.number};
      wire::Request request = offsets_request(key);
      if (shard.committed) request.mutable_offsets()->set_from_offset(shard.committed->value());
      requested.emplace_back(
          &shard, client.send_request_async(std::move(request), key, Retry::kIdempotent, {}));
      if (requested.size() == kLagsAtOnce) collect();
    }
  }
  collect();
}

// True if `cursor` may be older than `shard`: it has just the first shards of that stream.
bool precedes_shard(const TailPositions& cursor, ShardKey shard) {
  std::uint32_t count = 0;
  for (auto each = cursor.lower_bound({.stream = shard.stream, .shard = ShardNumber(0)});
       each != cursor.end() && each->first.stream == shard.stream; ++each) {
    if (each->first.shard.value() != count++) return false;
  }
  return count > 0;
}

bool has_compact_policy(const wire::StreamInfo& stream) {
  return std::ranges::any_of(stream.config(), [](const auto& entry) {
    return entry.name() == "cleanup.policy" && entry.value() == "compact";
  });
}

// Returns the offset of the first record that a read of one shard finds, or `end` if there is none.
Result<Offset> first_offset_read(Client& client, TailOptions options, Offset end) {
  TRY_ASSIGN(tail, client.tail(std::move(options)));
  while (true) {
    TRY_ASSIGN(item, tail->next(std::chrono::seconds(1)));
    if (const auto* const record = std::get_if<ReadRecord>(&item)) return record->offset;
    if (std::holds_alternative<Tail::End>(item)) return end;
  }
}

Result<Offset> offset_for(AdminClient& client, const wire::StreamInfo& stream, ShardKey shard,
                          const TailStart& to, const TailPositions& cursor) {
  using Kind = TailStart::Kind;
  wire::Request request = offsets_request(shard);
  if (to.kind == Kind::kTime) request.mutable_offsets()->set_at_us(to_micros(to.time));
  TRY_ASSIGN(response, client.call(std::move(request), shard));
  const wire::OffsetsReply& reply = response.offsets();
  const Offset start(reply.start_offset());
  const Offset next(reply.watermark());
  if (to.kind == Kind::kEarliest) return start;
  if (to.kind == Kind::kLatest) return next;
  if (to.kind == Kind::kTime) return reply.has_offset() ? Offset(reply.offset()) : next;
  // Compaction leaves offsets without a record, so only a read can count records.
  if (to.kind == Kind::kLast && to.count > 0 && has_compact_policy(stream)) {
    return first_offset_read(
        client,
        {.streams = {stream.name()}, .shard = shard.shard, .start = to, .until = std::nullopt},
        next);
  }
  if (to.kind == Kind::kLast) return Offset(next.value() - std::min(to.count, next - start));
  const auto entry = cursor.find(shard);
  if (to.kind == Kind::kCursor && entry == cursor.end()) {
    // As for a read from the cursor.
    if (precedes_shard(cursor, shard)) return start;
    return fail(Errc::kInvalidArgument,
                fmt::format("the cursor has no position in shard {}", shard.shard.value()));
  }
  const Offset offset = to.kind == Kind::kCursor ? entry->second.offset : to.offset;
  if (offset >= start && offset <= next) return offset;
  return fail(Errc::kOffsetOutOfRange,
              fmt::format("offset {} is outside shard {}, which begins at {} and ends at {}",
                          offset.value(), shard.shard.value(), start.value(), next.value()));
}

}  // namespace

Result<ConsumerList> AdminClient::list_consumers(std::string_view name) {
  return list_admitted_consumers(name, [](const ConsumerGroup&) { return Result<void>(); });
}

Result<ConsumerList> AdminClient::list_admitted_consumers(std::string_view name,
                                                          const AdmitConsumers& admit,
                                                          ConsumerScope scope) {
  TRY_ASSIGN(home, find_home(*this, name, {}));
  std::vector<std::pair<ShardKey, std::future<CallResult>>> requested;
  for (int number = 0; home && number < home->shards_size(); ++number) {
    const ShardKey shard{.stream = StreamId(home->id()),
                         .shard = ShardNumber(static_cast<std::uint32_t>(number))};
    if (name.empty() || shard == shard_in(*home, name)) {
      requested.emplace_back(shard, request_page(*this, name, shard, {}, scope));
    }
  }
  ConsumerList list;
  Result<void> admitted;
  std::multimap<std::uint32_t, ConsumerGroup> by_rank;
  bool complete = true;
  const auto add = [&](const wire::ConsumerGroupInfo& info) {
    admitted = admit(by_rank.emplace(info.rank(), consumers_of(info))->second);
    return admitted;
  };
  std::vector<std::uint32_t> silent;
  for (auto& [shard, first] : requested) {
    const auto added = add_pages(*this, shard, std::move(first), add);
    TRY(admitted);
    complete = complete && added.value_or(true);
    if (added) continue;
    silent.push_back(shard.shard.value());
    if (!list.missing) list.missing = added.error();
  }
  if (list.missing) {
    if (silent.size() == requested.size()) return std::unexpected(*list.missing);
    list.missing = Error(list.missing->code(),
                         fmt::format("the list is partial: cannot read the consumer groups in {} "
                                     "of {} shards ({}) of their internal stream: {}",
                                     silent.size(), requested.size(), fmt::join(silent, ", "),
                                     list.missing->message()));
  } else if (!complete) {
    list.missing = Error(Errc::kTooLarge, "the largest consumer groups are omitted");
  }
  for (auto& [rank, group] : by_rank) list.groups.push_back(std::move(group));
  if (!name.empty() && list.groups.empty()) return std::unexpected(no_such_consumers(name));
  add_lags(*this, list.groups);
  std::ranges::sort(list.groups, {}, &ConsumerGroup::name);
  return list;
}

Result<std::vector<ConsumerOffset>> AdminClient::seek_consumers(const ConsumerSeek& seek,
                                                                const TailStart& to) {
  TRY_ASSIGN(stream, resolve(seek.stream));
  const auto shards = static_cast<std::uint32_t>(stream.shards_size());
  if (seek.shard && seek.shard->value() >= shards) {
    return fail(Errc::kNotFound,
                fmt::format("stream '{}' has no shard {}", seek.stream, seek.shard->value()));
  }
  TRY_ASSIGN(cursor,
             to.kind == TailStart::Kind::kCursor ? parse_cursor(to.cursor) : TailPositions());
  std::vector<ConsumerOffset> offsets;
  wire::Request request = consumers_request(seek.name);
  for (std::uint32_t number = 0; number < shards; ++number) {
    const ShardKey shard{.stream = StreamId(stream.id()), .shard = ShardNumber(number)};
    if (seek.shard && shard.shard != *seek.shard) continue;
    TRY_ASSIGN(offset, offset_for(*this, stream, shard, to, cursor));
    offsets.push_back({.shard = shard.shard, .offset = offset});
    wire::ConsumedShard& out = *request.mutable_consumers()->mutable_set_offsets()->add_offsets();
    out.set_stream(stream.id());
    out.set_shard(number);
    out.set_committed(static_cast<std::int64_t>(offset.value()));
  }
  if (seek.dry_run) return offsets;
  wire::FindConsumers create;
  create.set_create(true);
  TRY_ASSIGN(home, find_home(*this, seek.name, create));
  if (!home) return std::unexpected(unexpected_reply());
  TRY(call(std::move(request), shard_in(*home, seek.name)));
  return offsets;
}

Result<void> AdminClient::forget_consumers(std::string_view name) {
  TRY_ASSIGN(home, find_home(*this, name, {}));
  if (!home) return std::unexpected(no_such_consumers(name));
  wire::Request request = consumers_request(name);
  request.mutable_consumers()->mutable_forget();
  const auto forgotten = call(std::move(request), shard_in(*home, name));
  if (forgotten) return {};
  const bool missing = forgotten.error().code() == Errc::kNotFound;
  return std::unexpected(missing ? no_such_consumers(name) : forgotten.error());
}

}  // namespace lignum::net
