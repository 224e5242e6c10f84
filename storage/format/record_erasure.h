#pragma once

// Erases records from a batch (docs/design/0039-erasing.md). An erased record becomes a
// placeholder: it keeps its offset and its timestamp, and loses its key, value and headers. A batch
// with placeholders is marked by kBatchErasedBit. BatchReader skips placeholders. Kafka clients
// receive them, so that their offsets stay contiguous.
//
// Everything here is pure and safe from any thread.

#include <cstddef>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function_ref.h"
#include "raft/base/payload.h"
#include "raft/entry.h"
#include "storage/format/offset_set.h"

namespace lignum {

// The only header of a placeholder, with an empty value. It is for Kafka clients, and is omitted if
// the batch would become too large.
inline constexpr std::string_view kErasedHeader = "erased";

// Maximum number of offset ranges in one erase request.
inline constexpr std::size_t kEraseRangesMax = 10'000;

// Returns the offsets of a kBatch entry.
[[nodiscard]] inline OffsetRange offsets_of(const EntryHeader& batch) {
  return {.from = batch.base_offset, .to = batch.base_offset + batch.record_count};
}

// Replaces the records of a kBatch entry that have one of the offsets `erased` by placeholders, and
// updates its header (EntryHeader::original). The other records keep their bytes. Returns false if
// there was nothing to replace. Fails like BatchReader, or with kTooLarge if the records cannot be
// compressed to kBatchBytesMax again; the entry is then unchanged. That can happen only if they
// exceed kBatchRecordsBytesMax uncompressed, and only if some of them remain. If the batch has to
// be decoded, its uncompressed size is added to `*decoded_bytes`, unless that is null.
[[nodiscard]] Result<bool> erase_records(Entry& batch, const OffsetSet& erased,
                                         std::size_t* decoded_bytes = nullptr);

// Returns a copy of a batch whose records have the same offsets, but no content, times or producer.
// For each header named `header`, `keep` returns the value that the copy gets, or an empty text to
// omit it. Adds the uncompressed size of the batch to `decoded_bytes`. Fails like erase_records().
[[nodiscard]] Result<std::vector<std::byte>> empty_records(
    Bytes batch, std::string_view header, FunctionRef<std::string(std::string_view value)> keep,
    std::size_t& decoded_bytes);

}  // namespace lignum
