#include "server/group/host/feature_level_gate.h"

#include <fmt/format.h>

#include <string>
#include <utility>

#include "raft/base/error.h"
#include "server/base/env.h"
#include "storage/format/feature_level.h"
#include "storage/node/identity_file.h"

namespace lignum::server {

FeatureLevelGate::FeatureLevelGate(Deps deps) : deps_(std::move(deps)) {
  deps_.env.on_wake(lifetime_.guard([this] { raise(); }));
}

bool FeatureLevelGate::admit(FeatureLevel level) {
  if (level <= deps_.metadata.feature_level()) return true;
  for (FeatureLevel known = wanted_; known < level;) {
    if (!wanted_.compare_exchange_weak(known, level)) continue;
    deps_.env.post(lifetime_.guard([this] { raise(); }));
    break;
  }
  return false;
}

void FeatureLevelGate::raise() {
  const FeatureLevel level = wanted_;
  if (writing_ || level <= deps_.metadata.feature_level()) return;
  if (const FeatureLevel supported = deps_.metadata.max_feature_level(); level > supported) {
    return deps_.unsupported(feature_level_error("the cluster", level, {}, supported));
  }
  writing_ = true;
  deps_.env.run<Result<void>>(
      Pool::kFlush,
      [&root = deps_.root, level] { return storage::raise_feature_level(root, level); },
      // Work for the flush workers is never refused.
      lifetime_.guard(
          [this, level](const Result<Result<void>>& written) { on_written(level, *written); }));
}

void FeatureLevelGate::on_written(FeatureLevel level, const Result<void>& written) {
  writing_ = false;
  if (written) {
    deps_.metadata.set_feature_level(level);
    deps_.env.report(Severity::kInfo,
                     fmt::format("feature level {} is in effect; this data directory now needs "
                                 "Lignum {} or later",
                                 level.value(), first_version_with(level)));
    return raise();
  }
  const std::string text =
      fmt::format("cannot store feature level {}: {}", level.value(), written.error().describe());
  if (deps_.root.sync_error()) return deps_.env.disk_failed(text);
  if (!std::exchange(failure_reported_, true)) {
    deps_.env.report(Severity::kError, text + "; this node is cut off until a retry succeeds");
  }
  deps_.env.wake_at(deps_.env.now().monotonic + kRetry);
}

}  // namespace lignum::server
