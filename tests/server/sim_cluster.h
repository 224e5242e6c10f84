#pragma once

// A cluster of simulated nodes: real hosts, groups, services and codec, over simulated disks and a
// network that the test controls.
//
// Every peer message is encoded, queued, and decoded on delivery. A link can be cut in one
// direction, which drops its messages. All nodes share one clock: run() executes ready work, and
// advance() fires timers. A node can be stopped, killed (losing unsynced data) and restarted.

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include <gtest/gtest.h>
#include "net/peer/peer_codec.h"
#include "net/peer/peer_message.h"
#include "net/wire/message_framing.h"
#include "raft/base/check.h"
#include "raft/base/function.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/messages.h"
#include "raft/output.h"
#include "server/group/data/data_group.h"
#include "server/group/host/group_files.h"
#include "server/group/meta/meta_group.h"
#include "server/group/router.h"
#include "server/replica/replica.h"
#include "tests/server/sim_node.h"

namespace lignum::server::testing {

// The body of a Raft message of type `Body`, or null if `message` is anything else.
template <class Body>
const Body* raft_body(const net::PeerMessage& message) {
  const auto* const sent = std::get_if<raft::Message>(&message.body);
  return sent == nullptr ? nullptr : std::get_if<Body>(&sent->body);
}

class SimCluster {
 public:
  explicit SimCluster(std::size_t nodes, const SegmentStoreOptions& store = {}) : cells_(nodes) {
    std::vector<ReplicaId> members;
    for (std::size_t i = 0; i < nodes; ++i) {
      members.push_back({.node = NodeId(static_cast<std::uint32_t>(i + 1)),
                         .incarnation = NodeIncarnation(100 + i)});
    }
    for (std::size_t i = 0; i < nodes; ++i) {
      cells_[i].self = members[i];
      cells_[i].members = members;
      cells_[i].groups = 1;
      cells_[i].logs = {.make = make_segmented_log(store),
                        .open = open_segmented_log(store),
                        .repair = repair_segmented_log(store)};
    }
    nodes_.resize(nodes);
  }

  [[nodiscard]] std::size_t size() const { return nodes_.size(); }
  [[nodiscard]] bool up(std::size_t i) const { return nodes_[i] != nullptr; }
  SimNode& node(std::size_t i) { return *nodes_[i]; }
  Cell& cell(std::size_t i) { return cells_[i]; }

  bool start(std::size_t i) {
    nodes_[i] = std::make_unique<SimNode>(cells_[i], alike_ ? 1 : 7 * ++starts_ + i);
    nodes_[i]->world.now.monotonic = now_;
    nodes_[i]->world.now.wall = kEpoch + now_.time_since_epoch();
    // Most tests are not about permissions.
    nodes_[i]->has_token = true;
    nodes_[i]->world.on_send([this, &host = nodes_[i]->host()](net::PeerMessage message) {
      message.feature_level = host.metadata().feature_level();
      enqueue(message);
    });
    return nodes_[i]->start();
  }
  bool start_all() {
    bool all = true;
    for (std::size_t i = 0; i < size(); ++i) all = start(i) && all;
    return all;
  }
  bool stop(std::size_t i) {
    // Five seconds, as logd has.
    const auto stopped = nodes_[i]->begin_stop();
    for (int waited = 0; !*stopped && waited < 500; ++waited) advance(10 * kMillisecond);
    run();
    nodes_[i].reset();
    return *stopped;
  }
  bool restart(std::size_t i) { return stop(i) && start(i); }
  // The process dies at once; its disk keeps what was synced.
  void kill(std::size_t i) {
    nodes_[i].reset();
    cells_[i].disk = cells_[i].disk->crash(++starts_, {});
  }

  void cut(std::size_t from, std::size_t to) { cut_.emplace(from, to); }
  void cut_off(std::size_t i) {
    for (std::size_t other = 0; other < size(); ++other) {
      cut(i, other);
      cut(other, i);
    }
  }
  void heal() { cut_.clear(); }

  // The probabilities, per thousand, that a message is dropped, duplicated or reordered.
  struct NetworkFaults {
    std::uint64_t lost = 0;
    std::uint64_t doubled = 0;
    std::uint64_t late = 0;
  };
  void set_link_conditions(const NetworkFaults& link_conditions) { weather_ = link_conditions; }
  // `look` sees and may modify every message on delivery. Returning false drops the message.
  void on_deliver(CopyableFunction<bool(net::PeerMessage&)> look) { look_ = std::move(look); }

  // From now on, calls GroupHost::on_tick() of every node once a second, as logd does. Until then
  // no node renews its lease or judges its fitness.
  void tick_hosts() { next_tick_ = now_; }

  // Nodes that start from now on are given the same seed.
  void seed_alike() { alike_ = true; }

  // A node whose disk fails is dead until it is killed and started again.
  void expect_deaths(bool expected) { deaths_expected_ = expected; }

  // Runs all ready work on every node, including message delivery.
  void run() {
    for (bool busy = true; busy;) {
      busy = false;
      for (auto& each : nodes_) {
        if (each == nullptr || !each->world.busy()) continue;
        busy = true;
        each->world.run();
      }
      for (std::size_t left = wire_.size(); left > 0; --left) {
        busy = true;
        deliver(take());
      }
    }
  }
  [[nodiscard]] MonotonicTime now() const { return now_; }
  // Moves time on, timer by timer.
  void advance(Duration duration) {
    const MonotonicTime end = now_ + duration;
    run();
    while (true) {
      const MonotonicTime next = next_wake(std::min(end, next_tick_));
      now_ = std::max(now_, next);
      if (!advance_nodes()) return;
      run();
      if (now_ >= end && next >= end) return;
    }
  }
  // Advances time until `done()` or for at most a minute. Returns `done()`.
  template <class Done>
  bool wait(Done done) {
    for (int i = 0; i < 6000; ++i) {
      if (done()) return true;
      advance(10 * kMillisecond);
    }
    return done();
  }

  // The node whose replica of `group` leads with the highest term among those that are up.
  std::optional<std::size_t> leader(GroupId group) {
    std::optional<std::size_t> found;
    Term term;
    for (std::size_t i = 0; i < size(); ++i) {
      if (!up(i)) continue;
      const ReplicaStatus status = status_of(i, group);
      if (status.role != raft::Role::kLeader || status.term < term) continue;
      found = i;
      term = status.term;
    }
    return found;
  }
  // Transfers the leadership of `group` to node `i`. Returns false after a minute.
  bool make_leader(GroupId group, std::size_t i) {
    return wait([&] {
      const auto leads = leader(group);
      if (!leads || leads == i) return leads.has_value();
      static_cast<void>(replica(*leads, group)->transfer_leadership(cells_[i].self));
      return false;
    });
  }
  // Null if the node is down or has no replica of `group`.
  Replica* replica(std::size_t i, GroupId group) {
    if (!up(i)) return nullptr;
    const auto replicas = nodes_[i]->host().replicas();
    const auto found = std::ranges::find(replicas, group, &Replica::group);
    return found == replicas.end() ? nullptr : *found;
  }
  ReplicaStatus status_of(std::size_t i, GroupId group) {
    ReplicaStatus status;
    Router& router = nodes_[i]->host().router();
    if (group == kMetaGroup) {
      router.on_meta([&status](MetaGroup& meta) { status = meta.status(); });
    } else {
      // A node without a replica of the group has the default status.
      if (router.hosted_group(group) == nullptr) return status;
      CHECK(router.on_group(group, [&status](DataGroup& data) { status = data.status(); }));
    }
    nodes_[i]->world.run();
    return status;
  }
  bool reports_full_disk(std::size_t i) {
    wire::Request request;
    request.mutable_stat();
    const auto reply = call(i, request);
    return reply && reply->response.stat().disk_full();
  }

  // Returns the reply, or nullopt after a minute.
  std::optional<ServiceReply> call(std::size_t i, wire::Request request,
                                   std::vector<std::byte> payload = {}) {
    if (request.deadline_ms() == 0) request.set_deadline_ms(60'000);
    const Pending pending = nodes_[i]->send(std::move(request), std::move(payload));
    wait([&] { return pending->has_value(); });
    return std::move(*pending);
  }

  // Waits for leaders of the metadata group and of `group`, then creates the stream. Returns its
  // ID, or nullopt after a minute.
  std::optional<std::uint64_t> make_stream(const wire::Request& request, GroupId group) {
    std::optional<std::uint64_t> stream;
    wait([&] {
      const auto leads = leader(kMetaGroup);
      if (!leads || !leader(group)) return false;
      const auto created = call(*leads, request);
      if (!created || !created->response.has_create_stream()) return false;
      stream = created->response.create_stream().stream().id();
      return true;
    });
    return stream;
  }

  // Retries like a client until a leader of `group` accepts the append.
  bool append(GroupId group, const wire::Request& request, const std::vector<std::byte>& batch) {
    for (int i = 0; i < 200; ++i) {
      if (const auto leads = leader(group)) {
        const auto answer = call(*leads, request, batch);
        if (answer && answer->response.has_append()) return true;
      }
      advance(50 * kMillisecond);
    }
    return false;
  }
  // Waits until no running node has the entry after `index` in the log of `group`.
  bool wait_until_cleaned(GroupId group, Index index) {
    return wait([&] {
      for (std::size_t i = 0; i < size(); ++i) {
        if (up(i) && status_of(i, group).log_first <= index.next()) return false;
      }
      return true;
    });
  }

  [[nodiscard]] std::size_t delivered() const { return delivered_; }

 private:
  // When a node wants to be woken, at `end` at the latest.
  [[nodiscard]] MonotonicTime next_wake(MonotonicTime end) {
    for (auto& each : nodes_) {
      if (each == nullptr) continue;
      if (const auto wake = each->world.next_wake()) end = std::min(end, *wake);
    }
    return end;
  }
  // Advances every node to the current time. Returns false if one died unexpectedly.
  bool advance_nodes() {
    const bool ticks = now_ >= next_tick_;
    if (ticks) next_tick_ = now_ + kSecond;
    for (auto& each : nodes_) {
      if (each == nullptr) continue;
      each->world.advance(now_ - each->world.now.monotonic);
      if (each->world.dead && deaths_expected_) continue;
      EXPECT_EQ(each->world.death, "");
      if (each->world.dead) return false;
      if (ticks) each->host().on_tick();
    }
    return true;
  }
  static constexpr WallTime kEpoch = wall_time(1'700'000'000'000'000);

  struct PendingMessage {
    std::size_t from = 0;
    std::size_t to = 0;
    std::vector<std::byte> bytes;
  };

  [[nodiscard]] std::size_t place_of(ReplicaId id) const { return id.node.value() - 1; }

  void enqueue(const net::PeerMessage& message) {
    const net::EncodedPeerMessage encoded = net::encode_peer_message(message);
    PendingMessage parcel{
        .from = place_of(message.from()), .to = place_of(message.to()), .bytes = encoded.head};
    for (const Payload& slice : encoded.payload) {
      parcel.bytes.insert(parcel.bytes.end(), slice.bytes().begin(), slice.bytes().end());
    }
    if (cut_.contains({parcel.from, parcel.to}) || chance(weather_.lost)) return;
    if (chance(weather_.doubled)) wire_.push_back(parcel);
    wire_.push_back(std::move(parcel));
    if (wire_.size() > 1 && chance(weather_.late)) {
      std::swap(wire_.back(), wire_[random_.below(wire_.size())]);
    }
  }
  bool chance(std::uint64_t per_mille) { return per_mille > 0 && random_.below(1000) < per_mille; }
  PendingMessage take() {
    PendingMessage parcel = std::move(wire_.front());
    wire_.pop_front();
    return parcel;
  }
  void deliver(const PendingMessage& parcel) {
    if (!up(parcel.to) || cut_.contains({parcel.from, parcel.to})) return;
    net::MessageReader reader(net::kPeerLimits);
    Bytes rest = parcel.bytes;
    while (true) {
      const std::span<std::byte> space = reader.prepare();
      const std::size_t n = std::min(space.size(), rest.size());
      CHECK(n > 0);
      std::ranges::copy(rest.first(n), space.begin());
      reader.commit(n);
      rest = rest.subspan(n);
      const auto cut_out = reader.next();
      CHECK(cut_out.has_value());
      if (!*cut_out) continue;
      auto message = net::decode_peer_message((*cut_out)->header, (*cut_out)->payload);
      CHECK(message.has_value());
      if (look_ && !look_(*message)) return;
      ++delivered_;
      nodes_[parcel.to]->host().receive(std::move(*message));
      return;
    }
  }

  std::vector<Cell> cells_;
  std::vector<std::unique_ptr<SimNode>> nodes_;
  std::deque<PendingMessage> wire_;
  std::set<std::pair<std::size_t, std::size_t>> cut_;
  MonotonicTime now_{kSecond};
  MonotonicTime next_tick_ = MonotonicTime::max();
  std::uint64_t starts_ = 0;
  std::size_t delivered_ = 0;
  bool deaths_expected_ = false;
  bool alike_ = false;
  NetworkFaults weather_;
  Random random_{1, "weather"};
  CopyableFunction<bool(net::PeerMessage&)> look_;
};

}  // namespace lignum::server::testing
