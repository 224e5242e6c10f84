#pragma once

// Checksums and hash chains.

#include <cstddef>
#include <cstdint>

#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum {

// Returns the checksum of `bytes`. It can be continued: crc32c(b, crc32c(a)) is the checksum of a
// followed by b. crc32c("123456789") is 0xE3069283. Safe from any thread.
[[nodiscard]] std::uint32_t crc32c(Bytes bytes, std::uint32_t seed = 0);

// Returns the checksum of a followed by b, given `first` = crc32c(a), `second` = crc32c(b) and the
// size of b. Safe from any thread.
[[nodiscard]] std::uint32_t crc32c_combine(std::uint32_t first, std::uint32_t second,
                                           std::size_t second_bytes);
// Below about this size, reading b again is faster than crc32c_combine().
inline constexpr std::size_t kCrcCombineBytesMin = std::size_t{8} << 10;

// The two hash chains of the log. Each value is an XXH3-128 hash that covers everything before it.
//
// The group chain runs through all entries of a Raft group: two replicas with the same value at an
// index hold the same bytes up to that index. The shard chain runs through the batches of one
// shard. It survives a move to another group, and a client can verify it. The chains detect
// accidents, not an attacker. Pure functions, safe from any thread. docs/internals/log_format.md
// gives the exact bytes.

// The chain and the batch's CRC cover the bytes of a record batch from here on. The bytes before
// are changed by the server (offset, leader epoch) or follow from the rest (magic, CRC).
inline constexpr std::size_t kBatchHashedFrom = 21;

// The values that are hashed into the shard chain together with the batch's bytes.
struct ShardLink {
  Offset base;
  std::uint32_t count = 0;
  WallTime append_time{};
};

// Returns the shard chain after `batch`: XXH3-128 over previous.low, previous.high, base, count and
// append time (little-endian, 8+8+8+4+8 bytes), then the batch's bytes from kBatchHashedFrom on.
// The batch must have been validated (at least 61 bytes; CHECKed).
[[nodiscard]] Hash128 shard_chain(Hash128 previous, const ShardLink& link, Bytes batch);

// Returns the group chain after an entry: XXH3-128 of its encoded header. The header contains the
// previous chain value and the payload's length and CRC.
[[nodiscard]] Hash128 group_chain(Bytes encoded_entry_header);

// Returns XXH3-128 of a record's key, by which compaction identifies the key.
[[nodiscard]] Hash128 key_hash(Bytes key);

}  // namespace lignum
