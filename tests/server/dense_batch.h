#pragma once

// Builds a valid batch that a node cannot compress to kBatchBytesMax again.

#include <cstddef>
#include <cstdint>
#include <cstring>
#include <optional>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/payload.h"
#include "raft/base/random.h"
#include "storage/format/compression.h"
#include "storage/format/record_batch.h"
#include "storage/format/record_batch_builder.h"

namespace lignum::server::testing {

inline constexpr std::uint32_t kDenseRecords = 88;

// The values are random, except for scattered repetitions of four bytes. Compression libraries miss
// those, but dense_snappy() knows that the preceding byte determines their distance.
inline std::size_t dense_distance(const std::byte* at) {
  return 64 + 7 * static_cast<std::size_t>(at[-1]);
}

// Encodes a raw Snappy block (format_description.txt in Snappy's sources).
inline std::vector<std::byte> dense_snappy(Bytes plain) {
  std::vector<std::byte> out;
  const auto put = [&out](std::size_t byte) { out.push_back(static_cast<std::byte>(byte)); };
  for (std::size_t rest = plain.size(); rest > 0; rest >>= 7U) put(rest < 128 ? rest : rest | 128U);
  const std::byte* const begin = plain.data();
  const std::byte* const end = begin + plain.size();
  const auto repeats = [&](const std::byte* at) {
    return at - begin >= 2048 && end - at >= 4 && std::memcmp(at, at - dense_distance(at), 4) == 0;
  };
  for (const std::byte* at = begin; at < end;) {
    if (repeats(at)) {
      put((dense_distance(at) >> 8U << 5U) | 1U);
      put(dense_distance(at));
      at += 4;
      continue;
    }
    const std::byte* const literal = at;
    while (at < end && at - literal < 60 && !repeats(at)) ++at;
    put(static_cast<std::size_t>(at - literal - 1) << 2U);
    out.insert(out.end(), literal, at);
  }
  return out;
}

// Returns kDenseRecords records with keys, which take 8.7 MB uncompressed and 8.3 MB in the batch.
// The rest does not fit if one of them is erased.
inline std::vector<std::byte> make_dense_batch() {
  Random random(1, "dense");
  BatchBuilder builder({.batch_bytes_max = kDecompressedBytesMax});
  std::vector<std::byte> value(std::size_t{64} * 1545);
  for (std::uint32_t record = 0; record < kDenseRecords; ++record) {
    for (std::size_t i = 0; i < value.size(); i += 4) {
      std::byte* const at = &value[i];
      const auto noise = static_cast<std::uint32_t>(random.below(std::uint64_t{1} << 32U));
      std::memcpy(at, &noise, 4);
      if (i >= 2048 && i % 64 >= 56) std::memcpy(at, at - dense_distance(at), 4);
    }
    const auto added = builder.add({.key = Bytes(value).first(4), .value = value, .headers = {}});
    CHECK(added.has_value());
  }
  const std::vector<std::byte> plain = builder.build(std::nullopt, Codec::kNone).value();
  BatchHeader header = parse_batch_header(plain).value();
  header.attributes = static_cast<std::uint16_t>(Codec::kSnappy);
  return encode_batch(header, dense_snappy(Bytes(plain).subspan(kBatchHeaderBytes)));
}

}  // namespace lignum::server::testing
