#include "storage/columns/part_codec.h"

#include <fmt/format.h>
#include <zstd.h>

#include <array>
#include <bit>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <memory>
#include <span>
#include <string_view>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/yield_point.h"
#include "storage/format/byte_order.h"
#include "storage/format/checksums.h"
#include "storage/format/compression.h"
#include "storage/io/file.h"

namespace lignum::columns {

namespace {

constexpr int kZstdLevel = 3;
// A shorter section does not repay its block header and entropy tables.
constexpr std::size_t kSectionBytesMin = 256;

// Returns one zstd frame in which a zstd block ends at each section limit, or nothing if that frame
// would not be smaller than the part.
Result<std::vector<std::byte>> compress_sections(const PartEncoder& part) {
  // Creating a context takes longer than compressing a typical part.
  thread_local const std::unique_ptr<ZSTD_CCtx, std::size_t (*)(ZSTD_CCtx*)> kContext(
      ZSTD_createCCtx(), ZSTD_freeCCtx);
  const Bytes bytes = part.bytes();
  // A frame has 9 bytes of headers. The codes of a constant column are shorter than that.
  if (bytes.size() <= 10) return std::vector<std::byte>();
  ZSTD_CCtx* const context = kContext.get();
  if (context == nullptr || ZSTD_isError(ZSTD_CCtx_reset(context, ZSTD_reset_session_only)) != 0U ||
      ZSTD_isError(ZSTD_CCtx_setParameter(context, ZSTD_c_compressionLevel, kZstdLevel)) != 0U ||
      ZSTD_isError(ZSTD_CCtx_setPledgedSrcSize(context, bytes.size())) != 0U) {
    return fail(Errc::kInternal, "zstd: no compression context");
  }
  std::vector<std::byte> frame(bytes.size() - 1);
  ZSTD_outBuffer out{.dst = frame.data(), .size = frame.size(), .pos = 0};
  ZSTD_inBuffer in{.src = bytes.data(), .size = 0, .pos = 0};
  const std::span<const std::size_t> limits = part.section_limits();
  for (std::size_t i = 0; in.size < bytes.size(); ++i) {
    in.size = i < limits.size() ? limits[i] : bytes.size();
    const ZSTD_EndDirective mode = in.size == bytes.size() ? ZSTD_e_end : ZSTD_e_flush;
    yield_point(in.size - in.pos);
    const std::size_t pending = ZSTD_compressStream2(context, &out, &in, mode);
    if (ZSTD_isError(pending) != 0U) {
      return fail(Errc::kInternal, fmt::format("zstd: {}", ZSTD_getErrorName(pending)));
    }
    if (pending != 0 || in.pos != in.size) return std::vector<std::byte>();
  }
  frame.resize(out.pos);
  return frame;
}

}  // namespace

// ---------------------------------------------------------------- encoding

void PartEncoder::text(std::string_view value) {
  number(value.size());
  raw(bytes_of(value));
}

void PartEncoder::location(const PartLocation& part) {
  number(part.bytes);
  if (part.bytes == 0) return;
  number(part.stored_bytes);
  number(part.position);
}

std::span<std::byte> PartEncoder::extend(std::size_t count) {
  bytes_.resize(bytes_.size() + count);
  return std::span(bytes_).last(count);
}

std::span<std::byte> PartEncoder::extend_section(std::size_t count) {
  if (count >= kSectionBytesMin) {
    // A few bytes between two sections join the second one.
    const std::size_t last = section_limits_.empty() ? 0 : section_limits_.back();
    if (bytes_.size() - last >= kSectionBytesMin / 4) section_limits_.push_back(bytes_.size());
    section_limits_.push_back(bytes_.size() + count);
  }
  return extend(count);
}

std::size_t PartEncoder::begin_nested() {
  (void)extend(sizeof(std::uint32_t));
  return bytes_.size();
}

void PartEncoder::end_nested(std::size_t begin) {
  store_le<std::uint32_t>(bytes_, begin - sizeof(std::uint32_t),
                          static_cast<std::uint32_t>(bytes_.size() - begin));
}

// ---------------------------------------------------------------- decoding

std::size_t PartDecoder::count(std::size_t max) {
  const auto value = bounded<std::size_t>(max);
  return require(value <= in_.remaining().size()) ? value : 0;
}

PartLocation PartDecoder::location() {
  PartLocation part{.bytes = bounded<std::uint32_t>(kPartBytesMax)};
  if (part.bytes == 0) return part;
  part.stored_bytes = bounded<std::uint32_t>(part.bytes);
  part.position = number();
  return part;
}

Bytes PartDecoder::nested() {
  const Bytes length = raw(sizeof(std::uint32_t));
  return ok() ? raw(load_le<std::uint32_t>(length)) : Bytes();
}

Result<void> PartDecoder::finish(std::string_view what) const {
  if (ok() && in_.at_end()) return {};
  return corrupt(what);
}

std::unexpected<Error> corrupt(std::string_view what) {
  return fail(Errc::kCorrupt, fmt::format("column file: invalid {}", what));
}

// ---------------------------------------------------------------- regions

std::uint32_t PartSource::checksum(std::uint64_t position, Bytes stored) const {
  std::array<std::byte, 16> identity{};
  store_le<std::uint64_t>(identity, 0, key_.low);
  store_le<std::uint64_t>(identity, 8, position);
  // Masked as in LevelDB. The CRC of a region whose parts end with their plain CRCs would not
  // depend on their content.
  constexpr std::uint32_t kMaskDelta = 0xA282EAD8;
  return std::rotr(crc32c(stored, crc32c(identity)), 15) + kMaskDelta;
}

PartSource::Window PartSource::read_window(std::uint64_t position, std::size_t bytes) const {
  if (position > size() || bytes > size() - position) return {};
  return {.position = position, .bytes = read_stored(position, bytes).value_or(Payload())};
}

Result<std::vector<std::byte>> PartSource::read(const PartLocation& part) const {
  return read(part, {});
}

Result<std::vector<std::byte>> PartSource::read(const PartLocation& part,
                                                const Window& window) const {
  if (part.bytes == 0) return std::vector<std::byte>();
  const std::size_t length = std::size_t{part.stored_bytes} + kPartChecksumBytes;
  if (part.bytes > kPartBytesMax || part.stored_bytes > part.bytes || part.position > size() ||
      length > size() - part.position) {
    return corrupt("part location");
  }
  yield_point(part.bytes);
  const bool is_in_window = part.position >= window.position &&
                            part.position - window.position + length <= window.bytes.size();
  TRY_ASSIGN(payload, is_in_window ? Payload(nullptr, window.bytes.bytes().subspan(
                                                          part.position - window.position, length))
                                   : read_stored(part.position, length));
  const Bytes stored = payload.bytes().first(part.stored_bytes);
  if (checksum(part.position, stored) != load_le<std::uint32_t>(payload.bytes(), stored.size())) {
    return corrupt(fmt::format("checksum of the part at byte {} of its region", part.position));
  }
  if (part.stored_bytes == part.bytes) return std::vector(stored.begin(), stored.end());
  if (decompressed_bytes(stored, kPartBytesMax) != part.bytes) return corrupt("part size");
  std::vector<std::byte> bytes(part.bytes);
  TRY(decompress_exactly(stored, bytes));
  return bytes;
}

Result<PartLocation> RegionWriter::append(const PartEncoder& part) {
  const Bytes bytes = part.bytes();
  if (bytes.empty()) return PartLocation();
  if (bytes.size() > kPartBytesMax) {
    return fail(Errc::kTooLarge, fmt::format("column file: a part has {} bytes (limit: {})",
                                             bytes.size(), kPartBytesMax));
  }
  TRY_ASSIGN(frame, compress_sections(part));
  PartLocation location = append_uncompressed(frame.empty() ? bytes : Bytes(frame));
  location.bytes = static_cast<std::uint32_t>(bytes.size());
  return location;
}

PartLocation RegionWriter::append_uncompressed(Bytes part) {
  CHECK(!part.empty() && part.size() <= kPartBytesMax);
  const auto length = static_cast<std::uint32_t>(part.size());
  const PartLocation location{.position = size(), .stored_bytes = length, .bytes = length};
  bytes_.insert(bytes_.end(), part.begin(), part.end());
  bytes_.resize(bytes_.size() + kPartChecksumBytes);
  store_le<std::uint32_t>(bytes_, bytes_.size() - kPartChecksumBytes,
                          checksum(location.position, part));
  return location;
}

Result<Payload> RegionWriter::read_stored(std::uint64_t position, std::size_t bytes) const {
  CHECK(position >= spilled_bytes_);
  return Payload(nullptr, Bytes(bytes_).subspan(position - spilled_bytes_, bytes));
}

Result<void> RegionWriter::spill(storage::File& file, std::uint64_t origin) {
  if (bytes_.empty()) return {};
  TRY(file.write_at(origin + spilled_bytes_, bytes_));
  spilled_crc_ = crc();
  spilled_bytes_ = size();
  bytes_.clear();
  return {};
}

std::uint32_t RegionWriter::crc() const { return crc32c(bytes_, spilled_crc_); }

Result<Payload> read_range(const storage::File& file, FileRange range) {
  yield_point(range.bytes);
  // The caller may keep many small ranges, so the result is not an aligned buffer. Direct files
  // handle unaligned reads themselves.
  const auto buffer = std::make_shared_for_overwrite<std::byte[]>(range.bytes);
  const std::span<std::byte> out(buffer.get(), range.bytes);
  TRY_ASSIGN(count, file.read_at(range.position, out));
  if (count < out.size()) {
    return fail(Errc::kCorrupt, fmt::format("the file ends before byte {}", range.end()));
  }
  return Payload(buffer, out);
}

Result<Payload> FileRegion::read_stored(std::uint64_t position, std::size_t bytes) const {
  return read_range(file_, {.position = range_.position + position, .bytes = bytes});
}

}  // namespace lignum::columns
