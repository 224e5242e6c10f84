#pragma once

// Performs the scans of the evaluator and of back-tests (evaluator.h), as a client of the cluster.
//
// Before it reads, it advances the closed time of each Raft group to the end of the scan. No record
// can get an earlier append time afterwards, so the result never changes.

#include <functional>
#include <future>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "net/client/call.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/alerts/evaluator.h"
#include "server/alerts/rule_scanner.h"
#include "server/service/dispatch.h"

namespace lignum::server {
class InternalClients;
}

namespace lignum::server::alerts {

// Scans of one owner that read the same streams over the same time, and therefore share one read.
struct SharedScan {
  std::string owner;
  WallTime from{};
  WallTime until{};
  std::vector<std::string> streams = {};
  // One of each for every rule.
  std::vector<Scan> scans = {};
  std::vector<RuleScanner::Rule> rules = {};
};

// Thread-safe.
class ClusterRecords {
 public:
  // Called regularly during a read, which ends with its error.
  using Check = std::function<Result<void>()>;
  struct Grouped {
    std::vector<SharedScan> shared;
    // The scans whose streams cannot be resolved.
    std::vector<ScanResult> failed;
  };

  // Both must outlive this object.
  ClusterRecords(const ServiceContext& node, InternalClients& clients)
      : node_(node), clients_(clients) {}

  // Returns the sorted names of the streams that `owner` may read; all of them for an empty name.
  // Fails with kNotFound if there is no such user.
  [[nodiscard]] Result<std::vector<std::string>> readable_streams(const std::string& owner) const;
  // Returns an empty grant of the node's memory, in an account for the rules of `owner`.
  [[nodiscard]] net::Grant memory_of(const std::string& owner) const;
  // Does not block.
  [[nodiscard]] Grouped group(std::vector<Scan> scans) const;
  // Returns one result for each scan. Blocks.
  [[nodiscard]] std::vector<ScanResult> read(SharedScan shared, const Check& check)
      EXCLUDES(mutex_);

 private:
  // The last request to advance the closed time of a group.
  struct Closing {
    WallTime until{};
    MonotonicTime started{};
    std::shared_future<net::CallResult> result;
  };

  [[nodiscard]] Result<std::vector<Buckets>> read_closed(SharedScan& shared, const Check& check)
      EXCLUDES(mutex_);
  [[nodiscard]] Result<void> read_records(const SharedScan& shared, RuleScanner& scanner,
                                          const Check& check);
  // The groups in which the streams can get records.
  [[nodiscard]] std::set<GroupId> groups_of(const std::vector<std::string>& streams) const;
  [[nodiscard]] Result<void> close(const std::set<GroupId>& groups, WallTime until,
                                   const Check& check) EXCLUDES(mutex_);
  [[nodiscard]] Result<std::shared_future<net::CallResult>> begin_closing(GroupId group,
                                                                          WallTime until)
      EXCLUDES(mutex_);

  const ServiceContext& node_;
  InternalClients& clients_;
  Mutex mutex_;
  std::map<GroupId, Closing> closings_ GUARDED_BY(mutex_);
};

}  // namespace lignum::server::alerts
