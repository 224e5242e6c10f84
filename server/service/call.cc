#include "server/service/call.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/proto/client.pb.h"
#include "net/routing/routing_table.h"
#include "net/routing/stream_route.h"
#include "net/wire/message_framing.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/options.h"
#include "server/base/stream_validation.h"
#include "server/group/requests.h"
#include "server/group/router.h"
#include "server/service/authorization.h"
#include "storage/format/byte_order.h"
#include "storage/format/compacted_chunk.h"
#include "storage/format/frame_codec.h"
#include "storage/format/record_batch.h"

namespace lignum::server {

ServiceReply failure(const Error& error) {
  ServiceReply reply;
  wire::Failure& failure = *reply.response.mutable_failure();
  failure.set_code(static_cast<std::uint32_t>(error.code()));
  failure.set_message(cut_text(error.message(), kFailureTextMax));
  return reply;
}

ServiceReply failure(Errc code, std::string message) {
  return failure(Error(code, std::move(message)));
}

ServiceReply failure(const Refusal& refusal) {
  ServiceReply reply = failure(refusal.error);
  if (refusal.bounds) {
    reply.response.mutable_failure()->set_start_offset(refusal.bounds->start.value());
    reply.response.mutable_failure()->set_next_offset(refusal.bounds->next.value());
  }
  if (refusal.readable_from) {
    reply.response.mutable_failure()->set_readable_offset(refusal.readable_from->value());
  }
  if (refusal.leader) reply.response.mutable_failure()->set_leader_node(refusal.leader->value());
  return reply;
}

std::string cut_text(std::string_view text, std::size_t bytes_max) {
  if (text.size() <= bytes_max) return std::string(text);
  std::size_t end = bytes_max;
  // Skip UTF-8 continuation bytes (10xxxxxx).
  while (end > 0 && (static_cast<unsigned char>(text[end]) & 0xC0U) == 0x80U) --end;
  return std::string(text.substr(0, end)) + "...";
}

std::string chain_bytes(const Hash128& chain) {
  std::array<std::byte, 16> bytes{};
  store_le<std::uint64_t>(bytes, 0, chain.low);
  store_le<std::uint64_t>(bytes, 8, chain.high);
  std::string text(bytes.size(), '\0');
  std::memcpy(text.data(), bytes.data(), bytes.size());
  return text;
}

// Compile-time checks that each size limit fits into the next: a record into a batch, a batch into
// a group's uncommitted bytes, those into the bytes that may be in flight at a power failure, a
// batch into a message, and all of them into a segment.

inline constexpr raft::Options kCore;
inline constexpr net::MessageLimits kMessage;

static_assert(kRecordBytesMax <= kBatchBytesMax);
static_assert(kCompactedChunkBytesMax <= storage::kPayloadBytesMax);
static_assert(kCompactedChunkBytesMax + raft::kEntryOverheadBytes <= kCore.uncommitted_bytes_max);

// The Raft core's accounted size of an entry is at least its size on disk, so its bound also holds
// for a torn tail. An entry that exceeds the bound is admitted alone.
static_assert(storage::kEnvelopeBytes + storage::kEntryHeaderBytes + storage::kFrameAlignment <=
              raft::kEntryOverheadBytes);
static_assert(kCore.uncommitted_bytes_max + kCompactedChunkBytesMax <= storage::kInFlightWindowMax);

static_assert(kBatchBytesMax + kMessage.header_bytes_max + net::kPrefixBytes <=
              kMessage.message_bytes_max);
static_assert(kCore.uncommitted_bytes_max <= kMessage.message_bytes_max);
static_assert(kMessage.message_bytes_max <= storage::kSegmentBytesMax);

Result<const net::StreamRoute*> find_stream(const Router& router, const net::RoutingTable& table,
                                            ShardKey shard, bool include_deleted) {
  if (const net::StreamRoute* const stream = table.find(shard)) {
    if (include_deleted || !stream->is_deleted()) return stream;
    return fail(Errc::kNotFound, fmt::format("no stream has the id {}", shard.stream.value()));
  }
  if (table.too_old_for(shard.stream) && !router.metadata().alone()) {
    return fail(Errc::kUnavailable, fmt::format("stream {} is not known on this node yet; retry",
                                                shard.stream.value()));
  }
  if (table.find(shard.stream) == nullptr) {
    return fail(Errc::kNotFound, fmt::format("no stream has the id {}", shard.stream.value()));
  }
  return fail(Errc::kNotFound,
              fmt::format("stream {} has no shard {}", shard.stream.value(), shard.shard.value()));
}

Result<void> check_producer(const Router& router, ProducerId producer) {
  const ProducerId end = router.metadata().producers_end();
  if (producer < end || is_content_id(producer)) return {};
  if (router.metadata().alone()) {
    return fail(
        Errc::kUnknownProducer,
        fmt::format("producer {} does not exist, only ids below {} do; request a producer id",
                    producer.value(), end.value()));
  }
  return fail(Errc::kUnavailable,
              fmt::format("producer {} is not known on this node yet; retry", producer.value()));
}

void encode_stream(const net::StreamRoute& stream, wire::StreamInfo& info) {
  info.set_id(stream.id.value());
  info.set_name(stream.name);
  std::uint32_t number = 0;
  for (const GroupId group : stream.shards) {
    wire::ShardPlacement& placement = *info.add_shards();
    placement.set_shard(number++);
    placement.set_group(group.value());
  }
  info.set_created_us(to_micros(stream.created));
  net::encode_current_settings(stream, info);
}

bool StreamsPage::add(const net::StreamRoute& stream) {
  wire::StreamInfo& info = *streams_.Add();
  encode_stream(stream, info);
  const std::size_t bytes = info.ByteSizeLong();
  if (streams_.size() > 1 && bytes_ + bytes > kBytesMax) {
    streams_.RemoveLast();
    return false;
  }
  bytes_ += bytes;
  return true;
}

bool StreamsPage::add_after(const net::RoutingTable& table, std::string_view after,
                            const StreamFilter& visible) {
  bool full = false;
  table.visit_after(after, [&](const net::StreamRoute& stream) {
    full = !is_internal_stream(stream.name) && visible(stream.name) && !add(stream);
    return !full;
  });
  return full;
}

bool StreamsPage::add_deleted_after(const net::RoutingTable& table, std::string_view after,
                                    const StreamFilter& visible) {
  if (table.deleted_id_sum() == 0) return false;
  std::vector<const net::StreamRoute*> streams = table.streams();
  std::erase_if(streams, [&](const net::StreamRoute* stream) {
    return !stream->is_deleted() || stream->name <= after || !visible(stream->name);
  });
  std::ranges::sort(streams, {}, &net::StreamRoute::name);
  return !std::ranges::all_of(streams, [this](const auto* stream) { return add(*stream); });
}

}  // namespace lignum::server
