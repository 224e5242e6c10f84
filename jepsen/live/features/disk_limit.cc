// The feature "disk-limit" (docs/operating/disk-limit.md). One client keeps the nodes at their
// limit with an evictable stream. It also writes to two streams that must lose nothing, and whose
// records share segments with the evicted ones.

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "jepsen/live/features/feature.h"
#include "jepsen/live/final_reads.h"
#include "jepsen/live/live_cluster.h"
#include "jepsen/live/process.h"
#include "jepsen/live/workload.h"
#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/random.h"
#include "raft/base/types.h"
#include "storage/format/checksums.h"

namespace lignum::jepsen::live {

namespace {

class DiskLimitFeature final : public Feature {
 public:
  explicit DiskLimitFeature(const FeatureContext& context)
      : context_(context),
        random_(context.work.seed, "disk-limit"),
        // A node stores three of every N bytes, so this fills the limits three times.
        ample_bytes_(LiveCluster::kDiskLimitBytes * std::max(context.live_cluster.size(), 3U)),
        // Only a wrong clock can make the records of "limit-young" seem old enough.
        streams_{create("limit-flood", std::chrono::seconds(10)),
                 create("limit-young", std::chrono::days(30)), create("limit-kept", std::nullopt)},
        client_(context.admin.connect(
            context.admin.add_user("limit", {"--write", "limit-*", "--read", "limit-*"}))) {}

  void run_until(StopSignal& stop) override {
    while (stop.wait_for(kPause)) {
      // The limit is reached quickly. Afterwards a low rate keeps the backups of a long run small.
      const bool fills = evicted_ == 0 && flood_bytes_ < ample_bytes_;
      for (int left = fills ? kFillRecords : 1; left > 0 && append(streams_.front(), kFloodBytes);
           --left) {
        flood_bytes_ += kFloodBytes;
      }
      if (append(streams_.at(1 + random_.below(2)), kProtectedBytes)) ++protected_;
      // The age of a record is known best just after its eviction. verify() repeats a failed check.
      static_cast<void>(check_starts(*client_, streams_.front()));
    }
  }

  Result<void> verify() override {
    for (Stream& stream : streams_) {
      TRY(read_replicas(context_.live_cluster, stream.audited,
                        [&](const Replica& replica) { return check_replica(replica, stream); }));
    }
    return {};
  }

  [[nodiscard]] std::vector<Count> counts() const override {
    return {{.value = flood_bytes_ / kFloodBytes, .what = "evictable records", .required = true},
            {.value = evicted_, .what = "evicted", .required = flood_bytes_ >= ample_bytes_},
            {.value = protected_, .what = "protected records", .required = true}};
  }

 private:
  static constexpr std::uint32_t kLimitShards = 4;
  static constexpr std::chrono::milliseconds kPause{500};
  static constexpr int kFillRecords = 48;
  static constexpr std::size_t kFloodBytes = std::size_t{64} << 10;
  static constexpr std::size_t kProtectedBytes = 50;

  struct Written {
    std::uint32_t crc = 0;
    // Taken before the append, so that the record cannot be older.
    std::chrono::steady_clock::time_point sent;
  };
  struct Stream {
    AuditedStream audited;
    std::optional<std::chrono::seconds> evict_after;
    // The acknowledged records that are not known to be deleted.
    std::map<ShardNumber, std::map<Offset, Written>> retained{};
  };

  [[nodiscard]] Stream create(const std::string& name,
                              std::optional<std::chrono::seconds> evict_after) const {
    Stream stream{.audited = context_.admin.create_stream(name, kLimitShards),
                  .evict_after = evict_after};
    if (evict_after) {
      context_.admin.set_up({"streams", "set", name, "--evict",
                             fmt::format("after:{}s", evict_after->count()), "--yes"});
    }
    return stream;
  }

  // The record has half as many zeros as random bytes, so that its segment is worth compressing.
  bool append(Stream& stream, std::size_t random_bytes) {
    std::vector<std::byte> value(random_bytes * 3 / 2);
    std::generate_n(value.begin(), random_bytes,
                    [this] { return static_cast<std::byte>(random_.next()); });
    const Written written{.crc = crc32c(value), .sent = std::chrono::steady_clock::now()};
    const auto ack = client_->append_wait(
        stream.audited.name,
        {.key = to_bytes(std::to_string(written.crc)), .value = std::move(value)});
    if (ack) stream.retained[ack->shard][ack->offset] = written;
    return ack.has_value();
  }

  void violate(const Stream& stream, ShardNumber shard, Offset offset,
               const std::string& what) const {
    context_.recorder.violate(fmt::format("disk-limit: offset {} of {}/{} {}", offset.value(),
                                          stream.audited.name, shard.value(), what));
  }

  // Forgets the records below the start of each shard, and checks that the policy allowed their
  // deletion (invariant E4). Fails if a start is unknown.
  Result<void> check_starts(Client& client, Stream& stream) {
    TRY_ASSIGN(described, client.describe_stream(stream.audited.name));
    Result<void> result;
    for (const StreamDescription::Shard& shard : described.shards) {
      if (shard.elsewhere) continue;
      if (shard.unavailable) {
        result = fail(Errc::kUnavailable, shard.unavailable->describe());
        continue;
      }
      auto& records = stream.retained[shard.number];
      const auto end = records.lower_bound(shard.start);
      if (end == records.begin()) continue;
      const auto& [offset, newest] = *std::prev(end);
      const auto age =
          std::chrono::ceil<std::chrono::seconds>(std::chrono::steady_clock::now() - newest.sent);
      if (!stream.evict_after || age < *stream.evict_after) {
        violate(stream, shard.number, offset,
                fmt::format("was deleted within {} s, which its policy forbids", age.count()));
      }
      evicted_ += static_cast<std::uint64_t>(std::distance(records.begin(), end));
      records.erase(records.begin(), end);
    }
    return result;
  }

  Result<void> check_replica(const Replica& replica, Stream& stream) {
    std::map<Offset, std::uint32_t> found;
    TRY(read_shard(
        replica.client, stream.audited, replica.shard,
        [&found](const ReadRecord& record) { found[record.offset] = crc32c(record.value); }));
    // This follows the read, because records may still be evicted.
    TRY(check_starts(replica.client, stream));
    for (const auto& [offset, written] : stream.retained[replica.shard]) {
      if (found.contains(offset) && found.at(offset) == written.crc) continue;
      violate(stream, replica.shard, offset,
              fmt::format("is missing or differs on node {}", replica.node));
      break;
    }
    return {};
  }

  const FeatureContext& context_;
  Random random_;
  // Once this much is written, something must have been evicted.
  const std::uint64_t ample_bytes_;
  std::array<Stream, 3> streams_;
  const std::unique_ptr<Client> client_;
  // The random bytes in the acknowledged records of the first stream.
  std::uint64_t flood_bytes_ = 0;
  std::uint64_t evicted_ = 0;
  std::uint64_t protected_ = 0;
};

}  // namespace

std::unique_ptr<Feature> make_disk_limit(const FeatureContext& context) {
  return std::make_unique<DiskLimitFeature>(context);
}

}  // namespace lignum::jepsen::live
