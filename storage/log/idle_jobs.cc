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
#include "storage/io/file.h"
#include "storage/log/compressed_file.h"
#include "storage/log/log.h"
#include "storage/log/log_search.h"
#include "storage/log/manifest.h"
#include "storage/log/segment.h"
#include "storage/log/segment_index.h"
#include "storage/log/segment_preallocator.h"
#include "storage/search/search_index_writer.h"

namespace lignum::storage {

namespace {

constexpr std::size_t kStepBytes = std::size_t{1} << 20;
constexpr std::size_t kFreshFindersFew = 64;

std::vector<Location> locations_of(std::span<const IndexEntry> entries) {
  std::vector<Location> all;
  all.reserve(entries.size());
  for (const IndexEntry& entry : entries) {
    all.push_back({.position = entry.position, .bytes = entry.bytes});
  }
  return all;
}

// A job for one segment. It has a Segment and a file of its own, so it shares no lock with the
// lane.
class SegmentJob : public IdleJob {
 public:
  SegmentJob(const LogFiles& files, const Segment& segment)
      : directory_(files.directory),
        options_(files.options),
        segment_(std::make_shared<Segment>(segment.owner(), segment.record(), files.directory)) {}

  [[nodiscard]] const SegmentPtr& segment() const { return segment_; }
  // Gives the result to the log's own Segment.
  virtual void complete(Segment& segment) = 0;

 protected:
  [[nodiscard]] Result<void> go_on() const {
    if (!cancelled()) return {};
    return fail(Errc::kShuttingDown, "the log is being closed");
  }

  // Reads the entries, and verifies every checksum.
  Result<void> read(const File& file, std::span<const Location> rest,
                    const std::function<void(const Entry&)>& visit) const {
    while (!rest.empty()) {
      TRY(go_on());
      Segment::Reading reading = segment_->read(file, rest, kStepBytes);
      if (reading.error) return std::unexpected(std::move(*reading.error));
      for (const Entry& entry : reading.entries) visit(entry);
      rest = rest.subspan(reading.entries.size());
    }
    return {};
  }

  Result<std::vector<std::byte>> build_finder(std::span<const Location> entries,
                                              const Hash128& key) const {
    TRY_ASSIGN(file, segment_->open());
    FinderWriter writer(options_.finder_memory_bytes);
    TRY(read(*file, entries, [&](const Entry& entry) {
      if (entry.header.kind == EntryKind::kBatch) writer.add(entry, options_.describe);
    }));
    return writer.encode(key);
  }

  // Makes the file of about `bytes` that publish() will rename, and has `fill` write it. After an
  // error it is gone.
  Result<void> write_unfinished(std::uint64_t bytes,
                                const std::function<Result<void>(File&)>& fill) const {
    TRY_ASSIGN(free, directory_.free_bytes());
    // Appends come first: they stop when free_bytes_min are left.
    if (free < bytes + 2 * options_.free_bytes_min) {
      return fail(Errc::kNoSpace, fmt::format("{}: the disk is nearly full", directory_.path()));
    }
    auto file = directory_.open(unfinished_name(), OpenMode::kCreate);
    Result<void> outcome = file ? fill(**file) : std::unexpected(file.error());
    if (outcome) outcome = go_on();
    if (!outcome) (void)directory_.remove(unfinished_name());
    return outcome;
  }

  // Renames that file if `prepared` is no error. After an error it is gone.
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

// Builds the finder of a sealed segment. It is not synced: its checksums tell if a crash tore it.
class FinderJob final : public SegmentJob {
 public:
  FinderJob(const LogFiles& files, const Segment& segment)
      : SegmentJob(files, segment), key_(finder_key(segment)) {}

  Result<void> run() override {
    TRY(go_on());
    TRY_ASSIGN(index, segment_->load_index());
    TRY_ASSIGN(finder, build_finder(locations_of(index->entries()), key_));
    bytes_ = finder.size();
    return write_unfinished(bytes_, [&](File& file) { return file.write_at(0, finder); });
  }
  Result<void> publish() override {
    return rename_unfinished({}, finder_file_name(segment_->id()));
  }
  void complete(Segment& segment) override { segment.set_finder(bytes_); }

 private:
  const Hash128 key_;
  std::uint64_t bytes_ = 0;
};

// Builds a finder in memory for some entries of the active segment.
class FreshFinderJob final : public SegmentJob {
 public:
  FreshFinderJob(const LogFiles& files, const Segment& segment, std::span<const IndexEntry> entries)
      : SegmentJob(files, segment), entries_(locations_of(entries)), last_(entries.back().index) {}

  Result<void> run() override {
    TRY(go_on());
    TRY_ASSIGN(finder, build_finder(entries_, kFreshFinderKey));
    finder.shrink_to_fit();
    finder_ = Payload(std::move(finder));
    return {};
  }
  Result<void> publish() override { return {}; }
  void complete(Segment& segment) override {
    segment.extras().fresh_finders.push_back(finder_);
    segment.extras().fresh_until = last_;
  }

 private:
  const std::vector<Location> entries_;
  const Index last_;
  Payload finder_;
};

// Replaces a sealed segment by its packed form, unless that would save less than a fifth.
class PackJob final : public SegmentJob {
 public:
  using SegmentJob::SegmentJob;

  Result<void> run() override {
    TRY(go_on());
    TRY_ASSIGN(plain, segment_->open());
    if (const PackedFile* const packed = as_packed(*plain)) {
      packed_bytes_ = packed->stored_bytes();
      return {};
    }
    TRY_ASSIGN(size, plain->size());
    TRY_ASSIGN(estimate, PackedFile::estimate(*plain));
    if (estimate > size - size / 5) return {};
    TRY_ASSIGN(index, segment_->load_index());
    // Damage is not packed: one bad byte more would cost a whole piece.
    TRY(read(*plain, locations_of(index->entries()), [](const Entry& /*entry*/) {}));
    TRY(write_unfinished(estimate, [&](File& file) -> Result<void> {
      TRY(PackedFile::pack(*plain, *index, file, [this] { return go_on(); }));
      TRY(file.sync());
      return compare(*plain, size);
    }));
    written_ = true;
    return {};
  }

  Result<void> publish() override {
    if (!written_) return {};
    Result<void> prepared = options_.before_packing();
    // The new file must exist for good before it takes the place of the old one. Whether the rename
    // survives a crash does not matter.
    if (prepared) prepared = directory_.sync();
    return rename_unfinished(std::move(prepared), segment_file_name(segment_->id()));
  }

  void complete(Segment& segment) override {
    segment.extras().packed_bytes = packed_bytes_;
    segment.extras().packing_tried = true;
  }

 private:
  // Reads the packed file back, around the page cache.
  Result<void> compare(const File& plain, std::uint64_t size) {
    TRY_ASSIGN(stored, directory_.open(unfinished_name(), OpenMode::kWriteDirect));
    TRY_ASSIGN(unpacked, PackedFile::unpack(std::move(stored)));
    const PackedFile* const packed = as_packed(*unpacked);
    bool same = packed != nullptr && packed->size() == size;
    std::vector<std::byte> before(std::min<std::uint64_t>(kStepBytes, size));
    std::vector<std::byte> after(before.size());
    for (std::uint64_t at = 0; same && at < size; at += kStepBytes) {
      TRY(go_on());
      TRY(plain.read_at(at, before));
      TRY(packed->read_at(at, after));
      same = before == after;
    }
    if (!same) {
      return fail(Errc::kIo,
                  fmt::format("{}: its packed copy reads back with other bytes", segment_->path()));
    }
    packed_bytes_ = packed->stored_bytes();
    return {};
  }

  std::optional<std::uint64_t> packed_bytes_;
  bool written_ = false;
};

// The manifest lists it as sealed, and no truncation can reach it.
bool is_settled(const Segment& segment, Index applied) {
  return segment.record().sealed && segment.record().after.id.index <= applied &&
         !segment.index_resident();
}

}  // namespace

bool IdleJobs::wants_finder(const Segment& segment) const {
  return files_.options.describe && segment.record().sealed && !segment.extras().given_up &&
         !segment.shards().empty() && !segment.has_finder();
}

bool IdleJobs::wants_packing(const Segment& segment) const {
  const Segment::Extras& extras = segment.extras();
  return files_.options.before_packing && segment.record().sealed && !extras.given_up &&
         !extras.packing_tried;
}

std::unique_ptr<IdleJob> IdleJobs::take_idle(Index applied) {
  for (const SegmentPtr& segment : std::views::reverse(contents_.segments)) {
    if (wants_finder(*segment) && is_settled(*segment, applied)) {
      return std::make_unique<FinderJob>(files_, *segment);
    }
  }
  if (auto job = take_fresh(applied)) return job;
  for (const SegmentPtr& segment : contents_.segments) {
    if (wants_packing(*segment) && is_settled(*segment, applied)) {
      return std::make_unique<PackJob>(files_, *segment);
    }
  }
  return nullptr;
}

std::unique_ptr<IdleJob> IdleJobs::take_fresh(Index applied) {
  const Segment& active = *contents_.active();
  if (!files_.options.describe || active.extras().given_up) return nullptr;
  // Those of an ordinary segment take a fortieth of the default.
  std::size_t held = 0;
  for (const Payload& finder : active.extras().fresh_finders) held += finder.size();
  if (held >= files_.options.finder_memory_bytes / 8) return nullptr;
  const std::vector<IndexEntry>& all = contents_.active_index.entries();
  const auto from =
      std::ranges::upper_bound(all, active.extras().fresh_until, {}, &IndexEntry::index);
  const auto to =
      std::ranges::upper_bound(all, std::min(applied, contents_.durable), {}, &IndexEntry::index);
  if (from >= to) return nullptr;
  const std::uint64_t end = std::uint64_t{std::prev(to)->position} + std::prev(to)->bytes;
  const std::uint64_t seen = seen_segment_ == active.id() ? seen_end_ : 0;
  seen_segment_ = active.id();
  seen_end_ = end;
  // A segment that fills so fast is sealed soon, and would be read twice.
  const bool fills_fast = end > seen + files_.options.segment_bytes_max / 16;
  // In a pause less is worth a finder, as long as that does not make too many.
  const bool pauses = end == seen && active.extras().fresh_finders.size() < kFreshFindersFew;
  const std::size_t least = files_.options.fresh_finder_bytes / (pauses ? 16 : 1);
  if (fills_fast || end - from->position < least) return nullptr;
  return std::make_unique<FreshFinderJob>(files_, active, std::span(from, to));
}

Result<void> IdleJobs::complete_idle(IdleJob& job, const Result<void>& outcome) {
  auto& done = dynamic_cast<SegmentJob&>(job);
  const auto found = std::ranges::find(contents_.segments, done.segment()->id(), &Segment::id);
  if (found == contents_.segments.end()) {
    // The job may have brought a file back that was removed.
    files_.discard({std::make_shared<Segment>(done.segment()->owner(), done.segment()->record(),
                                              files_.directory)});
  } else if (outcome) {
    done.complete(**found);
  } else if (!is_shortage(outcome.error())) {
    (*found)->extras().given_up = true;
    return outcome;
  }
  return {};
}

void IdleJobs::add_to(Log::Usage& usage) const {
  for (const SegmentPtr& segment : contents_.segments) {
    const Segment::Extras& extras = segment->extras();
    usage.disk_bytes +=
        extras.packed_bytes.value_or(segment->record().file_bytes) + extras.finder_bytes;
    usage.finder_bytes += extras.finder_bytes;
    if (wants_finder(*segment) || wants_packing(*segment)) ++usage.waiting_segments;
  }
}

}  // namespace lignum::storage
