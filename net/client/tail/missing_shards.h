#pragma once

// Partial results (docs/design/0058-availability.md): whether a bounded read may leave out the
// shards that are unavailable, and which ones it has left out.

#include <atomic>
#include <cstddef>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/mutex.h"
#include "raft/base/types.h"

namespace lignum {

// One read may open many tails, such as the windows of a reverse read. They share this object, so
// that only the first one waits for a shard, and the others agree with it. Thread-safe.
class MissingShards {
 public:
  struct Options {
    // If false, an unavailable shard fails the read.
    bool allowed = false;
    // How the user allows it, such as "--partial". The error of a read suggests this.
    std::string option = {};
  };
  static constexpr std::size_t kNamesMax = 1000;

  explicit MissingShards(Options options) : options_(std::move(options)) {}

  [[nodiscard]] const Options& options() const { return options_; }
  void add(ShardKey shard, std::string_view stream);
  // Records that the streams were chosen from a list that may be out of date.
  void add_unconfirmed_list() { unconfirmed_list_ = true; }
  [[nodiscard]] bool contains(ShardKey shard) const;
  [[nodiscard]] std::size_t count() const;
  // The first kNamesMax shards in the order of their names, as STREAM/SHARD.
  [[nodiscard]] std::vector<std::string> names() const;
  // "shards app/1, app/4 are unavailable". A long list is abbreviated.
  [[nodiscard]] std::string text() const;
  // The sentence that must accompany the result, or nothing if the result is complete.
  [[nodiscard]] std::optional<std::string> warning() const;

 private:
  const Options options_;
  mutable Mutex mutex_;
  std::set<ShardKey> shards_ GUARDED_BY(mutex_);
  std::set<std::pair<std::string, ShardNumber>> names_ GUARDED_BY(mutex_);
  std::atomic<bool> unconfirmed_list_ = false;
};

}  // namespace lignum
