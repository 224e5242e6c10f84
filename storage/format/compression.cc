#include "storage/format/compression.h"

#include <lz4frame.h>
#include <snappy.h>
#include <zconf.h>
#include <zlib.h>
#include <zstd.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/yield_point.h"
#include "storage/format/byte_order.h"

namespace lignum {

namespace {

constexpr std::array<std::string_view, 5> kNames = {"none", "gzip", "snappy", "lz4", "zstd"};

// 15 selects a 32 KiB window, and 16 the gzip header.
constexpr int kGzipWindowBits = 31;
// A frame names the window it needs. No batch needs more than 16 MiB.
constexpr int kZstdWindowLogMax = 24;

using Output = std::vector<std::byte>;

// How many compressed streams the input may consist of.
enum class Frames : std::uint8_t { kOne, kSeveral };

std::unexpected<Error> corrupt(std::string_view format, std::string_view what) {
  return fail(Errc::kCorrupt, std::string(format) + " data: " + std::string(what));
}

std::unexpected<Error> corrupt(Codec codec, std::string_view what) {
  return corrupt(codec_name(codec), what);
}

constexpr std::string_view kTruncated = "the end is missing";

std::string trailing_text(std::size_t bytes) {
  return std::to_string(bytes) + " unexpected bytes follow the end of the compressed stream";
}

struct OutputLimit {
  std::size_t bytes_max = 0;
  const MemoryCheck& check;

  // Called before a buffer of `from` bytes is replaced by one of `to` bytes.
  [[nodiscard]] Result<void> grow(std::size_t from, std::size_t to) const {
    return check ? check(from + to) : Result<void>();
  }
  [[nodiscard]] std::unexpected<Error> refuse(Codec codec) const {
    return fail(Errc::kTooLarge, std::string(codec_name(codec)) +
                                     " records decompress to more than " +
                                     std::to_string(bytes_max) + " bytes");
  }
};

// Output of unknown length. Grows by doubling, up to one byte more than the limit: that byte shows
// that the limit was exceeded.
class BoundedOutput {
 public:
  BoundedOutput(std::size_t compressed, const OutputLimit& limit)
      : first_bytes_(std::max<std::size_t>(4 * compressed, 4096)), limit_(limit) {}
  // Returns free space to write to. Not empty until the limit is exceeded.
  Result<std::span<std::byte>> space() {
    if (used_ == bytes_.size()) {
      const std::size_t size = std::min(limit_.bytes_max + 1, std::max(first_bytes_, 2 * used_));
      TRY(limit_.grow(used_, size));
      bytes_.reserve(size);
      bytes_.resize(size);
    }
    return std::span(bytes_).subspan(used_);
  }
  void take(std::size_t count) { used_ += count; }
  [[nodiscard]] bool too_large() const { return used_ > limit_.bytes_max; }
  Output finish() {
    bytes_.resize(used_);
    return std::move(bytes_);
  }

 private:
  Output bytes_;
  std::size_t used_ = 0;
  std::size_t first_bytes_;
  const OutputLimit& limit_;
};

Bytef* zlib_bytes(const std::byte* bytes) {
  // zlib's next_in is not const, but zlib only reads it.
  return const_cast<Bytef*>(reinterpret_cast<const Bytef*>(bytes));  // NOLINT
}

Result<Output> gzip(Bytes bytes) {
  z_stream stream{};
  if (deflateInit2(&stream, Z_DEFAULT_COMPRESSION, Z_DEFLATED, kGzipWindowBits, 8,
                   Z_DEFAULT_STRATEGY) != Z_OK) {
    return fail(Errc::kInternal, "zlib: deflateInit2 failed");
  }
  Output output(deflateBound(&stream, bytes.size()));
  stream.next_in = zlib_bytes(bytes.data());
  stream.avail_in = static_cast<uInt>(bytes.size());
  stream.next_out = zlib_bytes(output.data());
  stream.avail_out = static_cast<uInt>(output.size());
  const int result = deflate(&stream, Z_FINISH);
  output.resize(output.size() - stream.avail_out);
  deflateEnd(&stream);
  if (result != Z_STREAM_END) {
    return fail(Errc::kInternal, "zlib: deflate failed");
  }
  return output;
}

bool starts_gzip_member(Bytes bytes) {
  return bytes.size() >= 2 && bytes[0] == std::byte{0x1F} && bytes[1] == std::byte{0x8B};
}

// `window_bits` selects the header, as for inflateInit2().
Result<Output> inflate_all(Bytes bytes, int window_bits, Frames frames, const OutputLimit& limit) {
  const std::string_view format = window_bits == kGzipWindowBits ? "gzip" : "deflate";
  z_stream stream{};
  if (inflateInit2(&stream, window_bits) != Z_OK) {
    return fail(Errc::kInternal, "zlib: inflateInit2 failed");
  }
  const std::unique_ptr<z_stream, int (*)(z_stream*)> end(&stream, inflateEnd);
  BoundedOutput output(bytes.size(), limit);
  stream.next_in = zlib_bytes(bytes.data());
  stream.avail_in = static_cast<uInt>(bytes.size());
  int result = Z_OK;
  while (result == Z_OK) {
    TRY_ASSIGN(space, output.space());
    stream.next_out = zlib_bytes(space.data());
    stream.avail_out = static_cast<uInt>(space.size());
    result = inflate(&stream, Z_NO_FLUSH);
    output.take(space.size() - stream.avail_out);
    if (output.too_large()) {
      return limit.refuse(Codec::kGzip);
    }
    if (result == Z_STREAM_END && frames == Frames::kSeveral &&
        starts_gzip_member(bytes.last(stream.avail_in))) {
      result = inflateReset(&stream);
    }
  }
  if (result != Z_STREAM_END) {
    return corrupt(format, stream.msg != nullptr ? stream.msg : kTruncated);
  }
  if (stream.avail_in != 0) return corrupt(format, trailing_text(stream.avail_in));
  return output.finish();
}

Result<Output> snap(Bytes bytes) {
  Output output(snappy::MaxCompressedLength(bytes.size()));
  std::size_t length = 0;
  snappy::RawCompress(reinterpret_cast<const char*>(bytes.data()), bytes.size(),
                      reinterpret_cast<char*>(output.data()), &length);
  output.resize(length);
  return output;
}

Result<void> snappy_decompress_block(Bytes block, const OutputLimit& limit, Output& output) {
  const auto* data = reinterpret_cast<const char*>(block.data());
  std::size_t length = 0;
  if (!snappy::GetUncompressedLength(data, block.size(), &length)) {
    return corrupt(Codec::kSnappy, "bad length of a block");
  }
  if (length > limit.bytes_max - output.size()) {
    return limit.refuse(Codec::kSnappy);
  }
  // Check first, so that a wrong length does not cost memory.
  if (!snappy::IsValidCompressedBuffer(data, block.size())) {
    return corrupt(Codec::kSnappy, "bad block");
  }
  const std::size_t start = output.size();
  if (start + length > output.capacity()) TRY(limit.grow(start, start + std::max(start, length)));
  output.resize(start + length);
  if (!snappy::RawUncompress(data, block.size(), reinterpret_cast<char*>(output.data() + start))) {
    return corrupt(Codec::kSnappy, "bad block");
  }
  return {};
}

// The header of snappy-java's SnappyOutputStream: magic, version, oldest compatible version. Blocks
// follow.
constexpr std::array<std::uint8_t, 8> kJavaMagic = {0x82, 'S', 'N', 'A', 'P', 'P', 'Y', 0};
constexpr std::size_t kJavaHeaderBytes = 16;

Result<Output> snappy_decompress(Bytes bytes, const OutputLimit& limit) {
  Output output;
  const bool framed =
      bytes.size() >= kJavaHeaderBytes &&
      std::equal(kJavaMagic.begin(), kJavaMagic.end(), bytes.begin(),
                 [](std::uint8_t magic, std::byte byte) { return std::byte{magic} == byte; });
  if (!framed) {
    TRY(snappy_decompress_block(bytes, limit, output));
    return output;
  }
  ByteCursor cursor(bytes.subspan(kJavaHeaderBytes));
  while (!cursor.at_end()) {
    const auto length = cursor.read_be<std::uint32_t>();
    const auto block = length ? cursor.read_bytes(*length) : std::nullopt;
    if (!block) {
      return corrupt(Codec::kSnappy, "a block exceeds the end of the input");
    }
    TRY(snappy_decompress_block(*block, limit, output));
  }
  return output;
}

Result<Output> lz4(Bytes bytes) {
  Output output(LZ4F_compressFrameBound(bytes.size(), nullptr));
  const std::size_t length =
      LZ4F_compressFrame(output.data(), output.size(), bytes.data(), bytes.size(), nullptr);
  if (LZ4F_isError(length) != 0U) {
    return fail(Errc::kInternal, std::string("lz4: ") + LZ4F_getErrorName(length));
  }
  output.resize(length);
  return output;
}

Result<Output> lz4_decompress(Bytes bytes, Frames frames, const OutputLimit& limit) {
  LZ4F_dctx* raw = nullptr;
  if (LZ4F_isError(LZ4F_createDecompressionContext(&raw, LZ4F_VERSION)) != 0U) {
    return fail(Errc::kInternal, "lz4: no decompression context");
  }
  const std::unique_ptr<LZ4F_dctx, LZ4F_errorCode_t (*)(LZ4F_dctx*)> context(
      raw, LZ4F_freeDecompressionContext);
  BoundedOutput output(bytes.size(), limit);
  for (;;) {
    TRY_ASSIGN(space, output.space());
    std::size_t produced = space.size();
    std::size_t consumed = bytes.size();
    const std::size_t hint =
        LZ4F_decompress(context.get(), space.data(), &produced, bytes.data(), &consumed, nullptr);
    if (LZ4F_isError(hint) != 0U) {
      return corrupt(Codec::kLz4, LZ4F_getErrorName(hint));
    }
    output.take(produced);
    bytes = bytes.subspan(consumed);
    if (output.too_large()) {
      return limit.refuse(Codec::kLz4);
    }
    if (hint == 0 && bytes.empty()) {
      return output.finish();
    }
    if (hint == 0 && frames == Frames::kOne) {
      return corrupt(Codec::kLz4, trailing_text(bytes.size()));
    }
    if (produced == 0 && consumed == 0) return corrupt(Codec::kLz4, kTruncated);
  }
}

Result<Output> zstd(Bytes bytes) {
  Output output(ZSTD_compressBound(bytes.size()));
  const std::size_t length =
      ZSTD_compress(output.data(), output.size(), bytes.data(), bytes.size(), ZSTD_CLEVEL_DEFAULT);
  if (ZSTD_isError(length) != 0U) {
    return fail(Errc::kInternal, std::string("zstd: ") + ZSTD_getErrorName(length));
  }
  output.resize(length);
  return output;
}

// Like `zstd --long`, this finds repetitions anywhere in a batch. The default window is 2 MiB.
Result<Output> zstd_long(Bytes bytes) {
  const std::unique_ptr<ZSTD_CCtx, std::size_t (*)(ZSTD_CCtx*)> context(ZSTD_createCCtx(),
                                                                        ZSTD_freeCCtx);
  const auto set = [&context](ZSTD_cParameter parameter, int value) {
    return ZSTD_isError(ZSTD_CCtx_setParameter(context.get(), parameter, value)) == 0U;
  };
  if (!context || !set(ZSTD_c_windowLog, kZstdWindowLogMax) ||
      !set(ZSTD_c_enableLongDistanceMatching, 1)) {
    return fail(Errc::kInternal, "zstd: no compression context");
  }
  Output output(ZSTD_compressBound(bytes.size()));
  const std::size_t length =
      ZSTD_compress2(context.get(), output.data(), output.size(), bytes.data(), bytes.size());
  if (ZSTD_isError(length) != 0U) {
    return fail(Errc::kInternal, std::string("zstd: ") + ZSTD_getErrorName(length));
  }
  output.resize(length);
  return output;
}

Result<Output> zstd_decompress(Bytes bytes, Frames frames, const OutputLimit& limit) {
  const std::unique_ptr<ZSTD_DCtx, std::size_t (*)(ZSTD_DCtx*)> context(ZSTD_createDCtx(),
                                                                        ZSTD_freeDCtx);
  if (!context || ZSTD_isError(ZSTD_DCtx_setParameter(context.get(), ZSTD_d_windowLogMax,
                                                      kZstdWindowLogMax)) != 0U) {
    return fail(Errc::kInternal, "zstd: no decompression context");
  }
  BoundedOutput output(bytes.size(), limit);
  ZSTD_inBuffer in{.src = bytes.data(), .size = bytes.size(), .pos = 0};
  for (;;) {
    TRY_ASSIGN(space, output.space());
    ZSTD_outBuffer out{.dst = space.data(), .size = space.size(), .pos = 0};
    const std::size_t before = in.pos;
    const std::size_t hint = ZSTD_decompressStream(context.get(), &out, &in);
    if (ZSTD_isError(hint) != 0U) {
      return corrupt(Codec::kZstd, ZSTD_getErrorName(hint));
    }
    output.take(out.pos);
    if (output.too_large()) {
      return limit.refuse(Codec::kZstd);
    }
    if (hint == 0 && in.pos == in.size) {
      return output.finish();
    }
    if (hint == 0 && frames == Frames::kOne) {
      return corrupt(Codec::kZstd, trailing_text(in.size - in.pos));
    }
    if (out.pos == 0 && in.pos == before) return corrupt(Codec::kZstd, kTruncated);
  }
}

Result<Output> decompress_frames(Codec codec, Bytes bytes, Frames frames,
                                 const OutputLimit& limit) {
  switch (codec) {
    case Codec::kNone:
      if (bytes.size() > limit.bytes_max) {
        return limit.refuse(codec);
      }
      TRY(limit.grow(0, bytes.size()));
      return Output(bytes.begin(), bytes.end());
    case Codec::kGzip:
      return inflate_all(bytes, kGzipWindowBits, frames, limit);
    case Codec::kSnappy:
      return snappy_decompress(bytes, limit);
    case Codec::kLz4:
      return lz4_decompress(bytes, frames, limit);
    case Codec::kZstd:
      return zstd_decompress(bytes, frames, limit);
  }
  return fail(Errc::kInternal, "unknown codec");
}

}  // namespace

std::string_view codec_name(Codec codec) { return kNames.at(static_cast<std::size_t>(codec)); }

std::optional<Codec> codec_from_name(std::string_view name) {
  const auto* const found = std::find(kNames.begin(), kNames.end(), name);
  if (found == kNames.end()) {
    return std::nullopt;
  }
  return static_cast<Codec>(found - kNames.begin());
}

Result<std::vector<std::byte>> compress(Codec codec, Bytes bytes) {
  switch (codec) {
    case Codec::kNone:
      return Output(bytes.begin(), bytes.end());
    case Codec::kGzip:
      return gzip(bytes);
    case Codec::kSnappy:
      return snap(bytes);
    case Codec::kLz4:
      return lz4(bytes);
    case Codec::kZstd:
      return zstd(bytes);
  }
  return fail(Errc::kInternal, "unknown codec");
}

Result<std::optional<Recompressed>> recompress(Codec original, Bytes bytes, std::size_t bytes_max) {
  // The original codec comes first, because older Kafka clients do not know zstd.
  TRY_ASSIGN(same, compress(original, bytes));
  if (same.size() <= bytes_max) return Recompressed{.codec = original, .bytes = std::move(same)};
  if (bytes.size() <= bytes_max) {
    return Recompressed{.codec = Codec::kNone, .bytes = Output(bytes.begin(), bytes.end())};
  }
  // A larger window does not always give a smaller result, and every batch that version 1.0.0 could
  // rewrite with the default window must stay readable.
  for (const bool long_window : {false, true}) {
    if (!long_window && original == Codec::kZstd) continue;
    TRY_ASSIGN(stored, long_window ? zstd_long(bytes) : compress(Codec::kZstd, bytes));
    if (stored.size() > bytes_max) continue;
    return Recompressed{.codec = Codec::kZstd, .bytes = std::move(stored)};
  }
  return std::nullopt;
}

Result<std::vector<std::byte>> compress_fast(Bytes bytes) {
  const std::unique_ptr<ZSTD_CCtx, std::size_t (*)(ZSTD_CCtx*)> context(ZSTD_createCCtx(),
                                                                        ZSTD_freeCCtx);
  if (!context ||
      ZSTD_isError(ZSTD_CCtx_setParameter(context.get(), ZSTD_c_compressionLevel, 1)) != 0U ||
      ZSTD_isError(ZSTD_CCtx_setPledgedSrcSize(context.get(), bytes.size())) != 0U) {
    return fail(Errc::kInternal, "zstd: no compression context");
  }
  Output output(ZSTD_compressBound(bytes.size()));
  ZSTD_outBuffer out{.dst = output.data(), .size = output.size(), .pos = 0};
  ZSTD_inBuffer in{.src = bytes.data(), .size = 0, .pos = 0};
  // A single call would keep the core for milliseconds, so each call compresses one zstd block.
  for (bool is_last = false; !is_last;) {
    in.size = std::min<std::size_t>(bytes.size(), in.size + ZSTD_BLOCKSIZE_MAX);
    is_last = in.size == bytes.size();
    yield_point(in.size - in.pos);
    const std::size_t pending =
        ZSTD_compressStream2(context.get(), &out, &in, is_last ? ZSTD_e_end : ZSTD_e_continue);
    if (ZSTD_isError(pending) != 0U) {
      return fail(Errc::kInternal, std::string("zstd: ") + ZSTD_getErrorName(pending));
    }
    if (is_last && pending != 0) return fail(Errc::kInternal, "zstd: the frame exceeds its bound");
  }
  output.resize(out.pos);
  return output;
}

Result<void> decompress_exactly(Bytes bytes, std::span<std::byte> out) {
  // Creating a context takes as long as decompressing a small chunk.
  thread_local const std::unique_ptr<ZSTD_DCtx, std::size_t (*)(ZSTD_DCtx*)> kContext(
      ZSTD_createDCtx(), ZSTD_freeDCtx);
  // An allocation failure must not be reported as corruption.
  CHECK(kContext != nullptr);
  const std::size_t length =
      ZSTD_decompressDCtx(kContext.get(), out.data(), out.size(), bytes.data(), bytes.size());
  if (length == out.size()) return {};
  return corrupt(Codec::kZstd, "not a frame of the expected size");
}

std::size_t decompressed_bytes(Bytes bytes, std::size_t bytes_max) {
  const std::uint64_t size = ZSTD_getFrameContentSize(bytes.data(), bytes.size());
  return size <= bytes_max ? size : 0;
}

Result<std::vector<std::byte>> decompress(Codec codec, Bytes bytes, std::size_t bytes_max,
                                          const MemoryCheck& check) {
  return decompress_frames(codec, bytes, Frames::kOne, {.bytes_max = bytes_max, .check = check});
}

Result<std::vector<std::byte>> decompress_concatenated(Codec codec, Bytes bytes,
                                                       std::size_t bytes_max,
                                                       const MemoryCheck& check) {
  return decompress_frames(codec, bytes, Frames::kSeveral,
                           {.bytes_max = bytes_max, .check = check});
}

Result<std::vector<std::byte>> decompress_deflate(Bytes bytes, std::size_t bytes_max,
                                                  const MemoryCheck& check) {
  // RFC 1950, section 2.2: the method is 8, and the two header bytes are a multiple of 31.
  const std::uint16_t header = bytes.size() < 2 ? 0 : load_be<std::uint16_t>(bytes, 0);
  const bool has_header = (header & 0x0F00U) == 0x0800U && header % 31 == 0;
  return inflate_all(bytes, has_header ? MAX_WBITS : -MAX_WBITS, Frames::kOne,
                     {.bytes_max = bytes_max, .check = check});
}

}  // namespace lignum
