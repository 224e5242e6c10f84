#pragma once

// Routes requests to the Raft groups on this node, and publishes the cluster metadata to all
// threads.
//
// Data groups store the shards of streams, and the metadata group stores the cluster metadata. The
// group host owns all groups of the node, each in a HostedGroup.

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include <string_view>
#include "net/routing/routing_table.h"
#include "net/routing/shard_moves.h"
#include "net/wire/call.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/access_table.h"
#include "server/base/env.h"
#include "server/group/compaction_queue.h"
#include "server/group/requests.h"
#include "server/group/trim_cause.h"
#include "storage/format/feature_level.h"

namespace lignum::server {

struct AuditTicket;
class DataGroup;
struct DocumentSet;
class HostedGroup;
class MetaGroup;
class NodeFitness;
struct RuleSet;
class TierCache;

// A deletion that a node has decided by itself, in the fields of its audit event.
struct AutomaticDeletion {
  std::string action;
  std::string name;
  std::string detail;
};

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

  Router();

  // The verdict on this node and its peers (server/replica/node_fitness.h).
  [[nodiscard]] NodeFitness& fitness() const { return *fitness_; }

  // Sets the HostedGroup of the metadata group. Called before any request. `hosted_group` must
  // outlive the router.
  void set_meta(HostedGroup* hosted_group) { meta_ = hosted_group; }
  // Sets the id of this node, and whether the cluster started with this node alone.
  void set_node(NodeId node, bool alone) {
    node_ = node;
    alone_ = alone;
  }
  // True if this node knows no other node in the cluster. May be called from any thread.
  [[nodiscard]] bool alone() const { return alone_; }

  // The newest routing table; null only until the metadata group is open. May be called from any
  // thread.
  [[nodiscard]] TablePtr table() const EXCLUDES(mutex_);
  // Called on the metadata group's reactor.
  void set_table(TablePtr table) EXCLUDES(mutex_);

  // The feature level whose formats this node may write, and the highest one that it supports. May
  // be called from any thread.
  [[nodiscard]] FeatureLevel feature_level() const { return feature_level_.load(); }
  [[nodiscard]] FeatureLevel max_feature_level() const { return max_feature_level_; }
  // Code that writes a format of a later level than the first must call this before. Fails with
  // kUnsupported and a message about `feature`, such as "tiered storage".
  [[nodiscard]] Result<void> require_feature_level(FeatureLevel level,
                                                   std::string_view feature) const;
  // Fails unless the feature level and this node's settings allow a stream to become tiered.
  [[nodiscard]] Result<void> check_can_tier(const net::StreamDefaults& defaults) const;
  // Called once the identity file has the level.
  void set_feature_level(FeatureLevel level) { feature_level_.store(level); }
  // Called before the groups start.
  void set_max_feature_level(FeatureLevel level) { max_feature_level_ = level; }

  // Equals table()->is_forming(), without the lock. May be called from any thread.
  [[nodiscard]] bool is_forming() const { return forming_.load(); }

  // All producer ids that were allocated, as far as this node knows, are below this. May be called
  // from any thread; set on the metadata group's reactor.
  [[nodiscard]] ProducerId producers_end() const { return ProducerId(producers_end_.load()); }
  void set_producers_end(ProducerId end) { producers_end_.store(end.value()); }
  // As MetaState::accepted_disk_limit(), and with the same threads.
  [[nodiscard]] std::uint64_t accepted_disk_limit() const { return accepted_disk_limit_.load(); }
  void set_accepted_disk_limit(std::uint64_t bytes) { accepted_disk_limit_.store(bytes); }

  // The cluster's token, its shared secret (server/state/meta/cluster_map.h), as this node has it.
  // May be called from any thread.
  [[nodiscard]] std::string cluster_token() const EXCLUDES(mutex_);
  // Called before the groups start.
  void set_cluster_token(const std::string& token) EXCLUDES(mutex_);
  // Whether this node's copy of the cluster metadata records that token as current, as replaced by
  // a rotation (the operator's change to a new token), or not at all. May be called from any
  // thread.
  [[nodiscard]] TokenState token_state() const { return token_state_.load(); }
  void set_token_state(TokenState state) { token_state_.store(state); }
  // True if a rotation has replaced the token, or this node seems to have missed a rotation because
  // most members present a TLS key derived from another token. The token then grants nothing here.
  // May be called from any thread.
  [[nodiscard]] bool rejects_token() const {
    return missed_rotation_.load() || token_state() == TokenState::kRetired;
  }
  // Records whether this node has missed a token rotation. Returns the previous value.
  bool set_missed_rotation(bool missed) { return missed_rotation_.exchange(missed); }

  // The user accounts of the cluster with their keys and permissions, as far as this node knows;
  // never null. May be called from any thread.
  using UsersPtr = std::shared_ptr<const AccessTable>;
  [[nodiscard]] UsersPtr users() const EXCLUDES(mutex_);
  // Called on the metadata group's reactor.
  void set_users(UsersPtr users) EXCLUDES(mutex_);

  // False until the metadata group has confirmed, once since the start, that the users are current:
  // the state loaded at startup may predate the first user, and so wrongly show a cluster without
  // logins. May be called from any thread.
  [[nodiscard]] bool knows_users() const { return users_confirmed_at_.load() != kUnconfirmed; }
  // True if users() contains all changes that were committed more than `age` ago.
  [[nodiscard]] bool knows_users_within(Duration age) const;
  // Records that the metadata group has confirmed, with a Raft read index requested at
  // `requested_at`, that users() was current at that time. Called on the metadata group's reactor.
  void note_users_known(MonotonicTime requested_at) const;
  // Asks the metadata group for such a confirmation, so that requests need not wait for one. If it
  // arrives, `confirmed` is called on that group's reactor. May be called from any thread.
  void refresh_users(Task confirmed = [] {}) const;
  // Returns true if the caller may now report to the metadata group that a user's login key was
  // used. Returns true at most 20 times per second. `monotonic` is the current time. May be called
  // from any thread.
  [[nodiscard]] bool may_report_key_use(MonotonicTime monotonic) const;

  // The alert rules and their receivers, as far as this node knows; null only until the metadata
  // group is open. May be called from any thread; set on the metadata group's reactor.
  [[nodiscard]] std::shared_ptr<const RuleSet> rules() const EXCLUDES(mutex_);
  void set_rules(std::shared_ptr<const RuleSet> rules) EXCLUDES(mutex_);

  // The stream policies, saved searches, ingest rules and markers; never null. They are published
  // together with users(), so they are as current as those. May be called from any thread; set on
  // the metadata group's reactor.
  [[nodiscard]] std::shared_ptr<const DocumentSet> documents() const EXCLUDES(mutex_);
  void set_documents(std::shared_ptr<const DocumentSet> documents) EXCLUDES(mutex_);

  // Returns the sections of a shard of `stream`: those in the cluster metadata, and later ones
  // known to the local groups. A shard therefore stays available without the metadata group. May be
  // called from any thread.
  [[nodiscard]] std::vector<net::Section> sections(const net::StreamRoute& stream,
                                                   ShardNumber shard) const;
  // Returns the last of sections().
  [[nodiscard]] net::Section newest_section(const net::StreamRoute& stream,
                                            ShardNumber shard) const;
  // Records that a local group has applied an entry that begins `section`, so that sections()
  // includes it before the cluster metadata does. May be called from any thread.
  void learn_section(ShardKey shard, const net::Section& section) EXCLUDES(mutex_);

  // Sends a request through this node's internal client, which finds leaders and retries. The
  // request completes within `limit`, and `call.done` runs on an arbitrary thread. It acts for the
  // node itself, unless it has both `call.address` and `acts_for`, as a forwarded request does. May
  // be called from any thread.
  void send_request(net::Call call, Duration limit) const;
  // Set before the groups start. Without a client, send_request() fails with kUnavailable.
  using InternalClient = std::function<void(net::Call, Duration limit)>;
  void set_internal_client(InternalClient client) { internal_client_ = std::move(client); }

  // Records a deletion in the audit log, best effort. May be called from any thread.
  void audit(const AutomaticDeletion& deletion) const { auditor_(deletion); }
  // Set before the groups start. Without an auditor, audit() does nothing.
  using Auditor = std::function<void(const AutomaticDeletion&)>;
  void set_auditor(Auditor auditor) { auditor_ = std::move(auditor); }

  // Runs `use` on the reactor of `group`. Otherwise returns a Refusal (an error with hints for the
  // client) and does not call `use`. The error is kNotLeader, naming a node that should have a
  // replica, if this node has none; kHalted if the group could not be opened; and kNotFound if the
  // group does not exist.
  std::expected<void, Refusal> on_group(GroupId group,
                                        std::move_only_function<void(DataGroup&)> use) const;
  // Like on_group(), but in the time slice of `account` (Env::run_in_slice()). Later calls of
  // on_group() may therefore overtake it.
  std::expected<void, Refusal> on_group_for(std::string account, GroupId group,
                                            std::move_only_function<void(DataGroup&)> use) const;
  // Runs `use` on the reactor of the metadata group. If that group is not open yet, `use` is
  // dropped; nothing is served before it is open.
  void on_meta(std::move_only_function<void(MetaGroup&)> use) const;
  // Like on_meta(), for a request that changes the metadata. The command that `use` proposes
  // carries the request's audit event (MetaGroup::with_audit()). `audit` may be null.
  void on_meta(std::shared_ptr<AuditTicket> audit,
               std::move_only_function<void(MetaGroup&)> use) const;

  // The newest table of hosted groups; never null. A hosted group stays valid after it was removed
  // from the table. May be called from any thread.
  [[nodiscard]] HostedGroupsPtr hosted_groups() const EXCLUDES(mutex_);
  // Replaces the table of hosted groups. May be called from any thread.
  void set_hosted_groups(HostedGroupsPtr hosted_groups) EXCLUDES(mutex_);
  // Returns the HostedGroup of any group, including the metadata group. Null if this node has none.
  [[nodiscard]] HostedGroup* hosted_group(GroupId group) const EXCLUDES(mutex_);
  // The leader of the metadata group, if this node knows it. May be called from any thread.
  [[nodiscard]] std::optional<NodeId> meta_leader() const;
  // Returns the leader of `group` if the local replica follows it, and this node is less fit. Such
  // a replica may lag without bound, so readers should move. May be called from any thread.
  [[nodiscard]] std::optional<NodeId> fitter_leader(GroupId group) const;
  // Returns another node that should have a replica of `group`, or nullopt if there is none.
  // Successive calls rotate through these nodes, and skip silent ones unless all are. May be called
  // from any thread.
  [[nodiscard]] std::optional<NodeId> other_replica_node(GroupId group) const;
  // The totals appended on this node, for the metrics.
  [[nodiscard]] AppendCounters& appended() { return appended_; }
  [[nodiscard]] const AppendCounters& appended() const { return appended_; }
  // The totals of the trims that this node has proposed, for the metrics.
  [[nodiscard]] TrimCounters& trimmed() { return trimmed_; }
  [[nodiscard]] const TrimCounters& trimmed() const { return trimmed_; }
  // Shared by the data groups of this node.
  [[nodiscard]] CompactionQueue& compactions() { return compactions_; }
  [[nodiscard]] const CompactionQueue& compactions() const { return compactions_; }
  // Null if the node has no backup location. Set before the groups start.
  [[nodiscard]] TierCache* tier_cache() const { return tier_cache_.get(); }
  void set_tier_cache(std::shared_ptr<TierCache> cache) { tier_cache_ = std::move(cache); }
  // Reads the wall clock and the monotonic clock.
  [[nodiscard]] Now now() const;

 private:
  [[nodiscard]] std::optional<net::Section> learned(ShardKey shard, std::uint32_t section) const
      EXCLUDES(mutex_);

  const std::shared_ptr<NodeFitness> fitness_;
  InternalClient internal_client_;
  Auditor auditor_ = [](const AutomaticDeletion& /*deletion*/) {};
  HostedGroup* meta_ = nullptr;
  NodeId node_;
  std::atomic<bool> alone_ = true;
  std::atomic<bool> forming_ = false;
  std::atomic<FeatureLevel> feature_level_ = kFirstFeatureLevel;
  FeatureLevel max_feature_level_ = kMaxFeatureLevel;
  std::atomic<std::int64_t> producers_end_ = 0;
  std::atomic<std::uint64_t> accepted_disk_limit_ = 0;
  mutable std::atomic<std::size_t> next_replica_node_ = 0;
  mutable std::atomic<MonotonicTime> next_key_note_ = MonotonicTime();
  static constexpr MonotonicTime kUnconfirmed = MonotonicTime::min();
  mutable std::atomic<MonotonicTime> users_confirmed_at_ = kUnconfirmed;
  std::atomic<TokenState> token_state_ = TokenState::kNew;
  std::atomic<bool> missed_rotation_ = false;
  AppendCounters appended_;
  TrimCounters trimmed_;
  CompactionQueue compactions_;
  std::shared_ptr<TierCache> tier_cache_;
  mutable Mutex mutex_;
  TablePtr table_ GUARDED_BY(mutex_);
  // The sections from learn_section(), by net::stored_key() of shard and section number, until the
  // cluster metadata lists them. Almost always empty.
  std::map<ShardKey, net::Section> learned_ GUARDED_BY(mutex_);
  std::atomic<bool> has_learned_ = false;
  std::shared_ptr<const RuleSet> rules_ GUARDED_BY(mutex_);
  std::shared_ptr<const DocumentSet> documents_ GUARDED_BY(mutex_);
  std::string cluster_token_ GUARDED_BY(mutex_);
  UsersPtr users_ GUARDED_BY(mutex_) = std::make_shared<const AccessTable>();
  HostedGroupsPtr hosted_groups_ GUARDED_BY(mutex_) = std::make_shared<const HostedGroups>();
};

}  // namespace lignum::server
