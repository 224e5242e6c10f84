#include "server/backup/backup_tier_store.h"

#include <memory>
#include <utility>

#include "net/backup/repository.h"
#include "net/proto/backup.pb.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "server/base/tier_store.h"
#include "storage/log/column_bundle.h"
#include "storage/object/object_store.h"

namespace lignum::server {

Result<TierObject> BackupTierStore::load(GroupId group, const TierObjectRef& object) {
  auto connection = take_connection();
  if (!connection) return fail(Errc::kUnavailable, connection.error().message());
  auto loaded = read(*connection, group, object);
  // An idle connection lacks the keys that were added since it was opened.
  if (!loaded && loaded.error().code() == Errc::kUnsupported) {
    connection = connect_();
    if (!connection) return fail(Errc::kUnavailable, connection.error().message());
    loaded = read(*connection, group, object);
  }
  // Old versions take another request and further permissions, so they are only a last resort.
  if (!loaded && net::is_corruption(loaded.error())) {
    const auto included = connection->store->include_old_versions();
    // A passing failure must not make the object look lost, because it may have an intact version.
    if (!included && included.error().may_retry())
      return fail(Errc::kUnavailable, included.error().message());
    if (included) loaded = read(*connection, group, object);
  }
  const MutexLock lock(mutex_);
  if (loaded) {
    idle_.push_back(*std::move(connection));
    return loaded;
  }
  // New connections read the credentials and keys again, so the remedy needs no restart.
  idle_.clear();
  return fail(net::is_corruption(loaded.error()) ? Errc::kCorrupt : Errc::kUnavailable,
              loaded.error().message());
}

Result<void> BackupTierStore::check(GroupId group, const schema::BundleRecord& sublist) {
  // An idle connection may accept old versions, which a bucket need not keep.
  TRY_ASSIGN(connection, connect_());
  TRY(net::BackupRepository(*connection.store, cluster_, connection.keys)
          .bundles_of(group, sublist));
  TRY_ASSIGN(rules, connection.store->check_lifecycle(cluster_ + "/"));
  // If the key may not read the rules, the status says so. A pause would fill the disks instead.
  if (rules.verdict == storage::StoreCheck::Verdict::kUnsafe)
    return fail(Errc::kUnavailable, rules.reason);
  return {};
}

Result<BackupTierStore::Connection> BackupTierStore::take_connection() {
  {
    const MutexLock lock(mutex_);
    if (!idle_.empty()) {
      Connection connection = std::move(idle_.back());
      idle_.pop_back();
      return connection;
    }
  }
  return connect_();
}

Result<TierObject> BackupTierStore::read(const Connection& connection, GroupId group,
                                         const TierObjectRef& object) const {
  net::BackupRepository repository(*connection.store, cluster_, connection.keys);
  if (object.kind == TierObjectKind::kSublist) {
    TRY_ASSIGN(bundles, repository.bundles_of(group, *object.record));
    TierObject sublist;
    for (schema::BundleRecord& bundle : bundles) {
      sublist.bundles.push_back(std::make_shared<schema::BundleRecord>(std::move(bundle)));
    }
    return sublist;
  }
  const schema::ObjectName& name =
      object.kind == TierObjectKind::kSidecar ? object.record->sidecar() : object.record->object();
  TRY_ASSIGN(bytes, repository.get_data(name));
  // The buffer of a reply without a length may be larger than what the cache has reserved.
  bytes.shrink_to_fit();
  TRY_ASSIGN(segment, storage::open_column_bundle(group, Payload(std::move(bytes)),
                                                  net::BackupRepository::name_of(name), columns_));
  return TierObject{.segment = std::move(segment)};
}

}  // namespace lignum::server
