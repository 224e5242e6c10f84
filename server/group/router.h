#pragma once

// Routes requests to the Raft groups on this node.
//
// Data groups store the shards of streams, and the metadata group stores the cluster metadata. The
// group host owns all groups of the node, each in a HostedGroup.

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "net/routing/routing_table.h"
#include "net/routing/shard_moves.h"
#include "net/wire/call.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "server/base/waiters.h"
#include "server/group/metadata_cache.h"
#include "server/group/requests.h"

namespace lignum::server {

struct AuditTicket;
class DataGroup;
class HostedGroup;
class MetaGroup;
class NodeFitness;

// Finds the group of a request and runs code on that group's reactor. Thread-safe.
//
// Owned by the group host; must outlive the connections. Two tables are replaced atomically while
// the router is in use: the routing table (the streams, and which groups and nodes store them), by
// the metadata group, and the table of hosted groups, by the host. A reader keeps the version that
// it obtained. A group that could not be opened has a HostedGroup without a Group; requests to it
// fail with the reason.
class Router {
 public:
  using TablePtr = std::shared_ptr<const net::RoutingTable>;
  // The data groups on this node.
  using HostedGroups = std::map<GroupId, HostedGroup*>;
  using HostedGroupsPtr = std::shared_ptr<const HostedGroups>;

  // `metadata` must outlive the router.
  explicit Router(const MetadataCache& metadata);

  // The cluster metadata other than the routing table.
  [[nodiscard]] const MetadataCache& metadata() const { return metadata_; }
  // The verdict on this node and its peers (server/replica/node_fitness.h).
  [[nodiscard]] NodeFitness& fitness() const { return *fitness_; }

  // Sets the HostedGroup of the metadata group. Called before any request. `hosted_group` must
  // outlive the router.
  void set_meta(HostedGroup* hosted_group);

  // The newest routing table; null only until the metadata group is open.
  [[nodiscard]] TablePtr table() const EXCLUDES(mutex_);
  // Called on the metadata group's reactor.
  void set_table(TablePtr table) EXCLUDES(mutex_);

  // Returns the sections of a shard of `stream`: those in the cluster metadata, and later ones
  // known to the local groups. A shard therefore stays available without the metadata group.
  [[nodiscard]] std::vector<net::Section> sections(const net::StreamRoute& stream,
                                                   ShardNumber shard) const;
  // Returns the last of sections().
  [[nodiscard]] net::Section newest_section(const net::StreamRoute& stream,
                                            ShardNumber shard) const;
  // Records that a local group has applied an entry that begins `section`, so that sections()
  // includes it before the cluster metadata does.
  void learn_section(ShardKey shard, const net::Section& section) EXCLUDES(mutex_);

  // Sends a request through this node's internal client, which finds leaders and retries. The
  // request completes within `limit`, and `call.done` runs on an arbitrary thread. It acts for the
  // node itself, unless it has both `call.address` and `acts_for`, as a forwarded request does.
  void send_request(net::Call call, Duration limit) const;
  // Set before the groups start. Without a client, send_request() fails with kUnavailable.
  using InternalClient = CopyableFunction<void(net::Call, Duration limit)>;
  void set_internal_client(InternalClient client) { internal_client_ = std::move(client); }

  // Calls `use` exactly once: with `group`, on that group's reactor, or else with a Refusal (an
  // error with hints for the client), possibly before it returns. The error is kNotLeader, naming a
  // node that should have a replica, if this node has none or deletes it before the request
  // arrives; and halted_error() if the group could not be opened. The group has not seen a refused
  // request, so a retry is safe.
  void with_group(GroupId group, Reply<DataGroup*> use) const;
  // Like with_group(), but in the time slice of `account` (Env::run_in_slice()). Later requests may
  // therefore overtake it.
  void with_group_for(std::string account, GroupId group, Reply<DataGroup*> use) const;
  // Like with_group(), but passes a refusal to `reply`, and otherwise calls `use(group, reply)`.
  template <class T, class Use>
  void on_group(GroupId group, Reply<T> reply, Use use) const {
    with_group(group, [reply = std::move(reply),
                       use = std::move(use)](std::expected<DataGroup*, Refusal> found) mutable {
      if (!found) return reply(std::unexpected(std::move(found).error()));
      use(**found, std::move(reply));
    });
  }
  // Like with_group(), for work that needs no reply. Returns the refusal if it is known at once,
  // and drops `use` on a later one.
  std::expected<void, Refusal> on_group(GroupId group,
                                        MoveOnlyFunction<void(DataGroup&)> use) const;
  // Runs `use` on the reactor of the metadata group. If that group is not open yet, `use` is
  // dropped; nothing is served before it is open.
  void on_meta(MoveOnlyFunction<void(MetaGroup&)> use) const;
  // Like on_meta(), for a request that changes the metadata. The command that `use` proposes
  // carries the request's audit event (MetaGroup::with_audit()). `audit` may be null.
  void on_meta(std::shared_ptr<AuditTicket> audit, MoveOnlyFunction<void(MetaGroup&)> use) const;
  // Calls MetaGroup::when_current() through on_meta().
  void when_current(MonotonicTime deadline, ReadWaiters::Callback use) const;
  // Like when_current(), but calls `use` in the time slice of `account`.
  void when_current_for(std::string account, MonotonicTime deadline,
                        ReadWaiters::Callback use) const;

  // The newest table of hosted groups; never null. A hosted group stays valid after it was removed
  // from the table.
  [[nodiscard]] HostedGroupsPtr hosted_groups() const EXCLUDES(mutex_);
  // Replaces the table of hosted groups.
  void set_hosted_groups(HostedGroupsPtr hosted_groups) EXCLUDES(mutex_);
  // Returns the HostedGroup of any group, including the metadata group. Null if this node has none.
  [[nodiscard]] HostedGroup* hosted_group(GroupId group) const EXCLUDES(mutex_);
  // The leader of `group`, if this node has a replica that knows it.
  [[nodiscard]] std::optional<NodeId> known_leader(GroupId group) const;
  [[nodiscard]] std::optional<NodeId> meta_leader() const { return known_leader(kMetaGroup); }
  // Returns the leader of `group` if the local replica follows it, and this node is less fit. Such
  // a replica may lag without bound, so readers should move.
  [[nodiscard]] std::optional<NodeId> fitter_leader(GroupId group) const;
  // Returns another node that should have a replica of `group`, or nullopt if there is none.
  // Successive calls rotate through these nodes, and skip silent ones unless all are.
  [[nodiscard]] std::optional<NodeId> other_replica_node(GroupId group) const;
  // Reads the wall clock and the monotonic clock.
  [[nodiscard]] Now now() const;

 private:
  // Returns a HostedGroup that has a DataGroup.
  [[nodiscard]] std::expected<HostedGroup*, Refusal> find_open(GroupId group) const;
  // Like find_open(), on the reactor of `local_group`, after a wait.
  [[nodiscard]] std::expected<DataGroup*, Refusal> current_data(
      const HostedGroup& local_group) const;
  [[nodiscard]] Refusal no_replica(GroupId group) const;
  [[nodiscard]] std::optional<net::Section> learned(ShardKey shard, std::uint32_t section) const
      EXCLUDES(mutex_);

  const MetadataCache& metadata_;
  const std::shared_ptr<NodeFitness> fitness_;
  InternalClient internal_client_;
  HostedGroup* meta_ = nullptr;
  NodeId node_;
  mutable std::atomic<std::size_t> next_replica_node_ = 0;
  mutable Mutex mutex_;
  TablePtr table_ GUARDED_BY(mutex_);
  // The sections from learn_section(), by net::stored_key() of shard and section number, until the
  // cluster metadata lists them. Almost always empty.
  std::map<ShardKey, net::Section> learned_ GUARDED_BY(mutex_);
  std::atomic<bool> has_learned_ = false;
  HostedGroupsPtr hosted_groups_ GUARDED_BY(mutex_) = std::make_shared<const HostedGroups>();
};

}  // namespace lignum::server
