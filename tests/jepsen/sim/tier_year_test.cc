// Measures the uploads and the replicated state of a tier over more than a year.
//
// The run is to scale. A day lasts two seconds on the node, and brings one record for each shard.
// Those of one group fill about one bundle, which stands for 64 MiB. Groups share no objects, so
// kStreamShards = 17 gives one group of a cluster with 400 shards, and the figures in
// docs/design/0057-tiering.md. The default is smaller, to save time.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <array>
#include <cstddef>
#include <cstdint>
#include <iostream>
#include <string>
#include <string_view>
#include <utility>

#include "jepsen/sim/env/sim_client.h"
#include "jepsen/sim/env/sim_network.h"
#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "jepsen/sim/workload/backup_workload.h"
#include "jepsen/sim/workload/tier_workload.h"
#include "net/backup/backup_job.h"
#include "net/backup/backup_retention.h"
#include "net/backup/bundle.h"
#include "net/backup/cluster_reader.h"
#include "net/backup/repository.h"
#include "net/client/client.h"
#include "net/proto/client.pb.h"
#include "net/tls/cluster_keys.h"
#include "net/wire/call.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/group/data/data_group.h"
#include "server/group/host/hosted_group.h"

namespace lignum::jepsen::tier_year_test {
namespace {

class TierYear : public testing::Test, public NodeObserver {
 public:
  void on_settled(SimNode& node) override { tier_.observe(node); }
  void on_down(SimNode& /*node*/) override { ADD_FAILURE() << "the node is down"; }
  void on_refused(SimNode& /*node*/, const std::string& why) override { ADD_FAILURE() << why; }

 protected:
  struct Stream {
    const char* name;
    std::int64_t days;
  };
  static constexpr std::array<Stream, 3> kStreams = {{{.name = "month", .days = 30},
                                                      {.name = "quarter", .days = 90},
                                                      {.name = "year", .days = 365}}};
  static constexpr Duration kNodeDay = 2 * kSecond;
  static constexpr std::uint32_t kGroups = 1;
  static constexpr std::uint32_t kStreamShards = 2;
  static constexpr std::uint64_t kShards = kStreams.size() * kStreamShards;
  static constexpr std::size_t kValueBytes = 1000;
  // A day's records of one group, with room for their frames.
  static constexpr std::size_t kBundleBytes = kShards / kGroups * (kValueBytes + 300);

  void SetUp() override {
    node_.start();
    for (const Stream& stream : kStreams) {
      net::Call call;
      wire::CreateStreamRequest& request = *call.request.mutable_create_stream();
      request.set_name(stream.name);
      request.set_shards(kStreamShards);
      request.set_retention_ms(to_millis(stream.days * kNodeDay));
      request.mutable_settings()->set_local_retention_ms(to_millis(7 * kNodeDay));
      call.deadline = world_.now() + 10 * kSecond;
      call.done = [](const net::CallResult& result) { EXPECT_FALSE(result.error); };
      client_.call(std::move(call));
    }
    backups_.wait_until(world_.now() + 10 * kSecond);
  }

  // Returns the number of records that the day's backup has uploaded. `token` selects the cluster's
  // token.
  Result<std::uint64_t> pass_day(char token) {
    const MonotonicTime morning = world_.now();
    Record record;
    record.value = to_bytes(std::string(kValueBytes, 'x'));
    for (const Stream& stream : kStreams) {
      for (std::uint32_t shard = 0; shard < kStreamShards; ++shard) {
        record.shard = ShardNumber(shard);
        TRY(client_.append(stream.name, record,
                           [](const Result<AppendAck>& ack) { EXPECT_TRUE(ack); }));
      }
    }
    backups_.wait_until(morning + kNodeDay / 4);
    tier_.store().clock += kDay;
    TRY_ASSIGN(signer, net::ClusterKeys::derive(std::string(64, token)));
    net::ClusterReader cluster(
        [&](const wire::Request& request) { return backups_.call(request, *signer); });
    TRY_ASSIGN(made, net::make_backup(
                         cluster, tier_.store(),
                         {.bundle_bytes = kBundleBytes, .rewrite_bytes_min = 16 * kBundleBytes}));
    EXPECT_EQ(net::missing_in(made.backup), "");
    net::BackupRepository repository(tier_.store(), kSimulatedCluster.text());
    TRY(net::expire_backups(repository, made.name, 2 * kDay, made.listed_before));
    backups_.wait_until(morning + kNodeDay);
    if (const auto& violation = world_.violation()) return fail(Errc::kInternal, violation->what);
    return made.copied.records_done;
  }

  struct Totals {
    std::uint64_t state_bytes = 0;
    std::uint64_t retained = 0;
    std::uint64_t local = 0;
  };
  Totals totals() {
    Totals sum;
    const auto groups = node_.host()->router().hosted_groups();
    for (const auto& [group, hosted] : *groups) {
      hosted->data()->state().tier().for_each([&sum](std::string_view key, std::string_view value) {
        sum.state_bytes += key.size() + value.size();
      });
      for (const auto& [key, shard] : hosted->data()->state().shards()) {
        EXPECT_GT(shard.next, Offset()) << "the records must reach all shards";
        sum.retained += shard.next - shard.start;
        sum.local += shard.next - shard.layout().log_start();
      }
    }
    return sum;
  }

  World world_{1, nullptr};
  SimNetwork network_{world_, 2};
  SimNode node_{world_,
                network_,
                0,
                {.data_groups = kGroups,
                 .segments = {.segment_bytes_min = 1 << 20, .segment_bytes_max = 1 << 20},
                 .tick = 200 * kMillisecond},
                *this};
  TierWorkload tier_{world_, {&node_}, kValueBytes};
  BackupWorkload backups_{world_, {&node_}, nullptr, &tier_};
  SimClient client_{
      world_,
      network_,
      {.host = 1, .endpoints = {node_address(0)}, .name = "year", .on_acknowledged = [] {}}};
};

TEST_F(TierYear, UploadsAndStateStayProportionalToTheRecords) {
  constexpr std::uint64_t kDays = 400;
  // No records have expired by then, so no bundle is due for a rewrite.
  constexpr std::uint64_t kRotationDay = 25;
  std::uint64_t uploaded = 0;
  for (std::uint64_t day = 0; day < kDays && !HasFailure(); ++day) {
    const auto records = pass_day(day < kRotationDay ? 'a' : 'b');
    ASSERT_TRUE(records) << "day " << day << ": " << records.error().message();
    EXPECT_TRUE(day != kRotationDay || *records == kShards) << *records;
    uploaded += *records;
  }
  const Totals sum = totals();
  const double uploads = static_cast<double>(uploaded) / (kDays * kShards);
  const double terabytes =
      static_cast<double>(sum.retained * kGroups * net::kColumnBundleBytes) / kShards / 1e12;
  const double state_per_terabyte = static_cast<double>(sum.state_bytes) / terabytes;
  std::cout << uploads << " uploads per record, " << state_per_terabyte
            << " bytes of state per TB, " << sum.retained / kShards << " days retained, "
            << sum.local / kShards << " local\n";
  EXPECT_LE(uploads, 3);
  EXPECT_LT(state_per_terabyte, 1e6);
  // The three retentions average 161.7 days. Retention may be late, but never early.
  EXPECT_THAT(sum.retained / kShards, testing::AllOf(testing::Ge(160U), testing::Le(170U)));
  EXPECT_LE(sum.local / kShards, 10U);
}

}  // namespace
}  // namespace lignum::jepsen::tier_year_test
