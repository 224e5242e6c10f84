#pragma once

// The features of `jepsen live --features`. A feature is an optional workload with its own check:
// it uses one part of the product, such as backups, while the faults are injected.

#include <chrono>
#include <cstdint>
#include <filesystem>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <thread>
#include <vector>

#include "jepsen/live/live_cluster.h"
#include "jepsen/live/operator.h"
#include "jepsen/live/process.h"
#include "jepsen/live/recorder.h"
#include "jepsen/live/sandbox.h"
#include "jepsen/live/timeline.h"
#include "jepsen/live/workload.h"
#include "raft/base/error.h"
#include "raft/base/function.h"

namespace lignum::jepsen::live {

struct FeatureContext {
  // The faults control the nodes, so run_until() must not use them.
  LiveCluster& live_cluster;
  const Operator& admin;
  Recorder& recorder;
  const Workload::Options& work;
  const Sandbox& sandbox;
  // For the features' files, which are saved with the nodes' data if the run fails.
  std::filesystem::path directory;
};

// The constructor runs before the faults, and creates the feature's streams and users. Broken
// guarantees go to Recorder::violate(). Used by one thread at a time.
class Feature {
 public:
  struct Count {
    std::uint64_t value = 0;
    // Follows the number in the summary.
    std::string_view what;
    // The run fails if the value is 0, because the check would then prove nothing.
    bool required = false;
  };

  virtual ~Feature() = default;
  // Works during the faults. Called again after verify() if a required count is still 0.
  virtual void run_until(StopSignal& stop) = 0;
  // Runs after the faults, when all clients have stopped. Fails if the feature has not recovered.
  // Repeated after each further call of run_until().
  [[nodiscard]] virtual Result<void> verify() = 0;
  // The work that was done during the faults.
  [[nodiscard]] virtual std::vector<Count> counts() const = 0;
};

// `context` must outlive the feature.
[[nodiscard]] std::unique_ptr<Feature> make_users(const FeatureContext& context);
[[nodiscard]] std::unique_ptr<Feature> make_kafka(const FeatureContext& context);
[[nodiscard]] std::unique_ptr<Feature> make_compaction(const FeatureContext& context);
[[nodiscard]] std::unique_ptr<Feature> make_erasure(const FeatureContext& context);
[[nodiscard]] std::unique_ptr<Feature> make_disk_limit(const FeatureContext& context);
[[nodiscard]] std::unique_ptr<Feature> make_backups(const FeatureContext& context);
[[nodiscard]] std::unique_ptr<Feature> make_tier(const FeatureContext& context);
[[nodiscard]] std::unique_ptr<Feature> make_alerts(const FeatureContext& context);

struct FeatureKind {
  std::string_view name;
  // For --help.
  std::string_view description;
  std::unique_ptr<Feature> (*make)(const FeatureContext& context) = nullptr;
};

// In the order in which they are verified.
[[nodiscard]] std::span<const FeatureKind> feature_kinds();

// Runs each feature on its own thread. Used by one thread.
class FeatureRunner {
 public:
  FeatureRunner(const std::vector<const FeatureKind*>& kinds, FeatureContext context);
  FeatureRunner(const FeatureRunner&) = delete;
  FeatureRunner& operator=(const FeatureRunner&) = delete;
  FeatureRunner(FeatureRunner&&) = delete;
  FeatureRunner& operator=(FeatureRunner&&) = delete;
  ~FeatureRunner() { stop(); }

  void start();
  void stop();
  // The rest must follow stop().
  // Returns one message for each feature that has not recovered or has done no work.
  [[nodiscard]] std::vector<std::string> verify();
  [[nodiscard]] std::vector<FeatureSummary> summaries() const;
  // Copies the features' files into `directory`.
  void save(const std::filesystem::path& directory) const;

 private:
  struct Running {
    std::string_view name;
    std::unique_ptr<Feature> feature;
  };
  const FeatureContext context_;
  std::vector<Running> features_;
  StopSignal stop_;
  std::vector<std::thread> threads_;
};

// Polls `condition`. Returns false if it does not hold in an attempt that began after `timeout`.
[[nodiscard]] bool eventually(std::chrono::milliseconds timeout,
                              const CopyableFunction<bool()>& condition);

}  // namespace lignum::jepsen::live
