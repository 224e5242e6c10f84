#include "storage/log/staged_log.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/io/file.h"
#include "storage/log/frame_codec.h"
#include "storage/log/log.h"
#include "storage/log/log_position.h"
#include "storage/log/manifest.h"
#include "storage/log/segment_index.h"

namespace lignum::storage {

namespace {

// Disk space that a staged segment must leave free for live data.
constexpr std::uint64_t kFreeBytesMin = std::uint64_t{16} << 20;

}  // namespace

Envelope StagedLog::envelope(FrameKind kind, std::uint64_t position) const {
  return {.kind = kind,
          .node = deps_.node,
          .segment = record_.id,
          .position = position,
          .truncation = 0,
          .flushed = 0};
}

Result<void> StagedLog::add(std::span<const RetainedItem> items) {
  if (file_ && full()) TRY(seal_segment());
  if (!file_) TRY(open_segment());
  std::vector<std::byte> frames;
  for (const RetainedItem& item : items) TRY(put(item, frames));
  TRY(file_->write_at(file_offset_, frames));
  file_offset_ += frames.size();
  return {};
}

Result<void> StagedLog::put(const RetainedItem& item, std::vector<std::byte>& frames) {
  const std::uint64_t position = file_offset_ + frames.size();
  const auto grow = [&frames](std::size_t bytes) {
    frames.resize(frames.size() + bytes);
    return std::span(frames).last(bytes);
  };
  const auto refuse = [](Index index, const char* what) {
    return fail(Errc::kCorrupt, fmt::format("entry {} of a snapshot {}", index.value(), what));
  };
  if (item.skip_to) {
    const LogPosition& to = *item.skip_to;
    if (to.id.index <= log_position_.id.index || to.id.term < log_position_.id.term ||
        to.append_time < log_position_.append_time) {
      return refuse(to.id.index, "ends a hole that goes backwards");
    }
    encode_skip(envelope(FrameKind::kSkip, position),
                {.group = deps_.incarnation,
                 .first = log_position_.id.index.next(),
                 .last = to.id,
                 .chain_before = log_position_.chain,
                 .chain_after = to.chain,
                 .append_time = to.append_time},
                grow(frame_bytes(kSkipBytes, 0)));
    record_.holes = true;
    log_position_ = to;
    return {};
  }
  const EntryHeader& header = item.entry.header;
  if (header.group != deps_.incarnation || header.index != log_position_.id.index.next() ||
      header.term < log_position_.id.term || header.append_time <= log_position_.append_time ||
      header.previous_chain != log_position_.chain) {
    return refuse(header.index, "does not continue the hash chain");
  }
  if (header.payload_bytes != item.entry.payload.size() ||
      !payload_intact(header, item.entry.payload.bytes())) {
    return refuse(header.index, "fails its checksum");
  }
  const std::size_t bytes = frame_bytes(kEntryHeaderBytes, item.entry.payload.size());
  encode_entry(envelope(FrameKind::kEntry, position), item.entry, grow(bytes));
  index_.add(header, static_cast<std::uint32_t>(position), static_cast<std::uint32_t>(bytes));
  // Like a hole, a rewritten entry must never be replayed or replicated (invariant E2).
  if (header.original) record_.holes = true;
  log_position_ = position_after(header);
  return {};
}

Result<void> StagedLog::open_segment() {
  CHECK(number_.has_value());
  TRY_ASSIGN(free, deps_.directory.free_bytes());
  if (free < deps_.segment_bytes + kFreeBytesMin) {
    return fail(Errc::kNoSpace,
                fmt::format("{}: not enough disk space to stage a snapshot: {} bytes are free, the "
                            "segment needs {} and {} must stay free",
                            deps_.directory.path(), free, deps_.segment_bytes, kFreeBytesMin));
  }
  record_ = {.id = *number_, .before = log_position_};
  number_.reset();
  index_ = {};
  closed_ = false;
  file_offset_ = kFramesStart;
  TRY_ASSIGN(file, deps_.directory.open(segment_file_name(record_.id), OpenMode::kCreate));
  file_ = std::move(file);
  const AlignedBuffer header = encode_segment_header({.group = deps_.group,
                                                      .incarnation = deps_.incarnation,
                                                      .segment = record_.id,
                                                      .node = deps_.node});
  return file_->write_at(0, header.bytes());
}

Result<void> StagedLog::seal_segment() {
  const std::vector<std::byte> footer = index_.encode(deps_.incarnation, record_.id);
  record_.sealed = true;
  record_.after = log_position_;
  record_.frames_end = file_offset_;
  record_.footer_at = round_up_to_block(file_offset_);
  record_.footer_bytes = footer.size();
  AlignedBuffer block(footer.size());
  std::ranges::copy(footer, block.span().begin());
  record_.file_bytes = record_.footer_at + block.size();
  TRY(file_->write_at(record_.footer_at, block.bytes()));
  TRY(file_->sync());
  file_.reset();
  records_.push_back(record_);
  return {};
}

Result<void> StagedLog::finish() {
  if (file_) TRY(seal_segment());
  return deps_.directory.sync();
}

void StagedLog::discard() {
  const bool open = std::exchange(file_, nullptr) != nullptr;
  if (open) deps_.remover->remove(record_.id);
  for (const SegmentRecord& record : std::exchange(records_, {})) deps_.remover->remove(record.id);
}

}  // namespace lignum::storage
