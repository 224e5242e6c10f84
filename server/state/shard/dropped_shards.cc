#include "server/state/shard/dropped_shards.h"

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/types.h"
#include "server/state/shard/shard_state_codec.h"
#include "storage/node/state_store.h"
#include "storage/text/encoding.h"

namespace lignum::server {

namespace {

std::string dropped_shard_key(ShardKey key) { return "d" + encode_shard_state_key(key).substr(1); }

}  // namespace

void DroppedShards::add(ShardKey key, Index at) {
  if (!dropped_at_.emplace(key, at).second) return;
  by_age_.emplace(at, key);
  changed_.insert(key);
  if (by_age_.size() <= kShardsMax) return;
  const ShardKey earliest = by_age_.extract(by_age_.begin()).value().second;
  dropped_at_.erase(earliest);
  changed_.insert(earliest);
}

void DroppedShards::take_changes(std::vector<storage::StateWrite>& writes) {
  for (const ShardKey key : std::exchange(changed_, {})) {
    writes.push_back({.key = dropped_shard_key(key), .value = std::nullopt});
    if (contains(key)) writes.back().value = std::to_string(dropped_at_.at(key).value());
  }
}

void DroppedShards::for_each(
    const CopyableFunction<void(std::string_view, std::string_view)>& visit) const {
  for (const auto& [key, at] : dropped_at_)
    visit(dropped_shard_key(key), std::to_string(at.value()));
}

Result<void> DroppedShards::restore(std::string_view key, std::string_view value) {
  TRY_ASSIGN(parsed, parse_state_key("s" + std::string(key.substr(1))));
  const std::uint64_t at = parse_integer<std::uint64_t>(value).value_or(0);
  if (parsed.producer || std::to_string(at) != value || contains(parsed.shard))
    return fail(Errc::kCorrupt, "the record of a dropped shard cannot be read");
  dropped_at_.emplace(parsed.shard, Index(at));
  by_age_.emplace(Index(at), parsed.shard);
  return {};
}

}  // namespace lignum::server
