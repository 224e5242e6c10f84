#include "net/client/tail/tail_resolver.h"

#include <algorithm>
#include <cstddef>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "net/client/tail/tail_shard.h"
#include "net/proto/client.pb.h"
#include "net/routing/routing_table.h"
#include "net/routing/stream_route.h"
#include "net/wire/call.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::net {

std::vector<TailStream> TailResolver::find_in(const RoutingTable& table) {
  if (tail_.shard) return {};
  std::vector<TailStream> streams;
  for (const std::string& name : tail_.streams) {
    const StreamRoute* const route = table.find(name);
    if (route == nullptr) return {};
    shard_count_ += route->shards.size();
    if (shard_count_ > kShardsMax) return {};
    streams.push_back({.id = route->id, .name = name, .groups = route->shards});
  }
  return streams;
}

void TailResolver::begin(MonotonicTime now, std::vector<TailRequest>& requests) {
  active_ = true;
  streams_.clear();
  shard_count_ = 0;
  names_answered_ = 0;
  request_names(now, requests);
}

void TailResolver::request_names(MonotonicTime now, std::vector<TailRequest>& requests) {
  TailRequest request{.token = kToken,
                      .request = {},
                      .shard = std::nullopt,
                      .retry = Retry::kIdempotent,
                      .deadline = now + request_timeout_};
  wire::ResolveRequest& body = *request.request.mutable_resolve();
  body.set_linearizable(linearizable_);
  std::size_t bytes = 0;
  for (const std::string& name : std::span(tail_.streams).subspan(names_answered_)) {
    bytes += name.size();
    if (body.names_size() == kNamesMax || (body.names_size() > 0 && bytes > kNamesBytesMax)) {
      break;
    }
    body.add_names(name);
  }
  names_requested_ = static_cast<std::size_t>(body.names_size());
  requests.push_back(std::move(request));
}

Result<void> TailResolver::on_reply(const wire::ResolveReply& reply) {
  if (reply.names_left() >= names_requested_) {
    return fail(Errc::kProtocol, "the reply to a resolve request contains no names");
  }
  for (const wire::StreamInfo& stream : reply.streams()) {
    streams_.insert_or_assign(stream.name(), stream);
    shard_count_ += static_cast<std::size_t>(stream.shards_size());
  }
  names_answered_ += names_requested_ - reply.names_left();
  return {};
}

bool TailResolver::request_more(MonotonicTime now, std::vector<TailRequest>& requests) {
  if (names_answered_ < tail_.streams.size()) {
    request_names(now, requests);
    return true;
  }
  const bool lacks_shard =
      is_first_ && tail_.shard && !streams_.empty() && tail_.shard->value() >= shard_count_;
  // It may have just been added.
  if (lacks_shard && !std::exchange(linearizable_, true)) {
    begin(now, requests);
    return true;
  }
  linearizable_ = is_first_ = false;
  return false;
}

void TailResolver::end() {
  active_ = false;
  streams_.clear();
}

void TailResolver::schedule(MonotonicTime now) {
  if (!active_ && !scheduled_at_) scheduled_at_ = now + backoff_.next();
}

void TailResolver::schedule_if_lacking(const TailShards& shards, MonotonicTime now) {
  const bool lacks_shards = std::ranges::any_of(streams_, [&](const auto& each) {
    const StreamId id(each.second.id());
    return shards.contains(id) && std::cmp_less(each.second.shards_size(), shards.count_of(id));
  });
  if (lacks_shards) scheduled_at_ = now + backoff_.next();
}

MonotonicTime TailResolver::turn(MonotonicTime now, std::vector<TailRequest>& requests) {
  if (scheduled_at_ && now >= *scheduled_at_) {
    scheduled_at_.reset();
    begin(now, requests);
  }
  return scheduled_at_.value_or(MonotonicTime::max());
}

Result<std::vector<TailStream>> TailResolver::initial_streams() const {
  std::size_t shards = 0;
  for (const auto& [name, stream] : streams_) {
    shards += static_cast<std::size_t>(stream.shards_size());
  }
  if (shards > kShardsMax) {
    return fail(Errc::kTooLarge,
                std::to_string(streams_.size()) + " streams with " + std::to_string(shards) +
                    " shards match, but one read covers at most " + std::to_string(kShardsMax) +
                    " shards; use a narrower pattern");
  }
  std::vector<TailStream> streams;
  for (const std::string& name : tail_.streams) {
    const auto found = streams_.find(name);
    if (found == streams_.end()) {
      if (tail_.skip_deleted) continue;
      return fail(Errc::kNotFound, "stream '" + name + "' does not exist");
    }
    TailStream stream{.id = StreamId(found->second.id()), .name = name};
    for (const auto& each : found->second.shards()) stream.groups.emplace_back(each.group());
    if (tail_.shard.value_or(ShardNumber(0)).value() >= stream.groups.size()) {
      return fail(Errc::kNotFound, "stream '" + name + "' has no such shard");
    }
    streams.push_back(std::move(stream));
  }
  return streams;
}

}  // namespace lignum::net
