#pragma once

// A bundle: record batches of one group in the order of their append times.
//
//     "LGNB" | version u32 | group u32 | piece | piece | ... | index | position of the index u64
//     piece    length u32 | stored length u32 | CRC-32C of the stored bytes u32 | stored bytes
//
// A piece has whole batches, back to back, about kBundleChunkBytes of them. The index is a
// BundleIndex (net/proto/backup.proto) in the form of a piece. Stored bytes are compressed with
// zstd, unless both lengths are equal. All numbers are little-endian. Pure functions.

#include <cstddef>
#include <cstdint>
#include <map>
#include <vector>

#include "net/proto/backup.pb.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "raft/entry.h"

namespace lignum::net {

inline constexpr std::size_t kBundleChunkBytes = std::size_t{1} << 20;
// A bundle ends when its batches have so many bytes.
inline constexpr std::size_t kBundleBytes = std::size_t{16} << 20;

// What a bundle has of each shard, as the list of the group says it.
using BundleShards = std::map<ShardKey, schema::BundleShard>;
// Adds a batch, which must follow those added before.
void record_batch_range(BundleShards& shards, const EntryHeader& batch);

// Writes one bundle. Keeps its compressed pieces in memory.
class BundleWriter {
 public:
  explicit BundleWriter(GroupId group);

  // Adds a batch, which must be appended later than the one before (CHECKed). Index, term and group
  // chain of its header are not stored.
  [[nodiscard]] Result<void> add(const Entry& batch);
  // Bytes of the batches.
  [[nodiscard]] std::size_t bytes() const { return bytes_; }
  [[nodiscard]] bool empty() const { return shards_.empty(); }
  [[nodiscard]] const BundleShards& shards() const { return shards_; }
  // Returns the bundle. Only shards() may be called after it.
  [[nodiscard]] Result<std::vector<std::byte>> finish();

 private:
  struct Column {
    schema::BundleBatches batches;
    Offset end;
    TimeUs last_append = 0;
  };
  [[nodiscard]] Result<void> put_chunk(Bytes bytes);

  std::vector<std::byte> out_;
  std::vector<std::byte> chunk_;
  std::map<ShardKey, Column> columns_;
  BundleShards shards_;
  std::size_t bytes_ = 0;
  TimeUs last_append_ = 0;
};

// Returns the batches of a bundle, in order. Their headers have neither index nor term nor group
// chain. kCorrupt if anything in it is wrong, kUnsupported for a newer version.
[[nodiscard]] Result<std::vector<Entry>> read_bundle(GroupId group, Bytes bundle);

}  // namespace lignum::net
