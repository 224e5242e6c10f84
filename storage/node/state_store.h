#pragma once

// An ordered key/value store with atomic, durable batches. A node's Raft groups write their state
// machines to it from time to time (a checkpoint), so that a restart replays only the end of the
// log.
//
// Implemented by LevelDB in production (leveldb_state_store.h) and by an ordered map in
// simulations. It is never the only copy of the state: after kCorrupt from any call, drop it and
// rebuild the state from the group's snapshot file (storage/node/snapshot_file.h) and its log.
// Called by one thread at a time, unless the implementation allows more.

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function.h"

namespace lignum::storage {

struct StateWrite {
  std::string key;
  // Empty: the key is deleted.
  std::optional<std::string> value;
};

class StateStore {
 public:
  virtual ~StateStore() = default;
  // Applies all writes or none. They are durable when this returns ok.
  virtual Result<void> write(const std::vector<StateWrite>& batch) = 0;
  // Calls `visit` for every key with `prefix`, in order. Checksums are verified. The views are
  // valid only during the call.
  virtual Result<void> scan(
      std::string_view prefix,
      const CopyableFunction<Result<void>(std::string_view key, std::string_view value)>&
          visit) = 0;
  // Deletes every key with `prefix`, durably.
  virtual Result<void> drop(std::string_view prefix) = 0;
};

// Used by one thread at a time. Copyable, so that a test can keep an earlier state.
class MemoryStateStore final : public StateStore {
 public:
  Result<void> write(const std::vector<StateWrite>& batch) override {
    for (const StateWrite& change : batch) {
      if (change.value) {
        pairs_.insert_or_assign(change.key, *change.value);
      } else {
        pairs_.erase(change.key);
      }
    }
    return {};
  }

  Result<void> scan(std::string_view prefix,
                    const CopyableFunction<Result<void>(std::string_view key,
                                                        std::string_view value)>& visit) override {
    for (auto pair = pairs_.lower_bound(prefix);
         pair != pairs_.end() && pair->first.starts_with(prefix); ++pair) {
      TRY(visit(pair->first, pair->second));
    }
    return {};
  }

  Result<void> drop(std::string_view prefix) override {
    std::erase_if(pairs_, [&](const auto& pair) { return pair.first.starts_with(prefix); });
    return {};
  }

 private:
  std::map<std::string, std::string, std::less<>> pairs_;
};

}  // namespace lignum::storage
