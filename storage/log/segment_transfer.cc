#include "storage/log/segment_transfer.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <variant>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/columns/column_copy.h"
#include "storage/columns/column_reader.h"
#include "storage/columns/file_head.h"
#include "storage/columns/frame_page.h"
#include "storage/columns/part_codec.h"
#include "storage/format/checksums.h"
#include "storage/format/frame_codec.h"
#include "storage/format/log_position.h"
#include "storage/format/segment_index.h"
#include "storage/io/background_io.h"
#include "storage/io/file.h"
#include "storage/log/manifest.h"
#include "storage/log/segment.h"
#include "storage/log/segment_builder.h"
#include "storage/log/segment_preallocator.h"
#include "storage/log/space_ledger.h"

namespace lignum::storage {

namespace {

Result<std::shared_ptr<const columns::ColumnReader>> open_intact_columns(
    std::unique_ptr<File> file) {
  TRY_ASSIGN(reader, columns::ColumnReader::open(std::move(file)));
  TRY_ASSIGN(corrupt_ranges, reader->check());
  if (corrupt_ranges.empty()) return reader;
  return columns::corrupt(fmt::format("checksum of bytes {} to {}", corrupt_ranges.front().position,
                                      corrupt_ranges.front().end()));
}

// Extends `record` and `index` by a frame, which must continue them.
Result<void> follow_frame(const Frame& frame, GroupIncarnation group, SegmentRecord& record,
                          SegmentIndex& index) {
  const LogPosition at = record.after;
  bool follows = group_of(frame) == group && frame.envelope.position == record.frames_end;
  if (const auto* const header = std::get_if<EntryHeader>(&frame.body)) {
    TRY(advance_segment(record, group, {.skip_to = std::nullopt, .entry = {.header = *header}}));
    index.add(*header, static_cast<std::uint32_t>(record.frames_end),
              static_cast<std::uint32_t>(frame.bytes));
  } else if (const auto* const skip = std::get_if<Skip>(&frame.body)) {
    const LogPosition to{
        .id = skip->last, .chain = skip->chain_after, .append_time = skip->append_time};
    TRY(advance_segment(record, group, {.skip_to = to, .entry = {}}));
    follows = follows && skip->first == at.id.index.next() && skip->chain_before == at.chain;
  } else {
    const auto& marker = std::get<SyncMarker>(frame.body);
    follows = follows && marker.last == at.id.index && marker.chain == at.chain;
  }
  if (!follows) return columns::corrupt(fmt::format("frame after entry {}", at.id.index.value()));
  record.frames_end += frame.bytes;
  return {};
}

}  // namespace

Result<ColumnFilePart> read_column_file_part(const Segment& segment,
                                             const ColumnFileRequest& request,
                                             std::size_t bytes_max) {
  const BackgroundIo background;
  TRY_ASSIGN(file, segment.open());
  const auto reader = columns_of(*file);
  if (!reader) return columns::corrupt("head");
  // The header contains the key and the checksums of the whole file.
  ColumnFilePart part{.last = segment.record().after.id.index,
                      .fingerprint = group_chain(columns::encode_file_header(reader->header())).low,
                      .file_bytes = reader->stored_bytes()};
  if (request.fingerprint == part.fingerprint && request.from_byte < part.file_bytes) {
    part.from_byte = request.from_byte;
  }
  const std::uint64_t length =
      std::min<std::uint64_t>(std::max(bytes_max, kBlockBytes), part.file_bytes - part.from_byte);
  TRY_ASSIGN(bytes,
             columns::read_range(reader->file(), {.position = part.from_byte, .bytes = length}));
  part.bytes = std::move(bytes);
  return part;
}

SegmentImport::SegmentImport(Directory& directory, const SegmentedLogOptions& options, SegmentId id,
                             const ColumnFilePart& first, SpaceUse use)
    : directory_(directory),
      options_(options),
      id_(id),
      last_(first.last),
      fingerprint_(first.fingerprint),
      file_bytes_(first.file_bytes),
      space_(options.reservation(use)) {}

Result<void> SegmentImport::add(Bytes bytes) {
  const BackgroundIo background;
  if (!scratch_) {
    TRY(space_.ensure(directory_, file_bytes_));
    TRY_ASSIGN(file, directory_.open(scratch_file_name(id_), OpenMode::kCreate));
    scratch_ = std::move(file);
  }
  TRY(scratch_->write_at(received_, bytes));
  received_ += bytes.size();
  space_.on_written(bytes.size());
  return {};
}

Result<SegmentPtr> SegmentImport::finish(const LogPosition& before) {
  const BackgroundIo background;
  CHECK(complete());
  // The copy replaces the received file at once, so it may use the work space.
  Reservation copy_space = options_.reservation(SpaceUse::kRewrite);
  TRY(copy_space.ensure(directory_, file_bytes_));
  TRY_ASSIGN(source, open_intact_columns(std::move(scratch_)));
  const columns::Head& head = source->head();
  SegmentRecord record{.id = id_,
                       .before = before,
                       .file_bytes = head.segment_bytes,
                       .sealed = true,
                       .after = before,
                       .frames_end = kFramesStart,
                       .footer_at = head.footer.range.position,
                       .footer_bytes = head.footer.range.bytes};
  auto index = std::make_shared<SegmentIndex>();
  for (std::size_t page = 0; page < head.frame_pages.size(); ++page) {
    TRY_ASSIGN(frames, source->read_frame_page(page));
    for (const columns::StoredFrame& stored : frames) {
      TRY(follow_frame(stored.frame, options_.incarnation, record, *index));
    }
  }
  if (record.after.id.index != last_) return columns::corrupt("last entry");
  auto segment = std::make_shared<Segment>(options_.owner(), record, directory_);
  segment->seal(record, std::move(index));
  segment->release();

  const std::string name = unfinished_file_name(id_);
  TRY_ASSIGN(out, directory_.open(name, OpenMode::kCreate));
  const SegmentHeader owner{.group = options_.group,
                            .incarnation = options_.incarnation,
                            .segment = id_,
                            .node = options_.node};
  TRY_ASSIGN(bytes, columns::copy_column_file(*source, owner, search_index_key(*segment), *out));
  source.reset();
  TRY(directory_.remove(scratch_file_name(id_)));
  copy_space.settle(0);
  TRY(out->sync());
  // This mode bypasses the page cache, so the check sees what is on the disk.
  TRY_ASSIGN(stored, directory_.open(name, OpenMode::kWriteDirect));
  TRY(open_intact_columns(std::move(stored)));
  TRY(directory_.rename(name, segment_file_name(id_)));
  // The log cannot be opened again unless the footer can be computed from the new frame pages.
  TRY(segment->load_index());
  segment->set_compressed(bytes, options_.column_cache);
  return segment;
}

}  // namespace lignum::storage
