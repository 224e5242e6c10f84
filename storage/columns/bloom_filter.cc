#include "storage/columns/bloom_filter.h"

#include <xxhash.h>

#include <algorithm>
#include <array>
#include <boost/unordered/unordered_flat_set.hpp>
#include <cstddef>
#include <cstdint>
#include <span>
#include <vector>

#include "raft/base/payload.h"
#include "raft/base/yield_point.h"
#include "storage/columns/part_codec.h"
#include "storage/format/byte_order.h"
#include "storage/text/secret_hash.h"

namespace lignum::columns {

namespace {

constexpr std::size_t kFilterBitsPerKey = 12;
constexpr std::size_t kFilterProbes = 8;
constexpr std::size_t kFilterPageBytesMax = 4096;

// Double hashing (Kirsch and Mitzenmacher, 2006), with a multiplication instead of the modulo.
std::array<std::size_t, kFilterProbes> filter_bits_of(std::uint64_t key, std::uint32_t block,
                                                      std::size_t page_bytes) {
  std::array<std::byte, sizeof(key)> bytes{};
  store_le<std::uint64_t>(bytes, 0, key);
  const std::uint64_t hash = XXH3_64bits_withSeed(bytes.data(), bytes.size(), block);
  auto position = static_cast<std::uint32_t>(hash);
  std::array<std::size_t, kFilterProbes> bits{};
  for (std::size_t& bit : bits) {
    bit = (std::uint64_t{position} * (page_bytes * 8)) >> 32U;
    position += static_cast<std::uint32_t>(hash >> 32U);
  }
  return bits;
}

// Keys are public hashes, so a writer could choose words that share a slot. Boost mixes the result.
struct SaltedKeyHash {
  std::uint64_t salt = SecretHash()("salt");
  std::size_t operator()(std::uint64_t key) const { return key ^ salt; }
};

}  // namespace

bool BloomFilterWriter::add_block(std::span<const std::uint64_t> keys) {
  // Up to this size, a table that is too large costs less than one that grows.
  constexpr std::size_t kReservedMax = std::size_t{1} << 15;
  boost::unordered_flat_set<std::uint64_t, SaltedKeyHash> distinct(
      std::min(keys.size(), kReservedMax));
  for (const std::uint64_t key : keys) {
    yield_point(sizeof key);
    distinct.insert(key);
  }
  blocks_.emplace_back();
  if (distinct.size() > keys_max_ - keys_) return false;
  blocks_.back().assign(distinct.begin(), distinct.end());
  keys_ += distinct.size();
  return true;
}

FilterPages BloomFilterWriter::write(RegionWriter& region) const {
  if (keys_ == 0) return {};
  const std::size_t total_bytes = (keys_ * kFilterBitsPerKey + 7) / 8;
  const std::size_t count = (total_bytes + kFilterPageBytesMax - 1) / kFilterPageBytesMax;
  const std::size_t page_bytes = (total_bytes + count - 1) / count;
  std::vector<std::byte> pages(count * page_bytes);
  for (std::uint32_t block = 0; block < blocks_.size(); ++block) {
    for (const std::uint64_t key : blocks_[block]) {
      yield_point(sizeof key);
      const auto page = std::span(pages).subspan(key % count * page_bytes, page_bytes);
      for (const std::size_t bit : filter_bits_of(key, block, page_bytes)) {
        page[bit / 8] |= std::byte{1} << (bit % 8);
      }
    }
  }
  const PartLocation first = region.append_uncompressed(Bytes(pages).first(page_bytes));
  for (std::size_t page = 1; page < count; ++page) {
    region.append_uncompressed(Bytes(pages).subspan(page * page_bytes, page_bytes));
  }
  return {.first = first, .count = static_cast<std::uint32_t>(count)};
}

PartLocation filter_page_of(std::uint64_t key, const FilterPages& pages) {
  PartLocation page = pages.first;
  page.position += key % pages.count * (page.stored_bytes + kPartChecksumBytes);
  return page;
}

bool filter_may_contain(Bytes page, std::uint64_t key, std::uint32_t block) {
  return std::ranges::all_of(filter_bits_of(key, block, page.size()), [page](std::size_t bit) {
    return (page[bit / 8] >> (bit % 8) & std::byte{1}) != std::byte{0};
  });
}

}  // namespace lignum::columns
