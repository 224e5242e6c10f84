#include "storage/log/segment.h"

#include <fmt/format.h>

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
#include <variant>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/base/yield_point.h"
#include "raft/entry.h"
#include "storage/columns/column_cache.h"
#include "storage/columns/column_file.h"
#include "storage/columns/column_reader.h"
#include "storage/columns/read_only_file.h"
#include "storage/format/byte_order.h"
#include "storage/format/checksums.h"
#include "storage/format/frame_codec.h"
#include "storage/format/segment_index.h"
#include "storage/io/file.h"
#include "storage/log/manifest.h"

namespace lignum::storage {

namespace {

// A gap of up to this size between two requested frames is read rather than skipped.
constexpr std::size_t kReadGapMax = std::size_t{16} << 10;
// In a compressed segment, frames of other shards are in other blocks. This gap allows only for a
// sync marker.
constexpr std::size_t kCompressedReadGapMax = 128;
// Maximum size of one read, unless a single frame is larger.
constexpr std::size_t kReadBytesMax = std::size_t{1} << 20;

std::unexpected<Error> corruption(const Segment& segment, std::uint64_t position) {
  return fail(Errc::kCorrupt,
              fmt::format("{}: byte {}: the entry fails its checksum", segment.path(), position));
}

// The file of another reader.
class StoredFileView final : public columns::ReadOnlyFile {
 public:
  explicit StoredFileView(std::shared_ptr<const columns::ColumnReader> owner)
      : owner_(std::move(owner)) {}

  Result<std::size_t> read_at(std::uint64_t position, std::span<std::byte> out) const override {
    return owner_->file().read_at(position, out);
  }
  Result<std::uint64_t> size() const override { return owner_->file().size(); }

 private:
  const std::shared_ptr<const columns::ColumnReader> owner_;
};

}  // namespace

Result<std::unique_ptr<File>> open_segment(Directory& directory, std::string_view name,
                                           std::shared_ptr<columns::ColumnCache> cache) {
  TRY_ASSIGN(file, directory.open(name, OpenMode::kRead));
  TRY_ASSIGN(compressed, columns::is_column_file(*file));
  if (!compressed) return file;
  const auto reader = columns::ColumnReader::open(std::move(file), std::move(cache));
  if (reader) return std::make_unique<columns::ColumnFile>(*reader);
  if (reader.error().code() == Errc::kUnsupported) {
    return fail(Errc::kUnsupported,
                fmt::format("{}/{}: {}", directory.path(), name, reader.error().message()));
  }
  if (reader.error().code() != Errc::kCorrupt) return std::unexpected(reader.error());
  // Without its head, the file is treated like any other that has no valid frames.
  return directory.open(name, OpenMode::kRead);
}

std::shared_ptr<const columns::ColumnReader> columns_of(const File& segment) {
  const auto* const compressed = dynamic_cast<const columns::ColumnFile*>(&segment);
  return compressed == nullptr ? nullptr : compressed->reader();
}

void JobFailures::add(const Error& error, MonotonicTime now) {
  if (is_shortage(error)) {
    ++shortages;
    return;
  }
  delay = std::clamp(2 * delay, 2 * kSecond, kHour);
  retry_at = now + delay;
}

Segment::Segment(SegmentOwner owner, const SegmentRecord& record, std::string path,
                 std::shared_ptr<const columns::ColumnReader> reader)
    : owner_(owner),
      id_(record.id),
      directory_(nullptr),
      path_(std::move(path)),
      record_(record),
      file_(std::make_shared<columns::ColumnFile>(std::move(reader))) {}

// The entries may compress far worse than those around them, so their proportional share is a bound
// only if the segment is plain.
std::uint64_t Segment::disk_share_max(std::uint64_t plain_bytes) const {
  const std::uint64_t share =
      disk_bytes() * plain_bytes / std::max<std::uint64_t>(entry_bytes(), 1);
  return std::min(disk_bytes(), std::max(plain_bytes, share));
}

void Segment::seal(const SegmentRecord& record, std::shared_ptr<const SegmentIndex> index) {
  record_ = record;
  std::uint64_t bytes = 0;
  for (const IndexEntry& entry : index->entries()) bytes += entry.bytes;
  summary_ = {.entry_bytes = bytes, .terms = index->terms(), .shards = {*index, bytes}};
  const MutexLock lock(mutex_);
  resident_ = std::move(index);
}

void Segment::add_event_time_bound(ShardKey shard, const EventTimeBound& bound) {
  const MutexLock lock(mutex_);
  EventTimeBound& cached_bound = event_time_bounds_[shard];
  if (bound.end - bound.from > cached_bound.end - cached_bound.from) cached_bound = bound;
}

std::optional<EventTimeBound> Segment::event_time_bound(ShardKey shard) const {
  const MutexLock lock(mutex_);
  const auto found = event_time_bounds_.find(shard);
  return found == event_time_bounds_.end() ? std::nullopt : std::optional(found->second);
}

void Segment::release() {
  const MutexLock lock(mutex_);
  resident_.reset();
  file_.reset();
}

Result<std::shared_ptr<const File>> Segment::open() const {
  std::shared_ptr<columns::ColumnCache> cache;
  std::shared_ptr<const File> held;
  {
    const MutexLock lock(mutex_);
    cache = cache_;
    held = file_;
  }
  // A bundle is reopened like a file. What its readers decode can be a thousand times its size,
  // so only the column cache may keep that.
  if (directory_ == nullptr) {
    auto stored = std::make_unique<StoredFileView>(columns_of(*held));
    TRY_ASSIGN(reader, columns::ColumnReader::open(std::move(stored), std::move(cache)));
    return std::make_shared<columns::ColumnFile>(std::move(reader));
  }
  if (held != nullptr) return held;
  auto opened = open_segment(*directory_, segment_file_name(id_), std::move(cache));
  if (opened) return std::shared_ptr<const File>(std::move(*opened));
  if (opened.error().code() != Errc::kNotFound) return std::unexpected(opened.error());
  // The remover may have opened and deleted the file since the check above.
  const MutexLock lock(mutex_);
  if (file_ != nullptr) return file_;
  return fail(Errc::kCorrupt, fmt::format("{}: a segment of the log is missing", path_));
}

void Segment::set_search_index(std::uint64_t bytes) {
  extras_.search_index_bytes = bytes;
  extras_.in_memory_indexes = {};
  search_index_lost_ = false;
}

void Segment::set_compressed(std::uint64_t bytes, std::shared_ptr<columns::ColumnCache> cache) {
  set_search_index(0);
  extras_.compressed_bytes = bytes;
  const MutexLock lock(mutex_);
  cache_ = std::move(cache);
}

void Segment::lose_search_index() {
  search_index_lost_ = true;
  if (any_lost_ != nullptr) *any_lost_ = true;
}

Result<std::unique_ptr<File>> Segment::open_search_index() const {
  return directory_->open(search_index_file_name(id_), OpenMode::kRead);
}

Result<void> Segment::hold_open() {
  TRY_ASSIGN(opened, open());
  const MutexLock lock(mutex_);
  file_ = std::move(opened);
  return {};
}

std::shared_ptr<const SegmentIndex> Segment::resident_index() const {
  const MutexLock lock(mutex_);
  return resident_;
}

Result<void> Segment::read_exactly(std::uint64_t position, std::span<std::byte> out) const {
  TRY_ASSIGN(file, open());
  return read_exactly(*file, position, out);
}

Result<void> Segment::read_exactly(const File& file, std::uint64_t position,
                                   std::span<std::byte> out) const {
  TRY_ASSIGN(read, file.read_at(position, out));
  if (read == out.size()) return {};
  return fail(Errc::kCorrupt,
              fmt::format("{}: byte {}: unexpected end of file; {} more bytes were expected", path_,
                          position + read, out.size() - read));
}

Result<std::shared_ptr<const SegmentIndex>> Segment::load_index() const {
  if (auto resident = resident_index()) return resident;
  std::vector<std::byte> footer(record_.footer_bytes);
  TRY(read_exactly(record_.footer_at, footer));
  auto index = SegmentIndex::decode(footer, owner_.group, id_);
  if (!index) {
    return fail(Errc::kCorrupt, fmt::format("{}: byte {}: the footer fails its checksum", path_,
                                            record_.footer_at));
  }
  // Has no effect unless the log was truncated here after the segment was sealed.
  index->truncate_after(record_.after.id.index);
  return std::make_shared<const SegmentIndex>(std::move(*index));
}

Result<Entry> Segment::entry_in(const Payload& block, std::uint64_t begin,
                                const Location& at) const {
  const std::size_t offset = at.position - begin;
  const auto frame = decode_frame(block.bytes().subspan(offset, at.bytes), id_, at.position);
  if (!frame || frame->bytes != at.bytes) return corruption(*this, at.position);
  const auto* header = std::get_if<EntryHeader>(&frame->body);
  if (header == nullptr) return corruption(*this, at.position);
  if (header->group != owner_.group || frame->envelope.node != owner_.node) {
    return fail(
        Errc::kCorrupt,
        fmt::format(
            "{}: byte {}: the entry belongs to another group or node: was a file copied here?",
            path_, at.position));
  }
  Entry entry{.header = *header,
              .payload = block.slice(offset + frame->payload_at(), header->payload_bytes)};
  if (!payload_intact(*header, entry.payload.bytes())) return corruption(*this, at.position);
  return entry;
}

Segment::Reading Segment::read(std::span<const Location> locations, std::size_t bytes_max) const {
  const auto file = open();
  if (!file) return {.entries = {}, .error = file.error()};
  return read(**file, locations, bytes_max);
}

Segment::Reading Segment::read(const File& file, std::span<const Location> locations,
                               std::size_t bytes_max) const {
  const std::size_t gap_max = columns_of(file) == nullptr ? kReadGapMax : kCompressedReadGapMax;
  Reading reading;
  std::size_t taken = 0;
  std::size_t first = 0;
  // Maximum number of adjacent frames per read; drops to 1 after a combined read fails.
  std::size_t together = locations.size();
  while (first < locations.size() && (taken < bytes_max || first == 0)) {
    const std::uint64_t begin = locations[first].position;
    std::uint64_t end = begin + locations[first].bytes;
    std::size_t last = first + 1;
    std::size_t wanted_bytes = taken + locations[first].bytes;
    while (last < locations.size() && last - first < together && wanted_bytes < bytes_max &&
           locations[last].position <= end + gap_max &&
           locations[last].position + locations[last].bytes - begin <= kReadBytesMax) {
      end = std::uint64_t{locations[last].position} + locations[last].bytes;
      wanted_bytes += locations[last].bytes;
      ++last;
    }
    // A vector would zero the memory first, which is half the cost of a read from the page cache.
    const std::size_t bytes = end - begin;
    auto buffer = std::make_shared_for_overwrite<std::byte[]>(bytes);
    if (auto read = read_exactly(file, begin, std::span(buffer.get(), bytes)); !read) {
      if (last - first > 1) {
        together = 1;
        continue;
      }
      reading.error = std::move(read).error();
      return reading;
    }
    const Payload block(buffer, Bytes(buffer.get(), bytes));
    for (; first < last; ++first) {
      yield_point(locations[first].bytes);
      auto entry = entry_in(block, begin, locations[first]);
      if (!entry) {
        reading.error = std::move(entry).error();
        return reading;
      }
      reading.entries.push_back(std::move(*entry));
    }
    taken = wanted_bytes;
  }
  return reading;
}

Result<std::vector<Entry>> Segment::read_intact(std::span<const Location> locations,
                                                std::size_t bytes_max) const {
  Reading reading = read(locations, bytes_max);
  if (reading.error) return std::unexpected(std::move(*reading.error));
  return std::move(reading.entries);
}

Result<std::uint64_t> Segment::verify_compressed() {
  auto opened = open_segment(*directory_, segment_file_name(id_));
  // A segment that was removed meanwhile is still open.
  if (!opened && opened.error().code() == Errc::kNotFound) {
    TRY(open());
    return 0;
  }
  TRY_ASSIGN(file, std::move(opened));
  const auto columns = columns_of(*file);
  const Segment uncached(owner_, record_, *directory_, std::move(file));
  if (columns && columns->key() == search_index_key(*this)) {
    TRY_ASSIGN(corrupt_ranges, columns->check());
    // A footer that differs from the frames is stored as it was, so it may have been corrupt before
    // the file got its checksums.
    if (columns->head().footer.range.bytes == 0) TRY(uncached.load_index());
    if (corrupt_ranges.empty()) return columns->stored_bytes();
  }
  TRY_ASSIGN(index, uncached.load_index());
  for (const IndexEntry& entry : index->entries()) {
    const Location location{.position = entry.position, .bytes = entry.bytes};
    TRY(uncached.read_intact({&location, 1}, 1));
  }
  lose_search_index();
  return record_.file_bytes;
}

Hash128 search_index_key(const Segment& segment) {
  const SegmentRecord& record = segment.record();
  const std::array<std::uint64_t, 7> traits = {
      segment.owner().group.value(), segment.id().value(),   record.before.chain.low,
      record.before.chain.high,      record.after.chain.low, record.after.chain.high,
      segment.entry_bytes()};
  std::array<std::byte, sizeof traits> bytes{};
  for (std::size_t i = 0; i < traits.size(); ++i)
    store_le<std::uint64_t>(bytes, 8 * i, traits.at(i));
  return group_chain(bytes);
}

std::shared_ptr<const SegmentIndex> FooterCache::find(const Segment& segment) {
  const Index last = segment.record().after.id.index;
  {
    const MutexLock lock(mutex_);
    const auto found = std::find_if(cached_.begin(), cached_.end(), [&](const Cached& cached) {
      return cached.id == segment.id() && cached.last == last;
    });
    if (found != cached_.end()) {
      cached_.splice(cached_.begin(), cached_, found);
      return found->index;
    }
  }
  return segment.resident_index();
}

Result<std::shared_ptr<const SegmentIndex>> FooterCache::get(const Segment& segment) {
  if (auto found = find(segment)) return found;
  // Load outside the lock, so that readers of other footers are not blocked.
  TRY_ASSIGN(index, segment.load_index());
  const MutexLock lock(mutex_);
  cached_.push_front({.id = segment.id(), .last = segment.record().after.id.index, .index = index});
  if (cached_.size() > kFootersMax) cached_.pop_back();
  return index;
}

}  // namespace lignum::storage
