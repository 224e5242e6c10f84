#pragma once

// The keys of a column file's Bloom filter: which of them a record has, and which a query requires.
//
// A key is a word (words.h) of at least five characters, a word of at least three letters without a
// digit, or an IPv4 address. Short numbers are too frequent to rule out a block. The fractions of
// seconds in timestamps are left out, because they would double the filter; a block notes their
// lengths instead.
//
// A substring such as LogQL's |= "4bf92f3577b34da6" may be part of a longer word, which has another
// key. A block therefore notes the length of its longest word that contains an ID, meaning at least
// 12 hexadecimal digits in a row. A query's ID of that length can only be a whole word there.
// It must have a decimal digit, because words of letters are not measured.
//
// Keys are derived from the text of records, and do not depend on how it was split. block_keys.cc
// relies on which characters can join the words of a key.

#include <cstdint>
#include <map>
#include <vector>

#include "storage/columns/column_reader.h"
#include "storage/columns/key_extractor.h"
#include "storage/query/condition.h"
#include "storage/query/phrase.h"

namespace lignum::columns {

// Returns the extractor for ColumnWriterOptions. Its version covers that of Unicode. Thread-safe.
[[nodiscard]] KeyExtractor key_extractor();

// Returns KeyExtractor::version of key_extractor(). Thread-safe.
[[nodiscard]] std::uint32_t keys_version();

// True if the file's filter has the keys that this build looks up. May read parts of the file, and
// returns false if that fails. Thread-safe.
[[nodiscard]] bool has_current_keys(const ColumnReader& reader);

// Looks up the keys of query conditions in the filter of one file. Reads one page for each key, on
// first use. A page that cannot be read rules nothing out. Not thread-safe.
class KeyFilter {
 public:
  // The reader must outlive the filter.
  explicit KeyFilter(const ColumnReader& reader);

  // False if no record of the block matches `leaf`, which is a kText or kField node that outlives
  // the filter.
  [[nodiscard]] bool may_match(const query::Node& leaf, std::uint32_t block);
  // True if a page could not be read.
  [[nodiscard]] bool corrupt() const { return corrupt_; }

 private:
  // For each block, false if it lacks a key of the fragments.
  [[nodiscard]] std::vector<bool> blocks_with(const std::vector<query::Fragment>& fragments);

  const ColumnReader& reader_;
  const bool usable_;
  bool corrupt_ = false;
  std::map<const query::Node*, std::vector<bool>> blocks_by_leaf_;
};

}  // namespace lignum::columns
