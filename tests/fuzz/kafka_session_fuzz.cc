// Fuzzes KafkaSession on a complete in-memory node. The input is a script for two clients: raw
// bytes, requests with arbitrary bodies, valid requests, clock advances, partial writes and
// disconnects.
//
// Replies must be in request order, no group may halt, and closed connections must hold no memory.

#include <array>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "raft/base/check.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/group/data/data_group.h"
#include "server/kafka/protocol/codec.h"
#include "server/kafka/protocol/consumer_messages.h"
#include "server/kafka/protocol/record_messages.h"
#include "storage/format/record_batch.h"
#include "tests/fuzz/fuzz.h"
#include "tests/server/batches.h"
#include "tests/server/kafka/memory_broker.h"
#include "tests/server/kafka/test_client.h"
#include "tests/server/kafka/wire.h"
#include "tests/server/sim_node.h"

namespace lignum::server::kafka {

namespace {

// Advancing time costs ticks, so scripts are kept short.
constexpr int kStepsMax = 100;

class FuzzScript {
 public:
  explicit FuzzScript(Bytes script) : script_(script) {
    CHECK(node_.start());
    broker_.emplace(node_, [this](Duration time) { node_.world.advance(time); });
    MemoryClient first(*broker_);
    CHECK(first.call(creation_of(kTopic, 2)).topics.at(0).error == Code::kNone);
    CHECK(first.call(FindCoordinator{.group = kGroup}).error == Code::kNone);
  }

  void run() {
    for (int i = 0; i < kStepsMax && !script_.empty(); ++i) step();
    for (auto& each : peers_) each.reset();
    node_.world.advance(kSecond);
    CHECK(!node_.world.dead);
    CHECK(*broker_->shared->without_login == 0);
    for (const GroupId group : {GroupId(1), GroupId(2)}) {
      CHECK(node_.host().router().on_group(group, [](DataGroup& data) {
        CHECK(data.status().corruption.empty());
        CHECK(data.pending_counts().reads_parked == 0);
        // As in Kafka, a JoinGroup or SyncGroup request outlives its connection until the
        // rebalance ends. So does its grant.
        data.coordinator().end();
      }));
    }
    // This node cannot send requests, so CreatePartitions waits until its deadline.
    if (broker_->held() > 0) node_.world.advance(5 * kSecond);
    node_.world.run();
    CHECK(broker_->held() == 0);
  }

 private:
  struct Peer {
    explicit Peer(MemoryBroker& broker) : client(broker) {}
    MemoryClient client;
    // The API keys of the pending requests, and the number of the first one.
    std::deque<std::int16_t> keys;
    std::int32_t first = 0;
    std::string replies;
    // Raw bytes and authentication may shift the request boundaries.
    bool framed = true;
  };

  void step() {
    const auto choice = script_.take<std::uint8_t>();
    side_ = choice / 128;
    std::optional<Peer>& peer = peers_.at(side_);
    if (!peer || peer->client.ended()) peer.emplace(*broker_);
    switch (choice % 8) {
      case 0:
        peer->framed = false;
        return peer->client.write(take_text());
      case 1: {
        const std::int16_t key = script_.take<std::uint8_t>();
        const std::int16_t version = script_.take<std::uint8_t>();
        return send(*peer, {.key = key, .version = version, .client = "fuzz"}, take_text());
      }
      case 2:
        return produce(*peer);
      case 3:
        return act_as_member(*peer);
      case 4:
        return take_replies(*peer, script_.take<std::uint16_t>());
      case 5:
        node_.world.advance(script_.take<std::uint8_t>() * (20 * kMillisecond));
        peer->client.session().release_idle();
        return peer->client.tick();
      case 6:
        return peer.reset();
      default:
        return peer->client.drain();
    }
  }

  std::string_view take_text() {
    return fuzz::text_of(script_.take_bytes(script_.take<std::uint16_t>()));
  }

  static void send(Peer& peer, RequestHeader header, std::string_view body) {
    if (header.key == header_of<SaslHandshake>().key && header.version == 0) peer.framed = false;
    header.correlation = peer.first + static_cast<std::int32_t>(peer.keys.size());
    peer.keys.push_back(header.key);
    peer.client.write(framed(header, body));
  }
  template <class Request>
  static void send(Peer& peer, const Request& request) {
    const RequestHeader header = header_of<Request>();
    send(peer, header, encoded(request, header.version));
  }

  // A fuzzer cannot guess a batch checksum or a member ID.
  void produce(Peer& peer) {
    const auto bits = script_.take<std::uint8_t>();
    const ProducerInfo producer_info{.id = ProducerId(script_.take<std::uint8_t>()),
                                     .epoch = static_cast<std::int16_t>(bits / 128),
                                     .base_sequence = script_.take<std::uint8_t>()};
    Produce request = produce_of(
        testing::make_batch(1U + bits / 8 % 16,
                            (bits & 1) != 0 ? std::optional(producer_info) : std::nullopt),
        bits / 2 % 2);
    if ((bits & 4) != 0) request.acks = 0;
    send(peer, request);
  }

  void act_as_member(Peer& peer) {
    const auto choice = script_.take<std::uint8_t>();
    const JoinGroup::Response& member = members_.at(side_);
    JoinGroup join = join_of(choice % 8 == 0 ? "" : member.member);
    join.session_ms = 2000;
    if ((choice & 8) != 0) join.instance = "static";
    switch (choice % 8) {
      case 2:
        return send(peer, sync_of(member));
      case 3:
        return send(peer, heartbeat_of(member));
      case 4:
        return send(peer, commit_of(choice, member));
      case 5:
        return send(
            peer,
            LeaveGroup{.group = kGroup, .member = {}, .members = {{.member = member.member}}});
      default:
        return send(peer, join);
    }
  }

  void take_replies(Peer& peer, std::size_t bytes) {
    peer.replies += peer.client.take(bytes);
    while (peer.framed) {
      Reader reader(payload_of(peer.replies), 0);
      Blob frame;
      reader(frame);
      if (!reader.ok()) return;
      peer.replies.erase(0, sizeof(std::int32_t) + frame.bytes.size());
      // Only a Produce request may have no reply.
      for (; !frame.bytes.starts_with(encoded(peer.first, 0)); ++peer.first) {
        CHECK(!peer.keys.empty() && peer.keys.front() == header_of<Produce>().key);
        peer.keys.pop_front();
      }
      CHECK(!peer.keys.empty());
      if (peer.keys.front() == header_of<JoinGroup>().key) {
        auto reported = decoded<JoinGroup::Response>(frame.bytes.substr(sizeof(std::int32_t)), 5);
        if (reported) members_.at(side_) = *std::move(reported);
      }
      peer.keys.pop_front();
      ++peer.first;
    }
  }

  fuzz::Input script_;
  testing::Cell cell_ = cell_in_memory();
  testing::SimNode node_{cell_};
  std::optional<MemoryBroker> broker_;
  // The client that this step uses.
  std::size_t side_ = 0;
  std::array<std::optional<Peer>, 2> peers_;
  std::array<JoinGroup::Response, 2> members_;
};

}  // namespace

}  // namespace lignum::server::kafka

namespace lignum::fuzz::kafka_session_fuzz {

FUZZ_TARGET(kafka_session, input) { server::kafka::FuzzScript(input).run(); }

}  // namespace lignum::fuzz::kafka_session_fuzz
