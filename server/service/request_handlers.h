#pragma once

// The services: one function for each kind of client request. dispatch() calls them.
//
// Each service calls `respond` exactly once. The Router gives access to the routing table and to
// this node's Raft groups.

#include <atomic>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "net/proto/client.pb.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/access_table.h"
#include "server/group/router.h"
#include "server/service/call.h"
#include "server/service/dispatch.h"
#include "server/service/node_handlers.h"
#include "storage/format/offset_set.h"

namespace lignum::server {

// The append service: validates the batch, passes it to the group of its shard, and sends the
// reply.
//
// Validation runs on the connection's reactor, so that it does not delay other groups on the
// group's reactor. All later work is constant per batch (invariant A6).

void serve_append(const ServiceContext& context, Call call, Respond respond);

// The read services: read a section's batches from an offset, and get its first and next offsets.
// These and serve_trim() use this node's replica of `group` (see shard_section_routing.h).

// The parts of a Call that each read of a section needs.
struct ReadContext {
  // Holds the query of a filtering or counting read, and is otherwise null.
  std::shared_ptr<Search> search;
  // The request's memory reservation, which is enlarged to cover the reply. May be null.
  std::shared_ptr<net::Grant> memory;
  // The name of the account that is charged.
  std::string account;
  // See Call::cancelled and Call::closed.
  std::shared_ptr<const std::atomic<bool>> cancelled;
  std::shared_ptr<const std::atomic<bool>> closed;
};

void serve_read(const Router& router, GroupId group, const wire::ReadRequest& wanted,
                const ReadContext& context, MonotonicTime deadline, Respond respond);
void serve_offsets(const Router& router, GroupId group, const wire::OffsetsRequest& wanted,
                   const ReadContext& context, MonotonicTime deadline, Respond respond);

// The services for readers of many shards of one group (bulk.cc). Both omit streams on which the
// caller has no permission.

// Reads many shards, or returns their offsets, without waiting for records.
void serve_bulk(const ServiceContext& context, Call call, Respond respond);
// Waits until a shard of the group gets records, or is trimmed, moved or deleted.
void serve_watch(const ServiceContext& context, const Call& call, Respond respond);

// Reads a whole group for a backup (server/group/group_backup_reader.h).
void serve_read_group(const ServiceContext& context, const Call& call, Respond respond);

// The stream services: create, list, describe, trim, change and delete streams.

void serve_create_stream(const Router& router, const Call& call, Respond respond);
// Omits streams on which the caller has no permission.
void serve_list_streams(const Router& router, const AccessPolicy& access, const Call& call,
                        Respond respond);
// Queries the group of each shard. If a group is halted, the reply marks its shards as unavailable.
void serve_describe_stream(const Router& router, const Call& call, Respond respond);
// Deletes the records below an offset. The `account` of the request determines the reported cause.
void serve_trim(const Router& router, GroupId group, const wire::TrimRequest& wanted,
                std::string_view account, MonotonicTime deadline, Respond respond);
// Replaces records by placeholders. Like serve_trim(), it uses this node's replica of `group`.
void serve_erase(const Router& router, GroupId group, const wire::EraseRequest& wanted,
                 const ReadContext& context, MonotonicTime deadline, Respond respond);
// Returns the offsets of the request. Fails with kInvalidArgument if they are malformed, or if they
// are not 1 to kEraseRangesMax ranges.
[[nodiscard]] Result<OffsetSet> offsets_to_erase(const wire::EraseRequest& wanted);
void serve_change_stream(const Router& router, const Call& call, Respond respond);
// Deletes a stream, or undoes a deletion.
void serve_deletion(const Router& router, const Call& call, Respond respond);

// Returns the host:port at which clients reach a node. Empty if it is unknown.
using AddressOf = CopyableFunction<std::optional<std::string>(NodeId)>;

// Tells a client how to reach the nodes and groups of the cluster.
void serve_routing(const Router& router, const AddressOf& address_of, Respond respond);
// Looks up the ids of streams and the groups of their shards by name. Omits streams on which the
// caller has no permission.
void serve_resolve(const Router& router, const AccessPolicy& access, const Call& call,
                   Respond respond);
// Allocates an id for an idempotent producer.
void serve_init_producer(const Router& router, const Call& call, Respond respond);

// Lists the members from this node's copy of the cluster metadata: immediately, or once that copy
// is newer than the client's.
void serve_cluster(const ServiceContext& context, const Call& call, Respond respond);
// Adds a node to the cluster. Only the leader of the metadata group admits a node. Other nodes
// reply with kNotLeader and name the leader. A caller without the token (the cluster's shared
// secret) receives the path of this node's token file, never the token.
void serve_join(const ServiceContext& context, const Call& call, Respond respond);
// Marks a node as draining, so that its replicas move to other nodes, or clears the mark.
void serve_drain_node(const Router& router, const Call& call, Respond respond);
// Marks a node as cordoned, so that other nodes lead its groups, or clears the mark.
void serve_cordon_node(const Router& router, const Call& call, Respond respond);
// Adds Raft groups that store shards.
void serve_add_groups(const Router& router, const Call& call, Respond respond);
// Raises the cluster's feature level.
void serve_finalize(const Router& router, const Call& call, Respond respond);
void serve_remove_node(const Router& router, const Call& call, Respond respond);

// Lists users. Administrators also change them, and get their keys.

void serve_users(const ServiceContext& context, const Call& call, Respond respond);
// If this node leads the metadata group, removes the keys and external users that expired long
// enough ago (server/state/meta/user_table.h). Does not block. Called about once a minute.
void remove_expired_users(const Router& router);

// Lists and changes stream policies, saved searches, ingest rules and markers.
void serve_documents(const ServiceContext& context, Call call, Respond respond);

// Lists the load of shards, moves a shard, or shows and configures the balancer.
void serve_shards(const ServiceContext& context, const Call& call, Respond respond);
// Serves the requests that nodes send each other to move shards.
void serve_section(const ServiceContext& context, Call call, Respond respond);

// Finds, lists and deletes consumer groups, and sets their offsets.

void serve_consumers(const ServiceContext& context, const Call& call, Respond respond);

}  // namespace lignum::server
