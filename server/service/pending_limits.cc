#include "server/service/pending_limits.h"

#include <algorithm>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "net/proto/client.pb.h"
#include "net/routing/stream_route.h"
#include "net/wire/call.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "server/group/meta/meta_group.h"
#include "server/group/router.h"
#include "server/service/call.h"
#include "server/state/meta/stream_config.h"

namespace lignum::server {

namespace {

using Planned = MoveOnlyFunction<void(Result<PlannedChange>)>;

std::optional<std::int64_t> if_lower(std::int64_t limit, std::int64_t before) {
  return limit >= 0 && (before < 0 || limit < before) ? std::optional(limit) : std::nullopt;
}

bool has_topic_limit(const net::StreamSettings& settings) {
  return settings.config.contains(kRetentionMs) || settings.config.contains(kRetentionBytes);
}

// Asks each shard of a stream how many of its records are beyond the `lower` limits.
struct LossMeasurement {
  PlannedChange change;
  net::PendingDeletion lower;
  bool may_wait = false;
  Planned done;
  // One for each shard, written by its reply. Unset: the shard has not answered.
  std::vector<std::optional<wire::OffsetsReply>> replies{};
  std::atomic<std::size_t> open{0};
  // The highest plausible append time.
  std::int64_t latest_us = 0;

  void estimate() {
    std::uint64_t older = 0;
    std::uint64_t bytes = 0;
    for (const auto& reply : replies) {
      // After a clock was ahead, append times say nothing about ages. Retention then goes by
      // confirmed time.
      if (!reply || (lower.retention_ms && reply->closed_time_us() > latest_us)) return;
      const std::uint64_t end = std::max(reply->start_offset(), reply->watermark());
      const std::uint64_t kept = reply->has_offset() ? reply->offset() : end;
      lower.all_records += end - reply->start_offset();
      older += std::clamp(kept, reply->start_offset(), end) - reply->start_offset();
      bytes += reply->bytes() + reply->tier().offloaded_bytes();
    }
    lower.records = lower.retention_ms ? older : 0;
    const auto limit = static_cast<std::uint64_t>(lower.retention_bytes.value_or(INT64_MAX));
    if (bytes <= limit) return;
    const double kept = static_cast<double>(limit) / static_cast<double>(bytes);
    const auto fitting = static_cast<std::uint64_t>(kept * static_cast<double>(lower.all_records));
    lower.records = std::max(*lower.records, lower.all_records - fitting);
  }

  void finish() {
    estimate();
    if (lower.records == 0) return done(std::move(change));
    (may_wait ? change.pending : change.at_once) = lower;
    if (may_wait && lower.retention_ms) change.settings.retention_ms.reset();
    if (may_wait && lower.retention_bytes) change.settings.retention_bytes.reset();
    done(std::move(change));
  }
};

void measure_loss(const Router& router, const Call& call, const net::StreamRoute& stream,
                  const std::shared_ptr<LossMeasurement>& measurement) {
  const Now now = router.now();
  const Duration limit = std::clamp((call.deadline - now.monotonic) / 2, Duration(1), 2 * kSecond);
  measurement->replies.resize(stream.shards.size());
  measurement->open = stream.shards.size();
  measurement->latest_us = to_micros(now.wall + limit + 5 * kSecond);
  for (std::uint32_t shard = 0; shard < stream.shards.size(); ++shard) {
    net::Call query;
    query.shard = {.stream = stream.id, .shard = ShardNumber(shard)};
    query.request.set_account(call.account.name);
    wire::OffsetsRequest& offsets = *query.request.mutable_offsets();
    offsets.set_stream(stream.id.value());
    offsets.set_shard(shard);
    offsets.set_linearizable(true);
    offsets.set_with_bytes(true);
    if (const auto age_ms = measurement->lower.retention_ms) {
      const std::int64_t now_ms = to_micros(now.wall) / 1000;
      offsets.set_at_us((now_ms - std::min(*age_ms, now_ms)) * 1000);
    }
    query.done = [measurement, shard](const net::CallResult& result) {
      if (!result.error) measurement->replies[shard] = result.response.offsets();
      if (measurement->open.fetch_sub(1) == 1) measurement->finish();
    };
    router.send_request(std::move(query), limit);
  }
}

// Runs on the reactor of `meta`, whose metadata is current.
void plan_with_metadata(const Router& router, const Call& call, MetaGroup& meta, Planned done) {
  const wire::ChangeStreamRequest& request = call.request.change_stream();
  PlannedChange change{.settings = net::settings_of(request)};
  const auto table = router.table();
  const net::StreamRoute* const stream = table->find(request.name());
  if (stream == nullptr) return done(std::move(change));
  const auto updated = update_stream(*stream, change.settings);
  if (!updated) return done(std::move(change));
  const auto wait =
      request.now() || has_topic_limit(change.settings) ? std::nullopt : meta.deleter().new_wait();
  net::PendingDeletion lower = wait.value_or(net::PendingDeletion());
  lower.retention_ms = if_lower(updated->retention_ms, stream->retention_ms);
  lower.retention_bytes = if_lower(updated->retention_bytes, stream->retention_bytes);
  if ((!lower.retention_ms && !lower.retention_bytes) || (!wait && !request.dry_run()))
    return done(std::move(change));
  measure_loss(router, call, *stream,
               std::make_shared<LossMeasurement>(std::move(change), lower, wait.has_value(),
                                                 std::move(done)));
}

}  // namespace

void plan_change(const Router& router, const Call& call, Planned done) {
  const wire::ChangeStreamRequest& request = call.request.change_stream();
  net::StreamSettings settings = net::settings_of(request);
  const bool may_lower = settings.retention_ms >= 0 || settings.retention_bytes >= 0;
  const bool may_wait = may_lower && !request.now() && !has_topic_limit(settings);
  if (!may_wait && !request.dry_run()) return done(PlannedChange{.settings = std::move(settings)});
  router.on_meta([&router, call, done = std::move(done)](MetaGroup& meta) mutable {
    const MonotonicTime deadline = call.deadline;
    meta.when_current(deadline, [&router, &meta, call,
                                 done = std::move(done)](const Result<void>& current) mutable {
      if (!current) return done(std::unexpected(current.error()));
      plan_with_metadata(router, call, meta, std::move(done));
    });
  });
}

}  // namespace lignum::server
