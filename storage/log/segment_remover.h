#pragma once

// Removes the files of segments that are not in the log.

#include <cstddef>
#include <map>
#include <optional>

#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/types.h"
#include "storage/io/file.h"
#include "storage/log/segment.h"

namespace lignum::storage {

// Removes all files of a segment, and remembers the segments for which that has failed: they may
// hold erased records (invariant E3). Nothing is stored, because opening a log removes all files
// that its manifest does not list.
//
// Shared by a log and its jobs. Thread-safe; remove() and retry() do I/O.
class SegmentRemover {
 public:
  // `directory` must outlive all calls.
  explicit SegmentRemover(Directory& directory) : directory_(directory) {}

  // Removes a segment that neither the manifest nor the log references. Its remaining readers keep
  // the file open.
  void remove(const SegmentPtr& segment) EXCLUDES(mutex_);
  // Removes a segment that has never been in the log.
  void remove(SegmentId id) EXCLUDES(mutex_);
  // Records a removal that could not be attempted as failed with `reason`. `segment` is null if
  // there are no readers.
  void postpone(SegmentId id, const SegmentPtr& segment, const Error& reason) EXCLUDES(mutex_);
  // Repeats the failed removals. Calls must not overlap.
  void retry() EXCLUDES(mutex_);

  // The number of segments whose removal has failed and has not succeeded since.
  [[nodiscard]] std::size_t failed() const EXCLUDES(mutex_);
  // The error of the first such segment, or nullopt if there is none.
  [[nodiscard]] std::optional<Error> error() const EXCLUDES(mutex_);

 private:
  struct Failure {
    // Set as long as readers may need the file.
    SegmentPtr segment;
    Error error;
  };

  // `segment` is null if there are no readers.
  void attempt(SegmentId id, const SegmentPtr& segment) EXCLUDES(mutex_);

  Directory& directory_;
  mutable Mutex mutex_;
  std::map<SegmentId, Failure> failures_ GUARDED_BY(mutex_);
};

}  // namespace lignum::storage
