#include "storage/log/shard_summaries.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <initializer_list>
#include <optional>
#include <ranges>
#include <span>
#include <vector>

#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/byte_order.h"
#include "storage/format/record_codec.h"
#include "storage/format/segment_index.h"

namespace lignum::storage {

namespace {

constexpr std::size_t kEpochBytes = 8;

// Returns the place of a summary's position in the encoded summaries.
constexpr std::size_t slot_of(std::size_t number) { return kEpochBytes + 4 * number; }

// A batch that ends at the offset `end`, and the size of its shard in the segment before and after
// it.
struct Sample {
  Offset end;
  std::uint32_t before = 0;
  std::uint32_t after = 0;
};

// Differences are computed modulo 2^64, so any values survive the encoding.
void put(std::vector<std::byte>& out, std::initializer_list<std::uint64_t> numbers) {
  for (const std::uint64_t number : numbers) append_varint(out, static_cast<std::int64_t>(number));
}

std::uint64_t get(RecordCursor& in) { return static_cast<std::uint64_t>(in.varint()); }

std::uint64_t number_of(WallTime time) { return static_cast<std::uint64_t>(to_micros(time)); }

WallTime get_time(RecordCursor& in, WallTime base) {
  return wall_time(static_cast<std::int64_t>(number_of(base) + get(in)));
}

ShardKey get_shard(RecordCursor& in) {
  const StreamId stream(get(in));
  return {.stream = stream, .shard = ShardNumber(static_cast<std::uint32_t>(get(in)))};
}

Sample get_sample(RecordCursor& in, const Sample& previous) {
  Sample sample{.end = Offset(previous.end.value() + get(in))};
  sample.before = previous.after + static_cast<std::uint32_t>(get(in));
  sample.after = sample.before + static_cast<std::uint32_t>(get(in));
  return sample;
}

// Estimates the size of the batches that end at or below an offset in [low.end, high.end).
std::uint32_t interpolate(const Sample& low, const Sample& high, Offset offset) {
  if (offset <= low.end) return low.after;
  if (offset >= high.end) return high.before;
  const double share =
      static_cast<double>(offset - low.end) / static_cast<double>(high.end - low.end);
  return low.after + static_cast<std::uint32_t>(share * (high.before - low.after));
}

// Encodes a sample of `batches` after every `distance` bytes, and returns ShardSummary::error.
//
// Records can differ in size by orders of magnitude, so one line through a large shard could be
// wrong by most of the segment. The first and the last batch are sampled too, because the cleaner
// must know for certain whether a segment has dead batches and whether it has live ones.
std::uint32_t put_samples(std::vector<std::byte>& out, std::span<const ShardEntry> batches,
                          std::uint64_t distance) {
  std::uint32_t error = 0;
  Sample low{.end = batches.front().base};
  Sample high = low;
  std::size_t unsampled = 0;
  for (std::size_t i = 0; i < batches.size(); ++i) {
    high = {.end = batches[i].base + batches[i].count,
            .before = high.after,
            .after = high.after + batches[i].bytes};
    const bool inner = i > 0 && i + 1 < batches.size();
    if (inner && high.after - low.after <= distance) continue;
    // The true size rises in steps, so the error peaks just below and at the end of a batch.
    std::uint32_t exact = low.after;
    for (const ShardEntry& batch : batches.subspan(unsampled, i - unsampled)) {
      const std::uint32_t guess = interpolate(low, high, batch.base + batch.count);
      error = std::max(error, guess - std::min(guess, exact));
      exact += batch.bytes;
      error = std::max(error, exact - std::min(guess, exact));
    }
    put(out, {high.end.value() - low.end.value(), high.before - low.after, batches[i].bytes});
    low = high;
    unsampled = i + 1;
  }
  return error;
}

}  // namespace

bool offsets_ascend(std::span<const ShardEntry> batches) {
  return std::ranges::adjacent_find(batches, [](const ShardEntry& batch, const ShardEntry& next) {
           return next.base < batch.base + batch.count;
         }) == batches.end();
}

ByteEstimate ShardSummary::bytes_below(Offset offset) const {
  if (offset >= end) return {.least = bytes, .likely = bytes, .most = bytes};
  RecordCursor in(samples);
  Sample high = get_sample(in, {.end = first});
  if (offset < high.end) return {};
  Sample low;
  // The last sample ends at `end`, which ends the loop.
  while (high.end <= offset) {
    low = high;
    high = get_sample(in, low);
  }
  const std::uint32_t likely = interpolate(low, high, offset);
  return {.least = likely - std::min(error, likely - low.after),
          .likely = likely,
          .most = likely + std::min(error, high.before - likely)};
}

ShardSummaries::ShardSummaries(const SegmentIndex& index, std::uint64_t entry_bytes) {
  constexpr std::uint64_t kSamplesPerSegment = 256;
  if (index.shards().empty()) return;
  const WallTime epoch = index.shards().begin()->second.front().append_time;
  std::vector<std::byte> out(slot_of(index.shards().size() + 1));
  store_le<std::uint64_t>(out, 0, number_of(epoch));
  auto mark = [&out, number = std::size_t{0}] mutable {
    store_le<std::uint32_t>(out, slot_of(number++), static_cast<std::uint32_t>(out.size()));
  };
  std::vector<std::byte> samples;
  for (const auto& [shard, batches] : index.shards()) {
    const ShardEntry& first = batches.front();
    const ShardEntry& last = batches.back();
    std::uint64_t bytes = 0;
    for (const ShardEntry& batch : batches) bytes += batch.bytes;
    samples.clear();
    const std::uint64_t error = put_samples(samples, batches, entry_bytes / kSamplesPerSegment);
    mark();
    put(out, {shard.stream.value(), shard.shard.value(), first.base.value(),
              (last.base + last.count).value() - first.base.value(), bytes,
              number_of(first.append_time) - number_of(epoch),
              number_of(last.append_time) - number_of(first.append_time),
              2 * error + (offsets_ascend(batches) ? 1 : 0)});
    out.insert(out.end(), samples.begin(), samples.end());
  }
  mark();
  encoded_ = Payload::copy_of(out);
}

std::size_t ShardSummaries::size() const {
  // The first summary follows the last position.
  return empty() ? 0 : (load_le<std::uint32_t>(encoded_.bytes(), slot_of(0)) - slot_of(1)) / 4;
}

Bytes ShardSummaries::bytes_at(std::size_t number) const {
  const Bytes all = encoded_.bytes();
  return all.first(load_le<std::uint32_t>(all, slot_of(number + 1)))
      .subspan(load_le<std::uint32_t>(all, slot_of(number)));
}

ShardSummary ShardSummaries::operator[](std::size_t number) const {
  RecordCursor in(bytes_at(number));
  ShardSummary summary;
  summary.shard = get_shard(in);
  summary.first = Offset(get(in));
  summary.end = Offset(summary.first.value() + get(in));
  summary.bytes = get(in);
  summary.first_time = get_time(in, wall_time(load_le<std::int64_t>(encoded_.bytes(), 0)));
  summary.last_time = get_time(in, summary.first_time);
  const std::uint64_t error_and_order = get(in);
  summary.error = static_cast<std::uint32_t>(error_and_order / 2);
  summary.ascends = error_and_order % 2 == 1;
  summary.samples = in.remaining();
  return summary;
}

std::size_t ShardSummaries::lower_bound(ShardKey shard) const {
  const auto numbers = std::views::iota(std::uint32_t{0}, static_cast<std::uint32_t>(size()));
  const auto found = std::ranges::partition_point(numbers, [&](std::uint32_t number) {
    RecordCursor in(bytes_at(number));
    return get_shard(in) < shard;
  });
  return static_cast<std::size_t>(found - numbers.begin());
}

std::optional<ShardSummary> ShardSummaries::find(ShardKey shard) const {
  const std::size_t number = lower_bound(shard);
  if (number == size()) return std::nullopt;
  const ShardSummary summary = (*this)[number];
  return summary.shard == shard ? std::optional(summary) : std::nullopt;
}

std::uint64_t ShardSummaries::bytes_of(StreamId stream) const {
  std::uint64_t bytes = 0;
  for (std::size_t at = lower_bound({.stream = stream, .shard = ShardNumber(0)}); at < size();
       ++at) {
    const ShardSummary summary = (*this)[at];
    if (summary.shard.stream != stream) break;
    bytes += summary.bytes;
  }
  return bytes;
}

}  // namespace lignum::storage
