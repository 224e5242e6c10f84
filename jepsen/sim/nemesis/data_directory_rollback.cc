#include "jepsen/sim/nemesis/data_directory_rollback.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <variant>

#include <fmt/format.h>
#include "jepsen/check/history.h"
#include "jepsen/sim/env/sim_client.h"
#include "jepsen/sim/env/sim_network.h"
#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "jepsen/sim/workload/record_registry.h"
#include "net/client/client.h"
#include "net/proto/client.pb.h"
#include "net/wire/call.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::jepsen {

namespace {

constexpr std::size_t kWriters = 3;
constexpr std::uint32_t kShards = 2;
constexpr int kRounds = 3;
constexpr const char* kStream = "rolled-back";
// Long enough for all in-flight traffic of a node to drain.
constexpr Duration kDownFor = 5 * kSecond;

NodePlan alone(NodePlan plan) {
  plan.members = 1;
  plan.disk = {.capacity_bytes = std::uint64_t{1} << 40, .keeps_calls = false};
  plan.pace = {};
  return plan;
}

}  // namespace

DataDirectoryRollback::DataDirectoryRollback(World& world, NodePlan plan)
    : world_(world),
      random_(world.stream("rollback")),
      // The node, the writers, two readers, and the client that reads the entire log after each
      // round.
      network_(world, 1 + kWriters + 2 + kRounds),
      node_(world, network_, 0, alone(std::move(plan)), *this) {}

DataDirectoryRollback::~DataDirectoryRollback() = default;

void DataDirectoryRollback::on_refused(SimNode& /*node*/, const std::string& why) {
  (void)violation("the node does not start: " + why);
}

bool DataDirectoryRollback::violation(const std::string& what) {
  if (!world_.violation()) world_.violate(Verdict::kSafety, "rollback: " + what);
  return false;
}

std::unique_ptr<SimClient> DataDirectoryRollback::new_client() {
  const HostNumber host = next_host_++;
  return std::make_unique<SimClient>(world_, network_,
                                     SimClientOptions{.host = host,
                                                      .endpoints = {node_address(0)},
                                                      .name = fmt::format("rollback-{}", host),
                                                      .seed = random_.next(),
                                                      .producer = {},
                                                      .on_acknowledged = [] {}});
}

void DataDirectoryRollback::run_for(Duration span) {
  const MonotonicTime until = world_.now() + span;
  bool passed = false;
  world_.queue.after(span, [&passed] { passed = true; });
  while (!passed && !world_.violation() && world_.now() <= until) world_.queue.step();
}

bool DataDirectoryRollback::wait_for(const std::string& what,
                                     const CopyableFunction<bool()>& done) {
  const MonotonicTime until = world_.now() + 60 * kSecond;
  while (!done() && !world_.violation() && world_.now() < until) run_for(20 * kMillisecond);
  if (world_.violation()) return false;
  return done() || violation(what);
}

bool DataDirectoryRollback::stop_node() {
  node_.stop();
  const bool down =
      wait_for("the node does not stop", [this] { return node_.state() == SimNode::State::kDown; });
  if (down) run_for(kDownFor);
  return down;
}

bool DataDirectoryRollback::start_node() {
  node_.start();
  return wait_for("the node does not serve",
                  [this] { return node_.state() == SimNode::State::kServing; });
}

bool DataDirectoryRollback::make_stream() {
  bool made = false;
  net::Call call;
  call.request.mutable_create_stream()->set_name(kStream);
  call.request.mutable_create_stream()->set_shards(kShards);
  call.deadline = world_.now() + 30 * kSecond;
  call.retry = net::Retry::kIdempotent;
  call.done = [&made](const net::CallResult& result) {
    made = !result.error && result.response.has_create_stream();
  };
  writers_.front()->call(std::move(call));
  return wait_for("the stream cannot be created", [&made] { return made; });
}

void DataDirectoryRollback::append(std::uint32_t writer) {
  world_.queue.after(draw_between(random_, kMillisecond, 60 * kMillisecond),
                     [this, writer] { append(writer); });
  if (!appending_) return;
  const Value value(writer, sequences_.at(writer)++);
  Record record;
  record.value = record_bytes(value, 20 + random_.below(200));
  record.key = to_bytes(fmt::format("{}", random_.below(8)));
  const auto taken =
      writers_.at(writer)->append(kStream, record, [this, value](const Result<AppendAck>& ack) {
        --open_;
        if (!ack) return;
        acked_.insert_or_assign(
            std::pair(ShardKey{.stream = ack->stream, .shard = ack->shard}, ack->offset), value);
      });
  if (taken) ++open_;
}

void DataDirectoryRollback::read_on(Reader& reader) {
  if (away_ && !reader.follows) {
    world_.queue.after(100 * kMillisecond, [this, &reader] { read_on(reader); });
    return;
  }
  TailOptions options{.streams = {kStream},
                      .start = {.kind = TailStart::Kind::kEarliest},
                      .follow = reader.follows};
  if (reader.cursor.empty()) {
    reader.seen.clear();
  } else {
    options.start = {.kind = TailStart::Kind::kCursor, .cursor = reader.cursor};
  }
  reader.client->open_tail(options, [this, &reader](SimTail& tail) { on_update(reader, tail); });
}

void DataDirectoryRollback::on_update(Reader& reader, SimTail& tail) {
  while (!tail.closed) {
    const auto next = tail.reader.next();
    const ReadRecord* record = nullptr;
    if (next) {
      const auto& item = *next;
      if (!item) return;
      record = std::get_if<ReadRecord>(&*item);
    }
    if (record != nullptr) {
      const ShardKey key{.stream = record->stream_id, .shard = record->shard};
      const Value value = value_of(record->value);
      const auto [at, first] = reader.seen.try_emplace(std::pair(key, record->offset), value);
      if (first || at->second == value) continue;
      (void)violation("a reader was given two records for one offset");
      return;
    }
    tail.closed = true;
    reader.cursor = tail.reader.cursor();
    if (!next && next.error().code() == Errc::kOtherHistory) {
      ++world_.faults["stale reader rejected after rollback"];
      reader.cursor.clear();
    }
    world_.queue.after(draw_between(random_, 10 * kMillisecond, 900 * kMillisecond),
                       [this, &reader] { read_on(reader); });
  }
}

bool DataDirectoryRollback::copy() {
  if (!stop_node()) return false;
  copies_.push_back({.data = node_.copy(), .acked = acked_});
  return start_node();
}

bool DataDirectoryRollback::put_back() {
  if (!stop_node()) return false;
  ++world_.faults["data directory rolled back"];
  const Copy& copy = copies_.at(random_.below(copies_.size()));
  node_.put_back(copy.data);
  acked_ = copy.acked;
  return start_node();
}

bool DataDirectoryRollback::read_all(Records& log) {
  const auto client = new_client();
  bool ended = false;
  const TailOptions all{.streams = {kStream}, .start = {.kind = TailStart::Kind::kEarliest}};
  client->open_tail(all, [&](SimTail& tail) {
    while (!ended) {
      const auto next = tail.reader.next();
      const ReadRecord* record = nullptr;
      if (next) {
        const auto& item = *next;
        if (!item) return;
        record = std::get_if<ReadRecord>(&*item);
      }
      if (record == nullptr) {
        if (!next) (void)violation("the log cannot be read: " + next.error().describe());
        ended = tail.closed = true;
        return;
      }
      const ShardKey key{.stream = record->stream_id, .shard = record->shard};
      log.emplace(std::pair(key, record->offset), value_of(record->value));
    }
  });
  return wait_for("the log is not read to its end", [&ended] { return ended; });
}

bool DataDirectoryRollback::verify() {
  appending_ = false;
  if (!wait_for("an append has no outcome", [this] { return open_ == 0; })) return false;
  Records log;
  if (!read_all(log)) return false;
  std::set<Value> values;
  for (const auto& [position, value] : log) {
    if (!values.insert(value).second) {
      return violation(fmt::format("{}.{} is in the log twice", value.client(), value.sequence()));
    }
  }
  for (const auto& [position, value] : acked_) {
    const auto found = log.find(position);
    if (found != log.end() && found->second == value) continue;
    return violation(fmt::format("{}.{} was acknowledged at offset {} and is not there",
                                 value.client(), value.sequence(), position.second.value()));
  }
  return wait_for("a reader was not refused, and has not seen the log as it is", [&] {
    return std::ranges::all_of(readers_, [&](const auto& reader) { return reader->seen == log; });
  });
}

void DataDirectoryRollback::play() {
  if (!start_node()) return;
  for (std::size_t i = 0; i < kWriters; ++i) {
    writers_.push_back(new_client());
    sequences_.push_back(0);
  }
  if (!make_stream()) return;
  for (const bool follows : {false, true}) {
    readers_.push_back(
        std::make_unique<Reader>(Reader{.client = new_client(), .follows = follows}));
    read_on(*readers_.back());
  }
  for (std::uint32_t writer = 0; writer < kWriters; ++writer) append(writer);
  const auto load = [this] {
    appending_ = true;
    run_for(draw_between(random_, Duration::zero(), 3 * kSecond));
  };
  for (int round = 0; round < kRounds && !world_.violation(); ++round) {
    load();
    if (!copy()) return;
    load();
    away_ = true;
    if (!put_back()) return;
    load();
    away_ = false;
    if (!verify()) return;
  }
}

}  // namespace lignum::jepsen
