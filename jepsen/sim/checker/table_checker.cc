#include "jepsen/sim/checker/table_checker.h"

#include <algorithm>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include <fmt/core.h>

#include "jepsen/sim/env/world.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::jepsen {

namespace {

// The duration of a total outage is known only to within a pause or a delayed message.
constexpr Duration kLagSlack = kSecond;

std::optional<std::string> table_text(const std::optional<Bytes>& bytes) {
  if (!bytes) return std::nullopt;
  return std::string(reinterpret_cast<const char*>(bytes->data()), bytes->size());
}

void apply_to_table(const TableChecker::Write& write, std::map<std::string, std::string>& table) {
  if (write.value) {
    table[write.key] = *write.value;
  } else {
    table.erase(write.key);
  }
}

}  // namespace

TableChecker::TableChecker(World& world, const Options& options)
    : world_(world), options_(options), shards_(options.shards) {}

void TableChecker::add(ShardNumber number, Write write) {
  Shard& shard = shards_.at(number.value());
  const auto [newest, is_new] = shard.newest.try_emplace(write.key);
  if (!is_new) shard.writes[newest->second].followed_by = shard.writes.size();
  newest->second = shard.writes.size();
  shard.writes.push_back(std::move(write));
}

void TableChecker::acknowledge(ShardNumber number, Offset from, Offset to,
                               std::optional<WallTime> append_time) {
  Shard& shard = shards_.at(number.value());
  shard.acknowledged = std::max(shard.acknowledged, to);
  for (Write& write : std::span(shard.writes).subspan(from.value(), to - from)) {
    if (append_time) write.append_time = append_time;
  }
}

const std::vector<TableChecker::Write>& TableChecker::writes(ShardNumber shard) const {
  return shards_.at(shard.value()).writes;
}

Offset TableChecker::acknowledged(ShardNumber shard) const {
  return shards_.at(shard.value()).acknowledged;
}

void TableChecker::violate(const Reader& reader, const std::string& what) {
  world_.violate(Verdict::kSafety,
                 fmt::format("table: shard {}: {} {}", reader.shard.value(), reader.name, what));
}

std::optional<std::string_view> TableChecker::why_needed(const Shard& shard,
                                                         const Write& write) const {
  const auto is_older = [this](const Write& each, Duration age) {
    return !options_.exact_clocks || world_.now() - each.invoked >= age;
  };
  if (!write.value && is_older(write, options_.tombstone_retention)) return std::nullopt;
  if (!write.followed_by) {
    return write.value ? "the newest record of its key" : "a young tombstone";
  }
  if (is_older(shard.writes[*write.followed_by], options_.lag - kLagSlack)) return std::nullopt;
  return "whose successor is younger than the lag";
}

void TableChecker::pass(Reader& reader, Offset end) {
  const Shard& shard = shards_.at(reader.shard.value());
  if (end.value() > shard.writes.size()) {
    return violate(reader,
                   fmt::format("has passed offset {}, which was never sent", end.value() - 1));
  }
  for (; reader.next < end; reader.next = reader.next.next()) {
    const Write& write = shard.writes[reader.next.value()];
    if (reader.skips_tombstones && !write.value) continue;
    if (const auto why = why_needed(shard, write)) {
      return violate(reader, fmt::format("lacks offset {}, {}", reader.next.value(), *why));
    }
  }
}

void TableChecker::see(Reader& reader, const Seen& record) {
  const std::vector<Write>& all = writes(reader.shard);
  if (record.offset < reader.next || record.offset.value() >= all.size()) {
    return violate(reader, fmt::format("got offset {} instead of {} or a later one that was sent",
                                       record.offset.value(), reader.next.value()));
  }
  pass(reader, record.offset);
  const Write& write = all[record.offset.value()];
  if (table_text(record.key) != write.key || table_text(record.value) != write.value ||
      write.append_time.value_or(record.append_time) != record.append_time) {
    return violate(reader, fmt::format("got another record at offset {}", record.offset.value()));
  }
  reader.next = record.offset.next();
  apply_to_table(write, reader.table);
}

void TableChecker::check_table(const Reader& reader) {
  // A reader that takes no time sees one state, whatever the clocks do.
  const Duration took = world_.now() - reader.began;
  if (took > Duration::zero() && (!options_.exact_clocks || took >= options_.tombstone_retention)) {
    return;
  }
  if (world_.violation()) return;
  std::map<std::string, std::string> expected;
  for (const Write& write : std::span(writes(reader.shard)).first(reader.next.value())) {
    apply_to_table(write, expected);
  }
  ++world_.faults["tables compared"];
  if (reader.table == expected) return;
  violate(reader, fmt::format("has a wrong table at offset {}, with {} keys instead of {}",
                              reader.next.value(), reader.table.size(), expected.size()));
}

}  // namespace lignum::jepsen
