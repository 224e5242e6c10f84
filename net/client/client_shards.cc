// The requests of Client about the load of shards, and their moves.

#include <chrono>
#include <cstdint>
#include <expected>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "net/client/administration.h"
#include "net/client/asking_client.h"
#include "net/client/call.h"
#include "net/client/client_convert.h"
#include "net/proto/client.pb.h"
#include "net/proto/moves.pb.h"
#include "raft/base/error.h"
#include "raft/base/types.h"

namespace lignum::net {

namespace {

// All of these requests are safe to repeat.
Result<wire::ShardsReply> ask_about_shards(AskingClient& client, wire::ShardsRequest wish) {
  wire::Request request;
  *request.mutable_shards() = std::move(wish);
  TRY_ASSIGN(response, client.ask(std::move(request), std::nullopt, Retry::kIdempotent));
  if (!response.has_shards()) return std::unexpected(wrong_answer());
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
          .time = move.time_us()};
}

}  // namespace

Result<ShardLoads> AskingClient::shard_loads(std::string_view stream) {
  wire::ShardsRequest wish;
  wish.mutable_load()->set_stream(std::string(stream));
  TRY_ASSIGN(reply, ask_about_shards(*this, std::move(wish)));
  ShardLoads loads{.shards = {},
                   .more = reply.more(),
                   .missing = {reply.missing().begin(), reply.missing().end()}};
  for (const wire::ShardLoad& shard : reply.shards()) {
    loads.shards.push_back(decode_load(shard));
    if (!stream.empty()) loads.shards.back().stream = stream;
  }
  return loads;
}

Result<ShardMoved> AskingClient::move_shard(std::string_view stream, ShardNumber shard,
                                            GroupId group) {
  wire::ShardsRequest wish;
  wish.mutable_move()->set_stream(std::string(stream));
  wish.mutable_move()->set_shard(shard.value());
  wish.mutable_move()->set_group(group.value());
  TRY_ASSIGN(reply, ask_about_shards(*this, std::move(wish)));
  return ShardMoved{.moved = reply.move().moved(),
                    .withdrawn = reply.move().withdrawn(),
                    .first = Offset(reply.move().first_offset()),
                    .paused = std::chrono::microseconds(reply.move().paused_us())};
}

Result<Balance> AskingClient::balance(std::optional<bool> on) {
  wire::ShardsRequest wish;
  wire::BalanceWish& body = *wish.mutable_balance();
  if (on) body.set_on(*on);
  TRY_ASSIGN(reply, ask_about_shards(*this, std::move(wish)));
  const wire::BalanceState& state = reply.balance();
  Balance found{.on = state.on(),
                .remarks = {state.remarks().begin(), state.remarks().end()},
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

}  // namespace lignum::net
