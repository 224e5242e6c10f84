#include "net/peer/non_raft_codec.h"

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <utility>
#include <variant>
#include <vector>

#include "net/peer/fitness_report.h"
#include "net/peer/peer_field_codec.h"
#include "net/peer/peer_message.h"
#include "net/peer/repair_messages.h"
#include "net/peer/snapshot_messages.h"
#include "net/proto/peer.pb.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "raft/messages.h"
#include "storage/format/log_position.h"

namespace lignum::net {

namespace {

class SnapshotEncoder {
 public:
  SnapshotEncoder(GroupIncarnation incarnation, peer::PeerHeader& out,
                  std::vector<Payload>& payload)
      : incarnation_(incarnation), out_(out), payload_(payload) {}

  // Encoded by peer_codec.cc.
  void operator()(const raft::Message& /*message*/) { CHECK(false); }
  void operator()(const FitnessReport& /*report*/) { CHECK(false); }
  void operator()(const NodeGossip& /*news*/) { CHECK(false); }
  void operator()(const SnapshotOffer& body) {
    CHECK(body.snapshot.id == body.last.id);
    auto& out = *out_.mutable_snapshot_offer();
    out.set_term(body.term.value());
    out.set_session(body.session);
    out_.set_recovery(body.recovery);
    put(body.last, *out.mutable_last());
    put(body.snapshot.membership, *out.mutable_membership());
    out.set_snapshot_file_bytes(body.snapshot_file_bytes);
  }
  void operator()(const SnapshotPull& body) {
    CHECK(body.known.size() <= kSnapshotKnownMax);
    auto& out = *out_.mutable_snapshot_pull();
    out.set_session(body.session);
    put(body.snapshot, *out.mutable_snapshot());
    out.set_want(static_cast<std::uint32_t>(body.want));
    for (const storage::LogPosition& each : body.known) put(each, *out.add_known());
    out.set_snapshot_file_from(body.snapshot_file_from);
    if (body.column_files.work_space == 0) return;
    peer::ColumnFileRequest& files = *out.mutable_column_files();
    files.set_work_space(body.column_files.work_space);
    files.set_declined_through(body.column_files.declined_through.value());
    files.set_fingerprint(body.column_files.fingerprint);
    files.set_from(body.column_files.from_byte);
  }
  void operator()(const SnapshotLogChunk& body) {
    auto& out = *out_.mutable_snapshot_log_chunk();
    out.set_session(body.session);
    put(body.snapshot, *out.mutable_snapshot());
    put(body.after, *out.mutable_after());
    put_items(body.items, out);
    if (!body.file) return;
    peer::ColumnFilePart& file = *out.mutable_file();
    file.set_last(body.file->last.value());
    file.set_fingerprint(body.file->fingerprint);
    file.set_file_bytes(body.file->file_bytes);
    file.set_from(body.file->from_byte);
    if (!body.file->bytes.empty()) payload_.push_back(body.file->bytes);
  }
  void operator()(const SnapshotFileChunk& body) {
    auto& out = *out_.mutable_snapshot_file_chunk();
    out.set_session(body.session);
    put(body.snapshot, *out.mutable_snapshot());
    out.set_from(body.from_byte);
    if (!body.bytes.empty()) payload_.push_back(body.bytes);
  }
  void operator()(const RepairRequest& body) {
    auto& out = *out_.mutable_repair_request();
    out.set_number(body.number);
    put(body.after, *out.mutable_after());
    if (body.last) out.set_last(body.last->value());
  }
  void operator()(const RepairReply& body) {
    auto& out = *out_.mutable_repair_reply();
    out_.set_recovery(body.recovery);
    out.set_number(body.number);
    out.set_status(static_cast<std::uint32_t>(body.status));
    put(body.after, *out.mutable_after());
    out.set_end(body.end.value());
    if (body.committed) out.set_committed(body.committed->value());
    put_items(body.items, out);
  }
  void operator()(const RepairSnapshotFileRequest& body) {
    auto& out = *out_.mutable_repair_snapshot_file_request();
    out.set_number(body.number);
    out.set_least(body.least.value());
    if (body.snapshot_file) put(*body.snapshot_file, *out.mutable_snapshot_file());
    out.set_from(body.from_byte);
  }
  void operator()(const RepairSnapshotFile& body) {
    auto& out = *out_.mutable_repair_snapshot_file();
    out_.set_recovery(body.recovery);
    out.set_number(body.number);
    put(body.snapshot_file, *out.mutable_snapshot_file());
    out.set_snapshot_file_bytes(body.snapshot_file_bytes);
    out.set_from(body.from_byte);
    if (!body.bytes.empty()) payload_.push_back(body.bytes);
  }
  void operator()(const LeaveRequest& body) { out_.mutable_leave_request()->set_nonce(body.nonce); }
  void operator()(const LeaveReply& body) { out_.mutable_leave_reply()->set_nonce(body.nonce); }
  void operator()(const StalledLearner& body) {
    out_.mutable_stalled_learner()->set_group(body.group.value());
    out_.mutable_stalled_learner()->set_node(body.node.value());
  }
  void operator()(const EvictionRequest& body) {
    out_.mutable_eviction_request()->set_horizon_us(to_micros(body.horizon));
    out_.mutable_eviction_request()->set_epoch(body.epoch.value());
    out_.mutable_eviction_request()->set_offload_horizon_us(to_micros(body.offload_horizon));
    out_.mutable_eviction_request()->set_deleted_horizon_us(to_micros(body.deleted_horizon));
    out_.mutable_eviction_request()->set_disk_limit(body.disk_limit);
  }
  void operator()(const SizeReport& body) {
    CHECK(body.shards.size() <= kSizedShardsMax);
    for (const SizeReport::Shard& shard : body.shards) {
      peer::SizedShard& out = *out_.mutable_size_report()->add_shards();
      out.set_stream(shard.key.stream.value());
      out.set_shard(shard.key.shard.value());
      out.set_cut_us(to_micros(shard.cut));
      out.set_bytes(shard.size.bytes);
      for (const SizeBucket& chunk : shard.size.oldest) {
        peer::SizeBucket& old = *out.add_oldest();
        old.set_last_us(to_micros(chunk.last));
        old.set_bytes(chunk.bytes);
        old.set_one_batch(chunk.one_batch);
      }
    }
    out_.mutable_size_report();
  }
  void operator()(const TrimPoints& body) {
    for (const StreamExcess& stream : body.streams) {
      peer::StreamExcess& out = *out_.mutable_trim_points()->add_streams();
      out.set_stream(stream.stream.value());
      out.set_limit(stream.limit);
      out.set_bytes(stream.bytes);
      for (const ShardCut& cut : stream.cuts) {
        out.add_cuts()->set_shard(cut.shard.value());
        out.mutable_cuts()->rbegin()->set_up_to_us(to_micros(cut.up_to));
      }
    }
    out_.mutable_trim_points();
  }
  void operator()(const KeyUse& body) {
    out_.mutable_key_use()->set_user(body.user);
    out_.mutable_key_use()->set_number(body.number);
  }

 private:
  template <class Out>
  void put_items(const std::vector<storage::RetainedItem>& items, Out& out) {
    CHECK(items.size() <= kSnapshotItemsMax);
    for (const storage::RetainedItem& item : items) {
      if (item.skip_to) {
        put(*item.skip_to, *out.add_items()->mutable_skip_to());
        continue;
      }
      CHECK(item.entry.header.group == incarnation_);
      CHECK(item.entry.header.payload_bytes == item.entry.payload.size());
      put(item.entry.header, *out.add_items()->mutable_entry());
      if (!item.entry.payload.empty()) payload_.push_back(item.entry.payload);
    }
  }

  GroupIncarnation incarnation_;
  peer::PeerHeader& out_;
  std::vector<Payload>& payload_;
};

bool has_bounded_index(const storage::LogPosition& position) {
  return bounded(position.id.index.value());
}

Result<void> decode(const peer::SnapshotOffer& in, SnapshotOffer& out) {
  out.term = Term(in.term());
  out.session = in.session();
  out.last = log_position_of(in.last());
  out.snapshot_file_bytes = in.snapshot_file_bytes();
  if (!has_bounded_index(out.last)) return broken("an index out of bounds");
  if (!bounded(in.term()) || out.last.id.term > out.term) {
    return broken("a term out of bounds");
  }
  TRY_ASSIGN(membership, membership_of(in.membership()));
  out.snapshot = {.id = out.last.id, .membership = std::move(membership)};
  return {};
}

Result<void> decode(const peer::SnapshotPull& in, SnapshotPull& out) {
  if (static_cast<std::size_t>(in.known_size()) > kSnapshotKnownMax) {
    return broken("too many log positions");
  }
  if (in.want() > static_cast<std::uint32_t>(SnapshotPull::Want::kSnapshotFile)) {
    return broken("unknown pull kind");
  }
  out.session = in.session();
  out.snapshot = log_id_of(in.snapshot());
  out.want = static_cast<SnapshotPull::Want>(in.want());
  for (const peer::LogPosition& each : in.known()) {
    out.known.push_back(log_position_of(each));
    if (!has_bounded_index(out.known.back())) return broken("an index out of bounds");
  }
  if (out.want == SnapshotPull::Want::kLog && out.known.size() != 1) {
    return broken("a log pull needs exactly one position");
  }
  out.snapshot_file_from = in.snapshot_file_from();
  const peer::ColumnFileRequest& files = in.column_files();
  out.column_files = {.work_space = files.work_space(),
                      .declined_through = Index(files.declined_through()),
                      .fingerprint = files.fingerprint(),
                      .from_byte = files.from()};
  return {};
}

// Decodes the items after `after` from a SnapshotLogChunk or a RepairReply.
template <class In>
Result<std::vector<storage::RetainedItem>> items_of(const In& in, const EntryContext& after,
                                                    const Payload& payload) {
  if (static_cast<std::size_t>(in.items_size()) > kSnapshotItemsMax) {
    return broken("too many items");
  }
  std::vector<storage::RetainedItem> items;
  PayloadSplitter splitter(payload);
  LogId before = after.before;
  items.reserve(static_cast<std::size_t>(in.items_size()));
  for (const peer::SnapshotItem& each : in.items()) {
    storage::RetainedItem item;
    if (each.has_skip_to()) {
      item.skip_to = log_position_of(each.skip_to());
      if (!has_bounded_index(*item.skip_to) || item.skip_to->id.index <= before.index ||
          item.skip_to->id.term < before.term) {
        return broken("hole ends before it begins");
      }
      before = item.skip_to->id;
    } else {
      if (!each.has_entry()) return broken("unknown item kind");
      TRY_ASSIGN(entry, entry_of(each.entry(), {.group = after.group, .before = before}, splitter));
      item.entry = std::move(entry);
      before = item.entry.header.id();
    }
    items.push_back(std::move(item));
  }
  if (!splitter.exhausted()) return broken("payload belongs to no entry");
  return items;
}

Result<void> decode(const peer::SnapshotLogChunk& in, GroupIncarnation group,
                    const Payload& payload, SnapshotLogChunk& out) {
  out.session = in.session();
  out.snapshot = log_id_of(in.snapshot());
  out.after = log_position_of(in.after());
  if (!has_bounded_index(out.after)) return broken("an index out of bounds");
  if (in.has_file()) {
    const peer::ColumnFilePart& file = in.file();
    if (in.items_size() > 0 || file.last() <= out.after.id.index.value() || payload.empty() ||
        payload.size() > kSnapshotChunkBytes || file.from() > file.file_bytes() ||
        payload.size() > file.file_bytes() - file.from()) {
      return broken("invalid part of a column file");
    }
    out.file = {.last = Index(file.last()),
                .fingerprint = file.fingerprint(),
                .file_bytes = file.file_bytes(),
                .from_byte = file.from(),
                .bytes = payload};
    return {};
  }
  TRY_ASSIGN(items, items_of(in, {.group = group, .before = out.after.id}, payload));
  out.items = std::move(items);
  return {};
}

Result<void> decode(const peer::RepairRequest& in, RepairRequest& out) {
  out.number = in.number();
  out.after = log_position_of(in.after());
  if (!has_bounded_index(out.after)) return broken("an index out of bounds");
  if (!in.has_last()) return {};
  if (in.last() <= out.after.id.index.value() || !bounded(in.last())) {
    return broken("range ends before it begins");
  }
  out.last = Index(in.last());
  return {};
}

Result<void> decode(const peer::RepairReply& in, GroupIncarnation group, const Payload& payload,
                    RepairReply& out) {
  if (in.status() > static_cast<std::uint32_t>(RepairReply::RepairStatus::kCleaned)) {
    return broken("unknown repair status");
  }
  out.number = in.number();
  out.status = static_cast<RepairReply::RepairStatus>(in.status());
  out.after = log_position_of(in.after());
  out.end = Index(in.end());
  if (in.has_committed()) out.committed = Index(in.committed());
  if (!has_bounded_index(out.after) || !bounded(in.end())) return broken("an index out of bounds");
  TRY_ASSIGN(items, items_of(in, {.group = group, .before = out.after.id}, payload));
  out.items = std::move(items);
  return {};
}

Result<void> decode(const peer::RepairSnapshotFile& in, const Payload& payload,
                    RepairSnapshotFile& out) {
  if (payload.size() > kSnapshotChunkBytes) return broken("chunk is too large");
  out.number = in.number();
  out.snapshot_file = log_id_of(in.snapshot_file());
  out.snapshot_file_bytes = in.snapshot_file_bytes();
  out.from_byte = in.from();
  if (out.from_byte > out.snapshot_file_bytes ||
      payload.size() > out.snapshot_file_bytes - out.from_byte) {
    return broken("chunk extends past the end of the file");
  }
  out.bytes = payload;
  return {};
}

RepairSnapshotFileRequest snapshot_file_request_of(const peer::RepairSnapshotFileRequest& in,
                                                   const ReplicaId& from, const ReplicaId& to) {
  RepairSnapshotFileRequest out{
      .from = from, .to = to, .number = in.number(), .least = Index(in.least())};
  if (in.has_snapshot_file()) out.snapshot_file = log_id_of(in.snapshot_file());
  out.from_byte = in.from();
  return out;
}

Result<SizeReport> size_report_of(const peer::SizeReport& in, const ReplicaId& from,
                                  const ReplicaId& to) {
  SizeReport out{.from = from, .to = to, .shards = {}};
  if (static_cast<std::size_t>(in.shards_size()) > kSizedShardsMax) {
    return broken("too many shards");
  }
  for (const peer::SizedShard& each : in.shards()) {
    if (static_cast<std::size_t>(each.oldest_size()) > kSizeBucketsMax) {
      return broken("too many chunks for one shard");
    }
    if (!is_time_in_range(each.cut_us())) return broken("a time out of bounds");
    SizeReport::Shard& shard = out.shards.emplace_back();
    shard.key = {.stream = StreamId(each.stream()), .shard = ShardNumber(each.shard())};
    shard.cut = wall_time(each.cut_us());
    shard.size.bytes = each.bytes();
    std::uint64_t left = each.bytes();
    for (const peer::SizeBucket& chunk : each.oldest()) {
      if (chunk.bytes() > left) return broken("chunks are larger than their shard");
      if (!is_time_in_range(chunk.last_us())) return broken("a time out of bounds");
      left -= chunk.bytes();
      shard.size.oldest.push_back({.last = wall_time(chunk.last_us()),
                                   .bytes = chunk.bytes(),
                                   .one_batch = chunk.one_batch()});
    }
  }
  return out;
}

Result<TrimPoints> trim_points_of(const peer::TrimPoints& in, const ReplicaId& from,
                                  const ReplicaId& to) {
  TrimPoints out{.from = from, .to = to, .streams = {}};
  std::size_t parts = 0;
  for (const peer::StreamExcess& each : in.streams()) {
    parts += 1 + static_cast<std::size_t>(each.cuts_size());
    if (parts > kExcessMax) return broken("too many streams");
    StreamExcess& stream = out.streams.emplace_back(StreamExcess{.stream = StreamId(each.stream()),
                                                                 .limit = each.limit(),
                                                                 .bytes = each.bytes(),
                                                                 .cuts = {}});
    for (const peer::ShardCut& cut : each.cuts()) {
      if (!is_time_in_range(cut.up_to_us())) return broken("a time out of bounds");
      stream.cuts.push_back(
          {.shard = ShardNumber(cut.shard()), .up_to = wall_time(cut.up_to_us())});
    }
  }
  return out;
}

// Decodes messages about members, sizes and keys. Returns false for any other message.
Result<bool> decode_gossip(const peer::PeerHeader& header, PeerMessage& message) {
  const ReplicaId from = replica_of(header.from());
  const ReplicaId to = replica_of(header.to());
  if (header.has_leave_request()) {
    message.body = LeaveRequest{.from = from, .to = to, .nonce = header.leave_request().nonce()};
  } else if (header.has_leave_reply()) {
    message.body = LeaveReply{.from = from, .to = to, .nonce = header.leave_reply().nonce()};
  } else if (header.has_stalled_learner()) {
    message.body = StalledLearner{.from = from,
                                  .to = to,
                                  .group = GroupId(header.stalled_learner().group()),
                                  .node = NodeId(header.stalled_learner().node())};
  } else if (header.has_eviction_request()) {
    const std::int64_t horizon_us = header.eviction_request().horizon_us();
    const std::int64_t offload_us = header.eviction_request().offload_horizon_us();
    const std::int64_t deleted_us = header.eviction_request().deleted_horizon_us();
    if (!std::ranges::all_of(std::array{horizon_us, offload_us, deleted_us}, is_time_in_range))
      return broken("a time out of bounds");
    message.body = EvictionRequest{.from = from,
                                   .to = to,
                                   .horizon = wall_time(horizon_us),
                                   .epoch = Epoch(header.eviction_request().epoch()),
                                   .offload_horizon = wall_time(offload_us),
                                   .deleted_horizon = wall_time(deleted_us),
                                   .disk_limit = header.eviction_request().disk_limit()};
  } else if (header.has_size_report()) {
    TRY_ASSIGN(out, size_report_of(header.size_report(), from, to));
    message.body = std::move(out);
  } else if (header.has_trim_points()) {
    TRY_ASSIGN(out, trim_points_of(header.trim_points(), from, to));
    message.body = std::move(out);
  } else if (header.has_key_use()) {
    message.body = KeyUse{.from = from,
                          .to = to,
                          .user = header.key_use().user(),
                          .number = header.key_use().number()};
  } else {
    return false;
  }
  return true;
}

}  // namespace

bool is_non_raft_message(const peer::PeerHeader& header) {
  return header.has_snapshot_offer() || header.has_snapshot_pull() ||
         header.has_snapshot_log_chunk() || header.has_snapshot_file_chunk() ||
         header.has_repair_request() || header.has_repair_reply() ||
         header.has_repair_snapshot_file_request() || header.has_repair_snapshot_file() ||
         header.has_leave_request() || header.has_leave_reply() || header.has_size_report() ||
         header.has_trim_points() || header.has_key_use() || header.has_stalled_learner() ||
         header.has_eviction_request();
}

void encode_non_raft_message(const PeerMessage& message, peer::PeerHeader& header,
                             std::vector<Payload>& payload) {
  std::visit(SnapshotEncoder(message.incarnation, header, payload), message.body);
}

Result<void> decode_non_raft_message(const peer::PeerHeader& header, const Payload& payload,
                                     PeerMessage& message) {
  const ReplicaId from = replica_of(header.from());
  const ReplicaId to = replica_of(header.to());
  if (header.has_snapshot_log_chunk()) {
    SnapshotLogChunk out{.from = from, .to = to};
    TRY(decode(header.snapshot_log_chunk(), message.incarnation, payload, out));
    message.body = std::move(out);
    return {};
  }
  if (header.has_repair_reply()) {
    RepairReply out{.from = from, .to = to, .recovery = header.recovery()};
    TRY(decode(header.repair_reply(), message.incarnation, payload, out));
    message.body = std::move(out);
    return {};
  }
  if (header.has_snapshot_file_chunk()) {
    if (payload.size() > kSnapshotChunkBytes) return broken("chunk is too large");
    message.body = SnapshotFileChunk{.from = from,
                                     .to = to,
                                     .session = header.snapshot_file_chunk().session(),
                                     .snapshot = log_id_of(header.snapshot_file_chunk().snapshot()),
                                     .from_byte = header.snapshot_file_chunk().from(),
                                     .bytes = payload};
    return {};
  }
  if (header.has_repair_snapshot_file()) {
    RepairSnapshotFile out{.from = from, .to = to, .recovery = header.recovery()};
    TRY(decode(header.repair_snapshot_file(), payload, out));
    message.body = std::move(out);
    return {};
  }
  if (!payload.empty()) return broken("payload belongs to no entry");
  TRY_ASSIGN(is_gossip, decode_gossip(header, message));
  if (is_gossip) return {};
  if (header.has_repair_snapshot_file_request()) {
    message.body = snapshot_file_request_of(header.repair_snapshot_file_request(), from, to);
    return {};
  }
  if (header.has_snapshot_offer()) {
    SnapshotOffer out{.from = from, .to = to, .recovery = header.recovery()};
    TRY(decode(header.snapshot_offer(), out));
    message.body = std::move(out);
    return {};
  }
  if (header.has_repair_request()) {
    RepairRequest out{.from = from, .to = to};
    TRY(decode(header.repair_request(), out));
    message.body = out;
    return {};
  }
  SnapshotPull out{.from = from, .to = to};
  TRY(decode(header.snapshot_pull(), out));
  message.body = std::move(out);
  return {};
}

}  // namespace lignum::net
