#pragma once

// What this node knows about its cluster, apart from routing (router.h): the feature level, the
// token, the users, the alert rules and the documents.

#include <atomic>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>

#include "net/routing/stream_route.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/access_table.h"
#include "storage/format/feature_level.h"

namespace lignum::server {

struct DocumentSet;
struct RuleSet;

// Publishes the cluster metadata to all threads, so that a request need not visit the reactor of
// the metadata group. Thread-safe.
//
// The metadata group updates the cache after each change that it applies, before it replaces the
// routing table. The cache is therefore as old as this node's replica of that group, and only
// knows_users_within() bounds that age. The tables are immutable: a reader keeps the version that
// it obtained. Owned by the group host; must outlive the connections.
class MetadataCache {
 public:
  using UsersPtr = std::shared_ptr<const AccessTable>;

  // True if this node knows no other node in the cluster.
  [[nodiscard]] bool alone() const { return alone_; }
  void set_alone(bool alone) { alone_ = alone; }
  // Equals RoutingTable::is_forming(), without the router's lock.
  [[nodiscard]] bool is_forming() const { return forming_; }
  void set_forming(bool forming) { forming_ = forming; }
  // All producer ids that were allocated, as far as this node knows, are below this.
  [[nodiscard]] ProducerId producers_end() const { return ProducerId(producers_end_.load()); }
  void set_producers_end(ProducerId end) { producers_end_ = end.value(); }
  // As MetaState::accepted_disk_limit().
  [[nodiscard]] std::uint64_t accepted_disk_limit() const { return accepted_disk_limit_; }
  void set_accepted_disk_limit(std::uint64_t bytes) { accepted_disk_limit_ = bytes; }

  // The feature level whose formats this node may write. Set once the identity file has it.
  [[nodiscard]] FeatureLevel feature_level() const { return feature_level_; }
  void set_feature_level(FeatureLevel level) { feature_level_ = level; }
  // The highest level that this node supports. Set before the groups start.
  [[nodiscard]] FeatureLevel max_feature_level() const { return max_feature_level_; }
  void set_max_feature_level(FeatureLevel level) { max_feature_level_ = level; }
  // Code that writes a format of a later level than the first must call this before. Fails with
  // kUnsupported and a message about `feature`, such as "tiered storage".
  [[nodiscard]] Result<void> require_feature_level(FeatureLevel level,
                                                   std::string_view feature) const;
  // Fails unless the feature level and this node's settings allow a stream to become tiered.
  [[nodiscard]] Result<void> check_can_tier(const net::StreamDefaults& defaults) const;

  // The cluster's token, its shared secret (server/state/meta/cluster_map.h), as this node has it.
  // Set before the groups start.
  [[nodiscard]] std::string cluster_token() const EXCLUDES(mutex_);
  void set_cluster_token(const std::string& token) EXCLUDES(mutex_);
  // Whether the metadata records that token as current, as replaced by a rotation (the operator's
  // change to a new token), or not at all.
  [[nodiscard]] TokenState token_state() const { return token_state_; }
  void set_token_state(TokenState state) { token_state_ = state; }
  // True if a rotation has replaced the token, or this node seems to have missed a rotation because
  // most members present a TLS key derived from another token. The token then grants nothing here.
  [[nodiscard]] bool rejects_token() const {
    return missed_rotation_ || token_state() == TokenState::kRetired;
  }
  // Records whether this node has missed a token rotation. Returns the previous value.
  bool set_missed_rotation(bool missed) { return missed_rotation_.exchange(missed); }

  // The user accounts of the cluster with their keys and permissions; never null.
  [[nodiscard]] UsersPtr users() const EXCLUDES(mutex_);
  // The alert rules and their receivers; null only until the metadata group is open.
  [[nodiscard]] std::shared_ptr<const RuleSet> rules() const EXCLUDES(mutex_);
  // The stream policies, saved searches, ingest rules and markers; never null.
  [[nodiscard]] std::shared_ptr<const DocumentSet> documents() const EXCLUDES(mutex_);
  // Replaces all three at once, so the others are always as current as the users.
  void set_tables(UsersPtr users, std::shared_ptr<const RuleSet> rules,
                  std::shared_ptr<const DocumentSet> documents) EXCLUDES(mutex_);

  // False until the metadata group has confirmed, once since the start, that the users are current:
  // the state loaded at startup may predate the first user, and so wrongly show a cluster without
  // logins.
  [[nodiscard]] bool knows_users() const { return users_confirmed_at_.load() != kUnconfirmed; }
  // True if users() contains all changes that were committed more than `age` before `now`.
  [[nodiscard]] bool knows_users_within(Duration age, MonotonicTime now) const {
    return knows_users() && now - users_confirmed_at_.load() <= age;
  }
  // Records that users() was current at `time`. Called on the metadata group's reactor.
  void note_users_known(MonotonicTime time);
  // Returns true if the caller may now report to the metadata group that a user's login key was
  // used. Returns true at most 20 times per second.
  [[nodiscard]] bool may_report_key_use(MonotonicTime now) const;

 private:
  static constexpr MonotonicTime kUnconfirmed = MonotonicTime::min();

  std::atomic<bool> alone_ = true;
  std::atomic<bool> forming_ = false;
  std::atomic<std::int64_t> producers_end_ = 0;
  std::atomic<std::uint64_t> accepted_disk_limit_ = 0;
  std::atomic<FeatureLevel> feature_level_ = kFirstFeatureLevel;
  FeatureLevel max_feature_level_ = kMaxFeatureLevel;
  std::atomic<TokenState> token_state_ = TokenState::kNew;
  std::atomic<bool> missed_rotation_ = false;
  std::atomic<MonotonicTime> users_confirmed_at_ = kUnconfirmed;
  mutable std::atomic<MonotonicTime> next_key_note_ = MonotonicTime();
  mutable Mutex mutex_;
  std::string cluster_token_ GUARDED_BY(mutex_);
  UsersPtr users_ GUARDED_BY(mutex_) = std::make_shared<const AccessTable>();
  std::shared_ptr<const RuleSet> rules_ GUARDED_BY(mutex_);
  std::shared_ptr<const DocumentSet> documents_ GUARDED_BY(mutex_);
};

}  // namespace lignum::server
