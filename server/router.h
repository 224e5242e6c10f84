#pragma once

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

#include "net/client/call.h"
#include "net/routing/routing_table.h"
#include "net/routing/sections.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/types.h"
#include "server/access/access_table.h"
#include "server/base/ports.h"
#include "server/group/requests.h"

namespace lignum::server {

class DataGroup;
class GroupSeat;
class MetaGroup;

// Finds the group of a request and runs code on that group's lane. May be called from any thread.
//
// Owned by the group host; must outlive the connections. Two tables are replaced as a whole while
// the router is used: the routing table, by group 0, and the table of seats, by the host. A reader
// keeps the table that it got. A group that could not be opened has a seat without a group;
// requests to it fail with the reason.
class Router {
 public:
  using TablePtr = std::shared_ptr<const net::RoutingTable>;
  // The seats of the data groups.
  using Seats = std::map<GroupId, GroupSeat*>;
  using SeatsPtr = std::shared_ptr<const Seats>;

  // Called before any request. The seat must outlive the router.
  void set_meta(GroupSeat* seat) { meta_ = seat; }
  // Sets the id of this node, and whether the cluster started with this node alone.
  void set_node(NodeId node, bool alone) {
    node_ = node;
    alone_ = alone;
  }
  // True if this node knows no other node in the cluster. May be called from any thread.
  [[nodiscard]] bool alone() const { return alone_; }

  // The newest routing table; null only until group 0 is open. May be called from any thread.
  [[nodiscard]] TablePtr table() const EXCLUDES(mutex_);
  // Called on the meta group's lane.
  void set_table(TablePtr table) EXCLUDES(mutex_);

  // All producer ids that were allocated, as far as this node knows, are below this. May be called
  // from any thread; set on the meta group's lane.
  [[nodiscard]] ProducerId producers_end() const { return ProducerId(producers_end_.load()); }
  void set_producers_end(ProducerId end) { producers_end_.store(end.value()); }

  // The cluster's token (server/meta/cluster_map.h), as this node has it; empty while it has
  // none. From any thread.
  [[nodiscard]] std::string cluster_token() const EXCLUDES(mutex_);
  // The first one stays: that of the node's own file, if there is one. Group 0 may have an older
  // one.
  void learn_cluster_token(const std::string& token) EXCLUDES(mutex_);

  // The users of the cluster, as far as this node knows; never null. From any thread.
  using UsersPtr = std::shared_ptr<const AccessTable>;
  [[nodiscard]] UsersPtr users() const EXCLUDES(mutex_);
  // Called on the meta group's lane.
  void set_users(UsersPtr users) EXCLUDES(mutex_);

  // False until group 0 has confirmed, once since the start, that the users are current: a
  // checkpoint may be older than the first user. From any thread.
  [[nodiscard]] bool knows_users() const { return knows_users_.load(); }
  void note_users_known() const { knows_users_.store(true); }
  // True at most 20 times a second: then the caller may tell group 0 that a key was used. From any
  // thread.
  [[nodiscard]] bool may_note_key(std::int64_t monotonic_us) const;

  // The sections of a shard of `stream`: those of the catalogue, and later ones that the groups of
  // this node know of. So a shard continues without group 0. From any thread.
  [[nodiscard]] std::vector<net::Section> sections(const net::StreamRoute& stream,
                                                   ShardNumber shard) const;
  [[nodiscard]] net::Section newest_section(const net::StreamRoute& stream,
                                            ShardNumber shard) const;
  // A group has applied an entry that begins this section. From any thread.
  void learn_section(ShardKey shard, const net::Section& section) EXCLUDES(mutex_);

  // Sends a request of this node through its inner client, which finds leaders and retries. It
  // ends within `limit_us`, and `call.done` runs on any thread. From any thread.
  void ask(net::Call call, std::int64_t limit_us) const;
  // Called before the groups start. Without a client, ask() fails with kUnavailable.
  using InnerClient = std::function<void(net::Call, std::int64_t limit_us)>;
  void set_inner_client(InnerClient client) { inner_client_ = std::move(client); }

  // Runs `use` on the lane of `group`. If this node has no replica of it the refusal is kNotLeader
  // and names a node that should have one. kHalted for a group that could not be opened, kNotFound
  // for one that does not exist. Then `use` is not called.
  std::expected<void, Refusal> on_group(GroupId group,
                                        std::move_only_function<void(DataGroup&)> use) const;
  // Runs `use` on the lane of the meta group. If that group is not open yet, `use` is dropped;
  // nothing is served before it is open.
  void on_meta(std::move_only_function<void(MetaGroup&)> use) const;

  // The newest table of seats; never null. A seat stays valid after it was removed from the table.
  // May be called from any thread.
  [[nodiscard]] SeatsPtr seats() const EXCLUDES(mutex_);
  // May be called from any thread.
  void set_seats(SeatsPtr seats) EXCLUDES(mutex_);
  // The seat of a group, including the meta group. Null if this node has none.
  [[nodiscard]] GroupSeat* seat(GroupId group) const EXCLUDES(mutex_);
  // The leader of the meta group, if this node knows it. May be called from any thread.
  [[nodiscard]] std::optional<NodeId> meta_leader() const;
  // Another node that should have a replica of `group`: each call names the next one. From any
  // thread.
  [[nodiscard]] std::optional<NodeId> other_holder(GroupId group) const;
  [[nodiscard]] AppendCounters& appended() { return appended_; }
  [[nodiscard]] const AppendCounters& appended() const { return appended_; }
  [[nodiscard]] Now now() const;

 private:
  [[nodiscard]] std::optional<net::Section> learned(ShardKey shard, std::uint32_t section) const
      EXCLUDES(mutex_);

  InnerClient inner_client_;
  GroupSeat* meta_ = nullptr;
  NodeId node_;
  std::atomic<bool> alone_ = true;
  std::atomic<std::int64_t> producers_end_ = 0;
  mutable std::atomic<std::size_t> next_holder_ = 0;
  mutable std::atomic<std::int64_t> next_key_note_us_ = 0;
  mutable std::atomic<bool> knows_users_ = false;
  AppendCounters appended_;
  mutable Mutex mutex_;
  TablePtr table_ GUARDED_BY(mutex_);
  // By stored key, until the catalogue lists them. Nearly always there are none.
  std::map<ShardKey, net::Section> learned_ GUARDED_BY(mutex_);
  std::atomic<bool> has_learned_ = false;
  std::string cluster_token_ GUARDED_BY(mutex_);
  UsersPtr users_ GUARDED_BY(mutex_) = std::make_shared<const AccessTable>();
  SeatsPtr seats_ GUARDED_BY(mutex_) = std::make_shared<const Seats>();
};

}  // namespace lignum::server
