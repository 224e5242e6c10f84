#pragma once

// Reads the records of a batch.

#include <cstddef>
#include <cstdint>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "storage/format/compression.h"
#include "storage/format/record.h"
#include "storage/format/record_batch.h"
#include "storage/format/record_codec.h"

namespace lignum {

// One pass over the records of a batch. Borrows `batch` and owns the decompressed records. Returned
// views are valid as long as both the reader and the batch's bytes exist; moving the reader keeps
// them valid. Used by one thread at a time.
class BatchReader {
 public:
  // Parses the header, checks the CRC and decompresses the records. kInvalidArgument or
  // kUnsupported as parse_batch_header(); kCorrupt if the CRC does not match or the compressed
  // records are corrupt; kTooLarge if they exceed the limits. `check` can deny the memory for
  // decompression with its own error.
  [[nodiscard]] static Result<BatchReader> open(Bytes batch, const BatchLimits& limits = {},
                                                const MemoryCheck& check = {});

  BatchReader(BatchReader&&) noexcept = default;
  BatchReader& operator=(BatchReader&&) noexcept = default;
  BatchReader(const BatchReader&) = delete;
  BatchReader& operator=(const BatchReader&) = delete;
  ~BatchReader() = default;

  [[nodiscard]] const BatchHeader& header() const { return header_; }

  // The bytes of all records that next() has not returned yet, uncompressed.
  [[nodiscard]] Bytes remaining() const { return records_.remaining(); }

  // Returns the next record, or null after the last one. Skips the placeholders of erased records
  // (record_erasure.h). Offsets have gaps there, and where compaction has removed records. The next
  // call overwrites the record.
  // kInvalidArgument, naming the record, if it cannot be decoded; the reader is then at its end.
  [[nodiscard]] Result<const RecordView*> next();
  // Skips records without decoding them, until `wanted` returns true for the bytes of one.
  template <class Wanted>
  void skip_until(Wanted wanted) {
    for (; next_record_ < header_.record_count; ++next_record_) {
      RecordCursor after = records_;
      const Bytes record = after.take(after.varint());
      if (after.broken() || wanted(record)) return;
      records_ = after;
    }
  }

 private:
  BatchReader() = default;
  void skip_placeholders();

  BatchHeader header_;
  std::vector<std::byte> decompressed_;
  RecordCursor records_;
  std::int32_t next_record_ = 0;
  std::vector<HeaderView> headers_;
  RecordView current_;
};

}  // namespace lignum
