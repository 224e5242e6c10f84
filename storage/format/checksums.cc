#include "storage/format/checksums.h"

#include <isa-l/crc.h>

#include <algorithm>
#include <array>
#include <bit>
#include <cstddef>
#include <cstdint>

#include "raft/base/payload.h"

namespace lignum {

namespace {

// Multiplies two polynomials over GF(2), modulo that of CRC-32C. As in a checksum, the highest bit
// is the coefficient of x^0.
constexpr std::uint32_t crc_product(std::uint32_t left, std::uint32_t right) {
  constexpr std::uint32_t kPolynomial = 0x82F63B78;
  std::uint32_t product = 0;
  for (; left != 0; left <<= 1U) {
    product ^= (left >> 31U) * right;
    right = (right >> 1U) ^ ((right & 1U) * kPolynomial);
  }
  return product;
}

// Element i is x^(8 * 2^i), the factor that moves a checksum past 2^i bytes.
constexpr auto kCrcShifts = [] {
  std::array<std::uint32_t, 64> shifts{std::uint32_t{1} << (31U - 8U)};
  for (std::size_t i = 1; i < shifts.size(); ++i) {
    shifts[i] = crc_product(shifts[i - 1], shifts[i - 1]);
  }
  return shifts;
}();

}  // namespace

// A CRC is linear, so crc(a b) = crc(a) * x^(bits of b) + crc(b). The inversion at the end of a
// cancels the one at the start of b. ISA-L has no such function, and zlib's has another polynomial.
std::uint32_t crc32c_combine(std::uint32_t first, std::uint32_t second, std::size_t second_bytes) {
  for (std::size_t rest = second_bytes; rest != 0; rest &= rest - 1) {
    first = crc_product(first, kCrcShifts[static_cast<std::size_t>(std::countr_zero(rest))]);
  }
  return first ^ second;
}

std::uint32_t crc32c(Bytes bytes, std::uint32_t seed) {
  // ISA-L takes the length as an int and does not invert the value at the start and the end.
  constexpr std::size_t kChunk = std::size_t{1} << 30;
  std::uint32_t raw = ~seed;
  while (!bytes.empty()) {
    const Bytes part = bytes.first(std::min(bytes.size(), kChunk));
    // NOLINTNEXTLINE(cppcoreguidelines-pro-type-const-cast): ISA-L only reads.
    auto* data = const_cast<std::byte*>(part.data());
    raw = crc32_iscsi(reinterpret_cast<unsigned char*>(data), static_cast<int>(part.size()), raw);
    bytes = bytes.subspan(part.size());
  }
  return ~raw;
}

}  // namespace lignum

// Defines XXH3_state_t completely, so that it can be a local variable.
#define XXH_STATIC_LINKING_ONLY
#include <xxhash.h>
#if defined(__x86_64__)
// The same functions, with the widest vectors that this processor supports.
#include <xxh_x86dispatch.h>
#endif

#include <array>
#include <cstddef>
#include <cstdint>

#include "raft/base/check.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/byte_order.h"

namespace lignum {

namespace {

constexpr std::size_t kLinkBytes = 8 + 8 + 8 + 4 + 8;

Hash128 value_of(XXH128_hash_t hash) { return {.low = hash.low64, .high = hash.high64}; }

}  // namespace

Hash128 shard_chain(Hash128 previous, const ShardLink& link, Bytes batch) {
  CHECK(batch.size() >= kBatchHashedFrom);
  std::array<std::byte, kLinkBytes> head{};
  store_le<std::uint64_t>(head, 0, previous.low);
  store_le<std::uint64_t>(head, 8, previous.high);
  store_le<std::uint64_t>(head, 16, link.base.value());
  store_le<std::uint32_t>(head, 24, link.count);
  store_le<std::int64_t>(head, 28, to_micros(link.append_time));
  const Bytes hashed = batch.subspan(kBatchHashedFrom);
  XXH3_state_t state;
  CHECK(XXH3_128bits_reset(&state) == XXH_OK);
  CHECK(XXH3_128bits_update(&state, head.data(), head.size()) == XXH_OK);
  CHECK(XXH3_128bits_update(&state, hashed.data(), hashed.size()) == XXH_OK);
  return value_of(XXH3_128bits_digest(&state));
}

Hash128 group_chain(Bytes encoded_entry_header) {
  return value_of(XXH3_128bits(encoded_entry_header.data(), encoded_entry_header.size()));
}

Hash128 key_hash(Bytes key) { return value_of(XXH3_128bits(key.data(), key.size())); }

}  // namespace lignum
