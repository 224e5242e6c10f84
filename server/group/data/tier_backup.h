#pragma once

// Serves the requests of a backup that concern a data group's tier (docs/design/0057-tiering.md).
// All functions are called on the group's reactor.

#include <cstddef>

#include "net/proto/backup.pb.h"
#include "net/proto/commands.pb.h"
#include "raft/base/time.h"
#include "server/group/group_backup_reader.h"
#include "server/group/requests.h"

namespace lignum::server {

class DataGroup;

// Replies with the current tier version and a page of the sublists, from the index `from` on.
void read_sublists(DataGroup& group, std::size_t from, MonotonicTime deadline,
                   Reply<schema::BundleList> reply);

// Commits a publication, and replies with the new tier version if it took effect. Fails like
// ShardState::check_publish(), with kNotLeader, and with kOtherHistory if the sublists do not match
// the log, as after a lost quorum. The cluster must have kTieringLevel.
void publish_sublists(DataGroup& group, schema::PublishBundles command, MonotonicTime deadline,
                      Reply<WallTime> reply);

// Like GroupBackupReader::batches(), but includes the offloaded batches. Fails with kCorrupt if an
// object is lost, and with kUnavailable if the store fails.
void read_all_batches(DataGroup& group, const GroupBatchesRequest& request,
                      Reply<GroupBatches> reply);

}  // namespace lignum::server
