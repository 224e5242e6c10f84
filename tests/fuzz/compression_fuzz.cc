// Fuzzes the codecs. Decompression must fail or stay within the size limit, and compressed data
// must round-trip.

#include <algorithm>
#include <cstddef>
#include <cstdint>

#include "raft/base/check.h"
#include "raft/base/payload.h"
#include "storage/format/compression.h"
#include "tests/fuzz/fuzz.h"

namespace lignum::fuzz::compression_fuzz {

FUZZ_TARGET(compression, bytes) {
  constexpr std::size_t kBytesMax = std::size_t{256} << 10;
  Input input(bytes);
  const auto codec = static_cast<Codec>(input.take<std::uint8_t>() % 5);
  const auto out = decompress(codec, input.rest(), kBytesMax);
  CHECK(!out || out->size() <= kBytesMax);
  const auto compressed = compress(codec, input.rest());
  CHECK(compressed.has_value());
  const auto back = decompress(codec, *compressed, input.rest().size());
  CHECK(back.has_value() && std::ranges::equal(*back, input.rest()));
}

}  // namespace lignum::fuzz::compression_fuzz
