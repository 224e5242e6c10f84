#include "server/service/position_read.h"

#include <cstddef>
#include <cstdint>
#include <functional>
#include <ranges>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/proto/client.pb.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "server/service/call.h"
#include "storage/format/record_erasure.h"
#include "storage/format/record_fields.h"

namespace lignum::server {

namespace {

// Replies are rewritten on a reactor, and a small batch can expand a thousandfold.
constexpr std::size_t kPositionDecodedBytesMax = std::size_t{4} << 20;
// A shorter name could be guessed.
constexpr std::size_t kPositionNameBytesMin = 12;

using PositionNames = std::set<std::string, std::less<>>;

// The field has the form NAME:...,NAME:... (FilePosition in cli/agent/followed_file.h).
std::string named_positions(std::string_view field, const PositionNames& names) {
  std::string kept;
  for (const auto range : std::views::split(field, ',')) {
    const std::string_view part(range);
    const std::string_view name = part.substr(0, part.find(':'));
    if (name.size() < kPositionNameBytesMin || !names.contains(name)) continue;
    kept.append(kept.empty() ? "" : ",").append(part);
  }
  return kept;
}

Result<void> keep_only_positions(const PositionNames& names, ServiceReply& reply) {
  wire::ReadReply& read = *reply.response.mutable_read();
  const auto keep = [&names](std::string_view field) { return named_positions(field, names); };
  // A forwarded reply has one buffer for all batches, and a local one has a buffer for each.
  const std::vector<Payload> buffers = std::exchange(reply.payload, {});
  auto next_buffer = buffers.begin();
  Bytes rest;
  std::size_t decoded = 0;
  for (int i = 0; i < read.batches_size(); ++i) {
    wire::BatchInfo& info = *read.mutable_batches(i);
    if (decoded > kPositionDecodedBytesMax) {
      read.set_next_offset(info.base_offset());
      read.set_next_after_us(read.batches(i - 1).append_time_us());
      read.mutable_batches()->DeleteSubrange(i, read.batches_size() - i);
      break;
    }
    if (rest.empty() && next_buffer != buffers.end()) rest = (next_buffer++)->bytes();
    if (rest.size() < info.bytes()) return fail(Errc::kProtocol, "the reply lacks batches");
    TRY_ASSIGN(emptied, empty_records(rest.first(info.bytes()), kPositionField, keep, decoded));
    rest = rest.subspan(info.bytes());
    info.set_bytes(static_cast<std::uint32_t>(emptied.size()));
    info.set_level_mask(1);  // No record has a level.
    reply.payload.emplace_back(std::move(emptied));
  }
  return {};
}

}  // namespace

bool is_position_read(const wire::ReadRequest& read) {
  if (read.position_names().empty()) return false;
  // Listing the harmless fields keeps a future one from becoming an oracle.
  wire::ReadRequest rest = read;
  rest.clear_position_names();
  rest.clear_stream();
  rest.clear_shard();
  rest.clear_from_offset();
  rest.clear_bytes_max();
  rest.clear_wait_ms();
  rest.clear_close_us();
  rest.clear_linearizable();
  rest.clear_after_us();
  rest.clear_known_shards();
  return rest.ByteSizeLong() == 0;
}

Respond with_only_positions(const wire::ReadRequest& read, Respond respond) {
  return [names = PositionNames(read.position_names().begin(), read.position_names().end()),
          respond = std::move(respond)](ServiceReply reply) mutable {
    const Result<void> kept =
        reply.response.has_read() ? keep_only_positions(names, reply) : Result<void>();
    respond(kept ? std::move(reply) : failure(kept.error()));
  };
}

}  // namespace lignum::server
