#pragma once

// The segments of a log, and the indexes that spare its lookups a walk over all of them
// (docs/design/0059-many-segments.md).

#include <atomic>
#include <cstddef>
#include <map>
#include <memory>
#include <set>
#include <span>
#include <vector>

#include "raft/base/types.h"
#include "storage/format/segment_index.h"
#include "storage/log/manifest.h"
#include "storage/log/segment.h"
#include "storage/log/shard_parts.h"

namespace lignum::storage {

// Holds the segments in log order. The last one is active, except in the middle of a roll, a
// truncation or a restore. Every change passes through this class, so that the indexes and the
// observer cannot miss one. Used only on the log's reactor thread.
class SegmentList {
 public:
  // Is told of each sealed segment that enters or leaves the list.
  class Observer {
   public:
    virtual ~Observer() = default;
    virtual void on_added(Segment& segment) = 0;
    virtual void on_removed(Segment& segment) = 0;
  };
  // Must be called while the list is empty. `observer` must outlive the last change.
  void set_observer(Observer& observer) { observer_ = &observer; }

  // These results are valid until the next change.
  [[nodiscard]] std::span<const SegmentPtr> all() const { return segments_; }
  [[nodiscard]] std::span<const SegmentPtr> sealed() const { return all().first(size() - 1); }
  [[nodiscard]] const SegmentPtr& active() const { return segments_.back(); }
  [[nodiscard]] std::size_t size() const { return segments_.size(); }
  // The shards that have batches in sealed segments. parts_of() also accepts any other shard.
  [[nodiscard]] const std::map<ShardKey, ShardParts>& shards() const { return shards_; }
  [[nodiscard]] const ShardParts& parts_of(ShardKey shard) const;

  // The first index after the newest segment from which the cleaner removed entries.
  [[nodiscard]] Index first_index() const { return first_index_; }
  // Returns the number of segments that begin before the entry `index`.
  [[nodiscard]] std::size_t count_before(Index index) const;
  // Returns the position in all() of the segment that has or had this record, or else size().
  [[nodiscard]] std::size_t position_of(const SegmentRecord& record) const;
  // The same, but returns the segment or null.
  [[nodiscard]] SegmentPtr find(const SegmentRecord& record) const;

  // The sealed segments that a read of the indexes (after, to] touches until it has `bytes_max`
  // bytes. If it is sure to be full before `to`, the `to` of the result is where the segments end.
  struct Reach {
    std::span<const SegmentPtr> sealed;
    Index to;
  };
  [[nodiscard]] Reach reach(Index after, Index to, std::size_t bytes_max) const;

  // Adds a sealed segment or a new active one, before another thread can use it.
  void append(SegmentPtr segment);
  // Calls Segment::seal() for the active segment.
  void seal_active(const SegmentRecord& record, std::shared_ptr<const SegmentIndex> index);
  // Removes the segments from `position` on, and returns them.
  [[nodiscard]] std::vector<SegmentPtr> remove_from(std::size_t position);
  // Removes sealed segments, which must be in the list and in log order.
  void remove(std::span<const SegmentPtr> removed);
  // Replaces adjacent sealed segments by the cleaner's copy of them.
  void replace(std::span<const SegmentPtr> originals, const SegmentPtr& copy);

  // True if Segment::lose_search_index() was called, on any thread, since the last call.
  [[nodiscard]] bool take_search_index_loss() { return search_index_lost_->exchange(false); }
  // Builds the indexes again from the segments, and CHECKs that they are the same.
  void audit() const;

 private:
  // Completes the changes to the parts of these shards, and forgets those that have none left.
  void finish_changes(const std::set<ShardKey>& shards);
  // True if entries are missing directly before the segment at `position`, or in its predecessor.
  [[nodiscard]] bool follows_hole(std::size_t position) const;
  // Raises first_index_ to the segment at `position`, if that follows a hole.
  void note_hole_before(std::size_t position);
  [[nodiscard]] Index find_first_index() const;

  std::vector<SegmentPtr> segments_;
  std::map<ShardKey, ShardParts> shards_;
  const ShardParts no_parts_{ShardKey()};
  Index first_index_;
  Observer* observer_ = nullptr;
  // Shared with the segments, which may outlive the log.
  std::shared_ptr<std::atomic<bool>> search_index_lost_ = std::make_shared<std::atomic<bool>>();
};

}  // namespace lignum::storage
