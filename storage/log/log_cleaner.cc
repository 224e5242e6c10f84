#include "storage/log/log_cleaner.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <limits>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "raft/base/buggify.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/io/file.h"
#include "storage/log/frame_codec.h"
#include "storage/log/log.h"
#include "storage/log/manifest.h"
#include "storage/log/retained_entry_reader.h"
#include "storage/log/segment.h"
#include "storage/log/segment_index.h"
#include "storage/log/segment_preallocator.h"

namespace lignum::storage {

namespace {

// A segment to delete, or to replace by a copy of its live entries.
struct Target {
  SegmentPtr segment;
  // Number of the copy. Empty if the segment has no live entries.
  std::optional<SegmentId> copy;
};

// Reads the live entries of one segment and writes the copy.
class Copier {
 public:
  Copier(const Segment& source, SegmentId id, const std::map<ShardKey, Offset>& starts,
         NodeIncarnation node)
      : source_(source), id_(id), starts_(starts), node_(node) {}

  Result<void> gather() {
    TRY_ASSIGN(index, source_.load_index());
    source_index_ = std::move(index);
    std::vector<Location> alive;
    for (const auto& [key, batches] : source_index_->shards()) {
      const auto start = starts_.find(key);
      for (const ShardEntry& batch : batches) {
        if (start != starts_.end() && batch.base + batch.count <= start->second) continue;
        alive.push_back({.position = batch.position, .bytes = batch.bytes});
      }
    }
    std::sort(alive.begin(), alive.end(),
              [](const Location& a, const Location& b) { return a.position < b.position; });
    log_position_ = source_.record().before;
    constexpr std::size_t kReadBytes = std::size_t{1} << 20;
    for (std::span<const Location> rest = alive; !rest.empty();) {
      TRY_ASSIGN(entries, source_.read_intact(rest, kReadBytes));
      for (const Entry& entry : entries) TRY(add(entry));
      rest = rest.subspan(entries.size());
    }
    if (log_position_.id.index < source_.record().after.id.index) {
      skip_to(source_.record().after);
    }
    return {};
  }

  [[nodiscard]] SegmentRecord record() const {
    SegmentRecord record = source_.record();
    record.id = id_;
    record.holes = true;
    record.cut = false;
    record.frames_end = kFramesStart + frames_.size();
    record.footer_at = round_up_to_block(record.frames_end);
    record.footer_bytes = index_.encoded_bytes();
    record.file_bytes = record.footer_at + round_up_to_block(record.footer_bytes);
    return record;
  }
  [[nodiscard]] const SegmentIndex& index() const { return index_; }

  Result<void> write(File& file, const SegmentHeader& header) const {
    const SegmentRecord record = this->record();
    TRY(file.write_at(0, encode_segment_header(header).bytes()));
    TRY(file.write_at(kFramesStart, frames_));
    AlignedBuffer footer(record.footer_bytes);
    const auto bytes = index_.encode(source_.owner().group, id_);
    std::copy(bytes.begin(), bytes.end(), footer.span().begin());
    TRY(file.write_at(record.footer_at, footer.bytes()));
    return file.sync();
  }

 private:
  [[nodiscard]] Envelope envelope(FrameKind kind) const {
    return {.kind = kind,
            .node = node_,
            .segment = id_,
            .position = kFramesStart + frames_.size(),
            .truncation = 0,
            .flushed = 0};
  }

  std::span<std::byte> grow(std::size_t bytes) {
    frames_.resize(frames_.size() + bytes);
    return std::span(frames_).last(bytes);
  }

  void skip_to(const LogPosition& to) {
    const Envelope local = envelope(FrameKind::kSkip);
    encode_skip(local,
                {.group = source_.owner().group,
                 .first = log_position_.id.index.next(),
                 .last = to.id,
                 .chain_before = log_position_.chain,
                 .chain_after = to.chain,
                 .append_time = to.append_time},
                grow(frame_bytes(kSkipBytes, 0)));
    log_position_ = to;
  }

  Result<void> add(const Entry& entry) {
    const EntryHeader& header = entry.header;
    if (log_position_.id.index.next() != header.index) {
      TRY_ASSIGN(before, position_before(source_, *source_index_, header));
      skip_to(before);
    }
    const Envelope local = envelope(FrameKind::kEntry);
    const std::size_t bytes = frame_bytes(kEntryHeaderBytes, entry.payload.size());
    encode_entry(local, entry, grow(bytes));
    index_.add(header, static_cast<std::uint32_t>(local.position),
               static_cast<std::uint32_t>(bytes));
    log_position_ = position_after(header);
    return {};
  }

  const Segment& source_;
  SegmentId id_;
  const std::map<ShardKey, Offset>& starts_;
  NodeIncarnation node_;
  std::shared_ptr<const SegmentIndex> source_index_;
  LogPosition log_position_;
  std::vector<std::byte> frames_;
  SegmentIndex index_;
};

// True if a copy of the segment's `live` bytes would be less than half its size.
bool is_sparse(const Segment& segment, std::uint64_t live) {
  return live < segment.record().frames_end / 2 && live < segment.entry_bytes();
}

class CleanJob final : public FlushJob {
 public:
  CleanJob(Directory& directory, std::shared_ptr<ManifestFile> manifest,
           SegmentedLogOptions options, std::map<ShardKey, Offset> starts)
      : directory_(directory),
        manifest_(std::move(manifest)),
        options_(std::move(options)),
        starts_(std::move(starts)) {}

  // After run(): only the segments that were deleted or replaced.
  std::vector<Target> targets;
  // The copies that run() made, by the id of the segment that they replace.
  std::map<SegmentId, SegmentPtr> copies;
  // True if the file for the next manifest is still prepared.
  bool reserved = true;

  Result<void> run() override {
    // If a segment cannot be copied, it stays as it is and the others are still cleaned. The error
    // is returned only if no other target is left.
    Result<void> error;
    std::erase_if(targets, [&](const Target& target) {
      if (!target.copy) return false;
      auto copied = copy(*target.segment, *target.copy);
      if (copied) return false;
      error = std::move(copied);
      return true;
    });
    if (targets.empty()) return error;
    reserved = false;
    if (auto listed = manifest_->edit([this](Manifest& manifest) { change(manifest); }); !listed) {
      // If the sync of the directory failed, the new manifest may be in effect and name the copies,
      // so keep them. The process will end.
      if (!directory_.sync_error()) remove_copies();
      return listed;
    }
    // The edit used up the prepared file. Prepare another, because the next roll must not need disk
    // space.
    reserved = manifest_->reserve().has_value();
    return {};
  }

 private:
  Result<void> copy(const Segment& source, SegmentId id) {
    Copier copier(source, id, starts_, options_.node);
    TRY(copier.gather());
    TRY(check_space(copier.record().file_bytes));
    const std::string name = segment_file_name(id);
    TRY_ASSIGN(file, directory_.open(name, OpenMode::kCreate));
    auto written = copier.write(*file, {.group = options_.group,
                                        .incarnation = options_.incarnation,
                                        .segment = id,
                                        .node = options_.node});
    if (written) written = directory_.sync();
    if (!written) {
      (void)directory_.remove(name);
      return written;
    }
    auto made = std::make_shared<Segment>(source.owner(), copier.record(), directory_);
    made->seal(copier.record(), std::make_shared<const SegmentIndex>(copier.index()));
    made->release();
    copies.emplace(source.id(), std::move(made));
    return {};
  }

  // A copy soon frees more space than it takes, so it may use half of the space that segment
  // preparation leaves free.
  Result<void> check_space(std::uint64_t bytes) const {
    TRY_ASSIGN(free, directory_.free_bytes());
    const std::uint64_t left = options_.free_bytes_min / 2;
    if (free >= bytes + left) return {};
    return fail(Errc::kNoSpace,
                fmt::format("{}: not enough disk space to rewrite a segment: {} bytes are free, "
                            "the copy needs {} and {} must stay free",
                            directory_.path(), free, bytes, left));
  }

  void remove_copies() const {
    for (const auto& [replaced, made] : copies) {
      (void)directory_.remove(segment_file_name(made->id()));
    }
  }

  void change(Manifest& manifest) const {
    for (const Target& target : targets) {
      const auto listed = std::find_if(
          manifest.segments.begin(), manifest.segments.end(),
          [&](const SegmentRecord& record) { return record.id == target.segment->id(); });
      CHECK(listed != manifest.segments.end());
      const auto made = copies.find(target.segment->id());
      if (made == copies.end()) {
        manifest.segments.erase(listed);
      } else {
        *listed = made->second->record();
        manifest.next_segment = std::max(manifest.next_segment, SegmentId(listed->id.value() + 1));
      }
    }
  }

  Directory& directory_;
  std::shared_ptr<ManifestFile> manifest_;
  const SegmentedLogOptions options_;
  const std::map<ShardKey, Offset> starts_;
};

}  // namespace

void LogCleaner::set_shard_start(ShardKey shard, Offset start, Index at) {
  CHECK(start_updates_.empty() || start_updates_.back().at <= at);
  Offset& known = starts_[shard];
  if (known >= start) return;
  known = start;
  start_updates_.push_back({.at = at, .shard = shard, .start = start});
}

std::optional<std::uint64_t> LogCleaner::bytes_below(const Segment& segment, ShardKey shard,
                                                     Offset offset) const {
  const auto summary = segment.shards().find(shard);
  if (summary == segment.shards().end() || offset <= summary->second.first) return 0;
  if (offset >= summary->second.end) return summary->second.bytes;
  const auto index = contents_.footers->get(segment);
  if (!index) return std::nullopt;
  const auto* const batches = (*index)->find(shard);
  if (batches == nullptr) return 0;
  std::uint64_t bytes = 0;
  for (const ShardEntry& batch : *batches) {
    if (batch.base + batch.count > offset) break;
    bytes += batch.bytes;
  }
  return bytes;
}

std::uint64_t LogCleaner::live_bytes(const Segment& segment, const Starts& starts) const {
  std::uint64_t bytes = 0;
  for (const auto& [shard, summary] : segment.shards()) {
    const auto start = starts.find(shard);
    bytes += summary.bytes;
    // If the footer cannot be read, count the data as live. Reads report the error.
    if (start != starts.end()) bytes -= bytes_below(segment, shard, start->second).value_or(0);
  }
  return bytes;
}

std::unique_ptr<FlushJob> LogCleaner::take_clean(Index durable_snapshot_file) {
  if (clean_in_flight_ || buggify(Buggify::kStorageNothingToClean)) return nullptr;
  for (; !start_updates_.empty() && start_updates_.front().at <= durable_snapshot_file;
       start_updates_.pop_front()) {
    const StartUpdate& update = start_updates_.front();
    Offset& known = snapshot_starts_[update.shard];
    known = std::max(known, update.start);
  }
  auto job = std::make_unique<CleanJob>(files_.directory, files_.manifest, files_.options,
                                        snapshot_starts_);
  for (const SegmentPtr& segment : contents_.segments) {
    const SegmentRecord& record = segment->record();
    // Stop at a segment whose footer is still being flushed: the manifest does not list it as
    // sealed yet, even if all its entries are durable.
    if (!record.sealed || segment->index_resident() ||
        record.after.id.index > durable_snapshot_file) {
      break;
    }
    const std::uint64_t live = live_bytes(*segment, snapshot_starts_);
    if (live == 0) {
      job->targets.push_back({.segment = segment, .copy = std::nullopt});
    } else if (is_sparse(*segment, live)) {
      job->targets.push_back({.segment = segment, .copy = spares_.take_id()});
    }
  }
  if (job->targets.empty()) return nullptr;
  clean_in_flight_ = true;
  return job;
}

void LogCleaner::complete_clean(std::unique_ptr<FlushJob> job, bool ok) {
  CHECK(clean_in_flight_);
  clean_in_flight_ = false;
  auto& clean = dynamic_cast<CleanJob&>(*job);
  // Without the prepared manifest file, the next roll could fail and end the process. Preparing a
  // new segment also prepares that file, or reports why it cannot.
  if (!clean.reserved) spares_.release();
  if (!ok) return;
  std::vector<SegmentPtr> dropped;
  for (Target& target : clean.targets) {
    const auto at = std::find(contents_.segments.begin(), contents_.segments.end(), target.segment);
    CHECK(at != contents_.segments.end());
    const auto made = clean.copies.find(target.segment->id());
    if (made == clean.copies.end()) {
      contents_.segments.erase(at);
    } else {
      *at = made->second;
    }
    dropped.push_back(std::move(target.segment));
  }
  job.reset();
  files_.discard(std::move(dropped));
  forget_dropped_shards();
}

void LogCleaner::forget_dropped_shards() {
  const std::vector<ShardKey> held = contents_.shards();
  std::set<ShardKey> needed(held.begin(), held.end());
  for (const StartUpdate& update : start_updates_) needed.insert(update.shard);
  const auto gone = [&needed](const Starts::value_type& known) {
    return known.second == Offset(std::numeric_limits<std::uint64_t>::max()) &&
           !needed.contains(known.first);
  };
  std::erase_if(starts_, gone);
  std::erase_if(snapshot_starts_, gone);
}

Log::Usage LogCleaner::usage() const {
  Log::Usage usage{.bytes = 0, .live_bytes = 0, .segments = contents_.segments.size()};
  for (const SegmentPtr& segment : contents_.segments) {
    usage.bytes += segment->record().file_bytes;
    if (!segment->record().sealed) continue;
    const std::uint64_t live = live_bytes(*segment, starts_);
    usage.live_bytes += live;
    if (live == 0 || is_sparse(*segment, live)) ++usage.wasteful_segments;
  }
  for (const auto& [shard, batches] : contents_.active_index.shards()) {
    const auto known = starts_.find(shard);
    const Offset start = known == starts_.end() ? Offset(0) : known->second;
    for (const ShardEntry& batch : batches) {
      if (batch.base + batch.count > start) usage.live_bytes += batch.bytes;
    }
  }
  return usage;
}

std::optional<std::uint64_t> LogCleaner::shard_bytes_below(ShardKey shard, Offset offset) const {
  const auto start = starts_.find(shard);
  const Offset from = start == starts_.end() ? Offset(0) : start->second;
  if (offset <= from) return 0;
  std::uint64_t bytes = 0;
  for (const SegmentPtr& segment : contents_.segments) {
    if (!segment->record().sealed) continue;
    const auto below = bytes_below(*segment, shard, offset);
    const auto gone = bytes_below(*segment, shard, from);
    if (!below || !gone) return std::nullopt;
    bytes += *below - *gone;
  }
  const auto active = contents_.active_index.shards().find(shard);
  if (active == contents_.active_index.shards().end()) return bytes;
  for (const ShardEntry& batch : active->second) {
    const Offset end = batch.base + batch.count;
    if (end > offset) break;
    if (end > from) bytes += batch.bytes;
  }
  return bytes;
}

}  // namespace lignum::storage
