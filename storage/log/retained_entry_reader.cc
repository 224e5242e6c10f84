#include "storage/log/retained_entry_reader.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <optional>
#include <utility>
#include <variant>
#include <vector>

#include <fmt/format.h>
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/format/frame_codec.h"
#include "storage/format/log_position.h"
#include "storage/format/segment_index.h"
#include "storage/log/manifest.h"
#include "storage/log/segment.h"

namespace lignum::storage {

namespace {

std::vector<IndexEntry>::const_iterator first_not_below(const SegmentIndex& index, Index wanted) {
  return std::ranges::lower_bound(index.entries(), wanted, {}, &IndexEntry::index);
}

Result<LogPosition> position_at(const Segment& segment, const Location& at) {
  TRY_ASSIGN(entries, segment.read_intact({&at, 1}, 1));
  return position_after(entries.front().header);
}

// Collects items and tracks the last index that they cover.
class ItemCollector {
 public:
  ItemCollector(Index after, std::size_t bytes_max) : at_(after), bytes_left_(bytes_max) {}

  [[nodiscard]] Index at() const { return at_; }
  [[nodiscard]] std::size_t bytes_left() const { return bytes_left_; }
  [[nodiscard]] bool full() const { return bytes_left_ == 0; }

  void skip_to(const LogPosition& position) {
    if (position.id.index <= at_) return;
    if (items_.empty() || !items_.back().skip_to) items_.emplace_back();
    items_.back().skip_to = position;
    at_ = position.id.index;
  }
  void add(Entry entry, std::size_t frame) {
    at_ = entry.header.index;
    items_.push_back({.skip_to = std::nullopt, .entry = std::move(entry)});
    bytes_left_ -= std::min(bytes_left_, frame);
  }
  [[nodiscard]] std::vector<RetainedItem> take() { return std::move(items_); }

 private:
  Index at_;
  std::size_t bytes_left_;
  std::vector<RetainedItem> items_;
};

// Adds the items of `segment` in (items.at(), to]. Returns false if the segment has more of them.
Result<bool> gather_sealed(const Segment& segment, const SegmentIndex& index, Index to,
                           ItemCollector& items) {
  std::vector<Location> wanted;
  std::size_t bytes = 0;
  auto at = first_not_below(index, items.at().next());
  for (; at != index.entries().end() && at->index <= to; ++at) {
    if (bytes >= items.bytes_left()) break;
    bytes += at->bytes;
    wanted.push_back({.position = at->position, .bytes = at->bytes});
  }
  const bool all = at == index.entries().end() || at->index > to;
  for (std::size_t next = 0; next < wanted.size();) {
    const std::vector<Location> rest(wanted.begin() + static_cast<std::ptrdiff_t>(next),
                                     wanted.end());
    TRY_ASSIGN(entries, segment.read_intact(rest, items.bytes_left()));
    for (Entry& entry : entries) {
      if (entry.header.index != items.at().next()) {
        TRY_ASSIGN(before, position_before(segment, index, entry.header));
        items.skip_to(before);
      }
      items.add(std::move(entry), wanted[next++].bytes);
    }
    if (items.full()) return all && next == wanted.size();
  }
  return all;
}

std::optional<LogPosition> boundary_at(const RetainedSource& source, Index index) {
  if (index == Index(0)) return LogPosition{};
  for (const SegmentPtr& segment : source.sealed) {
    if (segment->record().before.id.index == index) return segment->record().before;
    if (segment->record().after.id.index == index) return segment->record().after;
  }
  if (source.active_before.id.index == index) return source.active_before;
  return std::nullopt;
}

// Returns the position in the log after `index`, or nothing if it is inside a hole.
Result<std::optional<LogPosition>> known_at(const RetainedSource& source, Index index) {
  if (auto boundary = boundary_at(source, index)) return boundary;
  for (const SegmentPtr& segment : source.sealed) {
    const SegmentRecord& record = segment->record();
    if (index < record.before.id.index || index > record.after.id.index) continue;
    TRY_ASSIGN(entries, source.footers->get(*segment));
    const auto at = first_not_below(*entries, index);
    if (at == entries->entries().end() || at->index > index.next()) return std::nullopt;
    const Location location{.position = at->position, .bytes = at->bytes};
    if (at->index == index) {
      TRY_ASSIGN(position, position_at(*segment, location));
      return position;
    }
    TRY_ASSIGN(next, segment->read_intact({&location, 1}, 1));
    TRY_ASSIGN(position, position_before(*segment, *entries, next.front().header));
    return position;
  }
  return std::nullopt;
}

}  // namespace

Result<LogPosition> position_before(const Segment& source, const SegmentIndex& index,
                                    const EntryHeader& header) {
  const Index wanted(header.index.value() - 1);
  const auto index_entry = first_not_below(index, header.index);
  if (index_entry == index.entries().end() || index_entry->index != header.index) {
    return fail(Errc::kCorrupt,
                fmt::format("{}: entry {} is in the segment but missing from its footer",
                            source.path(), header.index.value()));
  }
  const bool entry =
      index_entry != index.entries().begin() && std::prev(index_entry)->index == wanted;
  const std::uint64_t position =
      entry ? std::prev(index_entry)->position : index_entry->position - frame_bytes(kSkipBytes, 0);
  std::vector<std::byte> bytes(frame_bytes(entry ? kEntryHeaderBytes : kSkipBytes, 0));
  TRY(source.read_exactly(position, bytes));
  const auto frame = decode_frame(bytes, source.id(), position);
  std::optional<LogPosition> found;
  if (const auto* before = frame ? std::get_if<EntryHeader>(&frame->body) : nullptr) {
    found = position_after(*before);
  } else if (const auto* skip = frame ? std::get_if<Skip>(&frame->body) : nullptr) {
    found =
        LogPosition{.id = skip->last, .chain = skip->chain_after, .append_time = skip->append_time};
  }
  if (found && frame && group_of(*frame) == source.owner().group && found->id.index == wanted &&
      found->chain == header.previous_chain)
    return *found;
  return fail(Errc::kCorrupt,
              fmt::format("{}: byte {}: the frame fails its checksum", source.path(), position));
}

Result<std::vector<RetainedItem>> read_retained_items(const RetainedSource& source, Index after,
                                                      Index to, std::size_t bytes_max) {
  ItemCollector items(after, std::max<std::size_t>(bytes_max, 1));
  for (const SegmentPtr& segment : source.sealed) {
    const SegmentRecord& record = segment->record();
    if (record.after.id.index <= items.at()) continue;
    if (items.full() || record.before.id.index > to) return items.take();
    items.skip_to(record.before);
    if (items.at() >= to) return items.take();
    TRY_ASSIGN(index, source.footers->get(*segment));
    TRY_ASSIGN(all, gather_sealed(*segment, *index, to, items));
    if (!all) return items.take();
    if (record.after.id.index <= to) items.skip_to(record.after);
  }
  if (items.full() || items.at() >= to) return items.take();
  if (source.active_before.id.index <= to) items.skip_to(source.active_before);
  if (source.found.empty()) return items.take();
  TRY_ASSIGN(entries, source.active->read_intact(source.found, items.bytes_left()));
  for (std::size_t i = 0; i < entries.size(); ++i) {
    if (entries[i].header.index != items.at().next()) {
      return fail(Errc::kCorrupt,
                  fmt::format("{}: byte {}: found entry {}, expected entry {}",
                              source.active->path(), source.found[i].position,
                              entries[i].header.index.value(), items.at().next().value()));
    }
    items.add(std::move(entries[i]), source.found[i].bytes);
  }
  return items.take();
}

Result<std::optional<LogPosition>> find_known_position(const RetainedSource& source,
                                                       const std::vector<LogPosition>& known) {
  for (const LogPosition& position : known) {
    std::optional<LogPosition> here;
    const auto active =
        std::ranges::find(source.candidates, position, &std::pair<LogPosition, Location>::first);
    if (active != source.candidates.end()) {
      TRY_ASSIGN(read, position_at(*source.active, active->second));
      here = read;
    } else {
      TRY_ASSIGN(found, known_at(source, position.id.index));
      here = found;
    }
    if (here == position) return position;
  }
  return std::nullopt;
}

}  // namespace lignum::storage
