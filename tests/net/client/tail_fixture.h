#pragma once

// The fixture of tail_test.cc: a TailReader over the model cluster, in virtual time.

#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <random>
#include <string>
#include <tuple>
#include <utility>
#include <variant>
#include <vector>

#include "net/client/client.h"
#include "net/client/tail/tail_reader.h"
#include "net/client/tail/tail_shard.h"
#include "net/proto/client.pb.h"
#include "net/wire/call.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/compression.h"
#include "storage/format/level.h"
#include "storage/format/record.h"
#include "storage/format/record_batch_builder.h"
#include "storage/format/record_batch_reader.h"
#include "tests/net/client_simulation.h"

namespace lignum::net::tail_world {

inline std::vector<std::byte> batch_of(
    const std::vector<std::pair<std::string, std::optional<Level>>>& in,
    Codec codec = Codec::kNone) {
  BatchBuilder builder;
  for (const auto& [value, level] : in) {
    const std::vector<std::byte> bytes = to_bytes(value);
    std::vector<HeaderView> headers;
    if (level) {
      headers.push_back(level_header(*level));
    }
    EXPECT_TRUE(
        builder.add({.timestamp = 5, .key = std::nullopt, .value = bytes, .headers = headers}));
  }
  return *builder.build(std::nullopt, codec);
}

// The wall clock at the start of a test.
inline constexpr WallTime kStart{1000 * kSecond};

// Every test runs with per-shard requests (narrow) and with per-group requests (wide).
enum class Width : std::uint8_t { kNarrow, kWide };
using TailTest = ::testing::TestWithParam<Width>;

inline bool reads(const wire::Request& request) {
  return request.has_read() || request.bulk().has_read() || request.has_watch();
}

inline const wire::OffsetsRequest& offsets_of(const wire::Request& request) {
  return request.has_bulk() ? request.bulk().offsets() : request.offsets();
}

// A simulated cluster with two streams, read by one tail at a time.
class TailFixture {
 public:
  explicit TailFixture(std::uint64_t seed, SimFaults faults = {}) : world(seed, faults) {
    app = world.cluster.create("app", 3, 3);
    web = world.cluster.create("web", 2, 3);
    world.cluster.set_wall(kStart);
    world.client_turn = [this] { return turn(); };
  }

  void append(StreamId stream, std::uint32_t shard, const std::string& value,
              std::optional<Level> level = std::nullopt) {
    world.cluster.append(stream, shard, batch_of({{value, level}}));
    world.cluster_changed();
  }

  // Appends `count` batches across shards and levels. The content is independent of the network's
  // seed.
  void fill(int count, std::uint64_t content_seed) {
    std::mt19937_64 random(content_seed);
    WallTime wall = kStart;
    for (int i = 0; i < count; ++i) {
      wall += Duration(static_cast<std::int64_t>(random() % 50'000));
      world.cluster.set_wall(wall);
      append_random(i, random);
    }
  }
  void append_random(int number, std::mt19937_64& random) {
    std::vector<std::pair<std::string, std::optional<Level>>> records;
    const std::size_t size = 1 + random() % 4;
    for (std::size_t i = 0; i < size; ++i) {
      std::optional<Level> level;
      if (random() % 3 != 0) {
        level = random() % 2 == 0 ? Level::kInfo : Level::kError;
      }
      records.emplace_back(std::to_string(number) + "." + std::to_string(i), level);
    }
    const bool first = random() % 2 == 0;
    world.cluster.append(first ? app : web, static_cast<std::uint32_t>(random() % (first ? 3 : 2)),
                         batch_of(records, random() % 2 == 0 ? Codec::kNone : Codec::kLz4));
    world.cluster_changed();
  }

  void open(TailOptions options) {
    lines.clear();
    gaps.clear();
    counted = 0;
    ended = false;
    error.reset();
    ++opened_;
    tail = std::make_unique<TailReader>(TailReader::Options{
        .tail = std::move(options),
        .request_timeout = request_timeout,
        .backoff = {.first = 5 * kMillisecond, .most = 50 * kMillisecond},
        .seed = 1,
        .narrow_shards_max = TailTest::GetParam() == Width::kNarrow ? SIZE_MAX : 0,
        .offset_cursor_shards_max = 0});
  }

  // Reads until the end, an error, or `limit` lines.
  void read(std::size_t limit = SIZE_MAX, Duration time = 300 * kSecond) {
    line_limit_ = limit;
    world.run([&] { return ended || error || lines.size() >= limit; }, world.now() + time);
  }
  std::vector<std::string> read_all(TailOptions options) {
    open(std::move(options));
    read();
    EXPECT_TRUE(ended) << (error ? error->describe() : "no end");
    return lines;
  }

  // Returns all records in the documented merge order.
  [[nodiscard]] std::vector<std::string> expected(
      std::uint32_t mask = 0xFFFFFFFFU, std::vector<std::pair<StreamId, std::uint32_t>> of = {}) {
    if (of.empty()) {
      of = {{app, 3}, {web, 2}};
    }
    std::vector<std::tuple<WallTime, StreamId, std::uint32_t, Offset, std::string>> all;
    for (const auto& [stream, shards] : of) {
      for (std::uint32_t shard = 0; shard < shards; ++shard) {
        const auto& model = world.cluster.shard(stream, shard);
        for (const auto& batch : model.batches) {
          auto reader = BatchReader::open(batch.bytes);
          for (auto r = reader->next(); r && *r != nullptr; r = reader->next()) {
            if ((*r)->offset >= model.start && (level_bit((*r)->level()) & mask) != 0) {
              all.emplace_back(batch.append_time, stream, shard, (*r)->offset, text(*(*r)->value));
            }
          }
        }
      }
    }
    std::ranges::sort(all);
    std::vector<std::string> values;
    for (const auto& item : all) {
      values.push_back(std::get<4>(item));
    }
    return values;
  }

  ClientSimulation world;
  Duration request_timeout = 60 * kSecond;
  // If set, every group is halted and linearizable offset requests fail.
  bool halted = false;
  StreamId app;
  StreamId web;
  std::unique_ptr<TailReader> tail;
  std::vector<std::string> lines;
  std::vector<Gap> gaps;
  // The records that the nodes have counted instead of returning them.
  std::uint64_t counted = 0;
  bool ended = false;
  std::optional<Error> error;

 private:
  static std::string text(Bytes bytes) {
    std::string value;
    for (const std::byte byte : bytes) {
      value += static_cast<char>(byte);
    }
    return value;
  }

  MonotonicTime turn() {
    if (!tail) {
      return MonotonicTime::max();
    }
    drain();
    tail->scan(world.now());
    tail->turn(world.now());
    for (TailRequest& request : tail->take_requests()) {
      if (halted &&
          (offsets_of(request.request).linearizable() || request.request.bulk().has_scan())) {
        world.at(world.now(), [this, token = request.token] {
          CallResult refused;
          refused.error = Error(Errc::kHalted, "damaged");
          tail->on_reply(token, refused, world.now());
        });
        continue;
      }
      Call call;
      call.request = std::move(request.request);
      call.shard = request.shard;
      call.deadline = request.deadline;
      call.retry = request.retry;
      call.done = [this, token = request.token, tail_number = opened_](const CallResult& result) {
        if (tail_number == opened_) {
          tail->on_reply(token, result, world.now());
        }
      };
      world.call(std::move(call));
    }
    drain();
    return tail->wants_turn() && lines.size() < line_limit_ ? world.now() : tail->next_wakeup();
  }

  void drain() {
    while (!ended && !error && lines.size() < line_limit_) {
      auto item = tail->next();
      if (!item) {
        error = item.error();
      } else if (!*item) {
        return;
      } else if (const auto* record = std::get_if<ReadRecord>(&**item)) {
        lines.push_back(text(record->value));
      } else if (const auto* gap = std::get_if<Gap>(&**item)) {
        gaps.push_back(*gap);
      } else if (const auto* counts = std::get_if<Counts>(&**item)) {
        for (const auto& [group, records] : counts->records) counted += records;
      } else {
        ended = true;
      }
    }
  }

  int opened_ = 0;
  std::size_t line_limit_ = SIZE_MAX;
};

}  // namespace lignum::net::tail_world
