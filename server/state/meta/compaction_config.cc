#include "server/state/meta/compaction_config.h"

#include <algorithm>
#include <charconv>
#include <cstdint>
#include <optional>
#include <string_view>

#include "net/routing/stream_route.h"
#include "raft/base/check.h"
#include "raft/base/time.h"
#include "server/state/meta/stream_config.h"

namespace lignum::server {

namespace {

template <class Number>
Number setting_or_default(const net::StreamRoute& stream, std::string_view name) {
  const auto def = find_config_def(name);
  CHECK(def.has_value());
  const auto found = stream.config.find(name);
  const std::string_view text =
      found != stream.config.end() ? found->second : (*def)->default_value.value_or("");
  // update_stream() has validated the text.
  Number number = 0;
  std::from_chars(text.begin(), text.end(), number);
  return number;
}

}  // namespace

std::int64_t CompactionConfig::shortest_ms() const {
  const std::int64_t shortest =
      std::min({lag_max_ms, dirty_ms, std::max<std::int64_t>(tombstone_ms, 1)});
  return lag_min_ms > 0 ? std::min(shortest, lag_min_ms) : shortest;
}

std::optional<CompactionConfig> compaction_config(const net::StreamRoute& stream) {
  constexpr std::uint64_t kDirtyBytesEnough = std::uint64_t{16} << 20;
  if (!is_compacted(stream)) return std::nullopt;
  const auto number = [&stream](std::string_view name) {
    return setting_or_default<std::int64_t>(stream, name);
  };
  const std::int64_t lag_max_ms = std::min(number("max.compaction.lag.ms"), to_millis(kDay));
  // Kafka's default minimum is 0, so programs set only the maximum. If our default contradicts
  // that, Kafka's applies. A minimum equal to the maximum would leave most dirty records to the
  // next compaction, which is a whole maximum lag later.
  std::int64_t lag_min_ms = number("min.compaction.lag.ms");
  if (lag_min_ms >= lag_max_ms && !config_number(stream, "min.compaction.lag.ms")) lag_min_ms = 0;
  return CompactionConfig{
      .lag_min_ms = lag_min_ms,
      .lag_max_ms = lag_max_ms,
      .tombstone_ms = number("delete.retention.ms"),
      .dirty_ratio = setting_or_default<double>(stream, "min.cleanable.dirty.ratio"),
      .dirty_bytes_min =
          std::min(static_cast<std::uint64_t>(number("segment.bytes")), kDirtyBytesEnough),
      .dirty_ms = number("segment.ms")};
}

}  // namespace lignum::server
