#pragma once

// Creates record batches, for the client library, tools and tests.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "storage/format/compression.h"
#include "storage/format/level.h"
#include "storage/format/record.h"
#include "storage/format/record_batch.h"

namespace lignum {

// Collects records into one batch and encodes them immediately. Used by one thread at a time.
// Borrows nothing after add() returns. Reusable: build() and clear() empty it.
//
// Records are encoded after space reserved for the header, so the buffer becomes the batch without
// a copy.
class BatchBuilder {
 public:
  explicit BatchBuilder(const BatchLimits& limits = {}) : limits_(limits) {}

  // Appends one record. kTooLarge if the record is over its limit or the batch would exceed
  // batch_bytes_max (then call build() and clear(), and add the record again). kInvalidArgument if
  // there are more headers than kRecordHeadersMax, or if the timestamp is too far from the first
  // one. After an error the batch is unchanged.
  [[nodiscard]] Result<void> add(const RecordInput& record);
  // Appends a placeholder (record_erasure.h), which skips one offset. The builder must not be empty
  // (CHECKed). Fails as add().
  [[nodiscard]] Result<void> add_placeholder();

  [[nodiscard]] std::uint32_t record_count() const { return record_count_; }
  [[nodiscard]] bool empty() const { return record_count_ == 0; }
  // Size of the batch so far, header included, before compression. 61 if it is empty.
  [[nodiscard]] std::size_t bytes() const { return batch_.size(); }
  // The exact value that bytes() would have after add(record).
  [[nodiscard]] std::size_t bytes_with(const RecordInput& record) const;

  // Returns the finished batch, with base offset 0, leader epoch -1 and the CRC. If compression
  // does not make the records smaller, they are stored with codec none. Without `producer` the
  // producer fields are -1. The builder must not be empty (CHECKed). It is empty afterwards,
  // unless compress() fails.
  [[nodiscard]] Result<std::vector<std::byte>> build(const std::optional<ProducerInfo>& producer,
                                                     Codec codec);

  void clear();

 private:
  struct Sizes {
    std::size_t body = 0;   // the record without its length field
    std::size_t total = 0;  // with it
    bool has_origin = false;
  };
  [[nodiscard]] Sizes sizes_of(const RecordInput& record) const;

  BatchLimits limits_;
  std::vector<std::byte> batch_ = std::vector<std::byte>(kBatchHeaderBytes);
  // The size of the last batch: the next one probably needs as much.
  std::size_t expected_bytes_ = 0;
  std::uint32_t record_count_ = 0;
  bool has_placeholders_ = false;
  TimeMs base_timestamp_ = 0;
  TimeMs max_timestamp_ = 0;
};

// Returns the reserved header for a level. Its text is static.
[[nodiscard]] HeaderView level_header(Level level);

}  // namespace lignum
