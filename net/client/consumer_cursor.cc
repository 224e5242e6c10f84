#include "net/client/consumer_cursor.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/admin/admin_client.h"
#include "net/client/admin/consumer_requests.h"
#include "net/client/client.h"
#include "net/client/proto_convert.h"
#include "net/client/tail/tail_cursor.h"
#include "net/proto/client.pb.h"
#include "net/proto/consumers.pb.h"
#include "net/proto/parse_proto.h"
#include "net/wire/call.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum {

namespace {

// A position takes at most 53 bytes, and the header of a request holds 256 KiB.
constexpr std::size_t kCommitShardsMax = 4096;

Result<net::AdminClient*> client_for_consumer_cursor(Client& client, const std::string& name) {
  // An empty name would select all consumer groups.
  if (name.empty()) return fail(Errc::kInvalidArgument, "the consumer group needs a name");
  auto* const admin = dynamic_cast<net::AdminClient*>(&client);
  if (admin == nullptr) return fail(Errc::kUnsupported, "this client cannot store cursors");
  return admin;
}

net::TailPositions committed_positions(const wire::ConsumerGroupInfo& group,
                                       std::span<const std::string> streams) {
  const std::set<std::string_view> wanted(streams.begin(), streams.end());
  net::TailPositions positions;
  std::string_view stream;
  for (const wire::ConsumedShard& each : group.shards()) {
    if (!each.stream_name().empty()) stream = each.stream_name();
    if (!each.has_committed() || !wanted.contains(stream)) continue;
    net::TailPosition& position =
        positions[{.stream = StreamId(each.stream()), .shard = ShardNumber(each.shard())}];
    position.offset = Offset(static_cast<std::uint64_t>(each.committed()));
    if (each.has_after_us()) position.after = wall_time(each.after_us());
  }
  return positions;
}

// Adds offset 0 for those of `streams` that have no position and were created at or after `since`.
// Returns their names.
Result<std::vector<std::string>> add_new_streams(Client& client,
                                                 std::span<const std::string> streams,
                                                 WallTime since, net::TailPositions& positions) {
  const std::set<std::string_view> wanted(streams.begin(), streams.end());
  std::set<StreamId> placed;
  for (const auto& [shard, position] : positions) placed.insert(shard.stream);
  std::vector<std::string> added;
  if (placed.size() == wanted.size()) return added;
  TRY_ASSIGN(known, client.list_streams());
  for (const StreamDescription& stream : known) {
    if (!wanted.contains(stream.name) || placed.contains(stream.id) || stream.created < since)
      continue;
    added.push_back(stream.name);
    for (const StreamDescription::Shard& shard : stream.shards) {
      positions.try_emplace({.stream = stream.id, .shard = shard.number});
    }
  }
  return added;
}

// Returns the first retained offset of each shard. There are none if the stream is missing or
// forbidden, which the tail reports.
Result<net::TailPositions> retained_starts(Client& client, const std::string& name) {
  net::TailPositions positions;
  const auto stream = client.describe_stream(name);
  if (!stream) {
    const Errc code = stream.error().code();
    if (code == Errc::kNotFound || code == Errc::kPermissionDenied) return positions;
    return std::unexpected(stream.error());
  }
  for (const StreamDescription::Shard& shard : stream->shards) {
    if (shard.unavailable) return std::unexpected(*shard.unavailable);
    positions[{.stream = stream->id, .shard = shard.number}].offset = shard.start;
  }
  return positions;
}

}  // namespace

Result<std::optional<std::string>> ConsumerCursor::load(std::span<const std::string> streams) {
  TRY_ASSIGN(admin, client_for_consumer_cursor(client_, name_));
  committed_.clear();
  new_streams_.clear();
  cursor_.reset();
  TRY_ASSIGN(home, net::find_home(*admin, name_, {}));
  if (!home) return std::nullopt;
  home_ = net::shard_in(*home, name_);
  wire::Request request = net::consumers_request(name_);
  request.mutable_consumers()->mutable_list();
  const net::CallResult result =
      admin->send_request_async(std::move(request), home_, net::Retry::kIdempotent, {}).get();
  if (result.error) return std::unexpected(*result.error);
  wire::ConsumerGroups page;
  const Bytes bytes = result.payload.bytes();
  if (!result.response.has_consumers() || !parse_proto(page, bytes)) {
    return std::unexpected(net::unexpected_reply());
  }
  if (page.groups().empty()) return std::nullopt;
  const wire::ConsumerGroupInfo& group = page.groups(0);
  net::TailPositions positions = committed_positions(group, streams);
  // Offsets are stored by stream ID, so a recreated stream has none. The reader has run before, and
  // must not fall back to a start such as "the last 10 records". If it has other offsets, a stream
  // from before its last commit was merely added to its list, and begins with what is retained.
  const WallTime since = group.shards().empty() ? WallTime() : wall_time(group.active_us());
  TRY_ASSIGN(added, add_new_streams(client_, streams, since, positions));
  new_streams_ = std::move(added);
  if (positions.empty() && !streams.empty()) {
    // A cursor needs one stream. The tail begins the others in the same way.
    TRY_ASSIGN(starts, retained_starts(client_, streams.front()));
    positions = std::move(starts);
    if (!positions.empty()) new_streams_.assign(streams.begin(), streams.end());
  }
  if (positions.empty()) return std::nullopt;
  return net::format_cursor(positions);
}

bool ConsumerCursor::needs_commit(std::string_view cursor) const {
  return cursor_ != cursor || needs_renewal();
}

bool ConsumerCursor::needs_renewal() const {
  return !renewed_at_ || std::chrono::steady_clock::now() - *renewed_at_ >= renew_after_;
}

Result<void> ConsumerCursor::commit(std::string_view cursor) {
  if (!needs_commit(cursor)) return {};
  TRY_ASSIGN(positions, cursor.empty() ? net::TailPositions() : net::parse_cursor(cursor));
  // A failed commit may have stored a position that this cursor does not have.
  const bool sends_all = !cursor_ || needs_renewal();
  std::vector<std::pair<ShardKey, Position>> changed;
  for (const auto& [shard, next] : positions) {
    if (!std::in_range<std::int64_t>(next.offset.value())) {
      return fail(Errc::kInvalidArgument,
                  fmt::format("offset {} in the cursor is too large", next.offset.value()));
    }
    const Position position(next.offset, next.after.value_or(WallTime()));
    const auto known = committed_.find(shard);
    if (sends_all || known == committed_.end() || known->second != position) {
      changed.emplace_back(shard, position);
    }
  }
  cursor_.reset();
  // Without positions, one request still checks the permission and the members.
  for (std::size_t at = 0; at == 0 || at < changed.size(); at += kCommitShardsMax) {
    TRY(send(std::span(changed).subspan(at, std::min(kCommitShardsMax, changed.size() - at))));
  }
  // A tail of a pattern may outlive any number of streams.
  std::erase_if(committed_, [&](const auto& each) { return !positions.contains(each.first); });
  cursor_ = cursor;
  if (sends_all) renewed_at_ = std::chrono::steady_clock::now();
  return {};
}

Result<void> ConsumerCursor::send(std::span<const std::pair<ShardKey, Position>> positions) {
  TRY_ASSIGN(admin, client_for_consumer_cursor(client_, name_));
  if (!home_) {
    wire::FindConsumers create;
    create.set_create(true);
    TRY_ASSIGN(home, net::find_home(*admin, name_, create));
    if (!home) return std::unexpected(net::unexpected_reply());
    home_ = net::shard_in(*home, name_);
  }
  wire::Request request = net::consumers_request(name_);
  wire::SetConsumerOffsets& body = *request.mutable_consumers()->mutable_commit();
  for (const auto& [shard, position] : positions) {
    wire::ConsumedShard& out = *body.add_offsets();
    out.set_stream(shard.stream.value());
    out.set_shard(shard.shard.value());
    out.set_committed(static_cast<std::int64_t>(position.first.value()));
    if (position.second != WallTime()) out.set_after_us(to_micros(position.second));
    if (const auto known = committed_.find(shard); known != committed_.end()) {
      out.set_previous(static_cast<std::int64_t>(known->second.first.value()));
    }
  }
  TRY_ASSIGN(response, admin->call(std::move(request), home_));
  for (const auto& [shard, position] : positions) committed_[shard] = position;
  for (const std::uint32_t skipped : response.consumers().skipped()) {
    if (skipped < positions.size()) committed_.erase(positions[skipped].first);
  }
  return {};
}

}  // namespace lignum
