#include "server/group/metadata_cache.h"

#include <fmt/format.h>

#include <algorithm>
#include <memory>
#include <string>
#include <string_view>

#include "net/routing/stream_route.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "server/state/meta/document_table.h"
#include "storage/format/feature_level.h"

namespace lignum::server {

Result<void> MetadataCache::check_can_tier(const net::StreamDefaults& defaults) const {
  TRY(require_feature_level(kTieringLevel, "a local retention"));
  if (defaults.has_backup_url) return {};
  return fail(Errc::kInvalidArgument,
              "a local retention (remote.storage.enable) moves old records to the backup location, "
              "but there is none; set backup.url on every node");
}

Result<void> MetadataCache::require_feature_level(FeatureLevel level,
                                                  std::string_view feature) const {
  const FeatureLevel current = feature_level();
  if (current >= level) return {};
  return fail(Errc::kUnsupported,
              fmt::format("{} needs feature level {}, but the cluster has {}; upgrade all nodes, "
                          "then run 'logctl cluster finalize'",
                          feature, level.value(), current.value()));
}

std::string MetadataCache::cluster_token() const {
  const MutexLock lock(mutex_);
  return cluster_token_;
}

void MetadataCache::set_cluster_token(const std::string& token) {
  const MutexLock lock(mutex_);
  cluster_token_ = token;
}

MetadataCache::UsersPtr MetadataCache::users() const {
  const MutexLock lock(mutex_);
  return users_;
}

std::shared_ptr<const RuleSet> MetadataCache::rules() const {
  const MutexLock lock(mutex_);
  return rules_;
}

std::shared_ptr<const DocumentSet> MetadataCache::documents() const {
  const MutexLock lock(mutex_);
  return documents_ ? documents_ : std::make_shared<const DocumentSet>();
}

void MetadataCache::set_tables(UsersPtr users, std::shared_ptr<const RuleSet> rules,
                               std::shared_ptr<const DocumentSet> documents) {
  const MutexLock lock(mutex_);
  // The old tables are freed after the lock is released.
  users_.swap(users);
  rules_.swap(rules);
  documents_.swap(documents);
}

void MetadataCache::note_users_known(MonotonicTime time) {
  users_confirmed_at_ = std::max(time, users_confirmed_at_.load());
}

bool MetadataCache::may_report_key_use(MonotonicTime now) const {
  constexpr Duration kInterval = 50 * kMillisecond;
  MonotonicTime next = next_key_note_.load();
  return now >= next && next_key_note_.compare_exchange_strong(next, now + kInterval);
}

}  // namespace lignum::server
