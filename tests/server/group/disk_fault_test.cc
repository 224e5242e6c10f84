// Injects an I/O error or a full disk at every disk call of a node.
//
// A failed write or sync of live data stops the process; acknowledged data must survive a power
// failure. A background failure (segment preallocation, checkpoint, cleaning) only causes delay. A
// full disk rejects appends with kNoSpace, while reads, trims and deletions continue; appends
// resume when space is available. By default the test samples the calls; LIGNUM_STRESS=full covers
// all of them.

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
#include <utility>
#include <vector>

#include "jepsen/sim/env/sim_disk.h"
#include "net/proto/client.pb.h"
#include "net/proto/commands.pb.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "server/group/host/group_files.h"
#include "server/group/meta/meta_group.h"
#include "server/state/meta/meta_state.h"
#include "storage/node/state_store.h"
#include "tests/server/batches.h"
#include "tests/server/sim_node.h"
#include "tests/server/single_node_fixture.h"
#include "tests/support/stress.h"

namespace lignum::server::disk_fault_test {
namespace {

using jepsen::DiskFault;
using jepsen::FaultSpan;
using jepsen::Survival;
using testing::append_request;
using testing::Cell;
using testing::code_of;
using testing::create_request;
using testing::make_batch;
using testing::read_request;
using testing::SimNode;

constexpr std::size_t kSegment = std::size_t{64} << 10;
constexpr std::uint64_t kBlock = 4096;
constexpr std::uint64_t kAmpleCapacity = std::uint64_t{1} << 40;

Cell make_cell() {
  Cell cell;
  const SegmentStoreOptions options{
      .segment_bytes_min = kSegment, .segment_bytes_max = kSegment, .early_flush_bytes = 1};
  cell.logs = {.make = make_segmented_log(options), .open = open_segmented_log(options)};
  cell.groups = 1;
  return cell;
}

// One shard, as its client knows it.
struct Known {
  std::uint64_t stream = 0;
  // By base offset, of one record each.
  std::map<std::uint64_t, std::string> acked;
  // The highest trim offset requested, whether acknowledged or not.
  std::uint64_t trimmed = 0;
  int next = 0;
  // How appends failed.
  std::map<Errc, int> refused;
};

class Client {
 public:
  Client(SimNode& node, Known& known) : node_(node), known_(known) {}

  void create() {
    const auto answer = node_.call(create_request("app", 1));
    if (answer && answer->response.has_create_stream()) {
      known_.stream = answer->response.create_stream().stream().id();
    }
  }
  bool append(std::size_t bytes) {
    const std::string text = fmt::format("{:0{}}/", known_.next++, bytes);
    const auto answer =
        node_.call_and_wait(append_request(known_.stream, 0), make_batch(1, {}, text));
    if (answer && answer->response.has_append()) {
      known_.acked[answer->response.append().base_offset()] = text;
      return true;
    }
    ++known_.refused[code_of(answer)];
    return false;
  }
  // The first append may still fail; it makes the log check for space again.
  bool append_after_error(std::size_t bytes) { return append(bytes) || append(bytes); }
  bool trim(std::uint64_t before) {
    if (known_.acked.empty()) return true;
    before = std::min(before, known_.acked.rbegin()->first);
    known_.trimmed = std::max(known_.trimmed, before);
    const auto answer = node_.call(testing::trim_request(known_.stream, 0, before));
    return answer && answer->response.has_trim();
  }
  // Empty when everything acknowledged and not trimmed is there.
  std::string missing() {
    std::map<std::uint64_t, std::string> found;
    for (std::uint64_t from = known_.trimmed;;) {
      const auto answer = node_.call(read_request(known_.stream, 0, from));
      if (!answer) return "no answer";
      if (!answer->response.has_read()) return answer->response.failure().message();
      const auto& read = answer->response.read();
      for (std::size_t i = 0; i < answer->payload.size(); ++i) {
        const Bytes batch = answer->payload[i].bytes();
        found[read.batches(static_cast<int>(i)).base_offset()] =
            std::string(reinterpret_cast<const char*>(batch.data()), batch.size());
      }
      if (read.next_offset() >= read.watermark()) break;
      from = read.next_offset();
    }
    for (const auto& [offset, text] : known_.acked) {
      if (offset < known_.trimmed) continue;
      const auto there = found.find(offset);
      if (there == found.end() || !there->second.contains(text)) {
        return fmt::format("the acknowledged batch at {} is not there", offset);
      }
    }
    return "";
  }

 private:
  SimNode& node_;
  Known& known_;
};

// Appends over several segments, trims, lets checkpoints and cleaning run.
void work(SimNode& node, Known& known) {
  Client client(node, known);
  client.create();
  if (known.stream == 0) return;
  for (std::uint64_t round = 1; round <= 3 && !node.world.dead; ++round) {
    for (int i = 0; i < 7; ++i) client.append(9000);
    client.trim(4 * round);
    node.world.advance(6 * kSecond);
  }
  node.world.advance(12 * kSecond);
  client.append(10);
}

// After a power cut that keeps nothing that was not flushed.
std::string after_power_cut(const Cell& cell, Known known) {
  Cell after = cell;
  after.disk = cell.disk->crash(1, {.data = Survival::kNone, .names = Survival::kNone});
  after.disk->set_capacity(kAmpleCapacity);
  after.store = std::make_shared<storage::MemoryStateStore>(*cell.store);
  SimNode node(after);
  if (!node.start()) return "no start: " + node.error;
  if (known.stream == 0) return "";
  Client client(node, known);
  if (std::string wrong = client.missing(); !wrong.empty()) return wrong;
  return client.append(100) ? "" : "no append after the restart";
}

struct Struck {
  std::uint64_t faults = 0;
  bool stopped = false;
  bool refused_start = false;
  std::string wrong;
};

// Injects `fault` from process start if `boot` is set, otherwise once the node serves.
Struck run_with(const DiskFault& fault, bool boot) {
  Cell cell = make_cell();
  Known known;
  Struck struck;
  {
    SimNode node(cell);
    if (boot) cell.disk->fail(fault);
    const bool started = node.start();
    struck.refused_start = !started;
    if (!boot) cell.disk->fail(fault);
    if (started) work(node, known);
    struck.faults = cell.disk->faults_injected();
    struck.stopped = node.world.dead;
    if (started && !node.world.dead && known.stream != 0) {
      // The node survived, so it must recover.
      cell.disk->clear_faults();
      node.world.advance(30 * kSecond);
      Client client(node, known);
      if (!client.append_after_error(9000)) struck.wrong = "no append after the fault is gone";
      if (std::string wrong = client.missing(); !wrong.empty()) struck.wrong = wrong;
    }
  }
  if (struck.wrong.empty()) struck.wrong = after_power_cut(cell, known);
  return struck;
}

struct Tally {
  std::uint64_t calls = 0;
  std::uint64_t stops = 0;
  std::uint64_t refused_starts = 0;
};

// Injects the fault at successive calls until the node makes no more.
void inject_everywhere(DiskFault fault, bool boot, Tally& tally) {
  for (fault.nth = 1;; fault.nth += full_stress() ? 1 : 9) {
    const Struck struck = run_with(fault, boot);
    ASSERT_EQ(struck.wrong, "") << errc_name(fault.error) << " at call " << fault.nth
                                << (boot ? " of the boot" : "");
    if (struck.faults == 0) return;
    ++tally.calls;
    tally.stops += struck.stopped ? 1 : 0;
    tally.refused_starts += struck.refused_start ? 1 : 0;
  }
}

TEST(DiskFaults, FaultAtAnyCallLosesNoAcknowledgedRecord) {
  Tally tally;
  for (const Errc error : {Errc::kIo, Errc::kNoSpace}) {
    for (const FaultSpan span : {FaultSpan::kOnce, FaultSpan::kUntilCleared}) {
      inject_everywhere({.error = error, .span = span}, true, tally);
      inject_everywhere({.error = error, .span = span}, false, tally);
    }
  }
  const std::uint64_t survived = tally.calls - tally.stops - tally.refused_starts;
  EXPECT_GT(tally.calls, 50U);
  EXPECT_GT(tally.stops, 10U);
  EXPECT_GT(survived, 10U);
  fmt::print("{} faults: {} stopped the process, {} its start, {} were survived and healed\n",
             tally.calls, tally.stops, tally.refused_starts, survived);
}

// The process must not continue with directory entries that may be lost, whichever directory
// failed. (If an unneeded preallocation was abandoned, the next sync reports the error.)
TEST(DiskFaults, DirectorySyncFailureStopsProcess) {
  for (const bool boot : {true, false}) {
    std::uint64_t calls = 0;
    std::uint64_t ended = 0;
    for (DiskFault fault{.op = jepsen::DiskOp::kSyncDirectory, .nth = 1};; ++fault.nth) {
      const Struck struck = run_with(fault, boot);
      ASSERT_EQ(struck.wrong, "") << "at sync " << fault.nth;
      if (struck.faults == 0) break;
      ended += struck.stopped || struck.refused_start ? 1 : 0;
      ++calls;
    }
    EXPECT_GT(calls, 5U);
    EXPECT_GE(ended + 1, calls);
  }
}

// The retry needs no other replica.
TEST(DiskFaults, GroupUnreadableAtStartupRecoversLater) {
  Cell cell = make_cell();
  cell.logs.repair = repair_segmented_log({});
  Known known;
  {
    SimNode node(cell);
    ASSERT_TRUE(node.start()) << node.error;
    work(node, known);
    ASSERT_TRUE(node.stop());
  }
  cell.disk->fail(
      {.op = jepsen::DiskOp::kRead, .span = FaultSpan::kUntilCleared, .path_part = "groups/1/"});
  SimNode node(cell);
  ASSERT_TRUE(node.start()) << node.error;
  EXPECT_EQ(node.report.halted, 1U);
  cell.disk->clear_faults();
  node.world.advance(30 * kSecond);
  Client client(node, known);
  EXPECT_TRUE(client.append_after_error(100));
  EXPECT_EQ(client.missing(), "");
}

class FullDisk : public testing::SingleNodeTest {
 protected:
  FullDisk() { cell = make_cell(); }

  // Serves, with some records, and with `free` bytes left on the disk.
  void fill(std::uint64_t free) {
    ASSERT_NO_FATAL_FAILURE(start());
    client.emplace(*node, known);
    client->create();
    for (int i = 0; i < 3; ++i) ASSERT_TRUE(client->append(5000));
    cell.disk->set_capacity(cell.disk->used_bytes() + free);
  }
  // Checks the guarantees that hold on a full disk.
  void expect_only_appends_refused(std::size_t bytes) {
    for (int i = 0; i < 1000 && client->append(bytes); ++i) {
    }
    ASSERT_FALSE(node->world.dead) << node->world.death;
    for (int i = 0; i < 3; ++i) client->append(bytes);
    EXPECT_THAT(known.refused, ::testing::ElementsAre(::testing::Key(Errc::kNoSpace)));
    EXPECT_EQ(client->missing(), "");
    for (std::uint64_t i = 1; i <= 10; ++i) ASSERT_TRUE(client->trim(i));
    EXPECT_EQ(client->missing(), "");
    node->world.advance(10 * kSecond);
    ASSERT_FALSE(node->world.dead) << node->world.death;
  }
  void expect_heals() {
    cell.disk->set_capacity(kAmpleCapacity);
    node->world.advance(10 * kSecond);
    EXPECT_TRUE(client->append_after_error(5000));
    EXPECT_EQ(client->missing(), "");
    EXPECT_EQ(after_power_cut(cell, known), "");
  }

  Known known;
  std::optional<Client> client;
};

TEST_F(FullDisk, RejectsOnlyLargeAppendsAndRecovers) {
  for (std::uint64_t free = 0; free <= 40 * kBlock; free += (full_stress() ? 1 : 5) * kBlock) {
    SCOPED_TRACE(free);
    cell = make_cell();
    known = {};
    fill(free);
    expect_only_appends_refused(5000);
    expect_heals();
    if (HasFatalFailure()) return;
  }
}

// Small records fill a segment to its very end.
TEST_F(FullDisk, RejectsOnlySmallAppendsAndRecovers) {
  for (std::uint64_t free = 0; free <= 40 * kBlock; free += (full_stress() ? 1 : 10) * kBlock) {
    SCOPED_TRACE(free);
    cell = make_cell();
    known = {};
    fill(free);
    expect_only_appends_refused(20);
    expect_heals();
    if (HasFatalFailure()) return;
  }
}

TEST_F(FullDisk, OtherSettingsLeaveReserveForChangesOfRetention) {
  fill(0);
  wire::Request request;
  wire::ChangeStreamRequest& change = *request.mutable_change_stream();
  change.set_name("app");
  auto& setting = *change.add_config();
  setting.set_name("max.message.bytes");
  setting.set_value("100000");
  for (int i = 0; testing::code_of(node->call(request)) != Errc::kNoSpace; ++i) {
    ASSERT_LT(i, 20'000);
  }
  change.clear_config();
  for (std::int64_t hours = 5; hours > 0; --hours) {
    change.set_retention_ms(to_millis(hours * kHour));
    const auto answer = node->call(request);
    EXPECT_TRUE(answer && answer->response.has_change_stream()) << hours;
  }
}

TEST_F(FullDisk, OnlyAdministratorsUseReserveForAlertRules) {
  fill(0);
  schema::MetaCommand command;
  command.mutable_rules()->set_remove_rule(std::string(200, 'x'));
  const auto change_as = [&](const std::string& author) {
    const auto code = std::make_shared<Errc>();
    node->host().router().on_meta([&](MetaGroup& meta) {
      meta.change_rules(payload_of(command), author, node->world.now.monotonic + kSecond,
                        [code](const auto& outcome) {
                          if (!outcome) *code = outcome.error().error.code();
                        });
    });
    node->world.advance(kMillisecond);
    return *code;
  };
  for (int i = 0; change_as("eve") != Errc::kNoSpace; ++i) ASSERT_LT(i, 20'000);
  for (int i = 0; i < 5; ++i) EXPECT_NE(change_as(""), Errc::kNoSpace);
}

TEST_F(FullDisk, AcceptsDeletionAfterTrimsExhaustReserve) {
  fill(0);
  expect_only_appends_refused(20);
  // Trims are rejected before the node's last reserve is used up, so the process survives.
  std::uint64_t before = 11;
  while (client->trim(before) && before < 500) ++before;
  EXPECT_GT(before, 20U);
  EXPECT_LT(before, 500U);
  ASSERT_FALSE(node->world.dead) << node->world.death;
  const auto answer = node->call(testing::delete_now_request("app"));
  EXPECT_TRUE(answer && answer->response.has_delete_stream());
  node->world.advance(10 * kSecond);
  ASSERT_FALSE(node->world.dead) << node->world.death;
}

}  // namespace
}  // namespace lignum::server::disk_fault_test
