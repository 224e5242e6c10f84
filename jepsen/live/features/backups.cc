// The feature "backups" (docs/operating/backup.md). `logctl backups create` runs repeatedly during
// the faults, and once after them. The last complete backup of each phase is restored.

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <filesystem>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "jepsen/check/history.h"
#include "jepsen/live/disk_and_network.h"
#include "jepsen/live/features/feature.h"
#include "jepsen/live/final_reads.h"
#include "jepsen/live/live_nemesis.h"
#include "jepsen/live/logd_process.h"
#include "jepsen/live/operator.h"
#include "jepsen/live/process.h"
#include "jepsen/live/workload.h"
#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/types.h"

namespace lignum::jepsen::live {

namespace {

class BackupsFeature final : public Feature {
 public:
  explicit BackupsFeature(const FeatureContext& context)
      : context_(context),
        directory_(context.directory / "backups"),
        store_(directory_ / "store"),
        key_file_(directory_ / "key"),
        cluster_key_(context.admin.set_up({"cluster", "key"})) {
    // The sandbox's own directory is in memory.
    if (context.sandbox.disks()) disk_.emplace(context.sandbox.disk_directory, directory_);
    std::filesystem::create_directories(store_);
    cluster::write_file(key_file_, context.admin.set_up({"backups", "create-key"}) + "\n");
    std::filesystem::permissions(key_file_, std::filesystem::perms::owner_read);
  }

  void run_until(StopSignal& stop) override {
    // The pause grows with the run, to about 150 backups in an hour.
    const auto pause = [&] {
      return std::chrono::seconds(2 + static_cast<int>(context_.recorder.seconds()) / 40);
    };
    // Omits a backup that has outlasted the faults.
    std::vector<double> completed_at;
    while (stop.wait_for(pause())) {
      // On a busy machine, one backup can last through all the faults of a short run. Killing it
      // would leave nothing to check.
      const auto timeout = complete_ == 0 ? 2 * kFaultTimeout : kFaultTimeout;
      // After a longer pause there is more to copy.
      const cluster::RunResult result = create(timeout + pause());
      const int status = result.exit_code;
      ++(status == 0 ? complete_ : status == kIncomplete ? incomplete_ : failed_);
      if (status != 0) {
        print_progress(context_.recorder.seconds(),
                       fmt::format("note: a backup ended with status {}: {:?}", status,
                                   result.out + result.err));
      } else if (stop.wait_for({})) {
        completed_at.push_back(context_.recorder.seconds());
      }
    }
    const double end = context_.recorder.seconds();
    std::erase_if(completed_at, [end](double at) { return at < end * 3 / 4; });
    late_ = completed_at.size();
    is_long_run_ = end >= kLongRunSeconds;
  }

  Result<void> verify() override {
    if (complete_ > 0) TRY(restore_and_compare());
    cluster::RunResult last;
    if (!eventually(cluster::kPatience, [&] {
          last = create(kLongTimeout);
          return last.exit_code == 0;
        })) {
      return fail(Errc::kUnavailable,
                  "no backup succeeds after the faults: " + last.out + last.err);
    }
    const cluster::RunResult verified =
        context_.admin.logctl({"backups", "verify", store_, "--key-file", key_file_}, kLongTimeout);
    if (verified.exit_code != 0 && verified.exit_code != kIncomplete) {
      violate("logctl backups verify: " + verified.out + verified.err);
    }
    return restore_and_compare();
  }

  [[nodiscard]] std::vector<Count> counts() const override {
    return {{.value = complete_, .what = "complete", .required = true},
            {.value = late_, .what = "complete in the last quarter", .required = is_long_run_},
            {.value = incomplete_, .what = "incomplete"},
            {.value = failed_, .what = "failed"},
            {.value = compared_, .what = "restored records compared", .required = true}};
  }

 private:
  // The exit status of logctl.
  static constexpr int kIncomplete = 10;
  // A backup that is killed then is resumed by the next one.
  static constexpr std::chrono::seconds kFaultTimeout{30};
  static constexpr std::chrono::minutes kLongTimeout{10};
  // In a shorter run, the faults can spoil all late backups by chance.
  static constexpr double kLongRunSeconds = 1800;

  void violate(const std::string& what) const { context_.recorder.violate("backups: " + what); }

  cluster::RunResult create(std::chrono::milliseconds timeout) {
    std::map<ShardKey, Offset> ends;
    for (const AuditedStream& stream : {context_.work.stream, context_.work.piped}) {
      for (std::uint32_t shard = 0; shard < stream.shards; ++shard) {
        ends[stream.shard(shard)] = context_.recorder.end_of(stream.shard(shard));
      }
    }
    cluster::RunResult result =
        context_.admin.logctl({"backups", "create", store_, "--key-file", key_file_}, timeout);
    if (result.exit_code == 0) acknowledged_ = ends;
    return result;
  }

  // The newest complete backup may be later than acknowledged_, if logctl was killed at its end.
  Result<void> restore_and_compare() {
    const std::filesystem::path data = directory_ / "restored";
    std::filesystem::remove_all(data);
    // The compared streams are not tiered, and a copied tier would add a cluster to the store.
    const cluster::RunResult restored =
        run_for({.command = {"logd", "restore", store_, "--data", data, "--backup-key-file",
                             key_file_, "--cluster-key", cluster_key_, "--skip-offloaded"}},
                kLongTimeout);
    if (restored.exit_code != 0) {
      violate("logd restore: " + restored.out + restored.err);
      return {};
    }
    cluster::Node node({.data = data});
    if (!node.start()) {
      violate("the restored node does not start: " + node.errors());
      return {};
    }
    const std::string token = cluster::read_file(data / "token");
    TRY_ASSIGN(copy, Client::connect({.endpoints = {node.endpoint()},
                                      .token = token.substr(0, token.find('\n'))}));
    TRY_ASSIGN(original, Client::connect({.endpoints = context_.admin.endpoints(),
                                          .token = context_.live_cluster.token(),
                                          .insecure = true}));
    for (const AuditedStream& stream : {context_.work.stream, context_.work.piped}) {
      for (std::uint32_t shard = 0; shard < stream.shards; ++shard) {
        TRY_ASSIGN(actual, read_log(*copy, stream, ShardNumber(shard)));
        TRY_ASSIGN(expected, read_log(*original, stream, ShardNumber(shard)));
        compare(stream, shard, actual, expected);
      }
    }
    return {};
  }

  // The history checker verifies the cluster's log, so a copy only has to match it. Records that
  // have been trimmed from it may be missing.
  void compare(const AuditedStream& stream, std::uint32_t shard, const RetainedLog& copy,
               const RetainedLog& original) {
    const auto at = [](const RetainedLog& log, Offset offset) -> std::optional<Value> {
      if (offset < log.start || offset - log.start >= log.values.size()) return std::nullopt;
      return log.values[offset - log.start];
    };
    const Offset end =
        std::max(acknowledged_.at(stream.shard(shard)), copy.start + copy.values.size());
    for (Offset offset = original.start; offset < end; offset = offset.next()) {
      if (at(copy, offset) != at(original, offset)) {
        return violate(fmt::format("offset {} of {}/{} {} after a restore", offset.value(),
                                   stream.name, shard,
                                   at(copy, offset) ? "differs" : "is missing"));
      }
      ++compared_;
    }
  }

  const FeatureContext& context_;
  const std::filesystem::path directory_;
  const std::filesystem::path store_;
  const std::filesystem::path key_file_;
  const std::string cluster_key_;
  std::optional<Disk> disk_;
  // The ends of the workload's shards when the last complete backup began.
  std::map<ShardKey, Offset> acknowledged_;
  std::uint64_t complete_ = 0;
  std::uint64_t late_ = 0;
  bool is_long_run_ = false;
  std::uint64_t incomplete_ = 0;
  std::uint64_t failed_ = 0;
  std::uint64_t compared_ = 0;
};

}  // namespace

std::unique_ptr<Feature> make_backups(const FeatureContext& context) {
  return std::make_unique<BackupsFeature>(context);
}

}  // namespace lignum::jepsen::live
