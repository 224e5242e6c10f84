#include "jepsen/live/workload.h"

#include <fmt/format.h>

#include <array>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <functional>
#include <memory>
#include <thread>
#include <utility>
#include <vector>

#include "jepsen/check/history.h"
#include "jepsen/live/logctl_append_client.h"
#include "jepsen/live/process.h"
#include "jepsen/live/reader.h"
#include "jepsen/live/recorder.h"
#include "jepsen/sim/workload/record_registry.h"
#include "net/client/client.h"
#include "net/routing/hash_ring.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/random.h"
#include "raft/base/types.h"
#include "storage/format/level.h"

namespace lignum::jepsen::live {

namespace {

constexpr int kWriters = 4;

// A program that appends to all shards of a stream through the client library, and sometimes starts
// again with a new client. One thread.
class Writer {
 public:
  Writer(const Workload::Options& options, Recorder& recorder, std::uint64_t seed);

  // Appends until `stop`, then waits for the outcomes.
  void append_until(StopSignal& stop);
  // Likewise, but sends one conditional batch at a time.
  void append_expecting_until(StopSignal& stop);
  // Appends one record to a shard. False if it is not acknowledged within the deadline.
  [[nodiscard]] bool append_one(ShardNumber shard, std::chrono::milliseconds deadline);

 private:
  void renew(std::chrono::milliseconds append_deadline);
  [[nodiscard]] ShardKey draw_shard();
  [[nodiscard]] Record draw_record(ShardKey shard, Value value);
  void append(ShardKey shard);
  void append_expecting(ShardKey shard);

  const Workload::Options& options_;
  Recorder& recorder_;
  Random random_;
  std::unique_ptr<Client> client_;
  // The number of the client in the history, and its next record.
  std::uint32_t number_ = 0;
  std::uint64_t sequence_ = 0;
};

using std::chrono::milliseconds;

constexpr std::size_t kValueBytesMax = 400;
// About 75 records a second from each writer.
constexpr milliseconds kAppendPause{40};
constexpr std::uint64_t kBurstMax = 5;
// A client is replaced on average once per this many appends.
constexpr std::uint64_t kClientLife = 2000;
// Timeouts both shorter and longer than most outages, so that every outcome occurs.
constexpr std::array kDeadlines = {milliseconds(2000), milliseconds(10000), milliseconds(60000)};
constexpr milliseconds kFlushTimeout{10000};
constexpr std::size_t kBufferBytes = 64 << 10;

Writer::Writer(const Workload::Options& options, Recorder& recorder, std::uint64_t seed)
    : options_(options), recorder_(recorder), random_(seed) {}

void Writer::renew(milliseconds append_deadline) {
  // The appends of the old client end before the new one begins.
  client_.reset();
  number_ = recorder_.new_client();
  sequence_ = 0;
  auto client = Client::connect({.endpoints = options_.endpoints,
                                 .login = options_.login,
                                 .insecure = true,
                                 .name = fmt::format("writer {}", number_),
                                 .append_deadline = append_deadline,
                                 .connect_later = true,
                                 .buffer_bytes_max = kBufferBytes});
  CHECK(client.has_value());
  client_ = std::move(*client);
}

ShardKey Writer::draw_shard() {
  return options_.stream.shard(static_cast<std::uint32_t>(random_.below(options_.stream.shards)));
}

Record Writer::draw_record(ShardKey shard, Value value) {
  Record record{.value = record_bytes(value, random_.below(kValueBytesMax))};
  std::uint64_t salt = value.sequence() * 64;
  do {
    record.key = to_bytes(fmt::format("k{}", salt++));
  } while (net::shard_of_key(*record.key, options_.stream.shards) != shard.shard);
  if (random_.chance(1, 4)) {
    record.level = Level(static_cast<std::uint8_t>(1 + random_.below(24)));
    recorder_.add(shard, Label{.value = value, .label = level_bit(record.level)});
  }
  return record;
}

void Writer::append(ShardKey shard) {
  const Value value(number_, sequence_++);
  Record record = draw_record(shard, value);
  const Append append{.value = value, .promise = Promise::kInOrder, .invoked = recorder_.now()};
  const auto taken =
      client_->append(options_.stream.name, std::move(record),
                      [&recorder = recorder_, shard, append](const Result<AppendAck>& outcome) {
                        recorder.end(shard, append, outcome);
                      });
  if (!taken) recorder_.end(shard, append, std::unexpected(taken.error()));
}

void Writer::append_until(StopSignal& stop) {
  while (stop.wait_for(kAppendPause)) {
    if (!client_ || random_.chance(1, kClientLife)) {
      renew(kDeadlines.at(random_.below(kDeadlines.size())));
    }
    for (std::uint64_t burst = 1 + random_.below(kBurstMax); burst > 0; --burst) {
      append(draw_shard());
    }
  }
  // Appends that have no outcome by then end as unknown.
  if (client_) static_cast<void>(client_->flush_for(kFlushTimeout));
  client_.reset();
}

void Writer::append_expecting(ShardKey shard) {
  Append append{.value = Value(number_, sequence_),
                .count = static_cast<std::uint32_t>(1 + random_.below(3)),
                .promise = Promise::kInOrder,
                .expected = recorder_.end_of(shard)};
  std::vector<Record> records;
  records.reserve(append.count);
  for (std::uint32_t i = 0; i < append.count; ++i) {
    records.push_back(draw_record(shard, Value(number_, sequence_++)));
  }
  append.invoked = recorder_.now();
  recorder_.end(shard, append,
                client_->append_expecting(options_.stream.name, shard.shard, *append.expected,
                                          std::move(records)));
}

void Writer::append_expecting_until(StopSignal& stop) {
  renew(kDeadlines.front());
  while (stop.wait_for(kAppendPause)) append_expecting(draw_shard());
  client_.reset();
}

bool Writer::append_one(ShardNumber shard, milliseconds deadline) {
  renew(deadline);
  const ShardKey key = options_.stream.shard(shard.value());
  const Append append{.value = Value(number_, sequence_), .invoked = recorder_.now()};
  const auto outcome = client_->append_wait(options_.stream.name, draw_record(key, append.value));
  recorder_.end(key, append, outcome);
  return outcome.has_value();
}

}  // namespace

Workload::Workload(Options options, Recorder& recorder)
    : options_(std::move(options)), recorder_(recorder) {}

void Workload::start() {
  Random random(options_.seed, "clients");
  const auto run = [this](auto client, auto work) {
    add(std::bind_front(work, std::move(client)));
  };
  for (int i = 0; i < kWriters; ++i) {
    run(Writer(options_, recorder_, random.next()), &Writer::append_until);
  }
  run(Writer(options_, recorder_, random.next()), &Writer::append_expecting_until);
  add([this](StopSignal& stop) { Pipe(options_, recorder_).write_until(stop); });
  run(Reader(options_, recorder_, random.next()), &Reader::read_until);
  const std::uint32_t serious = level_range_mask(Level::kWarn, Level::kFatal4);
  for (const std::uint32_t levels : {kAllLabels, serious}) {
    run(Follower(options_, recorder_, random.next(), levels), &Follower::follow_until);
  }
}

void Workload::add(MoveOnlyFunction<void(StopSignal&)> client) {
  threads_.emplace_back(std::move(client), std::ref(stop_));
}

void Workload::stop() {
  stop_.stop();
  for (std::thread& thread : threads_) thread.join();
  threads_.clear();
}

Workload::~Workload() { stop(); }

bool probe_shards(const Workload::Options& options, Recorder& recorder,
                  std::chrono::milliseconds timeout) {
  const auto deadline = std::chrono::steady_clock::now() + timeout;
  for (std::uint32_t shard = 0; shard < options.stream.shards; ++shard) {
    const auto left = std::chrono::duration_cast<std::chrono::milliseconds>(
        deadline - std::chrono::steady_clock::now());
    Writer probe(options, recorder, shard);
    if (!probe.append_one(ShardNumber(shard), left)) return false;
  }
  return true;
}

}  // namespace lignum::jepsen::live
