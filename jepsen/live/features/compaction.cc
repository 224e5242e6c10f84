// The feature "compaction" (docs/concepts/compaction.md). One client updates and deletes the keys
// of a compacted stream. It moves on to new keys, so that a later update does not hide a lost one.

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "jepsen/live/features/feature.h"
#include "jepsen/live/final_reads.h"
#include "jepsen/live/process.h"
#include "jepsen/live/workload.h"
#include "net/client/client.h"
#include "net/routing/hash_ring.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/random.h"

namespace lignum::jepsen::live {

namespace {

class CompactionFeature final : public Feature {
 public:
  explicit CompactionFeature(const FeatureContext& context)
      : context_(context),
        random_(context.work.seed, "compaction"),
        stream_(context.admin.create_stream("table", kTableShards,
                                            {{"cleanup.policy", "compact"},
                                             {"min.compaction.lag.ms", "2000"},
                                             {"max.compaction.lag.ms", "2000"},
                                             {"delete.retention.ms", "30000"}})),
        client_(context.admin.connect(
            context.admin.add_user("table", {"--write", stream_.name, "--read", stream_.name}))) {}

  void run_until(StopSignal& stop) override {
    for (std::uint64_t step = 0; stop.wait_for(kPause); ++step) {
      const std::string key = fmt::format("key-{}", step / kStepsPerKey + random_.below(kHotKeys));
      update(key, random_.chance(1, 5) ? kDeleted : fmt::format("value-{}", step));
      if (step % kStepsPerKey == 0) note_progress();
    }
    note_progress();
  }

  Result<void> verify() override {
    // On a busy machine, one backup can pause compaction through all the faults of a short run.
    static_cast<void>(eventually(cluster::kPatience, [this] {
      if (removed_ == 0) note_progress();
      return removed_ > 0;
    }));
    return read_replicas(
        context_.live_cluster, stream_, [&](const Replica& replica) -> Result<void> {
          std::map<std::string, std::string> table;
          TRY(read_shard(replica.client, stream_, replica.shard, [&](const ReadRecord& record) {
            table[std::string(as_text(record.key.value_or(Bytes())))] =
                record.null_value ? kDeleted : as_text(record.value);
          }));
          for (const auto& [key, values] : allowed_) {
            if (net::shard_of_key(to_bytes(key), kTableShards) != replica.shard) continue;
            table.try_emplace(key, kDeleted);
          }
          for (const auto& [key, value] : table) {
            const std::vector<std::string>& values = allowed(key);
            if (std::ranges::count(values, value) > 0) continue;
            context_.recorder.violate(fmt::format("compaction: on node {}, {} is {} instead of {}",
                                                  replica.node, key, value,
                                                  fmt::join(values, " or ")));
          }
          return {};
        });
  }

  [[nodiscard]] std::vector<Count> counts() const override {
    return {{.value = updates_, .what = "updates", .required = true},
            {.value = tombstones_, .what = "tombstones", .required = true},
            {.value = unknown_, .what = "with unknown outcome"},
            {.value = removed_, .what = "records removed by compaction", .required = true}};
  }

 private:
  static constexpr const char* kDeleted = "deleted";
  static constexpr std::uint32_t kTableShards = 2;
  static constexpr std::chrono::milliseconds kPause{50};
  static constexpr std::uint64_t kStepsPerKey = 20;
  static constexpr std::uint64_t kHotKeys = 20;

  std::vector<std::string>& allowed(const std::string& key) {
    return allowed_.try_emplace(key, std::vector<std::string>{kDeleted}).first->second;
  }

  void update(const std::string& key, const std::string& value) {
    const bool deletes = value == kDeleted;
    const auto ack = client_->append_wait(
        stream_.name,
        {.key = to_bytes(key), .value = to_bytes(deletes ? "" : value), .null_value = deletes});
    if (ack) {
      allowed(key) = {value};
      ++(deletes ? tombstones_ : updates_);
    } else if (ack.error().outcome_unknown()) {
      allowed(key).push_back(value);
      ++unknown_;
    }
  }

  void note_progress() {
    const auto described = client_->describe_stream(stream_.name);
    if (!described) return;
    std::uint64_t removed = 0;
    for (const StreamDescription::Shard& shard : described->shards) {
      if (shard.compaction) removed += shard.compaction->removed_records;
    }
    removed_ = std::max(removed_, removed);
  }

  const FeatureContext& context_;
  Random random_;
  const AuditedStream stream_;
  const std::unique_ptr<Client> client_;
  // For each key, the last acknowledged value and the later ones with an unknown outcome.
  std::map<std::string, std::vector<std::string>> allowed_;
  std::uint64_t updates_ = 0;
  std::uint64_t tombstones_ = 0;
  std::uint64_t unknown_ = 0;
  std::uint64_t removed_ = 0;
};

}  // namespace

std::unique_ptr<Feature> make_compaction(const FeatureContext& context) {
  return std::make_unique<CompactionFeature>(context);
}

}  // namespace lignum::jepsen::live
