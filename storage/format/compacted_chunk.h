#pragma once

// The formats of log compaction (docs/design/0046-compaction.md): batches from which records were
// removed, and the chunks in which a shard's compacted log stores them.
//
// A compacted batch has Kafka's form. It keeps its base offset, and its records keep their bytes
// and offset deltas. Unlike in Kafka, its last offset delta is that of the last remaining record,
// because some clients never advance past a batch that ends with a gap. Its EntryHeader is that of
// the original batch, so `record_count` there is the original number of offsets.
//
// A chunk is the payload of one log entry, and covers a range of the shard's offsets. It has a
// batch header with kBatchChunkBit, whose offsets are that range and whose record count is the
// number of remaining records. Then follow the remaining batches, each after a little-endian
// prefix:
//
//     0 offsets u32    4 level mask u32    8 append time i64    16, 24 event times i64 (min, max)
//
// Everything here is pure and safe from any thread.

#include <cstddef>
#include <cstdint>
#include <limits>
#include <optional>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function_ref.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/format/record_batch.h"

namespace lignum {

inline constexpr std::size_t kChunkPrefixBytes = 32;
// The size of a chunk that has only the largest batch.
inline constexpr std::size_t kCompactedChunkBytesMax =
    kBatchHeaderBytes + kChunkPrefixBytes + kBatchBytesMax;

// What compaction needs to know about a record. Borrows the key.
struct KeyedRecord {
  Offset offset;
  std::optional<Bytes> key;
  // True if the record has a key and a null value, which deletes the key.
  bool tombstone = false;
  // True if it stands for an erased record (record_erasure.h).
  bool placeholder = false;
  // True if it is the second or a later part of a value that was too large for one record
  // (net/ingest/record_builder.h).
  bool continues_value = false;
};

// Calls `visit` for each record of a batch, placeholders included. Fails like BatchReader.
[[nodiscard]] Result<void> visit_keys(Bytes batch, FunctionRef<void(const KeyedRecord&)> visit);

struct CompactedBatch {
  // Absent if no record remains.
  std::optional<Entry> batch;
  // The numbers of records that remain and that were removed, without placeholders.
  std::uint32_t retained = 0;
  std::uint32_t removed = 0;
};

// Removes the records for which `retains` returns false. Keeps the codec unless the records are
// smaller without it. Fails like BatchReader, or with kTooLarge if the remaining records cannot be
// compressed to kBatchBytesMax again.
[[nodiscard]] Result<CompactedBatch> compact_batch(const Entry& batch,
                                                   FunctionRef<bool(const KeyedRecord&)> retains);

// True if a kBatch entry has fewer records than offsets, because some were erased or removed.
[[nodiscard]] bool has_offset_gaps(const Entry& batch);

[[nodiscard]] bool is_compacted_chunk(Bytes payload);

struct CompactedChunk {
  // The range of the shard's offsets that the chunk covers.
  Offset from;
  std::uint32_t offsets = 0;
  // With base offset 0, like a batch that a producer sends.
  std::vector<std::byte> bytes;
};

// Collects the remaining batches of a shard in chunks whose ranges are contiguous. A chunk with
// batches ends where its last batch does. Used by one thread at a time.
class ChunkBuilder {
 public:
  // A reader fetches whole chunks, so they are small. A larger batch gets a chunk of its own.
  static constexpr std::size_t kBytesTarget = std::size_t{64} << 10;
  // A longer range of removed records takes chunks without batches.
  static constexpr std::uint64_t kOffsetsMax = std::numeric_limits<std::int32_t>::max();

  // The first chunk begins at `from`.
  explicit ChunkBuilder(Offset from, std::size_t bytes_target = kBytesTarget)
      : bytes_target_(bytes_target), from_(from), end_(from) {}

  // Adds a batch with `records` remaining records. It must end after end() (CHECKed).
  void add(const Entry& batch, std::uint32_t records);
  // Completes the current chunk, if it has a batch.
  void flush();
  // Removes and returns the complete chunks, oldest first.
  [[nodiscard]] std::vector<CompactedChunk> take();
  // The offset after the last batch.
  [[nodiscard]] Offset end() const { return end_; }

 private:
  void complete_chunk(Offset end);

  std::size_t bytes_target_;
  Offset from_;
  Offset end_;
  std::vector<std::byte> body_;
  std::uint32_t records_ = 0;
  std::vector<CompactedChunk> complete_;
};

// Appends to `batches` those batches of a chunk that have a record at or after `from`, as kBatch
// entries of `shard`. They share the chunk's bytes. kCorrupt if the chunk cannot be decoded.
[[nodiscard]] Result<void> unpack_chunk(const Payload& chunk, ShardKey shard, Offset from,
                                        std::vector<Entry>& batches);

}  // namespace lignum
