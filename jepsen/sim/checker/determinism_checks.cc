#include "jepsen/sim/checker/determinism_checks.h"

#include <fmt/format.h>

#include <cstdint>
#include <iterator>
#include <map>
#include <optional>
#include <string_view>

#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "net/proto/backup.pb.h"
#include "net/routing/shard_moves.h"
#include "net/routing/stream_route.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/access_table.h"
#include "server/group/data/data_group.h"
#include "server/group/host/hosted_group.h"
#include "server/group/router.h"
#include "server/replica/replica.h"
#include "server/state/shard/compaction_state.h"
#include "server/state/shard/producer_table.h"
#include "server/state/shard/shard_state.h"

namespace lignum::jepsen {

namespace {

// Producer state is compared once per this many entries.
constexpr std::uint64_t kSessionsOneIn = 8;

// A hash over numbers, one after the other.
class Digest {
 public:
  void add(std::uint64_t number) {
    hash_ = (hash_ ^ number) * 0x9E3779B97F4A7C15ULL;
    hash_ ^= hash_ >> 32;
  }
  void add(std::int64_t number) { add(static_cast<std::uint64_t>(number)); }
  void add(WallTime time) { add(to_micros(time)); }
  void add(const Hash128& hash) {
    add(hash.low);
    add(hash.high);
  }
  void add(std::string_view text) {
    add(std::uint64_t{text.size()});
    for (const char letter : text) add(static_cast<std::uint64_t>(letter));
  }
  [[nodiscard]] std::uint64_t value() const { return hash_; }

 private:
  std::uint64_t hash_ = 1;
};

// Does not use the encoding of checkpoints and snapshot files, because that might omit a field.
std::uint64_t digest_shards(const server::ShardState& state) {
  Digest digest;
  digest.add(state.tier().version());
  for (const auto& sublist : state.tier().sublists()) {
    digest.add(std::string_view(sublist->object().sha256()));
    digest.add(static_cast<std::uint64_t>(sublist->damaged()));
  }
  for (const auto& [key, shard] : state.shards()) {
    digest.add(key.stream.value());
    digest.add(std::uint64_t{key.shard.value()});
    digest.add(shard.start.value());
    digest.add(shard.local_start.value());
    digest.add(shard.last_offloaded);
    digest.add(shard.next.value());
    digest.add(shard.chain);
    digest.add(shard.last_append);
    digest.add(shard.retention_ms);
    digest.add(shard.retention_bytes);
    digest.add(shard.first.value());
    digest.add(shard.after);
    digest.add(shard.successor ? shard.successor->after : WallTime());
    digest.add(std::uint64_t{shard.producers.size()});
    digest.add(shard.producers.evicted().value_or(ProducerId(-1)).value());
    if (!shard.compaction) continue;
    const server::CompactionState& compaction = *shard.compaction;
    for (const auto& range : {compaction.current, compaction.next.value_or(compaction.current)}) {
      digest.add(range.below.value());
      digest.add(range.stored_at.value());
      digest.add(range.last_append);
      digest.add(range.records);
    }
    digest.add(compaction.finished);
    digest.add(compaction.expired_below.value());
    digest.add(std::uint64_t{compaction.tombstones.size()});
  }
  return digest.value();
}

std::uint64_t digest_sessions(const server::ShardState& state) {
  Digest digest;
  for (const auto& [key, shard] : state.shards()) {
    shard.producers.for_each([&digest](ProducerId producer, const server::ProducerState& session) {
      digest.add(producer.value());
      digest.add(std::int64_t{session.epoch});
      for (const server::ProducedBatch& batch : session.batches) {
        digest.add(std::int64_t{batch.first_sequence});
        digest.add(std::int64_t{batch.last_sequence});
        digest.add(batch.base_offset.value());
        digest.add(batch.append_time);
        digest.add(batch.chain);
      }
    });
  }
  return digest.value();
}

// Covers the table that requests use, not the state machine's own copy.
std::uint64_t digest_metadata(const server::Router& router) {
  Digest digest;
  const auto table = router.table();
  digest.add(router.metadata().producers_end().value());
  digest.add(table->epoch().value());
  digest.add(table->next_stream().value());
  for (const GroupId group : table->groups()) digest.add(std::uint64_t{group.value()});
  for (const net::StreamRoute* stream : table->streams()) {
    digest.add(stream->id.value());
    digest.add(std::string_view(stream->name));
    for (const GroupId group : stream->shards) digest.add(std::uint64_t{group.value()});
    digest.add(stream->retention_ms);
    digest.add(stream->retention_bytes);
    digest.add(stream->evict_after_ms);
    if (stream->divert_pushes) digest.add(std::int64_t{1});
    digest.add(stream->local_retention_ms.value_or(INT64_MIN));
    digest.add(stream->created);
    for (const auto& [shard, moved] : stream->moved) {
      for (const net::Section& section : moved.sections) digest.add(section.after);
      digest.add(moved.plan ? moved.plan->since : WallTime());
    }
  }
  for (const auto& [name, user] : *router.metadata().users()) {
    digest.add(std::string_view(name));
    for (const server::Rule& rule : user.rules) {
      digest.add(static_cast<std::uint64_t>(rule.permission));
      digest.add(std::string_view(rule.names));
    }
    for (const server::UserKey& key : user.keys) digest.add(std::uint64_t{key.number});
  }
  return digest.value();
}

}  // namespace

std::optional<DeterminismChecks::Known> DeterminismChecks::capture(SimNode& node,
                                                                   const server::Replica& replica) {
  const server::Router& router = node.host()->router();
  Known now{.node = node.number(), .term = replica.applied().term, .closed = replica.closed_time()};
  if (replica.group() == kMetaGroup) {
    now.state = digest_metadata(router);
    return now;
  }
  server::DataGroup* const data = router.hosted_group(replica.group())->data();
  // The group has another replica after a repair.
  if (data == nullptr || &data->replica() != &replica) return std::nullopt;
  now.state = digest_shards(data->state());
  if (replica.applied().index.value() % kSessionsOneIn == 0) {
    now.sessions = digest_sessions(data->state());
  }
  return now;
}

void DeterminismChecks::observe(SimNode& node, const server::Replica& replica) {
  const Index index = replica.applied().index;
  if (index == Index() || replica.halted()) return;
  const auto now = capture(node, replica);
  if (!now) return;
  auto& group = known_[replica.group()];
  const auto [at, fresh] = group.try_emplace(index, *now);
  if (!fresh) return compare(replica.group(), index, *now, at->second);
  // Time rises with every entry.
  const bool after_earlier = at == group.begin() || std::prev(at)->second.closed < now->closed;
  const bool before_later =
      std::next(at) == group.end() || now->closed < std::next(at)->second.closed;
  if (after_earlier && before_later) return;
  world_.violate(
      Verdict::kSafety,
      fmt::format("node {}, group {}: entry {} closes the time up to {}, which is not "
                  "between those of its neighbours",
                  node.number(), replica.group().value(), index.value(), to_micros(now->closed)));
}

void DeterminismChecks::compare(GroupId group, Index index, const Known& now, const Known& known) {
  if (now.term != known.term) return;
  if (now.closed != known.closed) {
    return world_.violate(
        Verdict::kSafety,
        fmt::format("group {}: nodes {} and {} have applied entry {} and closed different times, "
                    "{} and {}",
                    group.value(), known.node, now.node, index.value(), to_micros(known.closed),
                    to_micros(now.closed)));
  }
  if (now.state == known.state && now.sessions == known.sessions) return;
  world_.violate(
      Verdict::kSafety,
      fmt::format("group {}: nodes {} and {} have applied entry {} and came to different "
                  "states",
                  group.value(), known.node, now.node, index.value()));
}

}  // namespace lignum::jepsen
