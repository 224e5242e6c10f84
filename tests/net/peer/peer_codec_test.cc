// Tests the codec for peer messages: round trips, and rejection of malformed input.

#include <gtest/gtest.h>
#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/peer/fitness_report.h"
#include "net/peer/peer_codec.h"
#include "net/peer/peer_message.h"
#include "net/peer/repair_messages.h"
#include "net/peer/snapshot_messages.h"
#include "net/proto/peer.pb.h"
#include "net/wire/message_framing.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "raft/messages.h"
#include "storage/format/checksums.h"
#include "storage/format/feature_level.h"
#include "storage/format/log_position.h"

namespace lignum::net::peer_codec_test {
namespace {

constexpr GroupIncarnation kGroup{77};
constexpr ReplicaId kOne{.node = NodeId(1), .incarnation = NodeIncarnation(11)};
constexpr ReplicaId kTwo{.node = NodeId(2), .incarnation = NodeIncarnation(22)};

using Body = decltype(raft::Message::body);

PeerMessage message(Body body) {
  return {.group = GroupId(3),
          .incarnation = kGroup,
          .body = raft::Message{.from = kOne, .to = kTwo, .recovery = 5, .body = std::move(body)}};
}

Entry entry(std::uint64_t index, std::uint64_t term, std::string_view payload) {
  Entry made;
  made.payload = Payload::copy_of(std::as_bytes(std::span(payload)));
  made.header = {.group = kGroup,
                 .index = Index(index),
                 .term = Term(term),
                 .kind = EntryKind::kBatch,
                 .shard = {.stream = StreamId(4), .shard = ShardNumber(5)},
                 .base_offset = Offset(6),
                 .record_count = 7,
                 .append_time = wall_time(8),
                 .level_mask = 9,
                 .event_time_min = -10,
                 .event_time_max = 11,
                 .previous_chain = {.low = 12, .high = 13},
                 .payload_bytes = static_cast<std::uint32_t>(payload.size()),
                 .payload_crc = crc32c(made.payload.bytes())};
  return made;
}

struct Cut {
  std::vector<std::byte> header;
  Payload payload;
};

void deliver_to(MessageReader& reader, const EncodedPeerMessage& encoded) {
  const auto put = [&reader](Bytes bytes) {
    while (!bytes.empty()) {
      const auto space = reader.prepare();
      const std::size_t n = std::min(space.size(), bytes.size());
      std::ranges::copy(bytes.first(n), space.begin());
      reader.commit(n);
      bytes = bytes.subspan(n);
    }
  };
  put(encoded.head);
  for (const Payload& slice : encoded.payload) put(slice.bytes());
}

// Splits a message into header and payload, as the receiver's MessageReader does.
Cut cut(const EncodedPeerMessage& encoded) {
  MessageReader reader(kPeerLimits);
  deliver_to(reader, encoded);
  auto received = reader.next();
  EXPECT_TRUE(received && *received);
  return {.header = {(*received)->header.begin(), (*received)->header.end()},
          .payload = (*received)->payload};
}

Result<PeerMessage> through(const PeerMessage& sent) {
  const Cut received = cut(encode_peer_message(sent));
  return decode_peer_message(received.header, received.payload);
}

template <class T>
T back(Body body) {
  const auto received = through(message(std::move(body)));
  EXPECT_TRUE(received) << received.error().message();
  EXPECT_EQ(received->group, GroupId(3));
  EXPECT_EQ(received->incarnation, kGroup);
  EXPECT_EQ(received->from(), kOne);
  EXPECT_EQ(received->to(), kTwo);
  EXPECT_EQ(std::get<raft::Message>(received->body).recovery, 5U);
  return std::get<T>(std::get<raft::Message>(received->body).body);
}

TEST(RaftCodecTest, EntriesRoundTrip) {
  const raft::AppendEntries sent{
      .term = Term(4),
      .session = 9,
      .previous = {.term = Term(2), .index = Index(40)},
      .commit = Index(42),
      .entries = {entry(41, 2, "one"), entry(42, 3, ""), entry(43, 4, "three")}};
  const auto received = back<raft::AppendEntries>(sent);
  EXPECT_EQ(received.term, sent.term);
  EXPECT_EQ(received.session, sent.session);
  EXPECT_EQ(received.previous, sent.previous);
  EXPECT_EQ(received.commit, sent.commit);
  ASSERT_EQ(received.entries.size(), 3U);
  for (std::size_t i = 0; i < 3; ++i) {
    EXPECT_EQ(received.entries[i].header, sent.entries[i].header);
    EXPECT_TRUE(
        std::ranges::equal(received.entries[i].payload.bytes(), sent.entries[i].payload.bytes()));
  }
}

TEST(RaftCodecTest, ClockFieldsRoundTrip) {
  PeerMessage sent = message(raft::TimeoutNow{.term = Term(7)});
  auto received = through(sent);
  ASSERT_TRUE(received);
  EXPECT_EQ(received->confirmed, std::nullopt);
  EXPECT_EQ(received->wall_ahead, std::nullopt);
  sent.max_append_time = wall_time(1'700'000'000'000'000);
  sent.confirmed = wall_time(7);
  sent.wall_ahead = Duration(-9);
  received = through(sent);
  ASSERT_TRUE(received);
  EXPECT_EQ(received->max_append_time, sent.max_append_time);
  EXPECT_EQ(received->confirmed, wall_time(7));
  EXPECT_EQ(received->wall_ahead, Duration(-9));
}

TEST(RaftCodecTest, SpaceLeftIsSentFromFeatureLevel2) {
  PeerMessage sent = message(raft::TimeoutNow{.term = Term(7)});
  sent.space_left = 0;
  EXPECT_EQ(through(sent).value().space_left, std::nullopt);
  sent.feature_level = FeatureLevel(2);
  EXPECT_EQ(through(sent).value().space_left, 0U);
  sent.space_left.reset();
  EXPECT_EQ(through(sent).value().space_left, std::nullopt);
}

TEST(RaftCodecTest, VotesRoundTrip) {
  for (const auto kind :
       {raft::Campaign::kPreVote, raft::Campaign::kElection, raft::Campaign::kTransfer}) {
    const auto request = back<raft::RequestVote>(raft::RequestVote{
        .term = Term(7), .last = {.term = Term(6), .index = Index(8)}, .kind = kind});
    EXPECT_EQ(request.term, Term(7));
    EXPECT_EQ(request.last.index, Index(8));
    EXPECT_EQ(request.kind, kind);
    const auto reply = back<raft::RequestVoteReply>(raft::RequestVoteReply{
        .term = Term(7), .candidacy = Term(8), .kind = kind, .granted = true});
    EXPECT_EQ(reply.candidacy, Term(8));
    EXPECT_EQ(reply.kind, kind);
    EXPECT_TRUE(reply.granted);
  }
}

TEST(RaftCodecTest, RepliesRoundTrip) {
  auto reply = back<raft::AppendEntriesReply>(raft::AppendEntriesReply{
      .term = Term(1), .session = 2, .previous = Index(3), .match = Index(4), .conflict = {}});
  EXPECT_EQ(reply.match, Index(4));
  EXPECT_FALSE(reply.conflict);
  // A conflict at the start of the log is all zeros, which differs from no conflict.
  reply = back<raft::AppendEntriesReply>(raft::AppendEntriesReply{
      .term = Term(1), .session = 2, .previous = Index(3), .match = {}, .conflict = LogId{}});
  EXPECT_EQ(reply.conflict, LogId{});
  const auto beat = back<raft::Heartbeat>(
      raft::Heartbeat{.term = Term(1), .session = 2, .commit = Index(3), .read_sequence = 4});
  EXPECT_EQ(beat.read_sequence, 4U);
  EXPECT_EQ(beat.commit, Index(3));
  EXPECT_EQ(back<raft::HeartbeatReply>(
                raft::HeartbeatReply{.term = Term(1), .session = 2, .read_sequence = 4})
                .session,
            2U);
  EXPECT_EQ(back<raft::TimeoutNow>(raft::TimeoutNow{.term = Term(3)}).term, Term(3));
  EXPECT_EQ(back<raft::ReadIndexRequest>(raft::ReadIndexRequest{.term = Term(3), .id = 1}).id, 1U);
  EXPECT_EQ(
      back<raft::ReadIndexReply>(raft::ReadIndexReply{.term = Term(3), .id = 1, .index = Index(2)})
          .index,
      Index(2));
}

TEST(RaftCodecTest, ChecksumDerivedFromLargeEntriesIsAccepted) {
  const raft::AppendEntries sent{
      .term = Term(4),
      .entries = {entry(1, 2, "one"), entry(2, 2, std::string(3 * kCrcCombineBytesMin, 'a')),
                  entry(3, 3, ""), entry(4, 3, std::string(2 * kCrcCombineBytesMin + 77, 'b'))}};
  EXPECT_EQ(back<raft::AppendEntries>(sent).entries.size(), 4U);
}

// A checksum that the sender computed from the damaged bytes would pass the reader.
TEST(RaftCodecTest, DerivedChecksumRevealsDamageInTheSendersMemory) {
  Entry damaged = entry(1, 2, std::string(2 * kCrcCombineBytesMin, 'a'));
  damaged.payload.unshare().back() ^= std::byte{1};
  const raft::AppendEntries sent{.term = Term(4), .entries = {damaged}};
  MessageReader reader(kPeerLimits);
  deliver_to(reader, encode_peer_message(message(sent)));
  const auto received = reader.next();
  ASSERT_FALSE(received);
  EXPECT_EQ(received.error().code(), Errc::kCorrupt);
}

peer::PeerHeader append_header() {
  const Cut sent = cut(encode_peer_message(message(
      raft::AppendEntries{.term = Term(4), .entries = {entry(1, 2, "one"), entry(2, 3, "two")}})));
  peer::PeerHeader header;
  EXPECT_TRUE(header.ParseFromArray(sent.header.data(), static_cast<int>(sent.header.size())));
  return header;
}

Errc refusal(const peer::PeerHeader& header, std::string_view payload) {
  const std::string bytes = header.SerializeAsString();
  const auto decoded = decode_peer_message(std::as_bytes(std::span(bytes)),
                                           Payload::copy_of(std::as_bytes(std::span(payload))));
  return decoded ? Errc{} : decoded.error().code();
}

TEST(RaftCodecTest, RejectsMalformedMessages) {
  EXPECT_EQ(refusal(append_header(), "onetwo"), Errc{});
  EXPECT_EQ(refusal(append_header(), "onetw"), Errc::kProtocol);
  EXPECT_EQ(refusal(append_header(), "onetwo!"), Errc::kProtocol);
  EXPECT_EQ(refusal(append_header(), "oneTwo"), Errc::kCorrupt);
  auto header = append_header();
  header.mutable_append_entries()->mutable_entries(1)->set_term(1);
  EXPECT_EQ(refusal(header, "onetwo"), Errc::kProtocol);
  header = append_header();
  header.mutable_append_entries()->set_term(2);
  EXPECT_EQ(refusal(header, "onetwo"), Errc::kProtocol);
  header = append_header();
  header.mutable_append_entries()->mutable_entries(0)->set_kind(9);
  EXPECT_EQ(refusal(header, "onetwo"), Errc::kProtocol);
  header = append_header();
  header.mutable_append_entries()->set_commit(3);
  EXPECT_EQ(refusal(header, "onetwo"), Errc::kProtocol);
  header = append_header();
  header.clear_append_entries();
  EXPECT_EQ(refusal(header, ""), Errc::kProtocol);
  header.mutable_request_vote()->set_kind(3);
  EXPECT_EQ(refusal(header, ""), Errc::kProtocol);
  header.mutable_heartbeat();
  EXPECT_EQ(refusal(header, "payload"), Errc::kProtocol);
}

TEST(RaftCodecTest, GossipRoundTripsAndIsValidated) {
  const NodeGossip news{.from = kOne,
                        .to = kTwo,
                        .clock = {.wall = wall_time(-5), .monotonic = monotonic_time(6)},
                        .addresses_hash = 7,
                        .addresses = {{.node = NodeId(3), .address = "three:1", .start = 8}}};
  const auto received = [](const NodeGossip& sent) {
    const Cut bytes = cut(encode_peer_message({.group = kMetaGroup, .body = sent}));
    return decode_peer_message(bytes.header, bytes.payload);
  };
  const auto back = received(news);
  ASSERT_TRUE(back) << back.error().message();
  EXPECT_EQ(std::get<NodeGossip>(back->body).clock, news.clock);
  EXPECT_EQ(std::get<NodeGossip>(back->body).addresses, news.addresses);
  // Subtracting such times would overflow.
  NodeGossip wild = news;
  wild.clock.wall = WallTime::min();
  EXPECT_FALSE(received(wild));
}

TEST(RaftCodecTest, FitnessReportRoundTripsAndIsValidated) {
  FitnessReport report{.from = kOne,
                       .to = kTwo,
                       .sent = monotonic_time(1),
                       .echo = monotonic_time(2),
                       .held = Duration(3),
                       .reasons = {{.cause = Unfit::kRecovering,
                                    .rank = 1,
                                    .since = wall_time(4),
                                    .measured = Duration(5),
                                    .typical = Duration(6),
                                    .peers = {NodeId(7)},
                                    .after = Unfit::kHalted}},
                       .confirmed = true,
                       .timed_out = true,
                       .was_slow = true,
                       .medians = {Duration(8), Duration(9), Duration(10)},
                       .reached = {NodeId(11)},
                       .leaders = {{.group = GroupId(12), .node = NodeId(13), .term = Term(14)}}};
  const auto received = [&] {
    const Cut bytes = cut(encode_peer_message({.group = kMetaGroup, .body = report}));
    return decode_peer_message(bytes.header, bytes.payload);
  };
  EXPECT_EQ(std::get<FitnessReport>(received().value().body), report);
  report.reasons[0].rank = UnfitReason::kRankMax + 1;
  EXPECT_FALSE(received());
  report.reasons.clear();
  report.medians[0] = Duration::max();
  EXPECT_FALSE(received());
}

// After the maximum value, no replica could campaign or recover again.
TEST(RaftCodecTest, RejectsTermsAndRecoveriesNearOverflow) {
  constexpr std::uint64_t kMost = UINT64_MAX / 2;
  auto header = append_header();
  header.mutable_heartbeat()->set_term(kMost);
  header.set_recovery(kMost);
  EXPECT_EQ(refusal(header, ""), Errc{});
  header.mutable_heartbeat()->set_term(kMost + 1);
  EXPECT_EQ(refusal(header, ""), Errc::kProtocol);
  header.mutable_request_vote()->set_term(UINT64_MAX);
  EXPECT_EQ(refusal(header, ""), Errc::kProtocol);
  header.mutable_heartbeat()->set_term(1);
  EXPECT_EQ(refusal(header, ""), Errc{});
  header.set_recovery(kMost + 1);
  EXPECT_EQ(refusal(header, ""), Errc::kProtocol);
  header.mutable_repair_reply();
  EXPECT_EQ(refusal(header, ""), Errc::kProtocol);
}

// Only the local host may tell its core that a snapshot has arrived. That message used to be field
// 16.
TEST(RaftCodecTest, RejectsInstallSnapshotFromPeer) {
  peer::PeerHeader header = append_header();
  header.clear_append_entries();
  const std::string bytes = header.SerializeAsString() + std::string("\x82\x01\x00", 3);
  const auto decoded = decode_peer_message(std::as_bytes(std::span(bytes)), {});
  ASSERT_FALSE(decoded);
  EXPECT_EQ(decoded.error().code(), Errc::kProtocol);
}

storage::LogPosition mark(std::uint64_t index) {
  return {.id = {.term = Term(3), .index = Index(index)},
          .chain = {.low = index * 7, .high = index * 11},
          .append_time = wall_time(static_cast<std::int64_t>(index * 13))};
}

template <class T>
Result<T> snapshot_back(T body) {
  body.from = kOne;
  body.to = kTwo;
  TRY_ASSIGN(received,
             through({.group = GroupId(3), .incarnation = kGroup, .body = std::move(body)}));
  EXPECT_EQ(received.from(), kOne);
  EXPECT_EQ(received.to(), kTwo);
  return std::get<T>(received.body);
}

TEST(RaftCodecTest, SnapshotTransferMessagesRoundTrip) {
  const LogId last = mark(90).id;
  const raft::Snapshot snapshot{.id = last, .membership = {.voters = {kOne, kTwo}}};
  const auto offer = snapshot_back(SnapshotOffer{.term = Term(4),
                                                 .session = 5,
                                                 .recovery = 7,
                                                 .snapshot = snapshot,
                                                 .last = mark(90),
                                                 .snapshot_file_bytes = 6});
  ASSERT_TRUE(offer);
  EXPECT_EQ(offer->recovery, 7U);
  EXPECT_EQ(offer->term, Term(4));
  EXPECT_EQ(offer->session, 5U);
  EXPECT_EQ(offer->snapshot, snapshot);
  EXPECT_EQ(offer->last, mark(90));
  EXPECT_EQ(offer->snapshot_file_bytes, 6U);
  EXPECT_EQ(snapshot_back(SnapshotOffer{.term = Term(2), .snapshot = snapshot, .last = mark(90)})
                .error()
                .code(),
            Errc::kProtocol)
      << "a snapshot of a later term than its leader's";
  const auto pull = snapshot_back(SnapshotPull{.session = 5,
                                               .snapshot = last,
                                               .want = SnapshotPull::Want::kPosition,
                                               .known = {mark(7), mark(3)},
                                               .snapshot_file_from = 8});
  ASSERT_TRUE(pull);
  EXPECT_EQ(pull->snapshot, last);
  EXPECT_EQ(pull->want, SnapshotPull::Want::kPosition);
  EXPECT_EQ(pull->known, (std::vector{mark(7), mark(3)}));
  EXPECT_EQ(pull->snapshot_file_from, 8U);
  const auto snapshot_file = snapshot_back(SnapshotFileChunk{
      .session = 5, .snapshot = last, .from_byte = 9, .bytes = entry(1, 1, "abc").payload});
  ASSERT_TRUE(snapshot_file);
  EXPECT_EQ(snapshot_file->from_byte, 9U);
  EXPECT_TRUE(std::ranges::equal(snapshot_file->bytes.bytes(), std::as_bytes(std::span("abc", 3))));
}

TEST(RaftCodecTest, ColumnFilePartMustLieWithinItsFile) {
  const auto with = [](std::uint64_t last, std::uint64_t from_byte) {
    return snapshot_back(SnapshotLogChunk{.after = mark(10),
                                          .file = {{.last = Index(last),
                                                    .file_bytes = 10,
                                                    .from_byte = from_byte,
                                                    .bytes = entry(11, 3, "one").payload}}});
  };
  EXPECT_TRUE(with(11, 7));
  EXPECT_FALSE(with(11, 8));
  EXPECT_FALSE(with(11, UINT64_MAX));
  EXPECT_FALSE(with(10, 7));
}

TEST(RaftCodecTest, SnapshotLogChunkRoundTripsAndIsValidated) {
  SnapshotLogChunk sent{.session = 5, .snapshot = mark(90).id, .after = mark(10), .items = {}};
  sent.items.push_back({.skip_to = std::nullopt, .entry = entry(11, 3, "one")});
  sent.items.push_back({.skip_to = mark(40), .entry = {}});
  sent.items.push_back({.skip_to = std::nullopt, .entry = entry(41, 4, "two")});
  const auto received = snapshot_back(sent);
  ASSERT_TRUE(received) << received.error().message();
  EXPECT_EQ(received->after, sent.after);
  ASSERT_EQ(received->items.size(), 3U);
  EXPECT_EQ(received->items[0].entry.header, sent.items[0].entry.header);
  EXPECT_EQ(received->items[1].skip_to, mark(40));
  EXPECT_EQ(received->items[2].entry.header, sent.items[2].entry.header);

  SnapshotLogChunk backwards = sent;
  backwards.items[1].skip_to = mark(11);
  EXPECT_EQ(snapshot_back(backwards).error().code(), Errc::kProtocol);
  SnapshotLogChunk bad = sent;
  ++bad.items[0].entry.header.payload_crc;
  EXPECT_EQ(snapshot_back(bad).error().code(), Errc::kCorrupt);
  EXPECT_EQ(snapshot_back(SnapshotPull{.want = SnapshotPull::Want::kLog}).error().code(),
            Errc::kProtocol);
}

TEST(RaftCodecTest, LogRepairMessagesRoundTripAndAreValidated) {
  const RepairRequest asked{.number = 7, .after = mark(10), .last = Index(40)};
  const auto request = snapshot_back(asked);
  ASSERT_TRUE(request) << request.error().message();
  EXPECT_EQ(request->number, 7U);
  EXPECT_EQ(request->after, mark(10));
  EXPECT_EQ(request->last, Index(40));
  RepairRequest open = asked;
  open.last.reset();
  EXPECT_EQ(snapshot_back(open)->last, std::nullopt);
  RepairRequest backwards = asked;
  backwards.last = Index(10);
  EXPECT_EQ(snapshot_back(backwards).error().code(), Errc::kProtocol);

  RepairReply status{.number = 7,
                     .recovery = 9,
                     .status = RepairReply::RepairStatus::kItems,
                     .after = mark(10),
                     .end = Index(90),
                     .items = {}};
  status.items.push_back({.skip_to = std::nullopt, .entry = entry(11, 3, "one")});
  status.items.push_back({.skip_to = mark(40), .entry = {}});
  const auto reply = snapshot_back(status);
  ASSERT_TRUE(reply) << reply.error().message();
  EXPECT_EQ(reply->number, 7U);
  EXPECT_EQ(reply->recovery, 9U);
  EXPECT_EQ(reply->status, RepairReply::RepairStatus::kItems);
  EXPECT_EQ(reply->after, mark(10));
  EXPECT_EQ(reply->end, Index(90));
  EXPECT_EQ(reply->committed, std::nullopt);
  status.committed = Index();
  EXPECT_EQ(snapshot_back(status)->committed, Index());
  ASSERT_EQ(reply->items.size(), 2U);
  EXPECT_EQ(reply->items[0].entry.header, status.items[0].entry.header);
  EXPECT_EQ(reply->items[1].skip_to, mark(40));
  RepairReply bad = status;
  ++bad.items[0].entry.header.payload_crc;
  EXPECT_EQ(snapshot_back(bad).error().code(), Errc::kCorrupt);
  RepairReply endless = status;
  endless.end = Index((UINT64_MAX / 2) + 1);
  const auto refused = snapshot_back(endless);
  ASSERT_FALSE(refused);
  EXPECT_EQ(refused.error().code(), Errc::kProtocol);
}

TEST(RaftCodecTest, KeyUseRoundTrips) {
  const auto use = snapshot_back(KeyUse{.user = "ada", .number = 3});
  EXPECT_EQ(use->user, "ada");
  EXPECT_EQ(use->number, 3U);
}

TEST(RaftCodecTest, SizeMessagesRoundTripAndAreValidated) {
  const ShardKey key{.stream = StreamId(4), .shard = ShardNumber(2)};
  SizeReport report{
      .shards = {{.key = key,
                  .cut = wall_time(50),
                  .size = {.bytes = 700, .oldest = {{.last = wall_time(60), .bytes = 300}}}}}};
  EXPECT_EQ(snapshot_back(report)->shards, report.shards);
  report.shards[0].size.oldest.push_back({.last = wall_time(70), .bytes = 401, .one_batch = true});
  EXPECT_EQ(snapshot_back(report).error().code(), Errc::kProtocol);
  EXPECT_TRUE(snapshot_back(SizeReport{})->shards.empty());

  TrimPoints cuts{.streams = {{.stream = StreamId(4),
                               .limit = 600,
                               .bytes = 700,
                               .cuts = {{.shard = ShardNumber(2), .up_to = wall_time(60)}}}}};
  EXPECT_EQ(snapshot_back(cuts)->streams, cuts.streams);
  cuts.streams[0].cuts[0].up_to = WallTime::max();
  EXPECT_EQ(snapshot_back(cuts).error().code(), Errc::kProtocol);
}

TEST(RaftCodecTest, EvictionRequestRoundTripsAndIsValidated) {
  EXPECT_EQ(snapshot_back(EvictionRequest{.horizon = wall_time(60)})->horizon, wall_time(60));
  EXPECT_EQ(snapshot_back(EvictionRequest{.epoch = Epoch(7)})->epoch, Epoch(7));
  EXPECT_EQ(snapshot_back(EvictionRequest{.offload_horizon = wall_time(9)})->offload_horizon,
            wall_time(9));
  EXPECT_EQ(snapshot_back(EvictionRequest{.horizon = WallTime::max()}).error().code(),
            Errc::kProtocol);
}

TEST(RaftCodecTest, RepairSnapshotFileRoundTripsAndIsValidated) {
  const LogId snapshot_file{.term = Term(3), .index = Index(40)};
  const RepairSnapshotFileRequest asked{
      .number = 7, .least = Index(30), .snapshot_file = snapshot_file, .from_byte = 5000};
  const auto request = snapshot_back(asked);
  ASSERT_TRUE(request) << request.error().message();
  EXPECT_EQ(request->number, 7U);
  EXPECT_EQ(request->least, Index(30));
  EXPECT_EQ(request->snapshot_file, snapshot_file);
  EXPECT_EQ(request->from_byte, 5000U);
  EXPECT_EQ(snapshot_back(RepairSnapshotFileRequest{})->snapshot_file, std::nullopt);

  RepairSnapshotFile chunk{.number = 7,
                           .recovery = 9,
                           .snapshot_file = snapshot_file,
                           .snapshot_file_bytes = 6000,
                           .from_byte = 5000,
                           .bytes = Payload(std::vector<std::byte>(1000))};
  const auto back = snapshot_back(chunk);
  ASSERT_TRUE(back) << back.error().message();
  EXPECT_EQ(back->number, 7U);
  EXPECT_EQ(back->snapshot_file, snapshot_file);
  EXPECT_EQ(back->recovery, 9U);
  EXPECT_EQ(back->snapshot_file_bytes, 6000U);
  EXPECT_EQ(back->from_byte, 5000U);
  EXPECT_EQ(back->bytes.size(), 1000U);
  // A chunk that extends past the end of its snapshot file.
  chunk.snapshot_file_bytes = 5999;
  EXPECT_EQ(snapshot_back(chunk).error().code(), Errc::kProtocol);
  chunk.snapshot_file_bytes = 4000;
  EXPECT_EQ(snapshot_back(chunk).error().code(), Errc::kProtocol);
}

}  // namespace
}  // namespace lignum::net::peer_codec_test
