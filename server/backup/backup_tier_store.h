#pragma once

// Reads the objects of a tier from the backup location. Used by logd and by the simulator.

#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "net/backup/backup_crypto.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"
#include "raft/base/types.h"
#include "server/base/tier_store.h"
#include "storage/object/object_store.h"

namespace lignum::columns {
class ColumnCache;
}

namespace lignum::server {

// Gives each concurrent download its own connection, and keeps it for the next one. Thread-safe.
class BackupTierStore final : public TierStore {
 public:
  struct Connection {
    std::shared_ptr<storage::ObjectStore> store;
    net::BackupKeys keys{};
  };
  // Called on the thread of a download. May block.
  using Connect = CopyableFunction<Result<Connection>()>;

  // `cluster` is the cluster's directory name. `columns` may be null.
  BackupTierStore(Connect connect, std::string cluster,
                  std::shared_ptr<columns::ColumnCache> columns)
      : connect_(std::move(connect)), cluster_(std::move(cluster)), columns_(std::move(columns)) {}

  Result<TierObject> load(GroupId group, const TierObjectRef& object) override EXCLUDES(mutex_);
  Result<void> check(GroupId group, const schema::BundleRecord& sublist) override;

 private:
  [[nodiscard]] Result<Connection> take_connection() EXCLUDES(mutex_);
  [[nodiscard]] Result<TierObject> read(const Connection& connection, GroupId group,
                                        const TierObjectRef& object) const;

  const Connect connect_;
  const std::string cluster_;
  const std::shared_ptr<columns::ColumnCache> columns_;
  Mutex mutex_;
  std::vector<Connection> idle_ GUARDED_BY(mutex_);
};

}  // namespace lignum::server
