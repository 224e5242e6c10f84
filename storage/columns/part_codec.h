#pragma once

// Parts, the units in which a column file is compressed, checksummed and read, and the primitives
// that they consist of. A region is a range of the file that holds parts back to back. See
// docs/internals/column_format.md.

#include <concepts>
#include <cstddef>
#include <cstdint>
#include <limits>
#include <span>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "storage/format/record_codec.h"
#include "storage/io/file.h"

namespace lignum::columns {

// Limit for the uncompressed size of a part.
inline constexpr std::size_t kPartBytesMax = std::size_t{64} << 20;

[[nodiscard]] inline std::string_view text_of(Bytes bytes) {
  return {reinterpret_cast<const char*>(bytes.data()), bytes.size()};
}
[[nodiscard]] inline Bytes bytes_of(std::string_view text) {
  return std::as_bytes(std::span(text));
}

// The location of a part. The default value refers to an empty part, which is not stored.
struct PartLocation {
  // Relative to the start of the region.
  std::uint64_t position = 0;
  // The size on disk without the checksum. Equal to `bytes` if the part is not compressed.
  std::uint32_t stored_bytes = 0;
  std::uint32_t bytes = 0;
  friend bool operator==(const PartLocation&, const PartLocation&) = default;
};

// Builds the uncompressed content of a part. Not thread-safe.
class PartEncoder {
 public:
  // Writes a zigzag varint. A difference that wrapped around is as short as its absolute value.
  void number(std::uint64_t value) { append_varint(bytes_, static_cast<std::int64_t>(value)); }
  // Writes the length and the bytes.
  void text(std::string_view value);
  void raw(Bytes bytes) { bytes_.insert(bytes_.end(), bytes.begin(), bytes.end()); }
  void location(const PartLocation& part);
  void clear() {
    bytes_.clear();
    section_limits_.clear();
  }
  // Adds `count` zero bytes for the caller to fill. The result is valid until the next write.
  [[nodiscard]] std::span<std::byte> extend(std::size_t count);
  // As extend(), for bytes whose distribution differs from that of their neighbors. If there are
  // enough of them, the compressor gives them entropy tables of their own.
  [[nodiscard]] std::span<std::byte> extend_section(std::size_t count);

  // begin_nested() reserves a length field, and returns the argument with which end_nested() fills
  // it in. A decoder can then skip what was written between the two calls.
  [[nodiscard]] std::size_t begin_nested();
  void end_nested(std::size_t begin);

  [[nodiscard]] Bytes bytes() const { return bytes_; }
  // The positions at which sections begin or end, in ascending order.
  [[nodiscard]] std::span<const std::size_t> section_limits() const { return section_limits_; }

 private:
  std::vector<std::byte> bytes_;
  std::vector<std::size_t> section_limits_;
};

// Reads what a PartEncoder wrote, from borrowed bytes that are not trusted. After the first invalid
// value, ok() is false and all reads return zeros or empty values, so that the caller can decode a
// whole structure and check once. Not thread-safe.
class PartDecoder {
 public:
  explicit PartDecoder(Bytes bytes) : in_(bytes) {}

  [[nodiscard]] std::uint64_t number() { return static_cast<std::uint64_t>(in_.varint()); }
  // Reads a number that must not exceed `max`.
  template <std::unsigned_integral T>
  [[nodiscard]] T bounded(std::uint64_t max = std::numeric_limits<T>::max()) {
    const std::uint64_t value = number();
    return require(value <= max && value <= std::numeric_limits<T>::max()) ? static_cast<T>(value)
                                                                           : T{0};
  }
  // Reads the length of a list whose elements take at least one byte each.
  [[nodiscard]] std::size_t count(std::size_t max);
  [[nodiscard]] std::string_view text() { return text_of(in_.take(in_.varint())); }
  [[nodiscard]] Bytes raw(std::size_t count) { return in_.take(static_cast<std::int64_t>(count)); }
  [[nodiscard]] PartLocation location();
  // Returns what was written between begin_nested() and end_nested().
  [[nodiscard]] Bytes nested();

  // Marks the input as invalid unless `condition` holds. Returns ok().
  bool require(bool condition) {
    if (!condition) (void)in_.take(-1);
    return ok();
  }
  [[nodiscard]] bool ok() const { return !in_.broken(); }
  // True also if the input is invalid.
  [[nodiscard]] bool at_end() const { return in_.at_end(); }
  // Fails with kCorrupt, naming `what`, unless the input was valid and has been read to its end.
  [[nodiscard]] Result<void> finish(std::string_view what) const;

 private:
  RecordCursor in_;
};

// Returns the kCorrupt error for an invalid structure, such as "block header".
[[nodiscard]] std::unexpected<Error> corrupt(std::string_view what);

// A region from which parts can be read.
class PartSource {
 public:
  // `key` identifies the column file. It is part of every checksum.
  explicit PartSource(const Hash128& key) : key_(key) {}
  virtual ~PartSource() = default;

  // Stored bytes of the region that are in memory.
  struct Window {
    std::uint64_t position = 0;
    Payload bytes;
  };
  // Returns an empty window if the range cannot be read, because read() reports that for each part.
  [[nodiscard]] Window read_window(std::uint64_t position, std::size_t bytes) const;

  // Returns the uncompressed part. Fails with kCorrupt if it lies outside of the region or fails
  // its checksum, and with the errors of File::read_at().
  [[nodiscard]] Result<std::vector<std::byte>> read(const PartLocation& part) const;
  // The same, but without I/O if the part lies within the window.
  [[nodiscard]] Result<std::vector<std::byte>> read(const PartLocation& part,
                                                    const Window& window) const;
  // The size of the region in bytes.
  [[nodiscard]] virtual std::uint64_t size() const = 0;

 protected:
  [[nodiscard]] std::uint32_t checksum(std::uint64_t position, Bytes stored) const;

 private:
  // The range lies within the region.
  [[nodiscard]] virtual Result<Payload> read_stored(std::uint64_t position,
                                                    std::size_t bytes) const = 0;

  const Hash128 key_;
};

// A region that is being written. Its parts are in memory until spill(). Not thread-safe.
class RegionWriter final : public PartSource {
 public:
  using PartSource::PartSource;

  // Adds a part, compressed with zstd if that makes it smaller. Fails with kTooLarge if it exceeds
  // kPartBytesMax, and with kInternal if the compression library fails.
  [[nodiscard]] Result<PartLocation> append(const PartEncoder& part);
  // Adds a part of at most kPartBytesMax without compressing it.
  PartLocation append_uncompressed(Bytes part);
  // Removes the parts that were added since size() returned `bytes`.
  void truncate(std::uint64_t bytes) { bytes_.resize(bytes - spilled_bytes_); }
  void reserve(std::size_t bytes) { bytes_.reserve(bytes); }
  // Returns the parts that are in memory, and removes them.
  [[nodiscard]] std::vector<std::byte> take() { return std::exchange(bytes_, {}); }
  // Moves the parts that are in memory to `file`, in which the region begins at `origin`. They can
  // then be neither read nor truncated. Fails with the errors of File::write_at().
  [[nodiscard]] Result<void> spill(storage::File& file, std::uint64_t origin = 0);

  // The parts that are in memory.
  [[nodiscard]] Bytes bytes() const { return bytes_; }
  [[nodiscard]] std::uint64_t size() const override { return spilled_bytes_ + bytes_.size(); }
  // The CRC-32C of the whole region.
  [[nodiscard]] std::uint32_t crc() const;

 private:
  [[nodiscard]] Result<Payload> read_stored(std::uint64_t position,
                                            std::size_t bytes) const override;

  std::uint64_t spilled_bytes_ = 0;
  std::uint32_t spilled_crc_ = 0;
  std::vector<std::byte> bytes_;
};

// A byte range of a file.
struct FileRange {
  std::uint64_t position = 0;
  std::uint64_t bytes = 0;

  [[nodiscard]] std::uint64_t end() const { return position + bytes; }
  friend bool operator==(const FileRange&, const FileRange&) = default;
};

// Reads a range of `file`, which may be direct. Fails with kCorrupt if the file ends before the
// range does, and with the errors of File::read_at().
[[nodiscard]] Result<Payload> read_range(const storage::File& file, FileRange range);

// A region of a file, which must outlive it. Thread-safe.
class FileRegion final : public PartSource {
 public:
  FileRegion(const storage::File& file, const Hash128& key, FileRange range)
      : PartSource(key), file_(file), range_(range) {}

  [[nodiscard]] std::uint64_t size() const override { return range_.bytes; }

 private:
  [[nodiscard]] Result<Payload> read_stored(std::uint64_t position,
                                            std::size_t bytes) const override;

  const storage::File& file_;
  const FileRange range_;
};

// The number of bytes that follow each stored part.
inline constexpr std::size_t kPartChecksumBytes = sizeof(std::uint32_t);

}  // namespace lignum::columns
