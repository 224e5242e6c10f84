#pragma once

// The rule `owner` of the simulator: a partition has one owner in a consumer group, and its
// committed offset is a linearizable register that only the owner writes.

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "jepsen/check/history.h"
#include "jepsen/sim/env/world.h"
#include "raft/base/time.h"

namespace lignum::jepsen {

// Checks the events of one consumer group as they happen, in either protocol. It ends the run if
//
// 1. a member receives an assignment that no replica has applied;
// 2. two members hold a partition at the same time, which includes a commit by a fenced member;
// 3. OffsetFetch returns a commit that was refused, or misses one that was acknowledged.
//
// A member that was paused or partitioned may believe that it still owns a partition, so beliefs
// are no evidence. But a member has certainly held a partition from the receipt of the assignment
// until it sent its last commit that took effect. Those intervals must not overlap.
class OwnerChecker {
 public:
  // A tenure is one member's possession of one partition, from its assignment to its revocation.
  using TenureId = std::size_t;
  using CommitId = std::size_t;

  // The world must outlive this object. All events happen at its current time.
  explicit OwnerChecker(World& world) : world_(world) {}

  // A replica has applied an assignment, or a member has received one. Equal assignments must have
  // equal descriptions.
  void on_stored(std::string assignment) { stored_.insert(std::move(assignment)); }
  void on_assigned(const std::string& assignment);

  [[nodiscard]] TenureId begin_tenure(const std::string& partition, const std::string& member);
  // A commit whose outcome is never reported may take effect at any later time.
  [[nodiscard]] CommitId begin_commit(TenureId tenure, std::int64_t offset);
  // `outcome` is kOk or kFailed.
  void end_commit(CommitId commit, Outcome outcome);

  // The response to an OffsetFetch request that was sent at `invoked`.
  struct Fetched {
    std::string partition;
    MonotonicTime invoked;
    // The commit that the offset's metadata names, if any.
    std::optional<CommitId> commit{};
    std::int64_t offset = -1;
  };
  void on_fetched(const Fetched& fetched);

  // True if a commit for the partition that was sent at or after `time` has been acknowledged.
  [[nodiscard]] bool has_commit_since(const std::string& partition, MonotonicTime time) const;

 private:
  struct Tenure {
    std::string partition;
    std::string member;
    // The member has certainly held the partition in this interval, unless `until` is unset.
    MonotonicTime from;
    std::optional<MonotonicTime> until{};
  };
  struct Commit {
    TenureId tenure = 0;
    std::int64_t offset = 0;
    MonotonicTime invoked;
    MonotonicTime returned = MonotonicTime::max();
    Outcome outcome = Outcome::kUnknown;
    bool fetched = false;
  };
  struct Partition {
    std::vector<TenureId> tenures;
    std::vector<CommitId> acknowledged;
  };

  // Records that the tenure lasted at least until `time`.
  void extend(TenureId id, MonotonicTime time);
  void check_not_refused(const Commit& commit);
  void violation(const std::string& what);

  World& world_;
  std::set<std::string> stored_;
  std::vector<Tenure> tenures_;
  std::vector<Commit> commits_;
  std::map<std::string, Partition> partitions_;
};

}  // namespace lignum::jepsen
