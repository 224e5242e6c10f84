// Tests peer links without sockets: admission, addresses and message order.

#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "jepsen/sim/env/sim_disk.h"
#include "net/peer/peer_codec.h"
#include "net/peer/peer_message.h"
#include "net/proto/client.pb.h"
#include "net/routing/routing_table.h"
#include "net/wire/cluster_lineage.h"
#include "net/wire/message_framing.h"
#include "net/wire/session.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "raft/messages.h"
#include "server/peer/address_book.h"
#include "server/peer/inbound_session.h"
#include "server/peer/join.h"
#include "server/peer/outbound_session.h"
#include "storage/format/checksums.h"
#include "storage/io/data_layout.h"
#include "storage/io/file.h"
#include "storage/node/identity_file.h"

namespace lignum::server::peer_test {
namespace {

constexpr ReplicaId kOne{.node = NodeId(1), .incarnation = NodeIncarnation(11)};
constexpr ReplicaId kTwo{.node = NodeId(2), .incarnation = NodeIncarnation(22)};

net::PeerMessage heartbeat() {
  return {.group = GroupId(1),
          .incarnation = GroupIncarnation(5),
          .body = raft::Message{
              .from = kOne, .to = kTwo, .recovery = 0, .body = raft::Heartbeat{.term = Term(3)}}};
}

net::PeerMessage entries(std::size_t bytes) {
  Entry entry;
  entry.header.group = GroupIncarnation(5);
  entry.header.index = Index(1);
  entry.header.term = Term(1);
  entry.payload = Payload(std::vector<std::byte>(bytes));
  entry.header.payload_bytes = static_cast<std::uint32_t>(bytes);
  entry.header.payload_crc = crc32c(entry.payload.bytes());
  return {.group = GroupId(1),
          .incarnation = GroupIncarnation(5),
          .body = raft::Message{
              .from = kOne,
              .to = kTwo,
              .recovery = 0,
              .body = raft::AppendEntries{.term = Term(1), .entries = {std::move(entry)}}}};
}

// Drains the queue in chunks of at most `step` bytes and decodes the messages.
std::vector<net::PeerMessage> drain(PeerQueue& queue, std::size_t step = 1000) {
  net::MessageReader reader(net::kPeerLimits);
  std::vector<net::PeerMessage> all;
  std::array<Bytes, 4> buffers;
  while (queue.output(buffers) > 0) {
    const Bytes chunk = buffers[0].first(std::min(step, buffers[0].size()));
    std::size_t copied = 0;
    while (copied < chunk.size()) {
      const std::span<std::byte> space = reader.prepare();
      const std::size_t count = std::min(space.size(), chunk.size() - copied);
      std::memcpy(space.data(), chunk.data() + copied, count);
      reader.commit(count);
      copied += count;
    }
    queue.sent(chunk.size());
    while (true) {
      auto next = reader.next();
      EXPECT_TRUE(next);
      if (!next || !*next) break;
      auto message = net::decode_peer_message((*next)->header, (*next)->payload);
      EXPECT_TRUE(message) << message.error().describe();
      if (message) all.push_back(std::move(*message));
    }
  }
  return all;
}

bool is_heartbeat(const net::PeerMessage& message) {
  const auto& raft = std::get<raft::Message>(message.body);
  return std::holds_alternative<raft::Heartbeat>(raft.body);
}

TEST(PeerQueue, HeartbeatsOvertakeQueuedEntries) {
  PeerQueue queue;
  for (int i = 0; i < 5; ++i) ASSERT_TRUE(queue.push(entries(100'000)));
  ASSERT_TRUE(queue.push(heartbeat()));
  const auto sent = drain(queue);
  ASSERT_EQ(sent.size(), 6U);
  EXPECT_FALSE(is_heartbeat(sent[0]));
  EXPECT_TRUE(is_heartbeat(sent[1]));
  EXPECT_TRUE(queue.empty());
}

TEST(PeerQueue, FullQueueRejectsEntriesButAcceptsHeartbeats) {
  PeerQueue queue;
  std::size_t taken = 0;
  while (queue.push(entries(8'000'000))) ++taken;
  EXPECT_GE(taken, PeerQueue::kBulkBytesMax / 8'000'000 - 1);
  EXPECT_TRUE(queue.push(heartbeat()));
  EXPECT_EQ(drain(queue, 1'000'000).size(), taken + 1);
}

class PeerHello : public ::testing::Test {
 protected:
  [[nodiscard]] Result<net::NodeRoute> greet(const net::NodeRoute& from) const {
    return check_peer_hello(peer_hello(cluster, from, kTwo.node), self, members);
  }
  static Errc refused(const Result<net::NodeRoute>& greeted) {
    EXPECT_FALSE(greeted);
    return greeted ? Errc::kInternal : greeted.error().code();
  }

  storage::ClusterId cluster{.bytes = {std::byte{7}}};
  storage::NodeIdentity self{
      .cluster = cluster, .node = kTwo.node, .incarnation = kTwo.incarnation, .members = {}};
  net::NodeRoute one{.replica = kOne, .address = "127.0.0.1:7400", .start = 4, .boot_id = 9};
  std::vector<net::NodeRoute> members = {one};
};

TEST_F(PeerHello, AcceptsMember) {
  const auto greeted = greet(one);
  ASSERT_TRUE(greeted) << greeted.error().describe();
  EXPECT_EQ(*greeted, one);
  one.start = 5;
  one.boot_id = 1;
  EXPECT_TRUE(greet(one));
}

TEST_F(PeerHello, AnotherClusterIsRefused) {
  cluster.bytes[0] = std::byte{8};
  EXPECT_EQ(refused(greet(one)), Errc::kPermissionDenied);
}

TEST_F(PeerHello, AnOldCopyIsRefused) {
  net::NodeRoute copy = one;
  copy.start = 3;
  EXPECT_EQ(refused(greet(copy)), Errc::kCorrupt);
  // Started as often as the original, but not the same start.
  copy.start = 4;
  copy.boot_id = 10;
  EXPECT_EQ(refused(greet(copy)), Errc::kCorrupt);
}

TEST(StartNumber, SurvivesCorruptionOfOneFile) {
  jepsen::SimDisk disk;
  const auto root = disk.root();
  EXPECT_EQ(count_start(*root, 7).value().number, 1U);
  EXPECT_EQ(count_start(*root, 7).value().number, 2U);
  constexpr std::string_view kRubbish = "twelve bytes";
  const Bytes rubbish = std::as_bytes(std::span(kRubbish));
  ASSERT_TRUE(storage::replace_file(*root, storage::kStartsFileName, rubbish));
  EXPECT_EQ(count_start(*root, 7).value().number, 3U);
  ASSERT_TRUE(storage::replace_file(*root, storage::kStartsCopyName, rubbish));
  EXPECT_EQ(count_start(*root, 7).value().number, 4U);
}

TEST(AddressFile, SkipsMalformedLines) {
  jepsen::SimDisk disk;
  const auto root = disk.root();
  const StoredAddresses addresses = {
      .others = {{NodeId(2), "10.0.0.2:7400"}, {NodeId(3), "[::1]:7400"}}, .own = "a:1"};
  EXPECT_EQ(AddressFile(*root).load().value(), StoredAddresses());
  ASSERT_TRUE(AddressFile(*root).store(addresses));
  EXPECT_EQ(AddressFile(*root).load().value(), addresses);
  constexpr std::string_view kOdd =
      "2 10.0.0.2:7400\nx\n0 a:1\nself a:1\nx b:1\n4 nowhere\n3 [::1]:7400";
  ASSERT_TRUE(
      storage::replace_file(*root, storage::kAddressesFileName, std::as_bytes(std::span(kOdd))));
  EXPECT_EQ(AddressFile(*root).load().value(), addresses);
}

constexpr NodeId kThree{3};

TEST(AddressTable, PrefersAddressOfLatestStart) {
  AddressTable book;
  EXPECT_TRUE(book.learn({.node = kThree, .address = "old:1", .start = 4}));
  EXPECT_TRUE(book.learn({.node = kThree, .address = "new:1", .start = 5}));
  // A node that was away passes on what it knew.
  EXPECT_FALSE(book.learn({.node = kThree, .address = "old:1", .start = 4}));
  // The node restarted at the same address.
  EXPECT_FALSE(book.learn({.node = kThree, .address = "new:1", .start = 6}));
  EXPECT_EQ(book.find(kThree), "new:1");
  EXPECT_EQ(book.candidates(kThree), std::vector<std::string>{"new:1"});
}

TEST(AddressTable, GuessesAreTriedUntilTheNodeReportsItsAddress) {
  using Places = std::vector<std::string>;
  AddressTable book;
  static_cast<void>(book.learn({.node = kThree, .address = "old:1", .start = 4}));
  book.guess(kThree, "edited:1");
  book.add_seed_address("join:1");
  EXPECT_EQ(book.candidates(kThree), (Places{"edited:1", "old:1", "join:1"}));
  EXPECT_EQ(book.candidates(NodeId(9)), Places{"join:1"});
  // Others still pass on the old address: that proves nothing.
  static_cast<void>(book.learn({.node = kThree, .address = "old:1", .start = 4}));
  EXPECT_EQ(book.find(kThree), "edited:1");
  book.answered("join:1");
  EXPECT_EQ(book.candidates(kThree), (Places{"edited:1", "old:1"}));
  static_cast<void>(book.learn({.node = kThree, .address = "new:1", .start = 5}));
  EXPECT_EQ(book.candidates(kThree), Places{"new:1"});
}

// The old address of a node may be the new one of another.
TEST(AddressTable, TheHelloOfANodeReplacesAGuess) {
  const net::KnownAddress hello{.node = kThree, .address = "new:1", .start = 5};
  AddressTable empty;
  empty.guess(kThree, "file:1");
  EXPECT_TRUE(empty.observe(hello));
  EXPECT_EQ(empty.find(kThree), "new:1");

  AddressTable reported;
  reported.guess(kThree, "file:1");
  static_cast<void>(reported.learn(hello));
  EXPECT_EQ(reported.find(kThree), "file:1");
  static_cast<void>(reported.observe({.node = kThree, .address = "old:1", .start = 4}));
  EXPECT_EQ(reported.find(kThree), "file:1");
  static_cast<void>(reported.observe(hello));
  EXPECT_EQ(reported.candidates(kThree), std::vector<std::string>{"new:1"});
}

TEST(AddressTable, EqualAddressesHaveEqualHash) {
  AddressTable one;
  AddressTable two;
  static_cast<void>(one.learn({.node = kThree, .address = "a:1", .start = 4}));
  EXPECT_NE(one.hash(), two.hash());
  for (const net::KnownAddress& each : one.all()) static_cast<void>(two.learn(each));
  two.guess(kThree, "b:1");
  EXPECT_EQ(one.hash(), two.hash());
}

// Records the callbacks of an InboundSession, and feeds it bytes.
struct Listener {
  Listener() {
    shared.identity.node = kTwo.node;
    shared.admit = [this](const net::ConnectionInfo& facts,
                          const wire::NodeHello&) -> Result<void> {
      if (facts.has_token || (facts.local && !locked)) return {};
      return fail(Errc::kUnauthenticated, "no token");
    };
    shared.wrong_cluster = [this](NodeId node) { wrong_cluster.push_back(node); };
    shared.members = [] { return std::vector<net::NodeRoute>(); };
    shared.greeted = [this](const net::NodeRoute& node) { greeted.push_back(node.address); };
    shared.misdirected = [this](NodeId node) { lost.push_back(node); };
    shared.gossip = [this](const net::NodeGossip& each) { gossip.push_back(each); };
    shared.receive = [this](const net::PeerMessage&) { ++received; };
    shared.report = [this](const std::string& text) { report = text; };
  }
  static void feed(InboundSession& inbound, Bytes bytes) {
    while (!bytes.empty()) {
      const std::span<std::byte> space = inbound.prepare();
      const std::size_t count = std::min(space.size(), bytes.size());
      std::memcpy(space.data(), bytes.data(), count);
      inbound.commit(count);
      bytes = bytes.subspan(count);
    }
    static_cast<void>(inbound.advance());
  }

  InboundSession::Shared shared;
  std::vector<std::string> greeted;
  std::vector<NodeId> lost;
  std::vector<NodeId> wrong_cluster;
  // The cluster has users.
  bool locked = false;
  std::vector<net::NodeGossip> gossip;
  int received = 0;
  std::string report;
};

std::vector<std::byte> hello_to(NodeId node) {
  return net::encode_message(peer_hello({}, {.replica = kOne, .address = "one:1"}, node), {});
}

TEST(InboundSession, MisdirectedHelloIsRejectedButRecorded) {
  Listener here;
  InboundSession inbound(here.shared, {.peer = "here:1", .local = true});
  Listener::feed(inbound, hello_to(kThree));
  Listener::feed(inbound, net::encode_peer_message(heartbeat()).head);
  EXPECT_TRUE(inbound.broken());
  EXPECT_EQ(here.received, 0);
  EXPECT_EQ(here.greeted, std::vector<std::string>{"one:1"});
  EXPECT_EQ(here.lost, std::vector<NodeId>{kOne.node});
  // This is not reported as an error.
  EXPECT_EQ(here.report, "");
}

TEST(InboundSession, GossipIsNotDeliveredToGroups) {
  Listener here;
  InboundSession inbound(here.shared, {.peer = "here:1", .local = true});
  Listener::feed(inbound, hello_to(kTwo.node));
  const net::NodeGossip gossip{.from = kOne,
                               .to = kTwo,
                               .clock = {.wall = wall_time(7),
                                         .monotonic = monotonic_time(8),
                                         .echo = MonotonicTime(),
                                         .held = Duration(9)},
                               .addresses_hash = 10,
                               .addresses = {{.node = kThree, .address = "three:1", .start = 4}}};
  Listener::feed(inbound, net::encode_peer_message({.group = kMetaGroup, .body = gossip}).head);
  ASSERT_EQ(here.gossip.size(), 1U) << here.report;
  EXPECT_EQ(here.gossip[0].clock, gossip.clock);
  EXPECT_EQ(here.gossip[0].addresses_hash, 10U);
  EXPECT_EQ(here.gossip[0].addresses, gossip.addresses);
  EXPECT_EQ(here.received, 0);
}

TEST(InboundSession, RejectsMessagesBeforeAcceptedHello) {
  Listener here;
  InboundSession::Shared& shared = here.shared;
  const auto feed = Listener::feed;
  const auto hello = hello_to(kTwo.node);
  const auto message = net::encode_peer_message(heartbeat()).head;

  InboundSession rude(shared, {.peer = "here:1", .local = true});
  feed(rude, message);
  EXPECT_TRUE(rude.broken());
  EXPECT_EQ(here.received, 0);
  EXPECT_TRUE(here.report.contains("refused")) << here.report;

  InboundSession polite(shared, {.peer = "here:2", .local = true});
  feed(polite, hello);
  feed(polite, message);
  EXPECT_FALSE(polite.broken());
  EXPECT_EQ(here.greeted.size(), 1U);
  EXPECT_EQ(here.received, 1);

  InboundSession unauthenticated(shared, {.peer = "there:1", .local = false});
  feed(unauthenticated, hello);
  EXPECT_TRUE(unauthenticated.broken());
  EXPECT_TRUE(here.report.contains("no token")) << here.report;
  EXPECT_EQ(here.greeted.size(), 1U);

  // The sender differs from the node that sent the hello.
  net::PeerMessage forged = heartbeat();
  std::get<raft::Message>(forged.body).from = kTwo;
  feed(polite, net::encode_peer_message(forged).head);
  EXPECT_TRUE(polite.broken());
  EXPECT_EQ(here.received, 1);
}

TEST(InboundSession, LocalAttemptInPlainTextIsRejectedWithoutWarning) {
  Listener here;
  here.locked = true;
  InboundSession plain(here.shared, {.peer = "here:1", .local = true});
  Listener::feed(plain, hello_to(kTwo.node));
  EXPECT_TRUE(plain.broken());
  EXPECT_EQ(here.report, "");

  InboundSession retry(here.shared, {.peer = "here:2", .local = true, .encrypted = true});
  Listener::feed(retry, hello_to(kTwo.node));
  EXPECT_TRUE(retry.broken());
  EXPECT_TRUE(here.report.contains("was refused")) << here.report;
}

// On this notification, a node that has just created a cluster exits.
TEST(InboundSession, OnlyAuthenticatedPeerTriggersWrongCluster) {
  Listener here;
  here.shared.identity.cluster.bytes[0] = std::byte{1};
  InboundSession unauthenticated(here.shared, {.peer = "there:1", .local = false});
  Listener::feed(unauthenticated, hello_to(kThree));
  EXPECT_TRUE(unauthenticated.broken());
  EXPECT_TRUE(here.wrong_cluster.empty());
  InboundSession member(here.shared, {.peer = "there:1", .local = false, .has_token = true});
  Listener::feed(member, hello_to(kThree));
  EXPECT_TRUE(member.broken());
  EXPECT_EQ(here.wrong_cluster, std::vector<NodeId>{kThree});
}

// kCorrupt makes the other node stop. This one goes on, even if it has no streams.
TEST(InboundSession, ANodeOfAReplacedClusterIsToldToStop) {
  Listener here;
  const std::string id = net::successor_id(std::string(16, '\0'), wall_time(1));
  std::memcpy(here.shared.identity.cluster.bytes.data(), id.data(), id.size());
  InboundSession old(here.shared, {.peer = "there:1", .local = false, .has_token = true});
  Listener::feed(old, hello_to(kTwo.node));
  EXPECT_TRUE(old.broken());
  EXPECT_TRUE(here.wrong_cluster.empty());
  const wire::Request hello = peer_hello({}, {.replica = kOne, .address = "one:1"}, kTwo.node);
  EXPECT_EQ(check_peer_hello(hello, here.shared.identity, {}).error().code(), Errc::kCorrupt);
}

TEST(InboundSession, ConnectionsWithoutProofEndWhenTheClusterGetsUsers) {
  Listener here;
  InboundSession plain(here.shared, {.peer = "here:1", .local = true});
  InboundSession proved(here.shared, {.peer = "here:2", .local = true, .has_token = true});
  for (InboundSession* const inbound : {&plain, &proved}) {
    Listener::feed(*inbound, hello_to(kTwo.node));
    EXPECT_FALSE(inbound->on_tick(MonotonicTime()));
  }
  here.locked = true;
  EXPECT_TRUE(plain.on_tick(monotonic_time(1)));
  EXPECT_FALSE(proved.on_tick(monotonic_time(1)));
}

}  // namespace
}  // namespace lignum::server::peer_test
