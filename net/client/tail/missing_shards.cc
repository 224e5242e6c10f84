#include "net/client/tail/missing_shards.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <cstddef>
#include <iterator>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/mutex.h"
#include "raft/base/types.h"

namespace lignum {

void MissingShards::add(ShardKey shard, std::string_view stream) {
  const MutexLock lock(mutex_);
  if (!shards_.insert(shard).second) return;
  names_.emplace(stream, shard.shard);
  if (names_.size() > kNamesMax) names_.erase(std::prev(names_.end()));
}

bool MissingShards::contains(ShardKey shard) const {
  const MutexLock lock(mutex_);
  return shards_.contains(shard);
}

std::size_t MissingShards::count() const {
  const MutexLock lock(mutex_);
  return shards_.size();
}

std::vector<std::string> MissingShards::names() const {
  const MutexLock lock(mutex_);
  std::vector<std::string> all;
  all.reserve(names_.size());
  for (const auto& [stream, shard] : names_)
    all.push_back(fmt::format("{}/{}", stream, shard.value()));
  return all;
}

std::string MissingShards::text() const {
  constexpr std::size_t kShownMax = 20;
  std::vector<std::string> shown = names();
  if (shown.size() == 1) return fmt::format("shard {} is unavailable", shown.front());
  shown.resize(std::min(shown.size(), kShownMax));
  const std::size_t others = count() - shown.size();
  return fmt::format("shards {}{} are unavailable", fmt::join(shown, ", "),
                     others > 0 ? fmt::format(" and {} more", others) : "");
}

std::optional<std::string> MissingShards::warning() const {
  std::vector<std::string> reasons;
  if (count() > 0) reasons.push_back(text());
  if (unconfirmed_list_) reasons.emplace_back("the list of streams may be out of date");
  if (reasons.empty()) return std::nullopt;
  return fmt::format("partial result: {}", fmt::join(reasons, ", and "));
}

}  // namespace lignum
