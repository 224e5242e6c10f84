// The feature "tier" (docs/operating/tiering.md). One client writes to a stream whose records are
// offloaded within seconds, and reads them back. The backup location disappears regularly.

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <filesystem>
#include <map>
#include <memory>
#include <string>
#include <tuple>
#include <variant>
#include <vector>

#include "jepsen/live/features/feature.h"
#include "jepsen/live/final_reads.h"
#include "jepsen/live/process.h"
#include "jepsen/live/workload.h"
#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/random.h"
#include "raft/base/types.h"

namespace lignum::jepsen::live {

namespace {

class TierFeature final : public Feature {
 public:
  explicit TierFeature(const FeatureContext& context)
      : context_(context),
        store_(context.live_cluster.backup_directory()),
        random_(context.work.seed, "tier"),
        stream_(context.admin.create_stream("tiered", kTierShards)),
        client_(context.admin.connect(
            context.admin.add_user("tier", {"--write", "tiered", "--read", "tiered"}))) {
    // With the feature "disk-limit", this policy would delete the records of any other stream.
    context.admin.set_up({"streams", "set", stream_.name, "--local-retention", "0s", "--evict",
                          "after:0s", "--yes"});
    // On a busy machine, no backup may finish during the faults. If none does now either, the run
    // reports that it had nothing to check.
    for (std::uint64_t i = 0; i < kRecordsPerRead; ++i) append();
    std::ignore = eventually(cluster::kPatience, [this] { return read_offloaded() && read_ > 0; });
    read_ = 0;
  }

  void run_until(StopSignal& stop) override {
    while (stop.wait_for(kPause)) {
      set_outage(static_cast<int>(context_.recorder.seconds()) % kCycleSeconds >= kUpSeconds);
      append();
      if (!read_offloaded()) ++failed_reads_;
    }
    set_outage(false);
  }

  Result<void> verify() override {
    cluster::RunResult last;
    if (!eventually(cluster::kPatience, [&] {
          last = context_.admin.logctl({"streams", "describe", stream_.name, "-o", "json"});
          return last.exit_code == 0 && !last.out.contains("unpublished_since") &&
                 !last.out.contains("unavailable");
        })) {
      return fail(Errc::kUnavailable,
                  "records remain unpublished after the faults: " + last.out + last.err);
    }
    return read_replicas(context_.live_cluster, stream_,
                         [this](const Replica& replica) { return check_replica(replica); });
  }

  [[nodiscard]] std::vector<Count> counts() const override {
    return {{.value = read_, .what = "offloaded records read", .required = true},
            {.value = grew_at_, .what = "s from the start to the last offload"},
            {.value = failed_reads_, .what = "failed reads"},
            {.value = outages_, .what = "outages of the store"}};
  }

 private:
  static constexpr std::uint32_t kTierShards = 4;
  static constexpr std::chrono::milliseconds kPause{100};
  static constexpr std::chrono::seconds kReadTimeout{2};
  static constexpr std::uint64_t kRecordsPerRead = 50;
  // The store is available for the first kUpSeconds of each cycle.
  static constexpr int kCycleSeconds = 25;
  static constexpr int kUpSeconds = 21;

  void append() {
    const std::string value = fmt::format(R"({{"msg":"tiered","id":"{:x}"}})", random_.next());
    const auto ack =
        client_->append_wait(stream_.name, {.key = to_bytes(value), .value = to_bytes(value)});
    if (ack) acknowledged_[ack->shard][ack->offset] = value;
  }

  // To the nodes, this looks like an unmounted file system.
  void set_outage(bool down) {
    if (down == down_) return;
    const std::filesystem::path hidden = store_.parent_path() / "hidden";
    std::filesystem::rename(down ? store_ : hidden, down ? hidden : store_);
    down_ = down;
    if (down) ++outages_;
  }

  void violate(ShardNumber shard, Offset offset, const std::string& what) const {
    context_.recorder.violate(fmt::format("tier: offset {} of {}/{} {}", offset.value(),
                                          stream_.name, shard.value(), what));
  }

  // A read may fail during the faults, but must never skip a record or end early.
  Result<void> read_offloaded() {
    TRY_ASSIGN(described, client_->describe_stream(stream_.name));
    const StreamDescription::Shard& shard = described.shards.at(random_.below(kTierShards));
    if (!shard.tier || shard.tier->offloaded_records == 0) return {};
    const std::uint64_t offloaded = shard.tier->offloaded_records;
    if (offloaded > offloaded_[shard.number]) {
      offloaded_[shard.number] = offloaded;
      grew_at_ = static_cast<std::uint64_t>(context_.recorder.seconds());
    }
    const Offset from(random_.below(offloaded));
    const Offset end = std::min(from + kRecordsPerRead, Offset(offloaded));
    TRY_ASSIGN(tail, client_->tail({.streams = {stream_.name},
                                    .shard = shard.number,
                                    .start = {.kind = TailStart::Kind::kOffset, .offset = from}}));
    const auto& known = acknowledged_[shard.number];
    for (Offset offset = from; offset < end; offset = offset.next()) {
      TRY_ASSIGN(item, tail->next(kReadTimeout));
      if (std::holds_alternative<::lignum::Tail::Idle>(item))
        return fail(Errc::kTimeout, "the read has timed out");
      const auto* const record = std::get_if<ReadRecord>(&item);
      if (record == nullptr || record->offset != offset ||
          (known.contains(offset) && known.at(offset) != as_text(record->value))) {
        violate(shard.number, offset, "is missing or differs after it was offloaded");
        break;
      }
      ++read_;
    }
    return {};
  }

  Result<void> check_replica(const Replica& replica) {
    std::map<Offset, std::string> found;
    TRY(read_shard(replica.client, stream_, replica.shard, [&found](const ReadRecord& record) {
      found[record.offset] = as_text(record.value);
    }));
    for (const auto& [offset, value] : acknowledged_[replica.shard]) {
      if (found[offset] == value) continue;
      violate(replica.shard, offset, fmt::format("is missing or differs on node {}", replica.node));
      break;
    }
    return {};
  }

  const FeatureContext& context_;
  const std::filesystem::path store_;
  Random random_;
  const AuditedStream stream_;
  const std::unique_ptr<Client> client_;
  std::map<ShardNumber, std::map<Offset, std::string>> acknowledged_;
  // The most offloaded records that each shard has had, and the second in which that last changed.
  std::map<ShardNumber, std::uint64_t> offloaded_;
  std::uint64_t grew_at_ = 0;
  bool down_ = false;
  std::uint64_t read_ = 0;
  std::uint64_t failed_reads_ = 0;
  std::uint64_t outages_ = 0;
};

}  // namespace

std::unique_ptr<Feature> make_tier(const FeatureContext& context) {
  return std::make_unique<TierFeature>(context);
}

}  // namespace lignum::jepsen::live
