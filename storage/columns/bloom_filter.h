#pragma once

// The Bloom filter of a column file. It tells which blocks may contain a key, such as the hash of a
// request ID. The key alone selects a page, and the key and the block select bits of that page, so
// one read answers for all blocks. This file does not know what keys stand for; see
// search/filter_keys.h.

#include <cstddef>
#include <cstdint>
#include <span>
#include <vector>

#include "raft/base/payload.h"
#include "storage/columns/part_codec.h"

namespace lignum::columns {

// The pages of a filter. They have the same size, and are stored back to back.
struct FilterPages {
  PartLocation first;
  std::uint32_t count = 0;
  friend bool operator==(const FilterPages&, const FilterPages&) = default;
};

// Not thread-safe.
class BloomFilterWriter {
 public:
  // Bounds the memory, at 8 bytes for each distinct key of each block.
  static constexpr std::size_t kKeysMax = std::size_t{4} << 20;

  explicit BloomFilterWriter(std::size_t keys_max = kKeysMax) : keys_max_(keys_max) {}

  // Adds the keys of the next block, starting with block 0. Returns false, and leaves them out, if
  // the filter would exceed `keys_max`.
  [[nodiscard]] bool add_block(std::span<const std::uint64_t> keys);

  // Appends the pages, of which there are none if there are no keys. With 12 bits for each key,
  // about 0.3% of the lookups in a block are false positives.
  [[nodiscard]] FilterPages write(RegionWriter& region) const;
  [[nodiscard]] std::size_t memory_bytes() const { return keys_ * sizeof(std::uint64_t); }

 private:
  const std::size_t keys_max_;
  std::vector<std::vector<std::uint64_t>> blocks_;
  std::size_t keys_ = 0;
};

// Returns the location of the page that holds `key`. There must be at least one page.
[[nodiscard]] PartLocation filter_page_of(std::uint64_t key, const FilterPages& pages);
// False if the block does not have the key. `page` is the key's page, and is not empty.
[[nodiscard]] bool filter_may_contain(Bytes page, std::uint64_t key, std::uint32_t block);

}  // namespace lignum::columns
