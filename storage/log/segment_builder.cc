#include "storage/log/segment_builder.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "raft/base/yield_point.h"
#include "raft/entry.h"
#include "storage/columns/column_file.h"
#include "storage/columns/column_reader.h"
#include "storage/columns/column_writer.h"
#include "storage/columns/file_head.h"
#include "storage/columns/part_codec.h"
#include "storage/columns/read_only_file.h"
#include "storage/format/compression.h"
#include "storage/format/frame_codec.h"
#include "storage/format/log_position.h"
#include "storage/format/segment_index.h"
#include "storage/io/background_io.h"
#include "storage/io/file.h"
#include "storage/log/manifest.h"
#include "storage/log/segment.h"
#include "storage/log/segment_preallocator.h"
#include "storage/log/space_ledger.h"

namespace lignum::storage {

namespace {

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

enum class Attempt : std::uint8_t { kFirst, kSecond };

// Verifies every frame, so a corrupt segment is not compressed.
Result<std::uint64_t> write_columns(const SegmentedLogOptions& options, const PlainSegment& source,
                                    const CancellationCheck& check_cancelled, Attempt attempt,
                                    File& out) {
  columns::ColumnWriterOptions writer = columns::options_within(options.search_index_memory_bytes);
  // A small segment with many shards would have blocks of a few dozen records, and a search would
  // mostly open blocks. But a read rebuilds the shards of a block together, which is only cheap in
  // the order of the log if the whole segment fits into its window (columns::ColumnFile).
  constexpr std::size_t kSmallSegmentBytes = std::size_t{8} << 20;
  if (source.record.frames_end <=
      std::min(kSmallSegmentBytes, options.search_index_memory_bytes / 3))
    writer.shared_block_bytes = std::size_t{128} << 10;
  writer.caller_verifies = attempt == Attempt::kFirst;
  writer.key = source.key;
  writer.version = columns::file_version_at(options.feature_level());
  writer.extractor = options.search_keys;
  writer.check_cancelled = check_cancelled;
  return columns::write_column_file(source.file,
                                    {.group = options.incarnation,
                                     .segment = source.record.id,
                                     .frames_end = source.record.frames_end,
                                     .footer_position = source.record.footer_at},
                                    writer, out);
}

// Bypasses the page cache, so that the reader sees what is on the disk. Each of the file's many
// small parts then costs a disk read, so a file of up to `memory_bytes` is read at once.
Result<std::shared_ptr<const columns::ColumnReader>> read_from_disk(Directory& directory,
                                                                    const std::string& name,
                                                                    std::size_t memory_bytes) {
  TRY_ASSIGN(stored, directory.open(name, OpenMode::kWriteDirect));
  TRY_ASSIGN(size, stored->size());
  if (size > memory_bytes) return columns::ColumnReader::open(std::move(stored));
  TRY_ASSIGN(bytes, columns::read_range(*stored, {.position = 0, .bytes = size}));
  return columns::ColumnReader::open(std::make_unique<columns::MemoryFile>(std::move(bytes)));
}

std::size_t frame_bytes_of(const RetainedItem& item) {
  return item.skip_to ? frame_bytes(kSkipBytes, 0)
                      : frame_bytes(kEntryHeaderBytes, item.entry.payload.size());
}

std::unexpected<Error> invalid_entry(Index index, const char* what) {
  return fail(Errc::kCorrupt, fmt::format("entry {} {}", index.value(), what));
}

}  // namespace

Result<void> advance_segment(SegmentRecord& record, GroupIncarnation group,
                             const RetainedItem& item) {
  const LogPosition& at = record.after;
  if (const auto& to = item.skip_to) {
    if (to->id.index <= at.id.index || to->id.term < at.id.term ||
        to->append_time < at.append_time) {
      return invalid_entry(to->id.index, "ends a hole that goes backwards");
    }
    record.holes = true;
    record.after = *to;
    return {};
  }
  const EntryHeader& header = item.entry.header;
  if (header.group != group || header.index != at.id.index.next() || header.term < at.id.term ||
      header.append_time <= at.append_time || header.previous_chain != at.chain) {
    return invalid_entry(header.index, "does not continue the hash chain");
  }
  // Like a hole, a rewritten entry must never be replayed or replicated (invariant E2).
  if (header.original) record.holes = true;
  record.after = position_after(header);
  return {};
}

Result<std::optional<std::uint64_t>> compress_segment(Directory& directory,
                                                      const SegmentedLogOptions& options,
                                                      const PlainSegment& source,
                                                      const CancellationCheck& check_cancelled) {
  TRY(check_cancelled());
  TRY_ASSIGN(size, source.file.size());
  const std::uint64_t bytes_max = size - size / 5;
  TRY_ASSIGN(estimate, estimate_compressed_bytes(source.file, size));
  if (estimate > bytes_max) return std::nullopt;
  const std::string name = unfinished_file_name(source.record.id);
  bool written_wrongly = false;
  const auto write = [&](Attempt attempt) -> Result<std::optional<std::uint64_t>> {
    Reservation space = options.reservation(SpaceUse::kRewrite);
    TRY(space.ensure(directory, estimate));
    TRY_ASSIGN(out, directory.open(name, OpenMode::kCreate));
    TRY_ASSIGN(bytes, write_columns(options, source, check_cancelled, attempt, *out));
    space.settle(bytes);
    if (bytes > bytes_max) return std::nullopt;
    TRY(out->sync());
    TRY_ASSIGN(reader, read_from_disk(directory, name, options.search_index_memory_bytes / 4));
    const columns::ColumnFile file(reader, options.search_index_memory_bytes / 3);
    if (auto same = columns::verify_column_file(file, source.file, check_cancelled); !same) {
      // If the checksums are right, the disk has stored what the writer gave it.
      written_wrongly = same.error().code() == Errc::kCorrupt &&
                        reader->check() == std::vector<columns::FileRange>();
      return std::unexpected(std::move(same.error()));
    }
    TRY(check_cancelled());
    return bytes;
  };
  // Rebuilding the records is a third of the writer's work, and the comparison above repeats it. So
  // the writer does it only in a second attempt, to find the batches that it has to store plain.
  auto outcome = write(Attempt::kFirst);
  if (written_wrongly) {
    TRY(directory.remove(name));
    outcome = write(Attempt::kSecond);
  }
  if (!outcome || !*outcome) (void)directory.remove(name);
  return outcome;
}

SegmentBuilder::SegmentBuilder(Directory& directory, const SegmentedLogOptions& options,
                               SegmentId id, const LogPosition& before, SpaceUse use)
    : directory_(directory),
      options_(options),
      space_(options.reservation(use)),
      record_{.id = id, .before = before, .after = before, .frames_end = kFramesStart} {}

Result<void> SegmentBuilder::add(std::span<const RetainedItem> items) {
  const BackgroundIo background;
  CHECK(!broken_ && !record_.sealed);
  std::size_t bytes = 0;
  for (const RetainedItem& item : items) bytes += frame_bytes_of(item);
  TRY(reserve(bytes));
  broken_ = true;
  if (!scratch_) TRY(create_scratch_file());
  std::vector<std::byte> frames;
  frames.reserve(bytes);
  for (const RetainedItem& item : items) TRY(encode(item, frames));
  TRY(scratch_->write_at(record_.frames_end, frames));
  record_.frames_end += bytes;
  space_.on_written(bytes);
  broken_ = false;
  return {};
}

Result<void> SegmentBuilder::create_scratch_file() {
  TRY_ASSIGN(file, directory_.open(scratch_file_name(record_.id), OpenMode::kCreate));
  scratch_ = std::move(file);
  const AlignedBuffer header = encode_segment_header({.group = options_.group,
                                                      .incarnation = options_.incarnation,
                                                      .segment = record_.id,
                                                      .node = options_.node});
  return scratch_->write_at(0, header.bytes());
}

Result<void> SegmentBuilder::encode(const RetainedItem& item, std::vector<std::byte>& frames) {
  const LogPosition before = record_.after;
  TRY(advance_segment(record_, options_.incarnation, item));
  const Envelope envelope{.kind = item.skip_to ? FrameKind::kSkip : FrameKind::kEntry,
                          .node = options_.node,
                          .segment = record_.id,
                          .position = record_.frames_end + frames.size(),
                          .truncation = 0,
                          .flushed = 0};
  const std::size_t bytes = frame_bytes_of(item);
  yield_point(bytes);
  frames.resize(frames.size() + bytes);
  const std::span<std::byte> frame = std::span(frames).last(bytes);
  if (const auto& to = item.skip_to) {
    encode_skip(envelope,
                {.group = options_.incarnation,
                 .first = before.id.index.next(),
                 .last = to->id,
                 .chain_before = before.chain,
                 .chain_after = to->chain,
                 .append_time = to->append_time},
                frame);
    return {};
  }
  const EntryHeader& header = item.entry.header;
  if (!payload_intact(header, item.entry.payload.bytes())) {
    return invalid_entry(header.index, "fails its checksum");
  }
  encode_entry(envelope, item.entry, frame);
  index_.add(header, static_cast<std::uint32_t>(envelope.position),
             static_cast<std::uint32_t>(bytes));
  return {};
}

Result<void> SegmentBuilder::write_footer() {
  const std::vector<std::byte> footer = index_.encode(options_.incarnation, record_.id);
  AlignedBuffer block(footer.size());
  std::ranges::copy(footer, block.span().begin());
  record_.sealed = true;
  record_.footer_at = round_up_to_block(record_.frames_end);
  record_.footer_bytes = footer.size();
  record_.file_bytes = record_.footer_at + block.size();
  broken_ = true;
  TRY(scratch_->write_at(record_.footer_at, block.bytes()));
  broken_ = false;
  space_.settle(record_.file_bytes);
  segment_ = std::make_shared<Segment>(options_.owner(), record_, directory_);
  segment_->seal(record_, std::make_shared<const SegmentIndex>(std::exchange(index_, {})));
  segment_->release();
  return {};
}

Result<void> SegmentBuilder::finish(bool compress, const CancellationCheck& check_cancelled) {
  const BackgroundIo background;
  CHECK(!broken_ && !finished_ && !empty());
  if (!segment_) TRY(write_footer());
  std::optional<std::uint64_t> compressed;
  if (compress) {
    const auto tried =
        compress_segment(directory_, options_,
                         {.record = record_, .key = search_index_key(*segment_), .file = *scratch_},
                         check_cancelled);
    // Records that the column format cannot represent must not stop an erasure or a new replica.
    // Their segment stays plain, and the log's own attempt to compress it reports the error.
    if (!tried && tried.error().code() != Errc::kInternal &&
        tried.error().code() != Errc::kTooLarge) {
      return std::unexpected(tried.error());
    }
    compressed = tried.value_or(std::nullopt);
    segment_->extras().incompressible = tried && !compressed;
  }
  // A sync that has failed must not be repeated, because the next one could succeed without
  // writing.
  broken_ = true;
  TRY(compressed ? directory_.remove(scratch_file_name(record_.id)) : scratch_->sync());
  broken_ = false;
  scratch_.reset();
  if (compressed) segment_->set_compressed(*compressed, options_.column_cache);
  space_.settle(segment_->disk_bytes());
  finished_ = true;
  return {};
}

Result<SegmentPtr> SegmentBuilder::publish() {
  CHECK(finished_);
  const SegmentId id = record_.id;
  const std::string name = segment_file_name(id);
  // A rename would silently replace a segment of the log.
  TRY_ASSIGN(exists, directory_.exists(name));
  CHECK(!exists);
  const bool compressed = segment_->extras().compressed_bytes.has_value();
  broken_ = true;
  TRY(directory_.rename(compressed ? unfinished_file_name(id) : scratch_file_name(id), name));
  broken_ = false;
  return segment_;
}

void SegmentBuilder::abandon() {
  broken_ = true;
  // If this builder has created no file, the next instance of the log may have taken the id.
  if (!scratch_ && !finished_) return;
  scratch_.reset();
  (void)directory_.remove(scratch_file_name(record_.id));
  (void)directory_.remove(unfinished_file_name(record_.id));
  space_.settle(0);
}

}  // namespace lignum::storage
