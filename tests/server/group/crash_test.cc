// Crashes a node at every disk-modifying call, restarts it from a state that a power failure could
// leave, and crashes it again during recovery.
//
// The workload goes through dispatch() like a client: it creates streams, appends and trims
// batches, and deletes a stream, while segments are rolled, checkpointed and cleaned. After every
// crash the node must start, hold every acknowledged and untrimmed batch exactly once at its
// offset, hold nothing that was never sent, and accept appends. By default the test samples the
// calls; LIGNUM_STRESS=full covers all of them.

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "jepsen/sim/env/sim_disk.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "server/group/host/group_files.h"
#include "storage/node/state_store.h"
#include "tests/server/batches.h"
#include "tests/server/sim_node.h"
#include "tests/support/stress.h"

namespace lignum::server::crash_test {
namespace {

using jepsen::CrashModel;
using jepsen::Survival;
using testing::append_request;
using testing::Cell;
using testing::create_request;
using testing::make_batch;
using testing::read_request;
using testing::SimNode;

constexpr std::uint32_t kShards = 2;

// Checkpoints that survive exactly as far as they were durable: written at once, as LevelDB does
// with sync.
Cell make_cell() {
  Cell cell;
  const SegmentStoreOptions options{.segment_bytes_min = std::size_t{64} << 10,
                                    .segment_bytes_max = std::size_t{64} << 10,
                                    .early_flush_bytes = 1};
  cell.logs = {.make = make_segmented_log(options), .open = open_segmented_log(options)};
  return cell;
}

// What the clients know.
struct ClientHistory {
  // (stream, shard) -> base offset -> text of the batch that was acknowledged there.
  std::map<std::pair<std::uint64_t, std::uint32_t>, std::map<std::uint64_t, std::string>> acked;
  // Texts ever sent: nothing else may be read.
  std::map<std::string, int> sent;
  // Highest trim that was asked for, acknowledged or not.
  std::map<std::pair<std::uint64_t, std::uint32_t>, std::uint64_t> trimmed;
  std::uint64_t deleted = 0;
  std::vector<std::uint64_t> streams;
  int next = 0;
};

class Workload {
 public:
  Workload(SimNode& node, ClientHistory& client_history)
      : node_(node), client_history_(client_history) {}

  void run() {
    create("app");
    create("doomed");
    if (client_history_.streams.size() < 2) return;
    for (int round = 0; round < 4 && !node_.world.dead; ++round) {
      for (std::uint32_t i = 0; i < 6; ++i) append(client_history_.streams[0], i % kShards, 9000);
      append(client_history_.streams[1], 0, 100);
      trim(client_history_.streams[0], 0, 2 * static_cast<std::uint64_t>(round + 1));
      // Let sync markers, retention, checkpoints and cleaning run.
      node_.world.advance(6 * kSecond);
    }
    remove("doomed", client_history_.streams[1]);
    node_.world.advance(12 * kSecond);
    append(client_history_.streams[0], 1, 10);
    static_cast<void>(node_.stop());
  }

 private:
  void create(const std::string& name) {
    const auto answer = node_.call(create_request(name));
    if (answer && answer->response.has_create_stream()) {
      client_history_.streams.push_back(answer->response.create_stream().stream().id());
    }
  }
  void append(std::uint64_t stream, std::uint32_t shard, std::size_t bytes) {
    const std::string text = fmt::format("{:0{}}/", client_history_.next++, bytes);
    client_history_.sent[text] = 0;
    const auto pending = node_.send(append_request(stream, shard), make_batch(1, {}, text));
    node_.world.advance(2 * kMillisecond);
    const auto& answer = *pending;
    if (answer && answer->response.has_append()) {
      client_history_.acked[{stream, shard}][answer->response.append().base_offset()] = text;
    }
  }
  void trim(std::uint64_t stream, std::uint32_t shard, std::uint64_t before) {
    client_history_.trimmed[{stream, shard}] = before;
    static_cast<void>(node_.call(testing::trim_request(stream, shard, before)));
  }
  void remove(const std::string& name, std::uint64_t id) {
    client_history_.deleted = id;
    static_cast<void>(node_.call(testing::delete_now_request(name)));
  }

  SimNode& node_;
  ClientHistory& client_history_;
};

// Everything a shard holds, by base offset.
std::map<std::uint64_t, std::string> read_shard(SimNode& node, std::uint64_t stream,
                                                std::uint32_t shard, std::string& error) {
  std::map<std::uint64_t, std::string> found;
  std::uint64_t from = 0;
  while (true) {
    auto answer = node.call(read_request(stream, shard, from));
    if (!answer) {
      error = "no answer";
      return found;
    }
    if (testing::code_of(answer) == Errc::kTrimmed) {
      from = answer->response.failure().start_offset();
      continue;
    }
    if (!answer->response.has_read()) {
      error = answer->response.failure().message();
      return found;
    }
    const auto& read = answer->response.read();
    for (std::size_t i = 0; i < answer->payload.size(); ++i) {
      const Bytes batch = answer->payload[i].bytes();
      found[read.batches(static_cast<int>(i)).base_offset()] =
          std::string(reinterpret_cast<const char*>(batch.data()), batch.size());
    }
    if (read.next_offset() >= read.watermark()) return found;
    from = read.next_offset();
  }
}

using Batches = std::map<std::uint64_t, std::string>;

// Checks that every acknowledged batch is at its offset or was trimmed.
std::string missing(const Batches& found, const Batches& acked, std::uint64_t start) {
  for (const auto& [offset, text] : acked) {
    if (offset < start) continue;
    const auto there = found.find(offset);
    if (there == found.end() || !there->second.contains(text)) {
      return fmt::format("the acknowledged batch at offset {} is not there", offset);
    }
  }
  return "";
}

// Checks that every stored batch was sent and is stored once.
std::string stray(const Batches& found, const ClientHistory& client_history) {
  std::map<std::string, int> seen;
  for (const auto& [offset, batch] : found) {
    const auto sent = std::ranges::find_if(
        client_history.sent, [&batch](const auto& each) { return batch.contains(each.first); });
    if (sent == client_history.sent.end() || ++seen[sent->first] > 1) {
      return fmt::format("what is at offset {} was never sent, or twice", offset);
    }
  }
  return "";
}

std::string check_shard(SimNode& node, const ClientHistory& client_history, std::uint64_t stream,
                        std::uint32_t shard) {
  std::string error;
  const Batches found = read_shard(node, stream, shard, error);
  if (!error.empty()) return error;
  const auto acked = client_history.acked.find({stream, shard});
  if (acked == client_history.acked.end()) return "";
  const auto trimmed = client_history.trimmed.find({stream, shard});
  error =
      missing(found, acked->second, trimmed == client_history.trimmed.end() ? 0 : trimmed->second);
  return error.empty() ? stray(found, client_history) : error;
}

::testing::AssertionResult check(SimNode& node, const ClientHistory& client_history) {
  for (const std::uint64_t stream : client_history.streams) {
    if (stream == client_history.deleted) continue;
    for (std::uint32_t shard = 0; shard < kShards; ++shard) {
      const std::string error = check_shard(node, client_history, stream, shard);
      if (!error.empty()) {
        return ::testing::AssertionFailure()
               << "stream " << stream << "/" << shard << ": " << error;
      }
    }
  }
  return ::testing::AssertionSuccess();
}

struct Outcome {
  std::uint64_t operations = 0;
  ClientHistory client_history;
};

// Runs the workload on the cell's disk until it is done or the disk has died.
Outcome live(Cell& cell, std::uint64_t seed) {
  Outcome outcome;
  {
    SimNode node(cell, seed);
    if (node.start()) Workload(node, outcome.client_history).run();
  }
  outcome.operations = cell.disk->operations();
  return outcome;
}

// Starts and checks a node on the crashed disk. The state store keeps all its writes.
::testing::AssertionResult recover(Cell& cell, ClientHistory& client_history) {
  SimNode node(cell);
  if (!node.start()) return ::testing::AssertionFailure() << "no start: " << node.error;
  if (node.report.halted > 0) {
    return ::testing::AssertionFailure()
           << "a group was halted: " << ::testing::PrintToString(node.world.reports);
  }
  if (auto checked = check(node, client_history); !checked) return checked;
  if (!client_history.streams.empty()) {
    const auto pending = node.send(append_request(client_history.streams[0], 0),
                                   make_batch(1, {}, "after the crash"));
    // It may have to wait for a segment.
    node.world.advance(kSecond);
    const auto& answer = *pending;
    if (!answer || !answer->response.has_append()) {
      return ::testing::AssertionFailure()
             << "no append after the crash: "
             << (answer ? answer->response.failure().message() : "no answer");
    }
  }
  return ::testing::AssertionSuccess();
}

constexpr CrashModel kCrashImages[] = {
    {.data = Survival::kNone, .names = Survival::kNone},
    {.data = Survival::kAll, .names = Survival::kAll},
    {.data = Survival::kRandom, .names = Survival::kRandom},
    {.data = Survival::kRandom, .names = Survival::kNone, .tear_last_sector = true},
    {.data = Survival::kNone, .names = Survival::kAll}};

TEST(NodeCrash, SurvivesCrashAtEveryCallAndDuringRecovery) {
  Cell intact = make_cell();
  Outcome all = live(intact, 1);
  ASSERT_EQ(all.client_history.streams.size(), 2U);
  ASSERT_TRUE(recover(intact, all.client_history));
  const std::uint64_t calls = all.operations;
  const std::uint64_t step = full_stress() ? 1 : std::max<std::uint64_t>(1, calls / 60);
  std::uint64_t crashes = 0;
  for (std::uint64_t at = 1; at <= calls; at += step) {
    Cell cell = make_cell();
    cell.disk->crash_at(at);
    Outcome lived = live(cell, 1);
    for (std::size_t i = 0; i < std::size(kCrashImages); ++i) {
      if (!full_stress() && (at / step + i) % 2 != 0) continue;
      Cell after = cell;
      after.disk = cell.disk->crash(at * 31 + i, kCrashImages[i]);
      after.store = std::make_shared<storage::MemoryStateStore>(*cell.store);
      // Once more, in the middle of the recovery.
      Cell twice = after;
      twice.disk = after.disk->clone();
      twice.store = std::make_shared<storage::MemoryStateStore>(*after.store);
      twice.disk->crash_at(1 + at % 23);
      {
        SimNode dying(twice);
        static_cast<void>(dying.start());
      }
      twice.disk = twice.disk->crash(at * 17 + i, kCrashImages[i]);
      const auto call =
          at <= cell.disk->calls().size() ? cell.disk->calls()[at - 1].describe() : "";
      ASSERT_TRUE(recover(after, lived.client_history))
          << "call " << at << " crash state " << i << ": " << call;
      ASSERT_TRUE(recover(twice, lived.client_history))
          << "call " << at << " crash state " << i << " twice: " << call;
      crashes += 2;
    }
  }
  RecordProperty("calls", static_cast<int>(calls));
  RecordProperty("crashes", static_cast<int>(crashes));
  std::map<std::string_view, int> kinds;
  for (const auto& call : intact.disk->calls()) ++kinds[jepsen::disk_op_name(call.op)];
  for (const auto& [kind, count] : kinds) fmt::print("{} {}, ", count, kind);
  fmt::print("{} calls, {} crashes\n", calls, crashes);
}

// The checks above must detect an acknowledgment that precedes the flush.
TEST(NodeCrash, DetectsAckBeforeFlush) {
  bool found = false;
  for (std::uint64_t at = 40; at < 400 && !found; at += 7) {
    Cell cell = make_cell();
    ClientHistory client_history;
    {
      SimNode node(cell);
      ASSERT_TRUE(node.start());
      client_history.streams.push_back(
          node.call(create_request("app"))->response.create_stream().stream().id());
      // Treat the append as acknowledged as soon as it is sent.
      node.world.hold_flushes(true);
      const std::string text = fmt::format("early {}/", at);
      client_history.sent[text] = 0;
      client_history.acked[{client_history.streams[0], 0}][0] = text;
      static_cast<void>(
          node.call(append_request(client_history.streams[0], 0), make_batch(1, {}, text)));
    }
    Cell after = cell;
    after.disk = cell.disk->crash(at, {.data = Survival::kNone, .names = Survival::kNone});
    found = !recover(after, client_history);
  }
  EXPECT_TRUE(found);
}

}  // namespace
}  // namespace lignum::server::crash_test
