#pragma once

// The Kafka record batch, version 2 (KIP-98): the unit that is appended, replicated, stored and
// read.
//
// Header of 61 bytes, big-endian, then the records (compressed together, if a codec is set):
//
//    0 base offset i64     12 leader epoch i32   21 attributes i16         43 producer id i64
//    8 length i32          16 magic i8 = 2       23 last offset delta i32  51 producer epoch i16
//      (bytes after it)    17 CRC-32C u32        27 base timestamp i64     53 base sequence i32
//                             (of 21 .. end)     35 max timestamp i64      57 record count i32
//
// Base offset and leader epoch are outside the CRC, so the server assigns an offset by writing 8
// bytes. A record consists of: length, attributes i8 = 0, timestamp delta, offset delta, key,
// value, headers. Numbers are zigzag varints; a length of -1 means null. Lignum adds one
// convention: the header "level" of a record is its log severity, and all its other headers are the
// named fields that queries can filter by (docs/internals/log_format.md).
//
// Everything here is pure and safe from any thread.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "storage/format/compression.h"

namespace lignum {

inline constexpr std::size_t kBatchHeaderBytes = 61;
inline constexpr std::size_t kRecordBytesMax = std::size_t{1} << 20;
inline constexpr std::size_t kBatchBytesMax = std::size_t{8} << 20;
// The room for records in a batch. Records that fit uncompressed can always be stored again after
// an erasure or a compaction. Larger ones depend on how well the node can compress them.
inline constexpr std::size_t kBatchRecordsBytesMax = kBatchBytesMax - kBatchHeaderBytes;
// Limits of the decompressed size of a batch. Up to kBatchBytesMax there is no other limit, so a
// batch that is legal uncompressed is legal compressed. Above that, a batch may not expand by more
// than kDecompressRatioMax.
inline constexpr std::size_t kDecompressedBytesMax = std::size_t{16} << 20;
inline constexpr std::size_t kDecompressRatioMax = 256;
inline constexpr std::size_t kRecordHeadersMax = 1024;
static_assert(kRecordBytesMax <= kBatchBytesMax && kBatchBytesMax <= kDecompressedBytesMax);

struct BatchLimits {
  // Size of one encoded record, without its own length field.
  std::size_t record_bytes_max = kRecordBytesMax;
  // Size of the batch as sent, header included.
  std::size_t batch_bytes_max = kBatchBytesMax;
  std::size_t decompressed_bytes_max = kDecompressedBytesMax;
};

// Producer ids at or above this value are content ids, which are never allocated to a producer. A
// content id is derived from the records of a batch and stands for this batch alone, so that the
// server recognizes a repeated request even if its sender keeps no state
// (docs/design/0015-content-ids.md).
inline constexpr ProducerId kContentIds{std::int64_t{1} << 62};
[[nodiscard]] constexpr bool is_content_id(ProducerId id) { return id >= kContentIds; }

// The producer of a batch and the batch's sequence number (KIP-98). Sequences count records and
// wrap from 2^31 - 1 to 0.
struct ProducerInfo {
  ProducerId id;
  std::int16_t epoch = 0;
  std::int32_t base_sequence = 0;
  friend bool operator==(const ProducerInfo&, const ProducerInfo&) = default;
};

// The decoded batch header.
struct BatchHeader {
  std::int64_t base_offset = 0;
  std::int32_t length = 0;
  std::int32_t leader_epoch = 0;
  std::int8_t magic = 0;
  std::uint32_t crc = 0;
  std::uint16_t attributes = 0;
  std::int32_t last_offset_delta = 0;
  TimeMs base_timestamp = 0;
  TimeMs max_timestamp = 0;
  std::int64_t producer_id = 0;
  std::int16_t producer_epoch = 0;
  std::int32_t base_sequence = 0;
  std::int32_t record_count = 0;

  // Returns nullopt for the codec numbers 5, 6 and 7, which are not assigned.
  [[nodiscard]] std::optional<Codec> codec() const;
  // Returns nullopt for the producer id -1, which means that the producer is not idempotent.
  [[nodiscard]] std::optional<ProducerInfo> producer() const;
  // The number of offsets up to the last record. It exceeds `record_count` only after compaction.
  [[nodiscard]] std::int64_t offset_count() const { return std::int64_t{last_offset_delta} + 1; }
};

// Attribute bits.
inline constexpr std::uint16_t kBatchCodecMask = 0x07;
inline constexpr std::uint16_t kBatchAppendTimeBit = 0x08;
inline constexpr std::uint16_t kBatchTransactionalBit = 0x10;
inline constexpr std::uint16_t kBatchControlBit = 0x20;
inline constexpr std::uint16_t kBatchDeleteHorizonBit = 0x40;
// Not Kafka's: the batch has placeholders of erased records (record_erasure.h). Only a node sets
// it.
inline constexpr std::uint16_t kBatchErasedBit = 0x4000;
// Not Kafka's: a chunk of a compacted log, which contains batches instead of records
// (compacted_chunk.h). Only a node sets it.
inline constexpr std::uint16_t kBatchChunkBit = 0x2000;

// Decodes the header and checks only its shape, not the CRC. Fails with kInvalidArgument if there
// are fewer than 61 bytes or `length` does not match the end of `batch`, and with kUnsupported if
// the magic is not 2.
[[nodiscard]] Result<BatchHeader> parse_batch_header(Bytes batch);

// Fails with kCorrupt if the bytes from 21 on do not match the header's CRC.
[[nodiscard]] Result<void> check_batch_crc(Bytes batch, const BatchHeader& header);

// Decompresses the records of a batch whose codec is not kNone. parse_batch_header() must have
// accepted `batch`. Fails with kCorrupt if the compressed data is invalid, and with kTooLarge if
// the records exceed `limits`. If set, `check` is called with the number of bytes that
// decompression is about to hold; its error aborts the decompression and is returned.
[[nodiscard]] Result<std::vector<std::byte>> decompress_records(Bytes batch, Codec codec,
                                                                const BatchLimits& limits,
                                                                const MemoryCheck& check = {});

// The properties of a batch, as computed by validate_batch(). They are copied into the header of
// the Raft log entry that holds the batch.
struct BatchSummary {
  std::uint32_t record_count = 0;
  // The range of the records' timestamps.
  TimeMs event_time_min = 0;
  TimeMs event_time_max = 0;
  // The log severities that occur, as level_bit() values. Bit 0 is set if a record has no level.
  std::uint32_t level_mask = 0;
  std::optional<ProducerInfo> producer;
  Codec codec = Codec::kNone;
  // The size of the batch as sent, header included.
  std::size_t bytes = 0;
  // How many more bytes the batch has after decompression.
  std::size_t saved_bytes = 0;
};

// Validates a batch before the leader appends it to the log (docs/internals/invariants.md, A6). The
// server does not validate the records again. Allocates memory only to decompress.
//
// Checks lengths, magic, CRC, attributes, base offset 0, leader epoch -1, the producer fields, the
// record count, offset deltas 0 .. n-1, and the structure and size of every record.
//   kCorrupt          the CRC does not match, or the compressed records are corrupt
//   kTooLarge         batch, record or decompressed size is over its limit
//   kUnsupported      magic, codec or attribute bits that this build does not accept
//   kInvalidArgument  anything else; the message names the record and the problem
[[nodiscard]] Result<BatchSummary> validate_batch(Bytes batch, const BatchLimits& limits = {});

// Returns crc32c(batch) without reading the records of a large batch. The CRC in its header must be
// correct, so the batch must have been validated, or built by this process.
[[nodiscard]] std::uint32_t crc_of_whole_batch(Bytes batch);

// Sets the offset of the batch's first record. `batch` must have been validated.
void patch_base_offset(std::span<std::byte> batch, Offset base);

// Sets base offset 0 and leader epoch -1, which Kafka clients fill in as they like. `batch` must
// have at least kBatchHeaderBytes.
void clear_broker_fields(std::span<std::byte> batch);

// Returns the base offset stored in the batch. `batch` must have at least 8 bytes.
[[nodiscard]] Offset base_offset_of(Bytes batch);

// True if the batch has placeholders of erased records. Its bytes then differ from those that the
// shard's hash chain covers, and it has fewer records than offsets.
[[nodiscard]] bool has_erased_records(Bytes batch);

// Returns a batch with the header of `original`, kBatchErasedBit, and `records`, which are already
// compressed with `codec`. `original` must have at least kBatchHeaderBytes.
[[nodiscard]] std::vector<std::byte> make_erased_batch(Bytes original, Codec codec, Bytes records);

// Returns a batch with this header, and with `records` as the bytes after it. Computes the length,
// the magic and the CRC.
[[nodiscard]] std::vector<std::byte> encode_batch(const BatchHeader& header, Bytes records);

}  // namespace lignum
