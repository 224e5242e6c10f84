#pragma once

// The five codecs of the Kafka record batch format.
//
// Pure functions without state between calls, safe from any thread. Decompression is bounded:
// memory is not allocated beyond the caller's limit.
//
//   gzip    zlib's gzip stream
//   snappy  read: a raw block, or the framing of the Java client (16-byte header, then chunks with
//           a 4-byte big-endian length); written: a raw block, as librdkafka does
//   lz4     the frame format (not the block format)
//   zstd    a stream, with or without its content size

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"

namespace lignum {

// The values are bits 0..2 of a record batch's attributes.
enum class Codec : std::uint8_t { kNone = 0, kGzip = 1, kSnappy = 2, kLz4 = 3, kZstd = 4 };

// "none", "gzip", "snappy", "lz4", "zstd".
[[nodiscard]] std::string_view codec_name(Codec codec);
[[nodiscard]] std::optional<Codec> codec_from_name(std::string_view name);

// kNone copies the bytes. Fails only with kInternal, if the compression library fails.
[[nodiscard]] Result<std::vector<std::byte>> compress(Codec codec, Bytes bytes);

struct Recompressed {
  Codec codec = Codec::kNone;
  std::vector<std::byte> bytes;
};

// Compresses the records of a batch again after some have changed. Returns the first result that
// has at most `bytes_max` bytes: with the `original` codec, without a codec, with zstd, or with
// zstd's largest allowed window. Returns nullopt if none fits, which implies that `bytes` itself
// exceeds `bytes_max`. Fails like compress().
[[nodiscard]] Result<std::optional<Recompressed>> recompress(Codec original, Bytes bytes,
                                                             std::size_t bytes_max);

// As compress() with kZstd, at level 1: up to twice as fast, and a little larger.
[[nodiscard]] Result<std::vector<std::byte>> compress_fast(Bytes bytes);

// Decompresses one zstd frame that fills `out`; kCorrupt if it is anything else. Each thread that
// calls it keeps about 200 KiB for the next call.
[[nodiscard]] Result<void> decompress_exactly(Bytes bytes, std::span<std::byte> out);
// Returns the content size declared by a zstd frame, or 0 if it is absent or exceeds `bytes_max`.
[[nodiscard]] std::size_t decompressed_bytes(Bytes bytes, std::size_t bytes_max);

// Called with the total number of bytes that decompression is about to hold. An error aborts the
// decompression and is returned unchanged. May be empty.
using MemoryCheck = CopyableFunction<Result<void>(std::size_t bytes)>;

// Decompresses all of `bytes`. kTooLarge if the result would exceed `bytes_max`; kCorrupt if
// `bytes` is not exactly one stream of this codec.
[[nodiscard]] Result<std::vector<std::byte>> decompress(Codec codec, Bytes bytes,
                                                        std::size_t bytes_max,
                                                        const MemoryCheck& check = {});

// As decompress(), but accepts several gzip members (RFC 1952, section 2.2) or zstd or lz4 frames
// in a row, as the command-line tools do. `bytes_max` applies to their sum.
//
// Not for record batches: consumers receive them unchanged, and librdkafka reads only the first
// gzip member of one.
[[nodiscard]] Result<std::vector<std::byte>> decompress_concatenated(Codec codec, Bytes bytes,
                                                                     std::size_t bytes_max,
                                                                     const MemoryCheck& check = {});

// Decompresses one deflate stream, with a zlib header (RFC 1950) or raw (RFC 1951): HTTP clients
// send both as "deflate". Fails as decompress().
[[nodiscard]] Result<std::vector<std::byte>> decompress_deflate(Bytes bytes, std::size_t bytes_max,
                                                                const MemoryCheck& check = {});

}  // namespace lignum
