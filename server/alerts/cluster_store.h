#pragma once

// Blocking access to the stream __alerts and to the metadata group, for the threads of the alert
// service.

#include <atomic>
#include <cstddef>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "net/proto/alert_log.pb.h"
#include "net/proto/rules.pb.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/function_ref.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/alerts/cluster_records.h"
#include "server/alerts/state_log.h"
#include "server/group/requests.h"
#include "server/service/dispatch.h"
#include "server/state/meta/rule_table.h"
#include "storage/format/feature_level.h"

namespace lignum::net {
class AsioClient;
}

namespace lignum::server {
class InternalClients;
class MetaGroup;
}  // namespace lignum::server

namespace lignum::server::alerts {

// Thread-safe.
class ClusterStore final : public AlertStore {
 public:
  // Both must outlive this object.
  ClusterStore(const ServiceContext& node, InternalClients& clients)
      : node_(node), clients_(clients) {}

  Result<Bounds> open() override;
  FeatureLevel feature_level() override { return node_.metadata.feature_level(); }
  std::shared_ptr<const RuleSet> rules() override { return node_.metadata.rules(); }
  Result<void> read(Bounds bounds, FunctionRef<void(std::string_view)> visit) override;
  Result<void> append(Offset expected, std::vector<Record> records) override;

  // Fails with kNotLeader unless this node believes that it leads the metadata group.
  [[nodiscard]] Result<void> check_leader() const;
  // Waits until this node's metadata includes every change that was committed before the call.
  [[nodiscard]] Result<void> confirm_metadata();
  // Changes the rules or receivers, and waits until this node has applied the change. The event of
  // `audit`, which may be null, commits with it. For `author`, see MetaGroup::change_rules().
  [[nodiscard]] Result<void> propose(schema::RuleCommand command, const std::string& author,
                                     std::shared_ptr<AuditTicket> audit);
  // Returns the newest events of `rule`, newest first. `is_visible` gets the rule as it was at the
  // time of an event. The read is charged to `reader`, and `memory` is enlarged to cover the events
  // and their JSON.
  [[nodiscard]] Result<std::vector<schema::AlertEvent>> history(
      const schema::AlertRule& rule, std::size_t limit,
      const CopyableFunction<bool(const schema::AlertRule&)>& is_visible,
      ClusterRecords::Owner& reader, net::Grant& memory);
  // Returns a client that may modify __alerts.
  [[nodiscard]] Result<std::shared_ptr<net::AsioClient>> own_client() EXCLUDES(mutex_);
  // Ends all current and future calls.
  void cancel() EXCLUDES(mutex_);

 private:
  using MetaCall = MoveOnlyFunction<void(MetaGroup&, MonotonicTime deadline, Reply<Done>)>;

  // Runs `call` on the reactor of the metadata group, and waits for its reply.
  [[nodiscard]] Result<void> call_meta(MetaCall call);

  const ServiceContext& node_;
  InternalClients& clients_;
  std::atomic<bool> canceled_ = false;
  Mutex mutex_;
  // Not the node's shared client, so that conditional appends never wait behind those of users.
  std::shared_ptr<net::AsioClient> client_ GUARDED_BY(mutex_);
  std::string client_token_ GUARDED_BY(mutex_);
};

}  // namespace lignum::server::alerts
