#pragma once

// Copies audit events from the outbox in the cluster metadata (server/state/meta/audit_outbox.h) to
// the audit stream, exactly once each, and links their records in a hash chain.
//
// The metadata leader copies in rounds. A round reads the last record of the stream, appends the
// events after it at the expected offset, and then removes them from the outbox. It keeps nothing
// for the next round, so a crash, a new leader and a restore all take the ordinary path.

#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "server/group/router.h"

namespace lignum::server {

// Owned by the AuditLog. The public methods are thread-safe; the work is done on the metadata
// group's reactor.
class AuditCopier {
 public:
  struct Options {
    // The retention of the audit stream; -1: no limit.
    std::int64_t retention_ms = -1;
    // True if the operator has not set that. It then applies only to a new stream.
    bool retention_is_default = false;
    // Writes a warning to the node's log.
    CopyableFunction<void(const std::string&)> warn;
  };

  // `router` must outlive the copier.
  AuditCopier(const Router& router, Options options);

  // Starts a round if this node leads, none is running and there is work. Does not block.
  void wake();
  // The number of events in this node's copy of the outbox at the last wake().
  [[nodiscard]] std::uint64_t pending() const { return pending_; }

 private:
  class Round;

  void start(MetaGroup& meta);
  // Warns once a minute about rounds that keep failing.
  void note_failure(const Error& error);

  const Router& router_;
  const Options options_;
  std::atomic<std::uint64_t> pending_ = 0;
  // A round lives as long as one of its callbacks.
  std::weak_ptr<Round> round_;
  // After a failure: no round starts before the first time, and no warning is logged before the
  // second.
  MonotonicTime retry_at_;
  std::optional<MonotonicTime> warn_at_;
};

}  // namespace lignum::server
