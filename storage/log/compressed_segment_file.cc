#include "storage/log/compressed_segment_file.h"

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <iterator>
#include <memory>
#include <optional>
#include <span>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/payload.h"
#include "storage/format/byte_order.h"
#include "storage/format/checksums.h"
#include "storage/format/compression.h"
#include "storage/format/record_codec.h"
#include "storage/io/file.h"
#include "storage/log/frame_codec.h"
#include "storage/log/segment_index.h"

namespace lignum::storage {

namespace {

constexpr std::uint32_t kCompressedMagic = 0x4B434150;  // "PACK"
constexpr std::uint32_t kCompressedVersion = 1;
// Magic u32, version u32, size of the segment u64, CRC of the table u32, CRC of all that u32.
constexpr std::size_t kHeadBytes = 24;
// Size u32, CRC u32.
constexpr std::size_t kRowBytes = 8;
constexpr std::size_t kWindowParts = 1 + CompressedSegmentFile::kWindowChunks;
// Positions in a footer have 32 bits.
constexpr std::uint64_t kCompressedSegmentMax = std::uint64_t{1} << 32;

std::size_t table_bytes(std::uint64_t segment_bytes) {
  const std::uint64_t windows = (segment_bytes + CompressedSegmentFile::kWindowBytes - 1) /
                                CompressedSegmentFile::kWindowBytes;
  return windows * kWindowParts * kRowBytes;
}

// The first copy of the table shares no block with other data.
std::uint64_t first_part_at(std::uint64_t segment_bytes) {
  return round_up_to_block(kHeadBytes + table_bytes(segment_bytes));
}

Result<void> read_fully(const File& file, std::uint64_t position, std::span<std::byte> out) {
  TRY_ASSIGN(count, file.read_at(position, out));
  if (count == out.size()) return {};
  return fail(Errc::kCorrupt, "the segment was truncated during compression");
}

// A range of a segment, from `position` to the start of the next range, that belongs to one shard,
// identified by its rank.
struct Stretch {
  std::uint64_t position = 0;
  std::uint32_t rank = 0;
};

std::vector<Stretch> stretches_of(const SegmentIndex& index) {
  std::vector<Stretch> all{Stretch()};
  std::uint32_t rank = 0;
  for (const auto& [shard, batches] : index.shards()) {
    for (const ShardEntry& batch : batches) {
      all.push_back({.position = batch.position, .rank = rank});
    }
    ++rank;
  }
  std::ranges::sort(all, {}, &Stretch::position);
  const auto repeated = std::ranges::unique(all, {}, &Stretch::rank);
  all.erase(repeated.begin(), repeated.end());
  return all;
}

// Returns the map of the window at `begin`: rank and length of each run. Empty if the runs are so
// long that sorting them gains nothing.
std::vector<std::byte> map_of(std::span<const Stretch> stretches, std::uint64_t begin,
                              std::size_t bytes) {
  auto at = std::prev(std::ranges::upper_bound(stretches, begin, {}, &Stretch::position));
  const auto end = std::ranges::lower_bound(stretches, begin + bytes, {}, &Stretch::position);
  std::vector<std::byte> map;
  if (end - at <= std::ptrdiff_t{CompressedSegmentFile::kWindowChunks}) return map;
  for (; at != end; ++at) {
    const std::uint64_t to = std::next(at) == end ? begin + bytes : std::next(at)->position;
    append_varint(map, at->rank);
    append_varint(map, static_cast<std::int64_t>(to - std::max(begin, at->position)));
  }
  return map;
}

// Writes the parts one after the other, and then both copies of their table.
class PartWriter {
 public:
  PartWriter(File& file, std::uint64_t segment_bytes)
      : file_(file), segment_bytes_(segment_bytes), position_(first_part_at(segment_bytes)) {}

  Result<void> add(Bytes part) {
    std::vector<std::byte> stored;
    if (!part.empty()) {
      TRY_ASSIGN(compressed, compress_fast(part));
      stored = std::move(compressed);
    }
    table_.resize(table_.size() + kRowBytes);
    const std::span<std::byte> row = std::span(table_).last(kRowBytes);
    store_le<std::uint32_t>(row, 0, static_cast<std::uint32_t>(stored.size()));
    store_le<std::uint32_t>(row, 4, crc32c(stored));
    unwritten_.insert(unwritten_.end(), stored.begin(), stored.end());
    return {};
  }

  Result<void> write() {
    TRY(file_.write_at(position_, unwritten_));
    position_ += unwritten_.size();
    unwritten_.clear();
    return {};
  }

  Result<void> finish() {
    std::array<std::byte, kHeadBytes> head{};
    store_le<std::uint32_t>(head, 0, kCompressedMagic);
    store_le<std::uint32_t>(head, 4, kCompressedVersion);
    store_le<std::uint64_t>(head, 8, segment_bytes_);
    store_le<std::uint32_t>(head, 16, crc32c(table_));
    store_le<std::uint32_t>(head, 20, crc32c(Bytes(head).first(20)));
    unwritten_ = table_;
    unwritten_.insert(unwritten_.end(), head.begin(), head.end());
    TRY(write());
    table_.insert(table_.begin(), head.begin(), head.end());
    table_.resize(first_part_at(segment_bytes_));
    return file_.write_at(0, table_);
  }

 private:
  File& file_;
  const std::uint64_t segment_bytes_;
  std::uint64_t position_;
  std::vector<std::byte> table_;
  std::vector<std::byte> unwritten_;
};

}  // namespace

// ---------------------------------------------------------------- compression

Result<std::uint64_t> CompressedSegmentFile::estimate(const File& from) {
  constexpr std::uint64_t kSamplesMax = 32;
  TRY_ASSIGN(size, from.size());
  const std::uint64_t stride = (size / kChunkBytes / kSamplesMax + 1) * kChunkBytes;
  std::vector<std::byte> chunk;
  std::uint64_t sampled = 1;
  std::uint64_t stored = 0;
  for (std::uint64_t at = 0; at < size; at += stride) {
    chunk.resize(std::min<std::uint64_t>(kChunkBytes, size - at));
    TRY(read_fully(from, at, chunk));
    TRY_ASSIGN(compressed, compress_fast(chunk));
    sampled += chunk.size();
    stored += compressed.size();
  }
  return first_part_at(size) + size * stored / sampled + table_bytes(size) + kHeadBytes;
}

Result<void> CompressedSegmentFile::compress_segment(
    const File& from, const SegmentIndex& index, File& to,
    const std::function<Result<void>()>& check_cancelled) {
  TRY_ASSIGN(size, from.size());
  const std::vector<Stretch> stretches = stretches_of(index);
  PartWriter out(to, size);
  std::vector<std::byte> window;
  std::vector<std::byte> sorted;
  for (std::uint64_t at = 0; at < size; at += kWindowBytes) {
    TRY(check_cancelled());
    window.resize(std::min<std::uint64_t>(kWindowBytes, size - at));
    sorted.resize(window.size());
    TRY(read_fully(from, at, window));
    const std::vector<std::byte> map = map_of(stretches, at, window.size());
    std::size_t begin = 0;
    for (const Run& run : runs_of(map, window.size())) {
      const Bytes bytes = Bytes(window).subspan(begin, run.end - begin);
      std::ranges::copy(bytes, std::span(sorted).subspan(run.sorted_end - bytes.size()).begin());
      begin = run.end;
    }
    TRY(out.add(map));
    Bytes rest = sorted;
    for (std::size_t chunk = 0; chunk < kWindowChunks; ++chunk) {
      const std::size_t bytes = std::min(kChunkBytes, rest.size());
      TRY(out.add(rest.first(bytes)));
      rest = rest.subspan(bytes);
    }
    TRY(out.write());
  }
  return out.finish();
}

// ---------------------------------------------------------------- opening

CompressedSegmentFile::CompressedSegmentFile(std::unique_ptr<File> file, std::uint64_t stored_bytes,
                                             Table table)
    : file_(std::move(file)), stored_bytes_(stored_bytes), table_(std::move(table)) {}

Result<void> CompressedSegmentFile::refuse() {
  return fail(Errc::kUnsupported, "a compressed segment is read-only");
}

Result<std::optional<CompressedSegmentFile::Table>> CompressedSegmentFile::read_table(
    const File& file, Copy copy) {
  TRY_ASSIGN(size, file.size());
  if (size < kHeadBytes) return std::nullopt;
  std::array<std::byte, kHeadBytes> head{};
  TRY(file.read_at(copy == Copy::kFront ? 0 : size - kHeadBytes, head));
  Table table{.segment_bytes = load_le<std::uint64_t>(head, 8), .parts = {}};
  if (load_le<std::uint32_t>(head) != kCompressedMagic ||
      load_le<std::uint32_t>(head, 4) != kCompressedVersion ||
      load_le<std::uint32_t>(head, 20) != crc32c(Bytes(head).first(20)) ||
      table.segment_bytes > kCompressedSegmentMax ||
      table_bytes(table.segment_bytes) > size - kHeadBytes) {
    return std::nullopt;
  }
  std::vector<std::byte> rows(table_bytes(table.segment_bytes));
  TRY(file.read_at(copy == Copy::kFront ? kHeadBytes : size - kHeadBytes - rows.size(), rows));
  if (load_le<std::uint32_t>(head, 16) != crc32c(rows)) return std::nullopt;
  table.parts.reserve(rows.size() / kRowBytes);
  std::uint64_t position = first_part_at(table.segment_bytes);
  for (std::size_t at = 0; at < rows.size(); at += kRowBytes) {
    const auto bytes = load_le<std::uint32_t>(rows, at);
    if (bytes > kWindowBytes) return std::nullopt;
    table.parts.push_back(
        {.position = position, .bytes = bytes, .checksum = load_le<std::uint32_t>(rows, at + 4)});
    position += bytes;
  }
  return table;
}

Result<std::unique_ptr<File>> CompressedSegmentFile::wrap_if_compressed(
    std::unique_ptr<File> file) {
  std::array<std::byte, sizeof kSegmentMagic> magic{};
  if (file->read_at(0, magic) && load_le<std::uint32_t>(magic) == kSegmentMagic) return file;
  // One copy that cannot be read must not hide the other.
  std::optional<Table> table = read_table(*file, Copy::kFront).value_or(std::nullopt);
  if (!table) {
    TRY_ASSIGN(back, read_table(*file, Copy::kBack));
    table = std::move(back);
  }
  if (!table) return file;
  TRY_ASSIGN(size, file->size());
  return std::unique_ptr<File>(new CompressedSegmentFile(std::move(file), size, std::move(*table)));
}

Result<std::unique_ptr<File>> open_segment(Directory& directory, std::string_view name) {
  TRY_ASSIGN(file, directory.open(name, OpenMode::kRead));
  return CompressedSegmentFile::wrap_if_compressed(std::move(file));
}

// ---------------------------------------------------------------- reading

std::vector<CompressedSegmentFile::Run> CompressedSegmentFile::runs_of(Bytes map,
                                                                       std::size_t window_bytes) {
  const auto whole = static_cast<std::uint32_t>(window_bytes);
  if (map.empty()) return {{.end = whole, .sorted_end = whole}};
  // No segment has more shards.
  constexpr std::int64_t kRanksMax = std::int64_t{1} << 22;
  // Holds the total size of each rank at first, and then the position of its next run.
  std::vector<std::uint32_t> positions;
  std::uint64_t sum = 0;
  for (RecordCursor in(map); !in.at_end();) {
    const std::int64_t rank = in.varint();
    const std::int64_t bytes = in.varint();
    if (in.broken() || rank < 0 || rank > kRanksMax || bytes <= 0 || bytes > whole) return {};
    positions.resize(std::max(positions.size(), static_cast<std::size_t>(rank) + 1));
    positions[static_cast<std::size_t>(rank)] += static_cast<std::uint32_t>(bytes);
    sum += static_cast<std::uint64_t>(bytes);
  }
  if (sum != whole) return {};
  std::uint32_t next = 0;
  for (std::uint32_t& position : positions) next += std::exchange(position, next);
  std::vector<Run> runs;
  std::uint32_t end = 0;
  for (RecordCursor in(map); !in.at_end();) {
    std::uint32_t& position = positions[static_cast<std::size_t>(in.varint())];
    const auto bytes = static_cast<std::uint32_t>(in.varint());
    end += bytes;
    position += bytes;
    runs.push_back({.end = end, .sorted_end = position});
  }
  return runs;
}

std::size_t CompressedSegmentFile::window_bytes(std::uint64_t window) const {
  return std::min<std::uint64_t>(kWindowBytes, table_.segment_bytes - window * kWindowBytes);
}

Result<std::optional<Payload>> CompressedSegmentFile::read_part(const Stored& part) const {
  const auto buffer = std::make_shared_for_overwrite<std::byte[]>(part.bytes);
  const std::span<std::byte> bytes(buffer.get(), part.bytes);
  TRY_ASSIGN(count, file_->read_at(part.position, bytes));
  if (count != part.bytes || crc32c(bytes) != part.checksum) return std::nullopt;
  return Payload(buffer, bytes);
}

Result<void> CompressedSegmentFile::enter(std::uint64_t window) const {
  if (window_.number == window) return {};
  window_.number.reset();
  window_.decompressed = {};
  window_.runs.clear();
  const Stored& part = table_.parts[window * kWindowParts];
  if (part.bytes == 0) {
    window_.runs = runs_of({}, window_bytes(window));
  } else {
    TRY_ASSIGN(stored, read_part(part));
    std::vector<std::byte> map(stored ? decompressed_bytes(stored->bytes(), kWindowBytes) : 0);
    if (stored && !map.empty() && decompress_exactly(stored->bytes(), map)) {
      window_.runs = runs_of(map, window_bytes(window));
    }
  }
  window_.number = window;
  return {};
}

Result<void> CompressedSegmentFile::read_chunk(std::uint64_t window, std::size_t chunk,
                                               std::span<std::byte> out) const {
  TRY_ASSIGN(stored, read_part(table_.parts[window * kWindowParts + 1 + chunk]));
  if (!stored || !decompress_exactly(stored->bytes(), out)) std::ranges::fill(out, std::byte{0});
  return {};
}

Result<void> CompressedSegmentFile::read_sorted(std::uint64_t window, std::size_t at,
                                                std::span<std::byte> out) const {
  while (!out.empty()) {
    const std::size_t chunk = at / kChunkBytes;
    const std::size_t chunk_bytes =
        std::min(kChunkBytes, window_bytes(window) - chunk * kChunkBytes);
    const std::size_t skipped = at % kChunkBytes;
    const std::size_t count = std::min(out.size(), chunk_bytes - skipped);
    if (count == chunk_bytes) {
      TRY(read_chunk(window, chunk, out.first(count)));
    } else {
      std::unique_ptr<std::byte[]>& cached = window_.chunks.at(chunk);
      if (cached == nullptr) cached = std::make_unique_for_overwrite<std::byte[]>(kChunkBytes);
      if (!window_.decompressed.at(chunk))
        TRY(read_chunk(window, chunk, {cached.get(), chunk_bytes}));
      window_.decompressed.at(chunk) = true;
      std::ranges::copy(Bytes(cached.get(), chunk_bytes).subspan(skipped, count), out.begin());
    }
    at += count;
    out = out.subspan(count);
  }
  return {};
}

Result<std::size_t> CompressedSegmentFile::read_at(std::uint64_t position,
                                                   std::span<std::byte> out) const {
  if (position >= table_.segment_bytes) return 0;
  const std::size_t all = std::min<std::uint64_t>(out.size(), table_.segment_bytes - position);
  out = out.first(all);
  const MutexLock lock(mutex_);
  while (!out.empty()) {
    const std::uint64_t window = position / kWindowBytes;
    const std::size_t at = position % kWindowBytes;
    TRY(enter(window));
    std::size_t count = std::min(out.size(), window_bytes(window) - at);
    if (window_.runs.empty()) {
      std::ranges::fill(out.first(count), std::byte{0});
    } else {
      const Run& run = *std::ranges::upper_bound(window_.runs, at, {}, &Run::end);
      count = std::min(count, run.end - at);
      TRY(read_sorted(window, run.sorted_end - (run.end - at), out.first(count)));
    }
    position += count;
    out = out.subspan(count);
  }
  return all;
}

Result<std::vector<CompressedSegmentFile::Range>> CompressedSegmentFile::check() const {
  std::vector<Range> corrupt;
  const std::uint64_t copy_bytes = kHeadBytes + table_bytes(table_.segment_bytes);
  std::uint64_t end = first_part_at(table_.segment_bytes);
  TRY_ASSIGN(front, read_table(*file_, Copy::kFront));
  std::vector<std::byte> padding(end - copy_bytes);
  TRY(file_->read_at(copy_bytes, padding));
  const bool zeros = std::ranges::all_of(padding, [](std::byte b) { return b == std::byte{0}; });
  if (!front || !zeros) corrupt.push_back({.position = 0, .bytes = end});
  for (const Stored& part : table_.parts) {
    TRY_ASSIGN(stored, read_part(part));
    if (!stored) corrupt.push_back({.position = part.position, .bytes = part.bytes});
    end += part.bytes;
  }
  TRY_ASSIGN(back, read_table(*file_, Copy::kBack));
  if (!back || end + copy_bytes != stored_bytes_) {
    corrupt.push_back({.position = end, .bytes = copy_bytes});
  }
  return corrupt;
}

}  // namespace lignum::storage
