#pragma once

// Helpers for shard move tests: internal clients for the nodes of a SimCluster, and requests.

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "net/proto/client.pb.h"
#include "net/routing/routing_table.h"
#include "net/wire/call.h"
#include "net/wire/operation.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/caller.h"
#include "server/group/meta/meta_group.h"
#include "server/service/call.h"
#include "tests/server/sim_cluster.h"
#include "tests/server/sim_node.h"

namespace lignum::server::testing {

// Delivers each internal request once to the leader of its group. Nodes that have sent requests
// must stay up for the lifetime of this object.
class InternalClients {
 public:
  explicit InternalClients(SimCluster& cluster) : cluster_(cluster) {
    for (std::size_t i = 0; i < cluster.size(); ++i) {
      if (!cluster.up(i)) continue;
      cluster.node(i).host().router().set_internal_client(
          [this](net::Call call, Duration /*limit*/) {
            calls_.push_back({.call = std::move(call)});
          });
    }
  }

  // Requests for which this is true fail.
  CopyableFunction<bool(const wire::Request&)> loses = [](const wire::Request&) { return false; };

  void advance(Duration duration) {
    for (const MonotonicTime end = cluster_.now() + duration; cluster_.now() < end;) {
      while (deliver()) cluster_.run();
      cluster_.advance(kStep);
    }
  }
  // Sends a request and waits for the reply, up to the request's deadline.
  ServiceReply call(std::size_t node, wire::Request request, std::vector<std::byte> payload = {}) {
    if (request.deadline_ms() == 0) request.set_deadline_ms(5000);
    const Pending pending = cluster_.node(node).send(std::move(request), std::move(payload));
    cluster_.run();
    for (int i = 0; i < 1000 && !*pending; ++i) advance(kStep);
    return std::move(*pending).value_or(failure(Error(Errc::kInternal, "no answer")));
  }

 private:
  static constexpr Duration kStep = 10 * kMillisecond;
  struct Open {
    net::Call call;
    Pending pending{};
  };

  // False if nothing has happened.
  bool deliver() {
    bool any = false;
    for (Open& open : std::exchange(calls_, {})) {
      if (open.pending == nullptr) {
        open.pending = send(open.call);
        any = true;
      }
      const std::optional<ServiceReply>& answer = *open.pending;
      if (!answer) {
        calls_.push_back(std::move(open));
        continue;
      }
      open.call.done(call_result_of(*answer));
      any = true;
    }
    return any;
  }

  Pending send(const net::Call& call) {
    const std::optional<std::size_t> to =
        call.address.empty()
            ? cluster_.leader(net::operation_of(call.request).leader.value_or(kMetaGroup))
            : std::stoul(call.address.substr(call.address.find(':') + 1)) - 1;
    if (!to || !cluster_.up(*to) || loses(call.request)) {
      return std::make_shared<std::optional<ServiceReply>>(failure(Error(Errc::kTimeout, "lost")));
    }
    const Bytes payload = call.payload.bytes();
    return cluster_.node(*to).send_as(Caller::node(), call.request,
                                      {payload.begin(), payload.end()});
  }

  SimCluster& cluster_;
  std::vector<Open> calls_;
};

inline wire::Request move_request(const std::string& stream, std::uint32_t shard, GroupId to) {
  wire::Request request;
  wire::MoveShardRequest& wish = *request.mutable_shards()->mutable_move();
  wish.set_stream(stream);
  wish.set_shard(shard);
  wish.set_group(to.value());
  return request;
}

// Registers the nodes' addresses in the metadata, as their connections would.
inline void greet(SimCluster& cluster) {
  for (std::size_t to = 0; to < cluster.size(); ++to) {
    if (!cluster.up(to)) continue;
    for (std::size_t i = 0; i < cluster.size(); ++i) {
      const net::NodeRoute node{.replica = cluster.cell(i).self,
                                .address = "sim:" + std::to_string(i + 1)};
      cluster.node(to).host().router().on_meta([node](MetaGroup& meta) { meta.note_node(node); });
    }
  }
  cluster.advance(kSecond);
}

}  // namespace lignum::server::testing
