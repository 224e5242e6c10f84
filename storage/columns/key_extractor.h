#pragma once

// The interface through which the writer of a column file obtains the keys of its Bloom filter
// (bloom_filter.h). search/filter_keys.h implements it.

#include <cstdint>
#include <string_view>
#include <vector>

#include "raft/base/function.h"
#include "storage/format/record.h"

namespace lignum::columns {

// The keys of one or more records.
struct RecordKeys {
  // Uniformly distributed hashes. There may be duplicates.
  std::vector<std::uint64_t> keys;
  // A bit for each class of keys of which one was left out. The KeyExtractor defines the classes.
  std::uint32_t omitted = 0;
  // The length of the longest word that may contain an ID, as the KeyExtractor defines that.
  std::uint32_t id_bytes_max = 0;
};

// Derives the keys of records. It is passed to the writer, because keys depend on the query
// language, and the log does not.
struct KeyExtractor {
  // Stored in the file. A search ignores a filter that has another version.
  std::uint32_t version = 0;
  // Adds the keys of a record. If it is empty, the file gets no filter.
  CopyableFunction<void(const RecordView& record, RecordKeys& keys)> extract = {};
  // Adds the keys of a piece of a record, so that a repeated piece is examined once (block_keys.h).
  // Returns false if a record with this piece may have further keys. If it is empty, `extract` is
  // called for every record.
  CopyableFunction<bool(std::string_view piece, RecordKeys& keys)> extract_piece = {};
};

}  // namespace lignum::columns
