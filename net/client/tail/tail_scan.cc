#include "net/client/tail/tail_scan.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <optional>
#include <span>
#include <string>
#include <unordered_set>
#include <utility>
#include <vector>

#include "net/client/tail/missing_shards.h"
#include "net/client/tail/tail_group_reads.h"
#include "net/client/tail/tail_shard.h"
#include "net/proto/client.pb.h"
#include "net/wire/call.h"
#include "net/wire/message_framing.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::net {

TailScan::TailScan(std::vector<TailStream> streams, TailGroups& groups, Options options,
                   MonotonicTime now, std::vector<TailRequest>& requests)
    : groups_(groups),
      options_(std::move(options)),
      streams_(std::move(streams)),
      last_success_(now) {
  for (const TailStream& stream : streams_) {
    shard_count_ += stream.groups.size();
    for (std::uint32_t i = 0; i < stream.groups.size(); ++i) {
      pending_[stream.groups[i]].shards.push_back({.stream = stream.id, .shard = ShardNumber(i)});
    }
  }
  group_count_ = pending_.size();
  for (auto& [id, group] : pending_) requests.push_back(next_request(id, group, now));
}

bool TailScan::covers(ShardKey shard) const {
  const auto stream = std::ranges::lower_bound(streams_, shard.stream, {}, &TailStream::id);
  CHECK(stream != streams_.end() && stream->id == shard.stream);
  // The stream may have grown since the scan began.
  return shard.shard.value() < stream->groups.size() && !uncovered_.contains(shard);
}

std::string TailScan::pending_text() const {
  MissingShards named({});
  for (const auto& [id, group] : pending_) {
    for (const ShardKey shard : std::span(group.shards).subspan(group.begin))
      named.add(shard, std::ranges::lower_bound(streams_, shard.stream, {}, &TailStream::id)->name);
  }
  return named.text();
}

void TailScan::drop_finished_streams() {
  std::unordered_set<std::uint64_t> kept;
  for (const ShardKey shard : uncovered_) kept.insert(shard.stream.value());
  for (const Named& each : named_) kept.insert(each.shard.stream.value());
  std::erase_if(streams_, [&](const TailStream& each) { return !kept.contains(each.id.value()); });
}

TailRequest TailScan::next_request(GroupId id, Group& group, MonotonicTime now) const {
  group.end = std::min(group.begin + kBulkShardsMax, group.shards.size());
  TailRequest request{.token = (std::uint64_t{kTokenBase} << 32U) | id.value(),
                      .request = {},
                      .shard = std::nullopt,
                      .retry = Retry::kIdempotent,
                      .deadline = now + options_.request_timeout};
  wire::BulkRequest& body = *request.request.mutable_bulk();
  body.set_group(id.value());
  *body.mutable_read() = options_.read;
  groups_.set_reply_options({.groups = group_count_, .shards = shard_count_}, body);
  wire::BulkScan& scan = *body.mutable_scan();
  scan = options_.range;
  for (std::size_t i = group.begin; i < group.end; ++i) {
    const ShardKey key = group.shards[i];
    scan.add_streams(key.stream.value());
    scan.add_shards(key.shard.value());
  }
  return request;
}

Result<void> TailScan::on_reply(std::uint64_t token, const CallResult& result, MonotonicTime now,
                                std::vector<TailRequest>& requests) {
  const auto found = pending_.find(GroupId(static_cast<std::uint32_t>(token)));
  if (found == pending_.end()) return {};
  auto& [id, group] = *found;
  // The requests that replace a failed scan explain most errors better. But if nothing has arrived
  // for about the whole timeout, they would only make the caller wait twice.
  if (result.error && now - last_success_ >= options_.request_timeout * 9 / 10) {
    return std::unexpected(*result.error);
  }
  if (!result.error && result.response.bulk().scanned()) {
    last_success_ = now;
    TRY_ASSIGN(kept_up, take_results(group, result));
    group.begin = group.end;
    // The caller takes no results until the tail is open. A search that needs much time or memory
    // therefore stops scanning; compared with its other costs, a request for offsets is cheap.
    const bool has_room = bytes_ + groups_.state_bytes() < options_.buffer_bytes_max / 2;
    if (kept_up && has_room && group.end < group.shards.size()) {
      requests.push_back(next_request(id, group, now));
      return {};
    }
  }
  for (const ShardKey shard : std::span(group.shards).subspan(group.begin))
    uncovered_.insert(shard);
  pending_.erase(found);
  if (done()) drop_finished_streams();
  return {};
}

Result<bool> TailScan::take_results(const Group& group, const CallResult& result) {
  constexpr std::size_t kNamedBytes =
      sizeof(Named) + sizeof(wire::OffsetsReply) + sizeof(wire::ReadReply);
  const auto requested = std::span(group.shards).subspan(group.begin, group.end - group.begin);
  const wire::BulkReply& reply = result.response.bulk();
  BulkPayload parts(result.payload);
  bool kept_up = true;
  std::size_t least = 0;
  for (const wire::BulkResult& each : reply.results()) {
    const bool declined = each.outcome_case() == wire::BulkResult::OUTCOME_NOT_SET;
    if (each.scan_index() < least || each.scan_index() >= requested.size() ||
        (!declined && !each.has_scan_offsets())) {
      return fail(Errc::kProtocol, "the reply to a scan has an inconsistent list of shards");
    }
    least = std::size_t{each.scan_index()} + 1;
    const ShardKey shard = requested[each.scan_index()];
    if (declined) {
      uncovered_.insert(shard);
      continue;
    }
    TRY_ASSIGN(payload, parts.take(each.read()));
    kept_up = kept_up && !each.postponed();
    bytes_ += kNamedBytes + payload.size();
    named_.push_back({.shard = shard,
                      .result = each,
                      .payload = std::move(payload),
                      .closed = wall_time(reply.closed_time_us())});
  }
  TRY(groups_.add_states(reply, parts));
  return kept_up;
}

}  // namespace lignum::net
