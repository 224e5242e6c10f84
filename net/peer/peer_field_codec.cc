#include "net/peer/peer_field_codec.h"

#include <cstdint>
#include <expected>
#include <string>
#include <utility>
#include <vector>

#include "net/proto/peer.pb.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "raft/membership.h"
#include "storage/format/checksums.h"
#include "storage/format/log_position.h"

namespace lignum::net {

namespace {

EntryHeader header_of(const peer::EntryHeader& in) {
  EntryHeader header;
  header.term = Term(in.term());
  header.kind = static_cast<EntryKind>(in.kind());
  header.shard = {.stream = StreamId(in.stream()), .shard = ShardNumber(in.shard())};
  header.base_offset = Offset(in.base_offset());
  header.record_count = in.record_count();
  header.append_time = wall_time(in.append_time_us());
  header.level_mask = in.level_mask();
  header.event_time_min = in.event_time_min_ms();
  header.event_time_max = in.event_time_max_ms();
  header.previous_chain = {.low = in.previous_chain_low(), .high = in.previous_chain_high()};
  header.payload_bytes = in.payload_bytes();
  header.payload_crc = in.payload_crc();
  if (in.original_bytes() != 0) {
    header.original = EntryHeader::Original{.payload_bytes = in.original_bytes(),
                                            .payload_crc = in.original_crc()};
  }
  return header;
}

}  // namespace

void put(const ReplicaId& replica, peer::Replica& out) {
  out.set_node(replica.node.value());
  out.set_incarnation(replica.incarnation.value());
}

void put(const LogId& id, peer::LogId& out) {
  out.set_term(id.term.value());
  out.set_index(id.index.value());
}

void put(const storage::LogPosition& position, peer::LogPosition& out) {
  put(position.id, *out.mutable_id());
  out.set_chain_low(position.chain.low);
  out.set_chain_high(position.chain.high);
  out.set_append_time_us(to_micros(position.append_time));
}

void put(const EntryHeader& header, peer::EntryHeader& out) {
  out.set_term(header.term.value());
  out.set_kind(static_cast<std::uint32_t>(header.kind));
  out.set_stream(header.shard.stream.value());
  out.set_shard(header.shard.shard.value());
  out.set_base_offset(header.base_offset.value());
  out.set_record_count(header.record_count);
  out.set_append_time_us(to_micros(header.append_time));
  out.set_level_mask(header.level_mask);
  out.set_event_time_min_ms(header.event_time_min);
  out.set_event_time_max_ms(header.event_time_max);
  out.set_previous_chain_low(header.previous_chain.low);
  out.set_previous_chain_high(header.previous_chain.high);
  out.set_payload_bytes(header.payload_bytes);
  out.set_payload_crc(header.payload_crc);
  if (header.original) {
    out.set_original_bytes(header.original->payload_bytes);
    out.set_original_crc(header.original->payload_crc);
  }
}

void put(const raft::Membership& membership, peer::Membership& out) {
  for (const ReplicaId& each : membership.voters) put(each, *out.add_voters());
  for (const ReplicaId& each : membership.outgoing) put(each, *out.add_outgoing());
  for (const ReplicaId& each : membership.learners) put(each, *out.add_learners());
  for (const ReplicaId& each : membership.learners_next) put(each, *out.add_learners_next());
  out.set_auto_leave(membership.auto_leave);
  out.set_recovery(membership.recovery);
}

std::unexpected<Error> broken(const char* what) {
  return fail(Errc::kProtocol, std::string("malformed peer message: ") + what);
}

ReplicaId replica_of(const peer::Replica& in) {
  return {.node = NodeId(in.node()), .incarnation = NodeIncarnation(in.incarnation())};
}

LogId log_id_of(const peer::LogId& in) {
  return {.term = Term(in.term()), .index = Index(in.index())};
}

storage::LogPosition log_position_of(const peer::LogPosition& in) {
  return {.id = log_id_of(in.id()),
          .chain = {.low = in.chain_low(), .high = in.chain_high()},
          .append_time = wall_time(in.append_time_us())};
}

Result<raft::Membership> membership_of(const peer::Membership& in) {
  const auto list = [](const auto& replicas) {
    std::vector<ReplicaId> out;
    for (const peer::Replica& each : replicas) out.push_back(replica_of(each));
    return out;
  };
  const int most = static_cast<int>(raft::kMembersMax);
  if (in.voters_size() > most || in.outgoing_size() > most || in.learners_size() > most ||
      in.learners_next_size() > most) {
    return broken("too many members");
  }
  raft::Membership out{.voters = list(in.voters()),
                       .outgoing = list(in.outgoing()),
                       .learners = list(in.learners()),
                       .learners_next = list(in.learners_next()),
                       .auto_leave = in.auto_leave(),
                       .recovery = in.recovery()};
  if (!raft::validate(out)) return broken("invalid configuration");
  return out;
}

Result<Entry> entry_of(const peer::EntryHeader& in, const EntryContext& position,
                       PayloadSplitter& payload) {
  if (in.kind() < static_cast<std::uint32_t>(EntryKind::kNoOp) ||
      in.kind() > static_cast<std::uint32_t>(EntryKind::kCommand)) {
    return broken("unknown entry kind");
  }
  Entry entry{.header = header_of(in), .payload = {}};
  entry.header.group = position.group;
  entry.header.index = position.before.index.next();
  if (entry.header.term < position.before.term) return broken("terms out of order");
  auto bytes = payload.cut(entry.header.payload_bytes);
  if (!bytes) return broken("entry is longer than the message");
  entry.payload = std::move(*bytes);
  if (crc32c(entry.payload.bytes()) != entry.header.payload_crc) {
    return fail(Errc::kCorrupt, "checksum mismatch in an entry received from a peer");
  }
  return entry;
}

}  // namespace lignum::net
