#pragma once

// Writes and reads the bundles of format 1. A bundle is an object in a backup that holds the record
// batches of one Raft group, for any of the group's shards, in append time order. Its format is:
//
//     "LGNB" | version u32 | group u32 | chunk | chunk | ... | index | position of the index u64
//     chunk    length u32 | stored length u32 | CRC-32C of the stored bytes u32 | stored bytes
//
// A chunk holds about kBundleChunkBytes of complete batches, back to back. The index is a
// BundleIndex (net/proto/backup.proto) framed as a chunk. Stored bytes are compressed with zstd
// unless the two lengths are equal. All integers are little-endian. The functions here do no I/O.

#include <cstddef>
#include <cstdint>
#include <map>
#include <vector>

#include "net/proto/backup.pb.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"

namespace lignum::net {

inline constexpr std::size_t kBundleChunkBytes = std::size_t{1} << 20;
// A bundle is closed once its batches reach this size.
inline constexpr std::size_t kBundleBytes = std::size_t{16} << 20;
// In format 2 (storage/log/column_bundle.h), it is closed once their frames reach this size.
inline constexpr std::size_t kColumnBundleBytes = std::size_t{64} << 20;

// The offset range of each shard in a bundle, as recorded in the backup's list of the group's
// bundles.
using BundleShards = std::map<ShardKey, schema::BundleShard>;
// Extends the range of the batch's shard by the batch, which must follow those added before.
void record_batch_range(BundleShards& shards, const EntryHeader& batch);

// Builds one bundle, keeping its compressed chunks in memory.
class BundleWriter {
 public:
  explicit BundleWriter(GroupId group);

  // Adds a batch, whose append time must be later than the previous one's (CHECKed). The header's
  // index, term and group hash chain are not stored.
  [[nodiscard]] Result<void> add(const Entry& batch);
  // Total size of the added batches.
  [[nodiscard]] std::size_t bytes() const { return bytes_; }
  [[nodiscard]] bool empty() const { return shards_.empty(); }
  [[nodiscard]] const BundleShards& shards() const { return shards_; }
  // Returns the bundle. Only shards() may be called after it.
  [[nodiscard]] Result<std::vector<std::byte>> finish();

 private:
  // The part of the bundle's index that describes the batches of one shard.
  struct Column {
    schema::BundleBatches batches;
    Offset end;
    WallTime last_append{};
  };
  [[nodiscard]] Result<void> put_chunk(Bytes bytes);

  std::vector<std::byte> out_;
  std::vector<std::byte> chunk_;
  std::map<ShardKey, Column> columns_;
  BundleShards shards_;
  std::size_t bytes_ = 0;
  WallTime last_append_;
};

// Returns a bundle's batches in order, with no index, term or group chain in their headers.
// kCorrupt if the bundle is malformed, kUnsupported if it has a newer version.
[[nodiscard]] Result<std::vector<Entry>> read_bundle(GroupId group, Bytes bundle);

}  // namespace lignum::net
