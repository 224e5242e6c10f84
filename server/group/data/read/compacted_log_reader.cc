#include "server/group/data/read/compacted_log_reader.h"

#include <algorithm>
#include <cstddef>
#include <expected>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "net/routing/shard_moves.h"
#include "raft/base/check.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/group/requests.h"
#include "storage/format/compacted_chunk.h"
#include "storage/format/offset_set.h"
#include "storage/format/record_erasure.h"
#include "storage/log/log_reader.h"
#include "storage/log/log_search.h"
#include "storage/log/read_plan.h"

namespace lignum::server {

namespace {

storage::SearchResult::Last last_batch(const Entry& batch) {
  return {.end = offsets_of(batch.header).to, .append_time = batch.header.append_time};
}

// The state of find_compacted(). A compaction may end between its reads; that only removes
// batches.
struct TimeBisection {
  ShardRead read;
  ReadRequest request;
  std::optional<WallTime> at;
  // The batches below `found.offset` are earlier than `at`. The first batch with a record at or
  // after `high` is not; it has `found.time`, and begins at `later_from`.
  TimePosition found;
  Offset high;
  Reply<TimePosition> reply;
  Offset later_from{};
  // The append time of the batch that ends at `found.offset`.
  WallTime earlier{};

  [[nodiscard]] TimePosition result() const {
    if (!at || later_from <= found.offset) return found;
    // A replica that has not applied this compaction yet still serves the records in between.
    return {.offset = found.offset, .time = earlier + Duration(1)};
  }

  void narrow(const std::vector<Entry>& batches) {
    for (const Entry& batch : batches) {
      if (!at || batch.header.append_time >= *at) {
        found.time = batch.header.append_time;
        later_from = batch.header.base_offset;
        high = request.from;
        return;
      }
      found.offset = offsets_of(batch.header).to;
      earlier = batch.header.append_time;
    }
  }
};

void bisect_time(const std::shared_ptr<TimeBisection>& search) {
  if (search->found.offset >= search->high) return search->reply(search->result());
  search->request.from = search->found.offset + (search->high - search->found.offset) / 2;
  search->read(search->request, [search](const std::expected<ReadOutcome, Refusal>& outcome) {
    if (!outcome) return search->reply(std::unexpected(outcome.error()));
    // A read below the watermark returns a batch, so the range shrinks.
    CHECK(!outcome->batches.empty());
    search->narrow(outcome->batches);
    bisect_time(search);
  });
}

}  // namespace

CompactedRead::CompactedRead(storage::LogReader& log, ShardKey shard, const ShardBounds& bounds,
                             const storage::ShardReadOptions& options)
    : shard_(shard), options_(options) {
  CHECK(bounds.compacted && options.from >= bounds.start && options.from < bounds.compacted->below);
  stored_from_ = bounds.compacted->stored(bounds.start, options.from);
  stored_below_ = bounds.compacted->stored(bounds.start, bounds.compacted->below);
  plan_ = log.read_shard(
      net::compacted_log_of(shard),
      {.from = stored_from_, .below = stored_below_, .bytes_max = options.bytes_max});
}

Offset CompactedRead::in_shard(Offset stored) const {
  return options_.from + (std::clamp(stored, stored_from_, stored_below_) - stored_from_);
}

CompactedRead::Batches CompactedRead::unpack() {
  const auto chunks = plan_->run();
  Batches found{.error = plan_->error()};
  Offset next = stored_from_;
  for (std::size_t i = 0; chunks && i < chunks->size(); ++i) {
    const Entry& chunk = (*chunks)[i];
    const OffsetRange stored = offsets_of(chunk.header);
    if (stored.from > next) {
      found.error = storage::ReadError::of_missing({.from = next, .to = stored.from});
      break;
    }
    if (auto unpacked = unpack_chunk(chunk.payload, shard_, options_.from, found.batches);
        !unpacked) {
      found.error = {.error = unpacked.error(), .offsets = {{.from = next, .to = stored.to}}};
      break;
    }
    next = stored.to;
  }
  if (!found.error && !chunks) found.error = {.error = chunks.error()};
  if (!found.error && next == stored_from_) {
    found.error = storage::ReadError::of_missing({.from = next, .to = stored_below_});
  }
  if (found.error && found.error->offsets) {
    auto& [from, to] = *found.error->offsets;
    from = in_shard(from);
    to = in_shard(to);
  }
  found.chunks_end = in_shard(next);
  return found;
}

CompactedRead::Batches CompactedRead::read() {
  Batches found = unpack();
  std::size_t bytes = 0;
  for (Entry& batch : std::exchange(found.batches, {})) {
    if ((batch.header.level_mask & options_.level_mask) == 0) {
      found.last = last_batch(batch);
      continue;
    }
    bytes += batch.payload.size();
    if (!found.batches.empty() && bytes > options_.bytes_max) break;
    found.last = last_batch(batch);
    found.batches.push_back(std::move(batch));
    if (found.batches.size() == storage::kSearchBatchesMax) break;
  }
  return found;
}

storage::SearchPlan CompactedRead::search(storage::LogReader& log, storage::SearchedShard shard,
                                          const ShardBounds& bounds,
                                          const storage::SearchOptions& options) {
  // Compaction has removed the erased records.
  shard.erased = {};
  return [read = CompactedRead(log, shard.key, bounds, {.from = shard.from, .below = shard.below}),
          shard, options](storage::BatchCollector* collector) mutable {
    return storage::search_entries(
        {{.shard = shard, .batches = read.unpack().batches, .compacted = true}}, options,
        *collector);
  };
}

void find_compacted(ShardRead read, const OffsetsRequest& request, const ShardBounds& bounds,
                    Reply<TimePosition> reply) {
  CHECK(bounds.compacted.has_value());
  // Without a time, the first batch from this offset on ends the search.
  const Offset from =
      std::max(request.at ? Offset() : request.from.value_or(Offset()), bounds.start);
  bisect_time(std::make_shared<TimeBisection>(
      TimeBisection{.read = std::move(read),
                    .request = {.shard = request.shard,
                                .bytes_max = ChunkBuilder::kBytesTarget,
                                .confirm_by = request.confirm_by,
                                .account = request.account},
                    .at = request.at,
                    .found = {.offset = from},
                    .high = request.at ? bounds.compacted->below : from.next(),
                    .reply = std::move(reply)}));
}

}  // namespace lignum::server
