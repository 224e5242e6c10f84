#pragma once

// The shards that a data group has dropped, and therefore never opens again (invariant G2). See
// docs/design/0010-ids-after-a-rollback.md.

#include <cstddef>
#include <map>
#include <set>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/types.h"
#include "storage/node/state_store.h"

namespace lignum::server {

// Part of ShardState, and called on its thread.
//
//     "d" + stream + shard     the index of the DropShard entry, a decimal number
class DroppedShards {
 public:
  // Beyond this limit, the earliest drop is forgotten. Each takes about 130 bytes of memory.
  static constexpr std::size_t kShardsMax = 10'000;

  [[nodiscard]] bool contains(ShardKey key) const { return dropped_at_.contains(key); }
  // `at` is the index of the entry that drops the shard.
  void add(ShardKey key, Index at);

  // As in StateMachine.
  [[nodiscard]] static bool owns_key(std::string_view key) { return key.starts_with('d'); }
  void take_changes(std::vector<storage::StateWrite>& writes);
  void for_each(const CopyableFunction<void(std::string_view, std::string_view)>& visit) const;
  [[nodiscard]] Result<void> restore(std::string_view key, std::string_view value);

 private:
  std::map<ShardKey, Index> dropped_at_;
  std::set<std::pair<Index, ShardKey>> by_age_;
  // Added or forgotten since take_changes().
  std::set<ShardKey> changed_;
};

}  // namespace lignum::server
