#include "net/peer/peer_codec.h"

#include <google/protobuf/arena.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <utility>
#include <variant>
#include <vector>

#include "net/peer/fitness_report.h"
#include "net/peer/non_raft_codec.h"
#include "net/peer/peer_field_codec.h"
#include "net/peer/peer_message.h"
#include "net/proto/parse_proto.h"
#include "net/proto/peer.pb.h"
#include "net/wire/message_framing.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "raft/messages.h"
#include "storage/format/checksums.h"
#include "storage/format/feature_level.h"

namespace lignum::net {

namespace {

// An empty header whose nested messages are allocated on the stack. Even an AppendEntries with one
// entry has five of them. A header with more than about 20 entries continues on the heap.
class StackHeader {
 public:
  [[nodiscard]] peer::PeerHeader& get() { return *header_; }

 private:
  alignas(std::max_align_t) std::array<char, 4096> block_;
  google::protobuf::Arena arena_{block_.data(), block_.size()};
  peer::PeerHeader* header_ = google::protobuf::Arena::CreateMessage<peer::PeerHeader>(&arena_);
};

// ---------------------------------------------------------------- encode

// Sets the body of the header and collects the payloads.
class Encoder {
 public:
  Encoder(GroupIncarnation incarnation, peer::PeerHeader& out, std::vector<Payload>& payload)
      : incarnation_(incarnation), out_(out), payload_(payload) {}

  void operator()(const raft::RequestVote& body) {
    auto& out = *out_.mutable_request_vote();
    out.set_term(body.term.value());
    put(body.last, *out.mutable_last());
    out.set_kind(static_cast<std::uint32_t>(body.kind));
  }
  void operator()(const raft::RequestVoteReply& body) {
    auto& out = *out_.mutable_request_vote_reply();
    out.set_term(body.term.value());
    out.set_candidacy(body.candidacy.value());
    out.set_kind(static_cast<std::uint32_t>(body.kind));
    out.set_granted(body.granted);
  }
  void operator()(const raft::AppendEntries& body) {
    CHECK(body.entries.size() <= kPeerEntriesMax);
    auto& out = *out_.mutable_append_entries();
    out.set_term(body.term.value());
    out.set_session(body.session);
    put(body.previous, *out.mutable_previous());
    out.set_commit(body.commit.value());
    Index expected = body.previous.index;
    for (const Entry& entry : body.entries) {
      expected = expected.next();
      CHECK(entry.header.index == expected && entry.header.group == incarnation_);
      CHECK(entry.header.payload_bytes == entry.payload.size());
      put(entry.header, *out.add_entries());
      if (!entry.payload.empty()) payload_.push_back(entry.payload);
    }
  }
  void operator()(const raft::AppendEntriesReply& body) {
    auto& out = *out_.mutable_append_reply();
    out.set_term(body.term.value());
    out.set_session(body.session);
    out.set_previous(body.previous.value());
    out.set_match(body.match.value());
    if (body.conflict) put(*body.conflict, *out.mutable_conflict());
  }
  void operator()(const raft::Heartbeat& body) {
    auto& out = *out_.mutable_heartbeat();
    out.set_term(body.term.value());
    out.set_session(body.session);
    out.set_commit(body.commit.value());
    out.set_read_sequence(body.read_sequence);
  }
  void operator()(const raft::HeartbeatReply& body) {
    auto& out = *out_.mutable_heartbeat_reply();
    out.set_term(body.term.value());
    out.set_session(body.session);
    out.set_read_sequence(body.read_sequence);
  }
  // Never sent: a replica passes this message to its own core when it has the snapshot.
  void operator()(const raft::InstallSnapshot& /*body*/) { CHECK(false); }
  void operator()(const raft::TimeoutNow& body) {
    out_.mutable_timeout_now()->set_term(body.term.value());
  }
  void operator()(const raft::ReadIndexRequest& body) {
    out_.mutable_read_request()->set_term(body.term.value());
    out_.mutable_read_request()->set_id(body.id);
  }
  void operator()(const raft::ReadIndexReply& body) {
    out_.mutable_read_reply()->set_term(body.term.value());
    out_.mutable_read_reply()->set_id(body.id);
    out_.mutable_read_reply()->set_index(body.index.value());
  }

 private:
  GroupIncarnation incarnation_;
  peer::PeerHeader& out_;
  std::vector<Payload>& payload_;
};

// Derives the checksum of a message's payload from those of its entries, so that a leader does not
// read each batch again for each follower. Returns nothing if reading the payload is faster.
std::optional<std::uint32_t> known_payload_crc(const peer::PeerHeader& header) {
  const auto& entries = header.append_entries().entries();
  std::size_t bytes = 0;
  for (const peer::EntryHeader& entry : entries) bytes += entry.payload_bytes();
  if (bytes <= kCrcCombineBytesMin * static_cast<std::size_t>(entries.size())) return std::nullopt;
  std::uint32_t crc = 0;
  for (const peer::EntryHeader& entry : entries) {
    crc = crc32c_combine(crc, entry.payload_crc(), entry.payload_bytes());
  }
  return crc;
}

void put_fitness(const FitnessReport& report, peer::FitnessReport& out) {
  out.set_sent_us(to_micros(report.sent));
  if (report.echo) out.set_echo_us(to_micros(*report.echo));
  out.set_held_us(to_micros(report.held));
  out.set_confirmed(report.confirmed);
  out.set_timed_out(report.timed_out);
  out.set_was_slow(report.was_slow);
  for (const Duration median : report.medians) out.add_medians_us(to_micros(median));
  for (const NodeId node : report.reached) out.add_reached(node.value());
  for (const UnfitReason& each : report.reasons) {
    peer::UnfitReason& reason = *out.add_reasons();
    reason.set_cause(std::to_underlying(each.cause));
    reason.set_rank(each.rank);
    reason.set_since_us(to_micros(each.since));
    reason.set_measured_us(to_micros(each.measured));
    reason.set_typical_us(to_micros(each.typical));
    for (const NodeId node : each.peers) reason.add_peers(node.value());
    reason.set_after(std::to_underlying(each.after));
  }
  for (const GroupLeader& each : report.leaders) {
    peer::GroupLeader& leader = *out.add_leaders();
    leader.set_group(each.group.value());
    leader.set_node(each.node.value());
    leader.set_term(each.term.value());
  }
}

void put_gossip(const NodeGossip& gossip, peer::NodeGossip& out) {
  CHECK(gossip.addresses.size() <= NodeGossip::kAddressesMax);
  out.set_wall_us(to_micros(gossip.clock.wall));
  out.set_monotonic_us(to_micros(gossip.clock.monotonic));
  if (gossip.clock.echo) out.set_echo_us(to_micros(*gossip.clock.echo));
  out.set_held_us(to_micros(gossip.clock.held));
  out.set_addresses_hash(gossip.addresses_hash);
  for (const KnownAddress& each : gossip.addresses) {
    peer::KnownAddress& known = *out.add_addresses();
    known.set_node(each.node.value());
    known.set_address(each.address);
    known.set_start(each.start);
  }
}

// ---------------------------------------------------------------- decode

std::optional<raft::Campaign> campaign_of(std::uint32_t kind) {
  if (kind > static_cast<std::uint32_t>(raft::Campaign::kTransfer)) return std::nullopt;
  return static_cast<raft::Campaign>(kind);
}

Result<raft::AppendEntries> decode(const peer::AppendEntries& in, GroupIncarnation group,
                                   const Payload& payload) {
  if (static_cast<std::size_t>(in.entries_size()) > kPeerEntriesMax) {
    return broken("too many entries");
  }
  raft::AppendEntries out{.term = Term(in.term()),
                          .session = in.session(),
                          .previous = log_id_of(in.previous()),
                          .commit = Index(in.commit()),
                          .entries = {}};
  if (!bounded(in.previous().index())) return broken("an index out of bounds");
  out.entries.reserve(static_cast<std::size_t>(in.entries_size()));
  PayloadSplitter splitter(payload);
  LogId before = out.previous;
  for (const peer::EntryHeader& each : in.entries()) {
    TRY_ASSIGN(entry, entry_of(each, {.group = group, .before = before}, splitter));
    if (entry.header.term > out.term) return broken("terms out of order");
    before = entry.header.id();
    out.entries.push_back(std::move(entry));
  }
  if (!splitter.exhausted()) return broken("payload belongs to no entry");
  if (out.commit > before.index) {
    return broken("a commit index beyond its entries");
  }
  return out;
}

Result<NodeGossip> decode(const peer::PeerHeader& header) {
  const peer::NodeGossip& in = header.node_gossip();
  for (const std::int64_t time : {in.wall_us(), in.monotonic_us(), in.echo_us(), in.held_us()}) {
    if (!is_time_in_range(time)) return broken("a time out of bounds");
  }
  if (static_cast<std::size_t>(in.addresses_size()) > NodeGossip::kAddressesMax) {
    return broken("too many addresses");
  }
  NodeGossip out{.from = replica_of(header.from()),
                 .to = replica_of(header.to()),
                 .clock = {.wall = wall_time(in.wall_us()),
                           .monotonic = monotonic_time(in.monotonic_us()),
                           .held = Duration(in.held_us())},
                 .addresses_hash = in.addresses_hash()};
  if (in.has_echo_us()) out.clock.echo = monotonic_time(in.echo_us());
  for (const peer::KnownAddress& each : in.addresses()) {
    out.addresses.push_back(
        {.node = NodeId(each.node()), .address = each.address(), .start = each.start()});
  }
  return out;
}

Result<FitnessReport> decode_fitness(const peer::PeerHeader& header) {
  const peer::FitnessReport& in = header.fitness_report();
  FitnessReport out{.from = replica_of(header.from()),
                    .to = replica_of(header.to()),
                    .sent = monotonic_time(in.sent_us()),
                    .held = Duration(in.held_us()),
                    .confirmed = in.confirmed(),
                    .timed_out = in.timed_out(),
                    .was_slow = in.was_slow()};
  const auto in_range = [](const auto& times) {
    return std::ranges::all_of(times, is_time_in_range);
  };
  if (!in_range(std::array{in.sent_us(), in.echo_us(), in.held_us()}) ||
      !in_range(in.medians_us()) || std::cmp_not_equal(in.medians_us_size(), out.medians.size())) {
    return broken("a time out of bounds");
  }
  if (in.has_echo_us()) out.echo = monotonic_time(in.echo_us());
  std::ranges::transform(in.medians_us(), out.medians.begin(),
                         [](auto us) { return Duration(us); });
  for (const std::uint32_t node : in.reached()) out.reached.emplace_back(node);
  for (const peer::UnfitReason& each : in.reasons()) {
    if (std::max(each.cause(), each.after()) > std::to_underlying(Unfit::kRecovering) ||
        each.rank() > UnfitReason::kRankMax ||
        !in_range(std::array{each.since_us(), each.measured_us(), each.typical_us()})) {
      return broken("an invalid reason");
    }
    out.reasons.push_back({.cause = static_cast<Unfit>(each.cause()),
                           .rank = each.rank(),
                           .since = wall_time(each.since_us()),
                           .measured = Duration(each.measured_us()),
                           .typical = Duration(each.typical_us()),
                           .after = static_cast<Unfit>(each.after())});
    for (const std::uint32_t node : each.peers()) out.reasons.back().peers.emplace_back(node);
  }
  for (const peer::GroupLeader& each : in.leaders()) {
    out.leaders.push_back(
        {.group = GroupId(each.group()), .node = NodeId(each.node()), .term = Term(each.term())});
  }
  return out;
}

using RaftBody = decltype(raft::Message::body);

Result<RaftBody> decode_vote(const peer::PeerHeader& header) {
  if (header.has_request_vote()) {
    const peer::RequestVote& in = header.request_vote();
    const auto kind = campaign_of(in.kind());
    if (!kind) return broken("unknown campaign kind");
    return raft::RequestVote{.term = Term(in.term()), .last = log_id_of(in.last()), .kind = *kind};
  }
  const peer::RequestVoteReply& in = header.request_vote_reply();
  const auto kind = campaign_of(in.kind());
  if (!kind) return broken("unknown campaign kind");
  return raft::RequestVoteReply{.term = Term(in.term()),
                                .candidacy = Term(in.candidacy()),
                                .kind = *kind,
                                .granted = in.granted()};
}

raft::AppendEntriesReply append_reply_of(const peer::AppendEntriesReply& in) {
  raft::AppendEntriesReply out{.term = Term(in.term()),
                               .session = in.session(),
                               .previous = Index(in.previous()),
                               .match = Index(in.match()),
                               .conflict = std::nullopt};
  if (in.has_conflict()) out.conflict = log_id_of(in.conflict());
  return out;
}

Result<RaftBody> decode_body(const peer::PeerHeader& header, const Payload& payload) {
  using Body = peer::PeerHeader::BodyCase;
  if (header.body_case() == Body::kAppendEntries) {
    TRY_ASSIGN(out,
               decode(header.append_entries(), GroupIncarnation(header.incarnation()), payload));
    return out;
  }
  if (!payload.empty()) return broken("payload belongs to no entry");
  switch (header.body_case()) {
    case Body::kRequestVote:
    case Body::kRequestVoteReply:
      return decode_vote(header);
    case Body::kAppendReply:
      return append_reply_of(header.append_reply());
    case Body::kHeartbeat:
      return raft::Heartbeat{.term = Term(header.heartbeat().term()),
                             .session = header.heartbeat().session(),
                             .commit = Index(header.heartbeat().commit()),
                             .read_sequence = header.heartbeat().read_sequence()};
    case Body::kHeartbeatReply:
      return raft::HeartbeatReply{.term = Term(header.heartbeat_reply().term()),
                                  .session = header.heartbeat_reply().session(),
                                  .read_sequence = header.heartbeat_reply().read_sequence()};
    case Body::kTimeoutNow:
      return raft::TimeoutNow{.term = Term(header.timeout_now().term())};
    case Body::kReadRequest:
      return raft::ReadIndexRequest{.term = Term(header.read_request().term()),
                                    .id = header.read_request().id()};
    case Body::kReadReply:
      return raft::ReadIndexReply{.term = Term(header.read_reply().term()),
                                  .id = header.read_reply().id(),
                                  .index = Index(header.read_reply().index())};
    case Body::kSnapshotOffer:
    case Body::kSnapshotPull:
    case Body::kSnapshotLogChunk:
    case Body::kSnapshotFileChunk:
    case Body::kRepairRequest:
    case Body::kRepairReply:
    case Body::kRepairSnapshotFileRequest:
    case Body::kRepairSnapshotFile:
    case Body::kLeaveRequest:
    case Body::kLeaveReply:
    case Body::kSizeReport:
    case Body::kTrimPoints:
    case Body::kKeyUse:
    case Body::kStalledLearner:
    case Body::kEvictionRequest:
    case Body::kNodeGossip:
    case Body::kFitnessReport:
    case Body::kAppendEntries:
    case Body::BODY_NOT_SET:
      break;
  }
  return broken("missing or unknown body");
}

}  // namespace

EncodedPeerMessage encode_peer_message(const PeerMessage& message) {
  EncodedPeerMessage encoded;
  StackHeader memory;
  peer::PeerHeader& header = memory.get();
  header.set_group(message.group.value());
  header.set_incarnation(message.incarnation.value());
  header.set_max_append_time_us(to_micros(message.max_append_time));
  if (message.confirmed) header.set_confirmed_us(to_micros(*message.confirmed));
  if (message.wall_ahead) header.set_wall_ahead_us(to_micros(*message.wall_ahead));
  if (message.feature_level > kFirstFeatureLevel) {
    header.set_feature_level(message.feature_level.value());
    if (message.space_left) header.set_space_left(*message.space_left);
  }
  put(message.from(), *header.mutable_from());
  put(message.to(), *header.mutable_to());
  if (const auto* const sent = std::get_if<raft::Message>(&message.body)) {
    header.set_recovery(sent->recovery);
    std::visit(Encoder(message.incarnation, header, encoded.payload), sent->body);
  } else if (const auto* const gossip = std::get_if<NodeGossip>(&message.body)) {
    put_gossip(*gossip, *header.mutable_node_gossip());
  } else if (const auto* const report = std::get_if<FitnessReport>(&message.body)) {
    put_fitness(*report, *header.mutable_fitness_report());
  } else {
    encode_non_raft_message(message, header, encoded.payload);
  }
  append_message(encoded.head, header, encoded.payload, known_payload_crc(header));
  return encoded;
}

Result<PeerMessage> decode_peer_message(Bytes bytes, const Payload& payload) {
  StackHeader memory;
  peer::PeerHeader& header = memory.get();
  if (!parse_proto(header, bytes)) {
    return broken("cannot parse the header");
  }
  if (!bounded(header.recovery())) return broken("a recovery out of bounds");
  if (!is_time_in_range(header.max_append_time_us()) || !is_time_in_range(header.confirmed_us()) ||
      !is_time_in_range(header.wall_ahead_us())) {
    return broken("a time out of bounds");
  }
  PeerMessage message{.group = GroupId(header.group()),
                      .incarnation = GroupIncarnation(header.incarnation()),
                      .max_append_time = wall_time(header.max_append_time_us()),
                      .feature_level = stored_feature_level(header.feature_level()),
                      .body = {}};
  if (header.has_confirmed_us()) message.confirmed = wall_time(header.confirmed_us());
  if (header.has_wall_ahead_us()) message.wall_ahead = Duration(header.wall_ahead_us());
  if (header.has_space_left()) message.space_left = header.space_left();
  if (is_non_raft_message(header)) {
    TRY(decode_non_raft_message(header, payload, message));
    return message;
  }
  if (header.has_node_gossip()) {
    if (!payload.empty()) return broken("payload belongs to no entry");
    TRY_ASSIGN(gossip, decode(header));
    message.body = std::move(gossip);
    return message;
  }
  if (header.has_fitness_report() && payload.empty()) {
    TRY_ASSIGN(report, decode_fitness(header));
    message.body = std::move(report);
    return message;
  }
  TRY_ASSIGN(body, decode_body(header, payload));
  message.body = raft::Message{.from = replica_of(header.from()),
                               .to = replica_of(header.to()),
                               .recovery = header.recovery(),
                               .body = std::move(body)};
  // A higher term would leave no number for the next election.
  if (!bounded(raft::term_of(std::get<raft::Message>(message.body)).value())) {
    return broken("a term out of bounds");
  }
  return message;
}

}  // namespace lignum::net
