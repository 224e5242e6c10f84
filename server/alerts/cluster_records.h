#pragma once

// Reads the records for scans (scan.h) and back-tests, as a client of the cluster.
//
// Before it reads, it advances the closed time of each Raft group to the end of the scan. No record
// can get an earlier append time afterwards, so the result never changes.

#include <cstddef>
#include <future>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "net/client/client.h"
#include "net/wire/call.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/function_ref.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/access_table.h"
#include "server/alerts/rule_plan.h"
#include "server/alerts/rule_scanner.h"
#include "server/alerts/scan.h"
#include "server/group/router.h"
#include "server/service/dispatch.h"
#include "storage/format/decoded_record.h"
#include "storage/query/match_cancellation.h"

namespace lignum::net {
class AsioClient;
}

namespace lignum::server {
class InternalClients;
}

namespace lignum::server::alerts {

// Thread-safe.
class ClusterRecords {
 public:
  class Owner;

  // Both must outlive this object.
  ClusterRecords(const ServiceContext& node, InternalClients& clients)
      : node_(node), clients_(clients) {}

  // Returns an empty grant of the node's memory, in an account for the rules of `owner`.
  [[nodiscard]] net::Grant memory_of(const std::string& owner) const;

 private:
  // The last request to advance the closed time of a group.
  struct Closing {
    WallTime until{};
    MonotonicTime started{};
    std::shared_future<net::CallResult> result;
  };

  // The groups in which the streams can get records.
  [[nodiscard]] std::set<GroupId> groups_of(const std::vector<std::string>& streams) const;
  [[nodiscard]] Result<void> close(const std::set<GroupId>& groups, WallTime until,
                                   const Check& check) EXCLUDES(mutex_);
  [[nodiscard]] Result<std::shared_future<net::CallResult>> begin_closing(GroupId group,
                                                                          WallTime until)
      EXCLUDES(mutex_);

  const ServiceContext& node_;
  InternalClients& clients_;
  // The threads that sleep until their owner's quota has recovered. The pools for scans and for
  // back-tests have 128 each, so some always remain for owners who are within their quotas.
  const net::Budget sleepers_{
      {.name = "waiting scans", .units = 96, .bytes = false, .setting = {}}};
  Mutex mutex_;
  std::map<GroupId, Closing> closings_ GUARDED_BY(mutex_);
};

// Charges the CPU time that its thread uses during its lifetime to the --search-cpu of one user.
// That thread must also use and destroy it.
class ClusterRecords::Owner final : public OwnerAccess {
 public:
  // `name` is empty for rules without an owner. `check` fails once all work should end, and must
  // not block. `records` must outlive this object.
  Owner(ClusterRecords& records, std::string name, Check check);
  ~Owner() override;
  Owner(const Owner&) = delete;
  Owner& operator=(const Owner&) = delete;

  net::Grant memory() override;
  std::size_t free_memory() override;
  Result<void> pace(const Check& wanted) override;
  // Fails with kNotFound if there is no such user.
  Result<std::vector<std::string>> readable_streams() override;
  std::string permissions() override;
  Result<std::vector<std::string>> streams_allowed_by(const std::string& permissions) override;
  bool may_read(const std::string& stream) override;
  StreamId id_of(const std::string& stream) override;
  Result<std::vector<Buckets>> read(SharedRead shared, const Check& wanted) override;
  Result<void> read_backward(const BackwardRead& wanted,
                             FunctionRef<Result<bool>(const ReadRecord&)> visit) override;
  // Opens a tail with the permissions of `user`, and charges its memory and its searches to the
  // owner. It must not outlive `client`.
  [[nodiscard]] Result<std::unique_ptr<Tail>> open_tail(net::AsioClient& client,
                                                        const std::string& user,
                                                        TailOptions options);

 private:
  // Charges the CPU time since the last call. Returns how long the owner has to wait.
  Duration charge_cpu();
  [[nodiscard]] Result<std::vector<std::string>> names_readable_by(const User* user);
  // Like pace(), without the quota.
  [[nodiscard]] Result<void> check(const Check& wanted) const;
  // Clears `on_nodes` if the rules are not suited for being aggregated there.
  [[nodiscard]] Result<std::vector<Buckets>> summarize(const SharedRead& shared, bool& on_nodes,
                                                       const Check& wanted);
  // Performs one request of the scanner, or reads the records for all rules if that is null.
  [[nodiscard]] Result<void> read_records(const SharedRead& shared,
                                          const RuleScanner::Request* request, RuleScanner& scanner,
                                          query::MatchGuard& guard, const Check& wanted);

  ClusterRecords& records_;
  const ServiceContext& node_;
  const std::string name_;
  const Check check_;
  Duration cpu_time_;
  // What readable_streams() has seen. The user is null for rules without an owner.
  Router::TablePtr table_;
  std::shared_ptr<const User> user_;
  // Covers the longest list of streams that was returned.
  net::Grant names_memory_ = records_.memory_of(name_);
};

}  // namespace lignum::server::alerts
