#include "server/service/cursor_commit.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <cstdint>
#include <optional>
#include <string>
#include <system_error>

#include "net/proto/consumers.pb.h"
#include "net/routing/routing_table.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/state/shard/consumer_table.h"

namespace lignum::server {

namespace {

// The metadata of an offset is the cursor of that one shard; the append time follows this text.
std::string cursor_metadata_prefix(ShardKey shard, std::int64_t offset) {
  return fmt::format("v2:{}:{}={}@", shard.stream.value(), shard.shard.value(), offset);
}

}  // namespace

CursorCommit::CursorCommit(const wire::SetConsumerOffsets& request,
                           const net::RoutingTable& table) {
  for (int index = 0; index < request.offsets_size(); ++index) {
    const wire::ConsumedShard& each = request.offsets(index);
    const ShardKey shard = shard_key_of(each);
    if (!table.group_of(shard)) {
      skipped_.push_back(static_cast<std::uint32_t>(index));
      continue;
    }
    Committed& committed = offsets_[shard] = {.offset = each.committed()};
    if (each.has_after_us()) {
      committed.text =
          cursor_metadata_prefix(shard, each.committed()) + std::to_string(each.after_us());
    }
    if (each.has_previous()) previous_[shard] = each.previous();
  }
}

Result<void> CursorCommit::check(const CommittedOffsets& stored,
                                 const net::RoutingTable& table) const {
  for (const auto& [shard, previous] : previous_) {
    const auto [low, high] = std::minmax(previous, offsets_.at(shard).offset);
    const auto found = stored.find(shard);
    const bool exists = found != stored.end();
    if (exists && found->second.offset >= low && found->second.offset <= high) continue;
    const std::string name =
        fmt::format("{}/{}", table.find(shard.stream)->name, shard.shard.value());
    if (!exists) {
      return fail(Errc::kOffsetMismatch,
                  fmt::format("the offset in {} was deleted during this read", name));
    }
    return fail(Errc::kOffsetMismatch,
                fmt::format("a seek or another reader has moved the offset in {} from {} to {}; "
                            "start again to continue there",
                            name, previous, found->second.offset));
  }
  return {};
}

std::optional<WallTime> committed_append_time(ShardKey shard, const Committed& committed) {
  if (committed.text.empty()) return std::nullopt;
  const std::string prefix = cursor_metadata_prefix(shard, committed.offset);
  if (!committed.text.starts_with(prefix)) return std::nullopt;
  const char* const end = committed.text.data() + committed.text.size();
  std::int64_t micros = 0;
  const auto [stopped, error] = std::from_chars(committed.text.data() + prefix.size(), end, micros);
  if (error != std::errc() || stopped != end) return std::nullopt;
  return wall_time(micros);
}

}  // namespace lignum::server
