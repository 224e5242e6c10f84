#include "net/client/tail/tail_scan.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <optional>
#include <span>
#include <utility>
#include <vector>

#include "net/client/tail/tail_group_reads.h"
#include "net/client/tail/tail_shard.h"
#include "net/proto/client.pb.h"
#include "net/wire/call.h"
#include "net/wire/message_framing.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::net {

TailScan::TailScan(const TailShards& shards, TailGroups& groups, Options options, MonotonicTime now,
                   std::vector<TailRequest>& requests)
    : shards_(shards),
      groups_(groups),
      options_(std::move(options)),
      covered_(shards.size()),
      last_success_(now) {
  for (const TailShard& shard : shards) pending_[shard.group()].shards.push_back(shard.index());
  group_count_ = pending_.size();
  for (auto& [id, group] : pending_) {
    // Column blocks are sorted in this way, so consecutive requests share few of them.
    std::ranges::sort(group.shards, {}, [&](std::uint32_t index) { return shards[index].key(); });
    requests.push_back(next_request(id, group, now));
  }
}

TailRequest TailScan::next_request(GroupId id, Group& group, MonotonicTime now) const {
  group.begin = std::exchange(group.end, std::min(group.end + kBulkShardsMax, group.shards.size()));
  TailRequest request{.token = (std::uint64_t{kTokenBase} << 32U) | id.value(),
                      .request = {},
                      .shard = std::nullopt,
                      .retry = Retry::kIdempotent,
                      .deadline = now + options_.request_timeout};
  wire::BulkRequest& body = *request.request.mutable_bulk();
  body.set_group(id.value());
  shards_[group.shards.front()].describe_read(*body.mutable_read());
  groups_.set_reply_options({.groups = group_count_, .shards = shards_.size()}, body);
  wire::BulkScan& scan = *body.mutable_scan();
  scan = options_.range;
  for (std::size_t i = group.begin; i < group.end; ++i) {
    const ShardKey key = shards_[group.shards[i]].key();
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
    // The caller takes no results until the tail is open. A search that needs much time or memory
    // therefore stops scanning; compared with its other costs, a request for offsets is cheap.
    const bool has_room = bytes_ + groups_.state_bytes() < options_.buffer_bytes_max / 2;
    if (kept_up && has_room && group.end < group.shards.size()) {
      requests.push_back(next_request(id, group, now));
      return {};
    }
  }
  pending_.erase(found);
  return {};
}

Result<bool> TailScan::take_results(const Group& group, const CallResult& result) {
  constexpr std::size_t kNamedBytes =
      sizeof(Named) + sizeof(wire::OffsetsReply) + sizeof(wire::ReadReply);
  const auto requested = std::span(group.shards).subspan(group.begin, group.end - group.begin);
  const wire::BulkReply& reply = result.response.bulk();
  for (const std::uint32_t shard : requested) covered_[shard] = true;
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
    const std::uint32_t shard = requested[each.scan_index()];
    if (declined) {
      covered_[shard] = false;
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
