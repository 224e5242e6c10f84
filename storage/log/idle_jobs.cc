#include "storage/log/idle_jobs.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <functional>
#include <iterator>
#include <memory>
#include <optional>
#include <ranges>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/columns/column_file.h"
#include "storage/columns/column_reader.h"
#include "storage/columns/column_writer.h"
#include "storage/columns/index_writer.h"
#include "storage/columns/part_codec.h"
#include "storage/format/compression.h"
#include "storage/io/file.h"
#include "storage/log/log.h"
#include "storage/log/log_search.h"
#include "storage/log/manifest.h"
#include "storage/log/segment.h"
#include "storage/log/segment_index.h"
#include "storage/log/segment_preallocator.h"

namespace lignum::storage {

namespace {

constexpr std::size_t kStepBytes = std::size_t{1} << 20;
constexpr std::size_t kInMemoryIndexesFew = 64;

// A segment stays plain unless compression saves a fifth of it.
std::uint64_t compressed_bytes_max(std::uint64_t plain_bytes) {
  return plain_bytes - plain_bytes / 5;
}

// The disk space that compression must leave free. Appends are refused before it is reached, so
// segments that have filled the disk can still be compressed.
std::uint64_t compression_margin(const SegmentedLogOptions& options) {
  return options.free_bytes_min / 2;
}

// Estimates the size of the file after compression with zstd, from samples.
Result<std::uint64_t> estimate_compressed_bytes(const File& file, std::uint64_t size) {
  constexpr std::uint64_t kSampleBytes = std::uint64_t{64} << 10;
  constexpr std::uint64_t kSamplesMax = 32;
  const std::uint64_t stride = (size / kSampleBytes / kSamplesMax + 1) * kSampleBytes;
  std::uint64_t sampled = 1;
  std::uint64_t stored = 0;
  for (std::uint64_t at = 0; at < size; at += stride) {
    TRY_ASSIGN(sample, columns::read_range(
                           file, {.position = at, .bytes = std::min(kSampleBytes, size - at)}));
    TRY_ASSIGN(compressed, compress_fast(sample.bytes()));
    sampled += sample.size();
    stored += compressed.size();
  }
  return size * stored / sampled;
}

// Returns the batches that begin in [begin, end) of the segment, for each shard that has some.
using ShardLocations = std::vector<std::vector<Location>>;
ShardLocations batches_by_shard(const SegmentIndex& index, std::uint64_t begin, std::uint64_t end) {
  ShardLocations shards;
  for (const auto& [shard, batches] : index.shards()) {
    std::vector<Location> found;
    for (auto at = std::ranges::lower_bound(batches, begin, {}, &ShardEntry::position);
         at != batches.end() && at->position < end; ++at) {
      found.push_back({.position = at->position, .bytes = at->bytes});
    }
    if (!found.empty()) shards.push_back(std::move(found));
  }
  return shards;
}

// A job for one segment. It has its own Segment and file, so it shares no lock with the reactor
// thread.
class SegmentJob : public IdleJob {
 public:
  SegmentJob(const LogFiles& files, const Segment& segment)
      : directory_(files.directory),
        options_(files.options),
        segment_(std::make_shared<Segment>(segment.owner(), segment.record(), files.directory)) {}

  [[nodiscard]] const SegmentPtr& segment() const { return segment_; }
  // Applies the result to the log's own Segment.
  virtual void complete(Segment& segment) = 0;

 protected:
  [[nodiscard]] Result<void> check_cancelled() const {
    if (!cancelled()) return {};
    return fail(Errc::kShuttingDown, "the log is being closed");
  }

  // Reads the entries, and verifies every checksum.
  Result<void> read(const File& file, std::span<const Location> rest,
                    const std::function<Result<void>(const Entry&)>& visit) const {
    while (!rest.empty()) {
      TRY(check_cancelled());
      Segment::Reading reading = segment_->read(file, rest, kStepBytes);
      if (reading.error) return std::unexpected(std::move(*reading.error));
      for (const Entry& entry : reading.entries) TRY(visit(entry));
      rest = rest.subspan(reading.entries.size());
    }
    return {};
  }

  Result<std::vector<std::byte>> build_search_index(const ShardLocations& shards,
                                                    const Hash128& key) const {
    TRY_ASSIGN(file, segment_->open());
    columns::IndexWriter writer({.key = key,
                                 .extractor = options_.search_keys,
                                 .check_cancelled = [this] { return check_cancelled(); },
                                 .memory_bytes_max = options_.search_index_memory_bytes});
    for (const std::vector<Location>& batches : shards) {
      if (writer.full()) break;
      TRY(read(*file, batches, [&writer](const Entry& batch) { return writer.add(batch); }));
    }
    return writer.finish();
  }

  // Creates the temporary file of about `bytes` that publish() will rename, and calls `fill` to
  // write it. Fails with kNoSpace unless `margin` bytes would stay free. Removes the file on error.
  Result<void> write_unfinished(std::uint64_t bytes, std::uint64_t margin,
                                const std::function<Result<void>(File&)>& fill) const {
    TRY_ASSIGN(free, directory_.free_bytes());
    if (free < bytes + margin) {
      return fail(Errc::kNoSpace, fmt::format("{}: the disk is nearly full", directory_.path()));
    }
    auto file = directory_.open(unfinished_name(), OpenMode::kCreate);
    Result<void> outcome = file ? fill(**file) : std::unexpected(file.error());
    if (outcome) outcome = check_cancelled();
    if (!outcome) (void)directory_.remove(unfinished_name());
    return outcome;
  }

  // Renames the temporary file if `prepared` succeeded. Removes the file on error.
  Result<void> rename_unfinished(Result<void> prepared, const std::string& name) const {
    if (prepared) prepared = directory_.rename(unfinished_name(), name);
    if (!prepared) (void)directory_.remove(unfinished_name());
    return prepared;
  }

  [[nodiscard]] std::string unfinished_name() const { return unfinished_file_name(segment_->id()); }

  Directory& directory_;
  const SegmentedLogOptions options_;
  const SegmentPtr segment_;
};

// Builds the search index of a sealed segment. The file is not synced; its checksums detect a torn
// write.
class SearchIndexJob final : public SegmentJob {
 public:
  SearchIndexJob(const LogFiles& files, const Segment& segment)
      : SegmentJob(files, segment), key_(search_index_key(segment)) {}

  Result<void> run() override {
    TRY(check_cancelled());
    TRY_ASSIGN(index, segment_->load_index());
    TRY_ASSIGN(search_index, build_search_index(
                                 batches_by_shard(*index, 0, segment_->record().frames_end), key_));
    bytes_ = search_index.size();
    // An index frees nothing, so it must not take the space that appends need.
    return write_unfinished(bytes_, options_.free_bytes_min * 2,
                            [&](File& file) { return file.write_at(0, search_index); });
  }
  Result<void> publish() override {
    return rename_unfinished({}, search_index_file_name(segment_->id()));
  }
  void complete(Segment& segment) override { segment.set_search_index(bytes_); }

 private:
  const Hash128 key_;
  std::uint64_t bytes_ = 0;
};

// Builds an in-memory search index for a range of the active segment.
class InMemoryIndexJob final : public SegmentJob {
 public:
  InMemoryIndexJob(const LogFiles& files, const Segment& segment, ShardLocations shards, Index last)
      : SegmentJob(files, segment), shards_(std::move(shards)), last_(last) {}

  Result<void> run() override {
    TRY(check_cancelled());
    // The key only has to tell the index from others in the cache of metadata.
    const Hash128 key{.low = segment_->owner().group.value(), .high = last_.value()};
    TRY_ASSIGN(search_index, build_search_index(shards_, key));
    search_index.shrink_to_fit();
    search_index_ = Payload(std::move(search_index));
    return {};
  }
  Result<void> publish() override { return {}; }
  void complete(Segment& segment) override {
    segment.extras().in_memory_indexes.push_back(search_index_);
    segment.extras().in_memory_indexed_until = last_;
  }

 private:
  const ShardLocations shards_;
  const Index last_;
  Payload search_index_;
};

// Replaces a sealed segment with a column file, unless that would save less than 20%. A segment
// that is already compressed is written again, which renews the parts that only searches use.
class CompressJob final : public SegmentJob {
 public:
  CompressJob(const LogFiles& files, const Segment& segment)
      : SegmentJob(files, segment), key_(search_index_key(segment)) {}

  Result<void> run() override {
    TRY(check_cancelled());
    TRY_ASSIGN(source, segment_->open());
    TRY_ASSIGN(size, source->size());
    const std::uint64_t bytes_max = compressed_bytes_max(size);
    TRY_ASSIGN(estimate, estimate_compressed_bytes(*source, size));
    if (estimate > bytes_max) return {};
    TRY(write_unfinished(estimate, compression_margin(options_), [&](File& file) -> Result<void> {
      TRY_ASSIGN(bytes, write_columns(*source, file));
      if (bytes > bytes_max) return {};
      TRY(file.sync());
      TRY(compare(*source));
      compressed_bytes_ = bytes;
      return {};
    }));
    if (!compressed_bytes_) (void)directory_.remove(unfinished_name());
    return {};
  }

  Result<void> publish() override {
    if (!compressed_bytes_) return {};
    (void)directory_.remove(search_index_file_name(segment_->id()));
    // The new file must be durable before it replaces the old one. It does not matter whether the
    // rename survives a crash.
    return rename_unfinished(directory_.sync(), segment_file_name(segment_->id()));
  }

  void complete(Segment& segment) override {
    if (compressed_bytes_) return segment.set_compressed(*compressed_bytes_, options_.column_cache);
    segment.extras().incompressible = true;
  }

 private:
  // Verifies every frame, so a corrupt segment is not compressed.
  Result<std::uint64_t> write_columns(const File& source, File& out) const {
    columns::ColumnWriterOptions writer =
        columns::options_within(options_.search_index_memory_bytes);
    writer.key = key_;
    writer.extractor = options_.search_keys;
    writer.check_cancelled = [this] { return check_cancelled(); };
    const SegmentRecord& record = segment_->record();
    return columns::write_column_file(source,
                                      {.group = segment_->owner().group,
                                       .segment = record.id,
                                       .frames_end = record.frames_end,
                                       .footer_position = record.footer_at},
                                      writer, out);
  }

  // Reads the column file back, bypassing the page cache, and compares every byte.
  Result<void> compare(const File& source) const {
    TRY_ASSIGN(stored, directory_.open(unfinished_name(), OpenMode::kWriteDirect));
    TRY_ASSIGN(reader, columns::ColumnReader::open(std::move(stored)));
    const columns::ColumnFile file(std::move(reader), options_.search_index_memory_bytes / 3);
    return columns::verify_column_file(file, source, [this] { return check_cancelled(); });
  }

  const Hash128 key_;
  // Set once the column file is ready to replace the segment.
  std::optional<std::uint64_t> compressed_bytes_;
};

// True if the segment should be compressed, and no job has done that or found it pointless.
bool is_untried(const Segment& segment, const SegmentedLogOptions& options) {
  const Segment::Extras& extras = segment.extras();
  return (options.compress || extras.was_compressed) && segment.record().sealed &&
         !extras.incompressible && !extras.compressed_bytes;
}

// The manifest lists it as sealed, and no truncation can reach it.
bool is_settled(const Segment& segment, Index applied) {
  return segment.record().sealed && segment.record().after.id.index <= applied &&
         !segment.index_resident();
}

}  // namespace

bool is_backlog(const Segment& segment, const SegmentedLogOptions& options) {
  // Only a segment that has stayed plain gets a separate search index. Unlike the flag, that file
  // survives a restart, after which it would take long to try all of a large log again.
  return is_untried(segment, options) && segment.extras().search_index_bytes == 0;
}

bool awaits_compression(const Segment& segment, const SegmentedLogOptions& options) {
  return is_untried(segment, options) && !segment.extras().job_failed;
}

std::uint64_t space_to_compress(std::uint64_t bytes, const SegmentedLogOptions& options) {
  return compressed_bytes_max(bytes) + compression_margin(options);
}

bool IdleJobs::wants_search_index(const Segment& segment) const {
  return files_.options.search_keys.extract && segment.record().sealed &&
         !segment.extras().job_failed && !segment.extras().compressed_bytes &&
         !segment.shards().empty() && !segment.has_search_index();
}

bool IdleJobs::wants_compression(const Segment& segment) const {
  if (awaits_compression(segment, files_.options)) return true;
  const Segment::Extras& extras = segment.extras();
  const bool outdated = files_.options.search_keys.extract && !segment.has_search_index();
  return files_.options.compress && extras.compressed_bytes && outdated && !extras.job_failed &&
         !extras.incompressible;
}

// The cleaner waits for its copies, and new segments fill the disk, so the two take turns. A
// segment that lacked space goes last, because compressing a smaller one may make room for it.
const Segment* IdleJobs::next_to_compress(Index applied) const {
  const auto rank = [this](const Segment& segment) {
    return std::pair(segment.extras().postponements,
                     segment.extras().was_compressed == picked_copy_);
  };
  const Segment* best = nullptr;
  for (const SegmentPtr& segment : std::views::reverse(contents_.segments)) {
    if (!awaits_compression(*segment, files_.options) || !is_settled(*segment, applied)) continue;
    if (best == nullptr || rank(*segment) < rank(*best)) best = segment.get();
  }
  return best;
}

std::unique_ptr<IdleJob> IdleJobs::take_idle(Index applied) {
  // The disk limit counts a segment only after compression has tried it. A search index must not
  // come first, because on a full disk it fails, and eviction would never begin.
  if (const Segment* const segment = next_to_compress(applied)) {
    picked_copy_ = segment->extras().was_compressed;
    return std::make_unique<CompressJob>(files_, *segment);
  }
  for (const SegmentPtr& segment : std::views::reverse(contents_.segments)) {
    if (wants_compression(*segment) && is_settled(*segment, applied)) {
      return std::make_unique<CompressJob>(files_, *segment);
    }
    if (wants_search_index(*segment) && is_settled(*segment, applied)) {
      return std::make_unique<SearchIndexJob>(files_, *segment);
    }
  }
  return take_in_memory_index_job(applied);
}

std::unique_ptr<IdleJob> IdleJobs::take_in_memory_index_job(Index applied) {
  const Segment& active = *contents_.active();
  if (!files_.options.search_keys.extract || active.extras().job_failed) return nullptr;
  // Bound the memory used. The default limit is about what the indexes of a full segment take.
  std::size_t held = 0;
  for (const Payload& search_index : active.extras().in_memory_indexes) held += search_index.size();
  if (held >= files_.options.search_index_memory_bytes / 6) return nullptr;
  const std::vector<IndexEntry>& all = contents_.active_index.entries();
  const auto from = std::ranges::upper_bound(all, active.extras().in_memory_indexed_until, {},
                                             &IndexEntry::index);
  const auto to =
      std::ranges::upper_bound(all, std::min(applied, contents_.durable), {}, &IndexEntry::index);
  if (from >= to) return nullptr;
  const std::uint64_t end = std::uint64_t{std::prev(to)->position} + std::prev(to)->bytes;
  const std::uint64_t seen = seen_segment_ == active.id() ? seen_end_ : 0;
  seen_segment_ = active.id();
  seen_end_ = end;
  // A segment that fills this fast will be sealed soon, and would be read twice.
  const bool fills_fast = end > seen + files_.options.segment_bytes_max / 16;
  // While appends pause, index smaller ranges too, unless there are already many indexes.
  const bool pauses = end == seen && active.extras().in_memory_indexes.size() < kInMemoryIndexesFew;
  const std::size_t least = files_.options.in_memory_index_bytes / (pauses ? 16 : 1);
  if (fills_fast || end - from->position < least) return nullptr;
  return std::make_unique<InMemoryIndexJob>(
      files_, active, batches_by_shard(contents_.active_index, from->position, end),
      std::prev(to)->index);
}

Result<void> IdleJobs::complete_idle(IdleJob& job, const Result<void>& outcome) {
  auto& done = dynamic_cast<SegmentJob&>(job);
  const auto found = std::ranges::find(contents_.segments, done.segment()->id(), &Segment::id);
  if (found == contents_.segments.end()) {
    // The job may have recreated a file that was removed.
    files_.discard({std::make_shared<Segment>(done.segment()->owner(), done.segment()->record(),
                                              files_.directory)});
  } else if (outcome) {
    done.complete(**found);
    // The shortage may be over. A segment must not stay behind all new ones because of it.
    for (const SegmentPtr& segment : contents_.segments) segment->extras().postponements = 0;
  } else if (is_shortage(outcome.error())) {
    ++(*found)->extras().postponements;
  } else {
    (*found)->extras().job_failed = true;
    return outcome;
  }
  return {};
}

void IdleJobs::add_to(Log::Usage& usage) const {
  for (const SegmentPtr& segment : contents_.segments) {
    usage.disk_bytes += segment->disk_bytes();
    usage.search_index_bytes += segment->extras().search_index_bytes;
    if (wants_search_index(*segment) || wants_compression(*segment)) ++usage.waiting_segments;
  }
}

}  // namespace lignum::storage
