#pragma once

// Lets a reactor look up batches in sealed segments without reading a file.

#include <cstdint>
#include <expected>
#include <map>
#include <memory>
#include <utility>

#include "raft/base/types.h"

namespace lignum::storage {

class FooterCache;
class Segment;
class SegmentIndex;

// The failure of a lookup that must be repeated after FooterSet::load().
struct NeedsFooter {};
template <class T>
using Lookup = std::expected<T, NeedsFooter>;

// The footers that one operation has loaded from one log.
//
// A lookup that needs a footer which is neither in this set nor in the log's cache makes the set
// incomplete. The caller must then discard the result, call load() on another thread, and repeat
// the lookup. The set keeps what it has loaded, so the operation makes progress even if other
// readers displace the footers from the cache. Not thread-safe.
class FooterSet {
 public:
  [[nodiscard]] bool incomplete() const { return missing_ != nullptr; }
  // Returns `result`, unless the lookups that computed it have made the set incomplete.
  template <class T>
  [[nodiscard]] Lookup<T> checked(T result) const {
    if (incomplete()) return std::unexpected(NeedsFooter{});
    return result;
  }
  // Reads the first footer that was missing. The set must be incomplete. If the read fails, later
  // lookups treat that footer as unreadable.
  void load();
  // Frees the footers if they take much memory. Call it between independent lookups.
  void shrink();

  // For the log. Returns null if the footer of the sealed segment is missing or unreadable.
  [[nodiscard]] std::shared_ptr<const SegmentIndex> find(const std::shared_ptr<Segment>& segment,
                                                         const std::shared_ptr<FooterCache>& cache);

 private:
  // The keys are those of FooterCache. The value of an unreadable footer is null.
  std::map<std::pair<SegmentId, Index>, std::shared_ptr<const SegmentIndex>> loaded_;
  std::uint64_t bytes_ = 0;
  std::shared_ptr<Segment> missing_;
  std::shared_ptr<FooterCache> cache_;
};

}  // namespace lignum::storage
