#include "jepsen/live/features/feature.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <filesystem>
#include <span>
#include <string>
#include <system_error>
#include <thread>
#include <utility>
#include <vector>

#include "jepsen/live/live_nemesis.h"
#include "jepsen/live/process.h"
#include "jepsen/live/recorder.h"
#include "jepsen/live/timeline.h"
#include "raft/base/error.h"
#include "raft/base/function.h"

namespace lignum::jepsen::live {

namespace {

// Faults that end sooner than this can last as long as one operation of a feature on a busy
// machine.
constexpr double kShortRunSeconds = 300;
constexpr std::chrono::seconds kOvertimeRound{10};
constexpr int kOvertimeRoundsMax = 3;

bool is_missing(const Feature::Count& count) { return count.required && count.value == 0; }

// Verifies the feature. If it has done no work and `is_short_run`, it first gets some time without
// faults, so that a slow machine cannot fail the run but a broken feature still does.
Result<void> verify_with_overtime(Feature& feature, bool is_short_run, const Recorder& recorder) {
  TRY(feature.verify());
  for (int round = 0; is_short_run && round < kOvertimeRoundsMax; ++round) {
    const std::vector<Feature::Count> counts = feature.counts();
    const auto missing = std::ranges::find_if(counts, is_missing);
    if (missing == counts.end()) break;
    print_progress(recorder.seconds(),
                   fmt::format("note: 0 {} so far; continuing without faults", missing->what));
    StopSignal stop;
    std::thread worker([&] { feature.run_until(stop); });
    static_cast<void>(stop.wait_for(kOvertimeRound));
    stop.stop();
    worker.join();
    TRY(feature.verify());
  }
  return {};
}

}  // namespace

std::span<const FeatureKind> feature_kinds() {
  static constexpr auto kFeatures = std::to_array<FeatureKind>({
      {.name = "users",
       .description = "all clients log in over TLS; intruders; the audit log",
       .make = make_users},
      {.name = "kafka",
       .description = "an idempotent producer and a consumer group; needs kcat",
       .make = make_kafka},
      {.name = "compaction",
       .description = "updates and tombstones in a compacted stream",
       .make = make_compaction},
      {.name = "erasure",
       .description = "erased records leave all reads and files",
       .make = make_erasure},
      {.name = "disk-limit",
       .description = "nodes at their disk limit evict only what they may",
       .make = make_disk_limit},
      {.name = "tier",
       .description = "offloaded records stay readable; outages of the store",
       .make = make_tier},
      {.name = "backups",
       .description = "encrypted incremental backups, which are restored",
       .make = make_backups},
      // Last, because its check may change the nodes' clocks.
      {.name = "alerts", .description = "a rule that notifies a webhook", .make = make_alerts},
  });
  return kFeatures;
}

FeatureRunner::FeatureRunner(const std::vector<const FeatureKind*>& kinds, FeatureContext context)
    : context_(std::move(context)) {
  if (!kinds.empty()) std::filesystem::create_directory(context_.directory);
  for (const FeatureKind* const kind : kinds) {
    features_.push_back({.name = kind->name, .feature = kind->make(context_)});
  }
}

void FeatureRunner::start() {
  for (const Running& each : features_) {
    threads_.emplace_back([this, &each] { each.feature->run_until(stop_); });
  }
}

void FeatureRunner::stop() {
  stop_.stop();
  for (std::thread& thread : threads_) thread.join();
  threads_.clear();
}

std::vector<std::string> FeatureRunner::verify() {
  std::vector<std::string> errors;
  const bool is_short_run = context_.recorder.seconds() < kShortRunSeconds;
  for (const auto& [name, feature] : features_) {
    print_progress(context_.recorder.seconds(), fmt::format("checking {}", name));
    const auto verified = verify_with_overtime(*feature, is_short_run, context_.recorder);
    if (!verified) {
      errors.push_back(fmt::format("{}: {}", name, verified.error().message()));
      continue;
    }
    for (const Feature::Count& count : feature->counts()) {
      if (!is_missing(count)) continue;
      errors.push_back(fmt::format("{}: nothing to check, with 0 {}", name, count.what));
    }
  }
  return errors;
}

std::vector<FeatureSummary> FeatureRunner::summaries() const {
  std::vector<FeatureSummary> all;
  for (const auto& [name, feature] : features_) {
    std::vector<std::string> parts;
    for (const Feature::Count& count : feature->counts()) {
      parts.push_back(fmt::format("{} {}", count.value, count.what));
    }
    all.push_back({.name = std::string(name), .counts = fmt::format("{}", fmt::join(parts, ", "))});
  }
  return all;
}

void FeatureRunner::save(const std::filesystem::path& directory) const {
  using std::filesystem::copy_options;
  std::error_code ignored;
  std::filesystem::copy(context_.directory, directory / "features",
                        copy_options::recursive | copy_options::overwrite_existing, ignored);
}

bool eventually(std::chrono::milliseconds timeout, const CopyableFunction<bool()>& condition) {
  constexpr std::chrono::milliseconds kPause{250};
  const auto deadline = std::chrono::steady_clock::now() + timeout;
  StopSignal never;
  while (true) {
    const bool last = std::chrono::steady_clock::now() > deadline;
    if (condition()) return true;
    if (last) return false;
    static_cast<void>(never.wait_for(kPause));
  }
}

}  // namespace lignum::jepsen::live
