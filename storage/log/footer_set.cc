#include "storage/log/footer_set.h"

#include <cstdint>
#include <memory>
#include <utility>

#include "raft/base/check.h"
#include "storage/format/segment_index.h"
#include "storage/log/segment.h"

namespace lignum::storage {

namespace {

// A footer has about 13 MiB if its segment consists of the smallest batches, and usually far less.
constexpr std::uint64_t kFooterSetBytesKept = std::uint64_t{16} << 20;
// Beyond this size, further footers count as unreadable. Only retention by size needs that many for
// one shard, and it then deletes the excess in several rounds.
constexpr std::uint64_t kFooterSetBytesMax = std::uint64_t{80} << 20;

}  // namespace

void FooterSet::load() {
  CHECK(incomplete());
  const SegmentPtr segment = std::exchange(missing_, nullptr);
  loaded_[{segment->id(), segment->record().after.id.index}] =
      cache_->get(*segment).value_or(nullptr);
  bytes_ += segment->record().footer_bytes;
}

void FooterSet::shrink() {
  if (bytes_ <= kFooterSetBytesKept) return;
  loaded_.clear();
  bytes_ = 0;
}

std::shared_ptr<const SegmentIndex> FooterSet::find(const SegmentPtr& segment,
                                                    const std::shared_ptr<FooterCache>& cache) {
  const auto loaded = loaded_.find({segment->id(), segment->record().after.id.index});
  if (loaded != loaded_.end()) return loaded->second;
  if (auto index = cache->find(*segment)) return index;
  if (!incomplete() && bytes_ < kFooterSetBytesMax) {
    missing_ = segment;
    cache_ = cache;
  }
  return nullptr;
}

}  // namespace lignum::storage
