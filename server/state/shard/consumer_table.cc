#include "server/state/shard/consumer_table.h"

#include <google/protobuf/repeated_ptr_field.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/proto/commands.pb.h"
#include "net/proto/parse_proto.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/state/shard/shard_state_codec.h"
#include "storage/node/state_store.h"

namespace lignum::server {

namespace {

constexpr char kConsumersKeyPrefix = 't';
// The fixed accounted size of a consumer group, excluding its name.
constexpr std::size_t kConsumersBytes = 256;

using OffsetList = google::protobuf::RepeatedPtrField<schema::CommittedOffset>;

// Returns the shard's key with a different prefix, followed by the name.
std::string consumers_key_text(const ConsumerKey& key) {
  std::string text = encode_shard_state_key(key.home);
  text.front() = kConsumersKeyPrefix;
  return text + key.name;
}

void encode_offsets(const CommittedOffsets& offsets, OffsetList& list) {
  for (const auto& [shard, committed] : offsets) {
    schema::CommittedOffset& out = *list.Add();
    out.set_stream(shard.stream.value());
    out.set_shard(shard.shard.value());
    out.set_offset(committed.offset);
    out.set_text(committed.text);
    if (committed.leader_epoch != -1) out.set_leader_epoch(committed.leader_epoch);
  }
}

CommittedOffsets decode_offsets(const OffsetList& list) {
  CommittedOffsets offsets;
  for (const schema::CommittedOffset& each : list) {
    offsets[shard_key_of(each)] = {
        .offset = each.offset(),
        .text = each.text(),
        .leader_epoch = each.has_leader_epoch() ? each.leader_epoch() : -1};
  }
  return offsets;
}

std::string encode_consumers(const StoredConsumers& stored) {
  schema::ConsumersRecord record;
  encode_offsets(stored.offsets, *record.mutable_offsets());
  record.set_members(stored.members);
  record.set_active_us(to_micros(stored.active));
  record.set_creator(stored.creator);
  return record.SerializeAsString();
}

std::size_t bytes_of_offsets(const CommittedOffsets& offsets) {
  std::size_t bytes = 0;
  for (const auto& [shard, committed] : offsets) {
    bytes += ConsumerTable::kOffsetBytes + committed.text.size();
  }
  return bytes;
}

bool has_content(const StoredConsumers& stored) {
  return !stored.offsets.empty() || !stored.members.empty();
}

std::size_t bytes_of_consumers(const ConsumerKey& key, const StoredConsumers& stored) {
  return kConsumersBytes + key.name.size() + stored.offset_bytes +
         stored.offsets.size() * ConsumerTable::kOffsetOverheadBytes + stored.members.size();
}

template <class Fill>
Payload encode_for(const ConsumerKey& key, Fill fill) {
  schema::ShardCommand command;
  schema::ConsumerCommand& body = *command.mutable_consumers();
  body.set_stream(key.home.stream.value());
  body.set_shard(key.home.shard.value());
  body.set_name(key.name);
  fill(body);
  const std::string bytes = command.SerializeAsString();
  return Payload::copy_of(std::as_bytes(std::span(bytes)));
}

void forget_stored(const schema::ForgetConsumers& forget, StoredConsumers& stored) {
  if (forget.has_idle_since_us() && stored.active > wall_time(forget.idle_since_us())) return;
  if (forget.streams().empty() && forget.shards().empty()) {
    stored = {};
    return;
  }
  const std::set<std::uint64_t> streams(forget.streams().begin(), forget.streams().end());
  std::erase_if(stored.offsets,
                [&](const auto& each) { return streams.contains(each.first.stream.value()); });
  for (const schema::ShardName& name : forget.shards()) {
    stored.offsets.erase(shard_key_of(name));
  }
  stored.offset_bytes = bytes_of_offsets(stored.offsets);
}

}  // namespace

Payload encode_commit_offsets(const ConsumerKey& key, const CommittedOffsets& offsets,
                              const std::string& user, std::size_t shard_bytes_max) {
  return encode_for(key, [&](schema::ConsumerCommand& body) {
    body.set_user(user);
    body.set_shard_bytes_max(shard_bytes_max);
    encode_offsets(offsets, *body.mutable_commit()->mutable_offsets());
  });
}

Payload encode_set_members(const ConsumerKey& key, const std::string& members,
                           const std::string& user, std::size_t shard_bytes_max) {
  return encode_for(key, [&](schema::ConsumerCommand& body) {
    body.set_user(user);
    body.set_shard_bytes_max(shard_bytes_max);
    body.set_members(members);
  });
}

Payload encode_forget_consumers(const ConsumerKey& key, std::optional<WallTime> idle_since) {
  return encode_for(key, [&](schema::ConsumerCommand& body) {
    schema::ForgetConsumers& forget = *body.mutable_forget();
    if (idle_since) forget.set_idle_since_us(to_micros(*idle_since));
  });
}

Payload encode_forget_streams(const ConsumerKey& key, const std::set<StreamId>& streams) {
  return encode_for(key, [&](schema::ConsumerCommand& body) {
    for (const StreamId stream : streams) body.mutable_forget()->add_streams(stream.value());
  });
}

Payload encode_forget_shards(const ConsumerKey& key, const std::set<ShardKey>& shards) {
  CHECK(!shards.empty());
  return encode_for(key, [&](schema::ConsumerCommand& body) {
    for (const ShardKey shard : shards) {
      schema::ShardName& name = *body.mutable_forget()->add_shards();
      name.set_stream(shard.stream.value());
      name.set_shard(shard.shard.value());
    }
  });
}

void ConsumerTable::apply(const schema::ConsumerCommand& command, WallTime append_time) {
  const ConsumerKey key{.home = shard_key_of(command), .name = command.name()};
  const auto [at, fresh] = groups_.try_emplace(key);
  StoredConsumers& stored = at->second;
  if (!fresh) uncount(key, stored);
  const std::string creator = stored.creator;
  if (creator.empty()) stored.creator = command.user();
  const std::size_t space = growth_limit(
      key, stored, command.shard_bytes_max() == 0 ? kShardBytesMax : command.shard_bytes_max());
  if (command.has_forget()) {
    forget_stored(command.forget(), stored);
    last_fitted_ = true;
  } else {
    last_fitted_ = command.has_commit() ? commit(command, space, stored)
                                        : set_members(command.members(), space, stored);
    if (last_fitted_) stored.active = append_time;
    if (!last_fitted_) stored.creator = creator;
  }
  if (has_content(stored)) {
    count(key, stored);
  } else {
    groups_.erase(at);
  }
  changed_.insert(key);
}

std::size_t ConsumerTable::bytes() const {
  std::size_t sum = 0;
  for (const auto& [home, bytes] : bytes_) sum += bytes;
  return sum;
}

std::size_t ConsumerTable::growth_limit(const ConsumerKey& key, const StoredConsumers& stored,
                                        std::size_t shard_bytes_max) const {
  const auto with_it = [&](const auto& sizes, const auto& owner) {
    const auto found = sizes.find(owner);
    return bytes_of_consumers(key, stored) + (found == sizes.end() ? 0 : found->second);
  };
  const std::size_t free = shard_bytes_max - std::min(shard_bytes_max, with_it(bytes_, key.home));
  if (stored.creator.empty()) return free;
  const std::size_t held_bytes = with_it(creator_bytes_, std::pair(key.home, stored.creator));
  return (free - std::min(free, held_bytes)) / 2;
}

void ConsumerTable::count(const ConsumerKey& key, const StoredConsumers& stored) {
  bytes_[key.home] += bytes_of_consumers(key, stored);
  creator_bytes_[{key.home, stored.creator}] += bytes_of_consumers(key, stored);
}

void ConsumerTable::uncount(const ConsumerKey& key, const StoredConsumers& stored) {
  bytes_.at(key.home) -= bytes_of_consumers(key, stored);
  const auto held = creator_bytes_.find({key.home, stored.creator});
  held->second -= bytes_of_consumers(key, stored);
  if (held->second == 0) creator_bytes_.erase(held);
}

bool ConsumerTable::commit(const schema::ConsumerCommand& command, std::size_t space,
                           StoredConsumers& stored) {
  CommittedOffsets offsets = decode_offsets(command.commit().offsets());
  std::size_t bytes = stored.offset_bytes + bytes_of_offsets(offsets);
  std::size_t overhead = 0;
  for (const auto& [shard, committed] : offsets) {
    if (const auto before = stored.offsets.find(shard); before != stored.offsets.end()) {
      bytes -= kOffsetBytes + before->second.text.size();
    } else {
      overhead += kOffsetOverheadBytes;
    }
  }
  if (bytes > kPartBytesMax || bytes + overhead > stored.offset_bytes + space) return false;
  for (auto& [shard, committed] : offsets) stored.offsets[shard] = std::move(committed);
  stored.offset_bytes = bytes;
  return true;
}

bool ConsumerTable::set_members(const std::string& members, std::size_t space,
                                StoredConsumers& stored) {
  if (members.size() > std::min(kPartBytesMax, stored.members.size() + space)) return false;
  stored.members = members;
  return true;
}

void ConsumerTable::drop(ShardKey home) {
  auto each = groups_.lower_bound({.home = home, .name = {}});
  while (each != groups_.end() && each->first.home == home) {
    changed_.insert(each->first);
    uncount(each->first, each->second);
    each = groups_.erase(each);
  }
  bytes_.erase(home);
}

const StoredConsumers* ConsumerTable::find(const ConsumerKey& key) const {
  const auto found = groups_.find(key);
  return found == groups_.end() ? nullptr : &found->second;
}

void ConsumerTable::take_changes(std::vector<storage::StateWrite>& writes) {
  for (const ConsumerKey& key : std::exchange(changed_, {})) {
    const StoredConsumers* const stored = find(key);
    writes.push_back(
        {.key = consumers_key_text(key),
         .value = stored == nullptr ? std::nullopt : std::optional(encode_consumers(*stored))});
  }
}

void ConsumerTable::for_each(
    const CopyableFunction<void(std::string_view, std::string_view)>& visit) const {
  for (const auto& [key, stored] : groups_) {
    visit(consumers_key_text(key), encode_consumers(stored));
  }
}

std::optional<ShardKey> ConsumerTable::home_of(std::string_view key) {
  if (key.size() <= kShardKeyBytes || key.front() != kConsumersKeyPrefix) return std::nullopt;
  const auto parsed = parse_state_key("s" + std::string(key.substr(1, kShardKeyBytes - 1)));
  return parsed ? std::optional(parsed->shard) : std::nullopt;
}

Result<const ConsumerTable::Groups::value_type*> ConsumerTable::restore(std::string_view key,
                                                                        std::string_view value) {
  const auto home = home_of(key);
  schema::ConsumersRecord record;
  if (!home || !parse_proto(record, value)) {
    return fail(Errc::kCorrupt, "the record of a consumer group cannot be read");
  }
  StoredConsumers stored{.offsets = decode_offsets(record.offsets()),
                         .members = record.members(),
                         .active = wall_time(record.active_us()),
                         .creator = record.creator()};
  stored.offset_bytes = bytes_of_offsets(stored.offsets);
  const auto [at, fresh] =
      groups_.emplace(ConsumerKey{.home = *home, .name = std::string(key.substr(kShardKeyBytes))},
                      std::move(stored));
  if (!fresh) return fail(Errc::kCorrupt, "duplicate record of a consumer group");
  count(at->first, at->second);
  return &*at;
}

std::optional<std::string> ConsumerTable::without_members(std::string_view value) {
  schema::ConsumersRecord record;
  const bool parsed = parse_proto(record, value);
  if (!parsed || record.offsets().empty()) return std::nullopt;
  record.clear_members();
  return record.SerializeAsString();
}

}  // namespace lignum::server
