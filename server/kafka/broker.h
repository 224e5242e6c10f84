#pragma once

// The Kafka front end's interface to its node, and the state shared by all connections.
//
// The front end translates Kafka requests into requests of Lignum's own (native) protocol. A group
// here is a Raft group, not a consumer group.

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>

#include "net/routing/routing_table.h"
#include "net/wire/call.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/caller.h"
#include "server/group/meta/meta_group.h"
#include "server/process/access_log.h"
#include "server/service/call.h"
#include "server/service/dispatch.h"

namespace lignum::server::kafka {

// Caches the leaders of the groups that have no replica on this node. Thread-safe.
class RemoteLeaders {
 public:
  // How long a cached leader is used before it is looked up again.
  static constexpr Duration kFresh = kSecond;

  // Returns true at most once per kFresh for each group. The caller then looks up the leader and
  // calls set().
  [[nodiscard]] bool is_due(GroupId group, MonotonicTime now) EXCLUDES(mutex_);
  void set(GroupId group, std::optional<NodeId> leader) EXCLUDES(mutex_);
  [[nodiscard]] std::optional<NodeId> get(GroupId group) EXCLUDES(mutex_);

 private:
  struct Known {
    std::optional<NodeId> leader;
    MonotonicTime due_at;
  };
  Mutex mutex_;
  std::map<GroupId, Known> known_ GUARDED_BY(mutex_);
};

// Keeps clients from flooding the node's log: allows each warning once per minute, and at most
// kPerMinuteMax distinct ones for each of kAccountsMax accounts. Some failures are reported only in
// the log, so one account must not use up the allowance of the others. Thread-safe.
class Warnings {
 public:
  static constexpr std::size_t kPerMinuteMax = 30;
  static constexpr std::size_t kAccountsMax = 32;

  // Returns true if the caller should log this warning now, and counts it as logged. All clients
  // that lack a required login share the empty `account`.
  [[nodiscard]] bool is_new(const std::string& account, const std::string& text, MonotonicTime now)
      EXCLUDES(mutex_);

 private:
  Mutex mutex_;
  std::int64_t minute_ GUARDED_BY(mutex_) = 0;
  std::map<std::string, std::set<std::string>> logged_ GUARDED_BY(mutex_);
};

// The node as a Kafka broker. Owned by App, and shared by all Kafka sessions. The functions are
// called on any reactor and never block.
struct Broker {
  const ServiceContext& node;
  // False while the node starts.
  CopyableFunction<bool()> is_open;
  // Serves a native protocol request on this node, and logs it as usual.
  CopyableFunction<void(Call, Respond)> serve;
  // Sends a native request to the node that can serve it, through the internal client.
  CopyableFunction<void(net::Call, Duration time_limit)> call_cluster;
  // Writes an event to the node's access log.
  CopyableFunction<void(const Caller&, const AccessLog::Event&)> note;
  // Writes a warning to the node's log.
  CopyableFunction<void(const std::string&)> warn;
  // The stream settings used where a client specifies none.
  net::StreamDefaults defaults;
  // The cluster's ID in the form that `logctl stat` shows.
  std::string cluster_id;
  // The setting kafka.external_address, a pattern for external_kafka_address().
  std::string external_address{};

  RemoteLeaders leaders{};
  Warnings warnings{};
};

}  // namespace lignum::server::kafka
