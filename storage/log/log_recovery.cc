// The implementation of SegmentedLog::open(): recovers a log after a crash.
//
// Recovery removes files that the manifest does not list, rewrites the manifest unchanged, and
// overwrites a torn tail with zeros. It can be interrupted at any point and run again. Used only at
// start; blocks.

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "storage/columns/column_reader.h"  // IWYU pragma: keep
#include "storage/format/frame_codec.h"
#include "storage/format/segment_index.h"
#include "storage/io/file.h"
#include "storage/log/log_evidence.h"
#include "storage/log/manifest.h"
#include "storage/log/segment.h"
#include "storage/log/segment_frame_scanner.h"
#include "storage/log/segment_preallocator.h"
#include "storage/log/segment_writer.h"
#include "storage/log/segmented_log.h"
#include "storage/log/summary_file.h"

namespace lignum::storage {

namespace {

constexpr std::size_t kCutBytes = std::size_t{1} << 20;
constexpr std::size_t kRewriteBytes = std::size_t{1} << 20;

}  // namespace

class LogRecovery {
 public:
  LogRecovery(Directory& directory, const SegmentedLogOptions& options, const LogEvidence& evidence)
      : directory_(directory), options_(options), evidence_(evidence) {}

  [[nodiscard]] Result<SegmentedLog::Opened> run();

 private:
  Result<void> check_identity(const Manifest& manifest) const;
  Result<void> open_segments(const Manifest& manifest);
  // Returns null unless the summary file describes the sealed segment as it is on the disk.
  [[nodiscard]] SegmentPtr open_summarized(const SegmentRecord& record,
                                           SummaryFile& summaries) const;
  [[nodiscard]] Result<SegmentPtr> open_file(const SegmentRecord& record) const;
  // Checks that the file is the segment that its name indicates, and belongs to this group and
  // node.
  Result<void> check_header(const Segment& segment) const;
  Result<void> open_active(const SegmentRecord& record);
  // Fails if the bytes after the last good frame are corruption rather than a torn tail.
  Result<void> check_tail(const TailScan& scan) const;
  Result<void> cut(const TailScan& scan);
  static Result<void> write_again(File& file, Bytes bytes, const TailScan& scan);
  // Makes the names of files durable before new entries depend on them. After a kill, the
  // manifest's name may exist only in the page cache. If the previous process stopped because a
  // sync of the directory failed, a later sync does not write the name again; only another rename
  // does.
  Result<void> sync_file_names(const Manifest& manifest);
  Result<void> remove_orphan_files(const Manifest& manifest);

  Directory& directory_;
  const SegmentedLogOptions& options_;
  const LogEvidence& evidence_;
  std::unique_ptr<SegmentedLog> log_;
  RecoveryReport report_;
  SegmentRecord active_;
  std::string active_path_;
};

Result<SegmentedLog::Opened> SegmentedLog::open(Directory& directory,
                                                const SegmentedLogOptions& options,
                                                const LogEvidence& evidence) {
  return LogRecovery(directory, options, evidence).run();
}

Result<SegmentedLog::Opened> LogRecovery::run() {
  auto found = ManifestFile::load(directory_);
  if (!found) {
    if (found.error().code() != Errc::kNotFound) return std::unexpected(found.error());
    // The list cannot be rebuilt from the directory. A segment file may be left over from a
    // truncation or an unfinished snapshot, and a missing last segment would go unnoticed.
    return fail(Errc::kCorrupt, fmt::format("{}: the file '{}' is missing, so the list of this "
                                            "group's segments is lost; nothing was changed",
                                            directory_.path(), kManifestName));
  }
  ManifestFile::Loaded loaded = std::move(*found);
  if (loaded.warning) report_.warnings.push_back(*loaded.warning);
  const Manifest manifest = loaded.file->current();
  TRY(check_identity(manifest));
  log_ =
      std::unique_ptr<SegmentedLog>(new SegmentedLog(directory_, options_, std::move(loaded.file)));
  log_->truncation_ = manifest.truncation;
  log_->spares_.skip_to(manifest.next_segment);
  // Orphans are deleted only after every listed segment has been checked. If the manifest does not
  // fit the directory, the unlisted files may be the only copy of some records.
  TRY(open_segments(manifest));
  TRY(sync_file_names(manifest));
  log_->reusing_offsets_ = log_->contents_.shards_reusing_offsets();
  return SegmentedLog::Opened{.log = std::move(log_), .report = std::move(report_)};
}

Result<void> LogRecovery::check_identity(const Manifest& manifest) const {
  if (manifest.group == options_.group && manifest.incarnation == options_.incarnation) return {};
  return fail(Errc::kCorrupt,
              fmt::format("{}/{}: it belongs to group {} of incarnation {:x}, not to group {} of "
                          "{:x}: was a directory copied here?",
                          directory_.path(), kManifestName, manifest.group.value(),
                          manifest.incarnation.value(), options_.group.value(),
                          options_.incarnation.value()));
}

Result<void> LogRecovery::open_segments(const Manifest& manifest) {
  SummaryFile summaries(directory_, options_.owner());
  std::int64_t summarized = 0;
  for (const SegmentRecord& record : manifest.segments) {
    log_->spares_.skip_to(SegmentId(record.id.value() + 1));
    const bool active = &record == &manifest.segments.back();
    if (record.sealed == active) {
      return fail(Errc::kCorrupt, fmt::format("{}/{}: segment {:016x} is in the wrong state",
                                              directory_.path(), kManifestName, record.id.value()));
    }
    SegmentPtr segment = active ? nullptr : open_summarized(record, summaries);
    if (segment != nullptr) {
      ++summarized;
    } else {
      TRY_ASSIGN(opened, open_file(record));
      segment = std::move(opened);
    }
    if (!active && !segment->extras().compressed_bytes) {
      // The first search detects whether the search index is intact.
      const auto search_index = segment->open_search_index();
      if (search_index) segment->set_search_index((*search_index)->size().value_or(0));
    }
    log_->contents_.segments.append(segment);
    if (active) TRY(open_active(record));
    if (options_.opened_segments) ++*options_.opened_segments;
  }
  *log_->summarized_changes_ = summarized - static_cast<std::int64_t>(summaries.size());
  return {};
}

// This checks only that the file is there (invariant B3). If its footer is corrupt, or if it was
// copied here from elsewhere, that is found in the same ways as a corrupt entry.
SegmentPtr LogRecovery::open_summarized(const SegmentRecord& record, SummaryFile& summaries) const {
  std::optional<SavedSegment> saved = summaries.take(record);
  if (!saved) return nullptr;
  const auto file = directory_.open(segment_file_name(record.id), OpenMode::kRead);
  if (!file || (*file)->size() != saved->compressed_bytes.value_or(record.file_bytes))
    return nullptr;
  auto segment = std::make_shared<Segment>(options_.owner(), record, directory_);
  segment->restore(std::move(saved->summary));
  if (saved->compressed_bytes)
    segment->set_compressed(*saved->compressed_bytes, options_.column_cache);
  if (options_.audit_totals) {
    const auto read = open_file(record);
    CHECK(!read || ((*read)->entry_bytes() == segment->entry_bytes() &&
                    std::ranges::equal((*read)->shards().encoded().bytes(),
                                       segment->shards().encoded().bytes())));
  }
  return segment;
}

Result<SegmentPtr> LogRecovery::open_file(const SegmentRecord& record) const {
  const std::string name = segment_file_name(record.id);
  auto file = open_segment(directory_, name, options_.column_cache);
  // A segment is durable before the manifest lists it, so no crash explains a missing or short
  // file (invariant B3). Other errors may be transient, and must not be reported as corruption.
  if (!file && file.error().code() != Errc::kNotFound) return std::unexpected(file.error());
  if (!file) {
    return fail(Errc::kCorrupt, fmt::format("{}/{}: a segment of the log is missing: {}",
                                            directory_.path(), name, file.error().message()));
  }
  TRY_ASSIGN(size, (*file)->size());
  if (size < record.file_bytes) {
    return fail(Errc::kCorrupt,
                fmt::format("{}/{}: byte {}: unexpected end of file; expected {} bytes",
                            directory_.path(), name, size, record.file_bytes));
  }
  const auto columns = columns_of(**file);
  auto segment = std::make_shared<Segment>(options_.owner(), record, directory_, std::move(*file));
  if (columns) segment->set_compressed(columns->stored_bytes(), options_.column_cache);
  if (!record.sealed) return segment;
  TRY(check_header(*segment));
  // Only the index is read, so that a restart need not scan the whole log. The entries are verified
  // whenever they are read.
  TRY_ASSIGN(index, segment->load_index());
  segment->seal(record, index);
  segment->release();
  return segment;
}

Result<void> LogRecovery::check_header(const Segment& segment) const {
  std::vector<std::byte> block(kBlockBytes);
  TRY(segment.read_exactly(0, block));
  const SegmentHeader expected_header{.group = options_.group,
                                      .incarnation = options_.incarnation,
                                      .segment = segment.id(),
                                      .node = options_.node};
  // An invalid header is tolerated, because a roll writes it only after the manifest lists the
  // segment. The first frame also names the node, and is checked below.
  const auto header = decode_segment_header(block);
  if (header && *header != expected_header) {
    return fail(
        Errc::kCorrupt,
        fmt::format("{}: byte 0: this is segment {:016x} of group {} of incarnation {:x} of "
                    "node incarnation {:x}: was a file copied here? Nothing was changed",
                    segment.path(), header->segment.value(), header->group.value(),
                    header->incarnation.value(), header->node.value()));
  }
  if (segment.record().file_bytes <= kFramesStart) return {};
  std::vector<std::byte> first(frame_bytes(kEntryHeaderBytes, 0));
  TRY(segment.read_exactly(kFramesStart, first));
  const auto frame = decode_frame(first, segment.id(), kFramesStart);
  if (!frame || frame->envelope.node == options_.node) return {};
  return fail(Errc::kCorrupt,
              fmt::format("{}: byte {}: this was written by node incarnation {:x}, "
                          "not by {:x}: was a file copied here? Nothing was changed",
                          segment.path(), kFramesStart, frame->envelope.node.value(),
                          options_.node.value()));
}

Result<void> LogRecovery::open_active(const SegmentRecord& record) {
  const SegmentPtr& segment = log_->contents_.active();
  active_ = record;
  active_path_ = segment->path();
  TRY(check_header(*segment));
  const std::string name = segment_file_name(record.id);
  TRY_ASSIGN(file, directory_.open(name, OpenMode::kWriteSynced));
  TRY_ASSIGN(size, file->size());
  std::vector<std::byte> bytes(size);
  TRY(segment->read_exactly(0, bytes));
  // The file is longer than the manifest says if an entry did not fit into the preallocated size.
  log_->capacity_ = std::max<std::size_t>(record.file_bytes, size);
  TailScan scan = scan_tail(bytes, record, options_.incarnation);
  // The check must precede every write. Cutting a corrupt tail would destroy both the acknowledged
  // entries in it and the proof that they existed.
  TRY(check_tail(scan));
  if (scan.torn()) TRY(cut(scan));
  const std::uint64_t end = scan.end;
  log_->contents_.position = scan.position;
  log_->contents_.durable = scan.position.id.index;
  log_->sync_marker_end_ = scan.sync_marker_end;
  log_->contents_.active_index = std::move(scan.index);
  for (const auto& [shard, batches] : log_->contents_.active_index.shards()) {
    log_->last_batch_time_ = std::max(log_->last_batch_time_, batches.back().append_time);
  }
  if (!decode_segment_header(Bytes(bytes).first(kBlockBytes))) {
    const AlignedBuffer header = encode_segment_header({.group = options_.group,
                                                        .incarnation = options_.incarnation,
                                                        .segment = record.id,
                                                        .node = options_.node});
    TRY(file->write_at(0, header.bytes()));
    TRY(file->sync());
    if (end > kFramesStart) {
      report_.warnings.push_back(fmt::format(
          "{}: byte 0: the header block was corrupt and has been rewritten; the entries are intact",
          active_path_));
    }
  }
  TRY(write_again(*file, bytes, scan));
  // Direct writes cover whole blocks, so the next flush writes the last partial block again. The
  // writer needs its content, or it would overwrite acknowledged frames.
  const std::uint64_t block = end / kBlockBytes * kBlockBytes;
  log_->writer_ = std::make_unique<SegmentWriter>(std::move(file), end,
                                                  Bytes(bytes).subspan(block, end - block));
  // New frames will state that the file is flushed up to here, which write_again() has made true.
  log_->flushed_end_ = end;
  return {};
}

// Rewrites everything that no frame proves to be flushed. If the previous process stopped because a
// sync failed, these bytes may exist only in the page cache, in pages that the kernel has marked
// clean. Another sync would succeed without writing them.
Result<void> LogRecovery::write_again(File& file, Bytes bytes, const TailScan& scan) {
  std::uint64_t at = std::min(scan.flushed, scan.end) / kBlockBytes * kBlockBytes;
  const std::uint64_t left = scan.end - std::min(at, scan.end);
  AlignedBuffer buffer = AlignedBuffer::for_overwrite(std::min<std::uint64_t>(kRewriteBytes, left));
  while (at < scan.end) {
    const std::size_t content_bytes = std::min<std::uint64_t>(kRewriteBytes, scan.end - at);
    const std::size_t padded_bytes = round_up_to_block(content_bytes);
    std::ranges::copy(bytes.subspan(at, content_bytes), buffer.span().begin());
    // `bytes` was read before cut(), so copying the whole block would bring the torn tail back.
    std::ranges::fill(buffer.span().subspan(content_bytes, padded_bytes - content_bytes),
                      std::byte{0});
    TRY(file.write_at(at, buffer.bytes().first(padded_bytes)));
    at += padded_bytes;
  }
  return file.sync();
}

Result<void> LogRecovery::check_tail(const TailScan& scan) const {
  const Index next = scan.position.id.index.next();
  if (!scan.corruption.empty()) {
    return fail(Errc::kCorrupt,
                fmt::format("{}: byte {}: entry {} fails its checksum, but {}: this is corruption, "
                            "not a torn write; nothing was changed",
                            active_path_, scan.end, next.value(), scan.corruption));
  }
  // Corruption of the very last frames leaves no later frame as proof. But only durable entries are
  // applied (invariant C3), so a saved state also shows how far the log was flushed.
  if (evidence_.index < next) return {};
  return fail(Errc::kCorrupt,
              fmt::format("{}: byte {}: entry {} {}, but {} proves that entry {} was flushed: this "
                          "is corruption, not a torn write; nothing was changed",
                          active_path_, scan.end, next.value(),
                          scan.torn() ? "fails its checksum" : "is missing", evidence_.source,
                          evidence_.index.value()));
}

Result<void> LogRecovery::cut(const TailScan& scan) {
  report_.torn = TornTail{.file = active_path_,
                          .position = scan.end,
                          .bytes = scan.content_end - scan.end,
                          .index = scan.position.id.index.next()};
  // Overwrite the tail with zeros, so that no old frame can be mistaken for one of the entries that
  // will follow.
  TRY_ASSIGN(file, directory_.open(segment_file_name(active_.id), OpenMode::kReadWrite));
  const std::vector<std::byte> zeros(kCutBytes);
  for (std::uint64_t at = scan.end; at < scan.content_end; at += kCutBytes) {
    const std::size_t count = std::min<std::uint64_t>(kCutBytes, scan.content_end - at);
    TRY(file->write_at(at, Bytes(zeros).first(count)));
  }
  return file->sync();
}

Result<void> LogRecovery::sync_file_names(const Manifest& manifest) {
  const auto rewrite_manifest = [this] { return log_->files_.manifest->edit([](Manifest&) {}); };
  const auto is_full = [](const Result<void>& named) {
    return !named && named.error().code() == Errc::kNoSpace;
  };
  // Replace the manifest first: the version on disk may still refer to files that this one does not
  // list. Remove them first only if the disk is full.
  auto manifest_written = rewrite_manifest();
  if (!manifest_written && !is_full(manifest_written)) return manifest_written;
  // A killed process may have renamed this manifest without syncing the directory. A power failure
  // could then keep the removals but bring back the previous list. The sync needs no space.
  if (is_full(manifest_written)) TRY(directory_.sync());
  TRY(remove_orphan_files(manifest));
  if (is_full(manifest_written)) manifest_written = rewrite_manifest();
  if (!is_full(manifest_written)) return manifest_written;
  // A full disk must not prevent the start, because only a running node can trim. Remove the
  // incomplete manifest, which takes space.
  (void)directory_.remove(kManifestSpareName);
  return directory_.sync();
}

Result<void> LogRecovery::remove_orphan_files(const Manifest& manifest) {
  TRY_ASSIGN(names, directory_.list());
  const std::set<SegmentId> listed = listed_segments(manifest);
  for (const std::string& name : names) {
    if (!is_orphan_file(name, listed)) continue;
    // Numbers of removed files are not used again.
    log_->spares_.skip_to(SegmentId(segment_of_file(name).value() + 1));
    // The previous instance of the log may be removing its last files concurrently.
    const auto removed = directory_.remove(name);
    if (!removed && removed.error().code() != Errc::kNotFound) return removed;
  }
  return {};
}

}  // namespace lignum::storage
