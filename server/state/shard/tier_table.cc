#include "server/state/shard/tier_table.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/proto/backup.pb.h"
#include "net/proto/commands.pb.h"
#include "net/proto/parse_proto.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/byte_order.h"
#include "storage/format/offset_set.h"
#include "storage/node/state_store.h"

namespace lignum::server {

namespace {

constexpr const char* kTierVersionKey = "u";

std::string big_endian_micros(std::int64_t micros) {
  std::string text(sizeof(micros), '\0');
  store_be<std::int64_t>(std::as_writable_bytes(std::span(text)), 0, micros);
  return text;
}

std::string sublist_state_key(const schema::BundleRecord& sublist) {
  return kTierVersionKey + big_endian_micros(sublist.after_us());
}

Offset contiguous_end(std::span<const TierRange> ranges, Offset from, bool with_damaged) {
  for (const TierRange& range : ranges) {
    // Offloading frees everything below one offset, so ranges beyond a hole do not count: the
    // records in the hole would be left without any copy.
    if (range.first > from || (range.sublist->damaged() && !with_damaged)) break;
    from = range.end;
  }
  return from;
}

}  // namespace

std::span<const TierRange> TierTable::ranges(ShardKey key, Offset from) const {
  const auto found = ranges_.find(key);
  if (found == ranges_.end()) return {};
  return {std::ranges::upper_bound(found->second, from, {}, &TierRange::end), found->second.end()};
}

Offset TierTable::covered_until(ShardKey key, Offset from) const {
  // A publication must cover all offloaded records (invariant E10). Damaged sublists count for
  // that, or one lost object would prevent every later publication.
  return contiguous_end(ranges(key, from), from, true);
}

Offset TierTable::intact_until(ShardKey key, Offset from) const {
  // The disks may have the last readable copy of a damaged sublist's records, so offloading must
  // stop before it.
  return contiguous_end(ranges(key, from), from, false);
}

std::uint64_t TierTable::estimate_bytes(ShardKey key, OffsetRange offsets) const {
  double bytes = 0;
  for (const TierRange& range : ranges(key, offsets.from)) {
    const Offset from = std::max(range.first, offsets.from);
    if (from >= offsets.to) break;
    bytes += static_cast<double>(range.bytes) *
             static_cast<double>(std::min(range.end, offsets.to) - from) /
             static_cast<double>(range.end - range.first);
  }
  return static_cast<std::uint64_t>(bytes);
}

bool TierTable::append(const SublistPtr& sublist) {
  // The start of the period is the sublist's key in the state. Periods that are ascending, not
  // empty and not negative give unique keys, which restore() receives in this same order.
  const std::int64_t earliest = sublists_.empty() ? 0 : sublists_.back()->until_us();
  if (sublist->after_us() < earliest || sublist->until_us() <= sublist->after_us()) return false;
  std::optional<ShardKey> previous;
  for (const schema::BundleShard& part : sublist->shards()) {
    const ShardKey key = shard_key_of(part);
    // Readers find a range in its sublist by a binary search, and rely on its success.
    if (std::exchange(previous, key) >= key) return false;
    if (part.first() == part.end()) continue;
    auto& shard_ranges = ranges_[key];
    // Ranges must not overlap, because ranges() bisects them. Holes are allowed, because records
    // can be trimmed before a backup has copied them.
    const bool follows = shard_ranges.empty() || shard_ranges.back().end.value() <= part.first();
    if (!follows || part.first() > part.end() || !sublist->has_object()) return false;
    // The end of the period is an upper bound for a missing append time. It makes the records look
    // younger, which can only delay their deletion.
    const std::int64_t last = part.last_append_us();
    shard_ranges.push_back({.first = Offset(part.first()),
                            .end = Offset(part.end()),
                            .bytes = part.bytes(),
                            .last_append = wall_time(last != 0 ? last : sublist->until_us()),
                            .sublist = sublist});
    ++range_count_;
  }
  sublists_.push_back(sublist);
  return true;
}

Result<TierTable> TierTable::with(const schema::PublishBundles& command, WallTime now) const {
  // Backups take no lock. One that was overtaken may name objects that the other has since deleted
  // as unreferenced, and records would be offloaded into nothing (invariant E11).
  if (wall_time(command.version_us()) != version_) {
    return fail(Errc::kOtherHistory, "another backup has published to the tier meanwhile");
  }
  if (std::size_t{command.first()} + command.removed() > sublists_.size()) {
    return fail(Errc::kInvalidArgument, "the publication replaces sublists that do not exist");
  }
  // The result is a separate table, because a publication can still be refused, here or by the
  // caller, and must then leave no trace.
  TierTable next;
  // The version advances even if no sublist changes. That is how a backup fences all earlier ones
  // before it deletes objects.
  next.version_ = std::max(now, version_ + Duration(1));
  next.changes_ = changes_;
  next.changes_[kTierVersionKey] = big_endian_micros(to_micros(next.version_));
  const std::span old(sublists_);
  // Removals are recorded first, because a rewritten sublist can have the key of the one it
  // replaces. In the other order, the next checkpoint would delete the new one.
  for (const SublistPtr& removed : old.subspan(command.first(), command.removed())) {
    next.changes_[sublist_state_key(*removed)] = std::nullopt;
  }
  const auto keep = std::bind_front(&TierTable::append, &next);
  bool valid = std::ranges::all_of(old.first(command.first()), keep);
  for (const schema::BundleRecord& added : command.sublists()) {
    valid = valid && next.append(std::make_shared<const schema::BundleRecord>(added));
    next.changes_[sublist_state_key(added)] = added.SerializeAsString();
  }
  if (!valid || !std::ranges::all_of(old.subspan(command.first() + command.removed()), keep)) {
    return fail(Errc::kInvalidArgument, "the publication has invalid or overlapping sublists");
  }
  if (next.range_count_ > kRangesMax) {
    return fail(Errc::kTooLarge,
                fmt::format("the tier of the group has reached its limit of {} ranges; shorten the "
                            "retention of its streams",
                            kRangesMax));
  }
  return next;
}

void TierTable::take_changes(std::vector<storage::StateWrite>& writes) {
  for (auto& [key, value] : std::exchange(changes_, {})) {
    writes.push_back({.key = key, .value = std::move(value)});
  }
}

void TierTable::for_each(
    const CopyableFunction<void(std::string_view, std::string_view)>& visit) const {
  if (version_ != WallTime()) visit(kTierVersionKey, big_endian_micros(to_micros(version_)));
  for (const SublistPtr& sublist : sublists_)
    visit(sublist_state_key(*sublist), sublist->SerializeAsString());
}

Result<void> TierTable::restore(std::string_view key, std::string_view value) {
  if (key == kTierVersionKey && value.size() == sizeof(std::int64_t)) {
    version_ = wall_time(load_be<std::int64_t>(std::as_bytes(std::span(value)), 0));
    if (version_ > WallTime()) return {};
  }
  const auto sublist = std::make_shared<schema::BundleRecord>();
  if (version_ <= WallTime() || !parse_proto(*sublist, value) ||
      key != sublist_state_key(*sublist) || !append(sublist)) {
    return fail(Errc::kCorrupt, "a record of the tier cannot be read");
  }
  return {};
}

}  // namespace lignum::server
