#pragma once

// Keeps a node from storing or sending anything above the feature level in its identity file
// (invariant B5, docs/design/0050-feature-levels.md).

#include <atomic>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "server/base/env.h"
#include "server/group/metadata_cache.h"
#include "storage/format/feature_level.h"
#include "storage/io/file.h"

namespace lignum::server {

// Raises the node's feature level when the cluster metadata or a message from a peer has a higher
// one. It writes the identity file first, and only then publishes the level in the MetadataCache.
//
// Owned by the GroupHost. admit() may be called from any thread; all other work runs on the reactor
// of `env` and on its flush worker.
class FeatureLevelGate {
 public:
  // The pause before a failed write is repeated.
  static constexpr Duration kRetry = kSecond;

  // The references must outlive the gate and any flush that it has started.
  struct Deps {
    // The data directory.
    storage::Directory& root;
    // Its timer belongs to the gate.
    Env& env;
    MetadataCache& metadata;
    // Called if the cluster has a level that this build does not support. The node must then exit.
    CopyableFunction<void(const Error&)> unsupported;
  };
  explicit FeatureLevelGate(Deps deps);

  // Returns true if the node has reached `level`. Otherwise starts to raise the node's level; the
  // caller must discard what came with `level`.
  bool admit(FeatureLevel level);

 private:
  void raise();
  void on_written(FeatureLevel level, const Result<void>& written);

  const Deps deps_;
  // The highest level that admit() has refused.
  std::atomic<FeatureLevel> wanted_ = kFirstFeatureLevel;
  bool writing_ = false;
  bool failure_reported_ = false;
  Lifetime lifetime_;
};

}  // namespace lignum::server
