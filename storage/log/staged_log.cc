#include "storage/log/staged_log.h"

#include <algorithm>
#include <memory>
#include <span>
#include <utility>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "storage/log/log_position.h"
#include "storage/log/manifest.h"
#include "storage/log/segment.h"
#include "storage/log/segment_builder.h"

namespace lignum::storage {

bool StagedLog::full() const {
  return has_items() && (closed_ || builder_->record().frames_end >= deps_.segment_bytes);
}

bool StagedLog::compresses() const {
  return deps_.options.compress && log_position_.id.index <= deps_.committed;
}

Result<void> StagedLog::add(std::span<const RetainedItem> items) {
  if (items.empty()) return {};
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
  if (has_items()) TRY(end_segment());
  return deps_.directory.sync();
}

std::vector<SegmentRecord> StagedLog::records() const {
  std::vector<SegmentRecord> records(segments_.size());
  std::ranges::transform(segments_, records.begin(), &Segment::record);
  return records;
}

void StagedLog::discard() {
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
