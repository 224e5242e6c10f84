#include "storage/log/segment_remover.h"

#include <cstddef>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/types.h"
#include "storage/log/manifest.h"
#include "storage/log/segment.h"

namespace lignum::storage {

void SegmentRemover::remove(const SegmentPtr& segment) { attempt(segment->id(), segment); }

void SegmentRemover::remove(SegmentId id) { attempt(id, nullptr); }

void SegmentRemover::postpone(SegmentId id, const SegmentPtr& segment, const Error& reason) {
  const MutexLock lock(mutex_);
  failures_.insert_or_assign(id, Failure{.segment = segment, .error = reason});
}

void SegmentRemover::retry() {
  std::vector<std::pair<SegmentId, SegmentPtr>> pending;
  {
    // The entries stay, so that failed() does not fall before the files are gone.
    const MutexLock lock(mutex_);
    pending.reserve(failures_.size());
    for (auto& [id, failure] : failures_) pending.emplace_back(id, std::move(failure.segment));
  }
  for (const auto& [id, segment] : pending) attempt(id, segment);
}

void SegmentRemover::attempt(SegmentId id, const SegmentPtr& segment) {
  std::optional<Error> error;
  const auto remove_file = [&](const std::string& name) {
    const auto removed = directory_.remove(name);
    if (!removed && removed.error().code() != Errc::kNotFound) error = removed.error();
  };
  // These contain record values, too.
  remove_file(search_index_file_name(id));
  remove_file(unfinished_file_name(id));
  remove_file(scratch_file_name(id));
  // Only an owner can copy the pointer, so a use count of 1 cannot increase concurrently.
  const Result<void> held = segment.use_count() > 1 ? segment->hold_open() : Result<void>();
  if (held) {
    remove_file(segment_file_name(id));
  } else if (held.error().code() != Errc::kCorrupt) {
    // kCorrupt means that the file is missing, which is the goal here.
    error = held.error();
  }
  const MutexLock lock(mutex_);
  if (!error) {
    failures_.erase(id);
    return;
  }
  failures_.insert_or_assign(id, Failure{.segment = held ? nullptr : segment, .error = *error});
}

std::size_t SegmentRemover::failed() const {
  const MutexLock lock(mutex_);
  return failures_.size();
}

std::optional<Error> SegmentRemover::error() const {
  const MutexLock lock(mutex_);
  if (failures_.empty()) return std::nullopt;
  return failures_.begin()->second.error;
}

}  // namespace lignum::storage
