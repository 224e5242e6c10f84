#include "jepsen/sim/workload/compaction_workload.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include <fmt/core.h>

#include "jepsen/sim/checker/replica_log.h"
#include "jepsen/sim/checker/table_checker.h"
#include "jepsen/sim/env/sim_client.h"
#include "jepsen/sim/env/sim_disk.h"
#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "jepsen/sim/workload/shard_move_workload.h"
#include "net/client/client.h"
#include "net/proto/client.pb.h"
#include "net/wire/call.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/service/call.h"
#include "server/service/dispatch.h"
#include "storage/format/compression.h"
#include "storage/format/record.h"
#include "storage/format/record_batch_builder.h"
#include "storage/format/record_batch_reader.h"

namespace lignum::jepsen {

namespace {

constexpr std::string_view kCompactedName = "compacted";
constexpr Duration kCompactedDeadline = 3 * kSecond;
constexpr Duration kTableReadDeadline = 500 * kMillisecond;

TableChecker::Options draw_table_options(Random& random, bool exact_clocks) {
  return {.shards = static_cast<std::uint32_t>(1 + random.below(2)),
          .lag = random.chance(1, 3) ? 2 * kSecond : Duration::zero(),
          .tombstone_retention = draw_between(random, 1'500, 4'000) * kMillisecond,
          .exact_clocks = exact_clocks};
}

Payload encode_writes(std::span<const TableChecker::Write> writes, Codec codec) {
  BatchBuilder builder;
  for (const TableChecker::Write& write : writes) {
    RecordInput record{.key = std::as_bytes(std::span(write.key)), .value = {}, .headers = {}};
    if (write.value) record.value = std::as_bytes(std::span(*write.value));
    CHECK(builder.add(record).has_value());
  }
  auto batch = builder.build(std::nullopt, codec);
  CHECK(batch.has_value());
  return Payload(*std::move(batch));
}

}  // namespace

// What one tail must return.
struct CompactionWorkload::TailCheck {
  // By shard. Unset until its first record, if it is not known where the shard is read from.
  std::vector<std::optional<TableChecker::Reader>> readers;
  // The acknowledged offsets when the tail was opened.
  std::vector<Offset> ends;
  bool searches = false;
  bool reads_table = false;
  WallTime last_time{};
};

CompactionWorkload::CompactionWorkload(World& world, std::vector<SimNode*> nodes,
                                       CopyableFunction<SimClient&()> client, bool exact_clocks)
    : world_(world),
      nodes_(std::move(nodes)),
      client_(std::move(client)),
      random_(world.stream("compacted stream")),
      options_(draw_table_options(random_, exact_clocks)),
      checker_(world, options_),
      shards_(options_.shards),
      keys_(std::uint64_t{4} << random_.below(5)) {}

void CompactionWorkload::begin() {
  running_ = true;
  later();
}

void CompactionWorkload::later() {
  world_.queue.after(draw_between(random_, 10 * kMillisecond, 120 * kMillisecond), [this] {
    if (stopped_) return;
    const ShardNumber shard(static_cast<std::uint32_t>(random_.below(options_.shards)));
    if (!id_) {
      if (running_) create();
    } else if (running_ && random_.chance(1, 20)) {
      open_tail();
    } else if (random_.chance(1, 2)) {
      write(shard);
    } else {
      read_table(shard);
    }
    later();
  });
}

void CompactionWorkload::create() {
  if (world_.now() < create_at_) return;
  create_at_ = world_.now() + kSecond;
  wire::CreateStreamRequest request;
  request.set_name(std::string(kCompactedName));
  request.set_shards(options_.shards);
  const auto set = [&request](const char* name, const std::string& value) {
    wire::ConfigEntry& entry = *request.add_config();
    entry.set_name(name);
    entry.set_value(value);
  };
  set("cleanup.policy", "compact");
  set("min.compaction.lag.ms", std::to_string(to_millis(options_.lag)));
  set("max.compaction.lag.ms", "3000");
  set("delete.retention.ms", std::to_string(to_millis(options_.tombstone_retention)));
  set("min.cleanable.dirty.ratio", "0.2");
  // Small chunks, so that a compaction takes many steps.
  set("segment.bytes", std::to_string(keys_ * 32));
  client_().create_stream(std::move(request), kCompactedDeadline,
                          [this](StreamId id) { id_ = id; });
}

// ---------------------------------------------------------------- writing

void CompactionWorkload::add_writes(ShardNumber number) {
  Shard& shard = shards_[number.value()];
  for (std::uint64_t left = 1 + random_.below(8); left > 0; --left) {
    TableChecker::Write write{.key = fmt::format("k{}", shard.first_key + random_.below(keys_)),
                              .value = std::nullopt,
                              .invoked = world_.now()};
    if (random_.chance(1, 12)) {
      // This key is deleted for good.
      write.key = fmt::format("k{}", shard.first_key++);
    } else if (!random_.chance(1, 12)) {
      write.value = fmt::format("value {} {}", checker_.writes(number).size(),
                                std::string(random_.below(200), 'x'));
    }
    checker_.add(number, std::move(write));
  }
}

void CompactionWorkload::write(ShardNumber number) {
  const Offset from = checker_.acknowledged(number);
  if (from.value() == checker_.writes(number).size()) {
    if (!running_) return;
    add_writes(number);
  } else if (world_.now() < shards_[number.value()].resend_at) {
    return;
  }
  shards_[number.value()].resend_at = world_.now() + kCompactedDeadline;
  const Offset to(checker_.writes(number).size());
  net::Call call;
  call.shard = ShardKey{.stream = id_.value_or(StreamId()), .shard = number};
  call.request.mutable_append()->set_stream(call.shard->stream.value());
  call.request.mutable_append()->set_shard(number.value());
  call.request.mutable_append()->set_expected_offset(from.value());
  call.payload = encode_writes(std::span(checker_.writes(number)).subspan(from.value()),
                               random_.chance(1, 4) ? Codec::kLz4 : Codec::kNone);
  call.deadline = world_.now() + kCompactedDeadline;
  call.done = [this, number, from, to](const net::CallResult& result) {
    if (!result.error) {
      checker_.acknowledge(number, from, to, wall_time(result.response.append().append_time_us()));
    } else if (result.error->code() == Errc::kOffsetMismatch) {
      // Only an earlier attempt with the same records can have taken the offset.
      checker_.acknowledge(number, from, to, std::nullopt);
    } else if (checker_.acknowledged(number) == from) {
      shards_[number.value()].resend_at = {};
    }
  };
  client_().call(std::move(call));
}

std::vector<Offset> CompactionWorkload::acknowledged() const {
  std::vector<Offset> ends;
  ends.reserve(options_.shards);
  for (std::uint32_t shard = 0; shard < options_.shards; ++shard) {
    ends.push_back(checker_.acknowledged(ShardNumber(shard)));
  }
  return ends;
}

// ---------------------------------------------------------------- reading tables

void CompactionWorkload::read_table(ShardNumber number) {
  Shard& shard = shards_[number.value()];
  SimNode& node = *nodes_[random_.below(nodes_.size())];
  if (!id_ || world_.now() < shard.read_again_at || !is_responsive(node)) return;
  if (!shard.reader || shard.reader->next == Offset()) {
    shard.reader = {.name = "a reader", .shard = number, .began = world_.now()};
    shard.reader_end = checker_.acknowledged(number);
    shard.sees_dirty = false;
  }
  shard.read_again_at = world_.now() + 2 * kTableReadDeadline;
  wire::Request request;
  request.set_deadline_ms(static_cast<std::uint32_t>(to_millis(kTableReadDeadline)));
  wire::ReadRequest& read = *request.mutable_read();
  read.set_stream(id_->value());
  read.set_shard(number.value());
  read.set_from_offset(shard.reader->next.value());
  read.set_bytes_max(std::uint32_t{1'000} << random_.below(8));
  server::dispatch(node.services(),
                   {.request = std::move(request), .payload = {}, .caller = {.has_token = true}},
                   [this, number, sent = ++shard.request](const server::ServiceReply& reply) {
                     if (sent == shards_[number.value()].request) on_read(number, result_of(reply));
                   });
}

Result<void> CompactionWorkload::see_batch(TableChecker::Reader& reader, const Entry& batch) {
  const Offset from = reader.next;
  TRY_ASSIGN(records, BatchReader::open(batch.payload.bytes()));
  while (true) {
    TRY_ASSIGN(record, records.next());
    if (record == nullptr) return {};
    if (record->offset < from) continue;
    checker_.see(reader, {.offset = record->offset,
                          .key = record->key,
                          .value = record->value,
                          .append_time = batch.header.append_time});
    const auto& writes = checker_.writes(reader.shard);
    Shard& shard = shards_[reader.shard.value()];
    const bool is_own = shard.reader && &reader == &*shard.reader;
    if (is_own && !world_.violation() && writes[record->offset.value()].followed_by) {
      shard.sees_dirty = true;
    }
  }
}

void CompactionWorkload::on_read(ShardNumber number, const net::CallResult& result) {
  Shard& shard = shards_[number.value()];
  shard.read_again_at = {};
  if (result.error && result.error->code() == Errc::kTrimmed) {
    return world_.violate(Verdict::kSafety, "table: " + result.error->describe());
  }
  if (result.error || !shard.reader) return;
  const wire::ReadReply& reply = result.response.read();
  std::size_t at = 0;
  for (const wire::BatchInfo& info : reply.batches()) {
    const Entry batch{.header = {.append_time = wall_time(info.append_time_us())},
                      .payload = result.payload.slice(at, info.bytes())};
    at += info.bytes();
    if (const auto seen = see_batch(*shard.reader, batch); !seen) {
      return world_.violate(Verdict::kSafety, "table: " + seen.error().describe());
    }
  }
  checker_.pass(*shard.reader, Offset(reply.next_offset()));
  // The records that replace the removed ones lie below this offset.
  shard.reader_end = std::max(shard.reader_end, Offset(reply.compacted_below()));
  if (shard.reader->next < shard.reader_end) return;
  if (reply.compacted_below() > 0) ++world_.faults["compacted shards read"];
  checker_.check_table(*shard.reader);
  shard.read_until = shard.reader->next;
  shard.saw_dirty = shard.sees_dirty;
  shard.reader.reset();
}

bool CompactionWorkload::settled(bool compacted) const {
  for (std::uint32_t number = 0; number < options_.shards; ++number) {
    const Shard& shard = shards_[number];
    if (shard.read_until.value() < checker_.writes(ShardNumber(number)).size()) return false;
    if (compacted && shard.saw_dirty) return false;
  }
  return true;
}

Result<void> CompactionWorkload::check_restored(SimDisk& disk, GroupId group,
                                                const std::vector<Offset>& ends) {
  for (std::uint32_t number = 0; id_ && number < options_.shards; ++number) {
    const ShardKey key{.stream = *id_, .shard = ShardNumber(number)};
    TRY_ASSIGN(shard, read_restored_shard(disk, nodes_.front()->plan().segments, group, key));
    if (!shard) continue;
    TableChecker::Reader reader{.name = "a restore", .shard = key.shard, .began = world_.now()};
    for (const Entry& batch : shard->batches) TRY(see_batch(reader, batch));
    if (reader.next != shard->next || reader.next < ends.at(number)) {
      return fail(Errc::kCorrupt,
                  fmt::format("table: shard {} ends at offset {} instead of {}", number,
                              reader.next.value(), std::max(shard->next, ends[number]).value()));
    }
    checker_.check_table(reader);
    ++world_.faults["tables restored"];
  }
  return {};
}

// ---------------------------------------------------------------- tails

void CompactionWorkload::open_tail() {
  TailOptions options{.streams = {std::string(kCompactedName)},
                      .start = {.kind = TailStart::Kind::kEarliest}};
  const auto check = std::make_shared<TailCheck>(TailCheck{.ends = acknowledged()});
  check->searches = random_.chance(1, 3);
  if (check->searches) options.query = "value";
  check->readers.resize(options_.shards);
  const auto read_from = [&](ShardNumber shard, Offset from) {
    check->readers[shard.value()] = {.name = "a tail",
                                     .shard = shard,
                                     .began = world_.now(),
                                     .next = from,
                                     .skips_tombstones = check->searches};
  };
  const std::vector<TableChecker::Write>& writes = checker_.writes(ShardNumber(0));
  std::size_t from = random_.below(writes.size() + 1);
  if (from < writes.size() && writes[from].append_time && random_.chance(1, 2)) {
    const WallTime time = writes[from].append_time.value_or(WallTime());
    while (from > 0 && writes[from - 1].append_time == time) --from;
    options.start = {.kind = TailStart::Kind::kTime, .time = time};
    check->last_time = time;
    read_from(ShardNumber(0), Offset(from));
  } else if (random_.chance(1, 3)) {
    options.start = {.kind = TailStart::Kind::kLast, .count = 1 + random_.below(2 * keys_)};
  } else {
    check->reads_table = !check->searches;
    for (std::uint32_t shard = 0; shard < options_.shards; ++shard)
      read_from(ShardNumber(shard), {});
  }
  client_().open_tail(
      options, [this, check](SimTail& tail) { on_tail_update(tail, *check); },
      random_.chance(1, 2) ? TailRoute::kLeaders : TailRoute::kAnyNode);
}

void CompactionWorkload::on_tail_update(SimTail& tail, TailCheck& check) {
  while (!tail.closed) {
    const auto next = tail.reader.next();
    if (!next) {
      tail.closed = true;
      const Errc code = next.error().code();
      if (code != Errc::kProtocol && code != Errc::kOtherHistory && code != Errc::kTrimmed) return;
      return world_.violate(Verdict::kSafety,
                            "table: a tail ended with " + next.error().describe());
    }
    const auto& item = *next;
    if (!item) return;
    const auto* const record = std::get_if<ReadRecord>(&*item);
    if (record == nullptr) break;
    if (record->append_time < std::exchange(check.last_time, record->append_time)) {
      return world_.violate(Verdict::kSafety, "table: a tail goes back in time");
    }
    auto& reader = check.readers.at(record->shard.value());
    if (!reader) {
      reader = {.name = "a tail",
                .shard = record->shard,
                .began = world_.now(),
                .next = record->offset,
                .skips_tombstones = check.searches};
    }
    checker_.see(*reader,
                 {.offset = record->offset,
                  .key = record->key,
                  .value = record->null_value ? std::nullopt : std::optional(record->value),
                  .append_time = record->append_time});
  }
  if (!std::exchange(tail.closed, true)) finish_tail(check);
}

void CompactionWorkload::finish_tail(TailCheck& check) {
  for (auto& reader : check.readers) {
    if (!reader) continue;
    checker_.pass(*reader, check.ends.at(reader->shard.value()));
    if (check.reads_table) checker_.check_table(*reader);
  }
  ++world_.faults["compacted tails"];
}

}  // namespace lignum::jepsen
