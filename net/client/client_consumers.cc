// The requests of Client about consumer groups.

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <future>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <tuple>
#include <utility>
#include <vector>

#include "net/client/administration.h"
#include "net/client/asking_client.h"
#include "net/client/call.h"
#include "net/client/client.h"
#include "net/client/client_convert.h"
#include "net/client/tail_cursor.h"
#include "net/proto/client.pb.h"
#include "net/proto/consumers.pb.h"
#include "net/routing/hash_ring.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"

namespace lignum::net {

namespace {

// Requests for the ends of shards that are on their way together.
constexpr std::size_t kLagsAtOnce = 1024;

Error no_such_consumers(std::string_view name) {
  return {Errc::kNotFound, fmt::format("consumer group '{}' does not exist", name)};
}

wire::Request consumers_request(std::string_view name) {
  wire::Request request;
  request.mutable_consumers()->set_name(std::string(name));
  return request;
}

// Returns the stream that keeps the consumer groups; nothing if there has never been one.
Result<std::optional<wire::StreamInfo>> find_home(AskingClient& client, std::string_view name,
                                                  const wire::FindConsumers& how) {
  wire::Request request = consumers_request(name);
  *request.mutable_consumers()->mutable_find() = how;
  TRY_ASSIGN(response, client.ask(std::move(request), std::nullopt, Retry::kIdempotent));
  if (!response.has_consumers()) return std::unexpected(wrong_answer());
  if (response.consumers().home().shards().empty()) return std::nullopt;
  return response.consumers().home();
}

ShardKey shard_in(const wire::StreamInfo& home, std::string_view name) {
  return {.stream = StreamId(home.id()),
          .shard = shard_of_key(std::as_bytes(std::span(name)),
                                static_cast<std::uint32_t>(home.shards_size()))};
}

ConsumerGroup consumers_of(const wire::ConsumerGroupInfo& info) {
  ConsumerGroup group{.name = info.name(),
                      .state = info.state(),
                      .protocol = info.protocol(),
                      .active = info.active_us()};
  for (const wire::ConsumerInfo& each : info.members()) {
    group.members.push_back({.id = each.id(),
                             .instance = each.instance(),
                             .client = each.client(),
                             .host = each.host()});
  }
  std::string stream;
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

std::future<CallResult> ask_for_page(AskingClient& client, std::string_view name, ShardKey shard,
                                     const std::string& after) {
  wire::Request request = consumers_request(name);
  wire::ListConsumers& list = *request.mutable_consumers()->mutable_list();
  list.set_shard(shard.shard.value());
  list.set_after(after);
  return client.begin_to_ask(std::move(request), shard, Retry::kIdempotent, {});
}

// Adds the consumer groups of one shard, whose first page was asked for.
Result<void> add_pages(AskingClient& client, ShardKey shard, std::future<CallResult> first,
                       std::vector<ConsumerGroup>& groups) {
  std::string after;
  for (CallResult result = first.get();; result = ask_for_page(client, {}, shard, after).get()) {
    if (result.error) return std::unexpected(*result.error);
    wire::ConsumerGroups page;
    const Bytes bytes = result.payload.bytes();
    if (!page.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()))) {
      return std::unexpected(wrong_answer());
    }
    for (const wire::ConsumerGroupInfo& info : page.groups()) {
      // The names must ascend, or a faulty server could keep this loop running for ever.
      if (info.name() <= after) return std::unexpected(wrong_answer());
      after = info.name();
      groups.push_back(consumers_of(info));
    }
    if (!page.more() || page.groups().empty()) return {};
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
    shard.lag_us = std::max<TimeUs>(0, reply.now_us() - reply.offset_time_us());
  }
}

using Troubles = std::map<std::string, std::optional<Error>>;

// At the first call for a stream the client learns where its shards are.
std::optional<Error> trouble_of(AskingClient& client, const std::string& stream,
                                Troubles& troubles) {
  const auto [known, first] = troubles.try_emplace(stream);
  if (!first) return known->second;
  if (const auto found = client.resolve(stream); !found) known->second = found.error();
  return known->second;
}

// Stops asking about a stream after its first failure, because each one takes a whole time limit.
void add_lags(AskingClient& client, std::vector<ConsumerGroup>& groups) {
  Troubles trouble;
  std::vector<std::pair<ConsumerGroup::Shard*, std::future<CallResult>>> asked;
  const auto collect = [&] {
    for (auto& [shard, answer] : std::exchange(asked, {})) {
      set_lag(answer.get(), *shard);
      if (shard->unavailable) trouble[shard->stream] = shard->unavailable;
    }
  };
  for (ConsumerGroup& group : groups) {
    for (ConsumerGroup::Shard& shard : group.shards) {
      shard.unavailable = trouble_of(client, shard.stream, trouble);
      if (shard.unavailable) continue;
      const ShardKey key{.stream = shard.stream_id, .shard = shard.number};
      wire::Request request = offsets_request(key);
      if (shard.committed) request.mutable_offsets()->set_from_offset(shard.committed->value());
      asked.emplace_back(&shard,
                         client.begin_to_ask(std::move(request), key, Retry::kIdempotent, {}));
      if (asked.size() == kLagsAtOnce) collect();
    }
  }
  collect();
}

Result<Offset> offset_for(AskingClient& client, ShardKey shard, const TailStart& to,
                          const TailPositions& cursor) {
  using Kind = TailStart::Kind;
  wire::Request request = offsets_request(shard);
  if (to.kind == Kind::kTime) request.mutable_offsets()->set_at_us(to.time);
  TRY_ASSIGN(response, client.ask(std::move(request), shard, Retry::kIdempotent));
  const wire::OffsetsReply& reply = response.offsets();
  const Offset start(reply.start_offset());
  const Offset next(reply.watermark());
  if (to.kind == Kind::kEarliest) return start;
  if (to.kind == Kind::kLatest) return next;
  if (to.kind == Kind::kTime) return reply.has_offset() ? Offset(reply.offset()) : next;
  if (to.kind == Kind::kLast) return Offset(next.value() - std::min(to.count, next - start));
  const auto place = cursor.find(shard);
  if (to.kind == Kind::kCursor && place == cursor.end()) {
    return fail(Errc::kInvalidArgument,
                fmt::format("the cursor has no position in shard {}", shard.shard.value()));
  }
  const Offset offset = to.kind == Kind::kCursor ? place->second.offset : to.offset;
  if (offset >= start && offset <= next) return offset;
  return fail(Errc::kOffsetOutOfRange,
              fmt::format("offset {} is outside shard {}, which begins at {} and ends at {}",
                          offset.value(), shard.shard.value(), start.value(), next.value()));
}

}  // namespace

Result<ConsumerList> AskingClient::list_consumers(std::string_view name) {
  TRY_ASSIGN(home, find_home(*this, name, {}));
  std::vector<std::pair<ShardKey, std::future<CallResult>>> asked;
  for (int number = 0; home && number < home->shards_size(); ++number) {
    const ShardKey shard{.stream = StreamId(home->id()),
                         .shard = ShardNumber(static_cast<std::uint32_t>(number))};
    if (name.empty() || shard == shard_in(*home, name)) {
      asked.emplace_back(shard, ask_for_page(*this, name, shard, {}));
    }
  }
  ConsumerList list;
  std::vector<std::uint32_t> silent;
  for (auto& [shard, first] : asked) {
    const auto added = add_pages(*this, shard, std::move(first), list.groups);
    if (added) continue;
    silent.push_back(shard.shard.value());
    if (!list.missing) list.missing = added.error();
  }
  if (list.missing) {
    if (silent.size() == asked.size()) return std::unexpected(*list.missing);
    list.missing =
        Error(list.missing->code(), fmt::format("the list is partial: the consumer groups in {} of "
                                                "{} shards ({}) of their internal stream are "
                                                "missing: {}",
                                                silent.size(), asked.size(),
                                                fmt::join(silent, ", "), list.missing->message()));
  }
  if (!name.empty() && list.groups.empty()) return std::unexpected(no_such_consumers(name));
  std::ranges::sort(list.groups, {}, &ConsumerGroup::name);
  add_lags(*this, list.groups);
  return list;
}

Result<std::vector<ConsumerOffset>> AskingClient::seek_consumers(const ConsumerSeek& seek,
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
    TRY_ASSIGN(offset, offset_for(*this, shard, to, cursor));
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
  if (!home) return std::unexpected(wrong_answer());
  TRY(ask(std::move(request), shard_in(*home, seek.name), Retry::kIdempotent));
  return offsets;
}

Result<void> AskingClient::forget_consumers(std::string_view name) {
  TRY_ASSIGN(home, find_home(*this, name, {}));
  if (!home) return std::unexpected(no_such_consumers(name));
  wire::Request request = consumers_request(name);
  request.mutable_consumers()->mutable_forget();
  const auto forgotten = ask(std::move(request), shard_in(*home, name), Retry::kUnlessStarted);
  if (forgotten) return {};
  const bool missing = forgotten.error().code() == Errc::kNotFound;
  return std::unexpected(missing ? no_such_consumers(name) : forgotten.error());
}

}  // namespace lignum::net
