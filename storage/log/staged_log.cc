#include "storage/log/staged_log.h"

#include <algorithm>
#include <cstdint>
#include <memory>
#include <span>
#include <utility>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "storage/format/log_position.h"
#include "storage/log/manifest.h"
#include "storage/log/segment.h"
#include "storage/log/segment_builder.h"
#include "storage/log/segment_transfer.h"

namespace lignum::storage {

bool StagedLog::full() const {
  return has_items() && (closed_ || builder_->record().frames_end >= deps_.segment_bytes);
}

bool StagedLog::compresses() const {
  return deps_.options.compress && log_position_.id.index <= deps_.committed;
}

Result<void> StagedLog::add(std::span<const RetainedItem> items) {
  if (items.empty()) return {};
  discard_import();
  if (full()) TRY(end_segment());
  if (!builder_) {
    CHECK(number_.has_value());
    builder_ = std::make_unique<SegmentBuilder>(deps_.directory, deps_.options, *number_,
                                                log_position_, deps_.use);
    number_.reset();
  }
  closed_ = false;
  TRY(builder_->add(items));
  log_position_ = builder_->record().after;
  return {};
}

ColumnFileRequest StagedLog::column_file_request() const {
  return {.work_space = deps_.options.compress ? 2 * std::uint64_t{deps_.segment_bytes} : 0,
          .declined_through = declined_through_,
          .fingerprint = import_ ? import_->fingerprint() : 0,
          .from_byte = import_ ? import_->received() : 0};
}

bool StagedLog::expects(const ColumnFilePart& part) const {
  const ColumnFileRequest request = column_file_request();
  return part.last > request.declined_through && part.file_bytes <= request.work_space &&
         part.from_byte == (part.fingerprint == request.fingerprint ? request.from_byte : 0);
}

Result<void> StagedLog::add(const ColumnFilePart& part) {
  CHECK(expects(part));
  if (has_items()) TRY(end_segment());
  // A builder without items has found no space for them, and has no file.
  if (builder_) number_ = std::exchange(builder_, nullptr)->record().id;
  Result<void> outcome = import_part(part);
  if (outcome) return {};
  discard_import();
  const Errc code = outcome.error().code();
  if (code == Errc::kCorrupt || code == Errc::kUnsupported) declined_through_ = part.last;
  return outcome;
}

Result<void> StagedLog::import_part(const ColumnFilePart& part) {
  if (part.from_byte == 0) {
    discard_import();
    CHECK(number_.has_value());
    import_ =
        std::make_unique<SegmentImport>(deps_.directory, deps_.options, *number_, part, deps_.use);
    number_.reset();
  }
  TRY(import_->add(part.bytes.bytes()));
  if (!import_->complete()) return {};
  TRY_ASSIGN(segment, import_->finish(log_position_));
  log_position_ = segment->record().after;
  space_.on_written(segment->disk_bytes());
  segments_.push_back(std::move(segment));
  import_.reset();
  return {};
}

void StagedLog::discard_import() {
  if (import_) deps_.remover->remove(import_->id());
  import_.reset();
}

Result<void> StagedLog::finish_segment() {
  Result<void> outcome = builder_->finish(compresses(), [this]() -> Result<void> {
    if (cancelled_) return fail(Errc::kShuttingDown, "the log is being closed");
    return {};
  });
  if (cancelled_) builder_->abandon();
  return outcome;
}

Result<void> StagedLog::end_segment() {
  closed_ = true;
  if (!builder_->finished()) TRY(finish_segment());
  TRY_ASSIGN(segment, builder_->publish());
  space_.on_written(segment->disk_bytes());
  segments_.push_back(std::move(segment));
  builder_.reset();
  return {};
}

Result<void> StagedLog::finish() {
  discard_import();
  if (has_items()) TRY(end_segment());
  return deps_.directory.sync();
}

std::vector<SegmentRecord> StagedLog::records() const {
  std::vector<SegmentRecord> records(segments_.size());
  std::ranges::transform(segments_, records.begin(), &Segment::record);
  return records;
}

void StagedLog::discard() {
  discard_import();
  if (builder_) deps_.remover->remove(builder_->record().id);
  builder_.reset();
  discard_finished();
}

void StagedLog::discard_finished() {
  for (const SegmentPtr& segment : std::exchange(segments_, {}))
    deps_.remover->remove(segment->id());
  space_.settle(0);
}

}  // namespace lignum::storage
