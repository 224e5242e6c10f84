#pragma once

// Encodes and decodes the key-value pairs in which ShardState saves shards and their producers in
// checkpoints and snapshot files. Values are protobuf messages; "record" in this file means such a
// value, not a record of a stream.
//
// Key: 's' stream u64 shard u32, followed by producer i64 for producer state. All numbers are
// big-endian, so keys sort numerically and a shard precedes its producers. The decoders return
// kCorrupt for every invalid input.

#include <cstddef>
#include <optional>
#include <string>
#include <string_view>

#include "net/routing/shard_moves.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "server/state/shard/producer_table.h"
#include "server/state/shard/shard_state.h"

namespace lignum::schema {
class AnnouncedShards;
class SectionRecord;
}  // namespace lignum::schema

namespace lignum::server {

inline constexpr std::size_t kShardKeyBytes = 13;

// A decoded key. `producer` is empty in the key of the shard itself.
struct StateKey {
  ShardKey shard;
  std::optional<ProducerId> producer;
};

// These two return binary keys in the format above.
[[nodiscard]] std::string encode_shard_state_key(ShardKey key);
[[nodiscard]] std::string encode_producer_state_key(ShardKey key, ProducerId producer);
[[nodiscard]] Result<StateKey> parse_state_key(std::string_view text);

[[nodiscard]] std::string encode_shard_record(const Shard& shard);
// Fills in everything except producer state.
[[nodiscard]] Result<void> decode_shard_record(std::string_view bytes, Shard& shard);

void encode_section(const net::Section& section, schema::SectionRecord& record);
[[nodiscard]] net::Section decode_section(const schema::SectionRecord& record);
void encode_announced(const AnnouncedShards& announced, schema::AnnouncedShards& record);
[[nodiscard]] AnnouncedShards decode_announced(const schema::AnnouncedShards& record);

[[nodiscard]] std::string encode_producer_record(const ProducerState& session);
[[nodiscard]] Result<ProducerState> decode_producer_record(std::string_view bytes);

}  // namespace lignum::server
